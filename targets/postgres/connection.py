"""A connection to a PostgreSQL server through psycopg, and the classification of errors as definite or indefinite.

After a lost connection the outcome of a write is unknown, and only some server errors guarantee that it was undone. Any error inside a
transaction rolls it back. There are no retries and no reconnects.

A COMMIT that is interrupted while it waits for a standby reports success with a warning: the write exists, but a failover may lose it. So
that warning counts as an unknown outcome. A cancellation or a lack of resources can also be reported after the commit has taken effect, so
these errors are definite only inside a transaction block: a single statement commits by itself. Other warnings, such as a trigger's, say
nothing about the outcome.

A URL may lead to a pooler in transaction mode, which gives each transaction any of its sessions, and the same sessions to the user's
application. Such a connection therefore leaves no state in its session: it prepares no statements, and its settings are local to each
transaction.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Awaitable, Mapping, Sequence
from typing import Any, TypeVar

from splitbrain.harness.clusters.clients.redirect import divert_address
from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.entry_point import may_share_sessions
from splitbrain.harness.core.settings.urls import SERVER_NAME, is_by_url
from splitbrain.targets.database import import_library
from splitbrain.targets.tls import get_tls_files, uses_tls

T = TypeVar("T")
DOCS_URL = "https://www.postgresql.org/docs/current"
ERROR_CODES_URL = f"{DOCS_URL}/errcodes-appendix.html"
DEFINITE_ERRORS: Mapping[str, tuple[str, str]] = {  # SQLSTATE or its class -> (why the statement had no effect, the source)
    "0A": ("feature not supported", ERROR_CODES_URL),
    "22": ("invalid data value", ERROR_CODES_URL),
    "23": ("constraint violation", ERROR_CODES_URL),
    "25": ("a standby or an aborted transaction rejects writes", f"{DOCS_URL}/hot-standby.html"),
    "28": ("not authenticated", f"{DOCS_URL}/client-authentication-problems.html"),
    "3D": ("unknown database", ERROR_CODES_URL),
    "3F": ("unknown schema", ERROR_CODES_URL),
    "40001": ("serialization failure: the transaction is rolled back", f"{DOCS_URL}/transaction-iso.html"),
    "40002": ("constraint violation at commit", ERROR_CODES_URL),
    "40P01": ("deadlock: the transaction is rolled back", f"{DOCS_URL}/explicit-locking.html#LOCKING-DEADLOCKS"),
    "42": ("syntax error or access denied", ERROR_CODES_URL),
    "53": ("a resource is exhausted", ERROR_CODES_URL),
    "54": ("a program limit is exceeded", ERROR_CODES_URL),
    "55": ("an object is locked, or not ready", ERROR_CODES_URL),
    "57014": ("the statement is cancelled", f"{DOCS_URL}/runtime-config-client.html#GUC-STATEMENT-TIMEOUT"),
    "57P03": ("the server is starting or shutting down, and rejects connections", ERROR_CODES_URL),
}
"""Deliberately missing: 08 (the connection is lost), 40003 (completion unknown), 57P01 and 57P02 (the server ends, perhaps after the
commit), 58 and XX (errors of the system and of the server itself)."""
DEFINITE_COMMIT_ERRORS = ("40001", "40002", "40P01", "23")  # the only answers to COMMIT that the manual describes as a rollback
DEFINITE_AUTOCOMMIT_ERRORS = (
    "0A",
    "22",
    "25",
    "28",
    "3D",
    "3F",
    "42",
    "55P03",
    *DEFINITE_COMMIT_ERRORS,
)  # raised before a single statement commits
PORT = 5432
PREPARE_THRESHOLD = 5  # psycopg's default


def load_library() -> Any:
    """Return the client library psycopg. Raise UsageError if it is not installed."""
    return import_library("psycopg", library_name="psycopg", requirement="psycopg[binary]", target="postgres")


class PostgresConnection:
    """A connection. `ask` raises Definite if the statement certainly had no effect, and Indefinite if that is unknown."""

    def __init__(self, address: tuple[str, int], options: Mapping[str, Any], timeout_s: float) -> None:
        self.address, self.options, self.timeout_s = address, options, timeout_s
        self.broken = True
        self._may_be_pooled = is_by_url(options) or may_share_sessions(options)
        self._connection: Any = None
        self._warning = ""
        self._in_block = False  # between BEGIN and COMMIT or ROLLBACK
        self._pending: asyncio.Future[Any] | None = None
        self._local_settings = ""  # the statements that begin each transaction, if the session may be shared

    async def open(self) -> PostgresConnection:
        """Connect, and log in."""
        if not self.address[0]:  # a stopped container; libpq would connect to this machine's own server
            raise Definite("not sent: the node has no address")
        psycopg, options = load_library(), self.options
        try:  # through the forwarder, the client would come from the server's localhost, which pg_hba.conf usually trusts
            address, port = divert_address(self.address)
        except OSError as error:
            raise Definite(f"not sent: {error}") from error
        user, host = options.get("user") or "postgres", options.get(SERVER_NAME) or address
        connecting = psycopg.AsyncConnection.connect(
            host=host,
            hostaddr="" if host == address else address,  # never unset: PGHOSTADDR would send a run to another server
            target_session_attrs="any",  # else PGTARGETSESSIONATTRS would refuse standbys
            port=port,
            user=user,
            password=options.get("password") or None,
            dbname=options.get("database") or user,
            connect_timeout=max(2, round(self.timeout_s)),
            tcp_user_timeout=round(1000 * self.timeout_s),
            application_name="splitbrain",
            client_encoding="utf8",  # else a database in SQL_ASCII answers with bytes
            autocommit=True,
            prepare_threshold=None if self._may_be_pooled else PREPARE_THRESHOLD,
            **_tls_parameters(options),
        )
        try:
            self._connection = await asyncio.wait_for(connecting, self.timeout_s)
        except TimeoutError as error:
            raise Definite(f"not sent: no connection within {self.timeout_s:g} s") from error
        except psycopg.Error as error:
            raise Definite(f"not sent: {' '.join(str(error).split())}") from error
        self._connection.add_notice_handler(self._on_notice)
        self.broken = False
        # A standby answers no query in a session whose own level is SERIALIZABLE, which it inherits from its primary's roles.
        if self._connection.info.parameter_status("in_hot_standby") == "on":
            try:
                if await self.ask("show default_transaction_isolation") == [("serializable",)]:
                    await self.configure(default_transaction_isolation="repeatable read")
            except BaseException:
                await self.close()
                raise
        return self

    @property
    def announced_pid(self) -> int:
        """The process id that the login announced. A pooler makes one up."""
        return int(self._connection.info.backend_pid)

    async def configure(self, **settings: object) -> None:
        """Apply these settings to all later statements. Their values must not come from the user."""
        if not self._may_be_pooled:
            await self.ask("; ".join(f"set {name} = '{value}'" for name, value in settings.items()))
            return
        for name, value in settings.items():  # a default has no effect on a transaction that has begun
            self._local_settings += f"set local {name.removeprefix('default_')} = '{value}'; "

    async def ask(self, statement: str, *values: Any) -> list[tuple[Any, ...]]:
        """Execute a statement and return its rows."""
        if self.broken:
            raise Definite("not sent: the connection was already closed")
        self._warning = ""
        self._in_block = statement.startswith("begin") or (self._in_block and statement not in ("commit", "rollback"))
        try:
            rows, status = await self._await_with_timeout(self._execute(statement, values))
        except load_library().Error as error:
            self.broken = self.broken or bool(self._connection.broken)
            # Which errors rule out an effect depends on whether the statement could commit: COMMIT itself, a statement inside
            # a block (which cannot), or a single statement.
            raise classify_error(
                error,
                DEFINITE_COMMIT_ERRORS
                if statement == "commit"
                else tuple(DEFINITE_ERRORS)
                if self._in_block
                else DEFINITE_AUTOCOMMIT_ERRORS,
            ) from error
        if self._warning and statement != "rollback":
            raise Indefinite(f"completed with a warning: {self._warning}")
        # After an error in a transaction, the server answers COMMIT with ROLLBACK and reports no error.
        if statement == "commit" and status != "COMMIT":
            raise Definite(f"the commit became a {status.lower()}")
        return rows

    async def _execute(self, statement: str, values: Sequence[Any]) -> tuple[list[tuple[Any, ...]], str]:
        if self._local_settings and statement.startswith("begin"):
            first, _, rest = statement.partition(";")
            level = f"set transaction {first.removeprefix('begin')}; " if "isolation level" in first else ""
            cursor = await self._connection.execute(f"{first}; {self._local_settings}{level}{rest}")
        elif self._local_settings and not self._in_block and statement not in ("commit", "rollback"):
            # The statements of one message are one transaction. Such a message takes no parameters, so the library quotes the values.
            cursor = await load_library().AsyncClientCursor(self._connection).execute(self._local_settings + statement, values or None)
            while cursor.nextset():
                pass
        else:
            cursor = await self._connection.execute(statement, values or None)
        return (await cursor.fetchall() if cursor.description else []), str(cursor.statusmessage)

    async def _await_with_timeout(self, awaitable: Awaitable[T]) -> T:
        """Await a statement, and shut the socket down on timeout or cancellation.

        psycopg has no timeout for a response, and its graceful cancellation may take seconds.
        """
        self._pending = task = asyncio.ensure_future(awaitable)
        try:
            done, _ = await asyncio.wait({task}, timeout=self.timeout_s)
        except asyncio.CancelledError:
            task.add_done_callback(lambda finished: finished.cancelled() or finished.exception())
            self._shutdown_socket()
            raise
        if done:
            return task.result()
        self._shutdown_socket()
        await asyncio.wait({task}, timeout=self.timeout_s)
        task.add_done_callback(lambda finished: finished.cancelled() or finished.exception())
        raise Indefinite(f"no answer within {self.timeout_s:g} s")

    def _shutdown_socket(self) -> None:
        """Make a pending statement fail, by shutting the socket down through a duplicate. The library's own descriptor stays open."""
        self.broken = True
        if self._connection is not None and not self._connection.closed:
            with socket.socket(fileno=os.dup(self._connection.fileno())) as duplicate:
                try:
                    duplicate.shutdown(socket.SHUT_RDWR)
                except OSError:  # the server has already closed it
                    pass

    def _on_notice(self, notice: Any) -> None:
        if notice.severity_nonlocalized != "WARNING":
            return
        # The warning about a cancelled wait has no code of its own, and its text may be translated. Class 25 means that the server is in
        # another transaction than this connection, or in none.
        text = str(notice.message_primary)
        if "wait for synchronous replication" in text or notice.source_function == "SyncRepWaitForLSN" or notice.sqlstate.startswith("25"):
            self._warning = text

    async def close(self) -> None:
        """Close the connection. A pending statement is aborted first: uvloop aborts the process if a socket that it watches is closed."""
        self.broken = True
        if self._pending is not None and not self._pending.done():
            self._shutdown_socket()
            self._pending.add_done_callback(lambda _: self._connection.pgconn.finish())  # also if this wait is cancelled
            await asyncio.wait({self._pending}, timeout=self.timeout_s)
        elif self._connection is not None:
            await self._connection.close()


