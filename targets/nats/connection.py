"""A connection to a NATS server through nats-py, and the classification of errors as definite or indefinite.

Reconnects are off, because after one the library resends what it had buffered. The library's `fetch` is not used, because it leaves pull
requests behind that take messages later. JetStream's API is called directly, as JSON requests with one reply each.

DEFINITE_ERRORS lists the errors that guarantee that nothing was stored. After any other error the outcome is unknown.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import json
import re
import secrets
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.targets.database import import_library
from splitbrain.targets.tls import build_context

ERRORS_URL = "https://docs.nats.io/reference/jetstream/errors/"
REPLIES_URL = "https://docs.nats.io/learn/resilient-clients/request-reply-resilience"
DEFINITE_ERRORS: Mapping[int, tuple[str, str]] = {  # error code -> (why the request had no effect, the source)
    503: ("no stream listens on the subject, so the message was not delivered", REPLIES_URL),
    10008: ("JetStream has no meta leader", ERRORS_URL),
    10014: ("the consumer does not exist", ERRORS_URL),
    10037: ("message not found", ERRORS_URL),
    10038: ("the request must have no payload", ERRORS_URL),
    10052: ("the stream's configuration is invalid", ERRORS_URL),
    10054: ("the message is too large to be stored", ERRORS_URL),
    10056: ("the stream name does not match the request's subject", ERRORS_URL),
    10059: ("the stream does not exist", ERRORS_URL),
    10060: ("the subject does not belong to the expected stream", ERRORS_URL),
    10071: ("the subject's last sequence number is not the expected one", ERRORS_URL),
    10164: ("the subject's last sequence number is not the expected one", ERRORS_URL),
}
"""Missing on purpose: 10077 (storing failed) and 10023 (no resources) may come after other replicas have stored the message."""

NOT_FOUND_CODES = (503, 10014, 10059)
NO_RESPONDERS_MESSAGE, CLOSED_MESSAGE = (
    "no responders: the stream does not exist or has no leader",
    "not sent: the connection was already closed",
)
PERMISSION_DENIED_PATTERN = re.compile(r'publish to "(.+)"', re.IGNORECASE)
NS_PER_S, PULL_MARGIN_S, CLOSE_TIMEOUT_S = 1_000_000_000, 0.3, 1.0
MESSAGE_ID_BYTES = 12
MORE_REPLIES_S = 0.25


class ConnectionClosed(ConnectionError):
    """Nothing was sent because the connection is closed. It is not a Definite, because after one of those the client would be reused."""


class Refused(Definite):
    """An error listed in DEFINITE_ERRORS. `code` is JetStream's error code, or 503 if there are no responders."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


def load_library() -> Any:
    """Return the client library nats-py. Raise UsageError if it is not installed."""
    return import_library("nats", library_name="nats-py", requirement="nats-py", target="nats")


def classify_error(error: Mapping[str, Any]) -> Refused | Indefinite:
    """Return Refused if the error in a response guarantees that the request had no effect, else Indefinite."""
    code, text = int(error.get("err_code", 0)), f"{error.get('description')} ({error.get('err_code')})"
    return Refused(code, text) if code in DEFINITE_ERRORS else Indefinite(text)


async def read_info_message(address: tuple[str, int], limit_s: float) -> dict[str, Any]:
    """Return the INFO message that a server sends to every new connection: name, version, cluster, and whether it has JetStream."""
    async with asyncio.timeout(limit_s):
        reader, writer = await asyncio.open_connection(*address)
        try:
            line = await reader.readline()
        finally:
            writer.close()
    if not line.startswith(b"INFO "):
        raise Definite("it did not send a NATS greeting")
    fields: dict[str, Any] = json.loads(line[5:])
    return fields


