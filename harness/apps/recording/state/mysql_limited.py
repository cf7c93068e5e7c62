"""Restores MySQL or MariaDB with a login that is no administrator, such as the application's own.

Such a login sees only its own databases and sessions. So the server's folders show whether there are other databases, its TCP table shows
the other clients, and table locks show whether a transaction is still writing.
"""

from __future__ import annotations

import contextlib
import ipaddress
import re
import sys
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from splitbrain.harness.apps.recording.state.restorable import Site
from splitbrain.harness.apps.recording.state.sql_server import Refusal
from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.mysql_activity import SYSTEM_DATABASES
from splitbrain.harness.apps.scenarios.stores.mysql_table import fetch

ADMINISTRATOR = ("SELECT", "INSERT", "DELETE", "ALTER", "TRIGGER", "LOCK TABLES", "PROCESS", "SUPER")
OWNER = ("SELECT", "INSERT", "DELETE", "ALTER", "TRIGGER", "LOCK TABLES", "CREATE", "DROP")  # of each database
IS_OURS = "REPLACE(grantee, '''', '') = CURRENT_USER()"
GLOBAL_PRIVILEGES = f"SELECT privilege_type FROM information_schema.user_privileges WHERE {IS_OURS}"
DATABASE_PRIVILEGES = f"SELECT privilege_type FROM information_schema.schema_privileges WHERE {IS_OURS} AND {{}} LIKE table_schema"
DATABASES = f"SELECT schema_name FROM information_schema.schemata WHERE schema_name NOT IN {SYSTEM_DATABASES}"
TRIGGERS = f"""SELECT trigger_schema, trigger_name, definer = CURRENT_USER(), @@log_bin AND NOT @@log_bin_trust_function_creators
FROM information_schema.triggers WHERE trigger_schema NOT IN {SYSTEM_DATABASES}"""
IS_FOREIGN = f"NOT IN {SYSTEM_DATABASES} AND definer <> CURRENT_USER()"
FOREIGN_OBJECTS = (
    f"SELECT 'view', table_schema, table_name FROM information_schema.views WHERE table_schema {IS_FOREIGN}",
    f"SELECT LOWER(routine_type), routine_schema, routine_name FROM information_schema.routines WHERE routine_schema {IS_FOREIGN}",
    f"SELECT 'event', event_schema, event_name FROM information_schema.events WHERE event_schema {IS_FOREIGN}",
)
SESSIONS = "SELECT id, host FROM information_schema.processlist"
CONNECTED = "SHOW GLOBAL STATUS LIKE 'Threads_connected'"
SERVER_FOLDER = re.compile(r"#.*|lost\+found|mysql|sys|performance_schema|mysql_innodb_cluster_metadata")
ESTABLISHED = "01"  # in /proc/net/tcp
ROOT_HINT = "set the container's MYSQL_ROOT_PASSWORD to that of root, and let root connect from other hosts"


def list_missing_privileges(connection: Any) -> list[str]:
    """Return the global privileges that the login lacks to be an administrator."""
    granted = {name for (name,) in fetch(connection, GLOBAL_PRIVILEGES)}
    return [name for name in ADMINISTRATOR if name not in granted]


def find_obstacle(connection: Any, site: Site) -> Refusal | None:
    """Return why the login does not suffice, or None if it does."""
    missing = list_missing_privileges(connection)
    if missing and (shortcoming := next(_list_shortcomings(connection, site), "")):
        problem = f"cannot be restored by {connection.user.decode()}, who lacks the global privilege {missing[0]} and {shortcoming}"
        return Refusal(problem, ROOT_HINT)
    return None


