"""Reads what changes in an SQLite database, by comparing two copies of it in memory."""

from __future__ import annotations

import contextlib
import re
import sqlite3
from collections.abc import Callable, Iterator

from splitbrain.harness.apps.scenarios.queries import convert_value
from splitbrain.harness.apps.scenarios.stores.changes import MAX_CHANGED_ROWS, RowChange, Table
from splitbrain.harness.apps.scenarios.stores.ledger import DROPPED, REWRITTEN, TOO_MANY, Ledger, Version

OBJECTS = "SELECT name, type, rootpage, sql FROM {}.sqlite_master WHERE type IN ('table', 'view') AND name NOT LIKE 'sqlite^_%' ESCAPE '^'"
# The tables in which a full-text or spatial index keeps its structure. That depends on the order of the writes, and its content does not.
INDEX_SUFFIXES = ("data", "idx", "docsize", "config", "segments", "segdir", "stat", "node", "parent", "rowid")
# A spatial index has its content nowhere else, whereas a full-text index keeps that in an ordinary table.
SPATIAL_MODULE = re.compile(r"\bUSING\s+(rtree|rtree_i32|geopoly)\b", re.IGNORECASE)
BUILT_IN_COLLATIONS = ("BINARY", "NOCASE", "RTRIM")


class SqliteStore:
    """The `Store` for SQLite. `read_image` returns the database's committed state as the bytes of a file."""

    def __init__(self, service: str, read_image: Callable[[], bytes]) -> None:
        self.service = service
        self._read_image = read_image
        self._ledger = Ledger()
        self.unseen = self._ledger.unseen
        self.views = self._ledger.views
        self._image = b""  # none until `begin_at`

    def begin_at(self, image: bytes) -> None:
        """Report only what changes after this state."""
        self._image = image

    def take_changes(self) -> list[RowChange]:
        """Return the committed net changes since the previous call."""
        image = self._read_image()
        if self._image and image != self._image:
            try:
                self._compare(self._image, image)
            except sqlite3.Error as error:
                self.unseen.setdefault("", f"it cannot be read: {error}")
        self._image = image
        return self._ledger.take()

    def describe_table(self, table: str) -> Table:
        """Return the keys of a table that `take_changes` has named."""
        return self._ledger.tables.get(table, Table())

    def close(self) -> None:
        """Do nothing: it keeps no connection."""

    def _compare(self, old: bytes, new: bytes) -> None:
        with _open_images(before=old, after=new) as connection:
            earlier, present = self._list_tables(connection, "before"), self._list_tables(connection, "after")
            for table in earlier - present:
                self._ledger.miss(table, DROPPED)
            for table in sorted(present):
                try:
                    self._compare_table(connection, table, is_new=table not in earlier)
                except sqlite3.OperationalError as error:  # it needs a function or a collation of the application
                    self._ledger.miss(table, f"it cannot be read: {error}")

    def _list_tables(self, connection: sqlite3.Connection, schema: str) -> set[str]:
        """Return the tables that hold rows of their own, and note the views."""
        objects = connection.execute(OBJECTS.format(quote(schema))).fetchall()
        tables, structure = set(), set()
        for name, kind, first_page, definition in objects:
            if kind == "view":
                self.views.add(name.lower())
            elif first_page:
                tables.add(name)
            else:  # a virtual table
                structure |= {f"{name}_{suffix}" for suffix in INDEX_SUFFIXES}
                if SPATIAL_MODULE.search(definition):
                    tables.add(name)
        return tables - structure

    def _compare_table(self, connection: sqlite3.Connection, table: str, is_new: bool) -> None:
        described = connection.execute("SELECT name, pk FROM pragma_table_info(?, 'after')", [table]).fetchall()
        columns = [name for name, _ in described]
        if not is_new and columns != [name for (name,) in connection.execute("SELECT name FROM pragma_table_info(?, 'before')", [table])]:
            self._ledger.miss(table, REWRITTEN)
            return
        key = tuple(name for name, place in sorted(described, key=lambda column: column[1]) if place)
        references = connection.execute("""SELECT "from", "table" FROM pragma_foreign_key_list(?, 'after')""", [table]).fetchall()
        self._ledger.tables[table] = Table(key, dict(references))

        # A column's own collation may take a change of letter case for no change. Without a key, the rowid keeps equal rows apart.
        selected = ", ".join([*(f"{quote(column)} COLLATE BINARY" for column in columns), *([] if key else ["_rowid_"])])
        before, after = (f"SELECT {selected} FROM {quote(schema)}.{quote(table)}" for schema in ("before", "after"))

        def fetch(query: str) -> list[Version]:
            rows = (row[: len(columns)] for row in connection.execute(query).fetchmany(MAX_CHANGED_ROWS + 1))
            return [(row, dict(zip(columns, map(convert_value, row), strict=True))) for row in rows]

        removed, added = ([], fetch(after)) if is_new else (fetch(f"{before} EXCEPT {after}"), fetch(f"{after} EXCEPT {before}"))
        if max(len(removed), len(added)) > MAX_CHANGED_ROWS:
            self._ledger.miss(table, TOO_MANY)
        elif removed or added:
            self._ledger.add(table, removed, added, ("", table))


def explain_unreadable(image: bytes) -> str:
    """Return why this Python's SQLite cannot read the schema of a database, or ""."""
    try:
        with _open_images(after=image):
            return ""
    except sqlite3.Error as error:
        return str(error)


@contextlib.contextmanager
def _open_images(**images: bytes) -> Iterator[sqlite3.Connection]:
    """Yield a connection that reads each image as the schema of that name.

    The schema must be trusted, or some versions of SQLite reject its JSON functions. It still cannot run anything: no function or
    extension is added, nothing is written, and the store reads neither views nor generated columns.
    """
    with contextlib.closing(sqlite3.connect(":memory:")) as connection:
        connection.text_factory = lambda text: text.decode(errors="replace")
        connection.execute("PRAGMA trusted_schema = ON")
        for schema, image in images.items():
            connection.execute(f"ATTACH ':memory:' AS {quote(schema)}")
            connection.deserialize(image, name=schema)
            connection.execute(OBJECTS.format(quote(schema))).fetchall()  # this parses the schema
        connection.execute("PRAGMA query_only = ON")
        # A table without a rowid is not read unless its key's collation exists. Any order serves, since rows are compared as BINARY.
        for _, name in connection.execute("PRAGMA collation_list").fetchall():
            if name.upper() not in BUILT_IN_COLLATIONS:
                connection.create_collation(name, lambda first, second: (first > second) - (first < second))
        yield connection


def quote(name: str) -> str:
    """Return a name as an identifier."""
    return '"' + name.replace('"', '""') + '"'
