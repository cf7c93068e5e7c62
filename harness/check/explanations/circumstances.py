"""Adds to a run's findings what was happening when they arose: active faults, all nodes down at once, changes of the primary.

"2,042 writes are lost" is only half an answer: users ask what caused it. This reports what the run recorded for that time, and leaves it to
the reader to decide whether that was the cause.

A *position* is the index of an op in the history. A *loss* is a group of acknowledged items that disappeared at the same moment
(losses.py). A *shrink* is a drop in the number of entries that a node holds, seen when the replicas were sampled.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from math import inf
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import replace

from splitbrain.harness.check.final_reads.final_state import ON_NO_NODE, ON_SOME_NODES, may_only_be_late
from splitbrain.harness.check.interface.inside import get_period, locate_period
from splitbrain.harness.check.losses.first_misses import FirstMisses
from splitbrain.harness.check.losses.loss_windows import LAG_NS, STRICT_MODELS
from splitbrain.harness.check.losses.mechanisms import Evidence, is_last_before_total_crash
from splitbrain.harness.check.losses.write_fates import Write, find_fates, take_sample
from splitbrain.harness.check.remedies.fixes import AVAILABILITY_TYPES
from splitbrain.harness.check.timeline.episodes import Play, get_episode
from splitbrain.harness.check.timeline.intervals import (
    FaultInterval,
    describe_point,
    format_fault_phrase,
    get_affected_nodes,
    get_line_name,
    get_struck_nodes,
    name_fault,
    select_active,
)
from splitbrain.harness.check.timeline.log_evidence import quote_line, select_relevant_lines
from splitbrain.harness.check.timeline.scenes import Sighting, describe_scene, sight
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.check.timeline.windows import Suspect, select_candidates
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly, Episode, Example, Happened, Loss, Occasion, Shrank, Tally, Verdict, Wrote
from splitbrain.harness.history.history import History
from splitbrain.harness.store.logs import LogLine, ServiceLines
from splitbrain.harness.store.results import Results

MAX_SHOWN = 4  # log lines quoted for one moment
MIN_LOSSES_FOR_ONSET, ONSET_WINDOW_NS = 20, 1_000_000_000  # for saying that losses began with a fault
AFTERMATH_NS = 2_000_000_000  # a fault that ended this long before a lost write was sent may still have prepared the loss


class RunRecord(NamedTuple):
    """What is known about a run besides its operations.

    lines  returns the nodes' log lines between two times
    held   node -> samples of (second, the number of entries that it held)
    names  injection -> the description of its fault, which may be a candidate for every loss
    """

    timeline: Timeline
    lines: Callable[[int, int], Iterable[LogLine]]
    held: Mapping[str, Sequence[tuple[float, int]]]
    misses: FirstMisses
    names: Mapping[int, str]


class Span(NamedTuple):
    """When an anomaly arose.

    right  the last op that shows nothing wrong, if there is one
    wrong  the op that shows the anomaly
    first  the position from which on faults count as possible causes
    """

    right: Op | None
    wrong: Op
    first: int


def annotate_causes(
    timeline: Timeline, nodes: Sequence[str], results: Results, logs: Path | None = None, verdicts: Iterable[Verdict] = ()
) -> list[Sighting]:
    """Fill in the circumstances of anomalies and losses, and the results' `example`. Return the violations that can be dated."""
    history, events = timeline.history, timeline.log
    lines = ServiceLines(logs, events).between if logs is not None else lambda begin, end: ()
    misses = FirstMisses(history, results.expected in STRICT_MODELS)
    is_single_node = any(len(event.nodes) == 1 for event in events.select(Nodes))
    names = {fault.invoked: _format_fault(fault, timeline, is_single_node) for fault in timeline.faults}
    run = RunRecord(timeline, lines, results.convergence.get("held") or {}, misses, names)
    for loss in (loss for at_end in results.at_end for loss in at_end.lost):
        first, last = loss.ops[:2]  # its first and last acknowledgement
        loss.shrank = _find_shrinks(loss, results.convergence)
        candidates = _list_candidates_of_loss(loss, run)
        loss.happened = _summarize_between(loss.ops[2], loss.ops[3], candidates, loss.by, run)
        loss.during = _list_faults_throughout(first, last, loss, run)
        loss.since = _list_faults_at_onset(first, loss, run)
        if len(candidates) > 1:
            later = sum(fault.first > last for fault in candidates[1:])
            loss.occasions = [Occasion(loss.count, loss.acknowledged_s, loss.happened, later)]
        if preceding := _find_preceding_faults(first, last, loss, run):
            loss.after = [run.names[fault.invoked] for fault in preceding]
            _quote_losing_node(loss, preceding[0].start, history.ops[last].time, run)
    sightings = _list_sightings(results, verdicts, run) if results.valid is False else []
    if results.valid is False:
        results.example = _find_earliest_violation(history, run, results, sightings)
        _weigh_downtimes(results, nodes, run)
    for anomaly in results.anomalies:
        if _is_dated(anomaly, history):
            involved_nodes = _get_involved_nodes(anomaly, history)
            span = _find_span(anomaly, history, results, run)
            # List the faults since the anomaly's first op, but quote log lines only for the narrower span in which it arose.
            whole = span._replace(first=min([span.first, *anomaly.ops]))
            anomaly.faults = [fault.text() for fault in _list_candidates(anomaly, whole, results, run)]
            anomaly.all_down = timeline.list_all_down(history.ops[whole.first].time, history.ops[span.wrong.index].time)
            candidates = _list_candidates(anomaly, span, results, run)
            anomaly.wrote = _select_log_lines(history.ops[span.first].time, span.wrong.time, involved_nodes, candidates, run)
            anomaly.scene = describe_scene(span.wrong, involved_nodes, timeline)
            anomaly.scene.candidates = [names[fault.invoked] for fault in candidates]
    return sightings


