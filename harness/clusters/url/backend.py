"""The fault backend of a run by URL. Only the links between its clients and the servers can be broken, in the relay.

It is also the run's client backend, like `clients/backend.py`, except that clients always use the relay, because it enforces the caps.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS, EFFECT, clients_of, involves_clients
from splitbrain.harness.clusters.clients.redirect import redirect_connections, set_client_site
from splitbrain.harness.clusters.clients.url_relay import UrlRelay
from splitbrain.harness.clusters.url.site import UrlSite
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.fault_backend import Evidence, HealEvidence, Pair, PairEvidence, UndoEvidence
from splitbrain.harness.core.protocols.site import Node

RELAY = "relay for the run's client connections"
MECHANISMS = {EFFECT: RELAY, "reset": RELAY, "shape:delay": RELAY, "command": "a shell on this machine"}  # effect -> its mechanism


class _LinkFault(NamedTuple):
    """An active fault: its pairs, its delay (None if it blocks them), and the relay's counts when it began."""

    pairs: Sequence[Pair]
    quality: dict[str, float] | None
    base: Counter[Pair]


class UrlBackend:
    """The part of `FaultPlane` that the effects in MECHANISMS need."""

    def __init__(self, site: UrlSite, relay: UrlRelay) -> None:
        self._site, self._relay, self.cap_reached = site, relay, relay.cap_reached
        self._faults: dict[str, _LinkFault] = {}
        self._owed: dict[str, Callable[[], Awaitable[UndoEvidence]]] = {}
        self._patches = contextlib.ExitStack()
        self._closing = self.has_run_command = False

    async def start_relay(self) -> None:
        """Start the relay; call this before clients connect."""
        await self._relay.open()
        self._patches.enter_context(redirect_connections())

    async def stop_relay(self) -> None:
        """Stop the relay; call this after the last client has closed."""
        self._patches.close()
        await self._relay.close()

    def site(self, site: Any, home: str) -> Any:
        """Return the site for a client that belongs to the node `home`."""
        return _RelayedSite(self._site, self._relay, home)

    def bind_client(self, site: Any, home: str) -> None:
        """Attribute the connections of the current task or thread to a client of the node `home`."""
        set_client_site(self.site(site, home))

    async def mechanisms(self) -> Mapping[str, Mechanism]:
        """Return the effects that need no access to the servers."""
        return {effect: Mechanism(effect, name) for effect, name in MECHANISMS.items()}

    async def cut(self, token: str, pairs: Sequence[Pair]) -> Evidence:
        """Hold back everything on these links."""
        return self._begin(token, pairs, None)

    async def shape(self, token: str, pairs: Sequence[Pair], **quality: float) -> Evidence:
        """Delay everything on these links."""
        return self._begin(token, pairs, quality)

    async def reset(self, token: str, pairs: Sequence[Pair]) -> Evidence:
        """Reset the connections on these links."""
        evidence = self._describe(pairs)
        connections = self._relay.reset(self._expand(pairs))
        return {**evidence, "exercised": connections > 0, "connections": connections}

    def owe(self, token: str, undo: Callable[[], Awaitable[UndoEvidence]], leaving: Sequence[str] = ()) -> None:
        """Register how to end a command that is still running."""
        self._owed[token], self.has_run_command = undo, True

    async def settle_disks(self) -> None:
        """Do nothing: the servers' disks are out of reach."""

    async def undo(self, token: str) -> UndoEvidence:
        """End a fault. It was exercised if it held back or delayed any of the clients' traffic."""
        if (undo := self._owed.pop(token, None)) is not None:
            return await undo()
        if (fault := self._faults.pop(token, None)) is None:
            return {"exercised": False, "in_place": True}
        self._apply()
        counts = self._count(fault.quality) - fault.base
        affected = {pair: sum(counts[link] for link in self._expand([pair])) for pair in fault.pairs}
        pairs: list[PairEvidence] = [{"src": a, "dst": b, "bytes": count} for (a, b), count in affected.items()]
        return {"exercised": any(affected.values()), "in_place": True, "pairs": pairs}

    async def heal(self, closing: bool = False) -> HealEvidence:
        """End all faults."""
        self._closing = self._closing or closing
        tokens = {token: await self.undo(token) for token in [*self._faults, *self._owed]}
        return {"healed": True, "left": [], "ours": [], "tokens": tokens}

    async def traces(self) -> list[str]:
        """Describe the links that are still blocked or delayed."""
        return [f"the link from {a} to {b} is still affected" for fault in self._faults.values() for a, b in fault.pairs]

    def _begin(self, token: str, pairs: Sequence[Pair], quality: dict[str, float] | None) -> Evidence:
        evidence = self._describe(pairs)
        self._faults[token] = _LinkFault(pairs, quality, self._count(quality))
        self._apply()
        return evidence

    def _describe(self, pairs: Sequence[Pair]) -> Evidence:
        """Return the evidence for a fault on these links. Raise Unsupported if it cannot be injected."""
        if self._closing:
            raise Unsupported("the final heal has started, so no more faults are injected")
        if not all(involves_clients([pair]) for pair in pairs):
            raise Unsupported("a run by URL cannot reach the links between servers")
        return {"mechanism": RELAY, "in_place": True, "pairs": [{"src": a, "dst": b, "in_place": True, "proof": "rule"} for a, b in pairs]}

    def _count(self, quality: dict[str, float] | None) -> Counter[Pair]:
        return Counter(self._relay.held if quality is None else self._relay.shaper.worsened)

    def _apply(self) -> None:
        """Make the relay match the active faults. The delays of overlapping faults add up."""
        blocked: set[Pair] = set()
        delays: dict[Pair, dict[str, float]] = {}
        for pairs, quality, _ in self._faults.values():
            for link in self._expand(pairs):
                if quality is None:
                    blocked.add(link)
                else:
                    delays[link] = {name: value + delays.get(link, {}).get(name, 0.0) for name, value in quality.items()}
        self._relay.block(blocked)
        self._relay.shaper.set(delays)

    def _expand(self, pairs: Iterable[Pair]) -> set[Pair]:
        """Return the relay's links for these pairs: one for the clients of each node, in place of all clients."""
        groups = [clients_of(node) for node in self._site.servers]
        return {(group if a == ALL_CLIENTS else a, group if b == ALL_CLIENTS else b) for a, b in pairs for group in groups}


class _RelayedSite:
    """The site of a client that belongs to the node `home`: its endpoints are the relay's listeners."""

    def __init__(self, site: UrlSite, relay: UrlRelay, home: str) -> None:
        self._site, self._relay, self._home = site, relay, home

    def __getattr__(self, name: str) -> Any:
        return getattr(self._site, name)

    def endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return the relay's address for this server."""
        self._site.endpoint(node, port)  # refuses other ports
        return self._relay.addresses[self._home, node.name]

    def named_endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return the URL's host and port, which `redirect` leads to the relay. A Unix socket has no name that a library could check."""
        return (self if self._site.servers[node.name].socket else self._site).endpoint(node, port)

    def redirect(self, host: str, port: int) -> tuple[str, int] | None:
        """Return the relay's address if this is a server's, for `clients/redirect.py`. Several servers may share a host."""
        nodes = {(server.host.lower(), server.port): node for node, server in self._site.servers.items() if not server.socket}
        return self._relay.addresses.get((self._home, nodes.get((host.lower(), port), "")))
