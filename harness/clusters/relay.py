"""TCP relays for a cluster without namespaces: one in front of each node, which identifies the calling node and blocks links.

When nodes share a network namespace, only a proxy between them can make a partition. `callers.py` identifies the caller, and callers that
are not nodes always pass. A blocked link holds bytes back until the heal, like dropped packets that are retransmitted. A connection opened
during a partition is accepted, but carries no data before the heal, and none at all if the caller gives up earlier.

This is a separate program (`python -I -m splitbrain.harness.clusters.relay RUN`), driven by JSON lines:

    {"id", "do": "open"|"cut"|"dropped"|"probe"|"worsen"|"worsened"|"reset", ...} -> {"id", "ok"|"error"}

It exits when its stdin closes, which closes all connections.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import socket
import struct
import sys
from collections import Counter
from typing import Any

from splitbrain.harness.clusters.callers import Callers
from splitbrain.harness.clusters.relay_streams import Streams

CHUNK = 1 << 16
WAITING = 64  # per direction of a connection
PROBE_S = 0.25
Pair = tuple[str, str]


class Relay:
    """All relays of one run."""

    def __init__(self, run: str) -> None:
        self.callers = Callers(run)
        self.cut: set[Pair] = set()
        self.streams = Streams()
        self.open_now: dict[int, tuple[set[str], tuple[asyncio.StreamWriter, ...]]] = {}  # connections between nodes
        # Keep these tasks alive: asyncio holds no reference to one that waits on a half-closed connection.
        self.under_way: dict[int, asyncio.Task[None] | None] = {}
        self.changed = asyncio.Event()
        self.dropped: Counter[Pair] = Counter()
        self.servers: list[asyncio.Server] = []
        self.probes: dict[str, tuple[str, int]] = {}  # node -> its relay's address for probes
        self.arrived: dict[bytes, float] = {}  # a probe's number -> its arrival time
        self.serial = 0

    async def open(self, nodes: dict[str, dict[str, Any]]) -> None:
        """Start listening for each node, given as node -> {"relay": address, "listen": address, "ports": [...]}."""
        for name, node in nodes.items():
            for port in node["ports"]:
                self.servers.append(await asyncio.start_server(self._accept(name, node["listen"], port), node["relay"], port))
            echo = await asyncio.start_server(self._note, node["listen"], 0)
            at = echo.sockets[0].getsockname()[1]
            door = await asyncio.start_server(self._accept_probe(name, node["listen"], at), node["relay"], 0)
            self.probes[name] = (node["relay"], door.sockets[0].getsockname()[1])
            self.servers += [echo, door]

    def _accept(self, to: str, listen: str, port: int) -> Any:
        async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            caller = self.callers.node(writer.get_extra_info("peername"), writer.get_extra_info("sockname"))
            if caller is None and any(destination == to for _, destination in self.cut):
                writer.transport.abort()  # it sent data and closed at once, so it may be an isolated node
                return
            await self._join(caller or "", to, reader, writer, (listen, port))

        return accept

    def _accept_probe(self, to: str, listen: str, port: int) -> Any:
        async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            caller = (await reader.readline()).decode().strip()
            await self._join(caller, to, reader, writer, (listen, port), counted=False)

        return accept

    async def _join(
        self,
        caller: str,
        to: str,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        address: tuple[str, int],
        counted: bool = True,
    ) -> None:
        """Copy bytes both ways between a caller and a node. Each direction is blocked or delayed independently."""
        if (caller, to) in self.cut and not await self._waits((caller, to), reader, int(counted)):
            writer.transport.abort()
            return
        try:
            far_reader, far_writer = await asyncio.open_connection(*address)
        except OSError:
            writer.transport.abort()  # the node is down: its caller sees a reset
            return
        self.serial += 1
        number = self.serial
        self.under_way[number] = asyncio.current_task()
        if counted and caller:
            self.open_now[number] = ({caller, to}, (writer, far_writer))
        try:
            await asyncio.gather(
                self._pump(reader, far_writer, (caller, to), counted), self._pump(far_reader, writer, (to, caller), counted)
            )
        finally:
            self.open_now.pop(number, None)
            del self.under_way[number]
            writer.close()  # asyncio keeps a connection until it is closed, even if both directions have ended
            far_writer.close()

    async def _waits(self, pair: Pair, reader: asyncio.StreamReader, held: int) -> bool:
        """Wait for the heal, and return False if the caller disconnects first.

        Isolated nodes reconnect often, and otherwise each of their connections would stay open until the heal.
        """
        whole = asyncio.ensure_future(self._until_whole(pair, held))
        ended = asyncio.ensure_future(reader.readexactly(sys.maxsize))  # finishes only at EOF; cancelling keeps the buffered data
        await asyncio.wait({whole, ended}, return_when=asyncio.FIRST_COMPLETED)
        stayed = not ended.done()
        whole.cancel()
        ended.cancel()
        await asyncio.gather(whole, ended, return_exceptions=True)
        return stayed

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, pair: Pair, counted: bool) -> None:
        """Copy one direction of a connection, queueing the bytes until they are due."""
        waiting: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(WAITING)
        sender = asyncio.ensure_future(self._send(waiting, writer, pair, counted))
        try:
            last = 0.0
            while not sender.done():
                data = await reader.read(CHUNK)
                # Jitter must not reorder a stream, so due times never decrease.
                last = max(last, self.streams.due(pair, len(data), counted))
                put = asyncio.ensure_future(waiting.put((last, data)))
                await asyncio.wait({put, sender}, return_when=asyncio.FIRST_COMPLETED)
                put.cancel()
                if not data:
                    break
            await sender
        except OSError:
            writer.transport.abort()
        finally:
            sender.cancel()

    async def _send(self, waiting: asyncio.Queue[tuple[float, bytes]], writer: asyncio.StreamWriter, pair: Pair, counted: bool) -> None:
        while True:
            due, data = await waiting.get()
            await self.streams.until(pair, due)
            await self._until_whole(pair, len(data) if counted else 0)  # a partition also holds back EOF
            if not data:
                break
            writer.write(data)
            await writer.drain()
        if writer.can_write_eof():
            writer.write_eof()
            return
        writer.transport.abort()

    def reset(self, pairs: list[list[str]]) -> int:
        """Send an RST to both ends of every connection between these nodes, and return how many connections there were."""
        wanted = [set(pair) for pair in pairs]
        found = [ends for nodes, ends in self.open_now.values() if nodes in wanted]
        for ends in found:
            for writer in ends:
                with contextlib.suppress(OSError, AttributeError):  # closed meanwhile
                    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                writer.transport.abort()
        return len(found)

    async def _until_whole(self, pair: Pair, held: int) -> None:
        """Wait until the pair is not blocked. If it is blocked now, add `held` to its count."""
        if pair in self.cut:
            self.dropped[pair] += held
        while pair in self.cut:
            changed = self.changed
            await changed.wait()

    def set_cut(self, pairs: list[list[str]]) -> None:
        """Replace the set of blocked (source, destination) pairs."""
        self.cut = {(source, destination) for source, destination in pairs}
        before, self.changed = self.changed, asyncio.Event()
        before.set()

    async def probe(self, source: str, destination: str, size: int = 0, limit_s: float = PROBE_S) -> float | None:
        """Return the seconds that a message of this size takes from `source` through the destination's relay, or None on a timeout."""
        self.serial += 1
        token = b"%d" % self.serial
        _, writer = await asyncio.open_connection(*self.probes[destination])
        start = asyncio.get_running_loop().time()
        writer.write(f"{source}\n".encode() + b" " * size + token + b"\n")
        while token not in self.arrived and asyncio.get_running_loop().time() < start + limit_s:
            await asyncio.sleep(0.002)
        writer.transport.abort()
        return self.arrived[token] - start if token in self.arrived else None

    async def _note(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            token = (await reader.readline()).strip()
            self.arrived[token] = asyncio.get_running_loop().time()
        writer.transport.abort()


async def serve() -> None:
    """Execute commands until stdin closes."""
    relay = Relay(sys.argv[1])
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    while line := await reader.readline():
        ask = json.loads(line)
        answer: dict[str, Any] = {"id": ask["id"]}
        try:
            answer["ok"] = await _do(relay, ask)
        except OSError as error:
            answer["error"] = str(error)
        sys.stdout.write(json.dumps(answer) + "\n")
        sys.stdout.flush()
    os._exit(0)  # at once, without closing connections properly


async def _do(relay: Relay, ask: dict[str, Any]) -> Any:
    if ask["do"] == "open":
        await relay.open(ask["nodes"])
    elif ask["do"] == "cut":
        relay.set_cut(ask["pairs"])
    elif ask["do"] == "dropped":
        return [[source, destination, count] for (source, destination), count in relay.dropped.items()]
    elif ask["do"] == "probe":
        return await relay.probe(ask["src"], ask["dst"], ask["size"], ask["limit_s"])
    elif ask["do"] == "worsen":
        relay.streams.set({(source, destination): bad for source, destination, bad in ask["pairs"]})
    elif ask["do"] == "worsened":
        return [[source, destination, count] for (source, destination), count in relay.streams.worsened.items()]
    elif ask["do"] == "reset":
        return relay.reset(ask["pairs"])
    return None


if __name__ == "__main__":
    asyncio.run(serve())
