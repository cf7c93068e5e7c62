"""Runs transactions with varied SQL: each read and write picks one of the run's variants, and every statement is recorded.

Invariant: at every isolation level a write changes exactly the row of its key, or else the whole transaction fails. A write that finds no
row inserts one, so the primary key rejects it if it overlooked a concurrent one. No error but that duplicate key is ever caught.
"""

from __future__ import annotations

import itertools
import json
import zlib
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Protocol

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.generators.rng import Dice
from splitbrain.harness.core.protocols.capabilities import MicroOp, Result
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.varied_sql import SQL
from splitbrain.targets.sql.objects import Rows
from splitbrain.targets.sql.statements import Statements, Table, bind_parameters, find_group
from splitbrain.targets.sql.variants import READS, WRITES

LOCKING_READS = ("for-update", "for-share")
ROLLED_BACK_VALUE = -999_999  # written only after a savepoint, and always rolled back: no read may return it
TRANSACTION_NUMBERS, RESPONSE_NUMBERS = itertools.count(), itertools.count()  # shared by all clients of a run


class _Client(Protocol):
    """The part of `SqlClient` that a transaction uses."""

    access: Access

    async def ask(self, route: str, statement: str, *values: Any) -> Rows: ...
    async def in_transaction(self, body: Callable[[], Awaitable[Any]], writes: bool = True) -> Any: ...
    def resume_transaction(self) -> None: ...


