"""Connects to nodes and finds the primary, by pg_is_in_recovery().

Clients, readiness checks, faults and the preflight check share these queries.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Any

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.entry_point import VIA
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.targets.database import filter_servers
from splitbrain.targets.postgres.connection import PORT, PostgresConnection
from splitbrain.targets.postgres.role_sessions import RoleSessions
from splitbrain.targets.postgres.shared_login import borrow
from splitbrain.targets.postgres.start import choose_password

ROLE_TIMEOUT_S = 1.0  # short, because paused or partitioned nodes do not answer
REFUSED_LOGIN = re.compile(r"pg_hba\.conf|password|authentication|certificate|does not exist|permission denied|not permitted")
TIMELINE_SQL = "select left(pg_walfile_name(pg_current_wal_lsn()), 8)"
_role_sessions = RoleSessions()


def new_connection(access: Access) -> PostgresConnection:
    """Return an unopened connection to the node."""
    options = access.connection_options
    if password := choose_password(access.site, options):
        options = {**options, "password": password}
    return PostgresConnection(access.endpoint(access.node.port("client", PORT)), options, access.timeout_s)


def connect(access: Access) -> AbstractAsyncContextManager[PostgresConnection]:
    """Return a context manager with an open connection to the node."""
    return borrow(new_connection(access))


async def ask(access: Access, statement: str, *values: Any) -> list[tuple[Any, ...]]:
    """Execute one statement on a new connection, or on that of a survey, and return its rows."""
    async with connect(access) as connection:
        return await connection.ask(statement, *values)


async def ping(access: Access) -> str | None:
    """Return None if the server accepts connections, even if it refuses this login; else the reason."""
    try:
        await ask(access, "select 1")
    except Definite as error:
        if not REFUSED_LOGIN.search(str(error)):
            return str(error)
    return None


def _shares_sessions(site: Site, options: Mapping[str, Any]) -> bool:
    return with_defaults(site, SiteDefaults).is_copy and VIA not in options  # a proxy may lead each new connection to another server


async def read_status(access: Access, statement: str, *values: Any) -> list[tuple[Any, ...]]:
    """Like `ask`, for a query that a run repeats to follow the replication. On a copy, that needs no new login."""
    if _shares_sessions(access.site, access.options):
        return await _role_sessions.ask(new_connection(access), lambda connection: connection.ask(statement, *values))
    return await ask(access, statement, *values)


async def _is_in_recovery(connection: PostgresConnection) -> bool:
    return bool((await connection.ask("select pg_is_in_recovery()"))[0][0])


async def is_known_standby(access: Access) -> bool:
    """Return True if the node has shared sessions for questions about its role, and says there that it is a standby."""
    return _shares_sessions(access.site, access.options) and await _role_sessions.ask(new_connection(access), _is_in_recovery)


async def explain_other_timeline(access: Access, timeline: int) -> str | None:
    """Return the problem if the standby does not receive this timeline. Its position then means nothing: it may have yet to rewind."""
    try:
        rows = await read_status(access, "select received_tli from pg_stat_wal_receiver")
    except Definite as error:
        if not str(error).startswith("42501"):  # this user may not see it
            raise
        return None
    is_following = bool(rows) and rows[0][0] in (timeline, None)  # without pg_read_all_stats, the column is null
    return None if is_following else "it is not following the primary's timeline yet"


async def find_primaries(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the nodes that accept writes: those that are not in recovery. The one that was promoted last comes first."""
    timelines = await read_primary_timelines(site, options)
    return sorted(timelines, key=lambda node: -timelines[node])


async def read_primary_timelines(site: Site, options: Mapping[str, Any]) -> dict[Node, int]:
    """Return primary -> its timeline, which each promotion increases. It is 0 without a failover manager, or if it may not be read."""
    timelines: dict[Node, int] = {}

    async def ask_role(node: Node, connection: PostgresConnection) -> bool:
        manager = node.instance.role if node.instance is not None else ""
        if await _is_in_recovery(connection):
            return False
        # pg_auto_failover promotes a standby early, but keeps it read-only until the old primary must have stopped.
        if manager == "pg_autoctl" and await connection.ask("show default_transaction_read_only") == [("on",)]:
            return False
        if manager:
            with contextlib.suppress(Definite):
                timelines[node] = int((await connection.ask(TIMELINE_SQL))[0][0], 16)
        return True

    async def is_primary(access: Access) -> bool:
        if _shares_sessions(site, options):
            return await _role_sessions.ask(new_connection(access), partial(ask_role, access.node))
        async with connect(access) as connection:
            return await ask_role(access.node, connection)

    return {node: timelines.get(node, 0) for node in await filter_servers(site, options, ROLE_TIMEOUT_S, is_primary)}


async def explain_deposed(access: Access) -> str | None:
    """Return the problem if the node is still a primary although another one was promoted after it, else None."""
    if access.node.instance is None or not access.node.instance.role:  # nothing promotes a standby
        return None
    if (await read_status(access, "select pg_is_in_recovery()"))[0][0]:
        return None
    timelines = await read_primary_timelines(access.site, access.options)
    own = timelines.get(access.node)
    successors = [node for node, timeline in timelines.items() if own and timeline > own]
    if not successors:
        return None
    return f"it is a second primary (split brain): {successors[0].name} was promoted in its place"
