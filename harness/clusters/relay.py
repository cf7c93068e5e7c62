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

from splitbrain.harness.clusters.callers import CallerResolver
from splitbrain.harness.clusters.relay_shaping import TrafficShaper

CHUNK = 1 << 16
MAX_QUEUED_CHUNKS = 64  # per direction of a connection
PROBE_TIMEOUT_S = 0.25
Pair = tuple[str, str]


class Relay:
    """All relays of one run.

    A pair is (source node, destination node). `dropped` counts the bytes and connections that were held back on each pair. Methods take
    `counted=False` for a probe, a test message that must not show in the counts.
    """

    def __init__(self, run: str) -> None:
        self.callers = CallerResolver(run)
        self.blocked: set[Pair] = set()
        self.streams = TrafficShaper()
        self.connections: dict[int, tuple[set[str], tuple[asyncio.StreamWriter, ...]]] = {}  # connections between nodes
        # Keep these tasks alive: asyncio holds no reference to one that waits on a half-closed connection.
        self.tasks: dict[int, asyncio.Task[None] | None] = {}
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
            # A probe takes the same path as real traffic: through a relay port to a receiver on the node's address.
            echo = await asyncio.start_server(self._receive_probe, node["listen"], 0)
            echo_port = echo.sockets[0].getsockname()[1]
            probe_server = await asyncio.start_server(self._accept_probe(name, node["listen"], echo_port), node["relay"], 0)
            self.probes[name] = (node["relay"], probe_server.sockets[0].getsockname()[1])
            self.servers += [echo, probe_server]

    def _accept(self, to: str, listen: str, port: int) -> Any:
        async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            caller = self.callers.node(writer.get_extra_info("peername"), writer.get_extra_info("sockname"))
            if caller is None and any(destination == to for _, destination in self.blocked):
                writer.transport.abort()  # it sent data and closed at once, so it may be an isolated node
                return
            await self._forward(caller or "", to, reader, writer, (listen, port))

        return accept

    def _accept_probe(self, destination: str, listen: str, port: int) -> Any:
        async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            # A probe comes from this process, so its first line names the node that it stands for.
            caller = (await reader.readline()).decode().strip()
            await self._forward(caller, destination, reader, writer, (listen, port), counted=False)

        return accept

    async def _forward(
        self,
        caller: str,
        destination: str,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        address: tuple[str, int],
        counted: bool = True,
    ) -> None:
        """Copy bytes both ways between a caller and a node. Each direction is blocked or delayed independently."""
        if (caller, destination) in self.blocked and not await self._wait_for_heal((caller, destination), reader, int(counted)):
            writer.transport.abort()
            return
        try:
            node_reader, node_writer = await asyncio.open_connection(*address)
        except OSError:
            writer.transport.abort()  # the node is down: its caller sees a reset
            return
        self.serial += 1
        connection_id = self.serial
        self.tasks[connection_id] = asyncio.current_task()
        if counted and caller:
            self.connections[connection_id] = ({caller, destination}, (writer, node_writer))
        try:
            await asyncio.gather(
                self._pump(reader, node_writer, (caller, destination), counted),
                self._pump(node_reader, writer, (destination, caller), counted),
            )
        finally:
            self.connections.pop(connection_id, None)
            del self.tasks[connection_id]
            writer.close()  # asyncio keeps a connection until it is closed, even if both directions have ended
            node_writer.close()

    async def _wait_for_heal(self, pair: Pair, reader: asyncio.StreamReader, held_count: int) -> bool:
        """Wait for the heal, and return False if the caller disconnects first.

        Isolated nodes reconnect often, and otherwise each of their connections would stay open until the heal.
        """
        unblocked = asyncio.ensure_future(self._wait_unblocked(pair, held_count))
        disconnected = asyncio.ensure_future(reader.readexactly(sys.maxsize))  # finishes only at EOF; cancelling keeps the buffered data
        await asyncio.wait({unblocked, disconnected}, return_when=asyncio.FIRST_COMPLETED)
        still_connected = not disconnected.done()
        unblocked.cancel()
        disconnected.cancel()
        await asyncio.gather(unblocked, disconnected, return_exceptions=True)
        return still_connected

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, pair: Pair, counted: bool) -> None:
        """Copy one direction of a connection, queueing the bytes until they are due."""
        queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(MAX_QUEUED_CHUNKS)
        sender = asyncio.ensure_future(self._send(queue, writer, pair, counted))
        try:
            last_due = 0.0
            while not sender.done():
                data = await reader.read(CHUNK)
                # Jitter must not reorder a stream, so due times never decrease.
                last_due = max(last_due, self.streams.due_time(pair, len(data), counted))
                # A full queue stops the reading (backpressure). Also watch the sender: if it fails, the queue never drains.
                put = asyncio.ensure_future(queue.put((last_due, data)))
                await asyncio.wait({put, sender}, return_when=asyncio.FIRST_COMPLETED)
                put.cancel()
                if not data:
                    break
            await sender
        except OSError:
            writer.transport.abort()
        finally:
            sender.cancel()

    async def _send(self, queue: asyncio.Queue[tuple[float, bytes]], writer: asyncio.StreamWriter, pair: Pair, counted: bool) -> None:
        """Write the queued chunks when they are due and the pair is not blocked. An empty chunk stands for EOF."""
        while True:
            due, data = await queue.get()
            await self.streams.wait_until(pair, due)
            await self._wait_unblocked(pair, len(data) if counted else 0)  # a partition also holds back EOF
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
        matching = [writers for nodes, writers in self.connections.values() if nodes in wanted]
        for writers in matching:
            for writer in writers:
                with contextlib.suppress(OSError, AttributeError):  # closed meanwhile
                    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                writer.transport.abort()
        return len(matching)

    async def _wait_unblocked(self, pair: Pair, held_count: int) -> None:
        """Wait until the pair is not blocked. If it is blocked now, add the given number to its count in `dropped`."""
        if pair in self.blocked:
            self.dropped[pair] += held_count
        while pair in self.blocked:
            changed = self.changed
            await changed.wait()

    def set_cut(self, pairs: list[list[str]]) -> None:
        """Replace the set of blocked (source, destination) pairs."""
        self.blocked = {(source, destination) for source, destination in pairs}
        # Wake all waiters so that they check their pair again. Those that are still blocked wait on the new event.
        previous_event, self.changed = self.changed, asyncio.Event()
        previous_event.set()

    async def probe(self, source: str, destination: str, size: int = 0, limit_s: float = PROBE_TIMEOUT_S) -> float | None:
        """Return the seconds that a message of this size takes from `source` through the destination's relay, or None on a timeout."""
        self.serial += 1
        probe_id = b"%d" % self.serial
        _, writer = await asyncio.open_connection(*self.probes[destination])
        start = asyncio.get_running_loop().time()
        writer.write(f"{source}\n".encode() + b" " * size + probe_id + b"\n")
        while probe_id not in self.arrived and asyncio.get_running_loop().time() < start + limit_s:
            await asyncio.sleep(0.002)
        writer.transport.abort()
        return self.arrived[probe_id] - start if probe_id in self.arrived else None

    async def _receive_probe(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            probe_id = (await reader.readline()).strip()
            self.arrived[probe_id] = asyncio.get_running_loop().time()
        writer.transport.abort()


async def serve() -> None:
    """Execute commands until stdin closes."""
    relay = Relay(sys.argv[1])
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    while line := await reader.readline():
        command = json.loads(line)
        answer: dict[str, Any] = {"id": command["id"]}
        try:
            answer["ok"] = await _execute(relay, command)
        except OSError as error:
            answer["error"] = str(error)
        sys.stdout.write(json.dumps(answer) + "\n")
        sys.stdout.flush()
    os._exit(0)  # at once, without closing connections properly


async def _execute(relay: Relay, command: dict[str, Any]) -> Any:
    if command["do"] == "open":
        await relay.open(command["nodes"])
    elif command["do"] == "cut":
        relay.set_cut(command["pairs"])
    elif command["do"] == "dropped":
        return [[source, destination, count] for (source, destination), count in relay.dropped.items()]
    elif command["do"] == "probe":
        return await relay.probe(command["src"], command["dst"], command["size"], command["limit_s"])
    elif command["do"] == "worsen":
        relay.streams.set({(source, destination): impairment for source, destination, impairment in command["pairs"]})
    elif command["do"] == "worsened":
        return [[source, destination, count] for (source, destination), count in relay.streams.worsened.items()]
    elif command["do"] == "reset":
        return relay.reset(command["pairs"])
    return None


if __name__ == "__main__":
    asyncio.run(serve())