class NatsConnection:
    """A connection. Requests raise Definite or ConnectionClosed if they had no effect, and Indefinite if that is unknown."""

    def __init__(self, address: tuple[str, int], options: Mapping[str, Any], timeout_s: float) -> None:
        self._library = load_library()
        self._errors = importlib.import_module("nats.errors")
        self.address, self.options, self.timeout_s = address, options, timeout_s
        self._connection: Any = None
        self._closed: asyncio.Event = asyncio.Event()
        self._first_error = ""
        self._denials: dict[str, asyncio.Future[str]] = {}  # subject of a pending request -> its permission error

    async def open(self) -> NatsConnection:
        """Connect and log in."""
        host, port = self.address
        connection = self._library.NATS()
        options: dict[str, Any] = {
            "servers": [f"nats://[{host}]:{port}" if ":" in host else f"nats://{host}:{port}"],
            "allow_reconnect": False,
            "max_reconnect_attempts": 1,  # 0 would mean unlimited
            "reconnect_time_wait": 0,
            "connect_timeout": self.timeout_s,
            "error_cb": self._on_error,
            "closed_cb": self._on_closed,
            "user": self.options.get("user") or None,
            "password": self.options.get("password") or None,
            "token": self.options.get("token") or None,
        }
        if (context := build_context(self.options)) is not None:
            options["tls"] = context
        try:
            async with asyncio.timeout(self.timeout_s):
                await connection.connect(**options)
        except (self._errors.Error, OSError) as error:  # a TimeoutError is an OSError
            with contextlib.suppress(Exception):
                await connection.close()
            raise Definite(f"not sent: {self._first_error or _format_error(error)}") from error
        self._connection = connection
        return self

    async def _on_error(self, error: Exception) -> None:
        """Handle an error that the library does not attribute to a request: a connection error, or a permission violation."""
        text = _format_error(error)
        self._first_error = self._first_error or text
        denial = self._denials.get(match[1].lower()) if (match := PERMISSION_DENIED_PATTERN.search(text)) else None
        if denial is not None and not denial.done():
            denial.set_result(text)

    async def _on_closed(self) -> None:
        self._closed.set()

    async def ask(self, subject: str, payload: bytes = b"", headers: Mapping[str, str] | None = None) -> Any:
        """Send a request and return the reply."""
        return await self._await_reply(subject, lambda: self._connection.request(subject, payload, timeout=self.timeout_s, headers=headers))

    async def ask_all(self, subject: str, payload: bytes) -> list[Any]:
        """Send a request, and return the first reply together with those that follow it closely."""
        replies, answered, inbox = [], asyncio.Event(), self.new_inbox()

        async def on_reply(message: Any) -> None:
            replies.append(message)
            answered.set()

        async def exchange() -> None:
            await self._connection.publish(subject, payload, reply=inbox)
            await asyncio.wait_for(answered.wait(), self.timeout_s)
            await asyncio.sleep(MORE_REPLIES_S)

        subscription = await self.subscribe(inbox, on_reply)
        try:
            await self._await_reply(subject, exchange)
        finally:
            await self.unsubscribe(subscription)
        return replies

    async def next(self, consumer: str, wait_s: float) -> Any:
        """Return the next message of a pull consumer (STREAM.CONSUMER), or None if none arrives within wait_s."""
        delivery, inbox = asyncio.get_running_loop().create_future(), str(self._connection.new_inbox())
        subject, request = f"$JS.API.CONSUMER.MSG.NEXT.{consumer}", {"batch": 1, "expires": round(wait_s * NS_PER_S)}

        async def on_message(message: Any) -> None:
            if not delivery.done():
                delivery.set_result(message)

        async def exchange() -> Any:
            await self._connection.publish(subject, json.dumps(request).encode(), reply=inbox)
            return await asyncio.wait_for(delivery, wait_s + PULL_MARGIN_S)

        subscription = await self.subscribe(inbox, on_message)  # the library's `request` would ignore a message with the stream's subject
        try:
            message = await self._await_reply(subject, exchange)
        finally:
            await self.unsubscribe(subscription)
        status = (message.headers or {}).get("Status")
        if status == "503":
            raise Refused(503, NO_RESPONDERS_MESSAGE)
        return None if status else message

    async def _await_reply(self, subject: str, exchange: Callable[[], Awaitable[Any]]) -> Any:
        """Run an exchange until it completes, is denied, or the connection closes. Return its reply, or raise the classified error."""
        if self._closed.is_set():
            raise ConnectionClosed(CLOSED_MESSAGE)
        # The server reports a permission error on the connection, not as a reply; `_on_error` passes it to this future.
        denied = self._denials.setdefault(subject.lower(), asyncio.get_running_loop().create_future())
        reply, closed = asyncio.ensure_future(exchange()), asyncio.ensure_future(self._closed.wait())
        try:
            await asyncio.wait({reply, closed, denied}, return_when=asyncio.FIRST_COMPLETED)
            if denied.done():
                raise Definite(denied.result())
            if not reply.done():
                raise Indefinite("the connection was closed before the response arrived")
            return reply.result()
        except self._errors.NoRespondersError as error:
            raise Refused(503, NO_RESPONDERS_MESSAGE) from error
        except self._errors.ConnectionClosedError as error:
            raise ConnectionClosed(CLOSED_MESSAGE) from error
        except (self._errors.Error, TimeoutError) as error:
            raise Indefinite(_format_error(error)) from error
        finally:
            reply.cancel()
            closed.cancel()
            self._denials.pop(subject.lower(), None)

    async def api(self, verb: str, request: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Call JetStream's API and return the decoded response."""
        return _decode_response(await self.ask(f"$JS.API.{verb}", json.dumps(request).encode() if request is not None else b""))

    async def publish(self, subject: str, value: Any, last: int | None = None) -> int:
        """Store a value as JSON, and return its sequence number. If `last` is given, the subject's last message must have that number."""
        # A server may route one message to both an isolated leader and its successor. Without an id, NATS may store both copies.
        headers = {"Nats-Msg-Id": secrets.token_urlsafe(MESSAGE_ID_BYTES)}
        if last is not None:
            headers["Nats-Expected-Last-Subject-Sequence"] = str(last)
        response = _decode_response(await self.ask(subject, json.dumps(value).encode(), headers))
        if response.get("duplicate"):  # some versions answer so before the first copy is committed
            raise Indefinite("the server had already received this message")
        return int(response["seq"])

    async def subscribe(self, subject: str, on_message: Callable[[Any], Awaitable[None]]) -> Any:
        """Pass every message on a subject to the callback, and return the subscription."""
        try:
            return await self._connection.subscribe(subject, cb=on_message)
        except self._errors.ConnectionClosedError as error:
            raise ConnectionClosed(CLOSED_MESSAGE) from error

    async def unsubscribe(self, subscription: Any) -> None:
        """End a subscription, if it has not ended with the connection."""
        with contextlib.suppress(self._errors.Error):
            await subscription.unsubscribe()

    def new_inbox(self) -> str:
        """Return a new unique subject for replies."""
        return str(self._connection.new_inbox())

    async def close(self) -> None:
        """Close the connection, without waiting long for a server that does not answer."""
        if self._connection is not None:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._connection.close(), CLOSE_TIMEOUT_S)


def _decode_response(message: Any) -> dict[str, Any]:
    fields: dict[str, Any] = json.loads(message.data)
    if "error" in fields:
        raise classify_error(fields["error"])
    return fields


def _format_error(error: Exception) -> str:
    return str(error).strip().removeprefix("nats: ") or ("timeout" if isinstance(error, TimeoutError) else type(error).__name__)
