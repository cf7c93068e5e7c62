"""Coverage: whether the run really tested what was requested, since a run that tested nothing must not be valid.

It checks that enough operations succeeded in each required phase, that each requested kind of fault was at least once both verified
(`in_place`) and exercised (it affected the system's traffic), and that the conditions declared by the workload and the faults were met (see
`conditions.py`). Other tools have reported runs as valid in which nothing had been tested.

The verdict is `unknown`, with the reason, if:

- too few operations of some function succeeded, or a node has no final read;
- a kind of fault that the cluster supports was never both verified and exercised (if only a random mix chose it, that is just mentioned);
- no kind of fault was exercised at all;
- an operator's command never succeeded, or a line's crash point was never hit;
- a line waited for another fault to begin, but did not overlap it;
- with --require-faults, the cluster does not support a requested kind of fault;
- the run lost its cluster or some of its events;
- an essential condition was never met (other unmet conditions are listed as not exercised).

It rules out no model. A valid verdict shows how strong the test was: successful operations per node during each kind of fault, contended
keys, and changes of primary.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from importlib import import_module
from typing import Any, ClassVar

import msgspec

from splitbrain.checkers.enough_ops import find_missing_ops
from splitbrain.checkers.exercised import MORE_LOAD_HINT, NEVER, find_workload_gaps
from splitbrain.checkers.gaps import Gap
from splitbrain.checkers.provoked import assume_declared, find_fault_gaps
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.idle_faults import NOT_MEASURED, describe_idle_fault
from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.check.timeline.operator_commands import COMMAND, explain_untested_commands, list_commands
from splitbrain.harness.check.timeline.recycled_logs import describe_held_logs
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.clusters.backends.crash_states import list_crash_states
from splitbrain.harness.clusters.backends.damaged_files import damaged_in
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.events.base import Damaged, UnknownEvent
from splitbrain.harness.core.events.cluster import Backends, ClusterDescribed, LeftOut, Nodes, NodesApart, UntestedApplication
from splitbrain.harness.core.events.codec import KINDS
from splitbrain.harness.core.events.faults import ConditionsDeclared, EpisodesEnded, IdleLine, OverlapMissed, Places
from splitbrain.harness.core.events.load import Via
from splitbrain.harness.core.events.run import PhaseBegan, RunLost
from splitbrain.harness.core.nemesis.schedule import EPISODE_FACTS
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.records.conditions import DeclaredConditions
from splitbrain.harness.core.util.formatting import format_name_list, format_times
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, Reason, Verdict
from splitbrain.harness.history.history import History

RUNS = frozenset({"load", "directed"})
NOT_TESTED = "fault-not-tested"
SKIPPED_HINT = "inject it at another time or on other nodes, or choose another fault (--nemesis)"


class Coverage:
    """Checks runs, whose phases are known. A history file without a run always passes."""

    name: ClassVar[str] = "coverage"

    def __init__(self, **options: Any) -> None:
        self.options = options

    @staticmethod
    def warm(history: History) -> None:
        """Load numpy before the fork: it reserves memory for each core, which would count against the checker's budget.

        Also pair a table's lines, so that the checkers share the result.
        """
        import_module("numpy")
        if history.table is not None:
            history.table.calls()

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict.

        Facts: {"cluster": description, "faults": {kind: {"asked", "in_place", "exercised", "mechanism", ...}}, "power": {...}, ...}.
        """
        if not context.is_run:
            return Verdict(True)
        timeline = context.get_timeline(history)
        intervals = timeline.faults
        outside = _describe_other_services(context)
        counted, on_others = _separate_other_services(intervals, outside.get("apart", {}))
        faults = {kind: _summarize_fault_kind(kind, request, counted) for kind, request in sorted(context.faults.items())}
        for kind in faults.keys() & on_others.keys():
            faults[kind] |= on_others[kind]
        if _find_killed_phase(context):
            for kind in {each.kind for each in counted if each.in_place and each.end is None} & faults.keys():
                faults[kind] |= {} if faults[kind]["exercised"] else {"why": NOT_MEASURED}
        idle_lines = context.log.select(IdleLine)
        for line in idle_lines:
            if (kind_facts := faults.get(line.fault)) and not kind_facts["why"]:
                kind_facts["why"] = line.says
        facts: dict[str, Any] = {
            "cluster": _describe_cluster(context),
            "faults": faults,
            "power": _measure_strength(intervals, history, context),
        }
        if damaged := damaged_in(call.completion for call in history.calls(nemesis=True)):
            facts["damaged"] = damaged
        if states := list_crash_states(call.completion for call in history.calls(nemesis=True)):
            facts["crash_states"] = states
        if left_out := [container for event in context.log.select(LeftOut) for container in event.containers]:
            facts["out_of_reach"] = msgspec.to_builtins(left_out)
        facts |= _omit_proxies(outside, context)
        if affected := _list_affected(intervals, facts.get("apart", ())):
            facts["apart_affected"] = affected
        if moved := _find_primary_move(timeline, context):
            facts["primary_moved"] = moved
        if idle_lines:
            facts["idle_lines"] = [line.says for line in idle_lines]
        if commands := list_commands(intervals):
            facts["commands"] = commands
        facts |= _account_for_episodes(faults, context)
        facts |= _account_for_places(context)
        declared = next((event.declared for event in context.log.select(ConditionsDeclared)), None)
        # The reason for a missed crash point also explains why its fault was never exercised.
        missed_points = [line for line in idle_lines if line.point]
        explained = {line.fault for line in missed_points}
        unexplained = {kind: each for kind, each in faults.items() if each["exercised"] or kind not in explained}
        reasons = [
            *_explain_incomplete_run(context),
            *(Reason("not-reached", line.says) for line in missed_points),
            *_explain_untested_faults(unexplained, context, declared),
            *(Reason("command-not-tested", text) for text in explain_untested_commands(commands, idle_lines)),
            *(Reason("overlap-missed", missed.says, missed.detail, missed.hint) for missed in context.log.select(OverlapMissed)),
        ]
        too_few = list(find_missing_ops(history, context, declared, intervals))
        gaps = [*too_few, *_find_gaps(declared, counted, history, context)]
        # Too few successes also leave conditions unmet, so they alone are given as the reason.
        decisive = [gap for gap in too_few if gap.essential] or [gap for gap in gaps if gap.essential]
        reasons += [gap.reason for gap in decisive]
        futile_hints = [MORE_LOAD_HINT] if any(gap.is_failing for gap in too_few) else []  # more load would only fail too
        remarks = [gap.describe(with_hint=gap.reason.hint not in futile_hints) for gap in gaps if gap not in decisive]
        if forced_stops := list(_describe_forced_stops(intervals)):
            facts["forced_stops"] = forced_stops
        facts["not_exercised"] = [*remarks, *_describe_lapses(faults), *forced_stops]
        if reasons:
            return Verdict("unknown", reasons=reasons, facts=facts)
        return Verdict(True, reasons=[*_list_limits(faults, idle_lines), *describe_held_logs(intervals)], facts=facts)


