"""Tells from the replication filters which servers get a run's writes. A replica that gets none shows nothing when it fails.

https://dev.mysql.com/doc/refman/8.4/en/replication-rules.html
"""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Iterable, Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.targets.mariadb import tables, topology
from splitbrain.targets.mariadb.connection import MariadbConnection
from splitbrain.targets.sql.client import schema_name

RUN_DATABASE = schema_name("000000")
LIKE_TO_GLOB = str.maketrans("%_", "*?", "\\")
Filters = Mapping[str, Any]  # the columns of a server's binary log status and replica status


async def read_filters(connection: MariadbConnection) -> Filters:
    """Return the filters of a server's own binary log, and of what it replicates, as far as this user may see them."""
    try:
        own_log = await topology.read_binlog_status(connection)
    except (Definite, Indefinite):  # the user lacks the privilege, or a proxy does not know the statement
        if connection.broken:
            raise
        own_log = {}
    return {**own_log, **(await topology.read_replica_status(connection) or {})}


def is_logged(filters: Filters, database: str) -> bool:
    """Return whether a primary logs the changes to a run's tables, if the option `database` has this value. Galera sends only those."""
    return _passes(database or RUN_DATABASE, _split(filters, "Binlog_Do_DB"), _split(filters, "Binlog_Ignore_DB"))


def is_applied(filters: Filters, database: str) -> bool:
    """Return whether a replica applies the changes to a run's tables, if the option `database` has this value."""
    run_database, prefix = tables.locate(RUN_DATABASE, database)
    if _is_renamed(filters, run_database):
        return False
    if not _passes(run_database, _split(filters, "Replicate_Do_DB"), _split(filters, "Replicate_Ignore_DB")):
        return False
    names = [f"{run_database}.{prefix}{table}" for table in tables.TABLES]
    if _split(filters, "Replicate_Do_Table") or _split(filters, "Replicate_Wild_Do_Table"):
        return all(matches(filters, "Replicate_Wild_Do_Table", name) for name in names)
    return not any(matches(filters, "Replicate_Wild_Ignore_Table", name) for name in names)


def matches(filters: Filters, column: str, table: str) -> bool:
    """Return whether a table, given as DATABASE.NAME, matches one of the LIKE patterns in this column."""
    return any(fnmatch.fnmatch(table, pattern.translate(LIKE_TO_GLOB)) for pattern in _split(filters, column))


def list_deprived(primaries: Iterable[Filters], replicas: Mapping[str, Filters], database: str) -> list[str]:
    """Return the replicas that are known to get none of a run's writes, if the option `database` has this value."""
    is_sent = all(is_logged(filters, database) for filters in primaries)
    return [name for name, filters in replicas.items() if not (is_sent and is_applied(filters, database))]


def _is_renamed(filters: Filters, database: str) -> bool:
    """MariaDB lists these rules as `a->b,c->d`, and MySQL as `(a,b),(c,d)`."""
    name = re.escape(database)
    return re.search(rf"(^|,){name}->|\({name},", str(filters.get("Replicate_Rewrite_DB") or "")) is not None


def _split(filters: Filters, column: str) -> list[str]:
    return [name for name in str(filters.get(column) or "").split(",") if name]


def _passes(database: str, wanted: list[str], ignored: list[str]) -> bool:
    return database in wanted if wanted else database not in ignored
