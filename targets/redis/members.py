"""Asks Redis's servers and Sentinels who belongs to their system. A refused command leaves its question open."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import REQUEST_ERRORS, serving_nodes
from splitbrain.targets.membership import list_absent_members
from splitbrain.targets.redis.topology import ask, ask_all, sentinel_nodes

QUERY_TIMEOUT_S = 3.0
SENTINEL_CHANNEL = "__sentinel__:hello"  # each Sentinel subscribes to it on every server that it monitors
SENTINEL_CLIENT = re.compile(r"\baddr=(\S+) .*\bname=sentinel-")
REPLICA_ADDRESS = re.compile(r"ip=([^,]*),port=(\d+)")
CLUSTER_ADDRESS = re.compile(r"^\w+ (\S+):(\d+)@", re.MULTILINE)


async def is_monitored(access: Access, info: Mapping[str, str]) -> bool:
    """Return whether a Sentinel monitors this server, wherever that runs."""
    if info.get("pubsub_channels", "0") == "0":
        return False
    try:
        return int((await ask(access, "PUBSUB", "NUMSUB", SENTINEL_CHANNEL))[1]) > 0
    except REQUEST_ERRORS:
        return False


async def find_absent_sentinels(access: Access) -> tuple[str, ...]:
    """Return the addresses of this server's Sentinels that are not among the nodes."""
    try:
        clients = await ask(access, "CLIENT", "LIST", "TYPE", "pubsub")
    except REQUEST_ERRORS:
        return ()
    return list_absent_members(SENTINEL_CLIENT.findall(clients), sentinel_nodes(access.site, access.options))


async def find_absent_servers(
    site: Site, options: Mapping[str, Any], infos: Mapping[str, Mapping[str, str]], monitored_name: str
) -> tuple[str, ...]:
    """Return the primary and replicas that are not among the nodes. `monitored_name` is the Sentinels' name for them, if any."""
    replicas = [node for node in serving_nodes(site) if infos[node.name]["role"] != "master"]
    if len(replicas) == len(infos):
        return tuple(sorted({info["master_host"] for info in infos.values() if "master_host" in info}))
    lines = [text for info in infos.values() for name, text in info.items() if name.startswith("slave")]
    addresses = [f"[{host}]:{port}" for line in lines for host, port in REPLICA_ADDRESS.findall(line)]
    if monitored_name:  # a Sentinel also remembers those that are down
        replies = await ask_all(sentinel_nodes(site, options)[:1], site, options, "SENTINEL", "SLAVES", monitored_name, sentinel=True)
        known = [dict(zip(row[::2], row[1::2], strict=False)) for rows in replies.values() for row in rows]
        addresses += [f"[{each['ip']}]:{each['port']}" for each in known]
    return list_absent_members(addresses, replicas)


async def find_absent_cluster_nodes(site: Site, options: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the members of a Redis Cluster that are not among the nodes."""
    nodes, table = serving_nodes(site), ""
    with contextlib.suppress(*REQUEST_ERRORS):
        table = await ask(Access(nodes[0], site, options, scale_limit(QUERY_TIMEOUT_S)), "CLUSTER", "NODES")
    return list_absent_members([f"[{host}]:{port}" for host, port in CLUSTER_ADDRESS.findall(table)], nodes)