class VariedTransaction:
    """One transaction of a client. It implements `OpenTransaction`.

    `route` names the client's connection. A transaction that only reads (`writes` is false) takes no locks: it may run on a replica.
    """

    def __init__(self, client: _Client, statements: Statements, route: str = "primary", writes: bool = True) -> None:
        self._client, self._statements, self._route, self._writes = client, statements, route, writes
        variants = statements.variants
        self._read_variants = [each for each in variants if each in READS and (writes or each not in LOCKING_READS)] or ["select"]
        self._write_variants = [each for each in variants if each in WRITES]
        self._dice = Dice(zlib.crc32(",".join(variants).encode()), next(TRANSACTION_NUMBERS))
        self._sent: list[list[Any]] = []
        self._in_savepoint = False

    async def run(self, body: Callable[[], Awaitable[Any]]) -> Result:
        """Run `body` between BEGIN and COMMIT. Its statements go into the `ext` of the result or of the error."""
        ending = "rollback"

        async def recorded_body() -> Any:
            nonlocal ending
            self._record("", "begin")
            answer = await body()
            ending = "commit"
            return answer

        try:
            return Result(await self._client.in_transaction(recorded_body, self._writes), {SQL: self._sent})
        except (Definite, Indefinite) as error:
            error.ext = {SQL: self._sent} if self._sent else None
            raise
        finally:
            if self._sent:
                self._record("", ending)

    async def apply(self, micro_ops: Sequence[MicroOp], lists: bool) -> list[list[Any]]:
        """Perform micro-ops on lists or on registers, and return them with the values read."""
        done: list[list[Any]] = []
        for f, key, value in micro_ops:
            if f == "r":
                found = await self.get(key)
                done.append([f, key, [] if lists and found is None else found])
            else:
                await (self.append if lists else self.put)(key, value)
                done.append([f, key, value])
        return done

    async def get(self, key: str) -> Any:
        """Return a register's value or a list, or None if the key was never written."""
        variant = self._dice.choice(self._read_variants)
        values = await self._read(variant, key)
        # At READ COMMITTED, a locking read that waited for a row which was then replaced finds neither the old row nor the new one.
        if not values and variant in LOCKING_READS and "delete-insert" in self._write_variants:
            values = await self._read("select", key)
        return decode_values(values)

    async def put(self, key: str, value: Any) -> None:
        """Write a register."""
        await self._guard(lambda written: self._write("put", key, json.dumps(written)), value, ROLLED_BACK_VALUE)

    async def append(self, key: str, value: Any) -> None:
        """Append an element to a list: in place or by read-modify-write, as the option `appends` says."""
        in_place = self._client.access.options["appends"] == "in-place"
        before = "" if in_place else "".join(f",{json.dumps(element)}" for element in await self.get(key) or ())
        kind = "append" if in_place else "put"
        await self._guard(lambda element: self._write(kind, key, f"{before},{json.dumps(element)}"), value, ROLLED_BACK_VALUE)

    async def insert_if_none(self, key: str, table: int, row: int) -> bool:
        """Insert a row only if no table has one with this name. Return whether it was inserted."""
        tables = self._statements.tables
        for other in tables:
            if await self._ask(other, self._dice.choice(self._read_variants), key):
                return False
        chosen = tables[(tables.index(self._statements.find_table(key)) + table) % len(tables)]
        await self._guard(lambda number: self._ask(chosen, "insert row", key, find_group(key), str(number)), row, -1 - row)
        return True

    async def read_balances(self, accounts: Sequence[str]) -> Result:
        """Return the accounts' balances, read by one statement outside any transaction, and so from one snapshot."""
        balances: dict[str, int] = {}
        for account, value in await self._ask(None, "scan"):
            if account in accounts:
                balances[account] = balances.get(account, 0) + int(value)  # a row that is returned twice changes the total
        return Result(balances, {SQL: self._sent})

    async def _guard(self, write: Callable[[Any], Awaitable[Any]], value: Any, decoy: Any) -> None:
        """Write a value. With savepoints, a third of the writes do so inside one, and a third first write a decoy and roll that back."""
        manner = self._dice.below(3) if "savepoints" in self._statements.variants else 0
        if manner:
            await self._ask(None, "savepoint")
            self._in_savepoint = True
        if manner == 2:
            await write(decoy)
            await self._ask(None, "rollback to savepoint")
        await write(value)
        if manner:
            await self._ask(None, "release savepoint")
            self._in_savepoint = False

    async def _write(self, kind: str, key: str, text: str) -> None:
        """Set ("put") or extend ("append") the text in a key's row, and create the row if there is none."""
        table, variant = self._statements.find_table(key), self._dice.choice(self._write_variants)
        values = (key, find_group(key), text)
        if variant == "update-insert":
            await self._update_or_insert(table, f"update {kind}", values)
        elif variant == "delete-insert":
            await self._replace_row(table, kind, values)
        else:
            await self._ask(table, f"{variant} {kind}", *values)

    async def _update_or_insert(self, table: Table, update: str, values: tuple[str, int, str]) -> None:
        """Update the row, or else insert it. Inside a savepoint, an insert that comes too late is followed by another update."""
        if await self._change(table, update, *values):
            return
        try:
            await self._ask(table, "insert", *values)
        except Definite as error:
            if not self._in_savepoint or not str(error).startswith(self._statements.dialect.duplicate_key):
                raise
            self._client.resume_transaction()
            await self._ask(None, "rollback to savepoint")  # nothing was written since the savepoint
            if not await self._change(table, update, *values):  # the other row is not in this transaction's snapshot
                raise

    async def _replace_row(self, table: Table, kind: str, values: tuple[str, int, str]) -> None:
        """Delete the row by a predicate, and insert a new one."""
        key, group, text = values
        if kind == "put":
            await self._change(table, "delete", key, group)
        # An append needs the old list. If it has locked no row it must delete none, since one may have been committed meanwhile.
        elif locked := await self._read("lock", key):
            if not await self._change(table, "delete", key, group):
                raise Definite("the locked row was not deleted")
            text = "".join(locked) + text
        await self._ask(table, "insert", key, group, text)

    async def _read(self, action: str, key: str) -> list[str]:
        """Return the text of each row of a key. A correct server has at most one."""
        values = (key, find_group(key)) if action == "predicate-read" else (key,)
        return [text for row_key, text in await self._ask(self._statements.find_table(key), action, *values) if row_key == key]

    async def _change(self, table: Table, action: str, *values: Any) -> bool:
        """Execute an UPDATE or DELETE, and return whether it matched a row."""
        rows = await self._ask(table, action, *values)
        return bool(rows if self._statements.dialect.returning else rows[0][0])

    async def _ask(self, table: Table | None, action: str, *values: Any) -> Rows:
        name = table.name if table is not None else ""
        text, bound = bind_parameters(self._statements.templates[self._statements.positions[name, action]], values)
        try:
            return await self._client.ask(self._route, text, *bound)
        finally:
            self._record(name, action, *values)

    def _record(self, table: str, action: str, *values: Any) -> None:
        self._sent.append([next(RESPONSE_NUMBERS), self._statements.positions[table, action], *values])


def decode_values(texts: Sequence[str]) -> Any:
    """Return the list or the register's value in a key's rows. Several rows give a value that the checkers reject."""
    if not texts:
        return None
    if texts[0].startswith(","):
        return json.loads(f"[{''.join(texts)[1:]}]")
    return json.loads(texts[0]) if len(texts) == 1 else f"{len(texts)} rows: {' and '.join(texts)}"
