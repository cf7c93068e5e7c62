"""Clients: the run's clients cannot reach nodes, which still reach each other.

Breaks        retries of requests whose answer was lost, locks whose holder cannot renew them, failover of the clients themselves.
Kinds         lost = both, requests (nodes never get them), answers (they are executed, but the client never learns it); `pairs` selects the
              clients of particular nodes. With --via, the servers' clients are the entry point and the proxies behind it.
Mechanism     the clients connect through a relay of the run, where Linux drops incoming packets (a filter on each socket). On
              macOS, or without CAP_NET_ADMIN on a current kernel, it holds their bytes back instead, which leaves more outcomes unknown.
Proof         with filters, the relay's own attempt to connect gets no answer. Exercised: packets of the run's clients, or answers to them,
              were dropped or held back.
Undone by     heal, the run's end, the harness's death, or expiry of the lease. A connection resumes at its next retransmission, and may
              then deliver a request that its client gave up long ago.
Cannot reach  other traffic to a node; clients that connect in C code to addresses which they got from a server.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS, EFFECT, is_client_group
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import FaultCondition, Interruption
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.link_quality import PAIRS
from splitbrain.nemeses.shared.outcomes import proved, undone
from splitbrain.nemeses.shared.partition_shapes import one_way


class Clients(Fault):
    """Block the links between clients and nodes."""

    name: ClassVar[str] = "clients"
    effect: ClassVar[str] = EFFECT
    consequences: ClassVar = (Consequence.CUTS_CLIENTS,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Interruption(),)
    title: ClassVar[str] = "clients cannot reach nodes: requests, responses or both are dropped"
    options: ClassVar = {"lost": Option("both", "which messages are lost", ("both", "requests", "answers")), "pairs": PAIRS}
    of_clients: ClassVar[bool] = True  # `pairs` may name clients

    def nonsense(self, params: Mapping[str, Any]) -> str:
        """Return an error message if a pair consists of two nodes, otherwise ""."""
        node_pair = next((pair for pair in params["pairs"] if not any(map(is_client_group, pair))), None)
        return f'{" and ".join(node_pair)} are both nodes; use the fault "partition" for links between nodes' if node_pair else ""

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose mostly one node. Half of the time only answers are lost, so that retries repeat requests that were executed."""
        return rng.choice(["one", "primary-or-one", "minority"]), {"lost": rng.choice(["both", "answers"])}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Block the links between all clients and the selected nodes, or the links given in `pairs`."""
        nodes, lost = list(targets) or list(view.nodes), params["lost"]
        # With --via, no client of the load connects to a server, so only the proxies can be cut off from one.
        clients = view.proxies if view.proxies and set(nodes).isdisjoint(view.proxies) else [ALL_CLIENTS]
        requests, answers = one_way(clients, nodes), one_way(nodes, clients)
        default_pairs = [*(requests if lost != "answers" else []), *(answers if lost != "requests" else [])]
        pairs = [(source, destination) for source, destination in params["pairs"]] or default_pairs
        return await proved(plane, token, await plane.cut(token, pairs))

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Unblock the links, unless another fault blocks them."""
        return await undone(plane, token)