def _account_for_episodes(faults: dict[str, dict[str, Any]], context: CheckContext) -> dict[str, Any]:
    """Return the facts about the run's episodes, and note in `faults` why some kinds were never attempted."""
    summaries = context.log.select_with_fields(EpisodesEnded)
    if not summaries:
        return {}
    for facts in faults.values():
        if facts["drawn"] and not facts["asked"] and not facts["why"]:
            facts["why"] = "no episode got that far"
    _, fields = summaries[0]
    return {"episodes": {key: fields[key] for key in EPISODE_FACTS if key in fields}}


def _account_for_places(context: CheckContext) -> dict[str, Any]:
    """Return the rare file operations at which a node was crashed, and the others that were seen."""
    places = context.log.first(Places)
    if places is None:
        return {}
    return {"places": {"tried": list(places.tried), "untried": [place for place in places.seen if place not in places.tried]}}


def _list_limits(faults: dict[str, dict[str, Any]], idle_lines: Sequence[IdleLine]) -> Iterable[Reason]:
    """Yield the faults and the schedule's lines that a valid verdict does not cover."""
    for kind, facts in faults.items():
        if not facts["possible"] or not facts["exercised"]:
            yield Reason(NOT_TESTED, f"{kind} was not tested", facts["why"] or "chosen at random, but never both verified and exercised")
    for line in idle_lines:
        if faults.get(line.fault, {}).get("why") != line.says:
            yield Reason("idle-line", line.says)


