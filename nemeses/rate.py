"""Rate: a link carries a limited number of bits per second.

Breaks        replication that must catch up, snapshots, heartbeats that share a link with bulk data.
Kinds         a rate in kbit/s for each ordered pair, with a queue of one second; further packets are dropped.
Mechanism     a forwarder in userspace; from 20 Mbit/s on, netem where Linux has it (docs/reference/faults.md#links).
Proof         a probe burst takes as long as the rate implies (below some 50 Mbit/s; on a faster link it only has to arrive), or the limit's
              queue overflows. Exercised: the nodes' own packets passed the limit.
Undone by     heal, the run's end, the harness's death, or expiry of the lease. Queued packets are delivered at once.
Cannot reach  clients on the host; in relay mode it limits the bytes of TCP streams, headers not counted.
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
from splitbrain.nemeses.shared.link_quality import LINK_OPTIONS, degrade_links, sample_links
from splitbrain.nemeses.shared.outcomes import undone


class Rate(Fault):
    """Limit the bandwidth of links."""

    name: ClassVar[str] = "rate"
    effect: ClassVar[str] = "shape:rate"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "the bandwidth of links is limited"
    options: ClassVar = {"kbit": Option(1000, "kbit/s on each link", bounds=(1, 1e8)), **LINK_OPTIONS}

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose random links and a rate from 100 kbit/s to 3 Mbit/s."""
        target, link_params = sample_links(rng)
        return target, {**link_params, "kbit": rng.choice([100, 300, 1000, 3000])}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Limit the links between the pairs."""
        return await degrade_links(plane, token, targets, params, view, rate_kbit=params["kbit"])

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the links, unless another fault still affects them."""
        return await undone(plane, token)
