"""Decides where each client thread sends its operations: to the servers, or with `--via` to the project's entry point."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.entry_point import VIA, EntryPoint
from splitbrain.harness.core.protocols.site import Access, Node, Site


class ClientRoutes:
    """Spreads the threads evenly over the nodes that serve clients."""

    def __init__(self, running: Running, serving: Sequence[str]) -> None:
        self._running, self.serving = running, serving

    def choose_node(self, thread: int) -> str:
        """Return the node to which this thread sends its load."""
        return self.serving[thread % len(self.serving)]

    def make_access(self, node: str) -> Access:
        """Return what a client needs to connect to this node."""
        return self._running.access(node)

    def route_load(self, load: gen.Generator) -> gen.Generator:
        """Return the load, in which each operation that names a node names the one that it is sent to."""
        return load


class EntryRoutes(ClientRoutes):
    """Spreads the threads over the nodes of an entry point. Only the final reads, which name their servers, go around it."""

    def __init__(self, running: Running, serving: Sequence[str], entry: EntryPoint) -> None:
        super().__init__(running, serving)
        self.entry = entry

    def choose_node(self, thread: int) -> str:
        return self.entry.nodes[thread % len(self.entry.nodes)]

    def make_access(self, node: str) -> Access:
        if node not in self.entry.nodes:
            return super().make_access(node)
        access = self._make_floating_access(node) if self.entry.is_floating else super().make_access(node)
        # To its client, the entry point looks like the system's only server.
        instance = access.node.instance or super().make_access(self.serving[0]).node.instance
        if instance is not None:
            instance = msgspec.structs.replace(instance, serves=True, ports={"client": self.entry.port}, addresses=())
        entry_node = msgspec.structs.replace(access.node, instance=instance)
        site: Any = _EntrySite(access.site, entry_node, self.entry.port)
        return access._replace(node=entry_node, site=site, options={**access.options, VIA: self.entry})

    def _make_floating_access(self, node: str) -> Access:
        access = super().make_access(self.serving[0])
        site: Any = _FloatingSite(access.site, self.entry.name)
        return access._replace(node=Node(node, 0, access.node.role, self.entry.name), site=site)

    def route_load(self, load: gen.Generator) -> gen.Generator:
        entry_of = {server: self.choose_node(position) for position, server in enumerate(self.serving)}

        def redirect(op: Op) -> Op:
            return msgspec.structs.replace(op, node=entry_of[op.node]) if op.node in entry_of else op

        return gen.map_ops(redirect, load)


class _FloatingSite:
    """A site on which every node has the floating address."""

    def __init__(self, site: Site, address: str) -> None:
        self._site, self._address = site, address

    def __getattr__(self, name: str) -> Any:
        return getattr(self._site, name)

    def address(self, node: Node) -> str:
        """Return the floating address."""
        return self._address

    listen = address

    def endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return the floating address, which is known to be reachable from this machine."""
        return self._address, port


class _EntrySite:
    """A site with one node, on which every address leads to the entry point, so that a client finds no way around it."""

    def __init__(self, site: Site, node: Node, port: int) -> None:
        self._site, self._port = site, port
        self.nodes = [node]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._site, name)

    def address(self, node: Node) -> str:
        """Return the entry point's address in the project's network."""
        return self._site.address(self.nodes[0])

    def endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return where clients reach the entry point."""
        return self._site.endpoint(self.nodes[0], self._port)
