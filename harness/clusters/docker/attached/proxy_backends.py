"""Finds the services behind a proxy: containers that do not serve the client port, but that the client-facing nodes connect to.

Behind a proxy the data is in containers that no client talks to, and faults that spared them would test only the proxy. The connections are
read from each container's TCP socket table, where a closed connection stays for a minute on the side that closed first. A web server in
front of a database connects in the opposite direction, so it is not taken for a backend.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from splitbrain.harness.clusters.attached.sockets import trace_backends, trace_calls
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers, socket_tables
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Node


def find_backends(engine: Engine, nodes: Sequence[Node], apart: Collection[str]) -> list[str]:
    """Return the nodes in `apart` (those without clients) that the others depend on; none if the target detected its own instances."""
    if any(node.instance is not None for node in nodes):
        return []
    owners = {address: node for node, each in inspect_containers(engine, nodes).items() for address in each.networks.values()}
    return trace_backends(socket_tables(engine, nodes), owners, apart)


def read_calls(engine: Engine, nodes: Sequence[Node], containers: Mapping[str, Container]) -> dict[str, set[str]]:
    """Return node -> the nodes that it connects to. A container without an address has another's socket table, and is left out."""
    owners = {address: node for node, each in containers.items() for address in each.networks.values() if address}
    return trace_calls(socket_tables(engine, [node for node in nodes if node.name in owners.values()]), owners)
