"""Rolling restart: one node after the other is restarted, the next one as soon as the last one serves again.

Breaks        quorums that count a node before it has caught up, leaders that move at every step, clients that find no leader.
Kinds         by stop (SIGTERM, as operators do), kill (SIGKILL) or delete (the pod, as a Kubernetes rollout does); `pause` seconds
              between turns.
Mechanism     stop or kill, start, then the target's readiness check, node by node in the order of their names. With
              order = "primary-last", a primary waits until only primaries are left; the roles are read again before each turn. A container
              gets its own `stop_signal`, and is killed after its `stop_grace_period` (at most 300 s); without one, after `limit`.
Proof         each node that was up went down and serves again; this also counts as exercised.
Undone by     itself, before its operation completes. If the run ends first, the final heal starts the nodes.
Cannot reach  the nodes after one that does not serve within `limit`: the fault stops there and reports why, as an operator would.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.node_by_node import TURN_OPTIONS, count_turn_seconds, restart_in_turn


class Rolling(Fault):
    """Restart all nodes in turn."""

    name: ClassVar[str] = "rolling"
    effect: ClassVar[str] = "process"
    consequences: ClassVar = (Consequence.ENDS_PROCESS,)
    impact: ClassVar = Impact(crashes=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "rolling restart: one node at a time, each after the previous one is serving again"
    options: ClassVar = {"by": Option("stop", "how a node is taken down", ("stop", "kill", "delete")), **TURN_OPTIONS}
    instant: ClassVar[bool] = True  # complete when `inject` returns, so there is nothing to heal

    @staticmethod
    def in_turn(params: Mapping[str, Any]) -> bool:
        """Return True if the nodes go down one after the other."""
        return True

    def needs(self, params: Mapping[str, Any]) -> list[str]:
        """Return what these parameters need from the cluster besides `effect`."""
        return ["delete"] if params.get("by") == "delete" else []

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the longest that the turns of all nodes can take."""
        return count_turn_seconds(params, view)

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose all nodes, mostly with a graceful stop, as an operator would."""
        return "all", {"by": rng.choice(["stop", "stop", "kill"]), "pause": round(rng.uniform(0, failover_s), 2)}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Restart the selected nodes in turn."""
        return await restart_in_turn(plane, token, [[node] for node in targets], params, view)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Do nothing, unless a restart was interrupted."""
        return Outcome("healed", evidence=await plane.undo(token))
