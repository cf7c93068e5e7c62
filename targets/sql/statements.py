"""Builds the tables and statements of a set of SQL variants, in one dialect.

All tables have the same columns, with a row for each key:

    id    the key, as the primary key. It prevents a second row for a key at every isolation level, however the row is looked up
    name  the key again, with a unique index, an ordinary one, or none
    grp   a number that neighbouring keys share, for statements with a predicate
    val   a register's value as JSON, or a list's elements, each after a comma

The parameters are $1 for the key, $2 for its group, and $3 for the value.
"""

from __future__ import annotations

import functools
import re
import zlib
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.events.subject import Template

MIN_SEVERAL_TABLES, PARTITIONS, GROUP_COUNT = 3, 3, 10_000
LOOKUP_COLUMNS = {"primary-key": "id", "unique-index": "name", "secondary-index": "name", "no-index": "name"}
TABLE_NAMES = tuple(f"txn{number}" for number in range(len(LOOKUP_COLUMNS)))  # a run uses the first few
ROW = "($1, $1, $2, $3)"
PARAMETER = re.compile(r"\$(\d)")


class Dialect(NamedTuple):
    """The SQL in which databases differ.

    key_type, value_type  the types of the columns
    concatenation         joins the texts {0} and {1}
    upsert                inserts {row} into {table}, or sets `val` to {value} if a row has the same {columns}
    old_value             how that statement names the row's `val`; never by the table's name, which may get a prefix
    merge                 whether it has MERGE
    share_lock            the clause of a SELECT that takes shared locks
    returning             the clause that makes UPDATE and DELETE return rows; "" if the connection returns their count
    duplicate_key         how the error for a duplicate key begins
    table_options         follows CREATE TABLE
    inline_indexes        indexes and partitions are part of CREATE TABLE, and not statements of their own
    """

    key_type: str
    value_type: str
    concatenation: str
    upsert: str
    old_value: str
    merge: bool
    share_lock: str
    returning: str
    duplicate_key: str
    table_options: str = ""
    inline_indexes: bool = False


class Table(NamedTuple):
    """A table, with the variant by which its rows are looked up."""

    name: str
    lookup: str


