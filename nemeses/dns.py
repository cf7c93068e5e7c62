"""DNS: names do not resolve in a node.

Breaks        code that looks up a peer's name when it connects, often without a timeout of its own; caches that expire meanwhile.
Kinds         one kind; `target` selects the nodes.
Mechanism     nft in the node's namespace drops the answers of name servers (port 53, v4 and v6, Docker's resolver at 127.0.0.11 too); the
              queries go out, so no call fails at once.
Proof         a query of the agent's own in the node's namespace gets no answer, though it got one before. Exercised: answers to the node's
              own queries were dropped.
Undone by     heal, the run's end, the harness's death, or expiry of the lease; a node that restarts in a new namespace is affected again.
Cannot reach  /etc/hosts, caches, DNS over HTTPS or TLS. Nodes of the local cluster have no name server: there is nothing to break.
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
from splitbrain.nemeses.shared.outcomes import proved, undone


class Dns(Fault):
    """Make name resolution fail."""

    name: ClassVar[str] = "dns"
    effect: ClassVar[str] = "dns"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "DNS lookups fail in a node"
    everywhere: ClassVar[bool] = True  # applies to all nodes if none is selected

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node or all of them, since nodes usually share a name server."""
        return rng.choice(["one", "primary-or-one", "all", "all"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Drop the answers to the selected nodes."""
        return await proved(plane, token, await plane.dns(token, list(targets) or list(view.nodes)))

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Let the answers through again."""
        return await undone(plane, token)
