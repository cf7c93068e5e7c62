"""One HTTP/2 connection at the entrance. The frames of a stream are held until its turn, and those of other streams overtake them.

Blocks of headers keep their order, since each is compressed with the help of those before it. Turns come in that order too.
Held bodies would use up the connection's window of flow control, so the relay renews the client's itself, and keeps to the server's.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import hpack

from ..connection import CHUNK, Streams
from ..protocols.framing import Stream, Unreadable
from ..protocols.http2_frames import (
    CONTINUATION,
    DATA,
    END_HEADERS,
    FRAME_HEAD,
    HEADERS,
    PREFACE,
    PUSH_PROMISE,
    RST_STREAM,
    STREAM_BITS,
    Frame,
    FrameReader,
)
from .pipes import run_pumps
from .turns import Enter, Turn

WINDOW_UPDATE, INITIAL_WINDOW = 8, 65535


class FrameSplitter:
    """Reads one direction, and keeps each frame's bytes."""

    def __init__(self) -> None:
        self._unread, self._stream = bytearray(), Stream()
        self._reader = FrameReader(self._stream)

    def split(self, data: bytes) -> Iterator[tuple[bytes, Frame]]:
        """Take the next bytes, and yield the frames and blocks of headers that they complete. Raise OSError for a malformed one."""
        self._unread += data
        end = 0
        while len(self._unread) >= end + FRAME_HEAD.size:
            size, kind, flags, _ = FRAME_HEAD.unpack_from(self._unread, end)
            if (end := end + FRAME_HEAD.size + int.from_bytes(size)) > len(self._unread):
                return
            if kind not in (HEADERS, PUSH_PROMISE, CONTINUATION) or flags & END_HEADERS:
                raw = bytes(self._unread[:end])
                del self._unread[:end]
                end = 0
                yield raw, self._decode(raw)

    def _decode(self, raw: bytes) -> Frame:
        self._stream.extend(raw)
        try:
            next(self._reader.read())
        except StopIteration as done:
            frame: Frame = done.value
            return frame
        except (Unreadable, IndexError, hpack.HPACKError):
            pass
        raise OSError("a malformed frame")


class Http2Visit:
    """Relays one connection."""

    def __init__(self, client: Streams, server: Streams, enter: Enter) -> None:
        self._client, self._server, self._enter = client, server, enter
        self._turns: dict[int, Turn] = {}  # by stream, until it is answered
        self._newest, self._has_settings = 0, False
        self._window, self._owed = INITIAL_WINDOW, 0  # what the server still accepts; what the client has used of its own window
        self._is_flushed = asyncio.Event()
        self._held: list[tuple[bytes, Frame, Turn | None]] = []
        self._waits: set[asyncio.Task[None]] = set()

    async def run(self, sent: bytes, answered: bytes) -> None:
        """Forward both directions until they have ended, beginning with the bytes that were read already."""
        try:
            await run_pumps(self._pump_requests(sent), self._pump_answers(answered))
        finally:
            for task in self._waits:
                task.cancel()
            for turn in self._turns.values():
                turn.end("broken")
            self._server[1].close()

    async def _pump_requests(self, data: bytes) -> None:
        frames = FrameSplitter()
        while len(data) < len(PREFACE) and (more := await self._client[0].read(CHUNK)):
            data += more
        self._server[1].write(data[: len(PREFACE)])
        data = data[len(PREFACE) :]
        while data := data or await self._client[0].read(CHUNK):
            for raw, frame in frames.split(data):
                self._held.append((raw, frame, self._take_request(frame)))
                self._owed += _measure_data(raw, frame)
            self._forward()
            await self._server[1].drain()
            data = b""
        await self._is_flushed.wait()
        self._server[1].write_eof()

    def _take_request(self, frame: Frame) -> Turn | None:
        if frame.kind == HEADERS and frame.stream > self._newest:
            method, target = (frame.headers.get(name, b"").decode("latin-1") for name in (b":method", b":path"))
            self._newest, self._turns[frame.stream] = frame.stream, Turn(method, target, list(frame.fields), is_http2=True)
            self._enter(self._turns[frame.stream])
            self._waits.add(task := asyncio.create_task(self._forward_in_turn(self._turns[frame.stream])))
            task.add_done_callback(self._waits.discard)
        if (turn := self._turns.get(frame.stream)) is not None and frame.kind in (DATA, HEADERS):
            turn.add_request(frame.data, frame.is_last)
        return turn

    async def _forward_in_turn(self, turn: Turn) -> None:
        await turn.admitted.wait()
        self._forward()

    def _forward(self) -> None:
        """Send the held frames that may go on, and renew the client's window."""
        if self._owed and self._has_settings:  # the server's settings must be the first frame
            self._client[1].write(FRAME_HEAD.pack((4).to_bytes(3), WINDOW_UPDATE, 0, 0) + self._owed.to_bytes(4))
            self._owed = 0
        held, self._held = self._held, []
        blocked, has_held_headers = set[int](), False
        for raw, frame, turn in held:
            must_wait = (turn and not turn.admitted.is_set()) or _measure_data(raw, frame) > self._window
            if must_wait or frame.stream in blocked or (frame.kind == HEADERS and has_held_headers):
                self._held.append((raw, frame, turn))
                blocked.add(frame.stream)
                has_held_headers |= frame.kind == HEADERS
                continue
            self._server[1].write(raw)
            self._window -= _measure_data(raw, frame)
            if turn and frame.kind == RST_STREAM:
                self._turns.pop(frame.stream, turn).end("broken")
        if self._held:
            self._is_flushed.clear()
        else:
            self._is_flushed.set()

    async def _pump_answers(self, data: bytes) -> None:
        frames = FrameSplitter()
        while data := data or await self._server[0].read(CHUNK):
            for raw, frame in frames.split(data):
                if (frame.kind, frame.stream) == (WINDOW_UPDATE, 0):
                    self._window += int.from_bytes(frame.data) & STREAM_BITS
                    continue
                if (turn := self._turns.get(frame.stream)) is not None:
                    await self._take_answer(turn, frame)
                self._client[1].write(raw)
                self._has_settings = True
            self._forward()
            data = b""
            await self._client[1].drain()
        for turn in self._turns.values():
            turn.end("broken")
        self._client[1].close()  # a half-closed connection could not take the renewals of its window
        self._is_flushed.set()

    async def _take_answer(self, turn: Turn, frame: Frame) -> None:
        status = frame.headers.get(b":status", b"0")
        if frame.kind == HEADERS and status.isdigit() and not status.startswith(b"1"):
            turn.add_head(int(status), list(frame.fields))
            if turn.method == "CONNECT":  # a WebSocket
                turn.end("upgrade")
        elif frame.kind == DATA:
            turn.add_body(frame.data)
        if frame.is_last or frame.kind == RST_STREAM:
            del self._turns[frame.stream]
            await turn.finish("answered" if frame.is_last else "broken")


def _measure_data(raw: bytes, frame: Frame) -> int:
    """Return how much of a window a frame uses."""
    return len(raw) - FRAME_HEAD.size if frame.kind == DATA else 0
