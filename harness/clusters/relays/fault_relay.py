"""The asyncio TCP relay that blocks, delays and resets links. Its subclasses decide where it listens and which connections it admits.

A link is a pair (source, destination), so a connection uses two: one for its requests, and the reverse for its answers. A blocked link
holds its bytes back, as TCP would retransmit them: they arrive after the heal, even if their sender has given up. The end of a stream
crosses a link like its bytes. The relay never interprets them, so TLS stays end to end.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
import sys
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import Any

from splitbrain.harness.clusters.relays.relay_shaping import Pair, TrafficShaper

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
CHUNK = 1 << 16
MAX_QUEUED_CHUNKS = 64  # per direction of a connection
STREAM_ERRORS = (OSError, RuntimeError)  # uvloop raises RuntimeError for a write to a connection that was reset
_RESET = struct.pack("ii", 1, 0)  # SO_LINGER: close with an RST


class FaultRelay:
    """Forwards connections over links that faults can affect. A probe passes `counted=False`, and so shows in none of the counts.

    blocked      the links that hold their bytes back
    held         link -> the bytes and connections that had to wait on it
    shaper       the links' delays and rate limits
    connections  the caller's end of each connection -> (the link of its requests, both ends)
    """

    allows_half_close = False  # whether one direction of a connection goes on after the other has ended

    def __init__(self) -> None:
        self.blocked: frozenset[Pair] = frozenset()
        self.held: Counter[Pair] = Counter()
        self.shaper = TrafficShaper()
        self.connections: dict[asyncio.StreamWriter, tuple[Pair, list[asyncio.StreamWriter]]] = {}
        self._changed = asyncio.Event()
        self._listeners: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[None]] = set()  # asyncio holds no reference to one that waits on a half-closed connection

    async def listen(self, handle: Callable[[Streams], Awaitable[None]], **where: Any) -> tuple[str, int]:
        """Listen where `asyncio.start_server` would, and return the address. If `handle` raises OSError, its connection is reset."""

        async def serve(caller: Streams) -> None:
            try:
                await handle(caller)
            except STREAM_ERRORS:
                _reset([caller[1]])
            finally:
                caller[1].close()

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self._tasks.add(task := asyncio.create_task(serve((reader, writer))))
            task.add_done_callback(self._tasks.discard)

        self._listeners.append(listener := await asyncio.start_server(accept, **where))
        address: tuple[str, int] = listener.sockets[0].getsockname()
        return address

    def stop_listening(self) -> None:
        """Refuse new connections."""
        for listener in self._listeners:
            listener.close()

    def drop_connections(self) -> None:
        """Close all connections, with whatever they still hold."""
        for task in self._tasks:
            task.cancel()

    async def close(self) -> None:
        """Stop listening, and wait until all connections are dropped."""
        self.stop_listening()
        self.drop_connections()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def block(self, links: Iterable[Pair]) -> None:
        """Replace the set of blocked links."""
        self.blocked = frozenset(links)
        # Wake all waiters so that they check their links again. Those that are still blocked wait on the new event.
        previous_event, self._changed = self._changed, asyncio.Event()
        previous_event.set()

    def reset(self, links: Collection[Pair]) -> int:
        """Reset both ends of each connection that uses one of these links, and return the number of connections."""
        chosen = [ends for link, ends in self.connections.values() if link in links or link[::-1] in links]
        for ends in chosen:
            _reset(ends)
        return len(chosen)

    async def wait_for_links(self, links: Collection[Pair], reader: asyncio.StreamReader, counted: bool = True) -> None:
        """Keep a new connection waiting until the links are open. Raise OSError if its caller gives up first."""
        if self.blocked.isdisjoint(links):
            return
        self.held.update(self.blocked.intersection(links) if counted else ())
        unblocked = asyncio.ensure_future(self._wait_unblocked(links))
        disconnected = asyncio.ensure_future(reader.readexactly(sys.maxsize))  # finishes only at EOF; cancelling keeps the buffered data
        try:
            await asyncio.wait({unblocked, disconnected}, return_when=asyncio.FIRST_COMPLETED)
            if disconnected.done():
                raise ConnectionAbortedError
        finally:
            await _cancel(unblocked, disconnected)

    async def forward(self, link: Pair, caller: Streams, connecting: Awaitable[Streams], counted: bool = True) -> None:
        """Copy bytes both ways between a caller, whose requests use `link`, and a server. Raise OSError if either connection fails."""
        reader, writer = caller
        ends = [writer]
        pumps: list[asyncio.Task[None]] = []
        if counted:
            self.connections[writer] = (link, ends)
        try:
            server_reader, server_writer = await connecting
            ends.append(server_writer)
            directions = ((link, reader, server_writer), (link[::-1], server_reader, writer))
            pumps = [asyncio.create_task(self._pump(*direction, counted)) for direction in directions]
            await asyncio.wait(pumps, return_when=asyncio.ALL_COMPLETED if self.allows_half_close else asyncio.FIRST_COMPLETED)
            for pump in filter(asyncio.Task.done, pumps):
                pump.result()
        except STREAM_ERRORS:
            _reset(ends)
            raise
        finally:
            self.connections.pop(writer, None)
            for end in ends[1:]:  # `listen` closes the caller's
                end.close()
            await _cancel(*pumps)

    def note_forwarded(self, link: Pair, size: int) -> None:
        """Do nothing. A subclass can count the bytes that have just crossed a link."""

    async def _pump(self, link: Pair, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, counted: bool) -> None:
        """Copy one direction of a connection, in order whatever the jitter. An empty chunk stands for the end of the stream."""
        chunks: deque[tuple[float, bytes]] = deque()  # each with the time at which it is due

        async def receive() -> bytes:
            data = await reader.read(CHUNK)
            chunks.append((self.shaper.due_time(link, len(data), counted), data))
            return data

        async def read_ahead() -> None:
            while len(chunks) < MAX_QUEUED_CHUNKS and await receive():
                pass

        try:
            while True:
                if not chunks:
                    await receive()
                due, data = chunks.popleft()
                if link in self.shaper.impairments or link in self.blocked:
                    # Go on reading, so that the next chunks' delays pass meanwhile. A failed read fails again when it is their turn.
                    reading = asyncio.create_task(read_ahead())
                    try:
                        await self.shaper.wait_until(link, due)
                        if counted and link in self.blocked:
                            self.held[link] += len(data)
                        await self._wait_unblocked([link])
                    finally:
                        await _cancel(reading)
                if not data:
                    return writer.write_eof()
                writer.write(data)
                self.note_forwarded(link, len(data))
                await writer.drain()
        except STREAM_ERRORS:
            _reset([writer])
            raise

    async def _wait_unblocked(self, links: Collection[Pair]) -> None:
        while not self.blocked.isdisjoint(links):
            await self._changed.wait()


async def _cancel(*tasks: asyncio.Future[Any]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def _reset(ends: Iterable[asyncio.StreamWriter]) -> None:
    for end in ends:
        if not end.is_closing():
            with contextlib.suppress(OSError):
                end.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            end.transport.abort()
