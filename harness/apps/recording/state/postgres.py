"""Writes rows back to PostgreSQL.

An image is the text of a whole row, which the server casts back to the table's type. A restore locks all tables against writers, so that
it replaces one exact state by another, and runs as a replica would: without triggers, rules and the checks of foreign keys.
"""

from __future__ import annotations

import contextlib
import hashlib
import time
from collections import Counter
from collections.abc import Collection, Generator, Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.apps.recording.state import postgres_catalog, postgres_checks
from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.postgres_catalog import SUMS, Contents, Layout
from splitbrain.harness.apps.recording.state.postgres_dump import PostgresDumper
from splitbrain.harness.apps.recording.state.restorable import RestoreError, Site
from splitbrain.harness.apps.recording.state.sql_recovery import RestorableSql, SqlRecovery
from splitbrain.harness.apps.recording.state.sql_server import COPY_TIMEOUT_S, Blocked, Conflict, Counters, Refusal, Rejected, Schema
from splitbrain.harness.apps.recording.state.timeline import Difference, TableId, list_images, split_batches
from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.ledger import Images, Name
from splitbrain.harness.apps.scenarios.stores.postgres import DATABASES, PostgresStore
from splitbrain.harness.apps.scenarios.stores.postgres_database import IMAGE, SETTINGS, Catalog, Database, connect

# Autovacuum gives way to a lock after deadlock_timeout. The lock_timeout of 250 ms ends a deadlock before the application notices it.
BEGIN = f"""BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; SET LOCAL session_replication_role = replica; SET LOCAL xmloption = content;
SET LOCAL array_nulls = on; SET LOCAL synchronous_commit = local; SET LOCAL deadlock_timeout = '20ms';
SET LOCAL statement_timeout = '{COPY_TIMEOUT_S}s'"""
END_SESSIONS = """SELECT pg_terminate_backend(pid) FROM pg_stat_activity a
WHERE backend_type = 'client backend' AND application_name <> 'splitbrain' AND datname = ANY (%s)
AND xact_start < now() - make_interval(secs => %s)
AND EXISTS (SELECT FROM pg_locks l WHERE l.pid = a.pid AND locktype = 'relation' AND mode <> 'AccessShareLock')"""
LAGGING = """SELECT FROM pg_stat_replication JOIN pg_stat_activity USING (pid) WHERE datname IS NULL AND replay_lsn < %s::pg_lsn"""
MATERIALIZED_VIEWS = "SELECT oid::regclass::text, relispopulated FROM pg_class c WHERE relkind = 'm' ORDER BY c.oid"
MAX_REPLICA_WAIT_S = 2.0
MAX_READ_SEQUENCES = 200


def open_state(site: Site) -> RestorableSql:
    """Open a server to save and restore it."""
    return RestorableSql(site, PostgresServer, PostgresDumper(site))


def recover(site: Site, folder: Path) -> SqlRecovery:
    """Open a server to put back the copy in a folder."""
    return SqlRecovery(site, PostgresServer, PostgresDumper(site), folder)


