"""Reads what changes in all databases of a PostgreSQL server, by holding a snapshot of each and following the write-ahead log.

A held snapshot blocks no read or write, but CREATE INDEX CONCURRENTLY waits for it, vacuum keeps what it can see, and DROP DATABASE waits
for its connection. A thread therefore renews the snapshots, or leaves a database, as soon as somebody waits, and keeps the changes.
"""

from __future__ import annotations

import contextlib
import os
import socket
import threading
import time
from collections.abc import Iterator

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.apps.scenarios.stores.ledger import LOGIN_REMEDY, Images, Ledger
from splitbrain.harness.apps.scenarios.stores.postgres_database import STATEMENT_TIMEOUT_S, Database, Snapshot
from splitbrain.harness.apps.scenarios.stores.postgres_wal import Unreadable, WalReader
from splitbrain.harness.steps.templates import StepError

WATCH_INTERVAL_S = 0.2
MAX_SNAPSHOT_AGE_S = 5.0
MAX_WAL_DELAY_S = 0.7  # an asynchronous commit is written within three times wal_writer_delay
CONNECTION_SHARE = 0.25  # of max_connections
ABOUT = """SELECT current_setting('max_connections')::int, current_setting('is_superuser')::bool, oid
FROM pg_database WHERE datname = current_database()"""
DATABASES = """SELECT oid, datname::text, has_database_privilege(oid, 'CONNECT') FROM pg_database
WHERE datallowconn AND datconnlimit <> -2 AND (NOT datistemplate OR datname = current_database()) ORDER BY oid"""
# Dropping, renaming, moving or copying a database locks it, and then waits up to five seconds for its sessions to end.
WAITS = """WITH locks AS (SELECT * FROM pg_locks) SELECT
  ARRAY(SELECT objid FROM locks WHERE classid = 'pg_database'::regclass AND mode IN ('ShareLock', 'AccessExclusiveLock')),
  EXISTS (SELECT FROM locks waiter JOIN locks holder USING (virtualxid) WHERE NOT waiter.granted AND holder.pid = ANY (%s))"""


