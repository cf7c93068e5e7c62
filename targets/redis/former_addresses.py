"""Finds a node of a Redis Cluster that has lost all others, because each has got a new address.

nodes.conf holds only addresses, even if the cluster was created with host names. One node that has kept its address is enough for all to
find each other again by gossip. So is one that has got another's address and has the same port, since a ping tells it who has moved.
Without either, no wait helps.
"""

from __future__ import annotations

from splitbrain.harness.core.protocols.addresses import list_present_addresses
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.redis import topology

LOST_PEERS = "it looks for all other nodes at their former addresses"


async def has_lost_peers(access: Access) -> bool:
    """Return whether the node has no link to any other, and knows each only by an address that it no longer has."""
    former = _list_former_addresses(access.site)
    if len(former) < len(serving_nodes(access.site)) or _is_former_endpoint_served(access.site):
        return False
    known = {address for addresses in former for address in addresses} | {""}  # it forgets an address at which another node answers
    rows = [line.split() for line in str(await topology.ask(access, "CLUSTER", "NODES")).splitlines()]
    peers = [(address, flags, link) for _, address, flags, _, _, _, _, link, *_ in rows if "myself" not in flags]
    return bool(peers) and all(_is_silent(flags, link) and _parse_host(address) in known for address, flags, link in peers)


def _is_silent(flags: str, link: str) -> bool:
    """A link also counts as connected while its attempt gets no answer, as from a subnet that is gone."""
    return link == "disconnected" or "fail" in flags


def _list_former_addresses(site: Site) -> list[set[str]]:
    """Return the addresses that each node had when it was detected, and has lost. Those that have lost none are left out."""
    lost = (set(node.instance.addresses).difference(list_present_addresses(node, site)) for node in serving_nodes(site) if node.instance)
    return [addresses for addresses in lost if addresses]


def _is_former_endpoint_served(site: Site) -> bool:
    """Return whether some node now listens where one did when it was detected."""
    ports = {node: node.port("client", topology.PORT) for node in serving_nodes(site)}
    detected = {(address, port) for node, port in ports.items() if node.instance for address in node.instance.addresses}
    return any((address, port) in detected for node, port in ports.items() for address in list_present_addresses(node, site))


def _parse_host(address: str) -> str:
    """Return the IP address in IP:PORT@BUS_PORT,HOST_NAME."""
    return address.partition("@")[0].rpartition(":")[0]