def _omit_proxies(outside: dict[str, Any], context: CheckContext) -> dict[str, Any]:
    """Return the facts about other services without those that carried the load (--via), which were thus tested."""
    proxies = {node for event in context.log.select(Via) for node in event.proxies}
    if "apart" not in outside:
        return outside
    return outside | {"apart": {node: why for node, why in outside["apart"].items() if node not in proxies}}


def _list_affected(intervals: Sequence[FaultInterval], nodes: Iterable[str]) -> list[str]:
    """Return those of the nodes that a verified and exercised fault selected."""
    faults = [each.value for each in intervals if each.in_place and each.exercised and isinstance(each.value, dict)]
    return [node for node in nodes if any(node in (fault.get("nodes") or ()) for fault in faults)]


def _describe_other_services(context: CheckContext) -> dict[str, Any]:
    """Return the facts about an attached project's nodes outside the target ("apart"), and its untested "application"."""
    facts: dict[str, Any] = {}
    for event in context.log:
        match event:
            case NodesApart():
                facts["apart"] = event.nodes
            case UntestedApplication():
                facts["application"] = event.services
            case Backends():  # faults can select backends too
                facts["apart"] = {node: why for node, why in facts.get("apart", {}).items() if node not in event.nodes}
    return facts


def _separate_other_services(
    intervals: Sequence[FaultInterval], others: Iterable[str]
) -> tuple[list[FaultInterval], dict[str, dict[str, Any]]]:
    """Return the faults that count for coverage, and kind -> the facts about those that selected only nodes outside the target.

    Killing a web server must not make up for a kill of the database that failed. It counts only if no kill was aimed at the database.
    """
    aside = [each for each in intervals if isinstance(each.value, dict) and set() < {*(each.value.get("nodes") or ())} <= {*others}]
    invocations = {each.invoked for each in aside}
    aimed = {each.kind for each in intervals if each.invoked not in invocations}
    exercised = Counter(each.kind for each in aside if each.in_place and each.exercised)
    facts = {kind: {"on_other_services": count, "only_other_services": kind not in aimed} for kind, count in exercised.items()}
    return [each for each in intervals if each.invoked not in invocations or each.kind not in aimed], facts


def _summarize_fault_kind(kind: str, request: dict[str, Any], intervals: Sequence[FaultInterval]) -> dict[str, Any]:
    """Return the facts for one kind of fault: how often it was attempted ("asked"), verified ("in_place") and exercised.

    `request` is the kind's entry in `context.faults`. It may have "possible" (the cluster supports the kind), "mechanism", "drawn" (a
    random mix chose it) and "why" (the reason that it was not tested).
    """
    of_kind = [interval for interval in intervals if interval.kind == kind]
    failure_reasons = Counter(interval.why for interval in of_kind if not interval.in_place and interval.why)
    lapses = [interval.unverified for interval in of_kind if interval.in_place and interval.unverified]
    evidences = [interval.evidence for interval in of_kind if interval.in_place]
    unaffected = {node: why for evidence in evidences for node, why in (evidence.get("left_whole") or {}).items()}
    is_impossible = bool(of_kind) and all(interval.evidence.get("impossible") for interval in of_kind)  # only an attempt could tell
    hints = [interval.evidence["hint"] for interval in of_kind if not interval.in_place and "hint" in interval.evidence]
    along = {name: None for evidence in evidences for names in (evidence.get("along") or {}).values() for name in names}
    return {
        **({"left_whole": unaffected} if unaffected else {}),
        **({"all_skipped": True} if of_kind and all(interval.skipped for interval in of_kind) else {}),
        **({"hint": hints[0]} if hints else {}),
        **({"along": list(along)} if along else {}),
        **({"unverified": len(lapses), "unverified_why": lapses[0]} if lapses else {}),
        **{key: request[key] for key in ("withheld", "danger", "lacking") if key in request},
        **({"lacking": True} if is_impossible and any(interval.evidence.get("lacking") for interval in of_kind) else {}),
        "possible": bool(request.get("possible", True)) and not is_impossible,
        "asked": len(of_kind),
        "in_place": sum(interval.in_place for interval in of_kind) - len(lapses),
        "exercised": sum(interval.in_place and interval.exercised for interval in of_kind),
        "mechanism": str(request.get("mechanism", "")),
        "drawn": bool(request.get("drawn", False)),  # by a random mix, not by name
        "why": str(request.get("why") or next(iter(lapses), "") or (failure_reasons.most_common(1)[0][0] if failure_reasons else "")),
    }


