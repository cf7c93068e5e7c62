"""Measures whether a run's faults provoked what they are meant to: a failover, a recovery, progress, an interrupted operation.

A partition that is healed before the election counts as verified and exercised, yet cannot show a stale leader. So each kind of fault
declares *goals*, the fault conditions of `conditions.py`, and a goal that the run did not meet is reported as a `Gap`. The evidence is the
faults' intervals, the observed changes of primary, and the history's outline (its times, nodes and outcomes as arrays).
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence

from splitbrain.checkers.exercised import NEVER
from splitbrain.checkers.gaps import Gap, describe_gap
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.events.cluster import Backends
from splitbrain.harness.core.events.primaries import FailoverTimes
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.records.conditions import DeclaredConditions, Failover, FaultCondition, Interruption, Progress, Recovery
from splitbrain.harness.history.history import History

PRIMARY_DETECTION_DELAY_S = 2.5  # a new primary is seen this late if another node does not answer
MIN_FAILOVER_TIMES = 2.0  # if no primary can be observed, a fault must last this many failover times
Faults = Mapping[str, Sequence[FaultInterval]]


def assume_declared(history: History, context: CheckContext) -> DeclaredConditions:
    """Return the conditions for a run that recorded none: a failover, if its system had a primary and several nodes."""
    elections = len(context.nodes) > 1 and bool(context.get_timeline(history).polls.seen)
    return DeclaredConditions(faults={kind: [Failover()] for kind in ("partition", "kill", "pause", "stop")}, elections=elections)


def find_fault_gaps(
    declared: DeclaredConditions, intervals: Sequence[FaultInterval], history: History, context: CheckContext
) -> Iterator[Gap]:
    """Yield what the faults did not provoke. Kinds that were never exercised are skipped; the coverage checker reports those."""
    faults: dict[str, list[FaultInterval]] = {}
    for interval in intervals:
        if interval.in_place and interval.exercised:
            faults.setdefault(interval.kind, []).append(interval)
    goals = [(kind, goal) for kind in sorted(faults) for goal in declared.faults.get(kind, ())]
    if declared.elections and (failover_goals := {kind: goal for kind, goal in goals if isinstance(goal, Failover)}):
        yield from _find_failover_gaps(failover_goals, faults, declared.failover_hint, context.get_timeline(history))
    for kind, goal in goals:
        if text := _describe_unmet(goal, kind, faults[kind], history, context):
            yield describe_gap(text, goal.hint, goal.essential)
    backends = {node for event in context.log.select(Backends) for node in event.nodes}
    if backends and faults and not any(backends & get_affected_nodes(span.value) for of_kind in faults.values() for span in of_kind):
        yield describe_gap(f"no fault affected the services that the clients' nodes connect to: {', '.join(sorted(backends))}")


def _find_failover_gaps(goals: Mapping[str, Failover], faults: Faults, hint: str, timeline: Timeline) -> Iterator[Gap]:
    """Yield a gap if the faults caused no failover, or else one for each kind that needs its own failover and had none.

    `goals` and `faults` are by kind of fault.
    """
    failovers = timeline.failover_times
    failover_s = next((event.failover_s for event in timeline.log.select(FailoverTimes)), 0.0)
    needed_s = MIN_FAILOVER_TIMES * failover_s
    is_primary_observable = bool(timeline.polls.seen)
    first_fault_start = min(span.start for kind in goals for span in faults[kind])

    def is_met(kinds: Sequence[str], own: bool) -> bool:
        spans = [span for kind in kinds for span in faults[kind]]
        # If no primary was ever observed, a fault that lasted long enough is assumed to have caused a failover.
        if not is_primary_observable:
            return _longest_s(spans) >= needed_s
        # Without `own`, any failover since the first fault counts. With it, one must happen during a fault of these kinds.
        if not own:
            return bool(failovers) and failovers[-1] >= first_fault_start
        return any(_any_between(failovers, span.start, (span.end or NEVER) + round(PRIMARY_DETECTION_DELAY_S * 1e9)) for span in spans)

    # One sentence if there was no failover at all; otherwise one for each kind that needs its own.
    if is_met(list(goals), own=False):
        unmet = [([kind], f" during a {kind}") for kind, goal in goals.items() if goal.own and not is_met([kind], own=True)]
    else:
        unmet = [(list(goals), "")]
    for kinds, during in unmet:
        longest_s = _longest_s([span for kind in kinds for span in faults[kind]])
        shown_s = math.floor(longest_s * 10) / 10  # rounding up could reach `needed_s`
        longest = f"the longest {' or '.join(kinds)} lasted {shown_s:.1f} s"
        text = (
            f"no failover happened{during}"
            if is_primary_observable
            else f"{longest}, which may be too short, since a failover can take {needed_s:g} s"
        )
        if timeline.may_hide_failovers:
            text = f"several nodes lead at once, so a failover{during} could not be confirmed"
        own_hint = next((goals[kind].hint for kind in kinds if goals[kind].hint), "")
        yield describe_gap(text, own_hint or hint, any(goals[kind].essential for kind in kinds))


def _longest_s(spans: Sequence[FaultInterval]) -> float:
    return max(((span.end or span.start) - span.start) / 1e9 for span in spans)


def _any_between(times: Sequence[int], start: int, end: int) -> bool:
    at = bisect_left(times, start)
    return at < len(times) and times[at] <= end


def _describe_unmet(goal: FaultCondition, kind: str, spans: Sequence[FaultInterval], history: History, context: CheckContext) -> str:
    """Describe a condition on the clients' operations that no fault of this kind met. Return "" if one did."""
    import numpy as np

    outline = history.outline
    succeeded = outline.of_clients(OK)
    starts, ends = np.array([span.start for span in spans]), np.array([span.end or NEVER for span in spans])
    if isinstance(goal, Progress):
        time = np.sort(outline.time[succeeded], kind="stable")  # linear, as it is sorted already
        # A success lies within a fault if more successes had happened by its end than before its start.
        if not (np.searchsorted(time, ends, "right") > np.searchsorted(time, starts)).any():
            return f"no operation succeeded during a {kind} fault"
    elif isinstance(goal, Recovery):
        last_success = np.full(len(outline.names), -1, np.int64)  # node -> the time of its last success
        np.maximum.at(last_success, outline.node[succeeded], outline.time[succeeded])
        last_success_by_node = dict(zip(outline.names, last_success.tolist(), strict=True))
        for span in spans:
            nodes = (
                get_affected_nodes(span.value).intersection(context.nodes) or context.nodes
            )  # for a node without clients, the other nodes count
            if any(last_success_by_node.get(node, -1) > (span.end or NEVER) for node in nodes):
                return ""
        return f"no operation succeeded on an affected node after a {kind} fault"
    elif isinstance(goal, Interruption):
        call, completion = outline.calls()
        failed = (completion >= 0) & ~succeeded[completion]
        begun, ended = np.sort(outline.time[call[failed]]), np.sort(outline.time[completion[failed]])
        # An unsuccessful op overlaps a fault if more of them had begun by its end than had ended before its start.
        if not (np.searchsorted(begun, ends, "right") > np.searchsorted(ended, starts)).any():
            return f"no operation was interrupted by a {kind} fault"
    return ""