class PostgresServer:
    """The `SqlServer` for PostgreSQL. It needs a superuser."""

    product = "PostgreSQL"

    def __init__(self, site: Site) -> None:
        self._site = site
        self._psycopg = queries.import_driver("postgres")
        self.images = Images()
        self.store = PostgresStore(site.locate(), self.images)
        self.ledger = self.store.ledger
        self._databases: dict[str, Database] = {}
        self._contents: dict[str, tuple[Catalog, Contents]] = {}  # with the observer's catalog, which is replaced after any DDL
        self._schema = Schema(frozenset(), {}, {})
        self._layouts: dict[Name, Layout] = {}
        self._writers: dict[str, Any] = {}  # by database; from the first restore on
        self._begun: set[str] = set()
        self._locked: list[str] = []
        self._with_failed_check: set[str] = set()  # databases

    def follow(self) -> None:
        self.store.server = self._site.locate()

    def close(self) -> None:
        while self._writers:
            self._writers.popitem()[1].close()
        self.store.close()

    @contextlib.contextmanager
    def hold(self) -> Iterator[Schema]:
        with self.store.hold(COPY_TIMEOUT_S) as databases:
            earlier = self._databases
            self._databases = {database.name: database for database in databases}
            for name, database in self._databases.items():
                if earlier.get(name) is not database:  # it was not observed for a while
                    self.images.missed |= {each for each in self._schema.tables if each[0] == name}
            if [id(each.catalog) for each in databases] != [id(catalog) for catalog, _ in self._contents.values()]:
                self._read_schema()
            yield self._schema

    def sum_rows(self, table: TableId) -> tuple[int, int]:
        with self._read(table) as connection:
            count, total = connection.execute(f"{SUMS} FROM ONLY {table.name} t").fetchone()
        return count, int(total)

    def read_rows(self, table: TableId) -> Generator[bytes, None, None]:
        statement = f"COPY (SELECT {IMAGE} FROM ONLY {table.name} t) TO STDOUT (FORMAT binary)"
        with self._read(table) as connection, connection.cursor().copy(statement) as copy:
            yield from (bytes(image) for (image,) in copy.rows())

    def digest(self, image: bytes) -> int:
        return int(hashlib.md5(image, usedforsecurity=False).hexdigest()[:15], 16)

    def name_table(self, name: Name) -> str:
        return name[1].replace('"', "").removeprefix("public.")

    def read_counters(self) -> Counters:
        counters: Counters = {}
        with self.store.hold_still() as databases:
            for database in databases:
                names = list(self._contents[database.name][1].sequences) if database.name in self._contents else []
                for start in range(0, len(names), MAX_READ_SEQUENCES):
                    listed = enumerate(names[start : start + MAX_READ_SEQUENCES], start)
                    query = " UNION ALL ".join(f"SELECT {index}, last_value, is_called FROM {name}" for index, name in listed)
                    counters |= {(database.name, names[row[0]]): row[1:] for row in database.spare.execute(query)}
        return counters

    def find_obstacle(self) -> Refusal | None:
        connection = next(iter(self._databases.values())).spare
        user, is_superuser = connection.execute("SELECT current_user::text, current_setting('is_superuser')::bool").fetchone()
        if not is_superuser:
            hint = "set the container's POSTGRES_USER and POSTGRES_PASSWORD to a superuser"
            return Refusal(f"cannot be restored by {user}, who is not a superuser", hint)
        for _, name, _ in connection.execute(DATABASES).fetchall():
            if name not in self._databases:
                hint = "drop the databases that the application does not need, or raise max_connections"
                return Refusal(f"has the database {name}, which cannot be restored: {self.ledger.unseen.get(name, 'it is in use')}", hint)
        return next(filter(None, (postgres_catalog.find_obstacle(each.spare) for each in self._databases.values())), None)

    def list_data_paths(self) -> list[str]:
        with self.store.hold_still() as databases:
            return postgres_catalog.list_data_paths(databases[0].spare)

    def find_outsider(self) -> Refusal | None:
        with self.store.hold_still() as databases:
            return postgres_catalog.find_outsider(databases[0].spare, self._site.is_inside)

    def use_folder(self, folder: Path) -> None:
        self._views_file = folder / "materialized-views"

    def list_repairs(self) -> list[str]:
        return [f"{self._name_view(name)} has other rows" for name in self._find_changed_views()]

    def is_ahead(self, name: Name, counter: tuple[int, bool], other: tuple[int, bool]) -> bool:
        increment = self._contents[name[0]][1].sequences[name[1]][0]
        first, second = (value + increment if is_called else value for value, is_called in (counter, other))
        return (first - second) * increment >= 0

    def format_csv(self, image: bytes) -> bytes:
        return image[1:-1].replace(b"\\\\", b"\\")  # the text of a row is CSV in parentheses, with doubled backslashes

    def save_details(self) -> None:
        """Save a checksum of each materialized view. Its rows can only be computed again."""
        with create_private(self._views_file) as file:
            file.write(msgspec.msgpack.encode(self._sum_views()))

    def restore_details(self) -> list[str]:
        changed = self._find_changed_views()
        for (database, view), sums in changed.items():
            try:
                with contextlib.suppress(Rejected, Blocked), self._convert_errors():  # the view is then named below
                    refresh = f"REFRESH MATERIALIZED VIEW {view} WITH {'DATA' if sums else 'NO DATA'}"
                    self._begin(database).execute(f"SET LOCAL search_path TO DEFAULT; SET LOCAL TimeZone TO DEFAULT; {refresh}; COMMIT")
            finally:
                self._roll_back()
        remaining = self._find_changed_views() if changed else {}
        return [f"{self._name_view(name)} was refreshed, and its earlier rows cannot be computed again" for name in remaining]

    @contextlib.contextmanager
    def exclude_writers(self, databases: Collection[str]) -> Iterator[None]:
        self._locked = [name for name in self._contents if name in databases]
        try:
            with self._convert_errors():
                for database in self._locked:
                    if hypertable := self._contents[database][1].hypertable:
                        raise RestoreError(f"{self._site.service} {postgres_catalog.HYPERTABLE.problem.format(hypertable)}")
                    if tables := sorted(name for each, name in self._schema.tables if each == database):
                        self._begin(database).execute(f"LOCK ONLY {', ONLY '.join(tables)} IN EXCLUSIVE MODE")
                yield
        finally:
            self._roll_back()

    def end_transactions(self, min_age_s: float) -> None:
        with self.store.hold_still() as databases:
            databases[0].spare.execute(END_SESSIONS, [self._locked, min_age_s])

    def write(self, surplus: Difference, counters: Counters, present: Counters) -> None:
        counters = {name: value for name, value in counters.items() if not self._gives_block_again(name, value, present[name])}
        for database in sorted({name[0] for name in (*surplus, *counters)}):
            connection = self._begin(database)
            tables = [table for table in surplus if table.database == database]
            for statement in self._switch_triggers(tables, is_on=False):
                connection.execute(statement)
            identities = postgres_catalog.list_undeletable(connection, [table.name for table in tables])
            for name in identities:
                connection.execute(f"ALTER TABLE ONLY {name} REPLICA IDENTITY FULL")
            self._replace_despite_checks(database, {table: surplus[table] for table in tables})
            for name, identity in identities.items():
                connection.execute(f"ALTER TABLE ONLY {name} REPLICA IDENTITY {identity}")
            # setval is not transactional. In one message with the commit, it cannot take effect alone if this process dies.
            ending = [*self._switch_triggers(tables, is_on=True), *self._set_sequences(database, counters), "COMMIT"]
            connection.execute(";\n".join(ending))
            _wait_for_replicas(connection)

    def _replace_despite_checks(self, database: str, surplus: Difference) -> None:
        """Replace rows. The checks of a database are suspended only once one of them has rejected a row."""
        connection = self._begin(database)
        if database in self._with_failed_check:
            connection.execute(postgres_checks.SUSPEND)
            self._replace_rows(connection, surplus)
            connection.execute(postgres_checks.RESUME)
            return
        try:
            self._replace_rows(connection, surplus)
        except (self._psycopg.errors.CheckViolation, self._psycopg.errors.RaiseException) as error:
            self._with_failed_check.add(database)
            raise Blocked from error  # to be called again

    def _replace_rows(self, connection: Any, surplus: Difference) -> None:
        """Delete the surplus rows of all tables, and then insert the missing ones. Raise Conflict if a row to delete has changed."""
        for table, counts in surplus.items():
            for batch in split_batches(list_images(counts, 1)):
                if connection.execute(_build_delete(self._layouts[table[:2]], batch)).rowcount != len(batch):
                    raise Conflict(table)
        for table, counts in surplus.items():
            for batch in split_batches(list_images(counts, -1)):
                self._insert(connection, table, batch)

    def write_script(self, database: str, surplus: Difference, counters: Mapping[Name, tuple[int, bool]]) -> Iterator[bytes]:
        yield b"-- Puts back what `splitbrain heal` has overwritten. As a superuser: psql -v ON_ERROR_STOP=1 -d DATABASE -f THIS_FILE"
        settings = (f"SET {name} = '{SETTINGS[name]}'" for name in ("TimeZone", "DateStyle", "IntervalStyle", "extra_float_digits"))
        statements = ["SET client_encoding = utf8", "SET bytea_output = hex", *settings, BEGIN, *self._switch_triggers(surplus, False)]
        yield from (f"{statement};".encode() for statement in statements)
        for sign, build, path in ((1, _build_delete, "pg_catalog"), (-1, _build_insert, "DEFAULT")):
            yield f"SET LOCAL search_path TO {path};".encode()
            for table, counts in surplus.items():
                yield from (f"{build(self._layouts[table[:2]], batch)};".encode() for batch in split_batches(list_images(counts, sign)))
        for statement in (*self._switch_triggers(surplus, True), *self._set_sequences(database, counters), "COMMIT"):
            yield f"{statement};".encode()

    def _sum_views(self) -> dict[Name, str]:
        """Return the checksum of each materialized view, or "" if it is not populated. The oldest comes first, as others may read it."""
        sums = {}
        with self.store.hold_still(COPY_TIMEOUT_S) as databases:
            for database in databases:
                for view, is_populated in database.spare.execute(MATERIALIZED_VIEWS).fetchall():
                    row = database.spare.execute(f"{SUMS} FROM {view} t").fetchone() if is_populated else ()
                    sums[database.name, view] = " ".join(map(str, row))
        return sums

    def _find_changed_views(self) -> dict[Name, str]:
        """Return the materialized views that have other rows than at checkpoint 0, with their checksums of that time."""
        if not self._views_file.exists():  # the copy of an earlier release
            return {}
        earlier = msgspec.msgpack.decode(self._views_file.read_bytes(), type=dict[Name, str])
        present = self._sum_views()
        return {name: sums for name, sums in earlier.items() if present.get(name, sums) != sums}

    def _name_view(self, name: Name) -> str:
        return f"the materialized view {self.name_table(name)} in {self._site.service}/{name[0]}"

    def _read_schema(self) -> None:
        contents = {}
        tables = {}
        layouts = {}
        objects: dict[Name, str] = {}
        for name, database in self._databases.items():
            known = self._contents.get(name)
            if known is None or known[0] is not database.catalog:
                try:
                    known = database.catalog, postgres_catalog.read_contents(database.connections[0])
                finally:
                    database.connections[0].execute("ROLLBACK TO unlocked")
            contents[name] = known
            objects |= {(name, phrase): digest for phrase, digest in known[1].objects.items()}
            for oid in database.catalog.relations.keys() & known[1].layouts.keys():
                key = (name, database.catalog.relations[oid].sql)
                layout = known[1].layouts[oid]
                tables[key] = TableId(*key, ", ".join(layout.definition))
                layouts[key] = layout._replace(name=key[1])
        schema = Schema(frozenset(contents), tables, objects)
        self._contents = contents
        self._layouts = layouts
        self._schema = self._schema if schema == self._schema else schema

    @contextlib.contextmanager
    def _read(self, table: TableId) -> Iterator[Any]:
        """Yield the connection with the snapshot. TRUNCATE and ALTER TABLE hide a table's rows from it, and give the table a new file."""
        database = self._databases[table.database]
        connection = database.connections[0]
        files = {each.sql: each.filenode for each in database.catalog.relations.values()}
        try:
            connection.execute(f"SET LOCAL statement_timeout = '{COPY_TIMEOUT_S}s'")
            yield connection
            if connection.execute("SELECT pg_relation_filenode(%s::regclass)", [table.name]).fetchone()[0] != files[table.name]:
                raise ConnectionError(f"{table.name} was rebuilt while it was read")
        except self._psycopg.errors.ProgramLimitExceeded as error:
            raise RestoreError(f"{table.name} in {self._site.service} has a row whose text exceeds 1 GB, which cannot be copied") from error
        finally:
            if not connection.closed:
                connection.execute("ROLLBACK TO unlocked")

    def _begin(self, database: str) -> Any:
        if database not in self._writers:
            self._writers[database] = connect(self.store.server, database)
        if database not in self._begun:
            self._begun.add(database)
            self._writers[database].execute(BEGIN)
        return self._writers[database]

    def _roll_back(self) -> None:
        while self._begun:
            try:
                self._writers[database := self._begun.pop()].rollback()
            except self._psycopg.Error:
                self._writers.pop(database).close()

    def _insert(self, connection: Any, table: TableId, images: list[bytes]) -> None:
        """Insert rows, and read them back. The functions in constraints and indexes may need the usual search path."""
        connection.execute("SET LOCAL search_path TO DEFAULT")
        places = [
            f'"{place}"' for (place,) in connection.execute(f"{_build_insert(self._layouts[table[:2]], images)} RETURNING ctid::text")
        ]
        connection.execute("SET LOCAL search_path TO pg_catalog")
        found = connection.execute(f"{SUMS} FROM ONLY {table.name} t WHERE ctid = ANY ('{{{','.join(places)}}}')")
        if found.fetchone() != (len(images), sum(map(self.digest, images))):
            raise Rejected(f"a row of {self.name_table(table[:2])} in {self._site.service} would not be the same if it were put back")

    def _switch_triggers(self, tables: Collection[TableId], is_on: bool) -> Iterator[str]:
        for table in tables:
            for switch, mode in self._layouts[table[:2]].switches:
                action = "DISABLE" if not is_on else "ENABLE ALWAYS" if mode == "A" else "ENABLE REPLICA"
                yield f"ALTER TABLE ONLY {table.name} {action} {switch}"

    def _gives_block_again(self, name: Name, wanted: tuple[int, bool], present: tuple[int, bool]) -> bool:
        """Return True if an application that takes its ids in blocks (Hibernate) could get one that it still has in memory."""
        if self._site.is_application_halted():
            return False
        increment = self._contents[name[0]][1].sequences[name[1]][0]
        return abs(increment) > 1 and self.is_ahead(name, present, wanted)

    def _set_sequences(self, database: str, counters: Mapping[Name, tuple[int, bool]]) -> list[str]:
        """Return the statements. RESTART makes the sessions forget the values that they have cached; it comes first, as it may fail."""
        own = {name: value for (each, name), value in counters.items() if each == database}
        restarts = [f"ALTER SEQUENCE {name} RESTART" for name in own if self._contents[database][1].sequences[name][1] > 1]
        calls = (f"pg_catalog.setval({_write_text(name)}, {value}, {is_called})" for name, (value, is_called) in own.items())
        return [*restarts, *(f"SELECT {call}" for call in calls)]

    @contextlib.contextmanager
    def _convert_errors(self) -> Iterator[None]:
        errors = self._psycopg.errors
        try:
            yield
        except (errors.LockNotAvailable, errors.DeadlockDetected) as error:
            raise Blocked from error
        except self._psycopg.Error as error:
            state = error.sqlstate or ""
            message = queries.describe_postgres_error(error)
            if not state or state.startswith(("08", "57P", "53300", "42P01")):  # also a table that has just been dropped
                raise ConnectionError(message) from error
            # The message of a data exception quotes the value.
            reason = f"a value does not fit its column any more (SQLSTATE {state})" if state.startswith("22") else message
            raise Rejected(f"{self._site.service} rejected the restore: {reason}") from error


