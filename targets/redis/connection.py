"""A connection to a Redis server through redis-py, and the classification of errors as definite or indefinite.

By default the library retries a command that got no reply, which could execute an RPUSH twice. Here there are no retries and no automatic
reconnects. An error reply means that the server refused the command; DEFINITE_ERRORS gives the reason for each kind that a write may meet.
"""

from __future__ import annotations

import importlib
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.targets.database import import_library
from splitbrain.targets.tls import build_context, get_tls_files, uses_tls

DOCS_URL = "https://redis.io/docs/latest"
DEFINITE_ERRORS: Mapping[
    str, tuple[str, str]
] = {  # the library's exception, else Redis's error code -> (why the command had no effect, the source)
    "ReadOnlyError": ("a replica refuses writes", f"{DOCS_URL}/operate/oss_and_stack/management/replication/#read-only-replica"),
    "NOREPLICAS": ("too few replicas: the write is not accepted", f"{DOCS_URL}/operate/oss_and_stack/management/replication/"),
    "BusyLoadingError": ("the server is still loading its data set", f"{DOCS_URL}/commands/info/"),
    "MasterDownError": (
        "a replica that has lost its primary rejects commands",
        f"{DOCS_URL}/operate/oss_and_stack/management/config-file/",
    ),
    "MISCONF": ("writes are stopped while snapshots fail", f"{DOCS_URL}/operate/oss_and_stack/management/config-file/"),
    "OutOfMemoryError": ("out of memory: the command would exceed maxmemory", f"{DOCS_URL}/develop/reference/eviction/"),
    "ExecAbortError": ("the whole transaction is discarded", f"{DOCS_URL}/develop/using-commands/transactions/"),
    "NoPermissionError": ("permission denied", f"{DOCS_URL}/operate/oss_and_stack/management/security/acl/"),
    "AuthenticationError": ("not authenticated", f"{DOCS_URL}/commands/auth/"),
    "BUSY": ("a script is running, so other commands are rejected", f"{DOCS_URL}/develop/programmability/eval-intro/"),
    "ResponseError": ("an error is the reply in place of a result", f"{DOCS_URL}/develop/reference/protocol-spec/#simple-errors"),
}
"""Lost connections and timeouts are missing on purpose: then the command's outcome is unknown."""

NO_PASSWORD_PHRASES = ("without any password", "no password is set")


def load_library() -> Any:
    """Return the client library redis. Raise UsageError if it is not installed."""
    return import_library("redis.asyncio", library_name="redis", requirement="redis", target="redis")


class RedisConnection:
    """A connection. `ask` raises Definite if the server refused the command, Indefinite if the outcome is unknown."""

    def __init__(self, address: tuple[str, int], options: Mapping[str, Any], timeout_s: float, sentinel: bool = False) -> None:
        redis_asyncio = load_library()
        backoff, retry = importlib.import_module("redis.backoff"), importlib.import_module("redis.asyncio.retry")
        self.errors = importlib.import_module("redis.exceptions")
        self.address = address
        option_prefix = "sentinel_" if sentinel else ""
        use_tls = uses_tls(options)
        connection_class = redis_asyncio.SSLConnection if use_tls else redis_asyncio.Connection
        self._connection = connection_class(
            host=address[0],
            port=address[1],
            username=options.get(f"{option_prefix}user") or None,
            password=options.get(f"{option_prefix}password") or None,
            db=0 if sentinel else int(options.get("database") or 0),
            socket_timeout=timeout_s,
            socket_connect_timeout=timeout_s,
            retry=retry.Retry(backoff.NoBackoff(), 0),
            decode_responses=True,
            protocol=2,
            **(_tls_arguments(options) if use_tls else {}),
        )
        # Send no CLIENT SETINFO, which makes some proxies close the connection. The attributes depend on the library's version.
        self._connection.driver_info = self._connection.lib_name = self._connection.lib_version = None
        if use_tls and is_by_url(options):  # the library would verify the relay's address, not the URL's host
            self._connection.ssl_context.context = build_context(options)

    async def open(self) -> RedisConnection:
        """Connect and log in. If the server has no password, connect without one: its container may define an unused password variable."""
        try:
            try:
                await self._connection.connect()
            except self.errors.RedisError as error:
                if not any(words in str(error) for words in NO_PASSWORD_PHRASES):
                    raise
                self._connection.username = self._connection.password = None
                await self._connection.connect()
        except (self.errors.RedisError, OSError) as error:
            raise Definite(f"not sent: {_format_error(error)}") from error
        return self

    async def ask(self, *words: Any) -> Any:
        """Send one command, and wait for its answer."""
        connection = self._connection
        if not connection.is_connected:
            raise Definite("not sent: the connection was already closed")
        try:
            await connection.send_command(*words, check_health=False)
            return await connection.read_response()
        except (self.errors.RedisError, OSError) as error:
            raise classify_error(error, self.errors.ResponseError) from error

    async def close(self) -> None:
        """Close the connection at once."""
        await self._connection.disconnect(nowait=True)


def _tls_arguments(options: Mapping[str, Any]) -> dict[str, Any]:
    cert, key, ca = (path or None for path in get_tls_files(options))
    verify = {"ssl_cert_reqs": "required" if ca else "none", "ssl_ca_certs": ca, "ssl_check_hostname": False}
    return {"ssl_certfile": cert, "ssl_keyfile": key, **verify}


def classify_error(error: Exception, error_reply_type: type[Exception]) -> Definite | Indefinite:
    """Return Definite if the library's exception means that the server refused the command, else Indefinite."""
    text = _format_error(error)
    if type(error).__name__ in DEFINITE_ERRORS or isinstance(error, error_reply_type):
        return Definite(text)
    return Indefinite(text)


def _format_error(error: Exception) -> str:
    kind = type(error).__name__
    return f"{kind}: {error}" if kind != "ResponseError" else str(error)
