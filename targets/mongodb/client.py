"""The MongoDB client: registers, sets, counters and transactions, with each object in one document.

MongoDB promises linearizability only for a single document, so a set is an array. Every write also increments the field `version`. An
update that changes nothing is not replicated, so a deposed primary could acknowledge it even with write concern majority.

Like a driver, a client stays with the primary until an error. With reads=any, reads outside transactions go to the client's own node. With
causal=true they wait there for the session's last operation time, which a thread carries from node to node in `access.session`.

In a sharded cluster all operations go through a router, which finds each key's shard; with reads=any it may choose any member there. Only
`dump` asks the client's own node.

Any error before commitTransaction was sent is definite, because nothing else commits a transaction.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.decisions.role_poll import record_role_answers
from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Answer, Counter, ErrorTable, Ext, MicroOp, OpenTransaction
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.mongodb import collection, topology
from splitbrain.targets.mongodb.connection import ABORTED_CODES, ARBITER, DUPLICATE_KEY, ROUTER, STANDALONE, MongoConnection, Refused

SERVER_TIMEOUT_SHARE = 0.9  # of the client's timeout: the server gives up first, so that no command keeps waiting there
ACCEPTS_WRITES = (*topology.WRITABLE_ROLES, ROUTER)


def _add_version(change: Mapping[str, Any]) -> dict[str, Any]:
    """Return the update operators with an increment of `version` added."""
    return {**change, "$inc": {**change.get("$inc", {}), "version": 1}}


def _build_update(name: str, query: Mapping[str, Any], change: Mapping[str, Any], upsert: bool = True) -> dict[str, Any]:
    """Return the command that changes one document of the collection `name`."""
    return {"update": name, "updates": [{"q": query, "u": _add_version(change), "upsert": upsert}]}


class DocumentClient:
    """The operations on single documents, which a standalone server supports too."""

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))
    capability_methods: ClassVar[Mapping[type, Mapping[str, str]]] = {Counter: {"add": "increase"}}
    made_for: ClassVar[str] = "a standalone server"

    def __init__(self, access: Access) -> None:
        self.access, self.options = access, access.options
        self.database, self.name = collection.locate(access.options, access.site.run_id)
        self.session = access.session if access.session is not None else {}
        self.limit_ms = max(1, int(access.timeout_s * SERVER_TIMEOUT_SHARE * 1000))
        w = self.options["w"]  # a project's default may be any number, or the name of a rule
        concern = {"w": int(w) if w.isdigit() else w, "wtimeout": self.limit_ms}
        self.write_concern = {**concern, "j": True} if self.options["journal"] else concern
        self._connections: dict[str, MongoConnection] = {}  # keyed by "own" and "primary"
        self._routers = topology.list_routers(access.site)
        self._read_route = "own" if self.options["reads"] == "any" and not self._routers else "primary"

    @property
    def chooses_server(self) -> bool:
        """Whether a new connection may lead to another node, and begins another session. A causal session goes on there."""
        return len(self.access.site.nodes) > 1 and not self.options["causal"]

    async def open(self) -> None:
        """Connect to the node that serves reads."""
        if not self.access.site.run_id:
            raise Definite("replicas can be compared only on data that a run wrote")
        await self._get_connection(self._read_route)

    async def close(self) -> None:
        """Close all connections."""
        await asyncio.gather(*(connection.close() for connection in self._connections.values()))

    async def _get_connection(self, route: str) -> MongoConnection:
        """Return the "own" or the "primary" connection, reconnecting if it is broken or no longer leads to a primary."""
        connection = self._connections.get(route)
        if connection is not None and not connection.broken and (route == "own" or connection.role in ACCEPTS_WRITES):
            return connection
        if route == "primary" and self._routers:
            return await self._connect_to_router()
        connection = await self._reconnect(route, self.access)
        if route == "primary" and connection.role not in ACCEPTS_WRITES:
            with record_role_answers() as poll:
                primaries = await topology.find_primaries(self.access.site, self.options)
            if primaries:
                connection = await self._reconnect(route, self.access._replace(node=primaries[0]))
            if connection.role not in topology.WRITABLE_ROLES:
                connection.broken = True
                raise ConnectionRefusedError(f"not sent: {poll.explain_no_primary()}")  # unlike Definite, it makes the worker back off
        return connection

    async def _connect_to_router(self) -> MongoConnection:
        """Connect to the thread's next router, so that after an error it tries another one, as a driver does."""
        turn = self.session.get("router_turn", self.access.node.index)
        self.session["router_turn"] = turn + 1
        try:
            return await self._reconnect("primary", self.access._replace(node=self._routers[turn % len(self._routers)]))
        except Definite as error:
            raise ConnectionRefusedError(str(error)) from error  # unlike Definite, it makes the worker back off

    async def _reconnect(self, route: str, access: Access) -> MongoConnection:
        if route in self._connections:
            await self._connections.pop(route).close()
        connection = self._connections[route] = topology.new_connection(access)
        await connection.open()
        return connection

    async def _ask(self, connection: MongoConnection, command: Mapping[str, Any]) -> dict[str, Any]:
        """Send a command about the run's collection. In a causal session, pass on the cluster time and remember the reply's times."""
        if "cluster_time" in self.session and connection.session is not None:
            connection.session.advance_cluster_time(self.session["cluster_time"])
        reply = await connection.ask(self.database, command)
        if self.options["causal"] and "operationTime" in reply and "$clusterTime" in reply:
            self.session["cluster_time"] = reply["$clusterTime"]
            self.session["operation_time"] = max(reply["operationTime"], self.session.get("operation_time", reply["operationTime"]))
        return reply

    async def _ask_write(self, command: Mapping[str, Any]) -> dict[str, Any]:
        connection = await self._get_connection("primary")
        if connection.role == ROUTER:  # it would hold the write until the shard is back, perhaps until after the clean-up
            command = {**command, "maxTimeMS": self.limit_ms}
        return await self._ask(connection, {**command, "writeConcern": self.write_concern})

    async def _update(self, key: str, change: Mapping[str, Any]) -> None:
        """Change or create one document."""
        await self._ask_write(_build_update(self.name, {"_id": key}, change))

    async def _modify(self, key: str, change: Mapping[str, Any], *, return_new: bool) -> Mapping[str, Any]:
        """Change or create one document, and return it as it is afterwards or as it was before."""
        command = {"findAndModify": self.name, "query": {"_id": key}, "update": _add_version(change), "upsert": True, "new": return_new}
        return (await self._ask_write(command))["value"] or {}

    async def _find(self, key: str) -> Mapping[str, Any]:
        """Return a document, or {} if there is none, with the run's read concern."""
        connection = await self._get_connection(self._read_route)
        if connection.role == ARBITER:
            connection = await self._get_connection("primary")
        concern = {"level": self.options["read_concern"]}
        if concern["level"] == "linearizable" and connection.role == STANDALONE:
            # A standalone server lacks this level, and its plain reads see writes that a crash still loses. A write waits for them.
            return await self._modify(key, {}, return_new=True)
        if "operation_time" in self.session:
            concern["afterClusterTime"] = self.session["operation_time"]
        command = {"find": self.name, "filter": {"_id": key}, "singleBatch": True, "readConcern": concern, "maxTimeMS": self.limit_ms}
        if connection.role == ROUTER and self.options["reads"] == "any":
            command["$readPreference"] = {"mode": "nearest"}
        return next(iter((await self._ask(connection, command))["cursor"]["firstBatch"]), {})

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return a register's value, or None if it was never written."""
        return (await self._find(key)).get("value")

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write a register."""
        await self._update(key, {"$set": {"value": value}})

    async def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Compare and set in one update. An old value of None means that the register must be unwritten."""
        command = _build_update(self.name, {"_id": key, "value": {"$eq": old}}, {"$set": {"value": new}}, upsert=old is None)
        try:
            return bool((await self._ask_write(command))["n"])
        except Refused as error:
            if error.code == DUPLICATE_KEY:  # the upsert matched nothing, because the register has a value
                return False
            raise

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Put an element into a set."""
        await self._update(name, {"$addToSet": {"items": element}})

    async def remove(self, name: str, element: Any, ext: Ext = None) -> bool:
        """Take an element out of a set; False if it was not there."""
        return element in (await self._modify(name, {"$pull": {"items": element}}, return_new=False)).get("items", ())

    async def contains(self, name: str, element: Any, ext: Ext = None) -> bool:
        """Return whether the element is in the set."""
        return element in await self.elements(name)

    async def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """Return a set's elements."""
        return list((await self._find(name)).get("items", ()))

    async def increase(self, name: str, amount: int, ext: Ext = None) -> None:
        """Add to a counter."""
        await self._update(name, {"$inc": {"value": amount}})

    async def value(self, name: str, ext: Ext = None) -> int:
        """Return a counter's value."""
        return int(await self.read(name) or 0)

    async def increment(self, name: str, ext: Ext = None) -> int:
        """Add 1 to a counter, and return the new value."""
        return int((await self._modify(name, {"$inc": {"value": 1}}, return_new=True))["value"])

    async def current(self, name: str, ext: Ext = None) -> int:
        """Return a counter's value (the name that the capability Increments uses)."""
        return await self.value(name)

    async def dump(self, prefix: str = "", ext: Ext = None) -> dict[str, Any]:
        """Return this node's own copy of the registers, lists and sets."""
        command = {"find": self.name, "filter": {"_id": {"$regex": f"^{re.escape(prefix)}"}}, "readConcern": {"level": "local"}}
        documents = await (await self._get_connection("own")).fetch(self.database, command)
        return {each["_id"]: each.get("items", each.get("value")) for each in documents if "items" in each or "value" in each}


