"""Connects to servers, finds the leader, and names, lists and deletes a run's znodes.

Clients, readiness checks, faults and the preflight check share these queries. Roles come from the four-letter command `srvr`. If a server's
settings disable it, the leader is unknown.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, NamedTuple, TypeVar
from urllib.parse import quote, unquote

from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.targets.database import filter_servers, opening
from splitbrain.targets.tls import build_context
from splitbrain.targets.zookeeper.connection import Refused, ZookeeperConnection

T = TypeVar("T")
R = TypeVar("R")
PORT = 2181
ZNODE_PREFIX = "splitbrain-"  # of every top-level znode that a run creates
CONFIG_ZNODE = "/zookeeper/config"  # the ensemble's members, as listed in each server's own configuration
ROLE_TIMEOUT_S = 1.0  # short, because paused or partitioned nodes do not answer
READ_ONLY = "read-only"  # the mode of a server without a quorum, if readonlymode.enabled is set
LEADER_MODES = ("leader", "standalone")
ELECTION_S = 0.5  # after the followers have noticed that the leader is gone; measured: 0.3 to 0.5 s
BATCH_SIZE = 200  # requests in flight together, or in one multi
COMMAND_DISABLED_TEXT = "is not executed because it is not in the whitelist"


def compute_failover_s(tick_ms: int, sync_limit: int) -> float:
    """Return how long it takes to replace a partitioned leader."""
    return tick_ms * sync_limit / 1000 + ELECTION_S


class ServerStatus(NamedTuple):
    """A server's answer to `srvr`.

    mode    leader, follower, observer or standalone; "" if `srvr` is disabled
    serves  it has a quorum
    """

    mode: str = ""
    version: str = ""
    serves: bool = True


def run_root(prefix: str) -> str:
    """Return the znode below which a run keeps its data. `prefix` is the run's id, or the prefix of its keys."""
    return f"/{ZNODE_PREFIX}{quote(prefix.rstrip('-'), safe='')}"


def encode_name(name: str) -> str:
    """Escape a name for use as a znode's name."""
    return quote(name, safe="")


def decode_name(znode: str) -> str:
    """Reverse `encode_name`."""
    return unquote(znode)


def new_connection(access: Access, seen: int = 0) -> ZookeeperConnection:
    """Return an unopened session with this node's server. `seen` is the latest zxid that the caller has seen."""
    return ZookeeperConnection(access.endpoint(access.node.port("client", PORT)), access.options, access.timeout_s, seen)


def connect(access: Access) -> AbstractAsyncContextManager[ZookeeperConnection]:
    """Return a context manager with an open connection to the node."""
    return opening(new_connection(access))


async def send_four_letter_command(access: Access, command: str) -> str:
    """Send a four-letter command and return the response. Raise OSError if there is none."""
    try:
        async with asyncio.timeout(access.timeout_s):
            address = access.endpoint(access.node.port("client", PORT))
            reader, writer = await asyncio.open_connection(*address, ssl=build_context(access.options))
            try:
                writer.write(command.encode())
                return (await reader.read()).decode(errors="replace")
            finally:
                writer.close()
    except TimeoutError as error:
        raise OSError(f"no answer within {access.timeout_s:g} s") from error


async def read_status(access: Access) -> ServerStatus:
    """Return the server's current status. Raise OSError if it does not answer."""
    text = await send_four_letter_command(access, "srvr")
    if not text[:1].isalpha():  # a TLS port sends nothing, or an alert
        raise OSError("it closed the connection without an answer")
    if COMMAND_DISABLED_TEXT in text:
        return ServerStatus()
    fields = dict(line.split(": ", 1) for line in text.splitlines() if ": " in line)
    return ServerStatus(
        fields.get("Mode", ""),
        fields.get("Zookeeper version", "").partition("-")[0].partition(",")[0],
        fields.get("Mode", READ_ONLY) != READ_ONLY,
    )


async def find_primaries(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the nodes that claim to be leader."""

    async def is_primary(access: Access) -> bool:
        return (await read_status(access)).mode in LEADER_MODES

    return await filter_servers(site, options, ROLE_TIMEOUT_S, is_primary)


async def map_in_batches(function: Callable[[T], Awaitable[R]], items: Sequence[T]) -> list[R]:
    """Apply an async function to all items, BATCH_SIZE at a time, and return the results."""
    results: list[R] = []
    for start in range(0, len(items), BATCH_SIZE):
        results += await asyncio.gather(*map(function, items[start : start + BATCH_SIZE]))
    return results


async def list_children(connection: ZookeeperConnection, path: str) -> list[str]:
    """Return the names of a znode's children; [] if it is missing or may not be read."""
    answer = await _get_children_and_stat(connection, path)
    return list(answer[0]) if answer is not None else []


async def _get_children_and_stat(connection: ZookeeperConnection, path: str) -> Any:
    try:
        return await connection.ask("get_children", path, include_data=True)
    except Refused as error:
        if error.kind in ("NoNodeError", "NoAuthError"):
            return None
        raise


async def walk_tree(connection: ZookeeperConnection, path: str, max_znodes: int = 0) -> dict[str, Any]:
    """Return path -> stat for a subtree, parents first. The stat is None for a znode that may not be read.

    The walk stops once more than `max_znodes` have been found; 0 means no limit.
    """
    stats: dict[str, Any] = {}
    level = [path]
    while level and (not max_znodes or len(stats) <= max_znodes):
        level = level[: max_znodes + 1 - len(stats)] if max_znodes else level
        answers = dict(zip(level, await map_in_batches(lambda parent: _get_children_and_stat(connection, parent), level), strict=True))
        stats |= {parent: answer and answer[1] for parent, answer in answers.items()}
        level = [f"{parent.rstrip('/')}/{child}" for parent, answer in answers.items() if answer for child in answer[0]]
    return stats


async def delete_run_tree(connection: ZookeeperConnection, path: str) -> int:
    """Delete a run's root znode with its two levels of descendants, and return how many children it had."""
    await connection.ask("sync", "/")
    objects = [f"{path}/{child}" for child in await list_children(connection, path)]
    for parent in objects:
        await _delete_all(connection, [f"{parent}/{child}" for child in await list_children(connection, parent)])
    await _delete_all(connection, objects)
    await _delete_all(connection, [path])
    return len(objects)


async def _delete_all(connection: ZookeeperConnection, paths: Sequence[str]) -> None:
    """Delete znodes in batches. If some are already gone, because another client deletes them too, delete that batch one by one."""
    for start in range(0, len(paths), BATCH_SIZE):
        batch = paths[start : start + BATCH_SIZE]
        try:
            await connection.multi([("delete", path) for path in batch])
        except Refused as error:
            if error.kind != "NoNodeError":
                raise
            await map_in_batches(lambda path: _delete_if_exists(connection, path), batch)


async def _delete_if_exists(connection: ZookeeperConnection, path: str) -> None:
    try:
        await connection.ask("delete", path)
    except Refused as error:
        if error.kind != "NoNodeError":
            raise
