"""Checks whether a node has everything that the writable nodes had when they were queried.

Each kind of replication measures progress in its own way. If the user may not read log positions, as is common for an application's user,
table checksums are compared instead, which works only while no load is running.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.target import Access, Node
from splitbrain.targets.mariadb import tables, topology
from splitbrain.targets.mariadb.group import read_member
from splitbrain.targets.sql.client import schema_name


async def find_lag(access: Access, leading: Sequence[Node]) -> str | None:
    """Return a description of what the node lacks, or None if it is up to date. `primaries` are the nodes that accept writes."""
    async with topology.connect(access) as connection:
        in_galera, member = bool(await topology.read_galera_status(connection)), await read_member(connection)
    if in_galera:
        return await _compare_sequence_numbers(access, leading)
    if member is not None:
        return f"it {member.problem}" if member.problem else await _compare_gtids(access, leading)
    if access.node in leading:
        return None
    try:
        return await _compare_positions(access, leading[0])
    except Definite as error:
        if not str(error).startswith(topology.ER_ACCESS_DENIED):
            raise
    return await _compare_checksums(access, leading[0])


async def _compare_sequence_numbers(access: Access, others: Sequence[Node]) -> str | None:
    """Check a Galera member by the number of its last committed transaction."""
    reached = []
    for node in [*others, access.node]:  # read its own number last, since the numbers only grow
        async with topology.connect(access._replace(node=node)) as connection:
            member = await topology.read_galera_status(connection)
        reached.append(int(member["wsrep_last_committed"]))
    if member["wsrep_ready"] != "ON":
        return f"it is {member['wsrep_local_state_comment']}, {member['wsrep_cluster_status']}"
    return None if reached[-1] >= max(reached) else f"it is {max(reached) - reached[-1]} transactions behind"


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
        source = await topology.read_replica_status(connection)
    if source is None:
        return await _compare_checksums(access, primary)
    if not source:
        return "it replicates from no server"
    applied_position = (str(source["Relay_Master_Log_File"]), int(source["Exec_Master_Log_Pos"] or 0))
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
