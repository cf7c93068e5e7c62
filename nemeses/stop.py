"""Stop: the service is stopped as an operator would do it (SIGTERM), and stays down until the fault ends.

Breaks        what a system does when it shuts down: hand over leadership, flush, leave the group, answer requests in flight.
Kinds         one kind; `target` selects the nodes; `limit` is how long a node may take.
Mechanism     SIGTERM by the cluster (container: its own stop signal) to all selected nodes at once. One that does not exit within `limit`
              is killed, and counts as not stopped. On local nodes and ssh hosts, the processes that a service leaves behind get SIGTERM
              too.
Proof         the service has exited without our SIGKILL. Exercised: it had been running, and stayed down.
Undone by     heal and the run's end start it again. If the harness dies, `splitbrain heal` or the next run does.
Cannot reach  a service that is paused (it gets the signal when it continues). In a container, as with `docker stop`, a server whose start
              script does not pass the signal on: Linux kills it when the container's first process exits.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import Evidence, FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import Failover, FaultCondition, Recovery
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.node_by_node import MAX_STEP_S, choose_grace_s
from splitbrain.nemeses.shared.outcomes import proved, undone


class Stop(Fault):
    """Stop nodes with SIGTERM, and start them again when the fault ends."""

    name: ClassVar[str] = "stop"
    effect: ClassVar[str] = "process"
    consequences: ClassVar = (Consequence.ENDS_PROCESS,)
    impact: ClassVar = Impact(state="down", crashes=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Failover(), Recovery())
    title: ClassVar[str] = "services are stopped gracefully (SIGTERM), and restarted when the fault ends"
    options: ClassVar = {
        "limit": Option("10s", "how long a node may take to exit", bounds=(0.1, MAX_STEP_S), is_time=True),
        "force": Option(False, "as `docker stop` does: wait for a container's stop_grace_period, and count a kill after it as a stop"),
    }

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the longest that a node may take to exit."""
        return _choose_limit_s(view.nodes, params, view)

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, the primary, or all nodes."""
        return rng.choice(["one", "primary-or-one", "primary-or-one", "all"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Stop the selected nodes; those that were down already also stay down until this ends."""
        evidence = await plane.stop(token, targets, _choose_limit_s(targets, params, view))
        if params.get("force"):
            evidence = await _accept_kills(evidence, view)
        nodes = evidence["nodes"]
        if not any(node["was_up"] for node in nodes.values()):
            await plane.undo(token)
            return Outcome("skipped", f"{', '.join(targets)} had no running process: already down", evidence)
        ended = [node for node, each in nodes.items() if each["in_place"]]
        if ended and len(ended) < len(nodes):
            left_out = [node for node in nodes if node not in ended]
            return Outcome("injected", str(evidence.get("why", "")), {**evidence, "in_place": True, "left_out": left_out})
        return await proved(plane, token, evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Start the nodes that no other fault keeps down."""
        return await undone(plane, token)


def _choose_limit_s(nodes: Sequence[str], params: Mapping[str, Any], view: View) -> float:
    if not params.get("force"):
        return float(params["limit"])
    return max(choose_grace_s(node, params, view) for node in nodes)


async def _accept_kills(evidence: Evidence, view: View) -> Evidence:
    """Return the evidence as verified if all nodes have exited. Each node's `graceful` still says whether it had to be killed."""
    if evidence["in_place"] or view.cluster is None:
        return evidence
    for node in evidence["nodes"]:
        if (await view.cluster.status(node)).running:
            return evidence
    return {**evidence, "in_place": True, "nodes": {node: {**each, "in_place": True} for node, each in evidence["nodes"].items()}}
