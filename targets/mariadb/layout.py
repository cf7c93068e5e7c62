"""Asks MariaDB or MySQL for its members and its data folders. A refused query leaves its question open."""

from __future__ import annotations

import contextlib
import posixpath
from collections.abc import Collection, Sequence

from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.targets.database import REQUEST_ERRORS
from splitbrain.targets.mariadb.connection import MariadbConnection
from splitbrain.targets.mariadb.topology import connect, read_galera_status, read_replica_status
from splitbrain.targets.mariadb.variables import read_session_variables
from splitbrain.targets.membership import is_address_of, list_absent_members

FOLDER_VARIABLES = ("datadir", "innodb_data_home_dir", "innodb_log_group_home_dir", "innodb_undo_directory")
FILE_VARIABLES = ("log_bin_basename", "relay_log_basename")
GROUP_SQL = "select concat(member_host, ':', member_port) from performance_schema.replication_group_members"
REPLICAS_SQL = "select host from information_schema.processlist where command in ('Binlog Dump', 'Binlog Dump GTID')"  # needs PROCESS


async def read_data_folders(accesses: Sequence[Access]) -> dict[str, tuple[str, ...]]:
    """Return node -> its data directory, and the other folders of InnoDB's files and the replication logs."""
    folders = {}
    for access in accesses:
        try:
            async with connect(access) as connection:
                values = await read_session_variables(connection, *FOLDER_VARIABLES, *FILE_VARIABLES)
        except REQUEST_ERRORS:
            continue
        if not values.get("datadir", "").startswith("/"):
            continue
        paths = [values.get(name, "") for name in FOLDER_VARIABLES] + [posixpath.dirname(values.get(name, "")) for name in FILE_VARIABLES]
        folders[access.node.name] = tuple(dict.fromkeys(posixpath.normpath(posixpath.join(values["datadir"], path)) for path in paths))
    return folders


async def find_absent_members(accesses: Sequence[Access], primaries: Collection[Node], is_group: bool) -> tuple[str, ...]:
    """Return the members of the group, the replicas or the primary that are not among the nodes."""
    nodes = [access.node for access in accesses]
    hosts: list[str] = []
    for access in accesses:
        with contextlib.suppress(*REQUEST_ERRORS):
            async with connect(access) as connection:
                hosts += await (_list_group(connection) if is_group else _list_peers(connection, bool(primaries)))
    if is_group:
        return list_absent_members(hosts, nodes)
    if primaries:
        return list_absent_members(hosts, [node for node in nodes if node not in primaries])
    return tuple(sorted({host for host in hosts if not any(is_address_of(host, node) for node in nodes)}))


async def _list_group(connection: MariadbConnection) -> list[str]:
    if status := await read_galera_status(connection):
        return [each for each in status.get("wsrep_incoming_addresses", "").split(",") if each != "AUTO"]
    return [address for (address,) in await connection.ask(GROUP_SQL) if address]


async def _list_peers(connection: MariadbConnection, has_primary: bool) -> list[str]:
    if has_primary:
        return [address for (address,) in await connection.ask(REPLICAS_SQL)]
    source = await read_replica_status(connection) or {}
    return [source["Master_Host"]] if "Master_Host" in source else []
