"""The shared part of the SQL clients: routing of statements, transactions, and registers, lists and accounts stored in tables.

PostgreSQL and MariaDB differ only in a few statements, in their libraries, and in which errors are definite.

Like an application, a client connects to the primary and stays there until an error. With reads=any, read-only transactions go to the
client's own node, which may be a replica. The parameter `route` chooses between these two connections: "primary" or "own".

Any error before COMMIT was sent is definite, because the server then rolls back. After a failed COMMIT the connection is dropped: the
transaction may still be open, and MariaDB's next BEGIN would commit it.

The statements here are the fixed SQL. If the run has SQL variants, transactions.py performs the transactions instead, in other tables.
"""

from __future__ import annotations

import asyncio
import inspect
import json
import re
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, ClassVar, Protocol

from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.capabilities import Answer, Counter, ErrorTable, Ext, MicroOp, OpenTransaction, Result
from splitbrain.harness.core.protocols.entry_point import get_entry_point
from splitbrain.harness.core.protocols.promise import OBJECTS
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.settings.options import Option
from splitbrain.targets.database import display_name, require_primaries
from splitbrain.targets.sql import objects
from splitbrain.targets.sql.objects import Rows, SqlObjects
from splitbrain.targets.sql.statements import Dialect, Statements, build_statements
from splitbrain.targets.sql.transactions import VariedTransaction, decode_values
from splitbrain.targets.sql.variants import list_variants

SCHEMA_PREFIX = "splitbrain_"  # of every schema that a run writes to
ISOLATION_LEVELS = ("read-committed", "repeatable-read", "serializable")
STALE_READ_SUBJECTS = (OBJECTS, "sequential", "causal", "causal-chain", "causal-reverse")  # the workloads that stale reads affect
APPENDS_OPTION = Option(
    "in-place", "how lists are appended to. computed: read-modify-write in the client, as in many applications", ("in-place", "computed")
)
OVERWRITTEN_APPENDS_NOTE = (
    "Where lost updates are allowed, a list that is read and written back overwrites other appends. The checker cannot tell that from a "
    "read of aborted writes, so only dirty writes and duplicates count."
)
READ_REGISTER_SQL, READ_LIST_SQL = "select value from things where name = %s", "select items from things where name = %s"
CREATE_TIMEOUT_S = 30.0  # for each statement that creates the tables before the load
CREATE_ATTEMPTS, CREATE_PAUSE_S = 3, 0.5
INSERT_REGISTER_SQL, CAS_SQL = (
    "insert into things (name, value) values (%s, %s)",
    "update things set value = %s where name = %s and value = %s",
)
TABLE_NAME = re.compile(r"\b(from|into|update) (?=(?:things|members|queued|locks|rows0|rows1|ids|txn\d)\b)")


def schema_name(prefix: str) -> str:
    """Return the name of the schema that holds a run's data. `prefix` is the run's id, or the prefix of its keys."""
    return SCHEMA_PREFIX + "".join(each if each.isalnum() else "_" for each in prefix.rstrip("-")).lower()


def add_table_prefix(statement: str, prefix: str) -> str:
    """Return the statement with this prefix before the name of each of the run's tables."""
    return TABLE_NAME.sub(rf"\1 {prefix}", statement)


class Refused(Definite):
    """The run's tables must not or cannot be created here, and trying again does not help."""

    def __init__(self, cause: str, way_out: str) -> None:
        super().__init__(cause)
        self.way_out = way_out


class Connection(Protocol):
    """A SQL connection. `ask` raises Definite if the statement certainly had no effect, and Indefinite if that is unknown."""

    broken: bool

    async def ask(self, statement: str, *values: Any) -> Rows:
        """Execute a statement and return its rows."""
        ...

    async def close(self) -> None:
        """Close the connection at once."""
        ...


