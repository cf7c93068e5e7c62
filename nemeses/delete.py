"""Pod deletion: Kubernetes terminates a node's pod, and its controller creates a new one, as in an eviction, a drain or a rollout.

Breaks        peers and clients that cache an address, data outside persistent volumes, shutdown hooks, rejoining under a new address.
Kinds         one kind; `target` selects the nodes; `grace` is the time from SIGTERM to SIGKILL.
Mechanism     `kubectl delete pod`. A pod without a controller is never deleted, and none is deleted by force.
Proof         a pod with another UID has taken its place, and its container runs. Exercised: the old one had been running.
Undone by     the pod's controller, before the operation completes. The new pod usually has a new address and an empty emptyDir.
Cannot reach  clusters other than Kubernetes. The time without a pod is Kubernetes' choice; `kill` keeps a node down for a given time.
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
from splitbrain.nemeses.shared.node_by_node import delete_pods


class Delete(Fault):
    """Delete the pods of nodes, and wait for their replacements."""

    name: ClassVar[str] = "delete"
    effect: ClassVar[str] = "delete"
    consequences: ClassVar = (Consequence.REPLACES_NODE, Consequence.ENDS_PROCESS)
    impact: ClassVar = Impact(state="down", crashes=True, is_staggered=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "pods are deleted, and replaced by their controller (Kubernetes only)"
    options: ClassVar = {"grace": Option("10s", "time from SIGTERM to SIGKILL", bounds=(1, 30), is_time=True)}
    instant: ClassVar[bool] = True  # complete when `inject` returns, so there is nothing to heal

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, often the primary."""
        return rng.choice(["one", "primary-or-one"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Delete the selected nodes' pods at once."""
        view.report_under_way(())
        evidence = await delete_pods(plane, targets, float(params["grace"]))
        return Outcome("injected", evidence=evidence) if evidence["in_place"] else Outcome("failed", str(evidence["why"]), evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Do nothing: the pods have been replaced."""
        return Outcome("healed", evidence=await plane.undo(token))
