"""Reorder: some of a node's packets overtake earlier ones.

Breaks        datagram protocols that rely on the order of arrival; TCP's fast retransmit.
Kinds         each packet is held for `delay`, but skips the wait with probability `chance`; with correlation, several in a row skip it.
Mechanism     netem on the receiver's port where Linux has it, otherwise the same effect in userspace (docs/reference/faults.md#links).
Proof         some packets of a probe burst overtake others. Exercised: some of the nodes' own packets did not wait.
Undone by     heal, the run's end, the harness's death, or expiry of the lease. Queued packets are delivered at once, in order.
Cannot reach  clients on the host; relay mode (a stream keeps its order). netem ignores the correlation.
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
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.link_quality import CHANCE_OPTIONS, LINK_OPTIONS, degrade_links, sample_links
from splitbrain.nemeses.shared.outcomes import undone


class Reorder(Fault):
    """Reorder packets."""

    name: ClassVar[str] = "reorder"
    effect: ClassVar[str] = "shape:reorder"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "some packets are reordered"
    options: ClassVar = {
        **CHANCE_OPTIONS,
        "delay": Option("50ms", "how long the other packets are held", bounds=(0.001, 60), is_time=True),
        **LINK_OPTIONS,
    }

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose random links, a probability from 10 % to 50 %, and a delay from 20 to 100 ms."""
        target, link_params = sample_links(rng)
        return target, {**link_params, "chance": round(rng.uniform(0.1, 0.5), 2), "delay": round(rng.uniform(0.02, 0.1), 3)}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Delay most packets between the pairs, so that the others overtake them."""
        quality = {"reorder": params["chance"], "delay_ms": params["delay"] * 1e3, "correlation": params["correlation"]}
        return await degrade_links(plane, token, targets, params, view, **quality)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the links, unless another fault still affects them."""
        return await undone(plane, token)
