"""Copies a PostgreSQL server with pg_dump and pg_dumpall, and loads that copy with psql.

A load never costs the old database anything:

1. A marker in the copy's folder records the name under which the old database is kept. It is then renamed.
2. The script is loaded, and the inventory of the result is compared with that from before the run (postgres_inventory.py).
3. The caller puts back the rows, and verifies them.
4. The marker is removed, and only then is the old database dropped.

While there is a marker, the old database is the one that counts. It gets its place back if a step fails, or after this process has died.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import posixpath
import re
import secrets
import shlex
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.apps.recording.state import postgres_catalog, postgres_checks, postgres_inventory
from splitbrain.harness.apps.recording.state.journal import create_private, sync_folder
from splitbrain.harness.apps.recording.state.postgres_inventory import Entry, build_inventory
from splitbrain.harness.apps.recording.state.postgres_script import NAME, prepare_lines, quote_text
from splitbrain.harness.apps.recording.state.programs import NOT_FOUND_CODES
from splitbrain.harness.apps.recording.state.restorable import RestoreError, Site
from splitbrain.harness.apps.recording.state.sql_dump import (
    ACCOUNTS,
    SERVER_VERSION,
    Dumper,
    IncompleteCopy,
    Inventory,
    Load,
    Write,
    name_some,
)
from splitbrain.harness.apps.recording.state.sql_server import COPY_TIMEOUT_S, Refusal
from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.postgres_database import connect, quote

LOCK_WAIT_MS = 30_000
KEPT_PREFIX = "splitbrain_kept_"  # of an old database, and of its marker, which holds its usual name
EARLIER_PREFIX = "splitbrain_replaced_"  # of an old database that an earlier release has set aside, without a marker
CLOSED = b"-- This database accepts no connections, so it cannot be dumped.\n"
FLAGS = "SELECT datallowconn AND datconnlimit <> -2, datistemplate FROM pg_database WHERE datname = %s"  # -2: half dropped
END_SESSIONS = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid()"
RANDOM_LINES = re.compile(rb"^(?:\\(?:un)?restrict \w+|-- Dumped (?:from|by) .*)\n", re.MULTILINE)  # and versions, for a new image
UNDUMPED = {  # what a dump of the schema does not show
    "large objects": "SELECT oid::text FROM pg_largeobject_metadata",
    "versions of extensions": "SELECT extname::text, extversion FROM pg_extension",
    "owners of extensions": "SELECT extname::text, extowner::regrole::text FROM pg_extension",
    "disabled foreign keys": "SELECT DISTINCT tgrelid::regclass::text FROM pg_trigger WHERE tgisinternal AND tgenabled <> 'O'",
}
SLOTS = "SELECT slot_name::text, plugin::text FROM pg_replication_slots WHERE database = %s"
SUBSCRIPTIONS = "SELECT quote_ident(subname) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = %s"
TABLE_PHRASE = re.compile("the table (?!constraint )")  # in an inventory
ROLE_OPTIONS = re.compile(rb"ALTER ROLE (%s) WITH .*" % NAME)
RESET_ROLE = b"UPDATE pg_authid SET rolpassword = NULL, rolvaliduntil = NULL, rolconnlimit = -1 WHERE quote_ident(rolname) = %s;"
UNDOING = (  # a line of pg_dumpall -> the statement that undoes it
    (rb"GRANT (%s) TO (%s)(?: WITH [A-Z, ]+?)?( GRANTED BY %s|);" % (NAME, NAME, NAME), rb"REVOKE \1 FROM \2\3;"),
    (rb"ALTER ROLE (%s) SET .*" % NAME, rb"ALTER ROLE \1 RESET ALL;"),
    (rb"COMMENT ON ROLE (%s) IS .*" % NAME, rb"COMMENT ON ROLE \1 IS NULL;"),
    (rb"CREATE TABLESPACE (%s) .*" % NAME, rb"DROP TABLESPACE \1;"),
    (rb"CREATE ROLE (%s);" % NAME, rb"DROP ROLE \1;"),
)


class Flags(NamedTuple):
    """Whether a database accepts connections, and whether it is a template."""

    is_open: bool
    is_template: bool


class PostgresDumper(Dumper):
    """The `Dumper` for PostgreSQL."""

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self._psycopg = queries.import_driver("postgres")
        self._program_folder = ""
        self._login: dict[str, str] = {}

    def find_programs(self) -> None:
        with self._connect() as connection:
            port, user, database = connection.execute("SELECT current_setting('port'), session_user::text, current_database()").fetchone()
            (server_folder,) = connection.execute("SELECT setting FROM pg_config WHERE name = 'BINDIR'").fetchone()
        password = self.site.locate().options.get("password", "")
        # The programs beside the server have its version. Those on the PATH may not.
        failures = []
        for folder, host in itertools.product((server_folder, ""), self.site.list_hosts()):
            self._program_folder = folder
            self._login = {"PGHOST": host, "PGHOSTADDR": host, "PGPORT": port, "PGUSER": user, "PGPASSWORD": password}
            ended = self._run([*self._psql, "--command=SELECT"], self._build_env(database))
            if ended.code == 0:
                self._call("pg_dump", ["--version"], database, len)
                return
            failures.append(ended)
        self._check("psql", min(failures, key=lambda failure: failure.code in NOT_FOUND_CODES))

    def find_outsider(self) -> Refusal | None:
        with self._connect() as connection:
            return postgres_catalog.find_outsider(connection, self.site.is_inside)

    def list_data_paths(self) -> list[str]:
        with self._connect() as connection:
            return postgres_catalog.list_data_paths(connection)

    def end_sessions(self) -> None:
        with self._connect() as connection:
            connection.execute(f"{END_SESSIONS} AND backend_type = 'client backend'")

    def list_databases(self) -> list[str]:
        with self._connect() as connection:
            return [name for (name,) in connection.execute("SELECT datname::text FROM pg_database WHERE datname <> 'template0' ORDER BY 1")]

    def read_definition(self, database: str) -> bytes:
        with self._connect() as connection:
            flags = _read_flags(connection, database)
        if not (flags and flags.is_open):
            return CLOSED
        text = bytearray()
        self._dump(database, ["--schema-only"] if self._has_row_copy(database, flags) else [], text.extend)
        return RANDOM_LINES.sub(b"", text) + json.dumps(self._read_undumped(database)).encode()

    def dump(self, database: str, write: Write, skips_broken_views: bool = False) -> None:
        with self._connect() as connection:
            flags = _read_flags(connection, database)
        if flags and flags.is_open:
            self._dump(database, [], write)
        else:
            write(CLOSED)

    def load(self, load: Load) -> str:
        if load.definition == CLOSED:
            return CLOSED.decode()
        self.undo_load(load.script.parent, load.database)  # if this is its second load
        undumped = json.loads(load.definition.splitlines()[-1])
        if "age" in dict(undumped["versions of extensions"]):  # only an earlier release has copied such a database
            raise IncompleteCopy("the graphs of the extension age would not work after a load")
        kept = self._set_aside(load)
        if errors := self._run_script(load, undumped):
            if kept:
                self.undo_load(load.script.parent, load.database)
            else:
                self.drop(load.database)
            return errors
        if kept:
            self._check_complete(load, kept)
        for subject, facts in self._read_undumped(load.database).items():
            if facts != undumped[subject]:
                place = f"{self.site.service}/{load.database}"
                self.site.report(f"the {subject} in {place} are not as before, since a dump does not hold them")
        return ""

    def explain_gaps(self, database: str) -> list[str]:
        with self._connect() as connection:
            flags = _read_flags(connection, database)
        if not (flags and flags.is_open):
            return []
        with self._connect(only=database) as connection:
            at_risk = postgres_inventory.list_at_risk(connection)
            failing = postgres_checks.list_failing_tables(connection)
        place = f"{self.site.service}/{database}"
        clauses = []
        if at_risk:
            clauses.append(f"pg_dump omits {name_some(at_risk)} in {place}, so you may have to undo a change of that schema by hand")
        if failing:
            clauses.append(f"rows of {name_some(failing)} in {place} no longer pass their CHECK, so only Splitbrain can load them again")
        return clauses

    def read_inventory(self, database: str) -> Inventory:
        return build_inventory(self._read_entries(database))

    def list_kept(self, folder: Path) -> dict[str, str]:
        return {marker.read_bytes().decode(): marker.name for marker in folder.glob(KEPT_PREFIX + "[0-9a-f]" * 8)}

    def undo_load(self, folder: Path, database: str) -> None:
        if not (kept := self.list_kept(folder).get(database)):
            return
        with self._connect(avoided=database) as connection:
            if _let_in(connection, kept):
                self._drop(connection, database)
                _rename(connection, kept, database)
            else:  # it has its usual name, but may have been closed for the renaming
                _let_in(connection, database)
        _remove_marker(folder / kept)

    def settle_loads(self, folder: Path, damaged: Mapping[str, Collection[str]]) -> list[str]:
        undone = []
        for database, kept in self.list_kept(folder).items():
            with self._connect() as connection:
                _let_in(connection, kept)
            if database in damaged and self._may_hold(kept, database, damaged[database]):
                self.undo_load(folder, database)
                undone.append(database)
            else:
                _remove_marker(folder / kept)
                self._drop_kept(database, kept)
        return undone

    def list_stranded(self, database: str, originals: Collection[str]) -> list[str]:
        if not database.startswith(EARLIER_PREFIX):
            return []
        with self._connect() as connection:
            _let_in(connection, database)
        entries = self._read_entries(database)
        extensions = {entry.extension for entry in entries.values() if entry.extension}
        # Nothing says which of them it was, so the most similar one counts.
        return min((postgres_inventory.list_omitted(entries, self.read_inventory(each), extensions) for each in originals), key=len)

    def drop(self, database: str) -> None:
        with self._connect(avoided=database) as connection:
            self._drop(connection, database)

    def dump_accounts(self) -> bytes:
        text = bytearray()
        database = self._choose_database()
        self._call("pg_dumpall", ["--no-password", "--globals-only", f"--database={database}"], database, text.extend)
        return RANDOM_LINES.sub(b"", text)

    def restore_accounts(self, script: bytes) -> None:
        wanted = set(script.splitlines())
        added = [line for line in self.dump_accounts().splitlines() if line not in wanted]
        undoing = [found.expand(undo) + b"\n" for pattern, undo in UNDOING for line in added if (found := re.fullmatch(pattern, line))]
        # The script names only the options that are set. One transaction clears and sets them, so that no role is locked out.
        changed = {found[1] for found in map(ROLE_OPTIONS.fullmatch, added) if found}
        for found in map(ROLE_OPTIONS.fullmatch, wanted):
            if found and found[1] in changed:
                undoing.append(b"BEGIN; %s %s COMMIT;\n" % (RESET_ROLE % quote_text(found[1]), found[0]))
        # Some statements fail, such as the creation of a role that exists. The caller compares the result.
        self._run(self._psql, self._build_env(self._choose_database()), stdin=[*undoing, script])

    def describe_loading(self, files: dict[str, str]) -> list[str]:
        login = ["-h", self._login["PGHOST"], "-p", self._login["PGPORT"], "-U", self._login["PGUSER"]]
        psql = shlex.join(["docker", "exec", "-i", "-e", "PGPASSWORD", self.site.container, *self._psql, *login])
        lines = [
            "# First export PGPASSWORD, if the server asks for one. Errors about roles that exist are harmless; read any others.",
            f"{psql} -d template1 < {ACCOUNTS}",
        ]
        for database, name in files.items():
            other = "postgres" if database == "template1" else "template1"
            with self._connect() as connection:
                flags = _read_flags(connection, database)
            if not (flags and flags.is_open):
                continue
            if flags.is_template:
                lines.append(f"{psql} -d {other} -c {shlex.quote(f'ALTER DATABASE {quote(database)} IS_TEMPLATE false')}")
            removal = shlex.quote(f"DROP DATABASE IF EXISTS {quote(database)}")
            lines.append(f"{psql} -d {other} -c {removal} && {psql} -d {other} < {shlex.quote(name)}")
        return lines

    def _set_aside(self, load: Load) -> str:
        """Rename the database that a load replaces. Return its new name, or "" if there is nothing to keep."""
        kept = KEPT_PREFIX + secrets.token_hex(4)
        with self._connect(avoided=load.database) as connection:
            if not _let_in(connection, load.database):
                self._drop(connection, load.database)  # it may be half dropped
                return ""
            with create_private(load.script.parent / kept) as marker:
                marker.write(load.database.encode())
            sync_folder(load.script.parent)
            _rename(connection, load.database, kept)
        return kept

    def _run_script(self, load: Load, undumped: Mapping[str, list[list[str]]]) -> str:
        """Return the errors of psql, or ""."""
        with self._connect(avoided=load.database) as connection:
            available = connection.execute("SELECT name::text, version FROM pg_available_extension_versions").fetchall()
            env = self._build_env(connection.info.dbname)
        versions = {name: version for name, version in undumped["versions of extensions"] if (name, version) in available}
        owners = {name: owner for name, owner in undumped["owners of extensions"] if owner != env.get("PGUSER")}
        with load.script.open("rb") as file:
            ended = self._run([*self._psql, "--set=ON_ERROR_STOP=1"], env, stdin=prepare_lines(file, versions, load.is_retry, owners))
        if ended.code:
            return ended.errors or f"psql exited with code {ended.code}"
        return ""

    def _check_complete(self, load: Load, kept: str) -> None:
        """Raise IncompleteCopy if the loaded database lacks something from before the run that the kept one has."""
        old = self._read_entries(kept)
        loaded = self.read_inventory(load.database)
        if load.inventory and load.inventory[SERVER_VERSION] == loaded.get(SERVER_VERSION):
            lacking = postgres_inventory.list_destroyed(load.inventory, build_inventory(old), loaded)
            lacking += postgres_inventory.list_renamed(load.inventory, old, loaded)
        else:
            old_versions, versions = (self._read_undumped(each)["versions of extensions"] for each in (kept, load.database))
            unchanged = {name for name, version in versions if [name, version] in old_versions}
            lacking = postgres_inventory.list_omitted(old, loaded, unchanged)
        if lacking:
            raise IncompleteCopy(f"its dump does not bring back {name_some(lacking)}")
        with self._connect() as connection:  # the restore of the rows would spend connections on it
            _shut_out(connection, kept)

    def _drop_kept(self, database: str, kept: str) -> None:
        with self._connect() as connection:
            slots = connection.execute(SLOTS, [kept]).fetchall()
            self._drop(connection, kept)
        for slot, plugin in slots:  # they went with the old database
            with self._connect(only=database) as connection:
                connection.execute("SELECT pg_create_logical_replication_slot(%s, %s)", [slot, plugin])
            self.site.report(f"the replication slot {slot} of {self.site.service} was created anew, so its reader needs a new snapshot")

    def _may_hold(self, kept: str, database: str, tables: Collection[str]) -> bool:
        """Return True if the kept database has one of these tables, or one that the loaded database lacks, which may be it renamed."""
        if any(self._has_table(kept, table) for table in tables):
            return True
        only_in_kept = self._read_entries(kept).keys() - self._read_entries(database).keys()
        return any(TABLE_PHRASE.match(phrase) for phrase in only_in_kept)

    def _has_table(self, database: str, table: str) -> bool:
        """Return True if a database has a table or a sequence. "" stands for any."""
        if not table:
            return True
        with self._connect(only=database) as connection:
            return connection.execute("SELECT to_regclass(%s)", [table]).fetchone()[0] is not None

    def _has_row_copy(self, database: str, flags: Flags) -> bool:
        """Return True if sql.py copies a database's rows. It leaves a template out, since a connection would block CREATE DATABASE."""
        return not flags.is_template or database == self._name_usual_database()

    def _read_entries(self, database: str) -> dict[str, Entry]:
        with self._connect() as connection:
            flags = _read_flags(connection, database)
        if not (flags and flags.is_open):
            return {}
        with self._connect(only=database) as connection:
            return postgres_inventory.read_entries(connection, with_rows=not self._has_row_copy(database, flags))

    @property
    def _psql(self) -> list[str]:
        return [posixpath.join(self._program_folder, "psql"), "--no-psqlrc", "--no-password", "--quiet"]

    def _build_env(self, database: str) -> dict[str, str]:
        """Return the settings of a program. In an argument, a name with `=` would be read as a connection string."""
        options = "-c default_transaction_read_only=off -c statement_timeout=0"
        return {**self._login, "PGDATABASE": database, "PGAPPNAME": "splitbrain", "PGOPTIONS": options, "PGCONNECT_TIMEOUT": "30"}

    def _call(self, program: str, arguments: list[str], database: str, write: Write) -> None:
        argv = [posixpath.join(self._program_folder, program), *arguments]
        self._check(program, self._run(argv, self._build_env(database), write))

    def _dump(self, database: str, options: list[str], write: Write) -> None:
        self._call("pg_dump", ["--no-password", "--create", f"--lock-wait-timeout={LOCK_WAIT_MS}", *options], database, write)

    def _read_undumped(self, database: str) -> dict[str, list[list[str]]]:
        with self._connect(only=database) as connection:
            return {subject: sorted(map(list, connection.execute(query))) for subject, query in UNDUMPED.items()}

    def _drop(self, connection: Any, database: str) -> None:
        if not (flags := _read_flags(connection, database)):
            return
        for (name,) in connection.execute(SUBSCRIPTIONS, [database]).fetchall():  # without its slot, the publisher is not contacted
            with self._connect(only=database) as inside:
                inside.execute(f"ALTER SUBSCRIPTION {name} SET (slot_name = NONE); DROP SUBSCRIPTION {name}")
        _shut_out(connection, database)
        if flags.is_template:
            connection.execute(f"ALTER DATABASE {quote(database)} IS_TEMPLATE false")
        connection.execute(f"DROP DATABASE {quote(database)}")

    def _name_usual_database(self) -> str:
        options = self.site.locate().options
        return str(options.get("database") or options.get("user") or "postgres")

    def _choose_database(self) -> str:
        with self._connect() as connection:
            return str(connection.info.dbname)

    @contextlib.contextmanager
    def _connect(self, only: str = "", avoided: str = "") -> Iterator[Any]:
        """Yield a connection that may write. The tests may have dropped any database, so several are tried."""
        databases = [only] if only else [name for name in ("postgres", self._name_usual_database(), "template1") if name != avoided]
        try:
            with contextlib.closing(self._open_first(databases)) as connection:
                connection.execute(f"SET default_transaction_read_only = off; SET lock_timeout = {LOCK_WAIT_MS}")
                connection.execute(f"SET statement_timeout = '{COPY_TIMEOUT_S}s'")
                yield connection
        except self._psycopg.Error as error:
            message = queries.describe_postgres_error(error)
            if not error.sqlstate or error.sqlstate.startswith(queries.POSTGRES_UNAVAILABLE):
                raise ConnectionError(message) from error
            raise RestoreError(f"{self.site.service} rejected a statement: {message}") from error

    def _open_first(self, databases: list[str]) -> Any:
        for database in databases[:-1]:
            with contextlib.suppress(self._psycopg.OperationalError):
                return connect(self.site.locate(), database)
        return connect(self.site.locate(), databases[-1])


