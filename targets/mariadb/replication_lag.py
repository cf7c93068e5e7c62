"""Checks whether a node has everything that the writable nodes had when they were queried.

Each kind of replication measures progress in its own way. If the user may not read log positions, as is common for an application's user,
table checksums are compared instead, which works only while no load is running.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.targets.mariadb import tables, topology
from splitbrain.targets.mariadb.group import read_member
from splitbrain.targets.sql.client import schema_name


async def find_lag(access: Access, primaries: Sequence[Node]) -> str | None:
    """Return a description of what the node lacks, or None if it is up to date. `primaries` are the nodes that accept writes."""
    async with topology.connect(access) as connection:
        in_galera, member = bool(await topology.read_galera_status(connection)), await read_member(connection)
    if in_galera:
        return await _compare_sequence_numbers(access, primaries)
    if member is not None:
        return f"it {member.problem}" if member.problem else await _compare_gtids(access, primaries)
    if access.node in primaries:
        return None
    try:
        return await _compare_positions(access, primaries[0])
    except Definite as error:
        if not str(error).startswith(topology.ER_ACCESS_DENIED):
            raise
    return await _compare_checksums(access, primaries[0])


async def _compare_sequence_numbers(access: Access, others: Sequence[Node]) -> str | None:
    """Check a Galera member by the number of its last committed transaction."""
    last_committed = []
    for node in [*others, access.node]:  # read its own number last, since the numbers only grow
        async with topology.connect(access._replace(node=node)) as connection:
            galera_status = await topology.read_galera_status(connection)
        last_committed.append(int(galera_status["wsrep_last_committed"]))
    if galera_status["wsrep_ready"] != "ON":
        return f"its Galera state is {galera_status['wsrep_local_state_comment']}, {galera_status['wsrep_cluster_status']}"
    return None if last_committed[-1] >= max(last_committed) else f"it is {max(last_committed) - last_committed[-1]} transactions behind"


async def _compare_gtids(access: Access, others: Sequence[Node]) -> str | None:
    """Check a member of a MySQL group by the global transaction ids that the others have executed."""
    for node in others:
        async with topology.connect(access._replace(node=node)) as connection:
            ((executed,),) = await connection.ask("select @@global.gtid_executed")
        async with topology.connect(access) as connection:
            ((missing_gtids,),) = await connection.ask("select gtid_subtract(%s, @@global.gtid_executed)", executed)
        if missing_gtids:
            return f"it lacks the transactions {' '.join(missing_gtids.split())}"
    return None


async def _compare_positions(access: Access, primary: Node) -> str | None:
    """Check a replica by its position in the primary's binary log."""
    async with topology.connect(access._replace(node=primary)) as connection:
        primary_position = await topology.read_binlog_position(connection)
    async with topology.connect(access) as connection:
        replica_status = await topology.read_replica_status(connection)
    if replica_status is None:
        return await _compare_checksums(access, primary)
    if not replica_status:
        return "it has no replication source"
    applied_position = (str(replica_status["Relay_Master_Log_File"]), int(replica_status["Exec_Master_Log_Pos"] or 0))
    return (
        None
        if applied_position >= primary_position
        else f"it is at {applied_position[0]}:{applied_position[1]}, and the primary at {primary_position[0]}:{primary_position[1]}"
    )


async def _compare_checksums(access: Access, primary: Node) -> str | None:
    checksums = []
    for node in (primary, access.node):
        async with topology.connect(access._replace(node=node)) as connection:
            checksums.append(await tables.checksum_tables(connection, schema_name(access.site.run_id), access.options["database"]))
    return None if checksums[0] == checksums[1] else "its tables differ from the primary's"
