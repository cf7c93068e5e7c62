"""Reads what changes in all databases of a MySQL or MariaDB server, by comparing the tables that were written in two snapshots.

Two connections take turns: one holds the old snapshot while the other takes a new one. Every read is rolled back to a savepoint, which
releases its metadata locks and keeps the snapshot, as in mysqldump. A table's update time has whole seconds, so an equal one proves
nothing unless it precedes every transaction that could have committed since the old snapshot.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores import mysql_activity
from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.apps.scenarios.stores.ledger import DROPPED, LOGIN_REMEDY, REWRITTEN, Images, Ledger, Name
from splitbrain.harness.apps.scenarios.stores.mysql_activity import Activity, Stamp
from splitbrain.harness.apps.scenarios.stores.mysql_table import RANGE_ROWS, Column, Comparison, Missed, Range, Writes, fetch, quote
from splitbrain.harness.steps.templates import StepError

STATEMENT_TIMEOUT_S = 60
CLOCK_SLACK_S = 1
COPIED_ENGINES = ("MyISAM", "Aria", "MEMORY", "CSV")
LOCK_TIMEOUT = 1205
NO_SUCH_TABLE = 1146
DEFINITION_CHANGED = 1412
SETTINGS = "sql_mode = '', time_zone = '+00:00', lock_wait_timeout = 1, wait_timeout = 2000000, sql_select_limit = 18446744073709551615"
OPTIONAL_SETTINGS = ("information_schema_stats_expiry", "idle_transaction_timeout", "idle_readonly_transaction_timeout")  # set to 0
COLUMNS = """SELECT column_name, data_type, is_nullable = 'YES', IFNULL(generation_expression, '') <> ''
FROM information_schema.columns WHERE table_schema = {} AND table_name = {} AND extra NOT LIKE '%VIRTUAL%' ORDER BY ordinal_position"""
KEYS = """SELECT constraint_name, column_name, referenced_table_schema, referenced_table_name, referenced_column_name
FROM information_schema.key_column_usage WHERE table_schema = {} AND table_name = {} ORDER BY ordinal_position"""
CASCADES = """SELECT 1 FROM information_schema.referential_constraints WHERE constraint_schema = {} AND table_name = {}
AND (update_rule NOT IN ('RESTRICT', 'NO ACTION') OR delete_rule NOT IN ('RESTRICT', 'NO ACTION'))"""


@dataclass
class Known:
    """What is known of a table as of the held snapshot.

    settled     writes that the server has counted, and that are certain to be in that snapshot or rolled back
    is_counted  the server counts all its writes; MySQL leaves out those of cascades
    copy        its rows, if its engine has no snapshots
    """

    stamp: Stamp
    columns: list[Column] = field(default_factory=list)
    ranges: list[Range] = field(default_factory=lambda: [Range()])
    settled: Writes | None = None
    is_counted: bool = False
    copy: Counter[tuple[Any, ...]] | None = None


class Snapshot(NamedTuple):
    """What the server reported around the start of a snapshot.

    started_at      its time before that, in Unix seconds
    activity        also from before, with `oldest_s`, the age of the oldest open transaction if it is known
    is_still        nothing commits after the snapshot for as long as the activity stays the same
    counted_before  the writes to each large table that it had counted before the snapshot, and `counted_after` those after it
    """

    started_at: int
    activity: Activity
    oldest_s: int | None
    is_still: bool
    stamps: dict[Name, Stamp]
    counted_before: dict[Name, Writes]
    counted_after: dict[Name, Writes]


class MysqlStore:
    """The `Store` for MySQL and MariaDB. Raises OSError if the server is unavailable, and StepError if it cannot be observed."""

    def __init__(self, server: queries.Server, images: Images | None = None) -> None:
        self.service = server.service
        self.server = server
        self._pymysql = queries.import_driver("mariadb")
        self.ledger = Ledger(images)
        self.unseen = self.ledger.unseen
        self.views = self.ledger.views
        self._usual = server.options.get("database", "")  # the database whose tables are named without it
        self._connections: list[Any] = []  # the first holds the old snapshot
        self._tables: dict[Name, Known] = {}
        self._since = 0  # no transaction that the old snapshot lacks can leave an earlier update time
        self._last: Activity | None = None  # before the old snapshot
        self._is_still = False  # nothing has committed since the old snapshot while the activity is the same
        try:
            self._open()
        except self._pymysql.Error as error:
            code, message = queries.describe_mysql_error(error)
            if code in queries.MYSQL_LOGIN:
                raise queries.build_login_error(server, server.options.get("user") or "root", LOGIN_REMEDY) from error
            if self.is_unavailable(error):
                raise ConnectionError(message) from error
            raise StepError(f"cannot read {self.service}: {message}", "it needs a login that may read the application's tables") from error

    def take_changes(self) -> list[RowChange]:
        """Return the committed net changes since the previous call. Raise OSError if the server is unavailable or a table stays locked."""
        with self.hold():
            return self.ledger.take()

    @contextlib.contextmanager
    def hold(self) -> Iterator[Any]:
        """Record the changes up to now, and yield the connection that has the snapshot. Errors of the driver become OSError."""
        with self.convert_errors():
            if not self._connections:
                self._open()
            elif not self._is_still or self._read_activity() != self._last:
                self._renew()
            yield self._connections[0]

    @contextlib.contextmanager
    def convert_errors(self) -> Iterator[None]:
        """Raise OSError for the driver's errors. The snapshot stays, unless a connection is lost."""
        try:
            yield
        except StepError as error:
            raise ConnectionError(str(error)) from error
        except self._pymysql.Error as error:
            code, message = queries.describe_mysql_error(error)
            if self._connections and not self._release():
                self.close()
                self.ledger.note_interruption()
            if code == LOCK_TIMEOUT:
                raise TimeoutError("a session holds an exclusive lock on a table that may have changed") from error
            raise ConnectionError(message or "the connection was lost") from error

    def list_threads(self) -> list[int]:
        """Return the server's ids of its connections."""
        return [each.thread_id() for each in self._connections]

    def list_stamps(self) -> dict[Name, Stamp]:
        """Return the tables as of the held snapshot."""
        return {name: known.stamp for name, known in self._tables.items()}

    def has_lock_waiter(self) -> bool:
        """Return True if a session waits for a lock on a row or a table, or for a named one."""
        with self.convert_errors():
            return bool(self._connections) and mysql_activity.has_lock_waiter(self._connections[1])

    def describe_table(self, table: str) -> Table:
        """Return the keys of a table that `take_changes` has named."""
        return self.ledger.tables.get(table, Table())

    def close(self) -> None:
        """Close the connections, which ends the snapshot."""
        while self._connections:
            with contextlib.suppress(self._pymysql.Error):
                self._connections.pop().close()

    def _open(self) -> None:
        self._tables = {}
        self._last = None
        try:
            for _ in range(2):
                self._connections.append(connection := queries.connect_mysql(self.server, "", STATEMENT_TIMEOUT_S, autocommit=True))
                optional = fetch(connection, f"SHOW VARIABLES WHERE variable_name IN {OPTIONAL_SETTINGS}")
                connection.query(f"SET SESSION {SETTINGS}" + "".join(f", {name} = 0" for name, _ in optional))
                connection.query("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            if mysql_activity.is_replica(connection):
                raise StepError(f"cannot observe {self.service}, which is a replica", "its changes are those of its primary")
            self.is_mariadb = "MariaDB" in connection.get_server_info()
            query = f"SELECT schema_name FROM information_schema.schemata WHERE schema_name NOT IN {mysql_activity.SYSTEM_DATABASES}"
            if not self._usual and len(databases := fetch(connection, query)) == 1:
                self._usual = databases[0][0]
            self._tables = {name: Known(stamp) for name, stamp in mysql_activity.read_stamps(connection).items()}
            self._renew()
        except BaseException:
            self.close()
            raise

    def is_unavailable(self, error: Exception) -> bool:
        """Return True if an error of the driver may pass."""
        is_broken = isinstance(error, self._pymysql.InterfaceError | self._pymysql.InternalError)
        return is_broken or queries.describe_mysql_error(error)[0] in queries.MYSQL_UNAVAILABLE

    def _release(self) -> bool:
        """Release every lock after an error. Return whether the old snapshot is still held."""
        try:
            self._connections[1].query("ROLLBACK")
            self._connections[0].query("ROLLBACK TO SAVEPOINT unlocked")
        except self._pymysql.Error:
            return False
        return True

    def _read_activity(self) -> Activity:
        """Return the activity without the age of transactions, so that it is equal while nothing is written."""
        activity = mysql_activity.read_activity(self._connections[1], self.list_threads())
        self._oldest_s = activity.oldest_s
        return activity._replace(oldest_s=None)

    def _renew(self) -> None:
        """Record how a new snapshot differs, and hold it instead of the old one. After an error, nothing has been recorded."""
        old, new = self._connections
        snapshot = self._begin_snapshot(new)
        if not self._last or snapshot.activity.views != self._last.views:
            self.views.update(name.lower() for (name,) in fetch(new, mysql_activity.VIEWS))
        tables, comparisons = self._compare_tables(snapshot)
        new.query("ROLLBACK TO SAVEPOINT unlocked")
        old.query("ROLLBACK")
        for name in self._tables.keys() - tables.keys():
            self.ledger.miss(self._name_table(name), DROPPED, name)
        for name, comparison in comparisons.items():
            self.ledger.add(self._name_table(name), comparison.removed, comparison.added, name)
        # Where the start of open transactions matters and is unknown, every table written since the first snapshot stays suspect.
        if snapshot.oldest_s is not None or not self.is_mariadb or not self._last:
            self._since = snapshot.started_at - (snapshot.oldest_s or 0) - CLOCK_SLACK_S
        self._connections = [new, old]
        self._tables = tables
        self._last = snapshot.activity
        self._is_still = snapshot.is_still and all(known.copy is None for known in tables.values())

    def _begin_snapshot(self, connection: Any) -> Snapshot:
        """Start a snapshot on the spare connection."""
        large = [name for name, known in self._tables.items() if known.stamp.rows > RANGE_ROWS]
        # The order matters. With no writer left after counting, the new snapshot has all that was counted.
        started_at = int(fetch(connection, "SELECT UNIX_TIMESTAMP()")[0][0])
        counted_before = mysql_activity.count_writes(connection, large)
        activity = self._read_activity()
        oldest_s = self._oldest_s
        connection.query("START TRANSACTION WITH CONSISTENT SNAPSHOT")
        connection.query("SAVEPOINT unlocked")
        is_still = self._read_activity() == activity and activity.position and (activity.writers is not None or activity == self._last)
        stamps = mysql_activity.read_stamps(connection)
        counted_after = mysql_activity.count_writes(connection, large)
        return Snapshot(started_at, activity, oldest_s, bool(is_still), stamps, counted_before, counted_after)

    def _compare_tables(self, snapshot: Snapshot) -> tuple[dict[Name, Known], dict[Name, Comparison]]:
        """Return what is known of each table as of a new snapshot, and how those differ that may have changed."""
        was_truncated = not self._last or snapshot.activity.truncates != self._last.truncates
        tables = {}
        comparisons = {}
        for name, stamp in snapshot.stamps.items():
            known = replace(self._tables.get(name) or Known(stamp))  # a copy, since the old one must still hold after an error
            if comparison := self._compare_table(name, known, stamp, snapshot.counted_after.get(name), was_truncated):
                comparisons[name] = comparison
            known.stamp = stamp
            if snapshot.activity.writers == frozenset():
                known.settled = snapshot.counted_before.get(name)
            tables[name] = known
        return tables, comparisons

    def _compare_table(self, name: Name, known: Known, stamp: Stamp, counted: Writes | None, was_truncated: bool) -> Comparison | None:
        """Return how a table differs, if it may. Update `known`, and report what cannot be read."""
        title = self._name_table(name)
        if stamp.engine == "InnoDB":
            if not self._may_have_changed(name, known, stamp, was_truncated):
                return None
        elif stamp.engine not in COPIED_ENGINES:
            self.unseen.setdefault(title, f"its storage engine, {stamp.engine or 'which is unknown'}, is not read")
            return None
        elif known.copy is None and title in self.unseen:  # it could not be copied before
            self.ledger.doubt(name)
            return None
        try:
            self._read_definition(name, known, stamp)
            if stamp.engine != "InnoDB":
                return self._compare_copy(name, known)
            if known.stamp.engine != "InnoDB":
                raise Missed(REWRITTEN)
            return self._compare_snapshots(name, known, counted, _is_restamped(known.stamp, stamp))
        except Missed as missed:
            reason = str(missed)
        except self._pymysql.Error as error:
            if self.is_unavailable(error):
                raise
            code, message = queries.describe_mysql_error(error)
            reason = {DEFINITION_CHANGED: REWRITTEN, NO_SUCH_TABLE: DROPPED}.get(code, f"it cannot be read: {message}")
        finally:
            for connection in self._connections if self._last else self._connections[1:]:
                connection.query("ROLLBACK TO SAVEPOINT unlocked")
        self.ledger.miss(title, reason, name)
        known.ranges = [Range()]
        known.settled = None
        known.copy = None
        return None

    def _may_have_changed(self, name: Name, known: Known, stamp: Stamp, was_truncated: bool) -> bool:
        """Return True if an InnoDB table may differ between the two snapshots."""
        if not self._last:
            return False  # there is no old snapshot yet
        if name not in self._tables or _is_restamped(known.stamp, stamp):
            return True
        if was_truncated and not stamp.rows:
            return True  # a rebuild or TRUNCATE clears the update time, which may have been unset before
        return max(stamp.updated or -1, stamp.created or -1) >= self._since

    def _compare_copy(self, name: Name, known: Known) -> Comparison | None:
        comparison = self._start_comparison(None, name, known)
        copy = known.copy
        known.copy = comparison.compare_with_copy(copy or Counter())
        if copy is None and name in self._tables:  # the first copy, or its columns or engine have changed
            if self._last:
                self.ledger.miss(self._name_table(name), REWRITTEN, name)
            return None
        return comparison

    def _compare_snapshots(self, name: Name, known: Known, counted: Writes | None, is_restamped: bool) -> Comparison:
        settled = known.settled
        unexplained = None
        if settled and counted and counted.operations and known.is_counted:
            unexplained = Writes(counted.operations - settled.operations, counted.growth - settled.growth)
            if is_restamped and not unexplained.operations:  # the totals were reset
                unexplained = None
        comparison = self._start_comparison(self._connections[0], name, known)
        try:
            known.ranges = comparison.search(known.ranges, unexplained)
        except self._pymysql.Error as error:
            if name in self._tables or queries.describe_mysql_error(error)[0] != DEFINITION_CHANGED:
                raise
            comparison = self._start_comparison(None, name, known)  # it is younger than the old snapshot
            known.ranges = comparison.search(known.ranges, None)
        known.settled = settled and Writes(settled.operations + comparison.found.operations, settled.growth + comparison.found.growth)
        return comparison

    def _start_comparison(self, old: Any, name: Name, known: Known) -> Comparison:
        key = self.ledger.tables[self._name_table(name)].key
        return Comparison(old, self._connections[1], ".".join(map(quote, name)), known.columns, key, bool(self.ledger.images))

    def _read_definition(self, name: Name, known: Known, stamp: Stamp) -> None:
        """Read a table's columns. If it is defined differently now, read its keys too, and forget its checksums."""
        columns = [Column(column, kind, *map(bool, flags)) for column, kind, *flags in self._ask_about(COLUMNS, name)]
        if columns == known.columns and stamp.created == known.stamp.created:
            return
        if known.columns and columns != known.columns:
            self.ledger.doubt(name)
        keys = self._ask_about(KEYS, name)
        references = {
            column: self._name_table((database, table))
            for _, column, database, table, other in keys
            if table and ("PRIMARY", other) in [row[:2] for row in self._ask_about(KEYS, (database, table))]
        }
        stored = [column.name for column in columns]  # a system-versioned table has a hidden column in its key
        key = tuple(row[1] for row in keys if row[0] == "PRIMARY" and row[1] in stored)
        self.ledger.tables[self._name_table(name)] = Table(key, references)
        known.copy = known.copy if columns == known.columns and stamp.engine != "InnoDB" else None
        known.is_counted = self.is_mariadb or not self._ask_about(CASCADES, name)
        known.columns = columns
        known.ranges = [Range()]

    def _ask_about(self, query: str, name: Name) -> list[tuple[Any, ...]]:
        connection = self._connections[1]
        return list(fetch(connection, query.format(*map(connection.escape, name))))

    def _name_table(self, name: Name) -> str:
        return name[1] if name[0] == self._usual else ".".join(name)


def _is_restamped(old: Stamp, new: Stamp) -> bool:
    """Return True if a table's stamp has changed. The number of rows is an estimate, so it only counts whether there are any."""
    return old._replace(rows=bool(old.rows)) != new._replace(rows=bool(new.rows))
