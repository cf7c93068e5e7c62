"""Measures availability, latency and staleness in a window: the clients of some nodes during some time span.

The same measurement serves for each side of a partition and for the time without one. Clients are on their node's side. An operation counts
only if all the time up to its deadline lies inside the window.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

import msgspec
import numpy as np

from splitbrain.harness.core.op import OK
from splitbrain.harness.experiments.pacelc.read_lag import ReadLag
from splitbrain.harness.history.history import Call, History


class Span(NamedTuple):
    """A set of nodes and a time span, in nanoseconds since the start of the run."""

    nodes: Collection[str]
    start: int
    end: int

    def contains(self, call: Call) -> bool:
        """Return whether the operation was invoked on one of the nodes within the time span."""
        return call.invoke.node in self.nodes and self.start <= call.invoke.time < self.end


class OpStatistics(msgspec.Struct):
    """Statistics for one kind of operation: how many were invoked (`asked`), how many succeeded in time, and their latency."""

    asked: int = 0
    ok: int = 0
    p50_ms: float | None = None
    p99_ms: float | None = None

    @property
    def share(self) -> float:
        """Availability: the fraction of ops that succeeded."""
        return self.ok / self.asked if self.asked else 0.0


class Window(msgspec.Struct):
    """The measurements for the clients of `nodes`.

    linearizable  whether their reads, together with all writes of the run, are linearizable; if "unknown", `why` gives the reason
    stale         number of reads that missed a write acknowledged before they began
    versions      the most such writes that one read missed
    behind_ms     the longest time since a missed write was acknowledged
    history       the file with these reads and all writes, for `splitbrain explain`
    """

    nodes: list[str]
    reads: OpStatistics
    writes: OpStatistics
    stale: int = 0
    versions: int = 0
    behind_ms: float = 0.0
    linearizable: bool | str = "unknown"
    why: str = ""
    history: str = ""

    @property
    def stale_share(self) -> float:
        """The fraction of stale reads."""
        return self.stale / self.reads.ok if self.reads.ok else 0.0


def measure_window(calls: Sequence[Call], read_lags: Iterable[ReadLag], span: Span) -> Window:
    """Measure a window. The caller fills in `linearizable` from a checker."""
    stats = {f: _summarize_calls([call for call in calls if call.invoke.f == f and span.contains(call)]) for f in ("read", "write")}
    lags_in_window = [lag for lag in read_lags if span.contains(lag.read)]
    return Window(
        nodes=sorted(span.nodes),
        reads=stats["read"],
        writes=stats["write"],
        stale=sum(lag.missed > 0 for lag in lags_in_window),
        versions=max((lag.missed for lag in lags_in_window), default=0),
        behind_ms=round(max((lag.behind_ns / 1e6 for lag in lags_in_window), default=0.0), 1),
    )


def _summarize_calls(calls: Sequence[Call]) -> OpStatistics:
    succeeded = [(call.invoke, call.completion) for call in calls if call.completion is not None and call.completion.type == OK]
    latencies_ms = [(completion.time - invoke.time) / 1e6 for invoke, completion in succeeded]
    if not latencies_ms:
        return OpStatistics(len(calls))
    return OpStatistics(len(calls), len(latencies_ms), _percentile(latencies_ms, 50), _percentile(latencies_ms, 99))


def _percentile(values: Sequence[float], percent: int) -> float:
    return round(float(np.percentile(values, percent)), 2)


def extract_window_history(history: History, span: Span) -> History:
    """Return a history with all writes and only the window's reads. Removing reads cannot make a valid history invalid."""
    kept: set[int] = set()
    for call in history.calls():
        if call.invoke.f != "read" or span.contains(call):
            kept.add(call.invoke.index)
            if call.completion is not None:
                kept.add(call.completion.index)
    return History([op for op in history.ops if op.index in kept])
