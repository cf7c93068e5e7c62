"""Not recovered: a node did not come back after everything was healed.

At its end a run heals, resumes and restarts all nodes, and waits up to the plan's timeout until each serves again. Its events name the
nodes that do not. Each is reported as `not-recovered`, an anomaly of availability that rules out no consistency model. A node whose files a
fault damaged may refuse to start: that is no anomaly, though it does not show recovery either. The checker `availability`
reports the same anomaly for an operation that never succeeds again although the nodes are ready.

The verdict is `unknown` if the final heal did not complete or left faults behind, because a node that is still affected by a fault, or that
could not be killed or started, need not serve. So is that of a run by URL, which sees only its own connections and can start nothing;
there, a server that the user's failover command has replaced (the event `retired`) need not come back. It is also unknown if the
machine was overloaded for much of the wait, unless the node was stuck at an error or an old address: that is not slowness.
"""

from __future__ import annotations

from typing import Any, ClassVar

from splitbrain.checkers.crash_rulings import FINDINGS
from splitbrain.checkers.crashes import CrashEvidence
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.intervals import FaultInterval, format_fault_phrase, get_struck_nodes
from splitbrain.harness.core.decisions.overload import OVERLOAD_HINT, is_wait_spoiled
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.events import recovery
from splitbrain.harness.core.events.cluster import ClusterDescribed
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import MayExit, StartFailed
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.op import INVOKE, NEMESIS, OK, Op
from splitbrain.harness.core.settings.urls import URL_CLUSTER
from splitbrain.harness.core.util.log_tail import LAST_LINE_MARKER
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

RUNS = frozenset({"load"})  # a directed run makes no faults to recover from


