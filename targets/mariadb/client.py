"""The client for MariaDB and MySQL: the statements and session setup in which they differ from other SQL databases.

InnoDB's locking reads (`for update`) see the latest rows at every isolation level, and wait for transactions that are changing them. MySQL
has no RETURNING, so a write that must return a value is a transaction.

Consumers of a queue take turns by locking a row in `locks`, and then read a snapshot. A locking scan of the queue is not enough: at READ
COMMITTED it misses a row that is inserted behind it while it waits, and returns a later one.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.capabilities import Ext
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.targets.database import require_primaries
from splitbrain.targets.mariadb import tables, topology
from splitbrain.targets.mariadb.connection import MariadbConnection
from splitbrain.targets.mariadb.dialect import DIALECT
from splitbrain.targets.mariadb.group import read_member
from splitbrain.targets.mariadb.variables import is_on, read_variables
from splitbrain.targets.sql.client import Connection, SqlClient, schema_name
from splitbrain.targets.sql.statements import Dialect

SESSION_OPTIONS = ("innodb_snapshot_isolation", "wsrep_sync_wait")  # options that every session gets, if they have a value
DEFAULT_SYNC_WAIT = 7  # wsrep_sync_wait by default: BEGIN, SELECT, UPDATE, DELETE and INSERT wait until the member has caught up
LOCK_QUEUE_SQL = "insert into locks (name, token, held) values (%s, 0, false) on duplicate key update token = token + 1"
DELETE_ONE_SQL, DELETE_MANY_SQL = "delete from queued where id = %s", "delete from queued where id in %s"
INSERT_LOCK_SQL = "insert into locks (name, token, held) values (%s, 1, true)"
TAKE_LOCK_SQL = "update locks set token = token + 1, held = true where name = %s"
NEXT_ID_SQL = "insert into ids values ()"
DEFAULT_GROUP_CONSISTENCY = "before"
SQL_MODE = "STRICT_TRANS_TABLES,NO_ENGINE_SUBSTITUTION"  # else a table could silently get an engine without transactions


class MariadbClient(SqlClient):
    """A client of one process, which belongs to one node."""

    PUT: ClassVar[str] = "insert into things (name, {0}) values (%s, %s) on duplicate key update {0} = values({0})"
    APPEND: ClassVar[str] = """insert into things (name, items) values (%s, %s)
on duplicate key update items = concat_ws(',', items, values(items))"""
    ADD_TO: ClassVar[str] = """insert into things (name, value) values (%s, %s)
