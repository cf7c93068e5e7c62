"""The client for PostgreSQL: the statements and session setup in which it differs from other SQL databases.

Consumers of a queue take turns through an advisory lock, and take their snapshot only once they hold it. Row locks are not enough: a
statement that waits for them finds nothing if others take every row of its snapshot, although newer rows exist. With SKIP LOCKED, a row
that a consumer gives back, because its server was killed, would come out after later ones.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.protocols.capabilities import Ext
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.targets.postgres.connection import PostgresConnection
from splitbrain.targets.postgres.dialect import DIALECT
from splitbrain.targets.postgres.tables import ADVISORY_LOCK_ID, choose_prefix, create_tables, list_schema
from splitbrain.targets.postgres.topology import find_primaries, is_known_standby, new_connection
from splitbrain.targets.sql.client import Connection, SqlClient, schema_name
from splitbrain.targets.sql.objects import ORDERS, Rows
from splitbrain.targets.sql.statements import Dialect

TAKE_FIRST_SQL = "delete from queued where id = (select id from queued where name = %s order by {} limit 1) returning value"
TAKE_ALL_SQL = "with taken as (delete from queued where name = %s returning *) select value from taken order by id"
ACQUIRE_LOCK_SQL = """insert into locks as l values (%s, 1, true)
on conflict (name) do update set token = l.token + 1, held = true where not l.held returning token"""
NEXT_ID_SQL = "select nextval('{}ids')"

LOCK_TIMEOUT_MS = 150
CLIENT_COUNTER = itertools.count()  # with commit=mixed, every second client commits asynchronously


class PostgresClient(SqlClient):
    """A client of one process, which belongs to one node."""

    PUT: ClassVar[str] = "insert into things (name, {0}) values (%s, %s) on conflict (name) do update set {0} = excluded.{0}"
    APPEND: ClassVar[str] = """insert into things as t (name, items) values (%s, %s)
on conflict (name) do update set items = concat_ws(',', t.items, excluded.items)"""
    ADD_TO: ClassVar[str] = """insert into things as t (name, value) values (%s, %s)
on conflict (name) do update set value = (t.value::bigint + excluded.value::bigint)::text returning value"""
    READ_ONLY: ClassVar[tuple[str, ...]] = ("25",)  # the SQLSTATE class of a write on a standby
    IS_READ_ONLY: ClassVar[str] = "select current_setting('transaction_read_only') = 'on'"
    DIALECT: ClassVar[Dialect] = DIALECT
    OWN_WRITES: ClassVar[Sequence[str]] = (*map(TAKE_FIRST_SQL.format, ORDERS), TAKE_ALL_SQL, ACQUIRE_LOCK_SQL)
    UPDATE_SUFFIX: ClassVar[str] = " returning 1"
    INSERT_SUFFIX: ClassVar[str] = " on conflict do nothing returning 1"

    def __init__(self, access: Access) -> None:
        super().__init__(access)
        self._async_commit = access is not None and access.options.get("commit") == "mixed" and next(CLIENT_COUNTER) % 2 == 1

    async def connect(self, access: Access) -> PostgresConnection:
        """Open a connection, and set its timeouts and commit mode."""
        connection = await new_connection(access).open()
        timeout_ms = round(800 * access.timeout_s)  # the server gives up before the client does, so that more outcomes are known
        settings: dict[str, object] = {"statement_timeout": timeout_ms, "idle_in_transaction_session_timeout": 2 * timeout_ms}
        settings["client_min_messages"] = "warning"  # only a warning tells that a commit has not reached the synchronous standbys
        try:
            if (await connection.ask("select current_setting('is_superuser') = 'on'"))[0][0]:
                settings["deadlock_timeout"] = "10ms"
            elif self.varied is not None:  # its locks deadlock often, and each deadlock would stall the load for a second
                settings["lock_timeout"] = min(timeout_ms, LOCK_TIMEOUT_MS)
            await connection.configure(**settings, **({"synchronous_commit": "off"} if self._async_commit else {}))
        except BaseException:
            await connection.close()
            raise
        return connection

    async def is_replica(self, connection: Connection) -> bool:
        """Return whether the server is a standby, that is, in recovery."""
        return bool((await connection.ask("select pg_is_in_recovery()"))[0][0])

    async def is_known_replica(self) -> bool:
        """Return whether a shared session shows the own node to be a standby. While there is no primary, every operation asks this."""
        return await is_known_standby(self.access)

    async def find_primaries(self) -> Sequence[Node]:
        """Return the nodes that are not in recovery."""
        return await find_primaries(self.access.site, self.access.options)

    async def use_run_tables(self, connection: Connection, create_missing: bool) -> None:
        """Select the run's tables and the isolation level."""
        assert isinstance(connection, PostgresConnection)
        name = schema_name(self.access.site.run_id)
        self.table_prefix = await choose_prefix(connection, name)
        if create_missing:
            schema = list_schema(name, self.table_prefix, self.varied, bool(self.access.options.get("unlogged")))
            await create_tables(connection, name, self.table_prefix, schema)
        level = self.access.options["isolation"].replace("-", " ")
        if level == "serializable" and not create_missing and self.own_is_replica:  # a standby has repeatable read at most
            level = "repeatable read"
        if level:
            await connection.configure(default_transaction_isolation=level)  # also for single statements

    async def begin(self, route: str) -> None:
        """Begin a transaction at the session's isolation level."""
        await self.ask(route, "begin")

    async def update_rows(self, statement: str, *values: Any) -> bool:
        """Execute an UPDATE or DELETE, and return whether it matched a row."""
        return bool(await self.ask_write(statement + self.UPDATE_SUFFIX, *values))

    async def insert_new(self, statement: str, *values: Any) -> bool:
        """Execute an INSERT, and return False if the key already exists."""
        return bool(await self.ask_write(statement + self.INSERT_SUFFIX, *values))

    async def take_first(self, name: str, order: str) -> Any:
        """Remove and return a queue's first value in the given SQL order, or None if it is empty."""
        rows = await self._consume(TAKE_FIRST_SQL.format(order), name)
        return json.loads(rows[0][0]) if rows else None

    async def drain(self, name: str, ext: Ext = None) -> list[Any]:
        """Remove and return all remaining values of a queue."""
        return [json.loads(value) for (value,) in await self._consume(TAKE_ALL_SQL, name)]

    async def _consume(self, statement: str, name: str) -> Rows:
        """Run a statement as the only consumer of a queue."""

        async def body() -> Rows:
            await self.ask_write("set transaction isolation level read committed")  # higher levels take the snapshot before the lock
            await self.ask_write(f"select pg_advisory_xact_lock({ADVISORY_LOCK_ID}, hashtext(%s))", name)
            return await self.ask_write(statement, name)

        return list(await self.in_transaction(body))

    async def take_lock(self, name: str) -> int | None:
        """Mark the lock's row as held, and return the new fencing token. Return None if it is already held."""
        rows = await self.ask_write(ACQUIRE_LOCK_SQL, name)
        return rows[0][0] if rows else None

    async def increment(self, name: str, ext: Ext = None) -> int:
        """Add one to a counter, and return the new value."""
        return int((await self.ask_write(self.ADD_TO, name, "1"))[0][0])

    async def next_id(self, ext: Ext = None) -> int:
        """Return the next number of a sequence."""
        return int((await self.ask_write(NEXT_ID_SQL.format(self.table_prefix)))[0][0])