def _list_sightings(results: Results, verdicts: Iterable[Verdict], run: RunRecord) -> list[Sighting]:
    """Return all violations of the types whose checker has given their spans, and the examples of the other types."""
    spans = {type_: of_type for verdict in verdicts for type_, of_type in verdict.spans.items() if type_ in results.broken}
    sightings = [sight(type_, first, last, run.timeline) for type_, of_type in spans.items() for first, last in of_type]
    for anomaly in _list_dated_violations(results, run.timeline.history):
        if anomaly.type not in spans:
            span = _find_span(anomaly, run.timeline.history, results, run)
            sightings.append(Sighting(anomaly.type, span.first, span.wrong, _list_candidates(anomaly, span, results, run)))
    return sightings


def _list_dated_violations(results: Results, history: History) -> list[Anomaly]:
    violations = [anomaly for anomaly in results.anomalies if not results.broken or anomaly.type in results.broken]
    # A checker may give one witness for several items, which is then still one violation to examine.
    distinct = {(anomaly.type, anomaly.message, *anomaly.ops): anomaly for anomaly in violations if not anomaly.allowed}
    return [anomaly for anomaly in distinct.values() if _is_dated(anomaly, history)]


def _list_candidates_of_loss(loss: Loss, run: RunRecord) -> list[FaultInterval]:
    if loss.candidates is None:  # its checker has only grouped the items
        begin_s = loss.between_s[0] if loss.seen else loss.acknowledged_s[0]
        return [each.fault for each in select_candidates(run.timeline.suspects, begin_s * 1e9, loss.between_s[1] * 1e9, loss.by)]
    by_injection = {fault.invoked: fault for fault in run.timeline.faults}
    return [by_injection[injection] for injection in loss.candidates]


def _list_candidates(anomaly: Anomaly, span: Span, results: Results, run: RunRecord) -> list[FaultInterval]:
    """Return the faults that could have caused an anomaly within a span, the likeliest first."""
    history = run.timeline.history
    if (loss := _find_loss(anomaly, history, results)) is not None:
        return _list_candidates_of_loss(loss, run)
    # The op next to a finding inside the nodes may be much older than the finding.
    begin = period[0] if (period := get_period(anomaly)) is not None else history.ops[span.first].time
    candidates = select_candidates(run.timeline.suspects, begin, span.wrong.time, _get_involved_nodes(anomaly, history))
    lacking = {node for at_end in results.at_end for node in at_end.not_on}
    if anomaly.kind == ON_SOME_NODES:  # a later fault on another replica takes nothing from those that lack the write
        replicated = begin + LAG_NS
        candidates = [each for each in candidates if each.fault.start <= replicated or not each.spares(lacking, run.timeline.node_count)]
    if anomaly.kind == ON_SOME_NODES or (span.wrong.node in lacking and may_only_be_late(results.at_end)):
        candidates.sort(key=lambda each: _rank_for_missing_write(each, lacking, begin))
    return [each.fault for each in candidates]