class NotRecovered:
    """Reads the run's `not-recovered` events."""

    name: ClassVar[str] = "not-recovered"

    def __init__(self, **options: Any) -> None:
        self.options = options

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with one anomaly per node that did not recover."""
        events = context.log
        damaged = {node for allowance in events.select(MayExit) if allowance.for_good for node in allowance.nodes}
        damaged |= {node for event in events.select(recovery.Retired) for node in event.nodes}
        waits = events.select(recovery.NotRecovered)
        first_reports: dict[str, recovery.NotRecovered] = {}  # a fault may report a node before the run's own wait does
        for wait in waits:
            if wait.node not in damaged:
                first_reports.setdefault(wait.node, wait)
        anomalies = [_describe_node(event, history, context) for event in first_reports.values()]
        heal = find_final_heal(history)
        down_nodes = [anomaly.witness["node"] for anomaly in anomalies]
        if down_nodes and (remaining := _describe_remaining_faults(heal, context, down_nodes)):
            headline = f"{', '.join(down_nodes)} did not recover, which is inconclusive because not all faults could be healed"
            return Verdict.unknown("not-healed", headline, remaining)
        if anomalies and any(event.cluster == URL_CLUSTER for event in events.select(ClusterDescribed)):
            headline = f"{', '.join(down_nodes)} did not serve at the end, and a run by URL cannot tell why"
            return Verdict.unknown("recovery-undecided", headline, anomalies[0].witness["says"])
        is_any_stuck = any("line" in anomaly.witness for anomaly in anomalies) or any(wait.is_stuck for wait in waits)
        if anomalies and not is_any_stuck and _was_machine_overloaded(events):
            headline = f"{', '.join(down_nodes)} did not recover in time, but the machine was overloaded"
            return Verdict.unknown("recovery-undecided", headline, anomalies[0].witness["says"], OVERLOAD_HINT)
        if anomalies and all(wait.doubt for wait in waits):
            headline = f"requests to {', '.join(down_nodes)} still failed at the end, but {waits[0].doubt}"
            return Verdict.unknown("recovery-undecided", headline, waits[0].says, waits[0].hint)
        if anomalies:
            return Verdict(False, anomalies=anomalies, counts={"not-recovered": len(anomalies)})
        if not context.is_run:
            return Verdict(True)
        if events.has(recovery.FinalReadsCut):
            return Verdict.unknown("no-final-read", "the run was interrupted before it had checked the nodes and their data")
        if refusal := events.first(recovery.RestartRefused):
            headline = f"{', '.join(refusal.nodes)} could not be restarted after the full disk, so a damaged file would not show"
            return Verdict.unknown("recovery-undecided", headline, refusal.says)
        if heal is None:
            return Verdict.unknown("not-healed", "the run ended before all faults were healed and every node was checked for recovery")
        if heal.type != OK:
            return Verdict.unknown("not-healed", "not all faults could be healed", str(heal.error))
        return Verdict(True)


def _describe_node(event: recovery.NotRecovered, history: History, context: CheckContext) -> Anomaly:
    """Return the anomaly for an event `not-recovered`."""
    node = event.node
    witness: dict[str, Any] = {"node": node, "waited_s": event.waited_s, "says": event.says}
    stuck = next((each for each in context.log.select(recovery.NodeStuck) if each.node == node), None)
    fault = _find_breaking_fault(node, stuck.of if stuck else None, history, context)
    if fault is not None:
        witness["after"] = format_fault_phrase(fault)
    if event.is_stuck:
        witness["stuck"] = True
    state, has_quote, _ = event.says.partition(LAST_LINE_MARKER)
    if stuck:
        witness |= {"line": stuck.line, "says": stuck.says}
    elif has_quote and (reason := _find_crash_reason(node, history, context)):  # a crash report often ends with general advice
        witness["says"] = f"{state}; at its last crash it{LOGGED_MARKER}{reason}"
    if context.log.has(recovery.Restarted):  # all nodes served before that
        message = f"{node} served again after the full disk, but not after the clean restart that followed"
    elif stuck:
        message = f"{node} never served again" + (f" after the {witness['after']}" if fault is not None else "")
    else:
        healed_s = max(0.0, event.time / 1e9 - event.waited_s)
        # An exit ends the wait, whose length then says nothing.
        wait = "" if event.says.startswith(recovery.EXITED) else f" within {event.waited_s:g} s"
        message = f"{node} did not recover{wait} after all faults were healed ({healed_s:.1f} s into the run)"
        if fault is not None:
            message += f", and had not served since the {witness['after']}"
    return Anomaly("not-recovered", f"{message}: {witness['says']}", witness=witness)


def _find_crash_reason(node: str, history: History, context: CheckContext) -> str:
    """Return the reason that a node logged for its last crash, or "" if it has served since then."""
    try:
        evidence = CrashEvidence(history, context)
    except HistoryError:  # other checkers report that
        return ""
    rejoined = context.get_timeline(history).find_last_rejoin(node)
    ends = [end for end in evidence.list_ends(*FINDINGS) if end.node == node and end.time > rejoined]
    reason = evidence.explain(ends[-1]).reason if ends else None
    return "" if reason is None else reason.quote


def _find_breaking_fault(node: str, noticed_after: int | None, history: History, context: CheckContext) -> FaultInterval | None:
    """Return the fault after which the node was never seen to serve. One that singled it out goes before one that it only took part in."""
    timeline = context.get_timeline(history)
    rejoined = timeline.find_last_rejoin(node)
    unanswered = {absence.injection for absence in timeline.list_absences(node) if absence.rejoined is None and absence.since >= rejoined}
    try:
        faults = [fault for fault in timeline.faults if fault.invoked in unanswered or fault.invoked == noticed_after]
    except HistoryError:  # other checkers report that
        return None
    if not faults:
        return None
    first = faults[0]
    overlapping = [fault for fault in faults if first.end is None or fault.start <= first.end]
    return next((fault for fault in overlapping if node in get_struck_nodes(fault.value)), first)


def _was_machine_overloaded(events: Events) -> bool:
    return all(is_wait_spoiled(events, wait.time - wait.waited_s * 1e9, wait.time) for wait in events.select(recovery.NotRecovered))


def find_final_heal(history: History) -> Op | None:
    """Return the completion of the run's final heal, or None if the run ended before it."""
    return next((op for op in reversed(history.of_nemesis()) if _is_final_heal(op)), None)


def _is_final_heal(op: Op) -> bool:
    """Return whether this is the completion of the final heal, which names the nodes that did not come back."""
    return op.process == NEMESIS and op.type != INVOKE and op.f == "heal" and isinstance(op.value, dict) and "not_recovered" in op.value


def _describe_remaining_faults(heal: Op | None, context: CheckContext, down_nodes: list[str]) -> str:
    """Describe the faults, ours or another harness's, that remained after the final heal. Return "" if there were none."""
    evidence = (heal.value.get("evidence") or {}) if heal is not None else {}
    remaining = [str(why) for why in (*evidence.get("ours", ()), *evidence.get("others", ()))]
    # The other nodes may depend on one that was not started, even if it is not probed itself.
    missing_nodes = {*down_nodes, *evidence.get("not_started", ())}
    healing = False
    for event in context.log:
        match event:
            case PhaseBegan(phase="heal"):
                healing = True
            case StartFailed() if healing and event.node in missing_nodes:  # Docker, not the service, failed
                remaining.append(event.says)
    return "; ".join(dict.fromkeys(remaining))
