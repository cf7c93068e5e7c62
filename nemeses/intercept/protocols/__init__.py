"""Parsers that name the messages of a connection. The protocol is detected from the first bytes, never from the port."""

from __future__ import annotations

from weakref import WeakSet

from .amqp import AmqpParser
from .exchange import Exchange, Parser
from .framing import FramedParser, Unreadable
from .http import HttpParser
from .http2 import Http2Parser
from .kafka import KafkaParser
from .mongodb import MongodbParser
from .mysql import MysqlParser
from .opaque import OpaqueParser, TlsParser
from .postgres import PostgresParser
from .redis import RedisParser
from .smtp import SmtpParser

# The first that recognizes a connection gets it, so `GET /` is HTTP and any other `GET ` is Redis.
PARSERS: tuple[type[FramedParser], ...] = (
    *(PostgresParser, MysqlParser, TlsParser, AmqpParser, Http2Parser, HttpParser, RedisParser),
    *(SmtpParser, KafkaParser, MongodbParser),
)


def detect_parser(data: bytes, from_client: bool) -> type[FramedParser] | None:
    """Return the parser for a connection that begins with these bytes, or None if more bytes are needed."""
    for parser in PARSERS:
        if (is_recognized := parser.recognize(data, from_client)) is not False:
            return parser if is_recognized else None
    return OpaqueParser


class DetectingParser:
    """Detects the protocol and delegates to its parser. If that fails, the rest of the connection is opaque."""

    def __init__(self) -> None:
        self._parser: FramedParser | None = None
        self._first, self._client_first = b"", True  # the bytes before the protocol is known, and who sent them
        self._unanswered: WeakSet[Exchange] = WeakSet()

    @property
    def incomplete(self) -> bool:
        """True if the client has sent only part of a request."""
        return self._parser.incomplete if self._parser is not None else bool(self._first) and self._client_first

    def feed_request(self, data: bytes) -> list[Exchange]:
        """Take the client's next bytes, and return the exchanges whose request they complete."""
        exchanges = self._feed(data, True) if data else []
        self._unanswered.update(exchange for exchange in exchanges if exchange.expects_answer)
        return exchanges

    def feed_answer(self, data: bytes) -> list[Exchange]:
        """Take the server's next bytes (b"" when it closes), and return the exchanges that they complete."""
        return self._feed(data, False)

    def _feed(self, data: bytes, from_client: bool) -> list[Exchange]:
        if self._parser is None:
            if self._first and from_client != self._client_first:
                self._parser = OpaqueParser()
            else:
                data = self._first = self._first + data
                self._client_first = from_client
                if (detected := detect_parser(data, from_client)) is None:
                    return []
                self._parser, self._first = detected(), b""
        parser = self._parser
        (parser.requests if from_client else parser.answers).extend(data)
        try:
            next(parser.request_reader if from_client else parser.answer_reader)
        except Exception as error:
            return self._fall_back(parser, data, from_client, tls=isinstance(error, Unreadable) and error.tls)
        completed, parser.completed = parser.completed, []
        return completed

    def _fall_back(self, failed: FramedParser, data: bytes, from_client: bool, tls: bool) -> list[Exchange]:
        """Replace a parser that has failed, and return the exchanges that it had completed, with the first opaque one."""
        self._parser = TlsParser() if tls else OpaqueParser()
        # The answers to open requests will not be recognized, so nobody must wait for them.
        for exchange in (*self._unanswered, *(failed.completed if from_client else ())):
            exchange.opaque |= not exchange.answer
        rest = failed.requests.take_all() if tls else data if from_client else b""
        return failed.completed + (self._feed(rest, True) if rest and from_client else [])


def create_parser() -> Parser:
    """Return a parser for one new connection."""
    return DetectingParser()