def _read_flags(connection: Any, database: str) -> Flags | None:
    """Return a database's flags, or None if it does not exist."""
    row = connection.execute(FLAGS, [database]).fetchone()
    return Flags(*row) if row else None


def _remove_marker(marker: Path) -> None:
    marker.unlink()
    sync_folder(marker.parent)


def _let_in(connection: Any, database: str) -> bool:
    """Let a database accept connections. Return False if it is gone or half dropped."""
    found = connection.execute("SELECT datallowconn FROM pg_database WHERE datconnlimit <> -2 AND datname = %s", [database]).fetchone()
    if found and not found[0]:
        connection.execute(f"ALTER DATABASE {quote(database)} ALLOW_CONNECTIONS true")
    return found is not None


def _shut_out(connection: Any, database: str) -> None:
    """End a database's sessions, after making sure that a pool cannot open new ones."""
    flags = _read_flags(connection, database)
    if flags and flags.is_open:
        connection.execute(f"ALTER DATABASE {quote(database)} ALLOW_CONNECTIONS false")
    connection.execute(f"{END_SESSIONS} AND datname = %s", [database])


def _rename(connection: Any, old: str, new: str) -> None:
    name = old
    try:
        _shut_out(connection, old)
        connection.execute(f"ALTER DATABASE {quote(old)} RENAME TO {quote(new)}")
        name = new
    finally:
        connection.execute(f"ALTER DATABASE {quote(name)} ALLOW_CONNECTIONS true")
