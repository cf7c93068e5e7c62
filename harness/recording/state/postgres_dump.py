"""Copies a PostgreSQL server with pg_dump and pg_dumpall, and loads that copy with psql.

A database is replaced by renaming it, loading its script, and only then dropping it. So a script that does not load costs nothing.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import posixpath
import re
import secrets
import shlex
from collections.abc import Iterator
from typing import Any, NamedTuple

from splitbrain.harness.recording.state import postgres_catalog
from splitbrain.harness.recording.state.postgres_script import NAME, prepare_lines, quote_text
from splitbrain.harness.recording.state.programs import NOT_FOUND_CODES
from splitbrain.harness.recording.state.restorable import RestoreError, Site
from splitbrain.harness.recording.state.sql_dump import ACCOUNTS, Dumper, Load, Write
from splitbrain.harness.recording.state.sql_server import COPY_TIMEOUT_S, Refusal
from splitbrain.harness.scenarios import queries
from splitbrain.harness.scenarios.stores.postgres_database import connect, quote

LOCK_WAIT_MS = 30_000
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
SUBSCRIPTIONS = "SELECT quote_ident(subname) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = %s"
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
        # No rows of a template are copied otherwise, since a connection to it would block CREATE DATABASE.
        has_own_rows = not flags.is_template or database == self._name_usual_database()
        text = bytearray()
        self._dump(database, ["--schema-only"] if has_own_rows else [], text.extend)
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
        database = load.database
        undumped = json.loads(load.definition.splitlines()[-1])
        aside = f"splitbrain_replaced_{secrets.token_hex(4)}"
        with self._connect(avoided=database) as connection:
            slots = connection.execute("SELECT slot_name::text, plugin::text FROM pg_replication_slots WHERE database = %s", [database])
            slots = slots.fetchall()
            if flags := _read_flags(connection, database):
                _rename(connection, database, aside, flags)
            available = connection.execute("SELECT name::text, version FROM pg_available_extension_versions").fetchall()
            versions = {name: version for name, version in undumped["versions of extensions"] if (name, version) in available}
            with load.script.open("rb") as file:
                lines = prepare_lines(file, versions, is_lenient=load.is_retry)
                ended = self._run([*self._psql, "--set=ON_ERROR_STOP=1"], self._build_env(connection.info.dbname), stdin=lines)
            if ended.code:
                self._drop(connection, database)
                if flags:
                    _rename(connection, aside, database, flags)
                return ended.errors or f"psql exited with code {ended.code}"
            self._drop(connection, aside)
        for slot, plugin in slots:  # they went with the old database
            with self._connect(only=database) as connection:
                connection.execute("SELECT pg_create_logical_replication_slot(%s, %s)", [slot, plugin])
            self.site.report(f"the replication slot {slot} of {self.site.service} was created anew, so its reader needs a new snapshot")
        for subject, facts in self._read_undumped(database).items():
            if facts != undumped[subject]:
                self.site.report(f"the {subject} in {self.site.service}/{database} are not as before, since a dump does not hold them")
        return ""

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
        _shut_out(connection, database, flags)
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


def _shut_out(connection: Any, database: str, flags: Flags) -> None:
    """End a database's sessions, after making sure that a pool cannot open new ones."""
    if flags.is_open:
        connection.execute(f"ALTER DATABASE {quote(database)} ALLOW_CONNECTIONS false")
    connection.execute(f"{END_SESSIONS} AND datname = %s", [database])


def _rename(connection: Any, old: str, new: str, flags: Flags) -> None:
    name = old
    try:
        _shut_out(connection, old, flags)
        connection.execute(f"ALTER DATABASE {quote(old)} RENAME TO {quote(new)}")
        name = new
    finally:
        if flags.is_open:
            connection.execute(f"ALTER DATABASE {quote(name)} ALLOW_CONNECTIONS true")
