"""Finds a former primary that the Sentinels have forgotten.

A Sentinel demotes only the servers in its list of replicas, and learns of new ones only from the primary. Before Redis 7.0, it may drop the
old primary during a failover if its host name does not resolve, as that of a stopped container does not. That server then returns as a
second primary for good. See https://github.com/redis/redis/pull/10146.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.redis import topology

FORGOTTEN = "the Sentinels have forgotten it in a failover, so it remains a second primary (split brain)"


async def find_forgotten_primaries(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the nodes that claim to be primary, although each Sentinel certainly lists only other nodes."""
    sentinels = topology.sentinel_nodes(site, options)
    if not sentinels:
        return []
    known: set[str] = set()
    for sentinel in sentinels:
        listed = await _read_shortened_list(site, options, sentinel)
        if listed is None:
            return []
        known |= listed
    return [node for node in await topology.find_primaries(site, options) if node.name not in known]


async def _read_shortened_list(site: Site, options: Mapping[str, Any], sentinel: Node) -> set[str] | None:
    """Return the servers that a Sentinel knows after a failover. Return None if it may know all, or a Sentinel outside the run may."""
    watched = await topology.read_monitored_primary(site, options, sentinel)
    if watched is None or watched.get("config-epoch", "0") == "0":
        return None
    servers = serving_nodes(site)
    if int(watched["num-slaves"]) >= len(servers) - 1:
        return None
    if int(watched["num-other-sentinels"]) >= len(topology.sentinel_nodes(site, options)):
        return None
    replies = await topology.ask_all([sentinel], site, options, "SENTINEL", "SLAVES", watched["name"], sentinel=True)
    if sentinel.name not in replies:
        return None
    replicas = [dict(zip(row[::2], row[1::2], strict=False)) for row in replies[sentinel.name]]
    listed: set[str] = set()
    for entry in (watched, *replicas):
        names = {node.name for node in servers if entry["ip"] in topology.node_aliases(node, site)}
        if not names:  # an announced address could be any node's
            return None
        listed |= names
    return listed
