"""Connects to nodes and finds their roles: which have a server, which a Sentinel, and which is the primary.

Clients, readiness checks, faults and the preflight check share these queries. In an attached cluster `Node.instance` says what a node runs.
With topology=sentinel, the nodes that a run starts have both programs.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.addresses import list_present_addresses
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.targets.database import ask_roles, opening, require_primaries, serving_nodes
from splitbrain.targets.redis.connection import RedisConnection

PORT, SENTINEL_PORT = 6379, 26379
KEY_PREFIX = "splitbrain:"  # of every key that a run writes
USES_SENTINELS = "uses_sentinels"  # in a client's session
ROLE_TIMEOUT_S = 0.5  # short, because paused or isolated nodes do not answer
OTHER_PRODUCTS = ("Valkey", "Dragonfly", "Garnet", "Kvrocks", "Redict")  # INFO has NAME_version, beside a redis_version that they imitate


def format_version(info: Mapping[str, str]) -> str:
    """Return the version in INFO. Another product is marked as such, since reports put the target's name before the version."""
    product = next((name for name in OTHER_PRODUCTS if f"{name.lower()}_version" in info), "")
    return f"{info[f'{product.lower()}_version']} ({product})" if product else info["redis_version"]


def prefix_pattern(prefix: str) -> str:
    """Return the SCAN pattern for keys with this prefix, with glob characters escaped."""
    return re.sub(r"([*?\[\]\\])", r"\\\1", prefix) + "*"


def sentinel_nodes(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the nodes that run a Sentinel, alone or in the pod of a server."""
    runs_sentinel = options["topology"] == "sentinel"
    return [node for node in site.nodes if (runs_sentinel if node.instance is None else "sentinel" in node.instance.ports)]


def check_cluster_options(options: Mapping[str, Any]) -> None:
    """Raise UsageError for options that a Redis Cluster cannot support."""
    if options["reads"] != "primary":
        raise UsageError(
            "a Redis Cluster node holds only part of the data, so clients cannot read from their own node", way_out="use -o reads=primary"
        )


def connect(access: Access, sentinel: bool = False) -> AbstractAsyncContextManager[RedisConnection]:
    """Return a context manager with an open connection to the node's server, or to its Sentinel."""
    name, default_port = ("sentinel", SENTINEL_PORT) if sentinel else ("client", PORT)
    address = access.endpoint(access.node.port(name, default_port))
    return opening(RedisConnection(address, access.connection_options, access.timeout_s, sentinel))


async def ask(access: Access, *words: Any, sentinel: bool = False) -> Any:
    """Execute one command on a new connection, and return the reply."""
    async with connect(access, sentinel) as connection:
        return await connection.ask(*words)


async def ask_all(nodes: Sequence[Node], site: Site, options: Mapping[str, Any], *words: Any, sentinel: bool = False) -> dict[str, Any]:
    """Send a command to several nodes concurrently. Return node -> reply for those that answer."""
    answers = await ask_roles(nodes, site, options, ROLE_TIMEOUT_S, lambda access: ask(access, *words, sentinel=sentinel))
    return {name: answer for name, answer in answers.items() if answer is not None}


async def read_info(access: Access, section: str) -> dict[str, str]:
    """Return the fields of a section of INFO."""
    return parse_info(await ask(access, "INFO", section))


def parse_info(text: Any) -> dict[str, str]:
    """Parse the `name:value` lines of INFO."""
    return dict(line.split(":", 1) for line in str(text).splitlines() if ":" in line)


async def find_primaries(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the nodes that claim to be primary."""
    replies = await ask_all(serving_nodes(site), site, options, "ROLE")
    return [node for node in serving_nodes(site) if replies.get(node.name, [""])[0] == "master"]


async def read_monitored_primary(site: Site, options: Mapping[str, Any], node: Node) -> dict[str, str] | None:
    """Return a Sentinel's fields about the primary that it monitors, or None if it does not answer or monitors none."""
    replies = (await ask_all([node], site, options, "SENTINEL", "MASTERS", sentinel=True)).get(node.name)
    return dict(zip(replies[0][::2], replies[0][1::2], strict=False)) if replies else None


def node_aliases(node: Node, site: Site) -> tuple[str, ...]:
    """Return the names by which Redis may refer to a node: its address on any network, or a host name."""
    return (site.address(node), node.label, node.role, *node.also, *list_present_addresses(node, site))


def _was_address_of_server(host: str, site: Site) -> bool:
    """Return whether a server had this address when the run began."""
    return any(host in node.instance.addresses for node in serving_nodes(site) if node.instance is not None)


async def locate_primary(access: Access) -> Node:
    """Return the node for a client's writes. Raise Definite if no single primary is found.

    Sentinels are asked first, starting with the one on the client's own node. If they name no known node, it is the node that claims to be
    primary. A client that has used Sentinels cannot connect while none answers, like an application's, so that time counts as an outage.
    """
    session = access.session if access.session is not None else {}
    site, options = access.site, access.options
    sentinels = sentinel_nodes(site, options)
    # The clients of each node begin with another Sentinel: one that is cut off with the old primary must not keep them all there.
    first = access.node.index % max(1, len(sentinels))
    for node in sorted([*sentinels[first:], *sentinels[:first]], key=lambda each: each.name != access.node.name):
        if (watched := await read_monitored_primary(site, options, node)) is not None:
            session[USES_SENTINELS] = True
            host = watched["ip"]
            matches = [each for each in serving_nodes(site) if host in node_aliases(each, site)]
            if len(matches) == 1:
                return matches[0]
            if not matches and _was_address_of_server(host, site):  # an application's client would not find the server either
                raise Definite(f"not sent: the Sentinels name {host} as the primary, but no server has that address any more")
            break
    else:
        if sentinels and session.get(USES_SENTINELS):
            raise Definite("not sent: no Sentinel answers")
    primaries = await require_primaries(find_primaries(site, options), "not sent: ")
    if len(primaries) > 1:
        raise Definite(f"not sent: {len(primaries)} nodes claim to be the primary")
    return primaries[0]
