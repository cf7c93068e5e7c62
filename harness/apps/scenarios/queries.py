"""Carries out a `see` step that reads a database directly: `SQL postgres: SELECT ...` or `REDIS redis: LLEN celery`.

The port and the login are those that the container was configured with. Nothing is written: SQL runs as a single statement in a read-only
transaction, and a Redis command runs only if the server flags it as readonly.
"""

from __future__ import annotations

import contextlib
import datetime
import importlib
import itertools
import json
import re
import socket
from collections.abc import Callable, Iterable, Mapping
from decimal import Decimal
from typing import Any, NamedTuple

from splitbrain.harness.apps.scenarios.redis_login import log_in
from splitbrain.harness.clusters.survey.detection import describe_undetected, detect_systems
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.util.install import install_hint
from splitbrain.harness.steps.templates import Lookup, QueryTemplate, StepError, fill_sql, fill_words

TIMEOUT_S = 5
MAX_ROWS = 10_000
GRACE_S = 2  # the client waits this much longer than the server, whose timeout is the clearer error
KINDS = {"postgres": "SQL", "mariadb": "SQL", "redis": "REDIS"}  # by target, which is also the name of the driver's extra
DRIVERS = {"postgres": "psycopg", "mariadb": "pymysql", "redis": "redis"}
PACKAGES = {**DRIVERS, "postgres": "psycopg[binary]"}
LOGIN_SOURCES = {
    "postgres": "POSTGRES_USER and POSTGRES_PASSWORD",
    "mariadb": "MYSQL_ROOT_PASSWORD, or MYSQL_USER and MYSQL_PASSWORD",
    "redis": "--requirepass or REDIS_PASSWORD",
}
READING_SQL = re.compile(r"(?:[\s(]|--[^\n]*\n|/\*(?![!M])(?:[^*]|\*(?!/))*\*/)*+(?:SELECT|WITH|TABLE|VALUES|SHOW)\b", re.IGNORECASE)
# libpq gives no SQLSTATE for an error while connecting.
POSTGRES_LOGIN = re.compile(r"authentication failed|no password supplied|pg_hba\.conf|role \".*\" (?:does not exist|is not permitted)")
POSTGRES_UNAVAILABLE = ("08", "53", "57P", "40")  # SQLSTATE classes: connection, resources, shutdown, conflict
MYSQL_LOGIN = (1045, 1130, 1698)
MYSQL_DATABASE = (1044, 1046, 1049)
MYSQL_TIMEOUT = (1969, 3024)
MYSQL_UNAVAILABLE = (1040, 1047, 1053, 1205, 1213, 1927, 2002, 2003, 2006, 2013, 2055)
READ_ONLY_HINT = "a query only reads; make changes through the application, with a request in `given` or `do`"


class Server(NamedTuple):
    """Where a query goes. `target` is the registered name of the system, and `options` holds the login found in its container."""

    target: str
    service: str
    host: str
    port: int
    options: Mapping[str, Any]


def run_query(template: QueryTemplate, lookup: Lookup, container: Container, locate: Callable[[int], tuple[str, int]]) -> Any:
    """Return the rows of a SQL query as dicts, or the reply to a Redis command. `locate` gives the address for a port of the container.

    Raise StepError if the step cannot work as it is written, and OSError if the server is unavailable.
    """
    server = _find_server(template, container, locate)
    driver = import_driver(server.target)
    if server.target == "redis":
        return _query_redis(driver, server, template.database, fill_words(template.text, lookup))
    if not READING_SQL.match(template.text):
        raise StepError("is not a SELECT", READ_ONLY_HINT)
    sql, values = fill_sql(template.text, lookup)
    parameters = [json.dumps(value) if isinstance(value, dict) else value for value in values]
    database = template.database or server.options.get("database", "")
    if server.target == "postgres":
        return _query_postgres(driver, server, database, sql, parameters)
    database = database or container.env.get("MARIADB_DATABASE") or container.env.get("MYSQL_DATABASE", "")
    return _query_mysql(driver, server, database, sql, parameters)


def _find_server(template: QueryTemplate, container: Container, locate: Callable[[int], tuple[str, int]]) -> Server:
    systems = detect_systems({container.name: container})
    for system in systems:
        target = "mariadb" if system.target == "mysql" else system.target  # one driver serves both
        if KINDS.get(target) == template.kind:
            instance = system.instances[container.name]
            return Server(target, template.service, *locate(instance.ports["client"]), instance.options)
    found = f"runs {systems[0].title}" if systems else describe_undetected(container)
    wanted = "PostgreSQL, MySQL or MariaDB" if template.kind == "SQL" else "Redis or Valkey"
    raise StepError(f"queries {template.service}, which {found}", f"name the service that runs {wanted}")


