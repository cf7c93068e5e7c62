"""Flap: links go down and up repeatedly.

Breaks        elections without pre-vote, whose terms grow each time the link returns; back-off, reconnection, caches of who is alive.
Kinds         the links of the selected nodes, or single ones (pairs); the period, and the share of it during which they are up.
Mechanism     a partition that the agent suspends and resumes on its own timer, beside the nodes.
Proof         the first down phase is verified like a partition, and the first up phase by probes that arrive. Exercised: the nodes' own
              packets were dropped; the heal's completion says how often the links went down and up, and the largest delay in doing so.
Undone by     heal, the run's end, the harness's death, or expiry of the lease.
Cannot reach  whatever a partition cannot reach; periods below 100 ms. TCP hardly notices links that are down for less than its
              retransmission timeout (200 ms).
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
from splitbrain.nemeses.shared.link_quality import LINK_OPTIONS, affected_pairs
from splitbrain.nemeses.shared.outcomes import proved, undone

PERIOD_FRACTIONS = (0.2, 1.0)  # as a fraction of the failover time, so that the link changes during an election
MIN_PERIOD_S = 0.2


class Flap(Fault):
    """Take links down and up repeatedly."""

    name: ClassVar[str] = "flap"
    effect: ClassVar[str] = "flap"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact(disconnects=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "links go down and up repeatedly"
    options: ClassVar = {
        "period": Option("500ms", "length of one cycle of down and up", bounds=(0.1, 3600), is_time=True),
        "up": Option(0.5, "share of the period during which the links are up", bounds=(0.01, 0.99)),
        **LINK_OPTIONS,
    }

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node's links or a single link, and a period below the failover time."""
        period = round(max(MIN_PERIOD_S, rng.uniform(*PERIOD_FRACTIONS) * failover_s), 3)
        if len(nodes) > 1 and rng.random() < 0.3:
            a, b = rng.sample(list(nodes), 2)
            return "", {"period": period, "pairs": [[a, b], [b, a]]}
        return rng.choice(["one", "primary-or-one", "primary-or-one"]), {"period": period}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Start flapping, with the links down first."""
        pairs = affected_pairs(targets, params, view.nodes)
        if not pairs:
            return Outcome("skipped", f"{', '.join(targets) or 'the only node'} has no link to another node")
        up_s = params["period"] * params["up"]
        return await proved(plane, token, await plane.flap(token, pairs, down_s=params["period"] - up_s, up_s=up_s))

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Keep the links up, unless another fault blocks them."""
        return await undone(plane, token)