def _rank_for_missing_write(suspect: Suspect, lacking: Collection[str], written: int) -> tuple[bool, bool, bool]:
    """Return a key that sorts first the likelier reason why some nodes lack a write that others have."""
    hit_them = suspect.disrupts(lacking)
    had_ended = suspect.fault.end is not None and suspect.fault.end < written
    hit_their_source = suspect.interrupts(lacking) and not had_ended
    # More likely than losing it later, they never got it.
    kept_it_away = suspect.fault.start <= written + LAG_NS and (hit_them or hit_their_source)
    return not kept_it_away, not hit_them, had_ended


def _add_episodes(happened: Happened, candidates: Sequence[FaultInterval], last: int, run: RunRecord) -> None:
    """Note the candidates' episodes up to a position, and the candidates beside them. Without any, note the last episode before."""
    play_of = {fault.invoked: play for play in run.timeline.plays for fault in play.faults}
    plays = [play_of[fault.invoked] for fault in candidates if fault.invoked in play_of]
    if not candidates:
        plays = [play for play in run.timeline.plays if play.faults[0].first <= last][-1:]
    happened.episodes = [_describe_play(play, last, run) for play in {play.start: play for play in plays}.values()]
    if plays:
        happened.beside = [run.names[fault.invoked] for fault in candidates if not get_episode(fault)]


def _describe_play(play: Play, last: int, run: RunRecord) -> Episode:
    """Describe an episode with the faults that had begun by a position: `n1 (primary) isolated`."""
    names, places = [], {}
    for fault in play.faults:
        if fault.invoked > last:
            break
        name, struck = name_fault(fault, run.timeline.node_count), sorted(get_struck_nodes(fault.value))
        if len(struck) == 1 and struck[0] in run.timeline.list_hit_primaries(fault) and name.startswith(f"{struck[0]} "):
            name = name.replace(" ", " (primary) ", 1)
        if "point" in fault.value:
            place = describe_point(fault.value)
            name = f"{name} {place}"
            places[name] = place
        names.append(name)
    return Episode(play.name, round(play.start / 1e9, 1), None if play.end == inf else round(play.end / 1e9, 1), names, places)


def _weigh_downtimes(results: Results, nodes: Sequence[str], run: RunRecord) -> None:
    """Note for each loss, and for the example, whether an outage of all nodes can explain it."""
    if not run.timeline.all_down:
        return
    fates = find_fates(run.timeline, results.at_end)
    evidence = Evidence(run.timeline, fates, nodes)
    lost = [write for write in fates.lost if not write.lacking]
    for loss in (loss for at_end in results.at_end for loss in at_end.lost):
        first, last = loss.ops[:2]
        _weigh_downtime(loss.happened, [write for write in lost if first <= write.ack.index <= last], evidence)
    if results.example is not None and results.example.type == "lost-write":
        _weigh_downtime(results.example.happened, lost, evidence)


def _weigh_downtime(happened: Happened, lost: Sequence[Write], evidence: Evidence) -> None:
    """Set `lost_last`."""
    if not lost or not any(evidence.serving <= set(down.nodes) for down in happened.all_down):
        return
    sample = take_sample(lost)
    happened.lost_last = 2 * sum(is_last_before_total_crash(write, evidence) for write in sample) > len(sample)


def _is_dated(anomaly: Anomaly, history: History) -> bool:
    """Return whether an anomaly has a place in the history: by its ops or, if it was found inside the nodes, by its times."""
    return bool(anomaly.ops) or (get_period(anomaly) is not None and len(history) > 0)