def _describe_lapses(faults: dict[str, dict[str, Any]]) -> Iterable[str]:
    """Yield a note for each kind of fault that was tested, but lapsed or was bypassed at other times."""
    for kind, facts in faults.items():
        if facts["exercised"] and facts.get("unverified"):
            yield f"{kind} was not verified {format_times(facts['unverified'])} ({facts['unverified_why']})"


def _describe_forced_stops(intervals: Sequence[FaultInterval]) -> Iterable[str]:
    """Yield a note if a stop, a rolling restart or an upgrade had to kill nodes that it was meant to stop."""
    killed: set[str] = set()
    for fault in intervals:
        is_orderly = fault.kind in ("rolling", "upgrade", "stop", "address_change", "host_restart")
        if is_orderly and str(fault.evidence.get("mechanism")).startswith("SIGTERM"):
            killed.update(node for node, turn in fault.evidence.get("nodes", {}).items() if turn.get("graceful") is False)
    if killed:
        yield f"the shutdown of {', '.join(sorted(killed))} did not finish, and ended with SIGKILL"


def _describe_cluster(context: CheckContext) -> str:
    """Return the cluster's description of itself."""
    cluster = context.log.first(ClusterDescribed)
    if cluster is None:
        return ""
    return f"{cluster.cluster}: {cluster.says}" if cluster.says else cluster.cluster


def _find_primary_move(timeline: Timeline, context: CheckContext) -> dict[str, Any]:
    """Return an attached system's primaries before and after the run, or {} if they are the same or the system ends with the run."""
    cluster = context.log.first(ClusterDescribed)
    attached = cluster is not None and cluster.mode == "attached" and not cluster.disposable
    if not attached or not timeline.polls.seen:
        return {}
    before, now = timeline.polls.seen[0].primaries, timeline.polls.seen[-1].primaries
    return {} if now <= before else {"before": sorted(before), "now": sorted(now)}  # the last poll may have missed a shard


def _find_killed_phase(context: CheckContext) -> str:
    """Return the phase in which the run was killed, or "" if it finished."""
    begun = [event.phase for event in context.log.select(PhaseBegan)]
    return "" if not begun or "end" in begun else begun[-1]


def _explain_incomplete_run(context: CheckContext) -> Iterable[Reason]:
    """Yield the reasons why the run or its record is incomplete."""
    if phase := _find_killed_phase(context):
        yield Reason("killed", f"the run was killed during its `{phase}` phase")
    for event in context.log:
        match event:
            case RunLost():
                yield Reason(CUT_SHORT, "the run was cut short", event.says)
            # Another release's conditions give way to the defaults.
            case Damaged() | UnknownEvent() if KINDS.get(event.kind) is not ConditionsDeclared:
                yield Reason("damaged-record", f"{event.says}, and its content is unknown")


def _explain_untested_faults(
    faults: dict[str, dict[str, Any]], context: CheckContext, declared: DeclaredConditions | None
) -> Iterable[Reason]:
    """Yield a reason for each requested fault that the run did not test."""
    at_start = context.log.first(Nodes)
    is_single_node = at_start is not None and len(at_start.nodes) == 1
    explained: set[str] = set()
    for why, kinds in _group_unverified_faults(faults).items():
        explained.update(kinds)
        detail = f"{format_name_list(kinds)} were never verified to be in effect ({why})"
        yield Reason(NOT_TESTED, f"the run did not test {', '.join(kinds)}", detail)
    # A line may have waited in vain for one that failed, so the failures come first.
    for kind, facts in sorted(faults.items(), key=lambda item: (not item[1]["asked"], bool(item[1].get("all_skipped")))):
        if kind in explained or (kind == COMMAND and facts["possible"]):
            continue  # its group was explained above, and each command is checked separately
        if not facts["possible"]:
            if context.require_faults and not facts.get("withheld"):  # nobody asked for a withheld fault
                yield Reason(NOT_TESTED, f"{kind} cannot be injected here ({facts['why']}), but --require-faults requires it")
            continue
        if facts["in_place"] and _find_killed_phase(context):
            continue  # exercise is measured only when a fault is healed
        if not facts["exercised"] and not facts["drawn"]:
            explained.add(kind)
            if "hint" in facts:  # it took effect, and was given up
                yield Reason(NOT_TESTED, f"{kind} did not finish", facts["why"], facts["hint"])
                continue
            hint = SKIPPED_HINT if facts.get("all_skipped") else ""
            if kind == "partition" and is_single_node:
                instead = (
                    "--nemesis clients partitions it from its clients"
                    if declared is None or declared.sockets
                    else "leave it out of --nemesis"
                )
                hint = f"one node has no peers: {instead}"
            yield Reason(NOT_TESTED, f"the run did not test {kind}", _describe_untested_fault(kind, facts), hint)
    if faults.keys() - explained and not _find_killed_phase(context) and not any(facts["exercised"] for facts in faults.values()):
        yield _explain_no_effect(faults)