class PostgresStore:
    """The `Store` for PostgreSQL 10 and newer. Raises OSError if the server is unavailable, and StepError if it cannot be observed."""

    def __init__(self, server: queries.Server, images: Images | None = None) -> None:
        self.service = server.service
        self.server = server
        self._psycopg = queries.import_driver("postgres")
        self.ledger = Ledger(images)
        self.unseen = self.ledger.unseen
        self.views = self.ledger.views
        self._user = server.options.get("user") or "postgres"
        self._usual = server.options.get("database") or self._user  # the database whose tables are named without it
        self._databases: dict[int, Database] = {}
        self._wal: WalReader | None = None
        self._max_databases = 1
        self._scan_s = 0.0
        self._renewed = time.monotonic()
        self._lock = threading.Lock()
        self._closed = threading.Event()
        try:
            self._open()
        except self._psycopg.Error as error:
            message = queries.describe_postgres_error(error)
            if queries.POSTGRES_LOGIN.search(str(error)):
                raise queries.build_login_error(server, self._user, LOGIN_REMEDY) from error
            if isinstance(error, self._psycopg.OperationalError) and not message.endswith("does not exist"):
                raise ConnectionError(message) from error
            hint = "it needs PostgreSQL 10 or newer, and a login that may read the database in POSTGRES_DB"
            raise StepError(f"cannot read {self.service}: {message}", hint) from error
        threading.Thread(target=self._watch, name=f"watch {self.service}", daemon=True).start()

    def take_changes(self) -> list[RowChange]:
        """Return the committed net changes since the previous call. Raise OSError if the server is unavailable or a table stays locked."""
        with self.hold():
            return self.ledger.take()

    @contextlib.contextmanager
    def hold(self, limit_s: float = 2 * STATEMENT_TIMEOUT_S) -> Iterator[list[Database]]:
        """Record the changes up to now, and keep the snapshots until the block ends. Errors of the driver in it become OSError."""
        with self.hold_still(limit_s):
            (now,) = self._any.spare.execute("SELECT txid_current_snapshot()::text").fetchone()
            if any(database.snapshot.text != now for database in self._databases.values()):  # some transaction has ended
                try:
                    self._renew()
                except self._psycopg.ProgrammingError:  # DDL came between reading the catalog and the rows
                    self._renew()
            yield list(self._databases.values())

    @contextlib.contextmanager
    def hold_still(self, limit_s: float = 2 * STATEMENT_TIMEOUT_S) -> Iterator[list[Database]]:
        """Do the same as `hold`, without looking for changes."""
        with self._limit_time(limit_s), self._lock, self._convert_errors():
            if not self._databases:
                self._reopen()
            yield list(self._databases.values())

    def has_lock_waiter(self) -> bool:
        """Return True if a session waits for a lock on a row or a table, or for an advisory one."""
        with self.hold_still():
            return bool(self._any.spare.execute("SELECT FROM pg_locks WHERE NOT granted LIMIT 1").rowcount)

    def describe_table(self, table: str) -> Table:
        """Return the keys of a table that `take_changes` has named."""
        return self.ledger.tables.get(table, Table())

    def close(self) -> None:
        """Close the connections, which ends the snapshots."""
        self._closed.set()
        with self._limit_time(queries.TIMEOUT_S), self._lock:
            self._disconnect()

    @property
    def _any(self) -> Database:
        return next(iter(self._databases.values()))

    def _open(self) -> None:
        try:
            first = self._databases[0] = Database(self.server, self._usual, "", self.ledger)
        except self._psycopg.errors.ObjectNotInPrerequisiteState as error:  # a standby has no insert position
            raise StepError(f"cannot observe {self.service}, which is a replica", "its changes are those of its primary") from error
        try:
            max_connections, reads_files, oid = first.spare.execute(ABOUT).fetchone()
            self._databases = {oid: first}
            self._max_databases = int(max_connections * CONNECTION_SHARE / 2)
            self._wal = WalReader(first.spare, first.snapshot.position, first.snapshot.next_xid) if reads_files else None
            self._open_others(is_late=False)
        except BaseException:
            self._disconnect()
            raise

    def _reopen(self) -> None:
        if self._closed.is_set():
            raise ConnectionError("the connection is closed")
        try:
            self._open()
        except StepError as error:
            raise ConnectionError(str(error)) from error

    def _open_others(self, is_late: bool) -> None:
        for oid, name, is_allowed in self._any.spare.execute(DATABASES).fetchall():
            if oid in self._databases:
                continue
            if not is_allowed:
                self.unseen.setdefault(name, f"{self._user} may not connect to this database")
            elif len(self._databases) >= self._max_databases:
                self.unseen.setdefault(name, f"only {len(self._databases)} databases are read, to leave connections for the application")
            else:
                try:
                    database = self._databases[oid] = Database(self.server, name, "" if name == self._usual else f"{name}.", self.ledger)
                except self._psycopg.Error as error:
                    self.unseen.setdefault(name, f"this database cannot be read: {queries.describe_postgres_error(error)}")
                    continue
                if is_late and database.catalog.relations:
                    self.unseen.setdefault(name, "this database already had tables when it was first read")
                if is_late and self._wal:  # the writes of its open transactions have been read and discarded
                    self._wal.horizon = database.snapshot.next_xid

    def _disconnect(self) -> None:
        databases = self._databases
        self._databases = {}
        for database in databases.values():
            database.close()

    def _renew(self) -> None:
        """Replace the snapshot of each database, and record the differences."""
        self._renewed = time.monotonic()
        with contextlib.ExitStack() as stack:
            snapshots = {}
            for database in self._databases.values():
                stack.callback(database.end)
                snapshots[database] = database.begin()
            if self._wal:
                self._follow_wal(self._wal, snapshots)
            started = time.monotonic()
            scanned = False
            for database, new in snapshots.items():
                scan = not self._wal or next(new.list_ended(database.snapshot), self._wal.horizon) < self._wal.horizon
                database.advance(new, scan)
                scanned |= scan
            if scanned:
                self._scan_s = time.monotonic() - started
        self._open_others(is_late=True)

    def _follow_wal(self, wal: WalReader, snapshots: dict[Database, Snapshot]) -> None:
        """Give each database the pages written by all that its new snapshot sees, or else move the horizon, which causes a scan."""
        connection = self._any.spare
        latest = list(snapshots.values())[-1]
        oldest = min((database.snapshot for database in snapshots), key=lambda snapshot: snapshot.position)
        deadline = time.monotonic() + min(self._scan_s, MAX_WAL_DELAY_S)  # wait no longer than a scan would take
        wal.committed = {xid for xid in wal.committed if xid >= oldest.xmin}
        with contextlib.suppress(Unreadable):
            while True:
                for write in wal.read_writes(connection, latest.xmax):
                    if database := self._databases.get(write.database):
                        database.pages.setdefault((write.xid, write.filenode), set()).add(write.page)
                if wal.position >= latest.position:
                    return
                # The end of the log is still in memory. That matters only if it holds a commit, as with synchronous_commit = off.
                ended = {xid for database, new in snapshots.items() for xid in new.list_ended(database.snapshot) if xid >= wal.horizon}
                query = "SELECT FROM unnest(%s::int8[]) xid WHERE txid_status(xid) = 'committed' LIMIT 1"
                if not (unread := ended - wal.committed) or not connection.execute(query, [list(unread)]).rowcount:
                    return
                if time.monotonic() >= deadline:
                    break
                time.sleep(0.01)
        wal.restart(latest.position, latest.next_xid)

    def _watch(self) -> None:
        while not self._closed.wait(WATCH_INTERVAL_S):
            with self._lock, contextlib.suppress(OSError), self._convert_errors():  # an error that lasts is raised by take_changes
                if not self._databases:
                    continue
                pids = [database.connections[0].info.backend_pid for database in self._databases.values()]
                wanted, is_awaited = self._any.spare.execute(WAITS, [pids]).fetchone()
                for oid in self._databases.keys() & wanted:
                    database = self._databases.pop(oid)
                    database.close()
                    for relation in database.catalog.relations.values():
                        self.ledger.doubt((database.name, relation.sql))
                    if database.catalog.relations:
                        self.unseen.setdefault(database.name, "this database was not read while it was dropped, renamed or copied")
                if self._databases and not wanted and (is_awaited or time.monotonic() > self._renewed + MAX_SNAPSHOT_AGE_S):
                    self._renew()

    @contextlib.contextmanager
    def _convert_errors(self) -> Iterator[None]:
        """Raise OSError for the driver's errors. The snapshots stay, unless a connection is lost."""
        try:
            yield
        except self._psycopg.Error as error:
            if any(connection.closed for database in self._databases.values() for connection in database.connections):
                self._disconnect()
                self.ledger.note_interruption()
            if isinstance(error, self._psycopg.errors.LockNotAvailable):
                raise TimeoutError("a transaction holds an exclusive lock on a table that may have changed") from error
            raise ConnectionError(queries.describe_postgres_error(error)) from error

    @contextlib.contextmanager
    def _limit_time(self, seconds: float) -> Iterator[None]:
        """Break the connections after a time, since the driver would wait for a frozen server forever."""

        def break_connections() -> None:
            for connection in [each for database in list(self._databases.values()) for each in database.connections]:
                with contextlib.suppress(OSError, self._psycopg.Error), socket.socket(fileno=os.dup(connection.fileno())) as duplicate:
                    duplicate.shutdown(socket.SHUT_RDWR)

        timer = threading.Timer(seconds, break_connections)
        timer.daemon = True
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