def _tls_parameters(options: Mapping[str, Any]) -> dict[str, str]:
    cert, key, ca = get_tls_files(options)
    mode = "verify-ca" if ca else "require" if uses_tls(options) else "prefer"
    from_url = {**(options.get("libpq") or {}), "sslpassword": options.get("key_password", "")}
    if from_url.get("sslmode", "").startswith("verify") or ("sslmode" in from_url and not uses_tls(options)):  # options only add to it
        mode = from_url["sslmode"]
    chosen = {"sslmode": mode, "sslcert": cert, "sslkey": key, "sslrootcert": ca}
    return {name: value for given in (from_url, chosen) for name, value in given.items() if value}


def classify_error(error: Exception, definite_codes: tuple[str, ...] = tuple(DEFINITE_ERRORS)) -> Definite | Indefinite:
    """Return Definite if the error's SQLSTATE starts with one of `definite_codes`, which rules out an effect; else Indefinite."""
    code, text = str(getattr(error, "sqlstate", None) or ""), " ".join(str(error).split())
    severity = getattr(getattr(error, "diag", None), "severity_nonlocalized", None)
    if code.startswith(definite_codes) and severity not in (
        "FATAL",
        "PANIC",
    ):  # these end the process at any point, also after the commit record
        return Definite(f"{code} {text}")
    return Indefinite(f"{code} {text}".strip())
