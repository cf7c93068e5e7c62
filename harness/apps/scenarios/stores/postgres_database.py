"""Compares two snapshots of one PostgreSQL database.

Two connections take turns: one holds the old snapshot while the other takes a new one. A row version keeps its address (ctid) as long as
a snapshot can see it, so the rows that differ are at the addresses that only one of them sees. Both list their addresses in the pages
that the log names; without the log, they scan for versions that are young or have a deleter. Every read is rolled back to a savepoint,
which releases its table locks and keeps the snapshot.
"""

from __future__ import annotations

import base64
import itertools
from collections.abc import Iterator
from typing import Any, NamedTuple

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.changes import MAX_CHANGED_ROWS, Table
from splitbrain.harness.apps.scenarios.stores.ledger import DROPPED, MAX_VALUE_BYTES, REWRITTEN, TOO_MANY, Ledger, Version, decode

STATEMENT_TIMEOUT_S = 60
MAX_LISTED_PAGES = 500  # of one table; with more, it is scanned
MAX_LOCKED_TABLES = 50  # at one time, since the server's lock table is shared with the application
SETTINGS = {
    "statement_timeout": f"{STATEMENT_TIMEOUT_S}s",
    "lock_timeout": "250ms",
    **dict.fromkeys(("idle_in_transaction_session_timeout", "idle_session_timeout", "transaction_timeout"), "0"),
    "default_transaction_read_only": "on",
    "row_security": "off",  # an error, instead of a part of the rows
    "jit": "off",
    "max_parallel_workers_per_gather": "0",
    "search_path": "pg_catalog",
    "TimeZone": "UTC",
    "DateStyle": "ISO",
    "IntervalStyle": "postgres",
    "extra_float_digits": "3",
    "bytea_output": "hex",
}
IMAGE = "convert_to(ROW(t.*)::text, getdatabaseencoding())"  # of a row of the table t; it can be cast back to the table's type
# The columns are evaluated in order, so a transaction that gets its id later writes after this position. age() counts from the next id.
BEGIN = """BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;
SELECT s::text, pg_current_wal_insert_lsn() - '0/0', age((txid_snapshot_xmax(s) % 4294967296)::text::xid) FROM txid_current_snapshot() s;
SAVEPOINT unlocked"""
# TimescaleDB's chunks, named PREFIX_NUMBER_chunk, only inherit from their table. They count as its partitions.
CATALOG = """
SELECT c.oid, n.nspname, c.relname, c.relkind, c.relfilenode, toast.relfilenode, c.relpersistence = 'p',
  (SELECT inhparent FROM pg_inherits WHERE inhrelid = c.oid AND inhseqno = 1 AND (c.relispartition OR c.relname ~ '_[0-9]+_chunk$')),
  CASE WHEN c.relkind = 'f' THEN 'it is a foreign table'
    WHEN c.relkind = 'r' AND c.relam NOT IN (0, 2) THEN 'it is not stored as a heap'
    WHEN NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')) THEN current_user || ' may not read it'
    WHEN c.relrowsecurity AND row_security_active(c.oid) THEN 'row-level security hides rows from ' || current_user END,
  (SELECT json_agg(json_build_array(attname, coalesce(nullif(typbasetype, 0), atttypid)::int8, attlen < 0) ORDER BY attnum)
    FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN pg_class toast ON toast.oid = c.reltoastrelid
WHERE c.relkind IN ('r', 'p', 'f') AND c.relpersistence <> 't' AND n.nspname NOT IN ('pg_catalog', 'information_schema')"""
VIEWS = """SELECT relname::text FROM pg_class
WHERE (relkind IN ('v', 'm', 'f', 'p') OR relkind = 'r' AND (relispartition OR relhassubclass))
AND relnamespace NOT IN ('pg_catalog'::regnamespace, 'information_schema'::regnamespace)"""
KEYS = """
SELECT conrelid, confrelid, attname::text FROM pg_constraint c, unnest(conkey, confkey) WITH ORDINALITY k(own, other, place), pg_attribute
WHERE (attrelid, attnum) = (conrelid, own)
  AND (contype = 'p' OR contype = 'f' AND EXISTS (SELECT FROM pg_constraint p WHERE p.conrelid = c.confrelid AND p.contype = 'p'
    AND p.conkey <@ c.confkey AND other = ANY (p.conkey)))
ORDER BY place"""


