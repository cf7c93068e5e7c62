"""Loss: some of a node's packets do not arrive.

Breaks        datagram protocols without retries; TCP's throughput, and every timeout that was tuned without retransmissions.
Kinds         a probability for each packet; with correlation, in bursts of the same mean (a two-state chain).
Mechanism     netem on the receiver's port where Linux has it, otherwise the same effect in userspace (docs/reference/faults.md#links).
Proof         some packets of a probe burst are missing, and some arrive. Exercised: the nodes' own packets were lost.
Undone by     heal, the run's end, the harness's death, or expiry of the lease. Lost packets stay lost.
Cannot reach  clients on the host; relay mode (relays carry TCP streams, not packets).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import FaultCondition, Progress
from splitbrain.nemeses.shared.link_quality import CHANCE_OPTIONS, LINK_OPTIONS, degrade_links, sample_links
from splitbrain.nemeses.shared.outcomes import undone


class Loss(Fault):
    """Drop packets."""

    name: ClassVar[str] = "loss"
    effect: ClassVar[str] = "shape:loss"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "some packets are lost"
    options: ClassVar = CHANCE_OPTIONS | LINK_OPTIONS

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose random links and a probability from 5 % to 50 %."""
        target, link_params = sample_links(rng)
        return target, {**link_params, "chance": round(rng.uniform(0.05, 0.5), 2)}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Drop packets between the pairs, with the given probability."""
        return await degrade_links(plane, token, targets, params, view, loss=params["chance"], correlation=params["correlation"])

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the links, unless another fault still affects them."""
        return await undone(plane, token)