def import_driver(target: str) -> Any:
    """Return the client library of a target. Raise StepError if it is not installed."""
    try:
        return importlib.import_module(DRIVERS[target])
    except ImportError as error:
        problem = f"needs the Python package {DRIVERS[target]}, which is not installed"
        raise StepError(problem, install_hint(PACKAGES[target])) from error


def connect_postgres(server: Server, database: str, **options: Any) -> Any:
    """Return a psycopg connection to a database, or to the one named like the user. Raise the driver's errors."""
    user = server.options.get("user") or "postgres"
    login = {"user": user, "password": server.options.get("password", ""), "dbname": database or user}
    # Without hostaddr, PGHOSTADDR in the user's environment would send the query elsewhere.
    address = {"host": server.host, "hostaddr": socket.getaddrinfo(server.host, server.port)[0][4][0], "port": server.port}
    limits = {"connect_timeout": TIMEOUT_S, "tcp_user_timeout": 1000 * (TIMEOUT_S + GRACE_S), "keepalives_idle": TIMEOUT_S}
    return import_driver("postgres").connect(**address, **login, **limits, client_encoding="utf8", **options)


def describe_postgres_error(error: Any) -> str:
    """Return the message of a psycopg error as one clause."""
    return _shorten(error.diag.message_primary or str(error).rpartition("FATAL:")[2])


def _query_postgres(psycopg: Any, server: Server, database: str, sql: str, parameters: list[Any]) -> list[dict[str, Any]]:
    try:
        with contextlib.closing(connect_postgres(server, database)) as connection:
            connection.read_only = True
            connection.execute(f"SET LOCAL statement_timeout = {int(1000 * TIMEOUT_S)}")
            cursor = connection.cursor()
            with contextlib.closing(cursor.stream(sql, parameters)) as stream:  # the extended protocol allows only one statement
                rows = _limit_rows(stream)
            return _build_rows([column.name for column in cursor.description] if rows else [], rows)
    except psycopg.Error as error:
        state = error.sqlstate or ""
        message = describe_postgres_error(error)
        if not state and POSTGRES_LOGIN.search(str(error)):
            raise build_login_error(server, server.options.get("user") or "postgres") from error
        if not state and re.search(r'database ".*" does not exist', message):
            raise _build_database_error(server, message) from error
        if state.startswith(POSTGRES_UNAVAILABLE) or (not state and isinstance(error, psycopg.OperationalError)):
            raise ConnectionError(message) from error
        raise _build_query_error(server, message, timed_out=state == "57014", writes=state == "25006") from error


def connect_mysql(server: Server, database: str, timeout_s: float, **options: Any) -> Any:
    """Return a PyMySQL connection whose statements only read, and end after `timeout_s`. Raise the driver's errors."""
    login = {"user": server.options.get("user") or "root", "password": server.options.get("password", "").encode()}
    limits = {"connect_timeout": TIMEOUT_S, "read_timeout": timeout_s + GRACE_S, "write_timeout": TIMEOUT_S}
    import_driver("mariadb")  # explains a missing driver, which the next line needs
    from splitbrain.harness.apps.scenarios.mysql_connection import MysqlConnection

    connection = MysqlConnection(host=server.host, port=server.port, database=database or None, **login, **limits, **options)
    try:
        is_mariadb = "MariaDB" in connection.get_server_info()
        timeout = f"max_statement_time = {timeout_s}" if is_mariadb else f"max_execution_time = {int(1000 * timeout_s)}"
        connection.query(f"SET SESSION {timeout}")
        connection.query("SET SESSION TRANSACTION READ ONLY")
    except BaseException:
        connection.close()
        raise
    return connection


def describe_mysql_error(error: Exception) -> tuple[int, str]:
    """Return the code of a PyMySQL error, and its message as one clause."""
    return (error.args or (0,))[0], _shorten(str(error.args[-1] if error.args else error))


def _query_mysql(pymysql: Any, server: Server, database: str, sql: str, parameters: list[Any]) -> list[dict[str, Any]]:
    try:
        with contextlib.closing(connect_mysql(server, database, TIMEOUT_S)) as connection:
            cursor = connection.cursor()
            cursor.execute(f"SET SESSION sql_select_limit = {MAX_ROWS + 1}")
            cursor.execute(sql, parameters)
            return _build_rows([column[0] for column in cursor.description or ()], _limit_rows(cursor))
    except pymysql.Error as error:
        code, message = describe_mysql_error(error)
        if code in MYSQL_LOGIN:
            raise build_login_error(server, server.options.get("user") or "root") from error
        if code in MYSQL_DATABASE:
            raise _build_database_error(server, message) from error
        if code in MYSQL_UNAVAILABLE or isinstance(error, pymysql.InterfaceError | pymysql.InternalError):
            raise ConnectionError(message) from error
        raise _build_query_error(server, message, timed_out=code in MYSQL_TIMEOUT, writes=code == 1792) from error


