"""Corrupt: one bit of some packets is wrong.

Breaks        datagrams without checksums; otherwise it acts as loss, since TCP and UDP drop packets with a wrong checksum.
Kinds         a probability for each packet, one random bit behind the Ethernet header; with correlation, in bursts.
Mechanism     netem on the receiver's port where Linux has it, otherwise the same effect in userspace (docs/reference/faults.md#links).
Proof         some packets of a probe burst arrive corrupted or not at all. Exercised: the nodes' own packets were corrupted.
Undone by     heal, the run's end, the harness's death, or expiry of the lease. Corrupted packets stay corrupted.
Cannot reach  clients on the host; relay mode (relays carry TCP streams, which checksums protect). netem ignores the correlation.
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


class Corrupt(Fault):
    """Corrupt packets."""

    name: ClassVar[str] = "corrupt"
    effect: ClassVar[str] = "shape:corrupt"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "one bit is flipped in some packets"
    options: ClassVar = CHANCE_OPTIONS | LINK_OPTIONS

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose random links and a probability from 5 % to 30 %."""
        target, link_params = sample_links(rng)
        return target, {**link_params, "chance": round(rng.uniform(0.05, 0.3), 2)}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Corrupt packets between the pairs, with the given probability."""
        return await degrade_links(plane, token, targets, params, view, corrupt=params["chance"], correlation=params["correlation"])

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the links, unless another fault still affects them."""
        return await undone(plane, token)
