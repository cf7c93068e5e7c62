"""Parses the PostgreSQL protocol, version 3: https://www.postgresql.org/docs/current/protocol-message-formats.html

Every executed statement adds a call to a queue, and every Sync or simple query adds a marker, which ReadyForQuery removes. An exchange with
an effect is complete only then: an implicit transaction commits, and may still fail, after the statement's CommandComplete.
"""

from __future__ import annotations

import re
import struct
import uuid
from collections import deque
from dataclasses import dataclass
from typing import NamedTuple

from .exchange import MAX_TEXT, Exchange
from .framing import MAX_KEPT, FramedParser, Reading, Text, Unreadable, enqueue, remember
from .names import build_name
from .sql import HOUSEKEEPING, Kind, Statement, mask_identifier, parse_query
from .transactions import Result, Session, format_rows

CANCEL_REQUEST, SSL_REQUEST, GSS_REQUEST = 80877102, 80877103, 80877104
STARTUP = re.compile(rb"\0\x03\0.(?:[A-Za-z_][^\0]*\0[^\0]*\0)+\0", re.DOTALL)  # after the length: version 3.x, names and values
HEAD, INT16, INT32 = struct.Struct("!ci"), struct.Struct("!H"), struct.Struct("!i")
CLIENT_TYPES, SERVER_TYPES = b"QPBEDCSHFXpdcf", b"RKSZTDCEINAtn123sGHdcVv"
NULL_RECORD = re.compile(rb"\(,*\)")
SQLSTATE = re.compile(rb"(?:^|\0)C([0-9A-Z]{5})\0")
UNKNOWN = Statement(Kind.WRITE, "EXECUTE")  # a prepared statement that is no longer remembered


class Portal(NamedTuple):
    """A statement with its parameters, and the format codes of its columns."""

    statement: Statement
    parameters: tuple[str, ...] = ()
    formats: tuple[int, ...] = ()


@dataclass
class Call(Result):
    """A statement that was sent."""

    formats: tuple[int, ...] = ()


