"""The TCP relay between a run's clients and the servers that URLs name. It injects the faults, and enforces the caps.

It runs in the harness's event loop and uses only portable calls, so it needs no privileges, and no fault can outlive the process.

A link is a pair (clients of a node, node) for requests, or the reverse for answers. A new connection waits until both directions are open,
and never reaches the server if its client gives up first. A connection ends when either end closes it, freeing its place under the caps.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Mapping
from functools import partial

from splitbrain.harness.clusters.backends.client_names import clients_of
from splitbrain.harness.clusters.clients.own_callers import OwnCallers
from splitbrain.harness.clusters.clients.unix_sockets import is_own_connection
from splitbrain.harness.clusters.relays.fault_relay import FaultRelay, Streams
from splitbrain.harness.core.protocols.cluster import Caps
from splitbrain.harness.core.protocols.fault_backend import Pair
from splitbrain.harness.core.settings.urls import Server

Locate = Callable[[], tuple[str, int]]
POLL_S, CONNECT_TIMEOUT_S = 0.02, 10.0
FULL_POLLS = 10  # how often a new connection looks for a free place under the caps
BYTES_PER_MB = 1_000_000


class UrlRelay(FaultRelay):
    """One listener on loopback for each pair of a client's home node and a server.

    retired      the nodes to which no connection is made any more
    traffic      the bytes forwarded so far, in both directions
    peak         the largest number of connections to the servers at one time
    refused      how many connections were refused at the cap
    cap_reached  set once `traffic` has reached its cap; the relay goes on forwarding, for the final reads
    """

    def __init__(self, servers: Mapping[str, Server], caps: Caps, callers: OwnCallers | None = None) -> None:
        super().__init__()
        self._servers, self._caps = servers, caps
        self._callers = callers  # if given, nobody else is served
        self.addresses: dict[tuple[str, str], tuple[str, int]] = {}  # (home, node) -> the listener's address
        self.retired: frozenset[str] = frozenset()
        self.traffic = self.peak = self.refused = 0
        self.cap_reached = asyncio.Event()

    async def open(self) -> None:
        """Start listening."""
        for home in self._servers:
            for node in self._servers:
                listener = socket.create_server(("127.0.0.1", 0))
                self.addresses[home, node] = listener.getsockname()
                await self.serve(listener, home, node, partial(self._locate, node))

    async def serve(self, listener: socket.socket, home: str, node: str, locate: Locate) -> None:
        """Relay the listener's connections, which are those of the clients of `home`, to the address that `locate` returns for `node`."""
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # its connections inherit this
        await self.listen(partial(self._accept, (clients_of(home), node), locate), sock=listener)

    def _locate(self, node: str) -> tuple[str, int]:
        return self._servers[node].host, self._servers[node].port

    def note_forwarded(self, link: Pair, size: int) -> None:
        """Count the bytes against the cap."""
        self.traffic += size
        if self.traffic >= self._caps.megabytes * BYTES_PER_MB:
            self.cap_reached.set()

    async def _accept(self, requests: Pair, locate: Locate, client: Streams) -> None:
        """Relay one connection, if the caps allow it."""
        reader, writer = client
        server = self._servers.get(requests[1])
        path = server.socket_address if server is not None else ""
        ends = writer.get_extra_info("peername"), writer.get_extra_info("sockname")
        if self._callers is not None and not (all(ends) and await asyncio.to_thread(self._callers.include, *ends)):
            raise ConnectionRefusedError
        if path and not is_own_connection(*ends):
            raise ConnectionRefusedError
        await self.wait_for_links([requests, requests[::-1]], reader)
        is_full = await self._stays_full(requests[1])
        self.refused += is_full
        if is_full or requests[1] in self.retired:
            raise ConnectionRefusedError
        self.peak = max(self.peak, len(self.connections) + 1)
        opening = asyncio.open_unix_connection(path) if path else asyncio.open_connection(*locate())
        await self.forward(requests, client, asyncio.wait_for(opening, CONNECT_TIMEOUT_S))

    async def _stays_full(self, node: str) -> bool:
        """Return whether a cap forbids another connection to the node, even once those that clients have just given up are closed."""
        for _ in range(FULL_POLLS):
            to_node = sum(link[1] == node for link, _ in self.connections.values())
            if len(self.connections) < self._caps.connections and not 0 < self._caps.per_server <= to_node:
                return False
            await asyncio.sleep(POLL_S)
        return True
