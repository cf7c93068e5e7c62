"""One HTTP/1.x connection at the entrance.

Each request gets a connection of its own to the server, which might close an idle one while the request waits for its turn.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Callable

import h11

from ..connection import CHUNK, Streams
from .pipes import Connect, pass_on
from .turns import MAX_ANSWER_BYTES, MAX_REQUEST_BYTES, Enter, Turn

MAX_HEAD_BYTES, SERVER_ERROR = 1 << 20, 500
REST_TIMEOUT_S, LINGER_S = 0.2, 5.0  # for the rest of a request that has been answered already: before its turn ends, and after
H2C_OFFER = re.compile(rb"(?im)^(upgrade:[ \t]*h2c[ \t]*|http2-settings:[^\r\n]*)\r?\n")


class MessageReader:
    """Finds the end of one message. `rest` has the bytes that came after it."""

    def __init__(self, parser: h11.Connection) -> None:
        self.parser, self.rest = parser, b""
        self.head: h11.Request | h11.Response | h11.InformationalResponse | None = None
        self.is_complete = False

    def feed(self, data: bytes) -> tuple[bytes, bytes]:
        """Take the next bytes (b"" at the end). Return those of this message, and the body in them. Raise h11.ProtocolError."""
        self.parser.receive_data(data)
        body = bytearray()
        while not self.is_complete and (event := self.parser.next_event()) is not h11.NEED_DATA:
            if isinstance(event, h11.ConnectionClosed):
                raise h11.RemoteProtocolError("it was closed")
            is_switch = self.parser.their_state is h11.SWITCHED_PROTOCOL
            if isinstance(event, h11.Request | h11.Response) or (is_switch and isinstance(event, h11.InformationalResponse)):
                self.head = event
            body += event.data if isinstance(event, h11.Data) else b""
            self.is_complete = is_switch or isinstance(event, h11.EndOfMessage)
        self.rest = self.parser.trailing_data[0] if self.is_complete else b""
        return data[: len(data) - len(self.rest)], bytes(body)


async def relay_http1(client: Streams, data: bytes, connect: Connect, enter: Enter, note_unreadable: Callable[[], None]) -> None:
    """Relay a connection whose first bytes are `data`, until it ends."""
    while True:
        request, head = MessageReader(h11.Connection(h11.SERVER, MAX_HEAD_BYTES)), b""
        while not isinstance(request.head, h11.Request):
            if not (data := data or await client[0].read(CHUNK)):
                return
            data = data if head else data.lstrip(b"\r\n")  # some clients end a body with an extra line break
            try:
                head, data = head + (request.feed(data)[0] if data else b""), b""
            except h11.ProtocolError:  # it is for the server to refuse
                note_unreadable()
                await pass_on(client, await connect(), head + data)
                return
        if dict(request.head.headers).get(b"upgrade") == b"h2c":  # a proxy may decline the offer, and the connection stays readable
            fields, separator, body = head.partition(b"\r\n\r\n")
            head = H2C_OFFER.sub(b"", fields + separator) + body
        while True:
            turn = Turn(request.head.method.decode(), request.head.target.decode("latin-1"), list(request.head.headers))
            turn.add_request(head, request.is_complete)
            try:
                enter(turn)
                await turn.admitted.wait()
                stays_open = await _exchange(turn, request, head, client, await connect())
            finally:
                turn.end("broken")
            if not turn.is_repeated:
                break
            head = bytes(turn.data)
        if not stays_open:
            return
        data = request.rest


async def _exchange(turn: Turn, request: MessageReader, head: bytes, client: Streams, server: Streams) -> bool:
    """Forward a request and its answer, and return True if the client may send another."""
    answer, is_sent = MessageReader(h11.Connection(h11.CLIENT, MAX_HEAD_BYTES)), asyncio.Event()
    method = turn.method if turn.method in ("HEAD", "CONNECT") else "GET"  # all that decides how the answer is framed
    answer.parser.send(h11.Request(method=method, target="/", headers=[("Host", "server"), ("Upgrade", "any")]))
    server[1].write(head)
    sending = asyncio.create_task(_send_rest(turn, request, client[0], server[1], is_sent))
    try:
        last = await _forward_answer(turn, answer, server[0], client[1])
        if not answer.is_complete or answer.parser.their_state is h11.SWITCHED_PROTOCOL:
            await turn.finish("upgrade" if answer.is_complete else "broken")
            sending.cancel()
            await asyncio.wait([sending])
            if last and not turn.is_repeated:
                await pass_on(client, server, request.rest, last + answer.rest)
            return False
        await _wait(is_sent, REST_TIMEOUT_S)
        await turn.finish("answered")
        if turn.is_repeated:
            return False
        client[1].write(last)
        await _wait(is_sent, LINGER_S)  # closing with unread bytes would reset the connection, and might destroy the answer
        return request.is_complete and h11.MUST_CLOSE not in (request.parser.their_state, answer.parser.their_state)
    finally:
        sending.cancel()
        server[1].close()
        await asyncio.wait([sending])


async def _send_rest(
    turn: Turn, request: MessageReader, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, is_sent: asyncio.Event
) -> None:
    """Forward the rest of the request, and then tell the server if the client leaves."""
    with contextlib.suppress(OSError, h11.ProtocolError):
        while not request.is_complete:
            data = request.feed(await reader.read(CHUNK))[0]
            turn.add_request(data, request.is_complete)
            if not writer.is_closing():  # a server may answer and close without reading the body
                with contextlib.suppress(OSError):
                    writer.write(data)
                    await writer.drain()
        is_sent.set()
        request.rest = request.rest or await reader.read(CHUNK)
    is_sent.set()
    if not request.rest:
        with contextlib.suppress(OSError):
            writer.write_eof()


async def _forward_answer(turn: Turn, answer: MessageReader, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
    """Forward the answer except its last bytes, and return those; of a server error, all. If it is malformed, it stays incomplete."""
    held, is_whole = b"", True
    while True:
        data = b""
        try:
            data = await reader.read(CHUNK)
            data, body = answer.feed(data)
        except (h11.ProtocolError, ConnectionResetError):
            break
        if not turn.status and isinstance(answer.head, h11.Response | h11.InformationalResponse):
            turn.add_head(answer.head.status_code, list(answer.head.headers))
        turn.add_body(body)
        if answer.is_complete:
            break
        held += data
        if not turn.is_sent or 0 < turn.status < SERVER_ERROR or len(held) > MAX_ANSWER_BYTES:
            writer.write(held)
            held, is_whole = b"", False
            await writer.drain()
    has_failed = not turn.status or turn.status >= SERVER_ERROR
    turn.can_repeat = has_failed and is_whole and turn.is_sent and turn.size <= MAX_REQUEST_BYTES and not turn.ending
    return held + data


async def _wait(event: asyncio.Event, timeout_s: float) -> None:
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(event.wait(), timeout_s)