def _get_involved_nodes(anomaly: Anomaly, history: History) -> set[str]:
    return {node for index in anomaly.ops if (node := history.ops[index].node)} | set(anomaly.witness.get("nodes", ()))


def _summarize_between(first: int, last: int, candidates: Sequence[FaultInterval], nodes: Collection[str], run: RunRecord) -> Happened:
    """Summarize what happened between the ops at two positions. The log lines of `nodes` are preferred."""
    begin, end = run.timeline.history.ops[first].time, run.timeline.history.ops[last].time
    primary_changes, primary_since_s = [], 0.0
    for poll in run.timeline.polls.seen:
        seen_s = round(poll.time / 1e9, 1)
        # The change happened at some moment of the `unseen_s` seconds before it was observed, so test that interval for
        # overlap. The first observation has no `before`, and is not a change.
        if poll.before and poll.time >= begin and poll.time - poll.unseen_s * 1e9 <= end:
            change = {"at_s": seen_s, "before": sorted(poll.before), "now": sorted(poll.primaries), "since_s": primary_since_s}
            primary_changes.append(change | {"held": _get_entry_counts(run.held, poll.before | poll.primaries, seen_s - poll.unseen_s)})
        primary_since_s = seen_s
    injections = {fault.invoked for fault in candidates}
    happened = Happened(
        all_down=[down for down in run.timeline.all_down if down.from_s * 1e9 <= end and not injections.isdisjoint(down.faults)],
        faults=[run.names[fault.invoked] for fault in candidates],
        kinds=sorted({fault.kind for fault in candidates}),
        primaries=primary_changes,
        wrote=_select_log_lines(begin, end, nodes, candidates, run),
        earlier="" if candidates else _describe_last_fault(last, run),
    )
    _add_episodes(happened, candidates, last, run)
    return happened


def _describe_last_fault(position: int, run: RunRecord) -> str:
    """Describe the fault that ended last among those begun before a position. An unverified one may have had an effect too."""
    begun = [fault for fault in run.timeline.faults if fault.first <= position and not fault.skipped]
    fault = max(begun, key=lambda interval: (interval.in_place, interval.last or interval.first), default=None)
    return "" if fault is None else run.names[fault.invoked]


def _select_log_lines(begin: int, end: int, nodes: Collection[str], faults: Sequence[FaultInterval], run: RunRecord) -> list[Wrote]:
    """Select relevant log lines between two times, starting earlier if one of these faults began earlier."""
    return select_relevant_lines(run.lines(min([begin, *(fault.start for fault in faults)]), end), nodes, MAX_SHOWN)


def _format_fault(fault: FaultInterval, timeline: Timeline, is_single_node: bool) -> str:
    """Format a fault, noting if it hit the primary: `restart of n1 (10.6 to 11.1 s; n1 was the primary)`."""
    affected_primaries = timeline.list_hit_primaries(fault)
    text = format_fault_phrase(fault)
    if (name := get_line_name(timeline.history.ops[fault.invoked].value)) and fault.kind != "command":  # a command's phrase has its name
        start, _, times = text.rpartition("(")
        text = f"{start}({name}, {times}"
    if not fault.in_place:
        return f"unverified {text}"
    if len(affected_primaries) != 1 or is_single_node:
        return text
    return f"{text.removesuffix(')')}; {affected_primaries[0]} was the primary)"


def _get_entry_counts(entry_counts: Mapping[str, Sequence[tuple[float, int]]], nodes: Collection[str], at_s: float) -> dict[str, int]:
    """Return how many entries these nodes held at their last joint sample before this time."""
    last_samples = {node: [point for point in entry_counts.get(node, ()) if point[0] <= at_s][-1:] for node in sorted(nodes)}
    latest = max((points[0][0] for points in last_samples.values() if points), default=0.0)
    return {node: points[0][1] for node, points in last_samples.items() if points and points[0][0] == latest}


