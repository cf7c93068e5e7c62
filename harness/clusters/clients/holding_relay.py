"""Separates a run's clients from nodes where socket filters do not work, with the relay that runs by URL use.

That is so on macOS, and for an ordinary user on a current Linux kernel (`socket_filter.py`).

This relay holds a blocked link's bytes back instead of dropping packets, which a client cannot tell apart on an open connection. A new
connection, however, is accepted and then carries nothing, and a node that is down resets it instead of refusing it. So some operations end
with an unknown outcome that would have failed for certain.
"""

from __future__ import annotations

import asyncio
import os
import socket
import sys
import threading
from collections import Counter
from collections.abc import Iterable, Sequence
from concurrent.futures import Future
from contextvars import Context
from typing import Any

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS, clients_of
from splitbrain.harness.clusters.clients.own_callers import OwnCallers
from splitbrain.harness.clusters.clients.redirect import relay_addresses
from splitbrain.harness.clusters.clients.relay_control import HOLDING_MECHANISM_NAME, RelayedSite
from splitbrain.harness.clusters.clients.url_relay import UrlRelay
from splitbrain.harness.core.protocols.cluster import Caps
from splitbrain.harness.core.protocols.fault_backend import Evidence, Pair, PairEvidence, UndoEvidence

Route = tuple[str, str, int]  # the clients' node, the node, its port


class HoldingRelay:
    """A `ClientRelay` that runs in the harness's event loop. Create it there."""

    def __init__(self) -> None:
        self._relay = UrlRelay({}, Caps(connections=sys.maxsize, megabytes=float("inf")), OwnCallers(os.getpid()))
        self._loop = asyncio.get_running_loop()
        self._listeners: dict[Route, tuple[str, int]] = {}
        self._upstreams: dict[Route, tuple[str, int]] = {}
        self._lock = threading.Lock()  # clients may be threads
        self._starting: list[Future[None]] = []
        self._homes: set[str] = set()
        self._partitions: dict[str, tuple[Sequence[Pair], Counter[Pair]]] = {}  # fault id -> its pairs, and what was held before it

    async def open(self) -> None:
        """Do nothing: each listener starts when a client first needs it."""

    async def close(self) -> None:
        """Close all listeners and connections."""
        await asyncio.gather(*map(asyncio.wrap_future, self._starting), return_exceptions=True)
        await self._relay.close()
        with self._lock:
            relay_addresses.difference_update(self._listeners.values())

    def site(self, site: Any, home: str) -> Any:
        """Return the site for a client that belongs to the node `home`."""
        return RelayedSite(site, self.endpoint, home)

    def endpoint(self, home: str, node: str, port: int, to: tuple[str, int]) -> tuple[str, int]:
        """Return the relay address at which a client of `home` reaches this port of `node`, whose current address is `to`."""
        route = home, node, port
        with self._lock:
            self._upstreams[route] = to
            if route not in self._listeners:
                listener = socket.create_server(("127.0.0.1", 0))  # a client can connect at once, and waits in its backlog
                self._listeners[route] = listener.getsockname()
                relay_addresses.add(self._listeners[route])
                # In the calling client's context, the relay's connections to the node would be redirected to itself (`redirect.py`).
                starting = Context().run(asyncio.run_coroutine_threadsafe, self._serve(listener, route), self._loop)
                self._starting.append(starting)
            return self._listeners[route]

    async def _serve(self, listener: socket.socket, route: Route) -> None:
        self._homes.add(route[0])
        self._apply()  # first: a partition of all clients includes these new ones
        await self._relay.serve(listener, *route[:2], lambda: self._upstreams[route])

    @property
    def fault_ids(self) -> list[str]:
        """The ids of the faults whose partitions are active."""
        return list(self._partitions)

    def traces(self) -> list[str]:
        """Describe the blocked links."""
        return sorted({f"{source} cannot reach {destination}" for pairs, _ in self._partitions.values() for source, destination in pairs})

    async def cut(self, token: str, pairs: Sequence[Pair], begun: asyncio.Event | None = None) -> Evidence:
        """Hold back everything between these pairs of clients and nodes, and set `begun`."""
        self._partitions[token] = (pairs, Counter(self._relay.held))
        self._apply()
        if begun is not None:
            begun.set()
        reports: list[PairEvidence] = [{"src": a, "dst": b, "in_place": True, "proof": "rule"} for a, b in pairs]
        return {"mechanism": HOLDING_MECHANISM_NAME, "in_place": True, "pairs": reports}

    async def undo(self, token: str) -> UndoEvidence:
        """Lift a fault's partition. It counts as exercised if it held back any of the clients' traffic."""
        if token not in self._partitions:
            return {"exercised": False, "in_place": True}
        pairs, before = self._partitions.pop(token)
        self._apply()
        held = {pair: sum(self._relay.held[link] - before[link] for link in self._expand([pair])) for pair in pairs}
        return {
            "exercised": any(held.values()),
            "in_place": True,
            "pairs": [{"src": source, "dst": destination, "bytes": count} for (source, destination), count in held.items()],
            "idle": [list(pair) for pair, count in held.items() if not count],
        }

    def _apply(self) -> None:
        self._relay.block(link for pairs, _ in self._partitions.values() for link in self._expand(pairs))

    def _expand(self, pairs: Iterable[Pair]) -> set[Pair]:
        """Return the relay's links for these pairs: one for the clients of each node, in place of all clients."""
        groups = [clients_of(home) for home in self._homes]
        return {(group if a == ALL_CLIENTS else a, group if b == ALL_CLIENTS else b) for a, b in pairs for group in groups}
