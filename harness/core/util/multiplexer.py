"""Carries many TCP connections over one byte stream. Both ends of the relay to pods and of Docker's forwarder use this module.

A frame is (connection number, kind, length) and then the data. Frames are always read, so a paused server blocks no other connection; one
whose backlog grows too large is reset. Both ends send a heartbeat, and close everything if the other goes silent.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections.abc import Callable
from typing import Any

HEADER = struct.Struct("!IBI")
OPEN, DATA, END, RESET, HEARTBEAT = range(5)
HEARTBEAT_INTERVAL_S, MAX_SILENT_INTERVALS = 1.0, 15
MAX_BACKLOG_BYTES = 1 << 28


class Channel(asyncio.Protocol):
    """One end of a relayed connection. Frames that arrive before its socket is connected are kept."""

    def __init__(self, multiplexer: Multiplexer, number: int) -> None:
        self._multiplexer, self._number = multiplexer, number
        self._transport: Any = None
        self._early: list[tuple[int, bytes]] = []
        self._open_directions = 2
        multiplexer.channels[number] = self

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport
        for frame in self._early:
            self.deliver(*frame)
        self._early = []

    def data_received(self, data: bytes) -> None:
        self._multiplexer.send(self._number, DATA, data)

    def eof_received(self) -> bool:
        self._multiplexer.send(self._number, END)
        self._end_direction()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        if self._multiplexer.channels.pop(self._number, None) is not None and (exc is not None or self._open_directions):
            self._multiplexer.send(self._number, RESET)

    def deliver(self, kind: int, data: bytes = b"") -> None:
        """Apply a frame from the other end to the socket."""
        if self._transport is None:
            self._early.append((kind, data))
        elif self._transport.is_closing():
            return
        elif kind == RESET or self._transport.get_write_buffer_size() > MAX_BACKLOG_BYTES:
            with contextlib.suppress(OSError):  # a linger time of zero makes the close send an RST
                self._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self._transport.abort()
        elif kind == DATA:
            self._transport.write(data)
        else:
            with contextlib.suppress(OSError):
                self._transport.write_eof()
            self._end_direction()

    def _end_direction(self) -> None:
        self._open_directions -= 1
        if not self._open_directions:
            self._transport.close()


class Multiplexer(asyncio.Protocol):
    """One end of the stream. `write` sends bytes to the other end, and `on_open(number, request)` answers its requests for connections."""

    def __init__(self, write: Callable[[bytes], None], on_open: Callable[[int, bytes], None] | None = None) -> None:
        self.write, self._on_open = write, on_open
        self.channels: dict[int, Channel] = {}
        self.heard, self.closed = asyncio.Event(), asyncio.Event()
        self._buffer = bytearray()
        self._silent_intervals = 0
        self._last_number = 0

    def open(self, request: bytes) -> Channel:
        """Ask the other end for a connection, and return the protocol for this end's socket."""
        self._last_number = (self._last_number + 1) % (1 << 32)
        self.send(self._last_number, OPEN, request)
        return Channel(self, self._last_number)

    def send(self, number: int, kind: int, data: bytes = b"") -> None:
        """Send a frame, unless the stream is closed."""
        if not self.closed.is_set():
            self.write(HEADER.pack(number, kind, len(data)) + data)

    def data_received(self, data: bytes) -> None:
        self._silent_intervals = 0
        self.heard.set()
        self._buffer += data
        while len(self._buffer) >= HEADER.size:
            number, kind, size = HEADER.unpack_from(self._buffer)
            if len(self._buffer) < HEADER.size + size:
                return
            payload = bytes(self._buffer[HEADER.size : HEADER.size + size])
            del self._buffer[: HEADER.size + size]
            if kind == OPEN and self._on_open is not None:
                self._on_open(number, payload)
            elif kind != HEARTBEAT and number in self.channels:
                self.channels[number].deliver(kind, payload)

    def connection_lost(self, exc: Exception | None) -> None:
        self.closed.set()
        for channel in list(self.channels.values()):
            channel.deliver(RESET)

    async def wait_for_peer(self, limit_s: float | None = None) -> None:
        """Wait until the other end has sent something, the stream has ended, or the time is up."""
        waiting = [asyncio.ensure_future(event.wait()) for event in (self.heard, self.closed)]
        try:
            await asyncio.wait(waiting, timeout=limit_s, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in waiting:
                task.cancel()

    async def run(self) -> None:
        """Send heartbeats until the stream ends or the other end goes silent."""
        while not self.closed.is_set() and self._silent_intervals < MAX_SILENT_INTERVALS:
            self.send(0, HEARTBEAT)
            self._silent_intervals += 1
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self.closed.wait(), HEARTBEAT_INTERVAL_S)
        self.connection_lost(None)
