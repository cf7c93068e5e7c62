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

from splitbrain.harness.target import Access, Node, Site
from splitbrain.targets.database import filter_servers, opening
from splitbrain.targets.tls import build_context
from splitbrain.targets.zookeeper.wire import Refused, Wire

T = TypeVar("T")
R = TypeVar("R")
PORT = 2181
OURS = "splitbrain-"  # of every top-level znode that a run creates
SETTINGS = "/zookeeper/config"  # the ensemble's members, as listed in each server's own configuration
ASK_S = 1.0  # short, because paused or partitioned nodes do not answer
LEADING = ("leader", "standalone")
ELECTION_S = 0.5  # after the followers have noticed that the leader is gone; measured: 0.3 to 0.5 s
AT_ONCE = 200  # requests in flight together, or in one multi
FORBIDDEN = "is not executed because it is not in the whitelist"


def failover_s(tick_ms: int, sync_limit: int) -> float:
    """Return how long it takes to replace a partitioned leader."""
    return tick_ms * sync_limit / 1000 + ELECTION_S


class Status(NamedTuple):
    """A server's answer to `srvr`.

    mode    leader, follower, observer or standalone; "" if `srvr` is disabled
    serves  it has a quorum
    """

    mode: str = ""
    version: str = ""
    serves: bool = True


def root(prefix: str) -> str:
    """Return the znode below which a run keeps its data. `prefix` is the run's id, or the prefix of its keys."""
    return f"/{OURS}{quote(prefix.rstrip('-'), safe='')}"


def named(name: str) -> str:
    """Escape a name for use as a znode's name."""
    return quote(name, safe="")


def unnamed(znode: str) -> str:
    """Reverse `encode_name`."""
    return unquote(znode)


def wire_to(access: Access, seen: int = 0) -> Wire:
    """Return an unopened session with this node's server. `seen` is the latest zxid that the caller has seen."""
    return Wire(access.endpoint(access.node.port("client", PORT)), access.options, access.timeout_s, seen)


def wire(access: Access) -> AbstractAsyncContextManager[Wire]:
    """Return a context manager with an open connection to the node."""
    return opening(wire_to(access))


async def word(access: Access, letters: str) -> str:
    """Send a four-letter command and return the response. Raise OSError if there is none."""
    try:
        async with asyncio.timeout(access.timeout_s):
            address = access.endpoint(access.node.port("client", PORT))
            reader, writer = await asyncio.open_connection(*address, ssl=build_context(access.options))
            try:
                writer.write(letters.encode())
                return (await reader.read()).decode(errors="replace")
            finally:
                writer.close()
    except TimeoutError as error:
        raise OSError(f"no answer within {access.timeout_s:g} s") from error


async def status(access: Access) -> Status:
    """Return the server's current status. Raise OSError if it does not answer."""
    text = await word(access, "srvr")
    if not text[:1].isalpha():  # a TLS port sends nothing, or an alert
        raise OSError("it closed the connection without an answer")
    if FORBIDDEN in text:
        return Status()
    fields = dict(line.split(": ", 1) for line in text.splitlines() if ": " in line)
    return Status(fields.get("Mode", ""), fields.get("Zookeeper version", "").partition("-")[0].partition(",")[0], "Mode" in fields)


async def leaders(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the nodes that claim to be leader."""

    async def is_primary(access: Access) -> bool:
        return (await status(access)).mode in LEADING

    return await filter_servers(site, options, ASK_S, is_primary)


async def each(ask: Callable[[T], Awaitable[R]], of: Sequence[T]) -> list[R]:
    """Apply an async function to all items, BATCH_SIZE at a time, and return the results."""
    found: list[R] = []
    for start in range(0, len(of), AT_ONCE):
        found += await asyncio.gather(*map(ask, of[start : start + AT_ONCE]))
    return found


async def children(connection: Wire, path: str) -> list[str]:
    """Return the names of a znode's children; [] if it is missing or may not be read."""
    answer = await _listed(connection, path)
    return list(answer[0]) if answer is not None else []


async def _listed(connection: Wire, path: str) -> Any:
    try:
        return await connection.ask("get_children", path, include_data=True)
    except Refused as error:
        if error.kind in ("NoNodeError", "NoAuthError"):
            return None
        raise


async def walk(connection: Wire, path: str, most: int = 0) -> dict[str, Any]:
    """Return path -> stat for a subtree, parents first. The stat is None for a znode that may not be read.

    The walk stops after the level at which `most` znodes have been found; 0 means no limit.
    """
    found: dict[str, Any] = {}
    level = [path]
    while level and (not most or len(found) < most):
        answers = dict(zip(level, await each(lambda parent: _listed(connection, parent), level), strict=True))
        found |= {parent: answer and answer[1] for parent, answer in answers.items()}
        level = [f"{parent.rstrip('/')}/{child}" for parent, answer in answers.items() if answer for child in answer[0]]
    return found


async def delete_run_tree(connection: Wire, path: str) -> int:
    """Delete a run's root znode with its two levels of descendants, and return how many children it had."""
    await connection.ask("sync", "/")
    objects = [f"{path}/{child}" for child in await children(connection, path)]
    for parent in objects:
        await _delete(connection, [f"{parent}/{child}" for child in await children(connection, parent)])
    await _delete(connection, objects)
    await _delete(connection, [path])
    return len(objects)


async def _delete(connection: Wire, paths: Sequence[str]) -> None:
    """Delete znodes in batches. If some are already gone, because another client deletes them too, delete that batch one by one."""
    for start in range(0, len(paths), AT_ONCE):
        batch = paths[start : start + AT_ONCE]
        try:
            await connection.multi([("delete", path) for path in batch])
        except Refused as error:
            if error.kind != "NoNodeError":
                raise
            await each(lambda path: _gone(connection, path), batch)


async def _gone(connection: Wire, path: str) -> None:
    try:
        await connection.ask("delete", path)
    except Refused as error:
        if error.kind != "NoNodeError":
            raise