class PostgresParser(FramedParser):
    """Parses one PostgreSQL connection."""

    client_signatures = (
        *({0: INT32.pack(8) + INT32.pack(code)} for code in (SSL_REQUEST, GSS_REQUEST)),
        {0: b"\0\0", 4: INT32.pack(CANCEL_REQUEST)},
    )

    @classmethod
    def recognize(cls, data: bytes, from_client: bool) -> bool | None:
        """A StartupMessage is checked as a whole, because its first eight bytes are also those of Kafka's Metadata request."""
        if not (from_client and b"\0\0".startswith(data[:2]) and b"\0\3\0".startswith(data[4:7])):
            return super().recognize(data, from_client)
        size = int.from_bytes(data[:4])
        return None if len(data) < max(size, 8) else bool(STARTUP.fullmatch(data, 4, size))

    def __init__(self) -> None:
        super().__init__()
        self._session = Session()
        self._statements: dict[bytes, Statement] = {}
        self._portals: dict[bytes, Portal] = {}
        self._pending: deque[Call | None] = deque()  # None is the marker
        self._uncommitted: deque[Call] = deque()  # answered, and waiting for ReadyForQuery
        self._copies: deque[Call] = deque()  # waiting for the end of their data
        self._negotiating = 0  # the request for encryption that the server has to answer
        self._extended = False  # the last statement was sent by Execute
        self._unsynced = False  # the client has to send Sync or Flush before it can expect an answer
        self._skipping = False  # after an error, the server ignores all up to the next marker

    @property
    def incomplete(self) -> bool:
        return self._unsynced or super().incomplete

    def read_requests(self) -> Reading[None]:
        stream = self.requests
        while True:  # the messages up to StartupMessage have no type
            yield from stream.wait()
            body = yield from stream.read(INT32.unpack((yield from stream.read(4)))[0] - 4, 4)
            if (code := INT32.unpack(body)[0]) not in (SSL_REQUEST, GSS_REQUEST):
                break
            self._negotiating = code
        while True:
            yield from stream.wait()
            kind, size = HEAD.unpack((yield from stream.read(5)))
            if kind not in CLIENT_TYPES:
                raise Unreadable
            self._take_request(kind, (yield from stream.read(size - 4, 0 if kind == b"p" else MAX_KEPT)))

    def _take_request(self, kind: bytes, body: bytes) -> None:
        self._unsynced = kind in b"PBEDd" or (self._unsynced and kind == b"C")
        if kind == b"Q":
            self._extended = False
            for statement in parse_query(body.removesuffix(b"\0")):
                self._execute(Portal(statement))
        elif kind == b"P":
            name, query = body.split(b"\0", 2)[:2]
            statement = next(iter(parse_query(query)), HOUSEKEEPING)
            remember(self._statements, name, statement)
        elif kind == b"B":
            self._bind(body)
        elif kind == b"E":
            # A second Execute of a portal only fetches more rows.
            self._extended = True
            self._execute(self._portals.pop(body.partition(b"\0")[0], Portal(HOUSEKEEPING)))
        elif kind == b"C" and body[:1] == b"S":
            self._statements.pop(body[1:-1], None)
        elif kind in b"dcf" and self._copies:
            self._take_copy(kind, body)
        if kind in b"QSF":
            enqueue(self._pending, None)

    def _bind(self, body: bytes) -> None:
        portal, name, rest = body.split(b"\0", 2)
        text = Text()
        formats, at = _read_formats(rest, 0)
        at = _read_values(rest, at, formats, text)[0]
        column_formats = _read_formats(rest, at)[0] if len(body) < MAX_KEPT else ()  # they are lost if the message was cut off
        remember(self._portals, portal, Portal(self._statements.get(name, UNKNOWN), text.list_values(), column_formats))

    def _execute(self, portal: Portal) -> None:
        call = Call(self._session.track(portal.statement, *portal.parameters), formats=portal.formats)
        enqueue(self._pending, call)
        if portal.statement.kind is Kind.COPY_IN:
            call.announced = False
            enqueue(self._copies, call)
        elif call.exchange is not None:
            self.completed.append(call.exchange)

    def _take_copy(self, kind: bytes, body: bytes) -> None:
        """Take the data of COPY FROM STDIN. Its request is complete at CopyDone."""
        call = self._copies[0]
        if kind == b"d":
            if call.exchange is not None:
                call.exchange.text += body[: MAX_TEXT - len(call.exchange.text)].decode(errors="replace")
            return
        self._copies.popleft()
        while self._extended and self._pending and self._pending[-1] is None:  # the server ignores Sync during a copy
            self._pending.pop()
        if kind == b"c" and call.exchange is not None:
            call.announced = True
            self.completed.append(call.exchange)

    def read_answers(self) -> Reading[None]:
        stream = self.answers
        while True:
            yield from stream.wait()
            if code := self._negotiating:
                self._negotiating = 0
                if (yield from stream.read(1)) != b"N":
                    raise Unreadable(tls=code == SSL_REQUEST)
                continue
            kind, size = HEAD.unpack((yield from stream.read(5)))
            if kind not in SERVER_TYPES:
                raise Unreadable
            body = yield from stream.read(size - 4, MAX_TEXT)
            if kind in b"DdCIsEZA":
                self._take_answer(kind, body)

    def _take_answer(self, kind: bytes, body: bytes) -> None:
        call = self._pending[0] if self._pending and not self._skipping else None
        if kind == b"Z":
            self._take_ready(body)
        elif kind == b"A":
            channel, _, payload = body[4:].decode(errors="replace").partition("\0")
            name, text = build_name("NOTIFY", mask_identifier(channel)), f"{channel} {payload.rstrip(chr(0))}"
            self.completed.append(Exchange(name, waits=True, writes=(), answer="notification", answer_text=text, empty=False))
        elif kind == b"E":
            code = SQLSTATE.search(body)
            # The error also undoes the statements before it in the same implicit transaction.
            for failed in (*self._uncommitted, *([call] if call else [])):
                failed.summary = f"error {code[1].decode()}" if code else "error"
            self._skipping = bool(self._pending)
        elif call is None:
            return
        elif kind in b"Dd":
            call.rows += 1
            if call.exchange is not None and call.text.room > 0:
                if kind == b"d":
                    call.text.add(body)
                call.has_values |= kind == b"d" or _read_values(body, 0, call.formats, call.text)[1]
        else:
            self._pending.popleft()
            tag = body.rstrip(b"\0").rpartition(b" ")[2]
            call.summary = format_rows(int(tag)) if tag.isdigit() else format_rows(call.rows) if call.rows else "OK"
            if tag == b"ROLLBACK":
                call.summary = "rolled back"
            if call.exchange is not None and call.exchange.effect and tag not in (b"COMMIT", b"ROLLBACK"):
                enqueue(self._uncommitted, call)
                return
            while tag == b"COMMIT" and self._uncommitted:
                self._uncommitted.popleft().finish(self.completed)
            call.finish(self.completed)

    def _take_ready(self, status: bytes) -> None:
        while self._uncommitted:
            self._uncommitted.popleft().finish(self.completed)
        while self._pending and (call := self._pending.popleft()) is not None:
            call.finish(self.completed)
        self._skipping = False
        if not self._pending:
            self._copies.clear()
            self._session.correct(status != b"I", failed=status == b"E")


