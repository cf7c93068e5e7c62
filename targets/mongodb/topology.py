"""Connects to nodes, finds the primary, and compares the members' positions in the oplog.

Clients, readiness checks, faults and the preflight check share these queries. A server's role comes from the handshake, which needs no
login, so it is also known for arbiters, which have no users, and for the members of a shard, which do not know the cluster's users.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import REQUEST_ERRORS, filter_servers, opening
from splitbrain.targets.joint_search import search_jointly
from splitbrain.targets.mongodb.connection import ARBITER, PORT, PRIMARY, ROUTER, SECONDARY, STANDALONE, Member, MongoConnection

ROLE_TIMEOUT_S = 1.0  # short, because paused or partitioned nodes do not answer
CATCH_UP_S = 0.5
WRITABLE_ROLES = (PRIMARY, STANDALONE)
ROUTER_ROLE, CONFIG_ROLE = "router", "config server"  # as `Instance.role`


def list_routers(site: Site) -> list[Node]:
    """Return the nodes that run mongos. The system is a sharded cluster if there are any."""
    return [node for node in site.nodes if node.instance is not None and node.instance.role == ROUTER_ROLE]


async def find_router(site: Site, options: Mapping[str, Any], timeout_s: float) -> Access:
    """Return the access to the first router that answers. Raise Definite if none does."""
    for node in list_routers(site):
        try:
            await describe_server(Access(node, site, options, scale_limit(ROLE_TIMEOUT_S)))
        except REQUEST_ERRORS:
            continue
        return Access(node, site, options, timeout_s)
    raise Definite("no router (mongos) answers")


def omit_login(access: Access) -> Access:
    """Return the access for commands that anyone may send. In a sharded cluster it has no login, which a shard would refuse."""
    if not list_routers(access.site):
        return access
    return access._replace(options={**access.options, "user": ""})


def new_connection(access: Access) -> MongoConnection:
    """Return an unopened connection to the node."""
    options, port = access.connection_options, access.node.port("client", PORT)
    # PyMongo verifies the name that it dials.
    address = access.named_endpoint(port) if options.get("verify") else access.endpoint(port)
    return MongoConnection(address, options, access.timeout_s, access.site.run_id)


def connect(access: Access) -> AbstractAsyncContextManager[MongoConnection]:
    """Return a context manager with an open connection to the node."""
    return opening(new_connection(access))


def is_ferretdb(build_info: Mapping[str, Any]) -> bool:
    """Return whether this reply to buildInfo is FerretDB's, which imitates MongoDB."""
    return "ferretdb" in build_info or "ferretdbVersion" in build_info


def format_version(build_info: Mapping[str, Any]) -> str:
    """Return the version in buildInfo. Another product is marked as such, since reports put the target's name before the version."""
    if is_ferretdb(build_info):  # its `version` is the one that it imitates
        return f"{build_info.get('ferretdbVersion') or build_info['ferretdb'].get('version')} (FerretDB)"
    return f"{build_info['version']}{' (Percona Server)' * ('psmdbVersion' in build_info)}"


async def describe_server(access: Access) -> Member:
    """Return what the node reports about itself on a new connection."""
    async with connect(omit_login(access)) as connection:
        return connection.describe()


async def find_primaries(site: Site, options: Mapping[str, Any], set_name: str = "") -> list[Node]:
    """Return the nodes that accept writes. An isolated primary does so until it steps down; the one elected last comes first.

    Each shard has a primary of its own; `set_name` selects one shard's.
    """
    elections: dict[str, str] = {}

    async def is_primary(access: Access) -> bool:
        server = await describe_server(access)
        elections[access.node.name] = server.election
        return server.role in WRITABLE_ROLES and set_name in ("", server.set_name)

    primaries = await filter_servers(site, options, ROLE_TIMEOUT_S, is_primary)
    return sorted(primaries, key=lambda node: elections[node.name], reverse=True)


def explain_not_ready(server: Member) -> str | None:
    """Return None if a server with this description takes part in serving requests, else the reason."""
    if server.role == ROUTER:
        return None
    if server.role not in (*WRITABLE_ROLES, SECONDARY, ARBITER):
        return "it is neither primary nor secondary: it is starting, recovering, rolling back or in no replica set"
    if server.role == SECONDARY and server.primary == server.me:
        return "it is elected, but does not accept writes yet"
    return None if server.role == STANDALONE or server.primary else "it knows of no primary"


async def find_lag(access: Access) -> str | None:
    """Return None if the node has applied everything that the primary has written so far, else what it lacks."""
    server = await describe_server(access)
    primaries = await search_jointly(find_primaries, access.site, access.options, server.set_name)
    if not primaries:
        return "no node is the primary"
    if access.node == primaries[0]:
        return None
    wanted = await _read_position(access._replace(node=primaries[0]))
    if (reason := explain_not_ready(server)) or server.role == ARBITER:
        return reason
    if await _read_position(access) >= wanted:
        return None
    await asyncio.sleep(CATCH_UP_S)  # while others write, a healthy member is always a moment behind
    return None if await _read_position(access) >= wanted else "it is behind the primary"


async def _read_position(access: Access) -> tuple[int, Any]:
    """Return the term and timestamp of the member's last write. Writes that will be rolled back have an older term."""
    async with connect(omit_login(access)) as connection:
        position = (await connection.ask("admin", {"isMaster": 1})).get("lastWrite", {}).get("opTime", {})
    return position.get("t", -1), position.get("ts", 0)
