"""Denies VALID to a run in which a node answered while it was killed or paused. Whatever answered is not what the fault hit.

A client may turn to another node, and a proxy may too, so a success at a dead node proves nothing by itself. These do:

- The node told its own role. Built-in targets ask each node for that directly.
- A write succeeded while every node that its client could use was down: all servers, or all nodes of the entry point.

The request must begin and end while the node is certainly down. That excludes a node that something else, such as a restart policy, may
have started meanwhile.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.intervals import (
    FaultInterval,
    get_affected_nodes,
    get_heal_evidence,
)
from splitbrain.harness.check.timeline.node_states import NodeState
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.events.cluster import NodeChanged
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import ExitApart, ExitByOthers, UnexpectedExit
from splitbrain.harness.core.events.load import Via
from splitbrain.harness.core.events.node_names import get_nodes
from splitbrain.harness.core.events.primaries import RoleAnswer
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History

ANSWERED_WHILE_DOWN = "answered-while-down"
# These need a server's answer. Others, such as a read or a dequeue, may be served from what the client has fetched earlier.
ROUND_TRIPS = ("write", "cas", "add", "append", "txn", "transfer", "enqueue", "send")
HINT = "make the client connect to the endpoint that it is given and wait for each answer, and select the nodes that run the servers"


class Downtime(NamedTuple):
    """A time, in ns since the start of the run, in which a node was certainly `state`: killed or paused."""

    node: str
    state: str
    start: int
    end: int


def check_dead_answers(history: History, context: CheckContext) -> dict[str, Verdict]:
    """Return an unknown verdict, under its name, if a node answered while it was down. Otherwise return none."""
    try:
        downtimes = list(_list_downtimes(context.get_timeline(history))) if context.is_run else []
        return _check_downtimes(downtimes, history, context)
    except HistoryError:  # the checkers have paired the same ops, and report that
        return {}


def _check_downtimes(downtimes: Sequence[Downtime], history: History, context: CheckContext) -> dict[str, Verdict]:
    if not downtimes:
        return {}
    via = context.log.first(Via)
    entry_nodes = via.nodes if via else []
    servers = get_nodes(context.log).serving or context.nodes  # also those that were removed later
    answer = _find_role_answer(downtimes, context.log) or _find_success(downtimes, history, entry_nodes or servers)
    if answer is None:
        return {}
    down, time = answer
    headline = f"{down.node} answered while it was {down.state}"
    detail = f"a request succeeded at {time / 1e9:.1f} s, so the clients talk to something that the fault did not hit"
    return {ANSWERED_WHILE_DOWN: Verdict.unknown(ANSWERED_WHILE_DOWN, headline, detail, HINT)}


def _list_downtimes(timeline: Timeline) -> Iterator[Downtime]:
    for period in timeline.states:
        fault = period.fault
        if period.state not in (NodeState.DOWN, NodeState.PAUSED) or period.end is None or fault.last is None:
            continue
        held = dict(_list_held_nodes(get_heal_evidence(timeline.history.ops[fault.last].value, fault.invoked)))
        if period.node not in held:
            continue
        down = Downtime(period.node, held[period.node], period.start, period.end)
        if not _may_have_restarted(down, fault, timeline.faults, timeline.log):
            yield down


def _list_held_nodes(heal: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the nodes, each with its state, that the heal of a fault found as the fault had left them."""
    reports = heal.get("nodes")  # a user's fault may have recorded anything
    for node, report in reports.items() if isinstance(reports, dict) else ():
        if isinstance(report, dict) and report.get("held"):
            yield node, "paused"
        elif heal.get("killed", {}).get(node, {}).get("stayed_down"):
            yield node, "killed"


def _may_have_restarted(down: Downtime, own: FaultInterval, faults: Sequence[FaultInterval], events: Events) -> bool:
    """Return True if the node exited or was taken down again meanwhile, so that it may have been up in between."""
    exits = [event.time for event in events.select(UnexpectedExit, ExitByOthers, ExitApart, NodeChanged) if event.node == down.node]
    others = [fault for fault in faults if fault is not own and fault.impact.silences]
    injections = [fault.start for fault in others if down.node in get_affected_nodes(fault.value)]
    return any(own.start <= time <= down.end for time in (*exits, *injections))


def _find_role_answer(downtimes: Sequence[Downtime], events: Events) -> tuple[Downtime, int] | None:
    """Return the first role that a node told while it was down, as that downtime and the time of the answer."""
    for event in events.select(RoleAnswer):
        for down in downtimes:
            if down.node == event.node and down.start < event.asked and event.at < down.end:
                return down, event.at
    return None


def _find_success(downtimes: Sequence[Downtime], history: History, nodes: Sequence[str]) -> tuple[Downtime, int] | None:
    """Return a write's success while all these nodes were down, as the downtime of one of them and the time of the success."""
    blackouts = _intersect(downtimes, nodes)
    if not blackouts:
        return None
    outline = history.outline
    invoked, completed = outline.calls()
    succeeded = (completed >= 0) & outline.of_clients(OK)[completed]
    for f in ROUND_TRIPS:
        chosen = succeeded & outline.named(f)[invoked]
        began, ended = outline.time[invoked[chosen]], outline.time[completed[chosen]]
        for down in blackouts:
            if len(times := ended[(down.start < began) & (ended < down.end)]):
                return down, int(times.min())
    return None


def _intersect(downtimes: Sequence[Downtime], nodes: Sequence[str]) -> list[Downtime]:
    """Return the parts of the first node's downtimes in which the others were down too."""
    common = [down for down in downtimes if down.node in nodes[:1]]
    for node in nodes[1:]:
        pairs = [(down, other) for down in common for other in downtimes if other.node == node]
        overlaps = [down._replace(start=max(down.start, other.start), end=min(down.end, other.end)) for down, other in pairs]
        common = [down for down in overlaps if down.start < down.end]
    return common
