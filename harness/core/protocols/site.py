"""What a target sees of its cluster: the nodes, their addresses and paths, and how a client reaches one of them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, Protocol

import msgspec

from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults


class Node(msgspec.Struct, frozen=True):
    """A node of the cluster.

    name, index  n1, n2, ..., and its position from 0
    role         its role in the system, from `Target.role`
    label, also  in an attached cluster: the container's name, and its other names
    instance     what the target detected in its container (`Target.recognise`); None if detection was not needed
    """

    name: str
    index: int
    role: str = "node"
    label: str = ""
    also: tuple[str, ...] = ()
    instance: Instance | None = None

    def port(self, name: str, usual: int) -> int:
        """Return the number of the target's port `name` on this node: the detected one, or else `usual`."""
        return self.instance.ports.get(name, usual) if self.instance is not None else usual

    def own_ports(self, usual: Mapping[str, int]) -> list[int]:
        """Return all of the target's ports on this node: the detected ones, or else those of `usual` (`Target.ports`)."""
        detected = self.instance.ports if self.instance is not None else {}
        return sorted(set((detected or usual).values()))


class Site(Protocol):
    """A target's view of the cluster: the nodes, their addresses, and paths as the service sees them.

    The *controller* is the machine on which Splitbrain and its clients run.
    """

    nodes: Sequence[Node]
    options: Mapping[str, Any]
    run_id: str

    def address(self, node: Node) -> str:
        """Return the address at which other nodes reach this node."""
        ...

    def listen(self, node: Node) -> str:
        """Return the address that the node's service must bind. Behind a relay it differs from `address`."""
        ...

    def endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return the (host, port) at which clients on the controller reach this port of the node."""
        ...

    def data(self, node: Node) -> str:
        """Return the node's data folder, which survives kills and restarts, but not the run."""
        ...

    def conf(self, node: Node) -> str:
        """Return the folder to which `Service.files` are written."""
        ...

    def program(self, name: str) -> str:
        """Return the path of one of the recipe's programs ("python3" with `Recipe.python`)."""
        ...

    def file(self, name: str) -> str:
        """Return the path of one of the recipe's files."""
        ...


class Access(NamedTuple):
    """What a client needs to connect to one node.

    options    the target's options
    timeout_s  the time limit of one call
    session    a dict shared by all clients of one thread, on any node (for a causal token, for example)
    workload_options  the workload's options (-w), so that a client can prepare for transactions when it opens
    """

    node: Node
    site: Site
    options: Mapping[str, Any]
    timeout_s: float
    session: dict[str, Any] | None = None
    workload_options: Mapping[str, Any] = {}

    def endpoint(self, port: int) -> tuple[str, int]:
        """Return the (host, port) at which the client reaches this port of its node."""
        return self.site.endpoint(self.node, port)

    def named_endpoint(self, port: int) -> tuple[str, int]:
        """Return the URL's own host and port, for a library that must know the host's name. Without a URL, return `endpoint`.

        Connections that Python code makes to it during an operation are redirected, so that faults reach them.
        """
        site: SiteDefaults = with_defaults(self.site, SiteDefaults)
        return site.named_endpoint(self.node, port)

    @property
    def connection_options(self) -> Mapping[str, Any]:
        """The options for connecting to this node. They differ from `options` if its URL has its own host, login or TLS settings."""
        own = with_defaults(self.site, SiteDefaults).own_options.get(self.node.name)
        return {**self.options, **own} if own else self.options