on duplicate key update value = cast(value as signed) + cast(values(value) as signed)"""
    READ_ONLY: ClassVar[tuple[str, ...]] = ("1290", "1792")  # error numbers of a write on a read-only server or in a read-only transaction
    IS_READ_ONLY: ClassVar[str] = "select concat(@@global.read_only) not in ('0', 'OFF')"
    DIALECT: ClassVar[Dialect] = DIALECT
    OWN_WRITES: ClassVar[Sequence[str]] = (LOCK_QUEUE_SQL, DELETE_ONE_SQL, DELETE_MANY_SQL, INSERT_LOCK_SQL, TAKE_LOCK_SQL, NEXT_ID_SQL)

    async def connect(self, access: Access) -> MariadbConnection:
        """Open a connection and configure its session."""
        return await configure_session(await topology.new_connection(access).open(), access)

    async def is_replica(self, connection: Connection) -> bool:
        """Return whether writes must not go to this server. Members of a Galera cluster all accept writes."""
        assert isinstance(connection, MariadbConnection)
        return await topology.is_follower(connection)

    async def find_primaries(self) -> Sequence[Node]:
        """Return the nodes that accept writes."""
        return await topology.find_primaries(self.access.site, self.access.options)

    async def use_run_tables(self, connection: Connection, create_missing: bool) -> None:
        """Select the run's database. In a cluster, also make statements wait for other members' writes, unless an option says otherwise."""
        assert isinstance(connection, MariadbConnection)
        options, run_name = self.access.options, schema_name(self.access.site.run_id)
        member = await read_member(connection)
        if member is not None and member.can_wait:
            level = options["group_replication_consistency"] or DEFAULT_GROUP_CONSISTENCY
            await connection.ask("set session group_replication_consistency = %s", level.upper())
        if options["wsrep_sync_wait"] is None and is_on((await read_variables(connection, "wsrep_on")).get("wsrep_on")):
            await connection.ask(f"set session wsrep_sync_wait = {DEFAULT_SYNC_WAIT}")
        wanted = tables.define_tables(self.varied)
        if create_missing and len(await tables.find_tables(connection, run_name, options["database"], wanted)) < len(wanted):
            if member is None:
                await tables.create_tables(connection, run_name, options["database"], varied=self.varied)
            else:
                await self._create_tables_in_group(run_name)
        database, self.table_prefix = tables.locate(run_name, options["database"])
        await connection.ask(f"use {tables.quote(database)}")

    async def _create_tables_in_group(self, name: str) -> None:
        """Create the tables on one member, one client at a time: a multi-primary group does not detect conflicting DDL statements."""
        primaries = await require_primaries(self.find_primaries(), "not sent: ")
        async with topology.connect(self.access._replace(node=primaries[0])) as primary_connection:
            await tables.create_tables(primary_connection, name, self.access.options["database"], locks=True, varied=self.varied)

    async def begin(self, route: str) -> None:
        """Begin a transaction at the session's isolation level."""
        await self.ask(route, "begin")

    async def update_rows(self, statement: str, *values: Any) -> bool:
        """Execute an UPDATE or DELETE, and return whether it matched a row."""
        return bool((await self.ask_write(statement, *values))[0][0])

    async def insert_new(self, statement: str, *values: Any) -> bool:
        """Execute an INSERT, and return False if the key already exists."""
        try:
            await self.ask_write(statement, *values)
        except Definite as error:
            if not str(error).startswith("1062"):  # 1062: duplicate key
                raise
            return False
        return True

    async def take_first(self, name: str, order: str) -> Any:
        """Remove and return a queue's first value in the given SQL order, or None if it is empty."""

        async def body() -> Any:
            await self.ask_write(LOCK_QUEUE_SQL, f"queue {name}")
            rows = await self.ask_write(f"select id, value from queued where name = %s order by {order} limit 1", name)
            if rows:
                await self.ask_write(DELETE_ONE_SQL, rows[0][0])
            return json.loads(rows[0][1]) if rows else None

        return await self.in_transaction(body)

    async def drain(self, name: str, ext: Ext = None) -> list[Any]:
        """Remove and return all remaining values of a queue."""

        async def body() -> list[Any]:
            await self.ask_write(LOCK_QUEUE_SQL, f"queue {name}")
            rows = await self.ask_write("select id, value from queued where name = %s order by id", name)
            if rows:  # by id: a DELETE by name would also remove rows that were inserted since the SELECT
                await self.ask_write(DELETE_MANY_SQL, [row[0] for row in rows])
            return [json.loads(value) for _, value in rows]

        return list(await self.in_transaction(body))

    async def take_lock(self, name: str) -> int | None:
        """Mark the lock's row as held, and return the new fencing token. Return None if it is already held."""

        async def body() -> int | None:
            rows = await self.ask_write("select token, held from locks where name = %s for update", name)
            if not rows:
                await self.ask_write(INSERT_LOCK_SQL, name)
                return 1
            token, held = rows[0]
            if held:
                return None
            await self.ask_write(TAKE_LOCK_SQL, name)
            return int(token) + 1

        new_token: int | None = await self.in_transaction(body)
        return new_token

    async def increment(self, name: str, ext: Ext = None) -> int:
        """Add one to a counter, and return the new value."""

        async def body() -> int:
            await self.ask_write(self.ADD_TO, name, "1")
            return int((await self.ask_write("select value from things where name = %s", name))[0][0])

        return int(await self.in_transaction(body))

    async def next_id(self, ext: Ext = None) -> int:
        """Insert a row, and return its auto-increment id."""
        return int((await self.ask_write(NEXT_ID_SQL))[0][1])


async def configure_session(connection: MariadbConnection, access: Access) -> MariadbConnection:
    """Apply the run's session settings, and return the connection. Raise Definite if the server lacks one of them."""
    settings: dict[str, Any] = {
        "sql_mode": f"'{SQL_MODE}'",
        "completion_type": "'NO_CHAIN'",  # else COMMIT may begin a transaction, in which single statements stay uncommitted
        "innodb_lock_wait_timeout": max(1, int(0.8 * access.timeout_s)),  # the server gives up first, so that more outcomes are known
        **({"idle_transaction_timeout": max(2, int(2 * access.timeout_s))} if connection.is_mariadb else {}),
        **{name: access.options[name] for name in SESSION_OPTIONS if access.options[name] not in ("", None)},
    }
    try:
        await connection.ask(f"set {', '.join(f'session {name} = {value}' for name, value in settings.items())}")
        if level := access.options["isolation"]:
            await connection.ask(f"set session transaction isolation level {level.replace('-', ' ')}")
    except BaseException:
        await connection.close()
        raise
    return connection
