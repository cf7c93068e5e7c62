"""Measures the staleness of each read, given that each key has one writer that writes 1, 2, 3, ... in sequence.

In general staleness is an interval, since overlapping writes may take effect in either order. With one writer, as in the workload
`visibility`, it is a number. A write with an unknown outcome is never acknowledged and is the last one to its key, so reading its value is
not stale.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from typing import NamedTuple

from splitbrain.harness.core.op import OK
from splitbrain.harness.history.history import Call


class ReadLag(NamedTuple):
    """The staleness of an ok read, relative to the writes that were acknowledged before it was invoked.

    since_ns   time from the newest such acknowledgement to the read; None if there was none
    missed     how many of those writes the read did not see
    behind_ns  time from the acknowledgement of the oldest missed write to the read; 0 if it missed none
    """

    read: Call
    since_ns: int | None
    missed: int
    behind_ns: int


class _Writes:
    """The acknowledged writes of a key, oldest first: their values, positions and times."""

    def __init__(self) -> None:
        self.values: list[int] = []
        self.positions: list[int] = []
        self.times: list[int] = []


def measure_read_lags(calls: Iterable[Call]) -> list[ReadLag]:
    """Return the staleness of every ok read."""
    writes: dict[str, _Writes] = {}
    reads = []
    for call in calls:
        done = call.completion
        if done is None or done.type != OK:
            continue
        if done.f == "read":
            reads.append(call)
            continue
        of_key = writes.setdefault(done.value["key"], _Writes())
        of_key.values.append(done.value["value"])
        of_key.positions.append(done.index)
        of_key.times.append(done.time)
    return [_measure_read(read, writes.get(read.invoke.value["key"], _Writes())) for read in reads]


def _measure_read(read: Call, writes: _Writes) -> ReadLag:
    assert read.completion is not None
    begun = read.invoke
    # Count the writes acknowledged before the read began, and how many of them it saw. Values increase, so a read that
    # returns v has seen every write up to v.
    acknowledged = bisect_left(writes.positions, begun.index)
    if not acknowledged:
        return ReadLag(read, None, 0, 0)
    seen = min(bisect_right(writes.values, read.completion.value["value"] or 0), acknowledged)
    behind_ns = begun.time - writes.times[seen] if seen < acknowledged else 0
    return ReadLag(read, begun.time - writes.times[acknowledged - 1], acknowledged - seen, behind_ns)
