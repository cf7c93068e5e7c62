"""The Redis client: sets, registers, queues, ids, and transactions of lists.

Like an application, it asks a Sentinel for the primary and writes there until an error. Reads also go to the primary; with reads=own each
client reads from its own node, where replicas lag by design. The parameter `route` chooses between these two connections: "primary" or
"own". With wait=N a write is acknowledged when N replicas have it (WAIT); until then its outcome is unknown.

A Lua script that fails has changed nothing, except for the one behind `transfer`.
"""

from __future__ import annotations

import contextlib
import inspect
import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, ClassVar

import msgspec

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Answer, Counter, ErrorTable, Ext, MicroOp, OpenTransaction
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.redis.connection import RedisConnection
from splitbrain.targets.redis.memory import EvictionGuard
from splitbrain.targets.redis.objects import RedisObjects
from splitbrain.targets.redis.topology import KEY_PREFIX, PORT, locate_primary, prefix_pattern

CAS_SCRIPT = """local old = redis.call('GET', KEYS[1])
if old == false then old = '' end
if old ~= ARGV[1] then return 0 end
redis.call('SET', KEYS[1], ARGV[2])
return 1"""
NON_ALLOCATING_COMMANDS = frozenset({"LPOP", "RPOP", "SREM", "ZPOPMAX", "DEL", "LRANGE"})  # these need no memory, so they cause no eviction
SCAN_PAGE_SIZE = 1000
MAX_SMEMBERS_SIZE = 100_000  # larger sets are scanned: SMEMBERS of millions blocks a server so long that its Sentinels fail over
READ_COMMANDS: Mapping[str, tuple[Any, ...]] = {  # type of a key -> the command that reads it whole
    "string": ("GET",),
    "list": ("LRANGE", 0, -1),
    "set": ("SMEMBERS",),
    "zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    "hash": ("HGETALL",),
    "stream": ("XRANGE", "-", "+"),
}


