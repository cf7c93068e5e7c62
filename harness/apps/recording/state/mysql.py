"""Writes rows back to MySQL or MariaDB.

A restore waits for a moment without an open transaction that has written, and then writes all databases in one transaction, with the checks
of foreign keys off, which also stops cascades. A row is deleted only if it still equals its image. A table with triggers is locked while
they are dropped (mysql_triggers.py). Tables of other engines than InnoDB follow without a transaction, which GTIDs would forbid. Counters
are set last, since that takes DDL.
"""

from __future__ import annotations

import contextlib
import itertools
import re
from collections import Counter
from collections.abc import Collection, Generator, Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.apps.recording.state import mysql_catalog, mysql_json, mysql_limited, mysql_triggers
from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.mysql_dump import MysqlDumper
from splitbrain.harness.apps.recording.state.mysql_statements import (
    IMAGE,
    JsonTypes,
    Layout,
    build_deletes,
    build_inserts,
    match_rows,
    read_digest,
)
from splitbrain.harness.apps.recording.state.restorable import RestoreError, Site
from splitbrain.harness.apps.recording.state.sql_recovery import RestorableSql, SqlRecovery
from splitbrain.harness.apps.recording.state.sql_server import COPY_TIMEOUT_S, Blocked, Conflict, Counters, Refusal, Rejected, Schema
from splitbrain.harness.apps.recording.state.timeline import Difference, TableId, list_images, split_batches
from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.ledger import Images, Name
from splitbrain.harness.apps.scenarios.stores.mysql import LOCK_TIMEOUT, NO_SUCH_TABLE, OPTIONAL_SETTINGS, SETTINGS, MysqlStore
from splitbrain.harness.apps.scenarios.stores.mysql_activity import read_activity
from splitbrain.harness.apps.scenarios.stores.mysql_table import fetch, pack_image, quote, select_image

BATCH_BYTES = 1 << 18  # as a statement, a few times more
DEADLOCK = 1213
DUPLICATE = 1062
RECORD_CHANGED = 1020  # MariaDB's snapshot isolation: another transaction has changed the row since our first read
JSON_TYPES = "json-types"
WRITING = (
    "SET SESSION TRANSACTION READ WRITE",
    mysql_triggers.SESSION,
    "SET time_zone = '+00:00', foreign_key_checks = 0, sql_safe_updates = 0",
)
OLD_TRANSACTIONS = "SELECT trx_mysql_thread_id FROM information_schema.innodb_trx WHERE trx_started < NOW() - INTERVAL {} SECOND"
DDL_COUNTS = "SHOW GLOBAL STATUS WHERE variable_name REGEXP '^Com_(create|alter|drop|rename)_'"


def open_state(site: Site) -> RestorableSql:
    """Open a server to save and restore it."""
    return RestorableSql(site, MysqlServer, MysqlDumper(site))


def recover(site: Site, folder: Path) -> SqlRecovery:
    """Open a server to put back the copy in a folder."""
    return SqlRecovery(site, MysqlServer, MysqlDumper(site), folder)