class MongoClient(DocumentClient):
    """The client for a replica set, which also has multi-document transactions."""

    made_for: ClassVar[str] = ""

    def __init__(self, access: Access) -> None:
        super().__init__(access)
        self._transaction_count = 0

    async def transaction(self, body: Callable[[OpenTransaction], Answer[Any]], ext: Ext = None) -> Any:
        """Run an interactive transaction on the primary. Every failure before the commit was sent is raised as Definite."""
        from bson import Int64

        connection = await self._get_connection("primary")
        if connection.role == STANDALONE:
            raise Definite("a standalone server has no transactions; use --workload register")
        self._transaction_count += 1
        level = "snapshot" if self.options["read_concern"] == "linearizable" else self.options["read_concern"]
        txn = _Transaction(self, connection, {"txnNumber": Int64(self._transaction_count), "autocommit": False}, level)
        try:
            # A lost connection leaves its transaction open, and its writes would conflict with others for a minute.
            if (abandoned := self.session.pop("open_transaction", None)) is not None:
                with contextlib.suppress(Refused):
                    await connection.ask("admin", {"killSessions": [abandoned]})
            self.session["open_transaction"] = connection.session.session_id
            answer = body(txn)
            answer = await answer if inspect.isawaitable(answer) else answer
            if txn.error:  # the body caught the error
                raise Definite(txn.error)
        except (Definite, Indefinite) as error:
            if txn.started and not connection.broken:
                with contextlib.suppress(Definite, Indefinite):  # after most errors the server has aborted it already
                    await connection.ask("admin", {"abortTransaction": 1, **txn.fields, "writeConcern": {"w": 1}})
            raise Definite(str(error)) from error
        else:
            # Even a read-only transaction commits: only the commit's write concern ensures that what it read is not rolled back.
            if txn.started:
                await connection.ask("admin", {"commitTransaction": 1, **txn.fields, "writeConcern": self.write_concern}, ABORTED_CODES)
            return answer
        finally:
            if not connection.broken:
                self.session.pop("open_transaction", None)

    async def txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> list[list[Any]]:
        """Run a transaction of list appends and reads, with one command for each."""
        return [[f, key, [] if value is None else value] for f, key, value in await self.rw_txn(micro_ops)]

    async def rw_txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> list[list[Any]]:
        """Run a transaction of reads and writes, with one command for each."""

        async def body(txn: Any) -> list[list[Any]]:
            done = []
            for f, key, value in micro_ops:
                if f != "r":
                    await (txn.append if f == "append" else txn.put)(key, value)
                done.append([f, key, await txn.get(key) if f == "r" else value])
            return done

        return list(await self.transaction(body))

    async def transfer(self, source: str, target: str, amount: int, ext: Ext = None) -> None:
        """Move an amount between two accounts by reading both balances and writing the new ones."""

        async def body(txn: Any) -> None:
            balances = {account: await txn.get(account) or 0 for account in (source, target)}
            await txn.put(source, balances[source] - amount)
            await txn.put(target, balances[target] + amount)

        await self.transaction(body)

    async def balances(self, accounts: Sequence[str], ext: Ext = None) -> dict[str, int]:
        """Return the accounts' balances, read in one transaction."""
        return {account: balance or 0 for _, account, balance in await self.rw_txn([["r", account, None] for account in accounts])}