def _find_shrinks(loss: Loss, convergence: Mapping[str, Any]) -> list[Shrank]:
    """Return when nodes' entry counts dropped, between the first acknowledgement and the read that misses the items.

    Each entry of `convergence["shrank"]` has a `node`, its counts `before` and `after`, and the times of these two samples in `between_s`.
    Overlapping times are merged, and the largest drop comes first.
    """
    since, until = loss.acknowledged_s[0], loss.between_s[1]
    shrinks: list[Shrank] = []
    for shrink in sorted(convergence.get("shrank") or (), key=lambda shrink: shrink["between_s"][0]):
        begin, end = shrink["between_s"]
        if end < since or begin > until:
            continue
        # Merge with the previous shrink. A node that is in both keeps its first count and its lowest one.
        if shrinks and begin < shrinks[-1].between_s[1]:
            shrinks[-1].between_s = (shrinks[-1].between_s[0], max(end, shrinks[-1].between_s[1]))
            before, after = shrinks[-1].nodes.get(shrink["node"], (shrink["before"], shrink["after"]))
            shrinks[-1].nodes[shrink["node"]] = (before, min(after, shrink["after"]))
        else:
            shrinks.append(Shrank((begin, end), {shrink["node"]: (shrink["before"], shrink["after"])}))
    return sorted(shrinks, key=lambda shrink: min(after - before for before, after in shrink.nodes.values()))


def _list_faults_throughout(first: int, last: int, loss: Loss, run: RunRecord) -> list[str]:
    """Describe the faults that were in effect at every acknowledgement. For a single item that would mean little."""
    if loss.count < 2:
        return []
    begin, end = run.timeline.history.ops[first].time, run.timeline.history.ops[last].time
    lasting = [fault for fault in run.timeline.faults if fault.in_place and not fault.over]
    lasting.sort(key=lambda fault: get_affected_nodes(fault.value).isdisjoint(loss.by))
    return [
        run.names[fault.invoked] for fault in lasting if fault.certain[0] <= begin and (fault.certain[1] is None or fault.certain[1] >= end)
    ]


def _list_faults_at_onset(first: int, loss: Loss, run: RunRecord) -> list[str]:
    """Describe the faults that began just before the first lost write. For only a few items that may be chance."""
    onset_ns = run.timeline.history.ops[first].time
    begun = [
        fault
        for fault in run.timeline.faults
        if loss.count >= MIN_LOSSES_FOR_ONSET and fault.in_place and 0 <= onset_ns - fault.start <= ONSET_WINDOW_NS
    ]
    return [run.names[fault.invoked] for fault in begun]


def _find_preceding_faults(first: int, last: int, loss: Loss, run: RunRecord) -> list[FaultInterval]:
    """Return the faults on the acknowledging nodes that ended while the lost writes were being made, or just before; the latest first.

    Many bugs need two faults: one that makes a node acknowledge too early, and one that then destroys what it held.
    """
    ops = run.timeline.history.ops
    sent_ns = next((ops[at].time for at in range(first, -1, -1) if ops[at].process == ops[first].process and ops[at].type == INVOKE), 0)
    preceding = [
        fault
        for fault in run.timeline.faults
        if fault.in_place and fault.end is not None and sent_ns - AFTERMATH_NS <= fault.end <= ops[last].time
        if not get_affected_nodes(fault.value).isdisjoint(loss.by)
    ]
    return sorted(preceding, key=lambda fault: -(fault.end or 0))


def _quote_losing_node(loss: Loss, begin: int, end: int, run: RunRecord) -> None:
    """Put first what an acknowledging node logged between two times: its most relevant line, or else its last one."""
    lines = [line for line in run.lines(begin, end) if line.node in loss.by]
    if lines and not any(line.node in loss.by for line in loss.happened.wrote[:1]):
        (own,) = select_relevant_lines(lines, loss.by, 1) or [quote_line(max(reversed(lines), key=lambda line: line.time))]
        loss.happened.wrote = [own, *(line for line in loss.happened.wrote if line != own)][:MAX_SHOWN]


