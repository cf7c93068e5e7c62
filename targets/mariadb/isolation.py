"""The part of the isolation table for MariaDB and MySQL: their sessions, and what their manuals promise.

An application's user may not read InnoDB's lock tables, and reading them slows a busy server. So the server itself reports each wait: with
a lock wait timeout of one second, error 1205 proves that a statement is blocked. It undoes only that statement, which is sent again at once
and goes on waiting. Sessions otherwise keep the server's defaults, since those are what an application gets.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.isolation import Level
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.mariadb import tables, topology
from splitbrain.targets.mariadb.client import SQL_MODE
from splitbrain.targets.mariadb.group import read_member
from splitbrain.targets.mariadb.promises import CONSISTENT_READ_URL, ISOLATION_LEVELS_URL, MARIADB_URL
from splitbrain.targets.mariadb.variables import is_on, normalize, read_session_variables
from splitbrain.targets.sql.client import Connection, schema_name
from splitbrain.targets.sql.isolation.adapter import TABLE, Profile
from splitbrain.targets.sql.isolation.anomalies import COMMITTED_READS, ROW_LOCKS, SERIAL_ORDER, SNAPSHOT_READS, SNAPSHOT_WRITES
from splitbrain.targets.sql.objects import Rows

SESSION_SETTINGS = ("innodb_snapshot_isolation", "wsrep_sync_wait", "group_replication_consistency")  # options that change the table
LOCK_WAIT_TIMEOUT = "1205"
# Both manuals have these sentences.
DIRTY_QUOTE = "such reads are not consistent. [...] Otherwise, this isolation level works like READ COMMITTED."
FRESH_SNAPSHOT_QUOTE = "Each consistent read, even within the same transaction, sets and reads its own fresh snapshot."
ONE_SNAPSHOT_QUOTE = "consistent reads within the same transaction read the snapshot established by the first"
SHARED_LOCKS_QUOTE = "This level is like REPEATABLE READ, but InnoDB implicitly converts all plain SELECT statements to SELECT ... "
MYSQL_LEVELS = (
    Level("read-uncommitted", DIRTY_QUOTE, ISOLATION_LEVELS_URL, ROW_LOCKS),
    Level("read-committed", FRESH_SNAPSHOT_QUOTE, ISOLATION_LEVELS_URL, COMMITTED_READS),
    Level(
        "repeatable-read",
        f"{ONE_SNAPSHOT_QUOTE} such read [...] The snapshot of the database state applies to SELECT statements within a transaction, not "
        "necessarily to DML statements.",
        CONSISTENT_READ_URL,
        SNAPSHOT_READS,
    ),
    Level("serializable", f"{SHARED_LOCKS_QUOTE}FOR SHARE", ISOLATION_LEVELS_URL, SERIAL_ORDER),
)
MARIADB_LEVELS = (
    Level("read-uncommitted", DIRTY_QUOTE, f"{MARIADB_URL}#read-uncommitted", ROW_LOCKS),
    Level("read-committed", FRESH_SNAPSHOT_QUOTE, f"{MARIADB_URL}#read-committed", COMMITTED_READS),
    Level(
        "repeatable-read",
        f"{ONE_SNAPSHOT_QUOTE} read. [...] UPDATE, and DELETE statements read the latest committed version of rows.",
        f"{MARIADB_URL}#traditional-locking-behavior",
        SNAPSHOT_READS,
    ),
    Level("serializable", f"{SHARED_LOCKS_QUOTE}LOCK IN SHARE MODE", f"{MARIADB_URL}#serializable", SERIAL_ORDER),
)
MARIADB_SNAPSHOT_LEVEL = Level(
    "repeatable-read",
    f"{ONE_SNAPSHOT_QUOTE} read. [...] an attempt to acquire a lock on a record that does not exist in the current read view raises an "
    "error and rolls the transaction back.",
    f"{MARIADB_URL}#innodb_snapshot_isolation",
    SNAPSHOT_WRITES,
)
SEVERAL_WRITERS_NOTE = "Every member accepts writes, but locks hold on one only: sessions on different members are less isolated than this."


class InnodbSession:
    """A session that counts the lock wait timeouts of its statements, and sends these again."""

    def __init__(self, connection: Connection, timeouts_roll_back: bool) -> None:
        self.broken, self.close = False, connection.close
        self._connection, self._timeouts_roll_back, self._timed_out = connection, timeouts_roll_back, False

    async def ask(self, statement: str, *values: Any) -> Rows:
        """Execute a statement and return its rows."""
        self._timed_out = False
        while True:
            try:
                return await self._connection.ask(statement, *values)
            except Definite as error:
                if not str(error).startswith(LOCK_WAIT_TIMEOUT):
                    raise
                if self._timeouts_roll_back:
                    raise Definite("a statement waited for a lock, and with innodb_rollback_on_timeout it cannot be resumed") from error
                self._timed_out = True

    async def is_blocked(self, observer: Connection) -> bool:
        """Return whether the statement's wait for a lock has timed out since the previous call."""
        timed_out, self._timed_out = self._timed_out, False
        return timed_out


