"""More data types stored in SQL tables: sets, queues, locks, and rows that must be unique under a predicate.

Each uses one or two ordinary statements, and each exposes another way to lose or repeat an operation. Single statements are assumed to be
atomic. Each database supplies its own way to take a row from a queue.

A run's tables are created by each database's tables.py:

    things        registers and counters (column `value`), and lists (column `items`: JSON values joined by commas)
    members       the elements of sets
    queued        the values in queues and stacks
    locks         a row for each lock, with its latest fencing token
    rows0, rows1  the rows of `insert_if_none`
"""

from __future__ import annotations

import abc
import json
from collections.abc import Callable, Mapping
from typing import Any, TypeAlias

import msgspec

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.capabilities import Answer, Ext, Result

Rows: TypeAlias = list[tuple[Any, ...]]
DUMP_SQL = """select name, value, items, null from things where left(name, %s) = %s
union all select name, null, null, element from members where left(name, %s) = %s order by 1, 4"""
ADD_MEMBER_SQL = "insert into members (name, element) values (%s, %s)"
REMOVE_MEMBER_SQL = "delete from members where name = %s and element = %s"
ENQUEUE_SQL = "insert into queued (name, value) values (%s, %s)"
RELEASE_SQL = "update locks set held = false where name = %s and token = %s and held"
INSERT_ROW_SQL = "insert into rows{} (id, name) values (%s, %s)"
OLDEST, NEWEST, LARGEST = ORDERS = ("id", "id desc", "cast(value as decimal(20)) desc")  # in which values leave a queue


class SqlObjects(abc.ABC):
    """A mixin with the capabilities Set, ElementSet, Queue, Stack, PriorityQueue, Lock, PredicateInserts and Replica."""

    def __init__(self) -> None:
        self._tokens: dict[str, int] = {}  # lock that this client holds -> its fencing token

    @abc.abstractmethod
    async def ask_read(self, statement: str, *values: Any) -> Rows:
        """Execute a read-only statement."""

    @abc.abstractmethod
    async def ask_write(self, statement: str, *values: Any) -> Rows:
        """Execute a statement on the primary."""

    @abc.abstractmethod
    async def ask_own(self, statement: str, *values: Any) -> Rows:
        """Execute a statement on the client's own node, which may be a replica."""

    @abc.abstractmethod
    async def update_rows(self, statement: str, *values: Any) -> bool:
        """Execute an UPDATE or DELETE on the primary, and return whether it matched a row."""

    @abc.abstractmethod
    async def insert_new(self, statement: str, *values: Any) -> bool:
        """Execute an INSERT on the primary, and return False if the key already exists."""

    @abc.abstractmethod
    async def in_transaction(self, body: Callable[[], Answer[Any]], writes: bool = True) -> Any:
        """Run the statements of `body` as one transaction."""

    @abc.abstractmethod
    async def take_first(self, name: str, order: str) -> Any:
        """Remove and return a queue's first value in the given SQL order, or None if it is empty."""

    @abc.abstractmethod
    async def take_lock(self, name: str) -> int | None:
        """Mark the lock's row as held, and return the new fencing token. Return None if it is already held."""

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Put an element into a set."""
        await self.insert_new(ADD_MEMBER_SQL, name, json.dumps(element))

    async def remove(self, name: str, element: Any, ext: Ext = None) -> bool:
        """Take an element out of a set; False if it was not there."""
        return await self.update_rows(REMOVE_MEMBER_SQL, name, json.dumps(element))

    async def contains(self, name: str, element: Any, ext: Ext = None) -> bool:
        """Return whether the element is in the set."""
        return bool(await self.ask_read("select 1 from members where name = %s and element = %s", name, json.dumps(element)))

    async def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """Return all elements of a set."""
        rows = await self.ask_read("select element from members where name = %s", name)
        return [msgspec.json.decode(element) for (element,) in rows]

    async def enqueue(self, name: str, value: Any, ext: Ext = None) -> None:
        """Add a value to the end of a queue."""
        await self.ask_write(ENQUEUE_SQL, name, json.dumps(value))

    async def dequeue(self, name: str, ext: Ext = None) -> Any:
        """Remove and return the oldest value, or None if there is none."""
        return await self.take_first(name, OLDEST)

    async def push(self, name: str, value: Any, ext: Ext = None) -> None:
        """Put a value on a stack."""
        await self.enqueue(name, value)

    async def pop(self, name: str, ext: Ext = None) -> Any:
        """Remove and return the newest value, or None if there is none."""
        return await self.take_first(name, NEWEST)

    async def insert(self, name: str, value: int, ext: Ext = None) -> None:
        """Put a number into a priority queue."""
        await self.enqueue(name, value)

    async def take_largest(self, name: str, ext: Ext = None) -> int | None:
        """Remove and return the largest number, or None if there is none."""
        found = await self.take_first(name, LARGEST)
        return None if found is None else int(found)

    async def acquire(self, name: str, ext: Ext = None) -> Any:
        """Try to take a lock by marking its row as held. Return the fencing token in a Result, or False if another client holds it."""
        token = await self.take_lock(name)
        if token is None:
            return False
        self._tokens[name] = token
        return Result(True, {"token": token})

    async def release(self, name: str, ext: Ext = None) -> None:
        """Release a lock. If the statement is refused, the lock is still held, so the token is forgotten only after success."""
        if name not in self._tokens or not await self.update_rows(RELEASE_SQL, name, self._tokens[name]):
            raise Definite("not released: this client does not have the lock any more")
        del self._tokens[name]

    async def insert_if_none(self, key: str, table: int, row: int, ext: Ext = None) -> bool | Result:
        """Insert a row only if neither of the two tables has one with this key. Return whether it was inserted."""

        async def body() -> bool:
            for other in (0, 1):
                if await self.ask_write(f"select id from rows{other} where name = %s", key):
                    return False
            await self.ask_write(INSERT_ROW_SQL.format(table), row, key)
            return True

        return bool(await self.in_transaction(body))

    async def dump(self, prefix: str = "", ext: Ext = None) -> Mapping[str, Any]:
        """Return this node's local copy of the registers, lists and sets."""
        contents: dict[str, Any] = {}
        for name, value, items, element in await self.ask_own(DUMP_SQL, len(prefix), prefix, len(prefix), prefix):
            if element is not None:
                contents.setdefault(name, []).append(msgspec.json.decode(element))
            else:
                contents[name] = json.loads(value if value is not None else f"[{items}]")
        return contents
