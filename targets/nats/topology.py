"""Connects to servers, and finds their names and the leaders of the run's streams.

Clients, readiness checks, faults and the preflight check share these queries. A server's name comes from its INFO message, which needs no
login. Requests about a stream are answered by its leader.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.targets.database import filter_servers, opening
from splitbrain.targets.nats import streams
from splitbrain.targets.nats.connection import NatsConnection, Refused, read_info_message

PORT, ROUTES_PORT = 4222, 6222
ROLE_TIMEOUT_S = 0.5  # short, because paused or isolated nodes do not answer


def connect(access: Access) -> AbstractAsyncContextManager[NatsConnection]:
    """Return a context manager with an open connection to the node."""
    return opening(NatsConnection(access.endpoint(access.node.port("client", PORT)), access.connection_options, access.timeout_s))


async def read_server_info(access: Access) -> dict[str, Any]:
    """Return the INFO message that the node's server sends to every new connection."""
    return await read_info_message(access.endpoint(access.node.port("client", PORT)), access.timeout_s)


async def describe_run_streams(connection: NatsConnection, run: str) -> tuple[list[dict[str, Any]], list[str]]:
    """Return the descriptions of the run's existing streams, and an error message for each stream whose state is unknown."""

    async def info(kind: str) -> dict[str, Any] | str | None:
        name = streams.stream(run, kind)
        try:
            return await connection.api(f"STREAM.INFO.{name}")
        except (OSError, Definite, Indefinite) as error:
            return None if isinstance(error, Refused) and error.code == streams.STREAM_NOT_FOUND else f"{name}: {error}"

    results = await asyncio.gather(*map(info, streams.STREAM_KINDS))
    return [each for each in results if isinstance(each, dict)], [each for each in results if isinstance(each, str)]


async def step_down(access: Access) -> None:
    """Make a server give up the leadership of the run's replicated streams. Raise Definite if it leads none."""
    name = (await read_server_info(access))["server_name"]
    async with connect(access) as connection:
        described, _ = await describe_run_streams(connection, access.site.run_id)
        led = [each for each in described if each.get("cluster", {}).get("leader") == name and each["cluster"].get("replicas")]
        if not led:
            raise Definite("it leads no replicated stream")
        for stream in led:
            await connection.api(f"STREAM.LEADER.STEPDOWN.{stream['config']['name']}")


def list_replica_servers(stream: Mapping[str, Any]) -> list[str]:
    """Return the servers that a stream's description names as its leader and followers; [] unless it comes from a leader."""
    cluster = stream.get("cluster", {})
    leader = cluster.get("leader")
    if not leader or not leads_stream(leader, stream):
        return []
    return [leader, *(replica["name"] for replica in cluster.get("replicas", ()))]


def leads_stream(server: str, stream: Mapping[str, Any]) -> bool:
    """Return whether a stream's description names this server as its leader."""
    cluster = stream.get("cluster")
    if not cluster:  # a single server
        return True
    # A server that has not yet joined the stream's Raft group names itself, and no replicas.
    if stream["config"]["num_replicas"] > 1 and not cluster.get("replicas"):
        return False
    return bool(cluster.get("leader") == server)


async def find_stream_leaders(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the nodes that claim to lead one of the run's streams."""

    async def is_primary(access: Access) -> bool:
        name = (await read_server_info(access))["server_name"]
        async with connect(access) as connection:
            described, _ = await describe_run_streams(connection, site.run_id)
        return any(leads_stream(name, stream) for stream in described)

    return await filter_servers(site, options, ROLE_TIMEOUT_S, is_primary)