class InnodbAdapter:
    """The `Adapter` of MariaDB and MySQL. `settings` are the session variables that the user chose."""

    CONFLICTS: ClassVar[tuple[str, ...]] = ("1213", "1020")  # deadlock; the row changed after the snapshot
    UNSUPPORTED: ClassVar[tuple[str, ...]] = (
        "1235",
        "3098",  # SERIALIZABLE in a group with several primaries
        "1665",  # the two lowest levels with binlog_format=STATEMENT
    )
    NO_TABLE: ClassVar[tuple[str, ...]] = ("1146", "1049")
    CREATE_SQL: ClassVar[str] = "create table {t} (id int primary key, value int not null) engine=InnoDB"

    def __init__(self, settings: Mapping[str, Any]) -> None:
        self._settings = settings

    async def connect(self, access: Access) -> Connection:
        """Open a connection with the user's settings. After a COMMIT no new transaction may begin by itself."""
        connection = await topology.new_connection(access).open()
        try:
            for name, value in {"completion_type": "NO_CHAIN", "wait_timeout": 60, "sql_mode": SQL_MODE, **self._settings}.items():
                await connection.ask(f"set session {name} = %s", value)
            # Replication filters go by the current database (tables.py). The run's own one may not exist yet.
            with contextlib.nullcontext() if access.options["database"] else contextlib.suppress(Definite):
                await connection.ask(f"use {tables.quote(access.options['database'] or schema_name(access.site.run_id))}")
        except BaseException:
            await connection.close()
            raise
        return connection

    async def open_session(self, access: Access, name: str) -> InnodbSession:
        """Open the session A or B."""
        connection = await self.connect(access)
        try:
            await connection.ask("set session innodb_lock_wait_timeout = 1")
            return InnodbSession(connection, is_on((await connection.ask("select @@global.innodb_rollback_on_timeout"))[0][0]))
        except BaseException:
            await connection.close()
            raise

    async def read_profile(self, connection: Any) -> Profile:
        """Read the product, the default level, and the settings that the promises depend on."""
        names = ["version", "transaction_isolation", "tx_isolation", "wsrep_on", *SESSION_SETTINGS]
        found = await read_session_variables(connection, *names)
        member, in_galera = await read_member(connection), is_on(found.get("wsrep_on"))
        has_snapshots = is_on(found.get("innodb_snapshot_isolation"))
        levels = list(MARIADB_LEVELS if connection.is_mariadb else MYSQL_LEVELS)
        if has_snapshots:
            levels = [MARIADB_SNAPSHOT_LEVEL if level.name == MARIADB_SNAPSHOT_LEVEL.name else level for level in levels]
        applies = {"innodb_snapshot_isolation": True, "wsrep_sync_wait": in_galera, "group_replication_consistency": member is not None}
        notes = [f"The sessions had {name}={found[name]}." for name in SESSION_SETTINGS if applies[name] and name in found]
        if in_galera or (member is not None and not member.single_primary):
            notes.append(SEVERAL_WRITERS_NOTE)
        system = f"{'MariaDB' if connection.is_mariadb else 'MySQL'} {found['version'].split('-')[0]}"
        return Profile(system, normalize(found.get("transaction_isolation") or found["tx_isolation"]).lower(), levels, notes)

    async def create_table(self, connection: Connection, access: Access) -> str:
        """Create the table, in a database of the run's own unless the option `database` names one."""
        run_name = schema_name(access.site.run_id)
        database, prefix = tables.locate(run_name, access.options["database"])
        table = (prefix or f"{database}.") + TABLE  # a replica's session may begin before it has the run's own database
        for statement in (*tables.list_schema(run_name, access.options["database"], {}), self.CREATE_SQL.format(t=table)):
            await connection.ask(statement)
        return table

    def format_begin(self, level: str) -> list[str]:
        """Return the statements that begin a transaction at a level."""
        return [f"set session transaction isolation level {level}", "begin"]