class MysqlServer:
    """The `SqlServer` for MySQL and MariaDB. It needs an administrator, or the owner of all databases (mysql_limited.py)."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._pymysql = queries.import_driver("mariadb")
        self.images = Images()
        self.store = MysqlStore(site.locate(), self.images)
        self.ledger = self.store.ledger
        self.product = "MariaDB" if self.store.is_mariadb else "MySQL"
        self._schema = Schema(frozenset(), {}, {})
        self._layouts: dict[Name, Layout] = {}
        self._seen: tuple[int, dict[Name, Any]] | None = None  # the number of DDL statements, and when each table was created
        self._held: Any = None
        self._writer: Any = None
        self._json_types: dict[Name, JsonTypes] = {}  # at checkpoint 0

    def follow(self) -> None:
        self.store.server = self._site.locate()

    def close(self) -> None:
        self._disconnect()
        self.store.close()

    @contextlib.contextmanager
    def hold(self) -> Iterator[Schema]:
        with self.store.hold() as self._held, self._connect() as connection:
            stamps = self.store.list_stamps()
            seen = sum(int(count) for _, count in fetch(connection, DDL_COUNTS)), {name: stamp.created for name, stamp in stamps.items()}
            if seen != self._seen or self.images.is_interrupted:
                schema, self._layouts = mysql_catalog.read_schema(connection, stamps)
                self._schema = self._schema if schema == self._schema else schema
                self._seen = seen
        with self.store.convert_errors():
            yield self._schema

    def sum_rows(self, table: TableId) -> tuple[int, int]:
        layout = self._layouts[table[:2]]
        with self._read() as cursor:
            cursor.execute(f"SELECT COUNT(*), SUM({layout.digest}) FROM {layout.name}")
            count, total = cursor.fetchall()[0]
        return count, int(total or 0)

    def read_rows(self, table: TableId) -> Generator[bytes, None, None]:
        layout = self._layouts[table[:2]]
        with self._read() as cursor:
            cursor.execute(f"SELECT {select_image(layout.columns, layout.hashed)} FROM {layout.name}")
            yield from map(pack_image, cursor)
            if cursor.warning_count:  # the server has sent NULL instead
                problem = f"{table.name} in {self._site.service} has a value that cannot be copied"
                raise RestoreError(problem, way_out="raise the server's max_allowed_packet")

    def digest(self, image: bytes) -> int:
        return read_digest(image)

    def name_table(self, name: Name) -> str:
        return name[1]

    def read_counters(self) -> Counters:
        with self._connect() as connection:
            return mysql_catalog.read_counters(connection)

    def find_obstacle(self) -> Refusal | None:
        with self._connect() as connection:
            return mysql_catalog.find_obstacle(connection, self._site)

    def list_data_paths(self) -> list[str]:
        with self._connect() as connection:
            return mysql_catalog.list_data_paths(connection)

    def find_outsider(self) -> Refusal | None:
        with self._connect() as connection:
            return mysql_catalog.find_outsider(connection, self._site, self._list_threads())

    def use_folder(self, folder: Path) -> None:
        self._folder = folder
        if (folder / JSON_TYPES).exists():
            self._json_types = msgspec.msgpack.decode((folder / JSON_TYPES).read_bytes(), type=dict[Name, JsonTypes])

    def is_ahead(self, name: Name, counter: tuple[int, bool], other: tuple[int, bool]) -> bool:
        return counter >= other

    def format_csv(self, image: bytes) -> bytes:
        values = IMAGE.decode(image)[1:]
        return b",".join(b'"%s"' % value.replace(b'"', b'""') if isinstance(value, bytes) else b"" for value in values)

    def save_details(self) -> None:
        """Save the types within JSON values (mysql_json.py)."""
        self._json_types = {name: types for name in self._layouts if (types := self._read_json_types(name))}
        with create_private(self._folder / JSON_TYPES) as file:
            file.write(msgspec.msgpack.encode(self._json_types))

    def restore_details(self) -> list[str]:
        """Write the rows again whose JSON has the right text but other types, as after loading a dump."""
        remarks = []
        for name in self._json_types:
            if not (digests := self._find_retyped(name)):
                continue
            with contextlib.suppress(Blocked, Conflict):  # the table is then named below
                self._rewrite_rows(self._schema.tables[name], digests)
            if self._find_retyped(name):
                remarks.append(
                    f"JSON in {name[1]} in {self._site.service}/{name[0]} has its earlier text, but not all of its earlier types"
                )
        return remarks

    def list_repairs(self) -> list[str]:
        with self._connect() as connection:
            missing = mysql_triggers.list_missing(connection, self._folder)
        return [f"the trigger {each.name} in {self._site.service}/{each.table[0]}: dropped by an interrupted restore" for each in missing]

    @contextlib.contextmanager
    def exclude_writers(self, databases: Collection[str]) -> Iterator[None]:
        with self._connect(is_writing=True) as connection:
            mysql_triggers.create_missing(connection, self._folder)
            writers = read_activity(connection, self._list_threads()).writers
            if writers:
                raise Blocked
            if writers is None and mysql_limited.list_missing_privileges(connection):
                mysql_limited.wait_for_writers(connection, [layout.name for layout in self._layouts.values()])
        yield

    def end_transactions(self, min_age_s: float) -> None:
        with self._connect() as connection:
            if "PROCESS" in mysql_limited.list_missing_privileges(connection):
                mysql_limited.end_sessions(connection, self._list_threads())
                return
            connection.query("SET time_zone = SYSTEM")  # that of trx_started
            threads = {thread for (thread,) in fetch(connection, OLD_TRANSACTIONS.format(int(min_age_s)))}
            connection.query("SET time_zone = '+00:00'")
            for thread in threads - {0, *self._list_threads()}:
                with contextlib.suppress(self._pymysql.OperationalError):  # it has ended
                    connection.query(f"KILL {thread}")

    def write(self, surplus: Difference, counters: Counters, present: Counters) -> None:
        with self._connect(is_writing=True) as connection:
            for is_atomic, part in self._split_by_engine(surplus):
                with self._drop_triggers(connection, part, is_atomic):
                    self._write_rows(connection, part)
            # An insert moves a counter too. One that cannot be set now, since a transaction has read its table, stays ahead of the rows.
            wanted = present | counters
            for name, value in mysql_catalog.read_counters(connection).items():
                if wanted.get(name, value) != value and (name in counters or name in {table[:2] for table in surplus}):
                    try:
                        connection.query(self._set_counter(name, wanted[name][0]))
                    except self._pymysql.OperationalError as error:
                        if error.args[0] != LOCK_TIMEOUT:
                            raise

    def write_script(self, database: str, surplus: Difference, counters: Mapping[Name, tuple[int, bool]]) -> Iterator[bytes]:
        with self._connect() as connection:
            tables = [table[:2] for table in surplus]
            missing = [each for each in mysql_triggers.list_missing(connection, self._folder) if each.table in tables]
            triggers = mysql_triggers.read_triggers(connection, tables) + missing
        yield b"-- Puts back what `splitbrain heal` has overwritten. As root, with the application stopped: mysql --comments < THIS_FILE"
        yield from (f"{statement};".encode() for statement in (*WRITING, *(each.removal for each in triggers)))
        for is_atomic, part in self._split_by_engine(surplus):
            if is_atomic:
                yield b"START TRANSACTION;"
            for sign, (table, counts) in itertools.product((1, -1), part.items()):
                layout = self._layouts[table[:2]]
                for batch in split_batches(list_images(counts, sign), BATCH_BYTES):
                    statements = build_deletes(layout, batch) if sign == 1 else build_inserts(layout, batch)
                    yield from (f"{statement};".encode() for statement in statements)
            yield b"COMMIT;"
        yield from (f"{self._set_counter(name, value)};".encode() for name, (value, _) in counters.items())
        yield b"DELIMITER ;;;"
        yield from (statement + b"\n;;;" for trigger in triggers for statement in trigger.creation)

    def _read_json_types(self, name: Name) -> JsonTypes:
        layout = self._layouts[name]
        types = JsonTypes()
        with self._connect() as connection:
            if connection.get_server_info().startswith("5."):  # it has no JSON_TABLE
                return types
            for place, column in enumerate(layout.columns):
                if column.kind == "json":
                    query = mysql_json.select_typed_scalars(layout.name, quote(column.name), layout.digest)
                    for digest, text, kind in fetch(connection, query):
                        types.setdefault((digest, place), {})[text] = kind
        return types

    def _find_retyped(self, name: Name) -> set[int]:
        """Return the digests of the rows whose JSON has lost a type."""
        present = self._read_json_types(name)
        return {digest for (digest, place), types in self._json_types[name].items() if present.get((digest, place)) != types}

    def _rewrite_rows(self, table: TableId, digests: set[int]) -> None:
        with self.hold():
            counts = Counter(image for image in self.read_rows(table) if read_digest(image) in digests)
        is_atomic = self._layouts[table[:2]].engine == "InnoDB"
        with self._connect(is_writing=True) as connection, self._drop_triggers(connection, [table], is_atomic):
            self._write_rows(connection, {table: counts})
            self._write_rows(connection, {table: {image: -count for image, count in counts.items()}})

    def _split_by_engine(self, surplus: Difference) -> Iterator[tuple[bool, Difference]]:
        """Yield True with the tables that can be rolled back, where a conflict is likeliest, and then False with the others."""
        for is_atomic in (True, False):
            if part := {table: rows for table, rows in surplus.items() if (self._layouts[table[:2]].engine == "InnoDB") == is_atomic}:
                yield is_atomic, part

    @contextlib.contextmanager
    def _drop_triggers(self, connection: Any, tables: Collection[TableId], is_atomic: bool) -> Iterator[None]:
        """Run a block without triggers. LOCK TABLES keeps the application from writing while they are gone."""
        triggers = mysql_triggers.read_triggers(connection, [table[:2] for table in tables])
        connection.query(f"SET autocommit = {int(not is_atomic)}")
        try:
            if triggers:
                connection.query(f"LOCK TABLES {', '.join(f'{self._layouts[table[:2]].name} WRITE' for table in tables)}")
                mysql_triggers.record_dropped(self._folder, triggers)
                for trigger in reversed(triggers):
                    connection.query(trigger.removal)
            yield
            connection.query("COMMIT")
        finally:
            if connection.open:
                connection.query("ROLLBACK")
                mysql_triggers.create_missing(connection, self._folder)
                connection.query("UNLOCK TABLES")
                connection.query("SET autocommit = 1")

    def _write_rows(self, connection: Any, surplus: Difference) -> None:
        for table in surplus:
            layout = self._layouts[table[:2]]
            for batch in split_batches(list_images(surplus[table], 1), BATCH_BYTES):
                if self._delete(connection, layout, batch) != len(batch):
                    raise Conflict(table)
            for batch in split_batches(list_images(surplus[table], -1), BATCH_BYTES):
                count = f"SELECT COUNT(*) FROM {layout.name} WHERE {match_rows(layout, batch)}"
                before = 0 if layout.key else fetch(connection, count)[0][0]
                try:
                    for statement in build_inserts(layout, batch, self._json_types.get(table[:2])):
                        connection.query(statement)
                except self._pymysql.IntegrityError as error:
                    if error.args[0] == DUPLICATE:
                        raise Conflict(table) from error
                    raise
                if fetch(connection, count)[0][0] != before + len(batch):
                    raise Rejected(f"a row of {table.name} in {self._site.service} would not be the same if it were put back")

    def _delete(self, connection: Any, layout: Layout, images: list[bytes]) -> int:
        """Delete rows, and return their number. Without a key, one scan serves all images of which no equal row is to stay."""
        statements = []
        if not layout.key:
            query = f"SELECT {layout.digest}, COUNT(*) FROM {layout.name} WHERE {match_rows(layout, images)} GROUP BY 1"
            found = dict(map(tuple, fetch(connection, query)))
            if whole := {image for image, count in Counter(images).items() if found.get(read_digest(image)) == count}:
                statements.append(f"DELETE FROM {layout.name} WHERE {match_rows(layout, list(whole))}")
                images = [image for image in images if image not in whole]
        return sum(map(connection.query, itertools.chain(statements, build_deletes(layout, images))))

    def _set_counter(self, name: Name, value: int) -> str:
        table = ".".join(map(quote, name))
        return f"ALTER TABLE {table} AUTO_INCREMENT = {value}" if name in self._layouts else f"ALTER SEQUENCE {table} RESTART {value}"

    def _list_threads(self) -> list[int]:
        return [*self.store.list_threads(), self._writer.thread_id()]

    @contextlib.contextmanager
    def _read(self) -> Iterator[Any]:
        """Yield a cursor on the held snapshot that does not keep all rows in memory."""
        try:
            with self._held.cursor(self._pymysql.cursors.SSCursor) as cursor:
                yield cursor
        finally:
            if self._held.open:
                self._held.query("ROLLBACK TO SAVEPOINT unlocked")

    @contextlib.contextmanager
    def _connect(self, is_writing: bool = False) -> Iterator[Any]:
        """Yield the connection that writes, and convert the driver's errors."""
        try:
            if not self._writer:
                self._writer = connection = queries.connect_mysql(self.store.server, "", COPY_TIMEOUT_S, autocommit=True)
                optional = fetch(connection, f"SHOW VARIABLES WHERE variable_name IN {OPTIONAL_SETTINGS}")
                connection.query(f"SET {SETTINGS}, innodb_lock_wait_timeout = 1" + "".join(f", {name} = 0" for name, _ in optional))
                for statement in (*WRITING, "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ"):
                    connection.query(statement)
            yield self._writer
        except self._pymysql.Error as error:
            code, message = queries.describe_mysql_error(error)
            self._disconnect()
            if is_writing and code in (LOCK_TIMEOUT, DEADLOCK, RECORD_CHANGED):
                raise Blocked from error
            if self.store.is_unavailable(error) or code == NO_SUCH_TABLE:
                raise ConnectionError(message or "the connection was lost") from error
            message = re.sub("'.*", "...", message)  # it may quote a value
            raise Rejected(f"{self._site.service} rejected a statement with the error {code}: {message}") from error

    def _disconnect(self) -> None:
        writer = self._writer
        self._writer = None
        with contextlib.suppress(self._pymysql.Error):
            if writer:
                writer.close()
