"""Reads from MySQL or MariaDB whether anything was written, which tables were, and how often."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Collection
from typing import Any, NamedTuple

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.ledger import Name
from splitbrain.harness.apps.scenarios.stores.mysql_table import Writes, fetch

MAX_COMMIT_WAIT_S = 1.0
DENIED = (1044, 1142, 1227)
SYSTEM_DATABASES = "('mysql', 'information_schema', 'performance_schema', 'sys', 'mysql_innodb_cluster_metadata')"
TABLES = f"""SELECT table_schema, table_name, engine, UNIX_TIMESTAMP(create_time), UNIX_TIMESTAMP(update_time), table_rows
FROM information_schema.tables WHERE table_schema NOT IN {SYSTEM_DATABASES} AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')"""
VIEWS = f"SELECT table_name FROM information_schema.tables WHERE table_schema NOT IN {SYSTEM_DATABASES} AND table_type = 'VIEW'"
# MySQL's Innodb_redo_log_current_lsn lags behind a commit, so without the monitor only MariaDB has a position.
STATUS = """SHOW GLOBAL STATUS WHERE variable_name IN
('Innodb_lsn_current', 'Com_create_table', 'Com_alter_table', 'Com_truncate', 'Com_create_view')"""
LOCK_WAITERS = "SELECT 1 FROM information_schema.processlist WHERE state = 'User lock' OR state LIKE 'Waiting for table%lock' LIMIT 1"
MARIADB_WRITES = "SELECT name, modified_counter, num_rows FROM information_schema.innodb_sys_tablestats WHERE name IN ({})"
MYSQL_WRITES = """SELECT CONCAT(object_schema, '/', object_name), count_write, CAST(count_insert AS SIGNED) - CAST(count_delete AS SIGNED)
FROM performance_schema.table_io_waits_summary_by_table WHERE object_type = 'TABLE' AND (object_schema, object_name) IN ({})"""


class Stamp(NamedTuple):
    """What information_schema says about a table. `updated` is in whole seconds; in MariaDB, it is when the last writer began."""

    engine: str
    created: int | None
    updated: int | None
    rows: int


class Activity(NamedTuple):
    """InnoDB at one moment. Without the PROCESS privilege, `writers` and `oldest_s` are None.

    position  changes with every write; None if the server does not show its log position
    writers   the transactions that have written, and not ended
    oldest_s  the age of the oldest transaction of the application
    views     how many views have been created
    truncates how many tables have been truncated
    """

    position: Any
    writers: frozenset[str] | None
    oldest_s: int | None
    views: str | None
    truncates: str | None


def read_stamps(connection: Any) -> dict[Name, Stamp]:
    """Return the application's tables."""
    rows = fetch(connection, TABLES)
    return {(row[0], row[1]): Stamp(row[2] or "", row[3] and int(row[3]), row[4] and int(row[4]), row[5] or 0) for row in rows}


def read_activity(connection: Any, own_threads: Collection[int]) -> Activity:
    """Return the current activity, once the transactions that are just committing have stamped their tables."""
    variables = dict(map(tuple, fetch(connection, STATUS)))
    text = _read_monitor(connection)
    counts = (variables.get("Com_create_view"), variables.get("Com_truncate"))
    # MariaDB makes a transaction visible first, and stamps its tables afterwards.
    committing = re.findall(r"---TRANSACTION \d+, COMMITTED", text)
    deadline = time.monotonic() + MAX_COMMIT_WAIT_S
    while any(line in text for line in committing) and time.monotonic() < deadline:
        time.sleep(0.001)
        text = _read_monitor(connection)
    position = re.findall(r"^Log sequence number +(\d+)", text, re.MULTILINE) or [v for name, v in variables.items() if "lsn" in name]
    if not text or "... truncated..." in text:
        return Activity((position, variables) if position else None, None, None, *counts)
    writers = set()
    oldest_s = 0
    for entry in text.split("\n---TRANSACTION ")[1:]:
        thread = re.search(r" thread id (\d+),", entry)
        age = re.match(r".*ACTIVE(?: \(PREPARED\))? (\d+) sec", entry)
        if age and not (thread and int(thread[1]) in own_threads):
            oldest_s = max(oldest_s, int(age[1]))
        if "undo log entries" in entry:
            writers.add(entry.partition(",")[0])
    return Activity((position, variables), frozenset(writers), oldest_s, *counts)


def count_writes(connection: Any, tables: Collection[Name]) -> dict[Name, Writes]:
    """Return the server's running totals, committed or not, for those of the tables that it has them for."""
    names = {f"{database}/{table}": (database, table) for database, table in tables}
    if "MariaDB" in connection.get_server_info():
        query = MARIADB_WRITES.format(", ".join(map(connection.escape, names)))
    else:
        query = MYSQL_WRITES.format(", ".join(map(connection.escape, tables)))
    rows = fetch_if_allowed(connection, query) if tables else []
    return {names[name]: Writes(operations, growth) for name, operations, growth in rows if name in names}


def has_lock_waiter(connection: Any) -> bool:
    """Return True if a session waits for a lock. Without the PROCESS privilege, waits for rows are not seen."""
    if fetch(connection, LOCK_WAITERS):
        return True
    transactions = _read_monitor(connection).rpartition("\nLIST OF TRANSACTIONS")[2]  # before it is the latest deadlock
    return "\nLOCK WAIT " in transactions


def is_replica(connection: Any) -> bool:
    """Return whether the server is read-only and has a source."""
    if fetch(connection, "SELECT @@read_only")[0][0] in (0, "OFF"):
        return False
    with contextlib.suppress(queries.import_driver("mariadb").ProgrammingError):
        return bool(fetch_if_allowed(connection, "SHOW REPLICA STATUS"))
    return bool(fetch_if_allowed(connection, "SHOW SLAVE STATUS"))


def fetch_if_allowed(connection: Any, query: str) -> list[tuple[Any, ...]]:
    """Return the rows of a statement; none if the login lacks the privilege."""
    try:
        return list(fetch(connection, query))
    except queries.import_driver("mariadb").Error as error:
        if queries.describe_mysql_error(error)[0] not in DENIED:
            raise
        return []


def _read_monitor(connection: Any) -> str:
    """Return InnoDB's status text. information_schema.innodb_trx would be simpler, but is cached for as long as it is read often."""
    connection.use_unicode = False  # it quotes statements, which can be cut inside a character
    try:
        return "".join(row[2].decode(errors="replace") for row in fetch_if_allowed(connection, "SHOW ENGINE INNODB STATUS"))
    finally:
        connection.use_unicode = True
