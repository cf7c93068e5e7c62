"""Copies a MySQL or MariaDB server with its dump program, and loads that copy with its client.

These servers cannot undo DDL, and do not always take back their own dump. So an object whose definition is unchanged is left in place.
A dump also rounds FLOAT values and loses the types within JSON. The restore of the rows, which follows every load, corrects both.
"""

from __future__ import annotations

import contextlib
import itertools
import posixpath
import re
import shlex
from collections.abc import Iterable, Iterator
from typing import Any

from splitbrain.harness.apps.recording.state import mysql_accounts, mysql_catalog, mysql_limited, mysql_script
from splitbrain.harness.apps.recording.state.mysql_script import EVENTS, ROUTINES, Section
from splitbrain.harness.apps.recording.state.programs import NOT_FOUND_CODES, Exit
from splitbrain.harness.apps.recording.state.restorable import RestoreError, Site
from splitbrain.harness.apps.recording.state.sql_dump import ACCOUNTS, NO_ACCOUNTS, Dumper, DumpError, Inventory, Load, Write
from splitbrain.harness.apps.recording.state.sql_server import COPY_TIMEOUT_S, Refusal
from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.mysql import SETTINGS
from splitbrain.harness.apps.scenarios.stores.mysql_activity import SYSTEM_DATABASES
from splitbrain.harness.apps.scenarios.stores.mysql_table import fetch, quote

LOCK_WAIT_S = 30
# A program only warns about an option with `loose` that it does not know.
COMMON_OPTIONS = (
    "--no-defaults",
    "--default-character-set=utf8mb4",
    "--max-allowed-packet=1G",
    "--loose-get-server-public-key",
    "--loose-skip-ssl-verify-server-cert",  # the connection stays in the container
)
DUMP_OPTIONS = (
    "--single-transaction",
    "--routines",
    "--events",
    "--hex-blob",
    "--no-tablespaces",
    "--skip-dump-date",
    "--loose-set-gtid-purged=OFF",  # otherwise the script does not load into the same server, nor reach its replicas
    "--loose-column-statistics=0",
)
LOAD_OPTIONS = ("--binary-mode", "--comments", "--force")
# Counters are restored with the rows, and a recreated container may have another address or version.
VARYING = re.compile(
    rb"^(\) ENGINE=\w+) AUTO_INCREMENT=\d+|^(?:SELECT|DO) SETVAL\(.*|^-- (?:\w+ dump |Host: |Server version).*", re.MULTILINE
)
BROKEN_VIEW = re.compile(r"\b(?:1356|1449)\b")  # the errors for a view whose table or definer is gone
SESSIONS = """SELECT id FROM information_schema.processlist
WHERE id <> CONNECTION_ID() AND user NOT IN ('system user', 'event_scheduler', 'mysql.session') AND command NOT LIKE 'Binlog Dump%'"""
OBJECTS = """SELECT IF(table_type = 'VIEW', 'VIEW', 'TABLE'), table_name FROM information_schema.tables WHERE BINARY table_schema = {0}
UNION ALL SELECT routine_type, routine_name FROM information_schema.routines WHERE BINARY routine_schema = {0}
UNION ALL SELECT 'EVENT', event_name FROM information_schema.events WHERE BINARY event_schema = {0}"""
TRIGGERS = "SELECT 'TRIGGER', trigger_name FROM information_schema.triggers WHERE BINARY trigger_schema = {0}"
EXPIRING_EVENTS = """SELECT 'EVENT', event_name FROM information_schema.events WHERE BINARY event_schema = {0}
AND status = 'ENABLED' AND on_completion = 'NOT PRESERVE' AND COALESCE(execute_at, ends) IS NOT NULL"""
# The server shows definitions in utf8mb3, with a question mark for each character that has four bytes.
DOUBTFUL_COLUMNS = f"""SELECT c.table_schema, c.table_name, column_name, column_type LIKE '%?%'
FROM information_schema.columns c JOIN information_schema.tables t USING (table_schema, table_name)
WHERE c.table_schema NOT IN {SYSTEM_DATABASES} AND table_type = 'BASE TABLE' AND character_set_name = 'utf8mb4'
AND (column_type LIKE '%?%' OR column_default LIKE '''%?%')"""


