"""Tells from the replication filters which servers get a run's writes. A replica that gets none shows nothing when it fails.

https://dev.mysql.com/doc/refman/8.4/en/replication-rules.html
"""

from __future__ import annotations

import fnmatch
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.mariadb import tables, topology
from splitbrain.targets.mariadb.connection import MariadbConnection
from splitbrain.targets.sql.client import schema_name

QUERY_TIMEOUT_S = 3.0
LIKE_TO_GLOB = str.maketrans("%_", "*?", "\\")
Filters = Mapping[str, Any]  # the columns of a server's binary log status and replica status


async def read_filters(connection: MariadbConnection) -> Filters:
    """Return the filters of a server's own binary log, and of what it replicates, as far as this user may see them."""
    try:
        own_log = await topology.read_binlog_status(connection)
    except Definite as error:
        if not str(error).startswith(topology.ER_ACCESS_DENIED):
            raise
        own_log = {}
    return {**own_log, **(await topology.read_replica_status(connection) or {})}


def is_logged(filters: Filters, database: str) -> bool:
    """Return whether a primary writes the changes to this database into its binary log."""
    return _passes(database, _split(filters, "Binlog_Do_DB"), _split(filters, "Binlog_Ignore_DB"))


def is_applied(filters: Filters, database: str) -> bool:
    """Return whether a replica applies the changes to a run's tables, if the option `database` has this value."""
    run_database, prefix = tables.locate(schema_name("000000"), database)
    if not _passes(run_database, _split(filters, "Replicate_Do_DB"), _split(filters, "Replicate_Ignore_DB")):
        return False
    names = [f"{run_database}.{prefix}{table}" for table in tables.TABLES]
    if _split(filters, "Replicate_Do_Table") or _split(filters, "Replicate_Wild_Do_Table"):
        return all(matches(filters, "Replicate_Wild_Do_Table", name) for name in names)
    return not any(matches(filters, "Replicate_Wild_Ignore_Table", name) for name in names)


def matches(filters: Filters, column: str, table: str) -> bool:
    """Return whether a table, given as DATABASE.NAME, matches one of the LIKE patterns in this column."""
    return any(fnmatch.fnmatch(table, pattern.translate(LIKE_TO_GLOB)) for pattern in _split(filters, column))


def list_deprived(servers: Mapping[str, Filters], database: str) -> list[str]:
    """Return the replicas that get none of a run's writes, if the option `database` has this value."""
    run_database = database or schema_name("000000")
    replicas = {name: filters for name, filters in servers.items() if "Master_Host" in filters}
    is_sent = all(is_logged(filters, run_database) for name, filters in servers.items() if name not in replicas)
    return [name for name, filters in replicas.items() if not (is_sent and is_applied(filters, database))]


async def choose_database(site: Site, options: Mapping[str, Any]) -> str:
    """Return the existing database that most replicas get, or "" if the run's own database reaches as many."""
    servers, existing = {}, set()
    for node in serving_nodes(site):
        async with topology.connect(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))) as connection:
            filters = servers[node.name] = await read_filters(connection)
            if "Master_Host" not in filters:
                existing.update(await tables.list_databases(connection))
    return min(["", *sorted(existing)], key=lambda database: len(list_deprived(servers, database)))


def _split(filters: Filters, column: str) -> list[str]:
    return [name for name in str(filters.get(column) or "").split(",") if name]


def _passes(database: str, wanted: list[str], ignored: list[str]) -> bool:
    return database in wanted if wanted else database not in ignored
