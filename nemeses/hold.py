"""Hold: what nodes send to each other waits, in order, until `release` lines deliver it or the fault ends.

Breaks        decisions that go wrong only in one order of messages: late votes and acknowledgements, half-finished elections.
Kinds         the links of the selected nodes, or single ones (pairs).
Mechanism     a process beside the nodes queues each link's frames, and the originals are dropped. TCP's handshakes and bare
              acknowledgements pass, and its repetitions are queued only once.
Proof         none of the agent's own probes arrives, and the queue has caught them. Exercised: the nodes' own packets were held.
Undone by     heal and the run's end, which deliver all that waits; the harness's death, or expiry of the lease.
Cannot reach  clients; ssh hosts, pods and relays. The nodes' timers run on, so a sender may give up a connection whose data waits. What
              a container has sent is lost when it stops.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import HOLD_EFFECT, FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import FaultCondition, Progress
from splitbrain.nemeses.shared.link_quality import LINK_OPTIONS, degrade_links, sample_links
from splitbrain.nemeses.shared.outcomes import undone


class Hold(Fault):
    """Hold the messages between nodes."""

    name: ClassVar[str] = "hold"
    effect: ClassVar[str] = HOLD_EFFECT
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact(disconnects=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "messages between nodes wait until they are released"
    options: ClassVar = LINK_OPTIONS

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose mostly one node's links, in both directions."""
        return sample_links(rng)

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Hold the links."""
        return await degrade_links(plane, token, targets, params, view, hold=1)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Deliver what waits, unless another fault still holds the link."""
        return await undone(plane, token)
