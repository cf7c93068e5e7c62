"""Measures one consistency level: runs it under a fixed schedule, then computes its windows, class and predicted staleness.

Levels are only comparable under the same delay, partition, load and seed. All links have a delay of `delay_ms` plus or minus a third for
the whole run, because latency would not matter on loopback. A minority is isolated in the second half, and the time for elections (twice
the failover time) is not counted. Fault times come from the history. If a fault was not verified or affected no message, the class is
unknown.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.timeline.intervals import FaultInterval, fault_intervals
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.cluster import Figures
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.protocols.private_targets import TeachingStore
from splitbrain.harness.core.protocols.target import Target, get_failover_time
from splitbrain.harness.experiments.batch import run_in_subprocess
from splitbrain.harness.experiments.pacelc import pbs
from splitbrain.harness.experiments.pacelc.letters import Letter, classify_healthy, classify_partitioned
from splitbrain.harness.experiments.pacelc.read_lag import ReadLag, measure_read_lags
from splitbrain.harness.experiments.pacelc.window import Span, Window, extract_window_history, measure_window
from splitbrain.harness.history.history import Call, History
from splitbrain.harness.history.read import read_history
from splitbrain.harness.history.write import write_history
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target

PARTITION_AT, PARTITION_FOR = 0.45, 0.53  # fractions of the time limit; the partition ends before the run does, so that its end is recorded
DEADLINE_S = 1.0  # operation timeout; long, since consensus under contention takes ten round trips
JITTER_SHARE = 1 / 3  # jitter, as a part of the delay
MIN_PARTITION_S = 3.0  # measured part of the partition; a blocked client makes three attempts in it


class LevelResult(msgspec.Struct):
    """The results for one level. `quiet` is the window before the partition and `cut` the one during it; `run` is the run folder."""

    level: str
    options: dict[str, Any]
    partition: Letter
    otherwise: Letter
    run: str = ""
    quiet: Window | None = None
    cut: Window | None = None
    sides: list[Window] = []
    predicted: list[pbs.FreshnessBucket] = []
    unpredicted: str = ""  # why there is no prediction

    @property
    def letters(self) -> str:
        """The PACELC class, such as PA/EL."""
        return f"P{self.partition.letter}/E{self.otherwise.letter}"

    @property
    def known(self) -> bool:
        """Whether both letters are known (including "-")."""
        return "?" not in self.letters


def format_pacelc_schedule(time_limit_s: float, delay_ms: float) -> str:
    """Return the text of the schedule file that all levels use."""
    return f"""says = "all links late all the time; a minority cut off in the second half"

[[line]]
name = "late"
at = "0s"
fault = "delay"
target = "all"
delay = "{delay_ms:g}ms"
jitter = "{delay_ms * JITTER_SHARE:.3g}ms"

[[line]]
name = "cut"
at = "{time_limit_s * PARTITION_AT:.3g}s"
fault = "partition"
target = "minority"
for = "{time_limit_s * PARTITION_FOR:.3g}s"
"""


def check_time(plan: Plan, failover_s: float) -> None:
    """Raise UsageError if the partition would be too short to measure."""
    unused_s = 2 * failover_s + DEADLINE_S
    if plan.time_limit * PARTITION_FOR - unused_s < MIN_PARTITION_S:
        min_time_limit = math.ceil((unused_s + MIN_PARTITION_S) / PARTITION_FOR)
        raise UsageError(
            f"--time-limit {plan.time_limit:g} makes the partition too short to measure", way_out=f"--time-limit {min_time_limit}"
        )


def measure_level(level: str, plan: Plan) -> LevelResult:
    """Run the plan and compute the level's results."""
    result = run_in_subprocess(plan)
    if result.folder is None:
        unknown_letter = Letter("?", f"the run gave nothing to measure: {result.says or f'exit code {result.exit_code}'}")
        return LevelResult(level, dict(plan.target_options), unknown_letter, unknown_letter)
    if cut_short := result.results.get("cut_short"):  # its windows would be incomplete
        unknown_letter = Letter("?", f"the run was cut short: {cut_short}")
        return LevelResult(level, dict(plan.target_options), unknown_letter, unknown_letter, str(result.folder))
    level_result = analyze_run(level, plan, result.folder)
    (result.folder / "pacelc.json").write_bytes(msgspec.json.encode(level_result))
    return level_result