class MysqlDumper(Dumper):
    """The `Dumper` for MySQL and MariaDB."""

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self._pymysql = queries.import_driver("mariadb")
        self._client = self._dump_program = ""
        self._login: list[str] = []
        self._env: dict[str, str] = {}

    def find_programs(self) -> None:
        with self._connect() as connection:
            port, base_folder, account = fetch(connection, "SELECT @@port, @@basedir, CURRENT_USER()")[0]
            is_limited = bool(mysql_limited.list_missing_privileges(connection))
            is_mariadb = "MariaDB" in connection.get_server_info()
        self._dump_program = self._find_program(["mariadb-dump", "mysqldump"] if is_mariadb else ["mysqldump"], base_folder)
        self._client = self._find_program(["mariadb", "mysql"] if is_mariadb else ["mysql"], base_folder)
        options = self.site.locate().options
        self._env = {"MYSQL_PWD": options.get("password", "")}
        ended = Exit(0)
        for host in self.site.list_hosts():  # root@localhost is another account than root@%
            self._login = [*COMMON_OPTIONS, f"--host={host}", f"--port={port}", f"--user={options.get('user') or 'root'}"]
            # A lesser account of the same name would leave out what it cannot see.
            query = "SELECT CURRENT_USER()" if is_limited else "SELECT COUNT(*) FROM mysql.user"
            output = bytearray()
            ended = self._run([self._client, *self._login, f"--execute={query}"], self._env, output.extend)
            if ended.code == 0 and (not is_limited or account.encode() in output.splitlines()):
                return
        self._check(self._client, ended)
        raise DumpError(f"{self._client} logs in to {self.site.service} with another account than {account}")

    def find_outsider(self) -> Refusal | None:
        with self._connect() as connection:
            return mysql_catalog.find_outsider(connection, self.site, [connection.thread_id()])

    def list_data_paths(self) -> list[str]:
        with self._connect() as connection:
            return mysql_catalog.list_data_paths(connection)

    def end_sessions(self) -> None:
        with self._connect() as connection:
            for (thread,) in fetch(connection, SESSIONS):
                with contextlib.suppress(self._pymysql.OperationalError):  # it has ended
                    connection.query(f"KILL {thread}")

    def list_databases(self) -> list[str]:
        with self._connect() as connection:
            rows = fetch(connection, f"SELECT schema_name FROM information_schema.schemata WHERE schema_name NOT IN {SYSTEM_DATABASES}")
        return sorted(name for (name,) in rows if not name.startswith("#mysql50#"))  # a stray folder, such as lost+found

    def read_definition(self, database: str) -> bytes:
        text = bytearray()
        self._check(self._dump_program, self._dump(database, ["--no-data"], text.extend))
        return VARYING.sub(rb"\1", text)

    def dump(self, database: str, write: Write, skips_broken_views: bool = False) -> None:
        ended = self._dump(database, ["--force"] if skips_broken_views else [], write)
        errors = [line for line in ended.errors.splitlines() if line and "warning" not in line.lower()]
        if skips_broken_views and errors and all(map(BROKEN_VIEW.search, errors)):
            return
        self._check(self._dump_program, ended)

    def load(self, load: Load) -> str:
        self.end_sessions()
        kept = self._find_kept(load)
        self._drop_others(load.database, kept)
        with load.script.open("rb") as file:
            parts = mysql_script.select_sections(file, kept)
            if not load.is_retry:
                return self._run_script(itertools.chain.from_iterable(parts))
            # With a client for each section, an error that derails the client costs only that section.
            header = list(next(parts))
            return "".join(self._run_script(itertools.chain(header, lines)) for lines in parts)

    def drop(self, database: str) -> None:
        self.end_sessions()
        with self._connect() as connection:
            connection.query(_build_drop(database))

    def dump_accounts(self) -> bytes:
        with self._connect() as connection:
            return NO_ACCOUNTS if mysql_limited.list_missing_privileges(connection) else mysql_accounts.dump_accounts(connection)

    def restore_accounts(self, script: bytes) -> None:
        with self._connect() as connection:
            if not mysql_limited.list_missing_privileges(connection):
                mysql_accounts.restore_accounts(connection, script)

    def describe_loading(self, files: dict[str, str]) -> list[str]:
        client = shlex.join(["docker", "exec", "-i", "-e", "MYSQL_PWD", self.site.container, self._client, *self._login, *LOAD_OPTIONS])
        lines = ["# First export MYSQL_PWD. Warnings about options, and errors about accounts that exist, are harmless."]
        for database, name in files.items():
            lines.append(f"{client} -e {shlex.quote(f'SET foreign_key_checks = 0; {_build_drop(database)}')}")
            lines.append(f"{client} < {shlex.quote(name)}")
        return [*lines, f"{client} < {ACCOUNTS}"]

    def list_inexact(self) -> list[str]:
        inexact = []
        with self._connect() as connection:
            for database, table, column, is_enum in fetch(connection, DOUBTFUL_COLUMNS):
                value = quote(column) if is_enum else f"DEFAULT({quote(column)})"
                values = fetch(connection, f"SELECT DISTINCT {value} FROM {quote(database)}.{quote(table)}")
                if any(ord(character) > 0xFFFF for (text,) in values for character in text or ""):
                    inexact.append(f"{database}.{table}.{column}")
        return inexact

    def read_inventory(self, database: str) -> Inventory:
        """Return only names, which show an object that a load has skipped without an error."""
        with self._connect() as connection:

            def list_objects(query: str) -> set[str]:
                return {f"the {kind.lower()} {name}" for kind, name in fetch(connection, query.format(connection.escape(database)))}

            expiring = list_objects(EXPIRING_EVENTS)  # the server removes these by itself
            return dict.fromkeys(sorted((list_objects(OBJECTS) | list_objects(TRIGGERS)) - expiring), "")

    def _find_kept(self, load: Load) -> set[Section]:
        """Return the sections of a script that need not be loaded."""
        if "" in load.tables:
            return set()
        present = bytearray()
        self._dump(load.database, ["--no-data", "--force"], present.extend)  # what it cannot dump counts as changed
        unchanged = mysql_script.find_unchanged(load.definition, VARYING.sub(rb"\1", present))
        return unchanged - {Section("table", table) for table in load.tables}

    def _drop_others(self, database: str, kept: set[Section]) -> None:
        with self._connect() as connection:
            for kind, name in fetch(connection, OBJECTS.format(connection.escape(database))):
                group = {"TABLE": None, "VIEW": None, "EVENT": EVENTS}.get(kind, ROUTINES)
                is_kept = Section(kind.lower(), name) in kept or group in kept
                if not is_kept and "\n" not in name:  # such a name has no heading of its own
                    connection.query(f"DROP {kind} IF EXISTS {quote(database)}.{quote(name)}")

    def _run_script(self, lines: Iterable[bytes]) -> str:
        """Return the client's errors, or ""."""
        with self._connect() as connection:
            script = mysql_script.prepare_lines(lines, fetch(connection, "SELECT @@max_allowed_packet")[0][0])
        ended = self._run([self._client, *self._login, *LOAD_OPTIONS], self._env, stdin=script)
        if ended.code or re.search(r"^ERROR", ended.errors, re.MULTILINE):  # with --force, the exit code may be 0 after errors
            return ended.errors or f"{self._client} exited with code {ended.code}"
        return ""

    def _find_program(self, names: list[str], base_folder: str) -> str:
        """Return the first of these programs that is beside the server or on the PATH."""
        for program in [*(posixpath.join(base_folder, "bin", name) for name in names), *names]:
            if self._run([program, "--no-defaults", "--version"], {}).code not in NOT_FOUND_CODES:
                return program
        raise self._build_missing_error(names[0])

    def _dump(self, database: str, options: list[str], write: Write) -> Exit:
        return self._run([self._dump_program, *self._login, *DUMP_OPTIONS, *options, "--databases", "--", database], self._env, write)

    @contextlib.contextmanager
    def _connect(self) -> Iterator[Any]:
        """Yield a connection that may write."""
        try:
            with contextlib.closing(queries.connect_mysql(self.site.locate(), "", COPY_TIMEOUT_S, autocommit=True)) as connection:
                connection.query("SET SESSION TRANSACTION READ WRITE")
                connection.query(f"SET {SETTINGS}, lock_wait_timeout = {LOCK_WAIT_S}, foreign_key_checks = 0")
                yield connection
        except self._pymysql.Error as error:
            code, message = queries.describe_mysql_error(error)
            if code in queries.MYSQL_UNAVAILABLE or isinstance(error, self._pymysql.InterfaceError):
                raise ConnectionError(message or "the connection was lost") from error
            raise RestoreError(f"{self.site.service} rejected a statement with the error {code}: {message}") from error


def _build_drop(database: str) -> str:
    return f"DROP DATABASE IF EXISTS {quote(database)}"