def _query_redis(redis: Any, server: Server, database: str, words: list[str]) -> Any:
    if database and not database.isdecimal():
        raise StepError(f"names the Redis database {database!r}, which is not a number", f"write REDIS {server.service}/1: ...")
    if server.options.get("tls"):
        raise StepError(f"queries {server.service}, which accepts only TLS", "read it in a Python `see` function, with your certificates")
    login = {"username": server.options.get("user") or None, "password": server.options.get("password") or None}
    limits = {"socket_timeout": TIMEOUT_S, "socket_connect_timeout": TIMEOUT_S}
    connection = redis.Connection(host=server.host, port=server.port, db=int(database or 0), protocol=2, **login, **limits)

    def call(*arguments: str) -> Any:
        connection.send_command(*(argument.encode() for argument in arguments))
        return connection.read_response()

    try:
        log_in(connection)
        # A command such as XINFO has its flags in its subcommands.
        known = [entry for entry in call("COMMAND", "INFO", words[0], "|".join(words[:2])) if entry]
        if not known:
            raise StepError(
                f"uses the command {words[0]!r}, which {server.service} does not know", "use one that reads, such as GET or LLEN"
            )
        if b"readonly" not in known[-1][2]:
            raise StepError(f"uses {words[0].upper()}, which is not a read-only command", READ_ONLY_HINT)
        reply = convert_value(call(*words))
    except redis.AuthenticationError as error:
        raise build_login_error(server, login["username"] or "default") from error
    except (redis.ConnectionError, redis.TimeoutError) as error:
        raise ConnectionError(_shorten(str(error))) from error
    except redis.RedisError as error:
        raise _build_query_error(server, _shorten(str(error))) from error
    finally:
        connection.disconnect()
    return dict(zip(reply[::2], reply[1::2], strict=True)) if words[0].upper() == "HGETALL" else reply


def _limit_rows(rows: Iterable[Any]) -> list[Any]:
    """Return all rows. Raise StepError if there are too many, since a rule must not be evaluated on a part of them."""
    kept = list(itertools.islice(rows, MAX_ROWS + 1))
    if len(kept) > MAX_ROWS:
        raise StepError(f"returns more than {MAX_ROWS} rows", "select only the trial's rows with WHERE, or use count(*)")
    return kept


def _build_rows(columns: list[str], rows: list[Any]) -> list[dict[str, Any]]:
    if repeated := [name for name in columns if columns.count(name) > 1]:
        raise StepError(f"returns several columns named {repeated[0]!r}", "give each its own name with AS")
    return [dict(zip(columns, map(convert_value, row), strict=True)) for row in rows]


def convert_value(value: Any) -> Any:
    """Convert a driver's value to one that JSON could hold. Bytes that are not UTF-8 become hexadecimal digits."""
    if value is None or isinstance(value, bool | int | float | str):
        return value
    if isinstance(value, Decimal):
        return int(value) if value.is_finite() and value == value.to_integral_value() else float(value)
    if isinstance(value, bytes):
        try:
            return value.decode()
        except UnicodeDecodeError:
            return value.hex()
    if isinstance(value, dict):
        return {name: convert_value(each) for name, each in value.items()}
    if isinstance(value, list | tuple):
        return [convert_value(each) for each in value]
    return value.isoformat() if isinstance(value, datetime.date | datetime.time) else str(value)


def _shorten(message: str) -> str:
    return message.strip().partition("\n")[0][:300].rstrip(".")


def build_login_error(server: Server, user: str, remedy: str = "for another one, use a Python `see` function") -> StepError:
    """Return the error for a refused login, whose hint says where the login came from."""
    hint = f"the login comes from the container's {LOGIN_SOURCES[server.target]}; {remedy}"
    return StepError(f"cannot log in to {server.service} as {user}", hint)


def _build_database_error(server: Server, message: str) -> StepError:
    return StepError(f"failed on {server.service}: {message}", f"name the database: SQL {server.service}/NAME: SELECT ...")


def _build_query_error(server: Server, message: str, timed_out: bool = False, writes: bool = False) -> StepError:
    if timed_out:
        return StepError(f"took more than {TIMEOUT_S} s on {server.service}", "select only the trial's rows with WHERE")
    return StepError(f"failed on {server.service}: {message}", READ_ONLY_HINT if writes else "run the query by hand, and correct it")
