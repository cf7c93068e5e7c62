"""Duplicate: some of a node's packets arrive twice.

Breaks        datagram protocols that act on every copy of a message: votes, acknowledgements, increments. TCP hides it.
Kinds         a probability for each packet; with correlation, in bursts.
Mechanism     netem on the receiver's port where Linux has it, otherwise the same effect in userspace (docs/reference/faults.md#links).
Proof         some packets of a probe burst arrive twice. Exercised: the nodes' own packets were duplicated.
Undone by     heal, the run's end, the harness's death, or expiry of the lease. Queued copies are delivered at once.
Cannot reach  clients on the host; relay mode (a stream cannot hold a packet twice). netem ignores the correlation.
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


class Duplicate(Fault):
    """Duplicate packets."""

    name: ClassVar[str] = "duplicate"
    effect: ClassVar[str] = "shape:duplicate"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "some packets are duplicated"
    options: ClassVar = CHANCE_OPTIONS | LINK_OPTIONS

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose random links and a probability from 5 % to 50 %."""
        target, link_params = sample_links(rng)
        return target, {**link_params, "chance": round(rng.uniform(0.05, 0.5), 2)}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Duplicate packets between the pairs, with the given probability."""
        return await degrade_links(plane, token, targets, params, view, duplicate=params["chance"], correlation=params["correlation"])

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the links, unless another fault still affects them."""
        return await undone(plane, token)