def analyze_run(level: str, plan: Plan, folder: Path) -> LevelResult:
    """Compute the level's results from a stored run."""
    target, history = make_target(plan), read_history(folder / "history.jsonl")
    faults = {kind: _find_verified_fault(history, kind) for kind in ("delay", "partition")}
    if missing := [fault for fault in faults.values() if isinstance(fault, str)]:
        unknown_letter = Letter("?", "; ".join(missing))
        return LevelResult(level, dict(plan.target_options), unknown_letter, unknown_letter, str(folder))
    delay, partition = faults["delay"], faults["partition"]
    assert isinstance(delay, FaultInterval) and isinstance(partition, FaultInterval)
    calls = list(history.calls())
    read_lags = measure_read_lags(calls)
    nodes = sorted({call.invoke.node for call in calls if call.invoke.node})
    # A window begins once its fault is in effect, and for the partition once elections are over. It ends one operation
    # timeout early, so that all its operations complete within it.
    healthy_span = Span(nodes, _find_completion_time(history, delay.invoked), partition.start - _to_ns(DEADLINE_S))
    partition_span = Span(
        nodes,
        _find_completion_time(history, partition.invoked) + _to_ns(2 * get_failover_time(target)),
        _find_heal_time(history, partition) - _to_ns(DEADLINE_S),
    )
    spans = {"quiet": healthy_span, "cut": partition_span}
    minority = partition.value["nodes"]
    for side in (minority, [node for node in nodes if node not in minority]):
        spans["cut-" + "-".join(side)] = partition_span._replace(nodes=side)
    healthy_window, partition_window, *sides = (
        _check_window(history, calls, read_lags, span, folder / f"{name}.jsonl") for name, span in spans.items()
    )
    # The shortest possible round trip: both directions with the least delay that jitter allows.
    trip_ms = 2 * get_delay_ms(delay) * (1 - JITTER_SHARE)
    level_result = LevelResult(
        level,
        dict(plan.target_options),
        classify_partitioned(partition_window, sides),
        classify_healthy(healthy_window, round(trip_ms, 1)),
        str(folder),
        healthy_window,
        partition_window,
        sides,
    )
    _predict(level_result, target, plan.seed, healthy_span, read_lags, read_events(folder / "events.jsonl"))
    return level_result


def get_delay_ms(delay_fault: FaultInterval) -> float:
    """Return the link delay of the verified delay fault, in milliseconds."""
    return float(delay_fault.value["params"]["delay"]) * 1e3


def _find_verified_fault(history: History, kind: str) -> FaultInterval | str:
    """Return the run's fault of this kind if it was verified and affected messages, otherwise the reason why it does not count."""
    interval = next((fault for fault in fault_intervals(history) if fault.kind == kind), None)
    if interval is None:
        return f"{kind} was never tried"
    if not interval.in_place:
        return f"{kind} was not verified: {interval.why}"
    return interval if interval.exercised else f"{kind} was verified, but affected no message"


def _find_completion_time(history: History, invoked: int) -> int:
    """Return the completion time of the nemesis operation that was invoked at this index."""
    return next(call.completion.time for call in history.calls(nemesis=True) if call.invoke.index == invoked and call.completion)


def _find_heal_time(history: History, partition: FaultInterval) -> int:
    """Return the time at which healing of the partition began."""
    return next(call.invoke.time for call in history.calls(nemesis=True) if call.completion and call.completion.index == partition.last)


def _check_window(history: History, calls: Sequence[Call], read_lags: Sequence[ReadLag], span: Span, file: Path) -> Window:
    """Measure a window, write its part of the history to `file`, and check that for linearizability."""
    window = measure_window(calls, read_lags, span)
    if not window.reads.ok:
        window.why = "no read was ok"
        return window
    write_history(extract_window_history(history, span), file)
    results = check_path(file, CheckRequest(as_model="register"))
    window.linearizable = results.valid if results.valid is not None else "unknown"
    window.why, window.history = results.error or (results.reason if results.valid == "unknown" else ""), str(file)
    return window


def _predict(level_result: LevelResult, target: Target, seed: int, span: Span, read_lags: Sequence[ReadLag], events: Events) -> None:
    """Add the prediction to the measurements, or the reason why there is none."""
    quorum = target.quorum(len(span.nodes)) if isinstance(target, TeachingStore) else None
    if quorum is None:
        level_result.unpredicted = "it does not use quorums of R and W"
        return
    times = collect_round_trips(events, span)
    if not (times.peer and times.own):
        level_result.unpredicted = "the nodes did not report replica latencies"
        return
    reads = [(lag.since_ns / 1e6, not lag.missed) for lag in read_lags if lag.since_ns is not None and span.contains(lag.read)]
    level_result.predicted = pbs.compare_with_reads(pbs.simulate_visibility_times(times, quorum, len(span.nodes), seed), reads)


def collect_round_trips(events: Events, span: Span) -> pbs.ReplicaTimes:
    """Return the round-trip times that the nodes measured in the span. They report ages, since their clocks differ from ours."""
    times = pbs.ReplicaTimes([], [])
    for event in events.select(Figures):
        for ago_s, replica_kind, ms in event.figures.get("trips", ()):
            if span.start <= event.time - _to_ns(ago_s) < span.end:
                getattr(times, replica_kind).append(ms)
    return times


def _to_ns(seconds: float) -> int:
    return round(seconds * 1e9)