def _select_rows(layout: Layout, images: list[bytes]) -> str:
    """Return a subquery s with each image i, its row r, and how often it is listed, n. OFFSET keeps the cast from being repeated."""
    values = ", ".join(f"(decode('{image.hex()}', 'hex'), {count})" for image, count in Counter(images).items())
    return f"(SELECT i, n, convert_from(i, getdatabaseencoding())::{layout.name} AS r FROM (VALUES {values}) v(i, n) OFFSET 0) s"


def _wait_for_replicas(connection: Any) -> None:
    """Wait a short while for the replicas to reach the present position, since the application may read from them."""
    position = connection.execute("SELECT pg_current_wal_lsn()::text").fetchone()
    deadline = time.monotonic() + MAX_REPLICA_WAIT_S
    while connection.execute(LAGGING, position).rowcount and time.monotonic() < deadline:
        time.sleep(0.005)


def _build_delete(layout: Layout, images: list[bytes]) -> str:
    matches = " AND ".join([*layout.matches, f"{IMAGE} = s.i"])
    numbered = f"SELECT t.ctid, s.n, row_number() OVER (PARTITION BY s.i) FROM ONLY {layout.name} t, {_select_rows(layout, images)}"
    places = f"SELECT place FROM ({numbered} WHERE {matches}) found(place, n, number) WHERE number <= n"
    return f"DELETE FROM ONLY {layout.name} WHERE ctid = ANY (ARRAY({places}))"


def _build_insert(layout: Layout, images: list[bytes]) -> str:
    columns = f"({', '.join(layout.columns)})" if layout.columns else ""
    values = ", ".join(f"(s.r).{name}" for name in layout.columns)
    rows = f"SELECT {values} FROM {_select_rows(layout, images)}, generate_series(1, s.n)"
    return f"INSERT INTO {layout.name} {columns} OVERRIDING SYSTEM VALUE {rows}"


def _write_text(text: str) -> str:
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'"
