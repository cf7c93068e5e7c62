"""The base of all parsers: each direction is read by a generator, which yields whenever it needs more bytes.

So a parser is written like blocking code (`head = yield from stream.read(5)`) and works for any split of the bytes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Generator
from typing import ClassVar, TypeVar

from .exchange import MAX_TEXT, Exchange

T = TypeVar("T")
Reading = Generator[None, None, T]
Signature = dict[int, bytes]  # the bytes that a connection's first message has at some offsets
MAX_LINE = 1 << 16
MAX_KEPT = 1 << 18  # bytes of a statement or script that are read; the rest is skipped
MAX_MESSAGE = 1 << 26  # bytes of a message that can only be decoded as a whole
MAX_PENDING = 20_000  # unanswered requests of one connection
MAX_REMEMBERED = 4096  # prepared statements, consumers or deliveries of one connection


class Unreadable(Exception):
    """The rest of the connection cannot be parsed. With `tls`, the client's next bytes begin a TLS handshake."""

    def __init__(self, tls: bool = False) -> None:
        super().__init__()
        self.tls = tls


class Stream:
    """The unread bytes of one direction."""

    def __init__(self) -> None:
        self.closed = False
        self.between = True  # the reader is waiting for the first byte of a message
        self._data, self._at = b"", 0

    def extend(self, data: bytes) -> None:
        """Append bytes; b"" marks the end of the stream."""
        self._data, self._at, self.closed = self._data[self._at :] + data, 0, not data

    def take_all(self) -> bytes:
        """Remove and return all unread bytes."""
        data, self._data, self._at = self._data[self._at :], b"", 0
        return data

    def put_back(self, data: bytes) -> None:
        """Return the unused end of what `take_all` returned."""
        self._data = data

    def wait(self) -> Reading[None]:
        """Wait for the first byte of the next message."""
        while self._at == len(self._data):
            self.between = True
            yield
        self.between = False

    def read(self, size: int, keep: int = MAX_KEPT) -> Reading[bytes]:
        """Consume `size` bytes, and return at most the first `keep`."""
        if size < 0:
            raise Unreadable
        keep = min(size, keep)
        while len(self._data) - self._at < keep:
            yield
        kept = self._data[self._at : self._at + keep]
        while (available := len(self._data) - self._at) < size:
            size, self._data, self._at = size - available, b"", 0
            yield
        self._at += size
        return kept

    def read_whole(self, size: int) -> Reading[bytes]:
        """Consume and return `size` bytes."""
        if not 0 <= size <= MAX_MESSAGE:
            raise Unreadable
        parts = []
        for at in range(0, size, MAX_KEPT):
            parts.append((yield from self.read(min(size - at, MAX_KEPT))))
        return b"".join(parts)

    def read_line(self) -> Reading[bytes]:
        """Consume a line, and return it without its ending."""
        while (end := self._data.find(b"\n", self._at)) < 0:
            if len(self._data) - self._at > MAX_LINE:
                raise Unreadable
            yield
        line, self._at = self._data[self._at : end], end + 1
        return line.removesuffix(b"\r")


class Text:
    """Collects values up to MAX_TEXT characters."""

    def __init__(self) -> None:
        self.room = MAX_TEXT
        self._parts: list[str] = []

    def add(self, value: str | bytes) -> None:
        """Append a value, or as much of it as fits."""
        if value and self.room > 0:
            value = value[: self.room]
            self._parts.append(value if isinstance(value, str) else value.decode(errors="replace"))
            self.room -= len(value) + 1

    def list_values(self) -> tuple[str, ...]:
        """Return the values one by one."""
        return tuple(self._parts)

    def __str__(self) -> str:
        return " ".join(self._parts)


class FramedParser:
    """A parser that may raise. Its readers append to `completed` the exchanges whose request or answer has ended."""

    client_signatures: ClassVar[tuple[Signature, ...]] = ()  # of a connection on which the client speaks first
    server_signatures: ClassVar[tuple[Signature, ...]] = ()

    @classmethod
    def recognize(cls, data: bytes, from_client: bool) -> bool | None:
        """Return whether a connection that begins with these bytes has this protocol, or None if more bytes are needed."""
        signatures = cls.client_signatures if from_client else cls.server_signatures
        possible = [each for each in signatures if all(part.startswith(data[at : at + len(part)]) for at, part in each.items())]
        if any(all(data.startswith(part, at) for at, part in each.items()) for each in possible):
            return True
        return None if possible else False

    def __init__(self) -> None:
        self.requests, self.answers = Stream(), Stream()
        self.completed: list[Exchange] = []
        self.request_reader, self.answer_reader = self.read_requests(), self.read_answers()

    @property
    def incomplete(self) -> bool:
        """True if the client has sent only part of a request."""
        return not self.requests.between

    def read_requests(self) -> Reading[None]:
        """Read the client's bytes forever."""
        raise NotImplementedError

    def read_answers(self) -> Reading[None]:
        """Read the server's bytes forever."""
        raise NotImplementedError


def enqueue(pending: deque[T], item: T) -> None:
    """Append an unanswered request. Raise Unreadable if there are too many, since dropping one would pair the others wrongly."""
    if len(pending) >= MAX_PENDING:
        raise Unreadable
    pending.append(item)


K = TypeVar("K")


def remember(table: dict[K, T], key: K, value: T) -> None:
    """Store a value, and drop the oldest one if the table is full."""
    table.pop(key, None)
    table[key] = value
    if len(table) > MAX_REMEMBERED:
        del table[next(iter(table))]