class RedisClient(RedisObjects):
    """The client of one process, bound to one node."""

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))
    capability_methods: ClassVar[Mapping[type, Mapping[str, str]]] = {Counter: {"add": "increase"}}

    def __init__(self, access: Access) -> None:
        super().__init__()
        self.access = access
        self._connections: dict[str, RedisConnection] = {}  # keyed by "own" and "primary"
        self._guards: dict[str, EvictionGuard] = {}  # one for each connection that has written
        self.used_keys: set[str] | None = None  # if set, it collects the keys of all commands

    @property
    def chooses_server(self) -> bool:
        """Whether a new connection may lead to another node, since the client follows the primary."""
        return len(self.access.site.nodes) > 1

    async def open(self) -> None:
        """Connect to the node that will serve reads. Outside a run (`splitbrain diff`) that is the own node, even without a primary."""
        await self._get_connection("primary" if self.access.options["reads"] == "primary" and self.access.site.run_id else "own")
        if "primary" in self._connections:
            with contextlib.suppress(Definite):  # the first write reports it
                await self._guard_memory("primary")

    async def close(self) -> None:
        """Close all connections."""
        for connection in self._connections.values():
            await connection.close()

    async def _get_connection(self, route: str) -> RedisConnection:
        """Return the "own" or the "primary" connection, opening it if necessary."""
        if route not in self._connections:
            access = self.access if route == "own" else self.access._replace(node=await locate_primary(self.access))
            address = access.endpoint(access.node.port("client", PORT))
            connection = await RedisConnection(address, access.connection_options, access.timeout_s).open()
            if (
                route == "primary" and (role := await _read_role(connection)) != "master"
            ):  # a partitioned Sentinel may name a former primary
                await connection.close()
                raise Definite(f"not sent: {access.node.name} was reported as the primary, but its role is: {role}")
            self._connections[route] = connection
        return self._connections[route]

    async def _ask(self, route: str, *words: Any) -> Any:
        connection = await self._get_connection(route)
        if self.used_keys is not None:
            self.used_keys.update(word for word in words if isinstance(word, str) and word.startswith(KEY_PREFIX))
        try:
            return await connection.ask(*words)
        except (Definite, Indefinite):  # the primary may have changed: the next operation asks again
            await self._disconnect(route)
            raise

    async def _disconnect(self, route: str) -> None:
        self._guards.pop(route, None)
        if route in self._connections:
            await self._connections.pop(route).close()

    async def _guard_memory(self, route: str) -> None:
        """Raise Definite if a write on this connection could evict keys, unless the user accepts that."""
        if self.access.options.get("evict"):
            return
        if route not in self._guards:
            self._guards[route] = EvictionGuard(await self._get_connection(route))
        try:
            await self._guards[route].check()
        except Indefinite as error:
            await self._disconnect(route)
            raise Definite(f"not sent: {error}") from error

    async def _route_write(self, words: Sequence[Any]) -> str:
        """Return the name of the connection for a write command."""
        return "primary"

    async def ask_primary(self, *words: Any) -> Any:
        """Send one command to the primary."""
        return await self._ask("primary", *words)

    async def ask_read(self, command: str, name: str, *words: Any) -> Any:
        """Execute a read-only command on one key: on the primary, unless reads=own."""
        return await self._ask("primary" if self.access.options["reads"] == "primary" else "own", command, KEY_PREFIX + name, *words)

    async def ask_write(self, command: str, *words: Any) -> Any:
        """Execute a write command, and wait for as many replicas as the option `wait` says."""
        if command not in NON_ALLOCATING_COMMANDS:
            await self._guard_memory(await self._route_write((command, *words)))
        answer = await self._ask("primary", command, *words)
        await self._wait_for_replicas()
        return answer

    async def _wait_for_replicas(self) -> None:
        if replica_count := self.access.options["wait"]:
            try:
                # WAIT takes milliseconds: half of the op's timeout.
                acknowledged = await self._ask("primary", "WAIT", replica_count, round(500 * self.access.timeout_s))
            except Definite as error:  # only the WAIT was refused, not the write before it
                raise Indefinite(str(error)) from error
            if int(acknowledged) < replica_count:
                raise Indefinite(f"only {acknowledged} of {replica_count} replicas acknowledged the write")

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return a register's value, or None if it was never written."""
        text = await self.ask_read("GET", key)
        return None if text is None else json.loads(text)

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write a register."""
        await self.ask_write("SET", KEY_PREFIX + key, json.dumps(value))

    async def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Compare and set in a script. An old value of None means that the key must not exist."""
        expected = "" if old is None else json.dumps(old)
        return bool(await self.ask_write("EVAL", CAS_SCRIPT, 1, KEY_PREFIX + key, expected, json.dumps(new)))

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Put an element into a set."""
        await self.ask_write("SADD", KEY_PREFIX + name, json.dumps(element))

    async def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """Return all elements of a set."""
        # Scan a large set. A small one, or one that changed during the scan, is read by one atomic SMEMBERS.
        members = await self._scan_set(KEY_PREFIX + name) if await self.ask_read("SCARD", name) > MAX_SMEMBERS_SIZE else None
        members = members or await self.ask_read("SMEMBERS", name)
        return list(msgspec.json.decode(f"[{','.join(members)}]"))  # one decode for what may be millions of elements

    async def _scan_set(self, key: str) -> set[str] | None:
        """Read a set's members page by page. Return None if it changed meanwhile, since the pages are then not a snapshot."""
        route, members, cursor = await self._route_read(key), set[str](), ""
        await self._ask(route, "WATCH", key)
        while cursor != "0":
            cursor, page = await self._ask(route, "SSCAN", key, cursor or "0", "COUNT", 10 * SCAN_PAGE_SIZE)
            members.update(page)  # a scan may repeat members
        # An empty transaction fails exactly if the watched key has changed.
        await self._ask(route, "MULTI")
        return None if await self._ask(route, "EXEC") is None else members

    async def _route_read(self, key: str) -> str:
        """Return the name of the connection on which a key is read."""
        return "primary" if self.access.options["reads"] == "primary" else "own"

    async def enqueue(self, name: str, value: Any, ext: Ext = None) -> None:
        """Append a value to a list."""
        await self.ask_write("RPUSH", KEY_PREFIX + name, json.dumps(value))

    async def dequeue(self, name: str, ext: Ext = None) -> Any:
        """Remove and return the head of a list, or None if it is empty."""
        text = await self.ask_write("LPOP", KEY_PREFIX + name)
        return None if text is None else json.loads(text)

    async def drain(self, name: str, ext: Ext = None) -> list[Any]:
        """Remove and return all remaining values atomically. One by one, an error would lose the values already taken."""
        items, _ = await self._multi_exec([("LRANGE", KEY_PREFIX + name, 0, -1), ("DEL", KEY_PREFIX + name)], True)
        return [json.loads(each) for each in items]

    async def increase(self, name: str, amount: int, ext: Ext = None) -> None:
        """Add to a counter."""
        await self.ask_write("INCRBY", KEY_PREFIX + name, amount)

    async def value(self, name: str, ext: Ext = None) -> int:
        """Return a counter's value."""
        return int(await self.ask_read("GET", name) or 0)

    async def next_id(self, ext: Ext = None) -> int:
        """Increment the run's id counter, and return it."""
        return int(await self.ask_write("INCR", f"{KEY_PREFIX}{self.access.site.run_id}-ids"))

    async def txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> list[list[Any]]:
        """Run list appends and reads in one MULTI/EXEC."""
        commands = [
            ("LRANGE", KEY_PREFIX + key, 0, -1) if f == "r" else ("RPUSH", KEY_PREFIX + key, json.dumps(value))
            for f, key, value in micro_ops
        ]
        answers = await self._multi_exec(commands, any(f != "r" for f, _, _ in micro_ops))
        return [
            [f, key, [json.loads(each) for each in answer] if f == "r" else value]
            for (f, key, value), answer in zip(micro_ops, answers, strict=True)
        ]

    async def rw_txn(self, micro_ops: Sequence[MicroOp], ext: Ext = None) -> list[list[Any]]:
        """Run register writes and reads in one MULTI/EXEC."""
        commands = [("GET", KEY_PREFIX + key) if f == "r" else ("SET", KEY_PREFIX + key, json.dumps(value)) for f, key, value in micro_ops]
        answers = await self._multi_exec(commands, any(f != "r" for f, _, _ in micro_ops))
        return [
            [f, key, (None if answer is None else json.loads(answer)) if f == "r" else value]
            for (f, key, value), answer in zip(micro_ops, answers, strict=True)
        ]

    async def transaction(self, body: Callable[[OpenTransaction], Answer[Any]], ext: Ext = None) -> Any:
        """Run an interactive transaction optimistically: every key read is watched, and if one changes, nothing is written."""
        transaction = _OptimisticTransaction(self)
        try:
            result = body(transaction)
            answer = await result if inspect.isawaitable(result) else result
        except Indefinite as error:  # nothing was written yet
            raise Definite(str(error)) from error
        except BaseException:
            await self._disconnect("primary")  # which discards its watched keys
            raise
        if transaction.error is not None:  # the body caught it, but a commit would no longer be guarded
            await self._disconnect("primary")
            raise Definite(str(transaction.error))
        if transaction.writes:
            await self._multi_exec([("SET", KEY_PREFIX + key, json.dumps(value)) for key, value in transaction.writes.items()], True)
        elif transaction.read_keys:
            await self._multi_exec([("PING",)], False, "primary")  # fails if a key has changed, because then the reads are not a snapshot
        return answer

    async def _multi_exec(self, commands: Sequence[tuple[Any, ...]], writes: bool, route: str = "") -> list[Any]:
        """Execute commands between MULTI and EXEC, and return their replies."""
        route = route or ("primary" if writes or self.access.options["reads"] == "primary" else "own")
        if writes and not NON_ALLOCATING_COMMANDS.issuperset(command[0] for command in commands):
            try:
                await self._guard_memory(route)
            except Definite:
                await self._disconnect(route)  # which discards its watched keys
                raise
        try:
            await self._ask(route, "MULTI")
            for command in commands:
                await self._ask(route, *command)
        except Indefinite as error:  # without EXEC nothing happens
            raise Definite(str(error)) from error
        answers = await self._ask(route, "EXEC")
        if answers is None:
            raise Definite("a watched key was modified")
        if refused := next((each for each in answers if isinstance(each, Exception)), None):
            raise Indefinite(str(refused))  # the others were executed
        if writes:
            await self._wait_for_replicas()
        return list(answers)

    async def dump(self, prefix: str = "", ext: Ext = None) -> dict[str, Any]:
        """Return this node's local data: the runs' keys without their prefix or, outside a run (`splitbrain diff`), all keys."""
        key_prefix = KEY_PREFIX if self.access.site.run_id else ""
        contents: dict[str, Any] = {}
        cursor = "0"
        while True:
            cursor, keys = await self._ask("own", "SCAN", cursor, "MATCH", prefix_pattern(key_prefix + prefix), "COUNT", SCAN_PAGE_SIZE)
            for key in keys:
                kind = await self._ask("own", "TYPE", key)
                if kind not in (*READ_COMMANDS, "none"):  # none: it has expired
                    raise Definite(f"{key} has the type {kind}, which cannot be compared")
                if kind in READ_COMMANDS:
                    contents[key.removeprefix(key_prefix)] = await self._read_whole_key(key, kind)
            if str(cursor) == "0":
                return contents

    async def _read_whole_key(self, key: str, kind: str) -> Any:
        command, *words = READ_COMMANDS[kind]
        value = await self._ask("own", command, key, *words)
        if kind in ("zset", "hash"):
            return dict(zip(value[::2], value[1::2], strict=True))
        return sorted(value) if kind == "set" else value


async def _read_role(connection: RedisConnection) -> str:
    try:
        return str((await connection.ask("ROLE"))[0])
    except (Definite, Indefinite) as error:
        return str(error)


class _OptimisticTransaction:
    """An open transaction that reads immediately and buffers its writes until the commit. It reads its own writes."""

    def __init__(self, client: RedisClient) -> None:
        self._client = client
        self.read_keys: set[str] = set()
        self.writes: dict[str, Any] = {}
        self.error: Exception | None = None  # of a read; it closed the connection, and with it the watches of earlier reads

    async def get(self, key: str) -> Any:
        """Watch a register, then read and return its value."""
        if key in self.writes:
            return self.writes[key]
        try:
            await self._client.ask_primary("WATCH", KEY_PREFIX + key)
            text = await self._client.ask_primary("GET", KEY_PREFIX + key)
        except (Definite, Indefinite) as error:
            self.error = error
            raise
        self.read_keys.add(key)
        return None if text is None else json.loads(text)

    async def put(self, key: str, value: Any) -> None:
        """Buffer a write until the commit."""
        self.writes[key] = value

    async def append(self, key: str, value: Any) -> None:
        """Append an element to the list that a register holds."""
        self.writes[key] = [*(await self.get(key) or ()), value]