def _explain_no_effect(faults: dict[str, dict[str, Any]]) -> Reason:
    """Return the reason for a run in which no fault affected the system."""
    if any(facts["possible"] for facts in faults.values()):
        requested = [kind for kind, facts in faults.items() if not facts.get("withheld")]
        return Reason(NOT_TESTED, f"none of the requested faults ({', '.join(requested)}) is known to have affected the system")
    detail = format_exclusions((kind, facts["why"]) for kind, facts in faults.items())
    if withheld := [kind for kind, facts in faults.items() if facts.get("withheld")]:
        hint = f"test a copy without valuable data, or accept the risk by naming a fault: --nemesis {withheld[0]}"
        return Reason(NOT_TESTED, "no fault was injected, because those that were chosen are not safe without your consent", detail, hint)
    return Reason(NOT_TESTED, f"none of the requested faults ({', '.join(faults)}) can be injected here", detail)


def _group_unverified_faults(faults: dict[str, dict[str, Any]]) -> dict[str, list[str]]:
    """Return each reason that kept several kinds of fault from being verified, such as a lost agent, with these kinds."""
    groups: dict[str, list[str]] = {}
    for kind, facts in faults.items():
        is_unverified = facts["possible"] and facts["asked"] and not (facts["in_place"] or facts["exercised"] or facts["drawn"])
        if kind != COMMAND and is_unverified and facts["why"]:
            groups.setdefault(facts["why"], []).append(kind)
    return {why: kinds for why, kinds in groups.items() if len(kinds) > 1}


def _describe_untested_fault(kind: str, facts: dict[str, Any]) -> str:
    """Say how far a kind of fault got: never attempted, attempted but not verified, or injected without an effect."""
    why = f" ({facts['why']})" if facts["why"] else ""
    if facts["in_place"]:
        failed = f" (another attempt failed: {facts['why']})" if facts["why"] else ""
        return f"{kind} was injected {format_times(facts['in_place'])}, but {describe_idle_fault(kind).observed}{failed}"
    if facts["asked"]:
        return f"{kind} was attempted {format_times(facts['asked'])}, but never verified to be in effect{why}"
    return f"{kind} was never attempted{why}"


def _find_gaps(
    declared: DeclaredConditions | None, intervals: Sequence[FaultInterval], history: History, context: CheckContext
) -> list[Gap]:
    """Return the conditions of the workload and the faults that the run did not meet."""
    if _find_killed_phase(context) or (declared is None and not context.requires):  # the run is incomplete, or follows a script
        return []
    declared = declared or assume_declared(history, context)
    return [*find_workload_gaps(declared.workload, history, context), *find_fault_gaps(declared, intervals, history, context)]


def _measure_strength(intervals: Sequence[FaultInterval], history: History, context: CheckContext) -> dict[str, Any]:
    """Measure the test's strength: successful operations per node during each kind of fault, contended keys, changes of primary."""
    import numpy as np

    from splitbrain.checkers.contention import count_contended_keys

    outline, during = history.outline, {}
    succeeded = outline.of_clients(OK)
    time, node = outline.time[succeeded], outline.node[succeeded]
    for kind in sorted({interval.kind for interval in intervals}):
        spans = [interval for interval in intervals if interval.in_place and interval.kind == kind]
        # An op completed during a fault if more faults had begun than ended by then.
        begun = np.searchsorted(sorted(span.start for span in spans), time, "right")
        ended = np.searchsorted(sorted(NEVER if span.end is None else span.end for span in spans), time, "left")
        if counts := outline.counted(node[begun > ended]):
            during[kind] = {name or "?": count for name, count in counts.items()}
    return {
        "ok_per_node_during": during,
        "contended_keys": count_contended_keys(history),
        "primary_changes": len(context.get_timeline(history).failover_times),
    }
