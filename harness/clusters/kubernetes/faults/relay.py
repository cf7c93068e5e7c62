"""The harness's end of the client relay: a loopback port for each port of a pod, carried over one `kubectl exec` stream for each node.

`kubectl port-forward` exits at the first refused connection, that is, at the first kill. Pod addresses are never used from here: on the
user's network the same address may be another machine's. A local port stays the same for the whole run, even if its pod is replaced.
"""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.clients.loopback_ports import LoopbackPorts
from splitbrain.harness.core.util.multiplexer import Multiplexer

RECONNECT_INTERVAL_S = 0.5


class Destination(NamedTuple):
    """Where a node's connections go at present: the command that starts the relay on its machine, and its pod there."""

    argv: tuple[str, ...]
    pod: str
    container: str
    address: str


class PodRelay:
    """The relay of one run. `locate(node)` returns the node's destination, or None while it has no pod; the relay's thread calls it."""

    def __init__(self, locate: Callable[[str], Destination | None]) -> None:
        self._locate = locate
        self._ports = LoopbackPorts(self._relay)
        self._loop = self._ports.loop
        self._streams: dict[Sequence[str], tuple[Multiplexer, float]] = {}  # command -> its stream, and when that was started
        self._connecting = asyncio.Lock()

    def endpoint(self, node: str, port: int) -> tuple[str, int]:
        """Return the local address of a node's port. Any thread may call this."""
        return self._ports.endpoint(node, port)

    def refuse(self, node: str, refusing: bool) -> None:
        """Refuse a node's connections while it is down, or accept them again."""
        self._ports.refuse(node, refusing)

    async def connect(self, node: str) -> bool:
        """Start the stream to a node's machine ahead of its first client, and return whether the other end answers."""
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(self._greet(node), self._loop))

    async def close(self) -> None:
        """Close all ports and streams."""
        await asyncio.to_thread(self._ports.close)

    # The rest runs in the ports' thread.

    async def _relay(self, client: socket.socket, node: str, port: int) -> None:
        destination = self._locate(node)
        stream = await self._get_stream(destination.argv) if destination is not None else None
        if destination is None or stream is None or stream.closed.is_set():
            raise ConnectionError(f"{node} has no relay")
        channel = stream.open(json.dumps([destination.pod, destination.container, destination.address, port]).encode())
        await self._loop.connect_accepted_socket(lambda: channel, client)

    async def _greet(self, node: str) -> bool:
        if (destination := self._locate(node)) is None:
            return False
        stream = await self._get_stream(destination.argv)
        await stream.wait_for_peer()
        return not stream.closed.is_set()

    async def _get_stream(self, argv: Sequence[str]) -> Multiplexer:
        """Return the stream of this command. One that has ended is started again, but not for every client."""
        async with self._connecting:
            stream, started_at = self._streams.get(argv, (None, 0.0))
            if stream is not None and (not stream.closed.is_set() or time.monotonic() - started_at < RECONNECT_INTERVAL_S):
                return stream
            process, ours = _start_with_socket(argv)
            transport, stream = await self._loop.create_connection(lambda: Multiplexer(lambda data: None), sock=ours)
            stream.write = transport.write
            self._streams[argv] = stream, time.monotonic()
            self._ports.spawn(self._run_stream(stream, transport, process))
            return stream

    async def _run_stream(self, stream: Multiplexer, transport: asyncio.Transport, process: subprocess.Popen[bytes]) -> None:
        try:
            await stream.run()
        finally:
            stream.connection_lost(None)
            transport.abort()
            process.kill()
            process.wait()


def _start_with_socket(argv: Sequence[str]) -> tuple[subprocess.Popen[bytes], socket.socket]:
    """Start a command, and return it with a socket that is connected to its stdin and stdout."""
    ours, theirs = socket.socketpair()
    with theirs:
        return subprocess.Popen(
            argv, stdin=theirs.fileno(), stdout=theirs.fileno(), stderr=subprocess.DEVNULL, start_new_session=True
        ), ours
