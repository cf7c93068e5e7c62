"""Selects the links that a network fault can affect.

Containers that share a network namespace have the same addresses, so a fault on one affects all of them, and all are reported. Containers
without a network of their own are skipped. A container on its host's network, or a pair with no network in common, must not prevent the
fault on the other links. A published port is a link too.

This module reads three keys of a node's location (`Place`): `mates` lists the other nodes in its network namespace, `besides` lists the
containers there that are not nodes, and `not_its` says why the node has no network of its own (empty if it has one).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.clusters.backends.client_names import involves_clients
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.protocols.cluster import AgentHost
from splitbrain.harness.core.protocols.fault_backend import HOLD_EFFECT, Evidence, Pair

Places = dict[str, dict[str, Any]]

LINK_EFFECTS = {  # the mechanism that each link effect needs
    "delay_ms": "shape:delay",
    "jitter_ms": "shape:delay",
    "loss": "shape:loss",
    "duplicate": "shape:duplicate",
    "reorder": "shape:reorder",
    "corrupt": "shape:corrupt",
    "rate_kbit": "shape:rate",
    "hold": HOLD_EFFECT,
}


class LinkSelection(NamedTuple):
    """The ordered pairs that a fault can affect, their nodes' locations, and what to report.

    left_whole  node -> why none of its requested links can be affected
    along       node -> the nodes and other containers that have the same addresses
    """

    pairs: list[Pair]
    places: Places
    left_whole: Mapping[str, str]
    along: Mapping[str, Sequence[str]]

    def annotate(self, evidence: Evidence) -> Evidence:
        """Return the evidence with the skipped nodes and the additionally affected containers added."""
        if self.left_whole:
            evidence = {**evidence, "left_whole": dict(self.left_whole)}
        return {**evidence, "along": {node: list(names) for node, names in self.along.items()}} if self.along else evidence


async def select_links(pairs: Iterable[Pair], places_of: Callable[[set[str]], Awaitable[Places]], blocks: bool = False) -> LinkSelection:
    """Select the requested pairs that can be affected, extended to nodes that share their addresses. Raise Unsupported if none can.

    Only a fault that `blocks` can affect published ports. For others, such links are included just to be watched.
    """
    requested = sorted(set(pairs))
    if involves_clients(requested):
        raise Unsupported("only a run's own clients can be partitioned from nodes, and there are none here")
    places = await places_of({node for pair in requested for node in pair})
    mates = {node: [node, *place["mates"]] for node, place in places.items()}
    if unlocated := {mate for each in mates.values() for mate in each} - set(places):
        places.update(await places_of(unlocated))
    separate = [(a, b) for a, b in requested if not places[a]["not_its"] and not places[b]["not_its"] and b not in mates[a]]
    eligible = {(a, b) for a, b in separate if _share_network(places[a], places[b])}
    if eligible or blocks:
        eligible |= {(a, b) for a, b in separate if places[a].get("published") or places[b].get("published")}
    # Rules match addresses, so a fault on one pair also affects the mates of both its ends.
    affected = sorted({(a, b) for source, destination in eligible for a in mates[source] for b in mates[destination]})
    ends = {node for pair in affected for node in pair}
    skipped = {node: _skip_reason(node, requested, places, mates) for pair in requested for node in pair if node not in ends}
    if not affected:
        no_link_message = "; ".join(
            sorted({f"{min(pair)} and {max(pair)} share no network, so there is no link between them" for pair in requested})
        )
        raise Unsupported("; ".join(f"{node}: {why}" for node, why in skipped.items() if why) or no_link_message)
    return LinkSelection(
        affected,
        {node: places[node] for node in sorted(ends)},
        {node: why for node, why in skipped.items() if why},
        _namespace_groups(places, ends),
    )


def dependent_nodes(host: AgentHost, nodes: Sequence[str]) -> dict[str, str]:
    """Return the other nodes that go down with these, with the reasons. Raise Unsupported if a container that is not a node would."""
    dependents, non_nodes = host.fall_with(nodes)
    if non_nodes:
        reasons = "; ".join(f"{name} would also be stopped ({why}), but it is not a node" for name, why in non_nodes.items())
        raise Unsupported(f"{reasons}. Select it too (--service, --containers), so that both are stopped and restarted")
    return dict(dependents)


async def select_networks(nodes: Iterable[str], places_of: Callable[[set[str]], Awaitable[Places]]) -> LinkSelection:
    """Like `select_links`, for faults on a node's whole network. Raise Unsupported if no node has a network of its own."""
    places = await places_of(set(nodes))
    skipped = {node: str(place["not_its"]) for node, place in places.items() if place["not_its"]}
    eligible = {mate for node, place in places.items() if node not in skipped for mate in (node, *place["mates"])}
    if not eligible:
        raise Unsupported("; ".join(f"{node}: {why}" for node, why in skipped.items()))
    places.update(await places_of(eligible - set(places)))
    return LinkSelection([], {node: places[node] for node in sorted(eligible)}, skipped, _namespace_groups(places, eligible))


def _share_network(one: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    """Return False if both nodes have addresses but no network in common. A node that is down may have no address."""
    networks, others = ({network for network, _ in place["addresses"]} for place in (one, other))
    return not networks or not others or bool(networks & others)


def _namespace_groups(places: Places, affected: Iterable[str]) -> dict[str, list[str]]:
    """Return each group of containers that share a network namespace, keyed by its first node."""
    groups = {node: [*places[node]["mates"], *places[node]["besides"]] for node in sorted(affected)}
    return {node: names for node, names in groups.items() if names and node <= min([node, *places[node]["mates"]])}


def _skip_reason(node: str, requested: Sequence[Pair], places: Places, mates: Mapping[str, Sequence[str]]) -> str:
    """Return why a node's links cannot be affected, or "" if the reason lies with another node."""
    if places[node]["not_its"]:
        return str(places[node]["not_its"])
    namespace_mates = [b if a == node else a for a, b in requested if node in (a, b) and b in mates[a]]
    return f"it shares a network namespace with {namespace_mates[0]}, so there is no link between them" if namespace_mates else ""
