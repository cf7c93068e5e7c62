"""PostgreSQL's part of the isolation table: its sessions, and what its manual promises.

Every user may call pg_blocking_pids(), which says whether a session waits for a lock. Behind a pooler a session has no fixed process, and
asking for its process id would take the transaction's snapshot too early. So each transaction labels itself with SET LOCAL, which does not.
"""

from __future__ import annotations

from typing import Any, ClassVar

from splitbrain.harness.core.protocols.isolation import Level
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.postgres.promises import ISOLATION_LEVELS_URL
from splitbrain.targets.postgres.tables import choose_prefix, create_tables, place_tables
from splitbrain.targets.postgres.topology import new_connection
from splitbrain.targets.sql.client import Connection, schema_name
from splitbrain.targets.sql.isolation.adapter import TABLE, Profile
from splitbrain.targets.sql.isolation.anomalies import COMMITTED_READS, SERIAL_ORDER, SNAPSHOT_WRITES
from splitbrain.targets.sql.objects import Rows

LEVELS = (
    Level("read-uncommitted", "PostgreSQL's Read Uncommitted mode behaves like Read Committed.", ISOLATION_LEVELS_URL, COMMITTED_READS),
    Level(
        "read-committed",
        "a SELECT query [...] sees only data committed before the query began [...] the would-be updater will wait for the first "
        "updating transaction to commit or roll back",
        f"{ISOLATION_LEVELS_URL}#XACT-READ-COMMITTED",
        COMMITTED_READS,
    ),
    Level(
        "repeatable-read",
        "only sees data committed before the transaction began [...] a repeatable read transaction cannot modify or lock rows changed "
        "by other transactions after the repeatable read transaction began.",
        f"{ISOLATION_LEVELS_URL}#XACT-REPEATABLE-READ",
        SNAPSHOT_WRITES,
    ),
    Level(
        "serializable",
        "This level emulates serial transaction execution for all committed transactions",
        f"{ISOLATION_LEVELS_URL}#XACT-SERIALIZABLE",
        SERIAL_ORDER,
    ),
)
# The timeouts of the user's role must not end a wait that the test causes. They still end it if the test hangs.
LABEL_SQL = """set local application_name = '{}'; set local lock_timeout = '30s'; set local statement_timeout = '30s';
set local idle_in_transaction_session_timeout = '30s'"""
BLOCKED_SQL = """select 1 from pg_stat_activity waiting, pg_stat_activity holding
where waiting.application_name = %s and holding.application_name = %s
and case when waiting.application_name = %s then holding.pid = any(pg_blocking_pids(waiting.pid)) end"""


class PostgresSession:
    """A session whose transactions carry a label, by which the observer finds them."""

    def __init__(self, connection: Connection, label: str, other_label: str) -> None:
        self.broken, self.close = False, connection.close
        self._connection, self._label, self._other_label = connection, label, other_label

    async def ask(self, statement: str, *values: Any) -> Rows:
        """Execute a statement and return its rows."""
        rows = await self._connection.ask(statement, *values)
        if statement.startswith("begin"):
            await self._connection.ask(LABEL_SQL.format(self._label))
        return rows

    async def is_blocked(self, observer: Connection) -> bool:
        """Return whether the session waits for a lock of the other one."""
        return bool(await observer.ask(BLOCKED_SQL, self._label, self._other_label, self._label))


class PostgresAdapter:
    """The `Adapter` of PostgreSQL."""

    CONFLICTS: ClassVar[tuple[str, ...]] = ("40001", "40P01")  # serialization failure, deadlock
    UNSUPPORTED: ClassVar[tuple[str, ...]] = ("0A000",)  # such as SERIALIZABLE on a standby
    NO_TABLE: ClassVar[tuple[str, ...]] = ("42P01", "3F000")
    CREATE_SQL: ClassVar[str] = "create table {t} (id int primary key, value int not null)"

    async def connect(self, access: Access) -> Connection:
        """Open a connection."""
        return await new_connection(access).open()

    async def open_session(self, access: Access, name: str) -> PostgresSession:
        """Open the session A or B."""
        run_name = schema_name(access.site.run_id)
        return PostgresSession(await self.connect(access), f"{run_name}_{name}", f"{run_name}_{'B' if name == 'A' else 'A'}")

    async def read_profile(self, connection: Connection) -> Profile:
        """Read the version and the default level. No promise depends on a setting."""
        query = "select current_setting('server_version'), current_setting('default_transaction_isolation')"
        ((version, default),) = await connection.ask(query)
        return Profile(f"PostgreSQL {version.split()[0]}", default.replace(" ", "-"), LEVELS)

    async def create_table(self, connection: Connection, access: Access) -> str:
        """Create the table, in the run's schema if the user may create one, or else with the run's prefix."""
        run_name = schema_name(access.site.run_id)
        prefix = await choose_prefix(connection, run_name)
        statements = place_tables(run_name, prefix, [self.CREATE_SQL.format(t=prefix + TABLE)], access.options["unlogged"])
        await create_tables(connection, run_name, prefix, statements)
        return prefix + TABLE

    def format_begin(self, level: str) -> list[str]:
        """Return the statement that begins a transaction at a level."""
        return [f"begin isolation level {level}"]