class Statements:
    """The SQL of a run. `templates` lists its statements, and `positions` finds one by (table's name or "", action)."""

    def __init__(self, dialect: Dialect, variants: Sequence[str]) -> None:
        self.dialect, self.variants = dialect, variants
        lookups = [variant for variant in variants if variant in LOOKUP_COLUMNS]
        count = max(len(lookups), MIN_SEVERAL_TABLES if "several-tables" in variants else 1)
        self.tables = [Table(TABLE_NAMES[number], lookups[number % len(lookups)]) for number in range(count)]
        self.templates: list[Template] = []
        self.positions: dict[tuple[str, str], int] = {}
        for action in ("begin", "commit", "rollback"):
            self._add("", action, Template(action))
        for action in ("savepoint", "rollback to savepoint", "release savepoint"):
            self._add("", action, Template(f"{action} s", variants=("savepoints",)))
        scans = " union all ".join(f"select id, val from {table.name}" for table in self.tables)
        self._add("", "scan", Template(scans, tuple(table.name for table in self.tables)))
        for table in self.tables:
            for action, variant, text in (*self._list_reads(table), *self._list_writes(table)):
                if not variant or variant in variants:
                    self._add(table.name, action, Template(text, (table.name,), (variant,) if variant else ()))

    def _add(self, table: str, action: str, template: Template) -> None:
        self.positions[table, action] = len(self.templates)
        self.templates.append(template)

    def _list_reads(self, table: Table) -> Iterator[tuple[str, str, str]]:
        """Yield (action, variant or "", text) for each way to read a key."""
        select = f"select id, val from {table.name} where {LOOKUP_COLUMNS[table.lookup]} = $1"
        yield "select", "", select
        yield "for-update", "for-update", f"{select} for update"
        yield "for-share", "for-share", f"{select} {self.dialect.share_lock}"
        yield "predicate-read", "predicate-read", f"select id, val from {table.name} where grp = $2"
        yield "lock", "delete-insert", f"{select} for update"

    def _list_writes(self, table: Table) -> Iterator[tuple[str, str, str]]:
        """Yield (action, variant or "", text) for each way to write a key, first for registers and then for lists."""
        dialect, name, column = self.dialect, table.name, LOOKUP_COLUMNS[table.lookup]
        yield "insert", "", f"insert into {name} values {ROW}"
        yield "insert row", "", f"insert into {name} values ($3, $1, $2, '')"  # one of several rows with this name
        yield "delete", "delete-insert", f"delete from {name} where grp = $2 and name = $1{dialect.returning}"
        conflict = self._unique_columns if table.lookup == "unique-index" else "id"
        for kind in ("put", "append"):
            value, upserted = ("$3" if kind == "put" else dialect.concatenation.format(old, "$3") for old in ("val", dialect.old_value))
            yield f"upsert {kind}", "upsert", dialect.upsert.format(table=name, row=ROW, columns=conflict, value=upserted)
            yield f"update {kind}", "update-insert", f"update {name} set val = {value} where {column} = $1{dialect.returning}"
            yield (
                f"merge {kind}",
                "merge",
                f"merge into {name} using (values ($1)) as s (k) on {column} = k when matched then update set val = {value} "
                "when not matched then insert values (k, k, $2, $3)",
            )

    @property
    def _unique_columns(self) -> str:
        """The columns of a unique index. That of a partitioned table must include the partition key."""
        return "name, id" if "partitioned" in self.variants else "name"

    def find_table(self, key: str) -> Table:
        """Return the table that holds a key. The run's prefix is left out, so that a replay uses the same one."""
        return self.tables[zlib.crc32(_strip_run_prefix(key).encode()) % len(self.tables)]

    def list_schema(self, prefix: str = "") -> list[Template]:
        """Return the statements that create the tables, with this prefix before each name."""
        extras = tuple(variant for variant in ("several-tables", "partitioned") if variant in self.variants)
        return [
            Template(text, (table.name,), (table.lookup, *extras)) for table in self.tables for text in self._create_table(table, prefix)
        ]

    def define_table(self, table: Table) -> str:
        """Return what follows the name in a table's CREATE TABLE."""
        dialect = self.dialect
        parts = [f"id {dialect.key_type} primary key", f"name {dialect.key_type} not null", "grp int not null", f"val {dialect.value_type}"]
        parts += [f"unique ({self._unique_columns})"] if table.lookup == "unique-index" else []
        parts += [f"key ({column})" for column in self._list_indexed_columns(table) if dialect.inline_indexes]
        partitions = f" partition by key (id) partitions {PARTITIONS}" if dialect.inline_indexes else " partition by hash (id)"
        return f"({', '.join(parts)}){dialect.table_options}{partitions if 'partitioned' in self.variants else ''}"

    def _create_table(self, table: Table, prefix: str) -> Iterator[str]:
        name = prefix + table.name
        yield f"create table {name} {self.define_table(table)}"
        if self.dialect.inline_indexes:
            return
        for number in range(PARTITIONS if "partitioned" in self.variants else 0):
            yield f"create table {name}_p{number} partition of {name} for values with (modulus {PARTITIONS}, remainder {number})"
        yield from (f"create index on {name} ({column})" for column in self._list_indexed_columns(table))

    def _list_indexed_columns(self, table: Table) -> list[str]:
        """Return the columns with an ordinary index."""
        has_predicates = table.lookup != "no-index" and not {"predicate-read", "delete-insert"}.isdisjoint(self.variants)
        return [*(["name"] if table.lookup == "secondary-index" else []), *(["grp"] if has_predicates else [])]


@functools.cache
def build_statements(dialect: Dialect, variants: tuple[str, ...]) -> Statements:
    """Return the SQL of these variants. All clients of a run share it."""
    return Statements(dialect, variants)


@functools.cache
def _convert_parameters(text: str) -> tuple[str, tuple[int, ...]]:
    return PARAMETER.sub("%s", text), tuple(int(number) - 1 for number in PARAMETER.findall(text))


def bind_parameters(template: Template, values: Sequence[Any]) -> tuple[str, list[Any]]:
    """Return a statement and its values as the client libraries take them: with %s for each use of a parameter."""
    text, positions = _convert_parameters(template.text)
    return text, [values[position] for position in positions]


def find_group(key: str) -> int:
    """Return a key's group. Keys that differ only in their last character share one, and the workloads use those together."""
    return zlib.crc32(_strip_run_prefix(key)[:-1].encode()) % GROUP_COUNT


def _strip_run_prefix(key: str) -> str:
    return key.rpartition("-")[2]
