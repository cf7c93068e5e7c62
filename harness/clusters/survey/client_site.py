"""A `Site` (a target's view of its cluster) for running nodes that Splitbrain does not control. It knows only how clients reach them.

A read-only command such as `splitbrain diff` needs no fault backend, services or folders. The caller supplies the nodes' locations:
addresses, containers, or the nodes of a run.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.protocols.site import Access, Node

EndpointLookup = Callable[[Node, int], tuple[str, int]]  # (node, port of its service) -> the address for clients
CommandRunner = Callable[[str, Sequence[str], float, Mapping[str, str]], Awaitable[Completed]]  # like `Cluster.exec`
_ADDRESS = re.compile(r"(?:\[(?P<six>[0-9a-fA-F:.]+)\]|(?P<host>[^:\[\]\s]+))(?::(?P<port>\d{1,5}))?|(?P<bare>[0-9a-fA-F]*:[0-9a-fA-F:.]+)")


class ClientSite:
    """A `Site` that supports only clients. `exec` is set if commands can be run in its nodes."""

    exec: CommandRunner | None = None
    is_copy = False

    def __init__(self, nodes: Sequence[Node], options: Mapping[str, Any], lookup: EndpointLookup, run_id: str = "") -> None:
        self.nodes, self.options, self.run_id, self._lookup = nodes, options, run_id, lookup

    def endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return the address at which clients reach this port."""
        return self._lookup(node, port)

    def address(self, node: Node) -> str:
        """Return the node's address for clients."""
        return self._lookup(node, 0)[0]

    def _unknown(self, *_: Any) -> str:
        raise LookupError("these nodes are read-only: their files are unknown here")

    listen = data = conf = program = file = _unknown

    def accesses(self, timeout_s: float) -> list[Access]:
        """Return the `Access` for a client of each node."""
        return [Access(node, self, self.options, timeout_s) for node in self.nodes]


def site_at_addresses(addresses: Sequence[str], options: Mapping[str, Any]) -> ClientSite:
    """Return a site for nodes at `host`, `host:port` or `[v6]:port`; the target's port is the default. Raise UsageError otherwise."""
    nodes, endpoints = [], {}
    for index, text in enumerate(addresses):
        match = _ADDRESS.fullmatch(text)
        if match is None or int(match["port"] or 1) not in range(1, 65536):
            raise UsageError(
                f"{text!r} is not an address", way_out="use host, host:port or [IPv6 address]:port, one per node, separated by commas"
            )
        name = f"n{index + 1}"
        nodes.append(Node(name, index, label=text))
        endpoints[name] = (match["six"] or match["host"] or match["bare"], int(match["port"] or 0))
    if len(set(endpoints.values())) < len(nodes):
        raise UsageError("an address is given twice", way_out="list each node once")
    return ClientSite(nodes, options, lambda node, port: (endpoints[node.name][0], endpoints[node.name][1] or port))
