"""Compares one MySQL or MariaDB table in two snapshots.

InnoDB does not say which rows are new, so the server computes checksums: one for each range of the primary key and, where that differs,
one for each bucket of rows with like hashes. Only the buckets that differ are fetched. Ranges that changed lately come first, and then the
highest keys. The search ends early once the rows found account for every write that the server has counted: each write adds at most one
row version and removes at most one, so if as many were found, and the number of rows has changed as counted, no other row differs.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.apps.scenarios.queries import convert_value
from splitbrain.harness.apps.scenarios.stores.changes import MAX_CHANGED_ROWS
from splitbrain.harness.apps.scenarios.stores.ledger import MAX_VALUE_BYTES, TOO_MANY, Version

RANGE_ROWS = 2000
MAX_FETCHED_ROWS = 500_000
MAX_COPIED_ROWS = 10_000
INTEGERS = ("tinyint", "smallint", "mediumint", "int", "bigint")
ORDERED = (*INTEGERS, "decimal", "char", "varchar", "binary", "varbinary", "uuid", "date", "datetime", "timestamp")  # sort as they compare
NUMBERED = ("bit", "enum", "set")
SHORT = (*ORDERED, *NUMBERED, "float", "double", "time", "year")
LONG = ("mediumtext", "longtext", "mediumblob", "longblob", "json")
OVERLOOKED = "some of its changes were noticed too late to read the earlier rows"


class Missed(Exception):
    """The table cannot be compared this time. The text is the reason."""


class Column(NamedTuple):
    """A stored column, with its DATA_TYPE."""

    name: str
    kind: str
    is_nullable: bool
    is_generated: bool = False


class Range(NamedTuple):
    """The rows whose first key column is in [low, high), as SQL literals. `sums` is their count and checksum in the held snapshot."""

    low: str | None = None
    high: str | None = None
    sums: tuple[int, int] | None = None


class Writes(NamedTuple):
    """A number of inserts, updates and deletes, and by how many rows they made the table grow."""

    operations: int
    growth: int


class Comparison:
    """The row versions that differ between the `old` and `new` connection. `old` is None if the table did not exist then."""

    def __init__(self, old: Any, new: Any, table: str, columns: Sequence[Column], key: Sequence[str], has_images: bool) -> None:
        self._image = select_image(columns, choose_hash(new)) if has_images else ""
        self._old = old
        self._new = new
        self._table = table
        self._columns = columns
        self._first = next((quote(column.name) for column in columns if (column.name,) == key[:1] and column.kind in ORDERED), None)
        # CRC32 is linear, so in a sum, like changes to two rows could cancel out. The outer one, of its digits, is not.
        self._hash = f"CRC32(CRC32(CONCAT_WS(',', {', '.join(map(_hash_column, columns))})))"
        self.removed: list[Version] = []
        self.added: list[Version] = []

    @property
    def found(self) -> Writes:
        """Return the fewest writes that explain the versions found."""
        return Writes(max(len(self.removed), len(self.added)), len(self.added) - len(self.removed))

    def search(self, ranges: Sequence[Range], counted: Writes | None) -> list[Range]:
        """Compare ranges until `counted` is accounted for. Return all ranges for the new snapshot, those that changed first."""
        waiting = list(reversed(ranges))
        changed: list[Range] = []
        same: list[Range] = []
        while waiting and self.found != counted:
            part = waiting.pop()
            if (part.sums is None or part.sums[0] > 2 * RANGE_ROWS) and (middle := self._find_split(part)):
                waiting.append(Range(part.low, middle))
                part = Range(middle, part.high)
            before, after = part.sums or self._sum(self._old, part), self._sum(self._new, part)
            if before != after:
                self._compare_buckets(part, before, after)
            (same if before == after else changed).append(part._replace(sums=after))
        return [*changed, *same, *reversed(waiting)]

    def compare_with_copy(self, copy: Counter[tuple[Any, ...]]) -> Counter[tuple[Any, ...]]:
        """Compare a table that has no snapshots with a copy of its rows, and return the next copy."""
        rows = self._read_rows(self._new, f"TRUE LIMIT {MAX_COPIED_ROWS + 1}")
        if rows.total() > MAX_COPIED_ROWS:
            raise Missed(f"its storage engine has no snapshots, and it has more than {MAX_COPIED_ROWS} rows")
        self._record(copy, rows)
        return rows

    def _find_split(self, part: Range) -> str | None:
        """Return the key above which a range has RANGE_ROWS rows, or None if it is not that large."""
        if not self._first:
            return None
        where = self._select(part) + (f" AND {self._first} > {part.low}" if part.low else "")
        order = f"ORDER BY {self._first} DESC LIMIT 1 OFFSET {RANGE_ROWS}"
        for (value,) in fetch(self._new, f"SELECT {self._first} FROM {self._table} WHERE {where} {order}"):
            return f"x'{value.hex()}'" if isinstance(value, bytes) else str(self._new.escape(value))
        return None

    def _select(self, part: Range) -> str:
        bounds = [f"{self._first} {operator} {bound}" for operator, bound in ((">=", part.low), ("<", part.high)) if bound]
        return " AND ".join(bounds) or "TRUE"

    def _sum(self, connection: Any, part: Range) -> tuple[int, int]:
        rows = fetch(connection, f"SELECT COUNT(*), SUM({self._hash}) FROM {self._table} WHERE {self._select(part)}")
        return next(((count, int(total or 0)) for count, total in rows), (0, 0))

    def _compare_buckets(self, part: Range, before: tuple[int, int], after: tuple[int, int]) -> None:
        if abs(after[0] - before[0]) > MAX_CHANGED_ROWS:
            raise Missed(TOO_MANY)
        bucket = f"{self._hash} % {2 * math.isqrt(max(before[0], after[0])) + 1}"
        where = self._select(part)
        query = f"SELECT {bucket}, COUNT(*), SUM({self._hash}) FROM {self._table} WHERE {where} GROUP BY 1"
        old, new = set(fetch(self._old, query)), set(fetch(self._new, query))
        if (sum(row[1] for row in old), sum(row[2] for row in old)) != before:
            raise Missed(OVERLOOKED)
        if sum(row[1] for row in old ^ new) > MAX_FETCHED_ROWS:
            raise Missed("too many of its rows changed at once for a table without a usable primary key")
        where += f" AND {bucket} IN ({', '.join({str(row[0]) for row in old ^ new})})"
        self._record(self._read_rows(self._old, where), self._read_rows(self._new, where))
        if self.found.operations > MAX_CHANGED_ROWS:
            raise Missed(TOO_MANY)

    def _read_rows(self, connection: Any, where: str) -> Counter[tuple[Any, ...]]:
        values = ", ".join(filter(None, [*map(_shorten, self._columns), self._image]))
        count = len(self._columns)
        rows = fetch(connection, f"SELECT {values} FROM {self._table} WHERE {where}")
        return Counter((*row[:count], pack_image(row[count:])) for row in rows)

    def _record(self, old: Counter[tuple[Any, ...]], new: Counter[tuple[Any, ...]]) -> None:
        names = [column.name for column in self._columns]
        for versions, rows in ((self.removed, old - new), (self.added, new - old)):
            versions += [(row, dict(zip(names, map(convert_value, row[:-1]), strict=True))) for row in rows.elements()]


def fetch(connection: Any, query: str) -> Sequence[tuple[Any, ...]]:
    """Return the rows of a statement; none without a connection."""
    if connection is None:
        return ()
    with connection.cursor() as cursor:
        cursor.execute(query)
        return tuple(cursor.fetchall())


def quote(name: str) -> str:
    """Return a name as an SQL identifier."""
    return "`" + name.replace("`", "``") + "`"


def choose_hash(connection: Any) -> str:
    """Return a format for the SQL of a value's hash. MySQL has no built-in MD5 since 9.6."""
    version = connection.get_server_info()
    has_md5 = "MariaDB" in version or [int(part) for part in re.findall(r"\d+", version)[:2]] < [9, 6]
    return "MD5({})" if has_md5 else "SHA2({}, 256)"


