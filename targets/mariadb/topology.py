"""Connects to nodes and finds their roles: writable server, replica, or cluster member.

Clients, readiness checks, faults and the preflight check share these queries. They change nothing, and work on MariaDB and all versions of
MySQL.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.targets.database import filter_servers, opening
from splitbrain.targets.mariadb.connection import PORT, MariadbConnection
from splitbrain.targets.mariadb.group import read_member
from splitbrain.targets.mariadb.variables import is_on, read_session_variables, read_status

ROLE_TIMEOUT_S = 1.0  # short, because paused or partitioned nodes do not answer
ER_PARSE_ERROR, ER_ACCESS_DENIED = "1064", "1227"  # error codes: unknown statement, missing privilege
ER_MULTIPLE_CHANNELS = "3079"
USUAL_LOG_NAMES = ("binlog", "mysql-bin")


def new_connection(access: Access) -> MariadbConnection:
    """Return an unopened connection to the node."""
    return MariadbConnection(access.endpoint(access.node.port("client", PORT)), access.connection_options, access.timeout_s)


def connect(access: Access) -> AbstractAsyncContextManager[MariadbConnection]:
    """Return a context manager with an open connection to the node."""
    return opening(new_connection(access))


async def read_galera_status(connection: MariadbConnection) -> dict[str, str]:
    """Return a Galera member's status variables (`wsrep_ready`, `wsrep_last_committed`, ...), or {} for any other server."""
    status = {name.lower(): str(value) for name, value in await connection.ask("show global status like 'wsrep_%'")}
    return status if status.get("wsrep_provider_name", "") not in ("", "none") else {}


async def read_replica_status(connection: MariadbConnection) -> dict[str, Any] | None:
    """Return a replica's status, with MariaDB's column names; {} if it is not a replica, None if the user may not read it.

    With several sources, it is that of a stopped one if there is any.
    """
    # MySQL has only the last one from 8.4 on. In MariaDB the others leave out sources that have a name.
    for statement in ("show all slaves status",) if connection.is_mariadb else ("show slave status", "show replica status"):
        try:
            rows = await connection.query_dicts(statement)
        except Definite as error:
            if str(error).startswith(ER_PARSE_ERROR):
                continue
            if str(error).startswith(ER_ACCESS_DENIED):
                return None
            raise
        sources = [{re.sub("Replica(?!te)", "Slave", name.replace("Source", "Master")): row[name] for name in row} for row in rows]
        return min(sources, key=is_running, default={})
    return {}


def is_running(source: Mapping[str, Any]) -> bool:
    """Return whether a replica with this status both receives and applies its source's log."""
    return source.get("Slave_IO_Running") == "Yes" == source.get("Slave_SQL_Running")


async def is_applying(connection: MariadbConnection) -> bool:
    """Return True if the server is seen to apply another one's log, by means that need no privilege. False proves nothing."""
    if connection.is_mariadb:
        return (await read_status(connection, "slaves_running")).get("slaves_running", "0") != "0"
    # A wait for the start of the source's log gives NULL unless an applier runs, and the log has that name.
    own_name = (await read_session_variables(connection, "log_bin_basename")).get("log_bin_basename", "").rpartition("/")[2]
    for function in ("source_pos_wait", "master_pos_wait"):  # the first is new in 8.0.26
        try:
            for name in {own_name, *USUAL_LOG_NAMES} - {""}:
                if await connection.ask(f"select {function}(%s, 4, 0.01)", f"{name}.000001") not in ([], [(None,)]):
                    return True
            return False
        except Definite:
            continue
        except Indefinite as error:
            if connection.broken:
                raise
            if str(error).startswith(ER_MULTIPLE_CHANNELS):
                return True
    return False


async def read_binlog_status(connection: MariadbConnection) -> dict[str, Any]:
    """Return the position and the filters of the server's binary log; {} if it has none."""
    for statement in ("show master status", "show binary log status"):  # MySQL has only the second one from 8.4 on
        try:
            return next(iter(await connection.query_dicts(statement)), {})
        except Definite as error:
            if not str(error).startswith(ER_PARSE_ERROR):
                raise
    return {}


async def read_binlog_position(connection: MariadbConnection) -> tuple[str, int]:
    """Return the file and position of the primary's binary log. Raise Definite if it has none."""
    if not (status := await read_binlog_status(connection)):
        raise Definite("the primary has no binary log")
    return str(status["File"]), int(status["Position"])


async def is_follower(connection: MariadbConnection) -> bool:
    """Return whether writes must not go here: a replica (even a writable one), a secondary, or a member that has lost its group."""
    if await _is_read_only(connection):
        return True
    if (member := await read_member(connection)) is not None:
        return bool(member.problem)
    source = await read_replica_status(connection)
    return await is_applying(connection) if source is None else bool(source)


async def _is_read_only(connection: MariadbConnection) -> bool:
    return is_on((await connection.ask("select @@global.read_only"))[0][0])


async def find_primaries(site: Site, options: Mapping[str, Any]) -> list[Node]:
    """Return the nodes that accept writes."""

    async def is_primary(access: Access) -> bool:
        async with connect(access) as connection:
            if member := await read_galera_status(connection):
                return member["wsrep_ready"] == "ON" and not await _is_read_only(connection)
            return not await is_follower(connection)

    return await filter_servers(site, options, ROLE_TIMEOUT_S, is_primary)


def explain_not_replicating(status: Mapping[str, Any]) -> str | None:
    """Return why a replica with this status does not replicate, or None if it does. A thread that has stopped does not retry."""
    states = {thread: status.get(f"Slave_{thread}_Running", "Yes") for thread in ("IO", "SQL")}
    if stopped := [thread for thread, state in states.items() if state == "No"]:
        errors = [str(error) for thread in stopped if (error := status.get(f"Last_{thread}_Error"))]
        threads = "its IO and SQL threads are" if len(stopped) > 1 else f"its {stopped[0]} thread is"
        return f"replication has stopped: {'; '.join(errors) or f'{threads} not running'}"
    if states["IO"] != "Yes":
        return f"the replica is not replicating from the primary: {status.get('Last_IO_Error') or 'connecting'}"
    return None