def _read_formats(body: bytes, at: int) -> tuple[tuple[int, ...], int]:
    """Return a list of format codes, and the position after it."""
    count = INT16.unpack_from(body, at)[0]
    return struct.unpack_from(f"!{count}H", body, at + 2), at + 2 + 2 * count


def _read_values(body: bytes, at: int, formats: tuple[int, ...], text: Text) -> tuple[int, bool]:
    """Add a row or a list of parameters, which may be cut off, to `text`. Return the position after it, and whether it has any data."""
    count, at, has_values = INT16.unpack_from(body, at)[0], at + 2, False
    for index in range(count):
        if at + 4 > len(body):
            break
        size, at = INT32.unpack_from(body, at)[0], at + 4
        if size > 0:
            value, at = body[at : at + size], at + size
            if formats and formats[min(index, len(formats) - 1)]:
                has_values |= _decode_binary(value, text)
            elif not NULL_RECORD.fullmatch(value):
                has_values = True
                text.add(value)
    return at, has_values


def _decode_binary(value: bytes, text: Text, depth: int = 0) -> bool:
    """Add each plausible reading of a binary value to `text`, and return False for a record of NULLs or an empty array.

    The type is guessed from the size, since a client need not declare it. A wrong guess only adds a word that matches nothing.
    """
    if len(value) in (2, 4, 8):
        text.add(str(int.from_bytes(value, signed=True)))
    elif len(value) == 16:
        text.add(str(uuid.UUID(bytes=value)))
    if b"\0" not in value:
        text.add(value if len(value) > 16 or value.isascii() else b"")
    elif len(value) >= 12 and depth < 3 and (elements := _split_container(value)) is not None:
        return any([_decode_binary(element, text, depth + 1) for element in elements])  # noqa: C419 (every element is added)
    elif len(value) > 16:
        text.add(value)
    return True


def _split_container(value: bytes) -> list[bytes] | None:
    """Return the non-NULL elements of a binary record or one-dimensional array, or None if the value is neither."""
    first, second = struct.unpack_from("!ii", value)
    if first == second == 0 and len(value) == 12:
        return []
    # An array has a header of 20 bytes. A record has a count, and a type before each element.
    at, gap = (20, 0) if first == 1 and second in (0, 1) else (4, 4)
    elements = []
    while at + gap + 4 <= len(value):
        size, at = INT32.unpack_from(value, at + gap)[0], at + gap + 4
        if size > 0:
            elements.append(value[at : at + size])
            at += size
    return elements if at == len(value) and 0 < first < 1665 else None