class RouterOnlyClient(MongoClient):
    """The client for a sharded cluster whose shards refuse its login, so that their members' own copies cannot be read."""

    made_for: ClassVar[str] = "shards that do not know this user"
    dump = None  # type: ignore[assignment]


class _Transaction:
    """An open transaction: each call is a command. `fields` identify it in each, and the first command starts it."""

    def __init__(self, client: MongoClient, connection: MongoConnection, fields: Mapping[str, Any], level: str) -> None:
        self._client, self._connection, self.fields, self._level = client, connection, fields, level
        self.started, self.error = False, ""

    async def _ask(self, command: Mapping[str, Any]) -> dict[str, Any]:
        if self.error:
            raise Definite(self.error)
        start = {} if self.started else {"startTransaction": True, "readConcern": {"level": self._level}}
        self.started = True
        try:
            return await self._connection.ask(self._client.database, {**command, **self.fields, **start})
        except (Definite, Indefinite) as error:
            self.error = str(error)
            raise

    async def get(self, key: str) -> Any:
        """Return a register's value, or the list if the key was appended to."""
        found = (await self._ask({"find": self._client.name, "filter": {"_id": key}, "singleBatch": True}))["cursor"]["firstBatch"]
        return found[0].get("items", found[0].get("value")) if found else None

    async def put(self, key: str, value: Any) -> None:
        """Write a register."""
        await self._ask(_build_update(self._client.name, {"_id": key}, {"$set": {"value": value}}))

    async def append(self, key: str, value: Any) -> None:
        """Append an element to a list."""
        await self._ask(_build_update(self._client.name, {"_id": key}, {"$push": {"items": value}}))
