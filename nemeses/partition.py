"""Partitions: ordered pairs of nodes cannot reach each other.

Breaks        elections, replication, failover, requests routed to the wrong side, and merging two histories afterwards.
Kinds         split (selected nodes against the rest), one, halves, majority, minority, minority-third, primary, alone (each selected node
              by itself), majorities-ring, bridge, one-way, custom (pairs). clients_with says on which side the run's clients are; with
              --via, the entry point is on that side.
Mechanism     packets between the nodes (v4 and v6, multicast, added addresses, published ports) are dropped on the bridge or at the
              receiver; the sender gets no error.
Proof         the agent's own packets do not arrive, nor any of the nodes' while it lasts. Exercised: the nodes' own packets were dropped
              (idle pairs are listed).
Undone by     heal, the run's end, the harness's death, or expiry of the lease. Established TCP resumes at its next retransmission only.
Cannot reach  networks without a bridge here (macvlan, overlay); other traffic to a node. A one-way partition stalls TCP in both directions.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS, clients_of
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import Failover, FaultCondition, Progress
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.schedule.client_sides import CLIENT_SIDES, EVERYWHERE, OTHERS, OWN, TARGET, add_clients, mirror_for_clients
from splitbrain.nemeses.schedule.node_selectors import NoNodesSelected, resolve_selector
from splitbrain.nemeses.shared import partition_shapes
from splitbrain.nemeses.shared.link_quality import PAIRS
from splitbrain.nemeses.shared.outcomes import proved, undone

SIDES = ("one", "halves", "majority", "minority", "minority-third", "primary")  # shapes that are also node selectors for one side
SHAPES_WITHOUT_SIDES = ("majorities-ring", "bridge")
SHAPES = ("split", *SIDES, "alone", "majorities-ring", "bridge", "one-way", "custom")


class Partition(Fault):
    """Block links between nodes."""

    name: ClassVar[str] = "partition"
    effect: ClassVar[str] = "links"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact(state="isolated", disconnects=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Failover(own=True), Progress())
    title: ClassVar[str] = "network partition between nodes: split, one-way, bridge, ring, ..."
    options: ClassVar = {
        "shape": Option("split", "which links are blocked", SHAPES),
        "pairs": PAIRS,
        "direction": Option("out", "one-way: block what the selected nodes send, or what they receive", ("out", "in")),
        "clients_with": Option(EVERYWHERE, "which nodes the clients still reach", CLIENT_SIDES),
        "client_timeout": Option(
            "0s", "up to 32 requests to the isolated side time out this early, so writes pile up there", bounds=(0, 60), is_time=True
        ),
    }
    sides: ClassVar[Sequence[str]] = SIDES
    of_clients: ClassVar[bool] = True  # `pairs` may name clients

    def nonsense(self, params: Mapping[str, Any]) -> str:
        """Return an error message if `pairs` or `clients_with` does not fit the shape, otherwise ""."""
        shape, clients_with = params["shape"], params["clients_with"]
        if params["pairs"] and shape != "custom":
            return 'pairs requires shape = "custom"'
        if shape == "custom" and not params["pairs"]:
            return 'shape = "custom" requires pairs'
        if shape == "custom" and clients_with != EVERYWHERE:
            return f'with shape = "custom", list clients in pairs ("{ALL_CLIENTS}", "{clients_of("n1")}") instead of using clients_with'
        if shape in SHAPES_WITHOUT_SIDES and clients_with in (TARGET, OTHERS):
            return (
                f'shape = "{shape}" does not have two sides; clients can reach either all nodes, or only their own: clients_with = "{OWN}"'
            )
        return ""

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose mostly one isolated node, half of the time the primary. That suffices for 88 % of known failures (OSDI 2018)."""
        partial_shapes = [("one", {"shape": "bridge"}), ("", {"shape": "majorities-ring"})] if len(nodes) > 3 else []
        options: list[tuple[Any, dict[str, Any]]] = [
            ("one", {"shape": "split"}),
            ("one", {"shape": "split"}),
            ("primary-or-one", {"shape": "split"}),
            ("primary-or-one", {"shape": "split"}),
            ("", {"shape": "halves"}),
            ("primary-or-one", {"shape": "one-way", "direction": rng.choice(["out", "in"])}),
            *partial_shapes,
        ]
        return rng.choice(options)

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Block the pairs that result from the shape and the selected nodes."""
        pairs = await self._pairs(targets, params, view)
        if params["clients_with"] == OWN and not view.proxies:  # with --via, a client reaches only its own node anyway
            pairs = [*pairs, *mirror_for_clients(pairs, view.apart)]
        if not pairs:
            return Outcome("skipped", f"shape {params['shape']} blocks no link between {len(view.nodes)} nodes")
        return await proved(plane, token, await plane.cut(token, pairs))

    async def _pairs(self, targets: Sequence[str], params: Mapping[str, Any], view: View) -> list[partition_shapes.Pair]:
        """Return the directed pairs to block for the shape. Raise NoNodesSelected if one side would be empty."""
        nodes, shape = list(view.nodes), params["shape"]
        if shape == "custom":
            known_names = {ALL_CLIENTS, *nodes, *map(clients_of, nodes)}
            return sorted({(source, destination) for source, destination in params["pairs"] if {source, destination} <= known_names})
        proxies = _list_client_proxies(targets, params["clients_with"], view)
        nodes = [node for node in nodes if node not in proxies]
        if shape in SHAPES_WITHOUT_SIDES:
            # The first node has a special position, such as the bridge. A selected node takes it, and the others are shuffled.
            first = list(targets[:1])
            rest = view.rng.sample([node for node in nodes if node not in first], len(nodes) - len(first))
            return partition_shapes.majorities_ring(first + rest) if shape == "majorities-ring" else partition_shapes.bridge(first + rest)
        side = list(targets) or await resolve_selector(shape if shape in SIDES else "one", view._replace(nodes=nodes))
        others = [node for node in nodes if node not in side]
        this_side, other_side = add_clients(side, others, params["clients_with"], proxies or [ALL_CLIENTS])
        if not other_side and shape != "alone":
            raise NoNodesSelected("all nodes are on one side, so nothing would be partitioned")
        if shape == "one-way":
            return (
                partition_shapes.one_way(this_side, other_side)
                if params["direction"] == "out"
                else partition_shapes.one_way(other_side, this_side)
            )
        isolating_pairs = partition_shapes.isolate_each(side, nodes) if shape == "alone" else []
        return sorted({*isolating_pairs, *partition_shapes.split(this_side, [*this_side, *other_side])})

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the links, unless another fault blocks them."""
        return await undone(plane, token)


def _list_client_proxies(targets: Sequence[str], clients_with: str, view: View) -> list[str]:
    """Return the proxies of --via that take the clients' place in this partition. The others are partitioned like any node."""
    if clients_with == OWN:
        return []
    if set(targets) & set(view.proxies):  # the schedule itself says where the proxies are
        return []
    if clients_with == EVERYWHERE and len(set(view.nodes) - set(view.proxies)) == 1:  # a single server has no other links to cut
        return []
    return view.proxies