def find_hidden_outsider(connection: Any, site: Site) -> Refusal | None:
    """Return a client outside the project whose session the login cannot see."""
    visible = fetch(connection, SESSIONS)
    if int(fetch(connection, CONNECTED)[0][1]) <= len(visible):
        return None
    if not (table := _read_output(site, "cat /proc/net/tcp /proc/net/tcp6")):
        return Refusal("has sessions of other accounts, whose addresses cannot be read", ROOT_HINT)
    known_ports = {(host or "").rpartition(":")[2] for _, host in visible}
    for address, port in list_tcp_clients(table, fetch(connection, "SELECT @@port")[0][0]):
        if str(port) not in known_ports and not site.is_inside(address):
            return Refusal(f"has a client outside the project (at {address})", "disconnect it, since a restore would reach its data")
    return None


def list_tcp_clients(table: str, server_port: int) -> Iterator[tuple[str, int]]:
    """Yield the address and port of each client of a port, from the text of /proc/net/tcp and tcp6."""
    for local_port, address, port, state in re.findall(r"^ *\d+: \w+:(\w+) (\w+):(\w+) (\w+)", table, re.MULTILINE):
        if int(local_port, 16) == server_port and state == ESTABLISHED:
            words = (int(word, 16).to_bytes(4, sys.byteorder) for word in re.findall(".{8}", address))
            yield str(ipaddress.ip_address(b"".join(words))), int(port, 16)


def wait_for_writers(connection: Any, tables: Collection[str]) -> None:
    """Wait until no open transaction has written to these tables. The driver raises its error if that takes too long."""
    if not tables:
        return
    connection.query("SET autocommit = 0")  # otherwise InnoDB takes no table lock
    connection.query(f"LOCK TABLES {', '.join(f'{table} READ' for table in tables)}")
    connection.query("UNLOCK TABLES")
    connection.query("SET autocommit = 1")


def end_sessions(connection: Any, own_threads: Iterable[int]) -> None:
    """End the other sessions of the login's account. It cannot tell which of them is in a transaction."""
    for thread in {thread for thread, _ in fetch(connection, SESSIONS)}.difference(own_threads):
        with contextlib.suppress(queries.import_driver("mariadb").OperationalError):  # it has ended, or is another account's
            connection.query(f"KILL {thread}")


def _list_shortcomings(connection: Any, site: Site) -> Iterator[str]:
    databases = [name for (name,) in fetch(connection, DATABASES)]
    everywhere = {name for (name,) in fetch(connection, GLOBAL_PRIVILEGES)}
    for database in databases:
        granted = everywhere | {name for (name,) in fetch(connection, DATABASE_PRIVILEGES.format(connection.escape(database)))}
        yield from (f"has no {name} on the database {database}" for name in OWNER if name not in granted)

    # The application could write to such a database with another login, and that would not be undone.
    listing = _read_output(site, 'cd "$0" && for name in */; do echo "${name%/}"; done', fetch(connection, "SELECT @@datadir")[0][0])
    if not listing:
        yield "cannot tell whether there are other databases"
    folders = [folder for folder in listing.splitlines() if not SERVER_FOLDER.fullmatch(folder)]
    if len(folders) > len(databases):  # a folder's name has a code with @ for each unusual character of its database's name
        hidden = min(set(folders).difference(databases), key=lambda folder: ("@" in folder, folder))
        yield f"cannot see the database {hidden}"

    # A restore drops the triggers, and creates them again.
    for database, trigger, is_own, needs_super in fetch(connection, TRIGGERS):
        if needs_super or not is_own:
            yield f"could not create the trigger {database}.{trigger} again"

    # Loading the complete copy drops these first, and only an administrator can name another account as their definer.
    for query in FOREIGN_OBJECTS:
        for kind, database, name in fetch(connection, query):
            yield f"could not create the {kind} {database}.{name} again"


def _read_output(site: Site, script: str, *arguments: str) -> str:
    """Return what a shell script prints in the server's container, or "" if it cannot run there."""
    output = bytearray()
    if site.run_program is not None:
        site.run_program(["sh", "-c", script, *arguments], {}, output.extend)
    return output.decode(errors="replace")