class SqlClient(SqlObjects):
    """The client of one process, bound to one node. A subclass supplies connections and the statements of its SQL dialect.

    PUT        upsert a name with its "value" or "items" (the column {0})
    APPEND     insert a list, or append to it
    ADD_TO     insert a number, or add to it
    READ_ONLY  prefixes of the errors that mean that this server accepts no writes
    DIALECT    for varied SQL

    OWN_WRITES lists its other statements that write. UPDATE_SUFFIX and INSERT_SUFFIX end those of `update_rows` and `insert_new`.
    """

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))
    capability_methods: ClassVar[Mapping[type, Mapping[str, str]]] = {Counter: {"add": "increase"}}
    PUT: ClassVar[str]
    APPEND: ClassVar[str]
    ADD_TO: ClassVar[str]
    READ_ONLY: ClassVar[tuple[str, ...]]
    IS_READ_ONLY: ClassVar[str]  # a query that is true on a replica, and that a balancer routes like any read
    DIALECT: ClassVar[Dialect]
    OWN_WRITES: ClassVar[Sequence[str]] = ()
    UPDATE_SUFFIX: ClassVar[str] = ""
    INSERT_SUFFIX: ClassVar[str] = ""

    def __init__(self, access: Access) -> None:
        super().__init__()
        self.access = access
        self._connections: dict[str, Connection] = {}  # keyed by "own" and "primary"
        self.own_is_replica = False  # the client's own node is a replica
        self.table_prefix = ""  # set by `use_run_tables` if the run's tables share a schema or database with other tables
        self._txn_connection: Connection | None = None  # the connection of the transaction in progress
        self._txn_error = ""  # the first error in that transaction

    @property
    def chooses_server(self) -> bool:
        """Whether a new connection may lead to another node, since the client follows the primary."""
        return len(self.access.site.nodes) > 1

    @property
    def varied(self) -> Statements | None:
        """The run's varied SQL, or None if its SQL is fixed."""
        variants = list_variants(self.access.options)
        return build_statements(self.DIALECT, variants) if variants else None

    @abstractmethod
    async def connect(self, access: Access) -> Connection:
        """Open a connection with this run's session settings."""

    @abstractmethod
    async def is_replica(self, connection: Connection) -> bool:
        """Return whether the server replicates from another one."""

    @abstractmethod
    async def find_primaries(self) -> Sequence[Node]:
        """Return the nodes that accept writes."""

    @abstractmethod
    async def use_run_tables(self, connection: Connection, create_missing: bool) -> None:
        """Point the connection at the run's tables. If `create_missing` is true, create those that are missing."""

    @abstractmethod
    async def begin(self, route: str) -> None:
        """Begin a transaction with the isolation level of the session."""

    async def open(self) -> None:
        """Connect to the primary. Raise Definite outside a run (`splitbrain diff`), where no tables may be created."""
        if not self.access.site.run_id:
            raise Definite("replicas can be compared only on data that a run wrote, and only on servers that the run started")
        await self._get_connection("primary")

    @classmethod
    def list_writes(cls) -> list[str]:
        """Return the statements of the fixed SQL that change rows."""
        return [
            *(cls.PUT.format("value"), cls.PUT.format("items"), cls.APPEND, cls.ADD_TO, objects.ENQUEUE_SQL),
            *(text + cls.INSERT_SUFFIX for text in (INSERT_REGISTER_SQL, objects.ADD_MEMBER_SQL)),
            *(text + cls.UPDATE_SUFFIX for text in (CAS_SQL, objects.REMOVE_MEMBER_SQL, objects.RELEASE_SQL)),
            *map(objects.INSERT_ROW_SQL.format, (0, 1)),
            *cls.OWN_WRITES,
        ]

    @classmethod
    async def create_tables(cls, access: Access) -> None:
        """Create the run's tables before the load: a slow server needs longer than an operation may take.

        Raise UsageError if that fails several times, since no operation could succeed then.
        """
        for attempts_left in reversed(range(CREATE_ATTEMPTS)):
            client = cls(access._replace(timeout_s=CREATE_TIMEOUT_S))
            try:
                await client.open()
                break
            except (Definite, OSError) as error:
                if isinstance(error, Refused) or not attempts_left:
                    message = f"the run's tables cannot be created on {display_name(access.node)}: {str(error).removeprefix('not sent: ')}"
                    hint = getattr(error, "way_out", "remove that cause, or use another database or user")
                    raise UsageError(message, "nothing was tested", hint) from error
            finally:
                await client.close()
            await asyncio.sleep(CREATE_PAUSE_S)

    async def close(self) -> None:
        """Close all connections."""
        for connection in self._connections.values():
            await connection.close()

    async def _get_connection(self, route: str) -> Connection:
        """Return the "own" or the "primary" connection, reconnecting if it is missing or broken."""
        if route in self._connections and not self._connections[route].broken:
            return self._connections[route]
        await self._disconnect(route)
        try:
            return await self._reconnect(route)
        except BaseException as error:
            await self._disconnect(route)  # a connection that is only half set up must not be used
            if isinstance(error, Indefinite):
                raise Definite(f"not sent: {error}") from error
            raise

    async def _reconnect(self, route: str) -> Connection:
        """Connect to the client's own node. If the primary is wanted and that node is a replica, connect to the primary instead."""
        if route == "primary" and await self.is_known_replica():
            return await self._connect_to_primary()
        connection = self._connections[route] = await self.connect(self.access)
        if get_entry_point(self.access.options):
            # The entry point does the routing. The tables exist already, unless it leads to a cluster in which none may be created.
            self.own_is_replica = route == "own" and await self.is_replica(connection)
            await self.use_run_tables(connection, create_missing=False)
            return connection
        if route == "own":
            self.own_is_replica = await self.is_replica(connection)
        elif await self.is_replica(connection):
            await self._disconnect(route)
            return await self._connect_to_primary()
        await self.use_run_tables(connection, route == "primary")
        return connection

    async def is_known_replica(self) -> bool:
        """Return True if the client's own node is a replica, and that can be learned without a new login."""
        return False

    async def _connect_to_primary(self) -> Connection:
        primaries = await require_primaries(self.find_primaries(), "not sent: ")
        connection = self._connections["primary"] = await self.connect(self.access._replace(node=primaries[0]))
        await self.use_run_tables(connection, True)
        return connection

    async def _disconnect(self, route: str) -> None:
        if route in self._connections:
            await self._connections.pop(route).close()

    async def ask_write(self, statement: str, *values: Any) -> Rows:
        """Execute a statement on the primary. Outside a transaction it commits by itself."""
        return await self.ask("primary", statement, *values)

    async def ask_read(self, statement: str, *values: Any) -> Rows:
        """Execute a read-only statement on the node that the option `reads` selects."""
        return await self.ask(self._read_route, statement, *values)

    async def ask_own(self, statement: str, *values: Any) -> Rows:
        """Execute a statement on this client's own node."""
        return await self.ask("own", statement, *values)

    @property
    def _read_route(self) -> str:
        return "own" if self.access.options["reads"] == "any" else "primary"

    async def ask(self, route: str, statement: str, *values: Any) -> Rows:
        """Execute a statement in the open transaction, or else on the "own" or the "primary" connection."""
        # After an error in a transaction, send nothing more: the server may have rolled back, and would commit this
        # statement on its own.
        if self._txn_connection is not None and self._txn_error:
            raise Definite(self._txn_error)
        connection = self._txn_connection or await self._get_connection(route)
        if self.table_prefix:
            statement = add_table_prefix(statement, self.table_prefix)
        try:
            return await connection.ask(statement, *values)
        except (Definite, Indefinite) as error:
            self._txn_error = str(error) or type(error).__name__
            if isinstance(error, Indefinite) or str(error).startswith(self.READ_ONLY):  # after a demotion, look for the new primary
                await self._disconnect(route)
            raise

    async def in_transaction(self, body: Callable[[], Answer[Any]], writes: bool = True) -> Any:
        """Run `body` as a transaction, or as part of the open one. Every failure before COMMIT was sent is raised as Definite."""
        if self._txn_connection is not None:
            return await _call_body(body)
        route = "primary" if writes else self._read_route
        connection = await self._get_connection(route)
        self._txn_connection, self._txn_error = connection, ""
        try:
            await self.begin(route)
            answer = await _call_body(body)
            if self._txn_error:  # the body caught the error
                raise Definite(self._txn_error)
        except (Definite, Indefinite) as error:
            await self._roll_back(route)
            raise Definite(str(error)) from error
        # Cancelled, or a bug in the body: closing the connection makes the server roll back.
        except BaseException:
            await self._disconnect(route)
            raise
        finally:
            self._txn_connection = None
        try:
            await connection.ask("commit")
        except BaseException as error:
            await self._disconnect(route)
            # A read-only transaction has no effect, whether or not its COMMIT arrived.
            if isinstance(error, Indefinite) and not writes:
                raise Definite(str(error)) from error
            raise
        return answer

    def resume_transaction(self) -> None:
        """Allow more statements after an error that is known to leave the transaction open."""
        self._txn_error = ""

    async def _roll_back(self, route: str) -> None:
        if route in self._connections:
            try:
                await self._connections[route].ask("rollback")
            except (Definite, Indefinite):
                await self._disconnect(route)

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return a register's value, or None if it was never written."""
        return _decode_register(await self.ask_read(READ_REGISTER_SQL, key))

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write a register."""
        await self.put(key, value)

    async def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Compare and set in one statement. An old value of None means that the key must not exist."""
        if old is None:
            return await self.insert_new(INSERT_REGISTER_SQL, key, json.dumps(new))
        return await self.update_rows(CAS_SQL, json.dumps(new), key, json.dumps(old))

    async def txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> list[list[Any]] | Result:
        """Run a transaction of list appends and reads, one after the other."""
        if (varied := self.varied) is not None:
            return await self._run_varied(varied, micro_ops, lists=True)
        return await self._run_micro_ops(micro_ops, READ_LIST_SQL, self.append_to, _decode_list)

    async def rw_txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> list[list[Any]] | Result:
        """Run a transaction of register writes and reads, one after the other."""
        if (varied := self.varied) is not None:
            return await self._run_varied(varied, micro_ops, lists=False)
        return await self._run_micro_ops(micro_ops, READ_REGISTER_SQL, self.put, _decode_register)

    async def put(self, key: str, value: Any) -> None:
        """Write a register, within the open transaction if there is one."""
        await self.ask_write(self.PUT.format("value"), key, json.dumps(value))

    async def append_to(self, key: str, value: Any) -> None:
        """Append an element to a list in the open transaction: in place or by read-modify-write, as the option `appends` says."""
        if self.access.options["appends"] == "in-place":
            await self.ask_write(self.APPEND, key, json.dumps(value))
            return
        longer = [*_decode_list(await self.ask_write(READ_LIST_SQL, key)), value]
        await self.ask_write(self.PUT.format("items"), key, json.dumps(longer)[1:-1])

    async def _run_varied(self, varied: Statements, micro_ops: Sequence[MicroOp], lists: bool) -> Result:
        writes = any(f != "r" for f, _, _ in micro_ops)
        txn = VariedTransaction(self, varied, "primary" if writes else self._read_route, writes)
        return await txn.run(lambda: txn.apply(micro_ops, lists))

    async def _run_micro_ops(
        self, micro_ops: Sequence[MicroOp], read_sql: str, write: Callable[[str, Any], Awaitable[None]], decode: Callable[[Any], Any]
    ) -> list[list[Any]]:
        writes = any(f != "r" for f, _, _ in micro_ops)
        route = "primary" if writes else self._read_route

        async def body() -> list[list[Any]]:
            done = []
            for f, key, value in micro_ops:
                if f == "r":
                    done.append([f, key, decode(await self.ask(route, read_sql, key))])
                else:
                    await write(key, value)
                    done.append([f, key, value])
            return done

        return list(await self.in_transaction(body, writes))

    async def transaction(self, body: Callable[[OpenTransaction], Answer[Any]], ext: Ext = None) -> Any:
        """Run an interactive transaction. It goes to the primary, since it is not yet known whether it will write."""
        if (varied := self.varied) is not None:
            txn = VariedTransaction(self, varied)
            return await txn.run(lambda: _call_body(lambda: body(txn)))
        return await self.in_transaction(lambda: body(_SqlTransaction(self)))

    async def transfer(self, source: str, target: str, amount: int, ext: Ext = None) -> Any:
        """Move an amount between two accounts by reading both balances and writing the new ones."""

        async def body(txn: OpenTransaction) -> None:
            transaction: Any = txn
            balances = {account: await transaction.get(account) or 0 for account in (source, target)}
            await transaction.put(source, balances[source] - amount)
            await transaction.put(target, balances[target] + amount)

        return await self.transaction(body)

    async def balances(self, accounts: Sequence[str], ext: Ext = None) -> dict[str, int] | Result:
        """Return the accounts' balances, read by one statement and so from one snapshot."""
        if (varied := self.varied) is not None:
            return await VariedTransaction(self, varied, self._read_route, writes=False).read_balances(accounts)
        placeholders = ", ".join(["%s"] * len(accounts))
        return {
            name: int(value)
            for name, value in await self.ask_read(f"select name, value from things where name in ({placeholders})", *accounts)
        }

    async def insert_if_none(self, key: str, table: int, row: int, ext: Ext = None) -> bool | Result:
        """Insert a row only if no table has one with this key. Return whether it was inserted."""
        if (varied := self.varied) is None:
            return await super().insert_if_none(key, table, row)
        txn = VariedTransaction(self, varied)
        return await txn.run(lambda: txn.insert_if_none(key, table, row))

    async def dump(self, prefix: str = "", ext: Ext = None) -> Mapping[str, Any]:
        """Return this node's local copy of the registers, lists and sets."""
        contents, varied = dict(await super().dump(prefix)), self.varied
        for table in varied.tables if varied is not None else ():
            rows = await self.ask_own(f"select id, val from {table.name} where left(id, %s) = %s and id = name", len(prefix), prefix)
            contents.update((key, decode_values([text])) for key, text in rows)
        return contents

    async def increase(self, name: str, amount: int, ext: Ext = None) -> None:
        """Add to a counter."""
        await self.ask_write(self.ADD_TO, name, str(amount))

    async def value(self, name: str, ext: Ext = None) -> int:
        """Return a counter's value."""
        return int(await self.read(name) or 0)

    async def current(self, name: str, ext: Ext = None) -> int:
        """Return a counter's value (the name that the capability Increments uses)."""
        return await self.value(name)


class _SqlTransaction:
    """An open transaction: each call is a statement."""

    def __init__(self, client: SqlClient) -> None:
        self._client = client

    async def get(self, key: str) -> Any:
        """Return a register's value, or the list if the key was appended to."""
        rows = await self._client.ask_write("select value, items from things where name = %s", key)
        return _decode_list([row[1:] for row in rows]) if rows and rows[0][1] is not None else _decode_register(rows)

    async def put(self, key: str, value: Any) -> None:
        """Write a register."""
        await self._client.put(key, value)

    async def append(self, key: str, value: Any) -> None:
        """Append an element to a list."""
        await self._client.append_to(key, value)


async def _call_body(body: Callable[[], Answer[Any]]) -> Any:
    result = body()
    return await result if inspect.isawaitable(result) else result


def _decode_register(rows: Sequence[Sequence[Any]]) -> Any:
    return json.loads(rows[0][0]) if rows and rows[0][0] is not None else None


def _decode_list(rows: Sequence[Sequence[Any]]) -> list[Any]:
    return json.loads(f"[{rows[0][0]}]") if rows and rows[0][0] is not None else []