def _find_earliest_violation(history: History, run: RunRecord, results: Results, sightings: Sequence[Sighting]) -> Example | None:
    """Return the reported violation that showed first, with its circumstances and those of all that are like it."""
    violations = _list_dated_violations(results, history)
    # An outage is no moment at which the state went wrong, and the verdict puts it last.
    violations = [anomaly for anomaly in violations if anomaly.type not in AVAILABILITY_TYPES] or violations
    # The verdict leads with what clients saw, so that is what the cause must be about.
    violations = [anomaly for anomaly in violations if anomaly.ops] or violations
    spans = [(_find_span(anomaly, history, results, run), anomaly) for anomaly in violations]
    if not spans:
        return None
    reported = _tally([(span.first, span.wrong.index) for span, _ in spans], run.timeline)
    types = {anomaly.type for anomaly in violations}
    sighted = _tally([(each.first, each.wrong.index) for each in sightings if each.type in types], run.timeline)
    earliest, anomaly = min(spans, key=lambda pair: pair[0].wrong.index)
    last_good, first_bad, first = earliest
    # Those that could act in the narrower span come first.
    since_write = earliest._replace(first=min(first, _find_last_write(anomaly, first_bad, history)))
    candidates = {fault.invoked: fault for span in (earliest, since_write) for fault in _list_candidates(anomaly, span, results, run)}
    happened = _summarize_between(first, first_bad.index, list(candidates.values()), _get_involved_nodes(anomaly, history), run)
    middle = sorted(span.wrong.time for span, _ in spans)[len(spans) // 2]
    begun_kinds = {each.fault.kind for each in run.timeline.suspects if each.fault.start <= middle}
    return Example(
        anomaly.type,
        (round(last_good.time / 1e9, 3) if last_good is not None else None, round(first_bad.time / 1e9, 3)),
        anomaly.kind,
        anomaly.key,
        happened,
        reported.during,
        reported.of,
        reported.before,
        sorted({each.fault.kind for each in run.timeline.suspects} - begun_kinds),
        sighted if sighted.of > reported.of else None,
    )


def _tally(spans: Sequence[tuple[int, int]], timeline: Timeline) -> Tally:
    """Count the violations that arose between these positions by the faults that were active then."""
    count_by_kind: Counter[str] = Counter()
    for first, last in spans:
        count_by_kind.update({fault.kind for fault in select_active(timeline.faults, first, last)} or {""})
    first_fault = min((fault.first for fault in timeline.faults if not fault.skipped), default=len(timeline.history.ops))
    return Tally(len(spans), sum(last < first_fault for _, last in spans), dict(count_by_kind.most_common()))


def _find_last_write(anomaly: Anomaly, wrong: Op, history: History) -> int:
    """Return the position at which the last write of an anomaly was sent, if a read shows the anomaly; else that of the `wrong` op.

    A later read that was correct does not date the damage: it may have asked another replica, while this one had diverged long ago.
    """
    if wrong.f != "read":
        return wrong.index
    sent = (history.ops[index] for index in anomaly.ops if index < wrong.index)
    return max((op.index for op in sent if op.type == INVOKE and op.f != "read"), default=wrong.index)


def _find_span(anomaly: Anomaly, history: History, results: Results, run: RunRecord) -> Span:
    """Return the span in which an anomaly arose. If no fault was active then, widen it to the anomaly's earlier ops."""
    if (period := get_period(anomaly)) is not None:
        return _span_of_period(period, history)
    if (loss := _find_loss(anomaly, history, results)) is not None:
        return _span_of_loss(loss, anomaly, history)
    timeline = run.timeline
    span = (
        _span_of_duplicate(anomaly, history, timeline)
        or _span_of_failed_write(anomaly, history, timeline)
        or _span_of_ops(anomaly, history, run.misses.find(anomaly))
    )
    if select_active(timeline.faults, span.first, span.wrong.index):
        return span
    first = min(span.first, *anomaly.ops)
    return span._replace(first=first) if select_active(timeline.faults, first, span.wrong.index) else span


def _span_of_loss(loss: Loss, anomaly: Anomaly, history: History) -> Span:
    """Return the span in which an anomaly's write disappeared. The first miss of its loss dates it only if it was written by then."""
    present, missing = loss.ops[2:]
    if loss.first_missed_s is not None:
        first_miss = int(history.outline.time.searchsorted(loss.first_missed_s * 1e9, side="right")) - 1
        acknowledged = max(_list_acknowledgements(anomaly, history))
        if acknowledged <= first_miss:
            missing = max(present, first_miss)
        else:
            present = max(present, acknowledged)
    return Span(history.ops[present], history.ops[missing], present)


def _list_acknowledgements(anomaly: Anomaly, history: History) -> list[int]:
    return [index for index in anomaly.ops if history.ops[index].type == OK and history.ops[index].f != "read"]


def _span_of_period(period: tuple[int, int], history: History) -> Span:
    """Return the span of a finding that has times instead of ops. The ops next to them stand in, with those times."""
    first, last = locate_period(period, history)
    return Span(replace(history.ops[first], time=period[0]), replace(history.ops[last], time=period[1]), first)


def _find_loss(anomaly: Anomaly, history: History, results: Results) -> Loss | None:
    """Return the loss to which a lost element belongs, if only one is possible."""
    if anomaly.kind != ON_NO_NODE:
        return None
    acknowledged = _list_acknowledgements(anomaly, history)
    lost = [loss for at_end in results.at_end for loss in at_end.lost]
    matching = [loss for loss in lost if any(loss.ops[0] <= index <= loss.ops[1] for index in acknowledged)]
    return matching[0] if len(matching) == 1 else None


def _span_of_duplicate(anomaly: Anomaly, history: History, timeline: Timeline) -> Span | None:
    """Return the span of a duplicated element's add, if a fault was active then: that is when a retry applies it twice."""
    call = history.ops[min(anomaly.ops)]
    if anomaly.type != "duplicate-element" or (call.type, call.f) != (INVOKE, "add"):
        return None
    later_ops = (history.ops[index] for index in range(call.index + 1, len(history.ops)))
    completion = next((op for op in later_ops if op.process == call.process), None)
    if completion is None or not select_active(timeline.faults, call.index, completion.index):
        return None
    return Span(call, completion, call.index)


def _span_of_failed_write(anomaly: Anomaly, history: History, timeline: Timeline) -> Span | None:
    """Return the span of a write that failed and still took effect, if a fault was active then. Its value may be read much later."""
    if len(anomaly.failed) != 2 or not select_active(timeline.faults, *anomaly.failed):
        return None
    call, completion = (history.ops[index] for index in anomaly.failed)
    return Span(call, completion, call.index)


def _span_of_ops(anomaly: Anomaly, history: History, first_miss: Op | None) -> Span:
    """Return the span from the last completion of another operation to the op that shows the anomaly."""
    last = _find_proving_op(anomaly, history) if first_miss is None else first_miss.index
    ops = [history.ops[index] for index in sorted({*anomaly.ops, last}) if index <= last]
    first_bad = ops[-1]
    if str(anomaly.kind).startswith("held-twice"):  # the cause lies after the first holder's acquisition, long before the search is stuck
        return Span(None, first_bad, ops[0].index)
    # Prefer a completion of another process; fall back to one of the same process.
    completions = [op for op in ops[:-1] if op.type != INVOKE and op.process != first_bad.process]
    completions = completions or [op for op in ops[:-1] if op.type != INVOKE]
    invoke_index = _find_invocation(first_bad, ops)
    if not completions:
        return Span(None, first_bad, invoke_index)
    if completions[-1].index < invoke_index:
        return Span(completions[-1], first_bad, completions[-1].index)
    # Operations that overlap may have taken effect in either order, at any time since they began: neither shows a correct state.
    return Span(None, first_bad, min(invoke_index, _find_invocation(completions[-1], ops)))


def _find_invocation(completion: Op, ops: Sequence[Op]) -> int:
    """Return the position of a completion's invocation if it is among these ops, else the completion's own."""
    return max(
        (op.index for op in ops if (op.type, op.process) == (INVOKE, completion.process) and op.index <= completion.index),
        default=completion.index,
    )


def _find_proving_op(anomaly: Anomaly, history: History) -> int:
    """Return the position at which an anomaly is established. Its witness may include later ops, which were still pending then."""
    stuck = anomaly.witness.get("stuck")
    # `stuck` is the operation that a linearizability search could not place. The next op of its process is its completion.
    if isinstance(stuck, int) and stuck in anomaly.ops:
        process = history.ops[stuck].process
        return min((index for index in anomaly.ops if index > stuck and history.ops[index].process == process), default=max(anomaly.ops))
    return max(anomaly.ops)