class Snapshot(NamedTuple):
    """Which transactions had ended at a moment, and just after it the end of the log and the next transaction id."""

    text: str
    xmin: int
    xmax: int
    running: frozenset[int]
    position: int
    next_xid: int

    def list_ended(self, earlier: Snapshot) -> Iterator[int]:
        """Yield in order the transactions that have ended since an earlier snapshot, and subtransactions that may have."""
        return (xid for xid in itertools.chain(sorted(earlier.running), range(earlier.xmax, self.xmax)) if xid not in self.running)


class Relation(NamedTuple):
    """A table or partition that holds rows. A partition has the `name` of its table. A column is (name, type, has variable length)."""

    name: str
    sql: str
    filenode: int
    is_logged: bool
    columns: list[tuple[str, int, bool]]


class Catalog(NamedTuple):
    """The readable relations by oid, and the files of all tables and their long values."""

    relations: dict[int, Relation]
    filenodes: set[int]


class Difference(NamedTuple):
    """The versions of a table's rows that only the old snapshot sees, and those that only the new one does."""

    relation: Relation
    removed: list[Version]
    added: list[Version]


class Database:
    """One database with its two connections. `spare` is outside a transaction, except between `begin` and `end`."""

    def __init__(self, server: queries.Server, name: str, prefix: str, ledger: Ledger) -> None:
        self.name = name
        self._prefix = prefix
        self._ledger = ledger
        self.pages: dict[tuple[int, int], set[int]] = {}  # by (xid, filenode), until the held snapshot is certain to include it
        self.connections: list[Any] = []
        try:
            for _ in range(2):
                self.connections.append(connect(server, name))
            self._slots = (int(self.spare.execute("SHOW block_size").fetchone()[0]) - 24) // 28  # MaxHeapTuplesPerPage
            self.snapshot = self.begin()
            self.catalog = self._read_catalog()
            self.spare.execute("ROLLBACK TO unlocked")
            self.connections.reverse()
        except BaseException:
            self.close()
            raise

    @property
    def spare(self) -> Any:
        """Return the connection that does not hold the old snapshot."""
        return self.connections[1]

    def close(self) -> None:
        """Close both connections."""
        for connection in self.connections:
            connection.close()

    def begin(self) -> Snapshot:
        """Take a new snapshot on the spare connection."""
        cursor = self.spare.execute(BEGIN)
        cursor.nextset()
        text, position, ahead = cursor.fetchone()
        xmin, xmax, running = text.split(":")
        return Snapshot(text, int(xmin), int(xmax), frozenset(map(int, filter(None, running.split(",")))), int(position), int(xmax) + ahead)

    def end(self) -> None:
        """End the spare connection's transaction, and release the locks of the other."""
        self.connections[0].execute("ROLLBACK TO unlocked")
        self.spare.execute("ROLLBACK")

    def advance(self, new: Snapshot, scan: bool) -> None:
        """Record how the new snapshot differs, and hold it instead of the old one. After an error, nothing has been recorded."""
        written = self._collect_written_pages(new)
        catalog = self.catalog
        if scan or written.keys() - catalog.filenodes:  # DDL writes to the system's tables
            catalog = self._read_catalog()
        self._note_schema_changes(catalog)
        conditions = {}
        for oid, relation in catalog.relations.items():
            if condition := self._build_condition(oid, relation, written.get(relation.filenode, set()), scan):
                conditions[oid] = condition
        for relation, removed, added in self._compare_in_batches(conditions, catalog):
            self._ledger.add(relation.name, removed, added, (self.name, relation.sql))
        self.connections.reverse()
        self.snapshot = new
        self.catalog = catalog
        self.pages = {(xid, filenode): pages for (xid, filenode), pages in self.pages.items() if xid >= new.xmin}

    def _collect_written_pages(self, snapshot: Snapshot) -> dict[int, set[int]]:
        """Return, by filenode, the pages of the transactions that had ended when a snapshot was taken."""
        written: dict[int, set[int]] = {}
        for (xid, filenode), pages in self.pages.items():
            if xid < snapshot.xmax and xid not in snapshot.running:
                written.setdefault(filenode, set()).update(pages)
        return written

    def _note_schema_changes(self, catalog: Catalog) -> None:
        """Tell the ledger which tables were dropped, altered or rewritten."""
        for oid in self.catalog.relations.keys() - catalog.relations.keys():
            self._miss(self.catalog.relations[oid], DROPPED)
        for oid, relation in catalog.relations.items():
            earlier = self.catalog.relations.get(oid, relation)
            if earlier != relation:
                self._ledger.doubt((self.name, earlier.sql))
                self._ledger.doubt((self.name, relation.sql))
            if earlier.filenode != relation.filenode:
                self._miss(relation, REWRITTEN)

    def _build_condition(self, oid: int, relation: Relation, pages: set[int], scan: bool) -> str:
        """Return the SQL condition for the rows of a table that may have changed, or "" if there are none to compare."""
        earlier = self.catalog.relations.get(oid)
        if earlier is None:
            return "true"  # the table is new, and so are all its rows
        if earlier.filenode != relation.filenode:
            return ""  # it was rewritten, so the old snapshot has lost its rows
        if scan or not relation.is_logged or len(pages) > MAX_LISTED_PAGES:
            # Without a short list of pages, take each row that was deleted or locked, or is younger than the old snapshot.
            return f"NOT xmax = '0' OR age(xmin) <= (SELECT age('{self.snapshot.xmin % 2**32}'::xid))"
        if not pages:
            return ""
        slots = f"unnest(ARRAY{sorted(pages)}) page, generate_series(1, {self._slots}) slot"
        return f"ctid = ANY (ARRAY(SELECT format('(%s,%s)', page, slot)::tid FROM {slots}))"

    def _compare_in_batches(self, conditions: dict[int, str], catalog: Catalog) -> list[Difference]:
        """Compare some tables at a time, and release their locks in between. The result is whole, or there is an error."""
        differences: list[Difference] = []
        oids = list(conditions)
        for start in range(0, len(oids), MAX_LOCKED_TABLES):
            differences += self._compare({oid: conditions[oid] for oid in oids[start : start + MAX_LOCKED_TABLES]}, catalog)
            for connection in self.connections:
                connection.execute("ROLLBACK TO unlocked")
        return differences

    def _miss(self, relation: Relation, reason: str) -> None:
        self._ledger.miss(relation.name, reason, (self.name, relation.sql))

    def _compare(self, conditions: dict[int, str], catalog: Catalog) -> Iterator[Difference]:
        """Yield the differences among the rows that meet their relation's condition."""
        query = " UNION ALL ".join(
            f"SELECT {oid}, pg_relation_filenode({oid}), array_to_string(ARRAY(SELECT ctid FROM ONLY {catalog.relations[oid].sql} "
            f"WHERE {condition}), ' ')"
            for oid, condition in conditions.items()
        )
        old, new = ({row[0]: row[1:] for row in connection.execute(query)} for connection in self.connections)
        for oid in conditions:
            relation = catalog.relations[oid]
            is_known = oid in self.catalog.relations
            if new[oid][0] != relation.filenode:  # since the new snapshot; from now on, the locks prevent it
                self._miss(relation, REWRITTEN)
            elif old[oid] != new[oid] or not is_known:
                # A scan also yields rows that were locked between the two queries. Both snapshots see those, so they cancel out.
                addresses = set(old[oid][1].split() if is_known else ()) ^ set(new[oid][1].split())
                if len(addresses) > 2 * MAX_CHANGED_ROWS:
                    self._miss(relation, TOO_MANY)
                elif addresses:
                    removed = self._read_rows(self.connections[0], relation, addresses) if is_known else []
                    yield Difference(relation, removed, self._read_rows(self.spare, relation, addresses))

    def _read_rows(self, connection: Any, relation: Relation, addresses: set[str]) -> list[Version]:
        psycopg = queries.import_driver("postgres")
        columns = [_shorten(quote(name)) if varies else quote(name) for name, _, varies in relation.columns]
        values = ", ".join([*columns, f"encode({IMAGE}, 'base64')" if self._ledger.images else "''"])
        listed = ",".join(f'"{address}"' for address in addresses)
        try:
            connection.execute("SAVEPOINT reading")
            result = connection.execute(
                f"SELECT {values} FROM ONLY {relation.sql} t WHERE ctid = ANY ('{{{listed}}}') ORDER BY ctid"
            ).pgresult
        except psycopg.DataError as error:  # such as text that is not UTF-8
            connection.execute("ROLLBACK TO reading")
            self._miss(relation, f"it cannot be read: {queries.describe_postgres_error(error)}")
            return []
        transformer = psycopg.adapt.Transformer(connection)
        loaders = {name: transformer.get_loader(kind, psycopg.pq.Format.TEXT).load for name, kind, _ in relation.columns}
        versions: list[Version] = []
        for index in range(result.ntuples):
            raw = {name: result.get_value(index, place) for place, name in enumerate(loaders)}
            row = {
                name: value[1:].decode() if value and value.startswith(b"\1<") else queries.convert_value(decode(loaders[name], value))
                for name, value in raw.items()
            }
            versions.append(((frozenset(raw.items()), base64.b64decode(result.get_value(index, len(loaders)))), row))
        return versions

    def _read_catalog(self) -> Catalog:
        """Return the tables in the new snapshot, and tell the ledger their keys and which cannot be read."""
        rows = {row[0]: row[1:] for row in self.spare.execute(CATALOG)}

        def name_table(oid: int) -> str:
            schema, name, *_, parent, _, _ = rows[oid]
            return name_table(parent) if parent in rows else self._prefix + (name if schema == "public" else f"{schema}.{name}")

        keys: dict[int, tuple[str, ...]] = {}
        references: dict[int, dict[str, str]] = {}
        for oid, other, column in self.spare.execute(KEYS):
            if not other:
                keys[oid] = (*keys.get(oid, ()), column)
            elif other in rows:
                references.setdefault(oid, {})[column] = name_table(other)
        catalog = Catalog({}, set())
        for oid, (schema, name, kind, filenode, toast, is_logged, parent, problem, columns) in rows.items():
            catalog.filenodes.update((filenode, toast))
            if parent not in rows:
                self._ledger.tables[name_table(oid)] = Table(keys.get(oid, ()), references.get(oid, {}))
            if problem:
                self._ledger.unseen.setdefault(name_table(oid), problem)
            elif kind == "r":
                catalog.relations[oid] = Relation(name_table(oid), f"{quote(schema)}.{quote(name)}", filenode, is_logged, columns or [])
        self._ledger.views.update(name.lower() for (name,) in self.spare.execute(VIEWS))
        if self.spare.execute("SELECT EXISTS (SELECT FROM pg_largeobject_metadata)").fetchone()[0]:
            self._ledger.unseen.setdefault(f"{self._prefix}pg_largeobject", "large objects are not read")
        return catalog


def connect(server: queries.Server, database: str) -> Any:
    """Return a connection that only reads, and on which values always have the same text."""
    connection = queries.connect_postgres(server, database, autocommit=True, prepare_threshold=None, application_name="splitbrain")
    try:
        settings = ", ".join(f"('{name}', '{value}')" for name, value in SETTINGS.items())
        known = "pg_catalog.current_setting(name, true) IS NOT NULL"
        connection.execute(f"SELECT pg_catalog.set_config(name, value, false) FROM (VALUES {settings}) s(name, value) WHERE {known}")
    except BaseException:
        connection.close()
        raise
    return connection


def quote(name: str) -> str:
    """Return a name as an SQL identifier."""
    return '"' + name.replace('"', '""') + '"'


def _shorten(column: str) -> str:
    """Return SQL for a column's text, or for a description that begins with the byte 1 if it is too long."""
    size = f"octet_length({column}::text)"
    described = f"chr(1) || '<' || {size} || ' bytes, digest ' || md5({column}::text) || '>'"
    return f"CASE WHEN {size} > {MAX_VALUE_BYTES} THEN {described} ELSE {column}::text END"
