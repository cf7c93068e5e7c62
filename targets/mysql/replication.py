"""Joins the servers that a run started: as replicas of n1, or as a replication group.

A group does not come back by itself once it has lost its majority, and an expelled member tries to rejoin only every five minutes. That is
documented, so it must not count as a failure to recover. After the faults `form_group` therefore acts as the operator, by the procedure in
https://dev.mysql.com/doc/refman/8.4/en/group-replication-restarting-group.html.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.targets.mariadb import topology
from splitbrain.targets.mariadb.connection import PORT, MariadbConnection
from splitbrain.targets.mariadb.group import FAILURE_DETECTION_S, Member, read_member

STATEMENT_TIMEOUT_S = 70.0  # START GROUP_REPLICATION gives up after a minute
FOLLOW_SQL = """change replication source to source_host = %s, source_port = %s, source_user = 'root', source_auto_position = 1,
source_connect_retry = 1, source_retry_count = 86400, get_source_public_key = 1"""
RECOVERY_USER_SQL = "change replication source to source_user = 'root' for channel 'group_replication_recovery'"
TRANSACTIONS_SQL = """select concat_ws(',', @@global.gtid_executed, (select received_transaction_set
from performance_schema.replication_connection_status where channel_name = 'group_replication_applier'))"""


async def start_replicas(site: Site, options: Mapping[str, Any]) -> None:
    """Make every node but the first replicate from the first. Replication resumes by itself after a restart."""
    for node in site.nodes[1:]:
        async with topology.connect(Access(node, site, options, STATEMENT_TIMEOUT_S)) as connection:
            if not await topology.read_replica_status(connection):
                await connection.ask(FOLLOW_SQL, site.address(site.nodes[0]), PORT)
            await connection.ask("start replica")


async def form_group(site: Site, options: Mapping[str, Any]) -> None:
    """Bootstrap the group if it has no majority, and add the servers that are outside it. Raise Definite until all are ONLINE."""
    async with contextlib.AsyncExitStack() as stack:
        servers = [await stack.enter_async_context(topology.connect(Access(n, site, options, STATEMENT_TIMEOUT_S))) for n in site.nodes]
        members = await _read_members(servers)
        if any(member.state == "ONLINE" for member in members) and all(member.problem for member in members):
            await asyncio.sleep(FAILURE_DETECTION_S)  # members that were just reconnected may find each other again
            members = await _read_members(servers)
        if all(member.problem for member in members):
            await _bootstrap(servers)
        for server, member in zip(servers, await _read_members(servers), strict=True):
            if member.state in ("OFFLINE", "ERROR"):
                for statement in ("stop group_replication", RECOVERY_USER_SQL, "start group_replication"):
                    await server.ask(statement)
        for node, member in zip(site.nodes, await _read_members(servers), strict=True):
            if member.problem or member.reached < len(servers):
                raise Definite(f"{node.name} {member.problem or f'reaches {member.reached} members'}")


async def _read_members(servers: Sequence[MariadbConnection]) -> list[Member]:
    members = [await read_member(server) for server in servers]
    if None in members:
        raise Definite("the Group Replication plug-in is not loaded")
    return list(filter(None, members))


async def _bootstrap(servers: Sequence[MariadbConnection]) -> None:
    """Stop all members, so that no second group can exist, and start the group on one that has every transaction."""
    for outcome in await asyncio.gather(*(server.ask("stop group_replication") for server in servers), return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome
    transactions = [(await server.ask(TRANSACTIONS_SQL))[0][0] for server in servers]
    for server, own in zip(servers, transactions, strict=True):
        if (await server.ask("select gtid_subset(%s, %s)", ",".join(transactions), own))[0][0]:
            await server.ask(RECOVERY_USER_SQL)
            await server.ask("set global group_replication_bootstrap_group = on")
            try:
                await server.ask("start group_replication")
            finally:
                await server.ask("set global group_replication_bootstrap_group = off")
            return
    raise Definite("the members have diverged: none has all transactions of the others")
