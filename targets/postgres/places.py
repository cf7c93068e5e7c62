"""Connects to nodes and finds the primary, by pg_is_in_recovery().

Clients, readiness checks, faults and the preflight check share these queries.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any

from splitbrain.harness.target import Access, Node, Site
from splitbrain.targets.database import filter_servers, opening
from splitbrain.targets.postgres.wire import PORT, Wire

ASK_S = 1.0  # short, because paused or partitioned nodes do not answer


def wire_to(access: Access) -> Wire:
    """Return an unopened connection to the node."""
    return Wire(access.endpoint(access.node.port("client", PORT)), access.options, access.timeout_s)


def wire(access: Access) -> AbstractAsyncContextManager[Wire]:
    """Return a context manager with an open connection to the node."""
    return opening(wire_to(access))


async def ask(access: Access, statement: str, *values: Any) -> list[tuple[Any, ...]]:
    """Execute one statement on a new connection, and return its rows."""
    async with wire(access) as connection:
        return await connection.ask(statement, *values)


async def believers(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the nodes that accept writes: those that are not in recovery."""

    async def is_primary(access: Access) -> bool:
        return not (await ask(access, "select pg_is_in_recovery()"))[0][0]

    return await filter_servers(site, options, ASK_S, is_primary)
