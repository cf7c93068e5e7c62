"""A connection to a RabbitMQ node through aiormq, and the classification of errors as definite or indefinite.

A publisher confirm may never arrive, and after a lost connection the fate of a message is unknown. So every call has a timeout, and nothing
is resent. There is one call at a time, so an error that closes the channel belongs to that call.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import logging
import re
import ssl
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, TypeVar

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.targets.database import import_library
from splitbrain.targets.tls import build_context, uses_tls

T = TypeVar("T")
DOCS_URL = "https://www.rabbitmq.com/docs"
ERRORS_URL = f"{DOCS_URL}/channels#error-handling"
DEFINITE_ERRORS: Mapping[str, tuple[str, str]] = {  # the library's exception -> (why the call had no effect, the source)
    "PublishError": ("the message was returned: no queue has that name", f"{DOCS_URL}/confirms#when-publishes-are-confirmed"),
    "ChannelAccessRefused": ("access refused", ERRORS_URL),
    "ChannelNotFoundEntity": ("the queue does not exist, or its node is down", ERRORS_URL),
    "ChannelLockedResource": ("the queue belongs to another connection", ERRORS_URL),
    "ChannelPreconditionFailed": ("the queue exists with other arguments", ERRORS_URL),
}
"""Lost connections, timeouts and negative confirms are missing on purpose. After a negative confirm the server "refuses responsibility" for
a message: a replica may have it all the same."""
BLOCKED_WAIT_S = 0.5
MAX_PREFETCH = 65535  # the protocol's limit; without one RabbitMQ stops at 2000 for quorum queues
DELIVERY_LIMIT = 1_000_000  # by default RabbitMQ 4 drops a message after 20 requeues, and each read of a whole queue requeues
OFFSET_HEADER = "x-stream-offset"
LIMIT_PATTERN = re.compile(r"(?:NOT_ALLOWED|PRECONDITION_FAILED) - ([ -~]*(?:limit [ -~]*reached|reached [ -~]*(?:limit|maximum))[ -~]*)")
# Each argument is checked only for its own queue type.
TYPE_BY_ARGUMENT = {"x-queue-version": "classic", "x-queue-mode": "classic", "x-quorum-initial-group-size": "quorum", "x-max-age": "stream"}
HEARTBEAT_S = 5  # after two missed heartbeats the server redelivers a client's messages to others


class LimitReached(Definite):
    """The virtual host, the user or the node allows no further connection, channel or queue."""


def load_library() -> Any:
    """Return the client library aiormq. Raise UsageError if it is not installed."""
    module = import_library("aiormq", library_name="aiormq", requirement="aiormq", target="rabbitmq")
    logging.getLogger("aiormq").setLevel(logging.CRITICAL)  # it logs every lost connection, and a run causes many
    return module


class Message:
    """A message with its delivery tag, and in a stream its offset."""

    __slots__ = ("body", "offset", "tag")

    def __init__(self, body: bytes, tag: int, offset: int | None = None) -> None:
        self.body, self.tag, self.offset = body, tag, offset


class RabbitConnection:
    """A connection with one channel. Calls raise Definite for what certainly did not happen, Indefinite if the outcome is unknown."""

    def __init__(self, address: tuple[str, int], options: Mapping[str, Any], timeout_s: float) -> None:
        self.address, self.options, self.timeout_s = address, options, timeout_s
        self.server: Mapping[str, str] = {}  # the server's properties: version, cluster_name, ...
        self._transport = _AbortableTransport(build_context(options))
        self._connection: Any = None
        self._channel: Any = None

    @property
    def broken(self) -> bool:
        """True if nothing can be sent."""
        return self._channel is None or self._channel.is_closed

    async def open(self) -> RabbitConnection:
        """Connect, and log in."""
        options, library_ = self.options, load_library()
        url = importlib.import_module("yarl").URL.build(
            scheme="amqps" if uses_tls(options) else "amqp",
            user=options.get("user") or "guest",
            password=options.get("password") or "guest",
            host=self.address[0],
            port=self.address[1],
            path="/" + (options.get("vhost") or "/").replace("/", "%2F"),
            query={"heartbeat": str(HEARTBEAT_S), "name": "splitbrain"},
        )
        try:
            async with asyncio.timeout(self.timeout_s):
                self._connection = library_.Connection(url, transport_factory=self._transport)
                await self._connection.connect()
                self._channel = await self._connection.channel(publisher_confirms=True)
        except TimeoutError as error:
            self.abort()
            raise Definite(f"not sent: no connection within {self.timeout_s:g} s") from error
        except Exception as error:  # the library lets its dependencies' exceptions through
            self.abort()
            if limit := LIMIT_PATTERN.search(self._transport.end_handshake()):
                raise LimitReached(f"not sent: {limit[1]}") from error
            reason = (
                f"no virtual host {options.get('vhost') or '/'} for this user"
                if "Connection.OpenOk" in format_error(error)
                else format_error(error)
            )
            raise Definite(f"not sent: {reason}") from error
        self._transport.end_handshake()
        self.server = {name: _to_text(value) for name, value in self._connection.server_properties.items()}
        return self

    async def declare(self, queue: str, kind: str, dead_letter_queue: str = "", is_local: bool = False) -> None:
        """Declare a durable queue of this type. If `dead_letter_queue` is given, dropped messages go there, whatever a policy says.

        With `is_local`, a new queue is placed on this node, whatever the server's configuration says.
        """
        arguments: dict[str, Any] = {"x-queue-type": kind, **({"x-delivery-limit": DELIVERY_LIMIT} if kind == "quorum" else {})}
        if dead_letter_queue and kind != "stream":
            arguments |= {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead_letter_queue}
        if is_local:
            locator = "x-queue-master-locator" if self.server["version"].startswith("3.") else "x-queue-leader-locator"
            arguments[locator] = "client-local"
        await self._call(lambda channel: channel.queue_declare(queue, durable=True, arguments=arguments))

    async def find_default_type(self, queue: str) -> str:
        """Return the type that a durable queue gets if its client names none. This closes the connection.

        Nothing is created. The declaration has an invalid argument for each type, and the refusal names that of the chosen one.
        """
        arguments = dict.fromkeys(TYPE_BY_ARGUMENT, True)  # of the wrong type, since a malformed age crashes the channel
        try:
            await self._call(lambda channel: channel.queue_declare(queue, durable=True, arguments=arguments))
        except Definite as error:
            return next((kind for argument, kind in TYPE_BY_ARGUMENT.items() if f"'{argument}'" in str(error)), "classic")
        await self.delete(queue)  # a server that ignores all these arguments has no other type
        return "classic"

    async def find_refusal(self, queue: str) -> str:
        """Return what this user may not do with such a queue, or "". Raise LimitReached if the virtual host allows no further queue.

        Nothing is created or published. Declaring a queue that dead-letters to the default exchange needs all three permissions, and they
        are checked before the invalid argument.
        """
        try:
            arguments = {"x-expires": -1, "x-dead-letter-exchange": ""}
            await self._call(lambda channel: channel.queue_declare(queue, durable=True, arguments=arguments))
        except Definite as error:
            if str(error).startswith("ChannelAccessRefused"):
                return "publish to a run's queues" if "to exchange" in str(error) else "create or read a run's queues"
            if limit := LIMIT_PATTERN.search(str(error)):
                raise LimitReached(limit[1]) from error
        return ""

    async def is_blocked(self) -> bool:
        """Return whether the server has announced an alarm. It does so only after a connection has published."""
        try:
            await asyncio.wait_for(self._connection.ready(), BLOCKED_WAIT_S)
        except TimeoutError:
            return True
        return False

    async def count(self, queue: str) -> int:
        """Return the number of ready messages in a queue; also 0 if the server cannot tell now."""
        return int((await self._call(lambda channel: channel.queue_declare(queue, passive=True))).message_count)

    async def exists(self, name: str, exchange: bool = False) -> bool:
        """Return whether the queue is available, or the exchange exists."""
        try:
            if exchange:
                await self._call(lambda channel: channel.exchange_declare(name, passive=True))
            else:
                await self.count(name)
        except Definite as error:
            if not str(error).startswith("ChannelNotFoundEntity"):
                raise
            return False
        return True

    async def delete(self, queue: str) -> None:
        """Delete a queue with its messages."""
        await self._call(lambda channel: channel.queue_delete(queue))

    async def publish(self, queue: str, body: bytes) -> None:
        """Send a persistent message, and wait for its confirm."""
        properties = load_library().spec.Basic.Properties(delivery_mode=2)
        await self._call(lambda channel: channel.basic_publish(body, routing_key=queue, properties=properties, mandatory=True))

    async def get(self, queue: str) -> Message | None:
        """Return the next message, or None if the queue is empty. It is redelivered if this channel closes before its `ack`."""
        return _convert_message(await self._call(lambda channel: channel.basic_get(queue)))

    async def get_auto_ack(self, queue: str) -> Message | None:
        """Remove and return the next message, or None. Any error after sending is Indefinite: a removed message may be lost in transit."""
        if self.broken:
            raise Definite("not sent: the connection was already closed")
        try:
            return _convert_message(await self._call(lambda channel: channel.basic_get(queue, no_ack=True)))
        except Definite as error:
            raise Indefinite(str(error)) from error

    async def consume(self, queue: str, on_message: Callable[[Message], None], offset: int | None = None) -> None:
        """Pass all messages to `on_message`, for a stream from `offset` on, with up to MAX_PREFETCH unacknowledged."""

        def deliver(message: Any) -> None:
            on_message(Message(message.body, message.delivery.delivery_tag, (message.header.properties.headers or {}).get(OFFSET_HEADER)))

        async def start_consuming(channel: Any) -> None:
            await channel.basic_qos(prefetch_count=MAX_PREFETCH)
            await channel.basic_consume(queue, deliver, arguments=None if offset is None else {OFFSET_HEADER: offset or "first"})

        await self._call(start_consuming)

    async def ack(self, tag: int, and_before: bool = False) -> None:
        """Acknowledge a message, or all up to it. AMQP has no reply to that, so the reply to a following request serves as confirmation."""

        async def acknowledge(channel: Any) -> None:
            await channel.basic_ack(tag, multiple=and_before)
            await channel.basic_qos(prefetch_count=MAX_PREFETCH)

        try:
            await self._call(acknowledge)
        except Definite as error:
            raise Indefinite(str(error)) from error

    async def _call(self, call: Callable[[Any], Awaitable[T]]) -> T:
        if self.broken:
            raise Definite("not sent: the connection was already closed")
        try:
            async with asyncio.timeout(self.timeout_s):
                return await call(self._channel)
        except TimeoutError as error:
            self.abort()
            raise Indefinite(f"no answer within {self.timeout_s:g} s") from error
        except asyncio.CancelledError:
            self.abort()
            raise
        except Exception as error:  # the library re-raises whatever stopped its reader task
            # A returned message leaves the channel usable. After any other error the connection is given up.
            if type(error).__name__ != "PublishError":
                self.abort()
            raise classify_error(error) from error

    def abort(self) -> None:
        """Abort the connection. A graceful close would wait for a node that may be paused."""
        self._channel = None
        self._transport.abort()

    async def close(self) -> None:
        """Abort the connection, and stop the library's tasks."""
        self.abort()
        if self._connection is not None:
            with contextlib.suppress(Exception):
                await self._connection.close()


