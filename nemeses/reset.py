"""Reset: TCP connections between nodes break at once, with an error; new ones are fine.

Breaks        connection pools, pipelined requests, replication streams: the outcome of requests in flight is unknown, and a retry may apply
              them twice.
Kinds         one kind; `direction` and `pairs` as for delay, although a connection always breaks at both ends.
Mechanism     an out-of-order segment makes each end reveal the sequence number that it expects, and it then gets an RST with that number
              (RFC 5961).
Proof         the connections are gone at both ends, and a new one can be made. Exercised: there were some.
Undone by     itself, before its operation completes.
Cannot reach  connections of clients on the host; UDP and QUIC; a blocked link. In relay mode the relays close what passes through them.
              In a run by URL it resets only the clients' connections.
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
from splitbrain.nemeses.shared.link_quality import LINK_OPTIONS, sample_links, select_links
from splitbrain.nemeses.shared.outcomes import proved


class Reset(Fault):
    """Reset connections."""

    name: ClassVar[str] = "reset"
    effect: ClassVar[str] = "reset"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "TCP connections between nodes are reset"
    options: ClassVar = LINK_OPTIONS
    instant: ClassVar[bool] = True  # complete when `inject` returns, so there is nothing to heal

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose the nodes whose connections are reset: mostly one, sometimes a minority or all."""
        return sample_links(rng)[0], {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Reset the connections between the pairs."""
        pairs = select_links(targets, params, view)
        if not pairs:
            return Outcome("skipped", f"{', '.join(targets) or 'the only node'} has no link to another node")
        outcome = await proved(plane, token, await plane.reset(token, pairs))
        if outcome.result == "injected" and not outcome.evidence["connections"]:
            return Outcome("skipped", "no TCP connection was open between these nodes", outcome.evidence)
        return outcome

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Do nothing: there is nothing to heal."""
        return Outcome("healed", evidence=await plane.undo(token))