def select_image(columns: Sequence[Column], hashed: str) -> str:
    """Return SQL for the parts of a row's image: its digest, and the exact bytes of each column that is not generated."""
    return ", ".join([select_digest(columns, hashed), *(_select_bytes(column) for column in columns if not column.is_generated)])


def select_digest(columns: Sequence[Column], hashed: str) -> str:
    """Return SQL for a number of 60 bits that stands for a row. `hashed` is the result of `choose_hash`."""
    parts = [  # MySQL's QUOTE fails on bytes that are no UTF-8, but any bytes are latin1
        f"CAST(QUOTE(CONVERT({_select_bytes(column)} USING latin1)) AS BINARY)"
        if column.kind in SHORT
        else f"IFNULL({hashed.format(_select_bytes(column))}, '')"
        for column in columns
        if not column.is_generated
    ]
    row = f"CONCAT_WS(',', {', '.join(parts) or 0})"
    return f"CAST(CONV(LEFT({hashed.format(row)}, 15), 16, 10) AS UNSIGNED)"


def pack_image(parts: Sequence[Any]) -> bytes:
    """Return the image for the result of `select_image`."""
    return msgspec.msgpack.encode(parts)


def _select_bytes(column: Column) -> str:
    name = quote(column.name)
    if column.kind in NUMBERED:
        return f"CAST(CAST({name} AS UNSIGNED) AS BINARY)"
    if column.kind.endswith("blob"):
        return name
    return f"CAST({name} + 0e0 AS BINARY)" if column.kind == "float" else f"CAST({name} AS BINARY)"  # a float's own text has six digits


def _hash_column(column: Column) -> str:
    """Return SQL for a short text that stands for a column's value, in any character set."""
    value = quote(column.name)
    if column.kind == "float":
        value += " + 0e0"  # a float's own text has six digits
    if column.kind not in INTEGERS:
        value = f"CRC32({value})"
    return f"IFNULL({value}, 'null')" if column.is_nullable else value


def _shorten(column: Column) -> str:
    name = quote(column.name)
    described = f"CONCAT('<', LENGTH({name}), ' bytes, digest ', HEX(CRC32({name})), '>')"
    return f"IF(LENGTH({name}) > {MAX_VALUE_BYTES}, {described}, {name})" if column.kind in LONG else name