class _AbortableTransport:
    """A transport factory for aiormq that keeps the socket, so that it can be aborted without the library.

    It also keeps what the server sends during the handshake, because the library discards the reason for a refusal.
    """

    def __init__(self, context: ssl.SSLContext | None) -> None:
        self._context = context
        self._writer: asyncio.StreamWriter | None = None
        self._reader: Any = None
        self._handshake = bytearray()

    async def create(self, url: Any, **_: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open the socket; called by the library."""
        reader, self._writer = await asyncio.open_connection(url.host, url.port, ssl=self._context)
        self._reader, feed = reader, reader.feed_data

        def keep_and_feed(data: bytes) -> None:
            self._handshake += data
            feed(data)

        self._reader.feed_data = keep_and_feed
        return reader, self._writer

    def end_handshake(self) -> str:
        """Stop keeping what the server sends, and return it."""
        if self._reader is not None:
            del self._reader.feed_data
            self._reader = None
        return self._handshake.decode("latin-1")

    def abort(self) -> None:
        if self._writer is not None:
            # In Debian 12's Python 3.11.2, a TLS transport that was closed twice has lost its protocol. Later versions do nothing then.
            with contextlib.suppress(AttributeError):
                self._writer.transport.abort()


def _convert_message(response: Any) -> Message | None:
    return Message(response.body, response.delivery.delivery_tag) if type(response.delivery).__name__ == "GetOk" else None


def _to_text(value: Any) -> str:
    return value.decode(errors="replace") if isinstance(value, bytes) else str(value)


def classify_error(error: BaseException) -> Definite | Indefinite:
    """Return Definite if the library's exception guarantees that the call had no effect, else Indefinite."""
    return Definite(format_error(error)) if type(error).__name__ in DEFINITE_ERRORS else Indefinite(format_error(error))


def format_error(error: BaseException) -> str:
    """Return the exception's type and the server's message as text."""
    if type(error).__name__ == "DeliveryError":
        return "the server did not confirm the message (basic.nack)"
    return f"{type(error).__name__}: {' '.join(map(str, error.args))}"
