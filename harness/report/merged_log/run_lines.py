"""Describes what a run did and saw, as entries of the merged log: faults, episodes, restarts, exits and changes of primary.

A fault takes effect at some moment within its operation. So both ends of each injection and each heal have a line.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from splitbrain.harness.check.timeline.intervals import FaultInterval, describe_value, get_heal_evidence, name_fault
from splitbrain.harness.core.events.cluster import ClusterDescribed
from splitbrain.harness.core.events.exits import ExitApart, ExitByOthers, UnexpectedExit
from splitbrain.harness.core.events.messages import NetworkOpened
from splitbrain.harness.core.events.recovery import Rejoined
from splitbrain.harness.core.events.run import Interrupted, PhaseBegan, Stalled, StepPlayed, SweepProgress
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.util.formatting import merge_repeats
from splitbrain.harness.core.util.node_labels import label_nodes, split_quoted_output
from splitbrain.harness.report.event_text import EventText, list_event_texts
from splitbrain.harness.report.merged_log.entries import Entry, make_own_entry
from splitbrain.harness.report.merged_log.findings import tag_faults
from splitbrain.harness.report.pictures.scene import Scene

Line = tuple[int, str, str]  # time, kind, text
UNLISTED_EVENTS = (ClusterDescribed, NetworkOpened, SweepProgress)  # what they say did not happen to the system


def list_run_entries(scene: Scene, node_count: int) -> list[Entry]:
    """Return the entries, with the user's names for the nodes. Those of one moment are in order."""
    lines = [line for text in list_event_texts(scene.events) for line in _describe_event(text)]
    lines += _describe_episodes(scene, node_count)
    lines += _describe_faults(scene, node_count)
    lines += _describe_primaries(scene)
    return [make_own_entry(time, kind, label_nodes(text, scene.results.names)) for time, kind, text in lines]


def _describe_event(text: EventText) -> Iterator[Line]:
    event, time = text.event, text.event.time
    match event:
        case PhaseBegan():
            yield time, "phase", event.phase
        case Rejoined():
            yield time, "rejoin", f"{event.node} is ready after fault #{event.of}"
        case Interrupted():
            yield time, "event", "the run was interrupted"
        case Stalled():
            yield time, "note", f"Splitbrain was stalled since {event.since / 1e9:.3f} s: the nodes' lines of that time may be shown late"
        case StepPlayed():
            yield time, "event", f"step {event.number}, {event.action}: {event.says or 'done'}"
        case UnexpectedExit() | ExitByOthers() | ExitApart():
            message, _, _ = split_quoted_output(event.says)  # the node's last lines are just above
            yield time, "exit", message.removesuffix("; ")
        case _ if text.says and not isinstance(event, UNLISTED_EVENTS):
            subject = f"{event.tag}, {text.node}" if text.node else event.tag
            yield time, "event", f"{subject}: {text.says}"


def _describe_episodes(scene: Scene, node_count: int) -> Iterator[Line]:
    for play in scene.timeline.plays:
        steps = ", then ".join(merge_repeats(name_fault(fault, node_count) for fault in play.faults))
        yield play.start, "episode", f"{play.name}: {steps}"


def _describe_faults(scene: Scene, node_count: int) -> Iterator[Line]:
    heals = {call.invoke.time: call.completion for call in scene.history.calls(nemesis=True) if call.invoke.f == "heal"}
    tags = tag_faults(scene)
    for fault in scene.faults:
        request = " ".join(filter(None, [fault.kind, describe_value(fault.value), f"(#{fault.invoked})"]))
        completed, heal_begun = fault.certain
        if fault.skipped:
            yield completed, "fault", f"skipped: {request}: {fault.why or 'nothing was done'}"
            continue
        yield fault.start, "fault", f"injecting: {request}{tags.get(fault.invoked, '')}"
        name = f"{name_fault(fault, node_count)} (#{fault.invoked})" if fault.in_place else request
        if fault.over and fault.end is not None:  # it has no heal
            yield fault.end, "restart" if fault.kind == "restart" else "fault", f"done: {name}"
            continue
        yield completed, "fault", _describe_outcome(fault, name)
        if heal_begun is not None:
            yield from _describe_heal(fault, name, heal_begun, heals[heal_begun])


def _describe_outcome(fault: FaultInterval, name: str) -> str:
    if not fault.in_place:
        return f"not verified: {name}: {fault.why or 'no reason was recorded'}"
    if fault.unverified:
        return f"injected, but it does not count: {name}: {fault.unverified}"
    return f"in effect: {name}"


def _describe_heal(fault: FaultInterval, name: str, begun: int, completion: Op | None) -> Iterator[Line]:
    yield begun, "heal", f"lifting: {name}"
    if completion is None or fault.end is None:
        return
    if completion.type == OK:
        yield fault.end, "heal", f"lifted: {name}"
    else:
        yield fault.end, "heal", f"not verified as lifted: {name}: {completion.error or 'no reason was recorded'}"
    for node in _list_started_nodes(get_heal_evidence(completion.value, fault.invoked)):
        yield fault.end, "restart", f"{node} was started again"


def _list_started_nodes(evidence: Mapping[str, Any]) -> Sequence[str]:
    """Return the nodes that a heal started. The end of a kill starts none if another fault keeps the node down."""
    reports = evidence.get("nodes")
    if not isinstance(reports, dict):
        return []
    return [node for node, report in reports.items() if isinstance(report, dict) and report.get("started") and report.get("in_place")]


def _describe_primaries(scene: Scene) -> Iterator[Line]:
    for term in scene.timeline.terms:
        yield term.start, "primary", f"{term.node} is seen as primary"
        if term.end is not None:
            yield term.end, "primary", f"{term.node} is no longer seen as primary"
