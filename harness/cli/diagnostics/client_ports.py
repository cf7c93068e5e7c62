"""Chooses the port for a draft: that at which the nodes of an unknown system most likely serve clients."""

from __future__ import annotations

import re
from collections.abc import Sequence

from splitbrain.harness.core.protocols.containers import Container

INTERNAL_PORTS = frozenset({22, 4369, 25672})  # SSH, Erlang's port mapper, and RabbitMQ's port for Erlang nodes


def find_peer_ports(members: Sequence[Container]) -> set[int]:
    """Return the ports at which the nodes of a system are connected to each other, as for Raft."""
    names = {each.name for each in members}
    return {port for each in members for caller, ports in each.called_ports.items() if caller in names for port in ports}


def rank_client_ports(node: Container, members: Sequence[Container]) -> list[int]:
    """Return a node's ports without those of its peers, unless it has no others. First is what its health check asks, then the lowest."""
    ports = set(node.ports) - INTERNAL_PORTS or set(node.ports)
    ports = ports - find_peer_ports(members) or ports
    checked = re.findall(r"\d+", " ".join(node.health_command))
    return sorted(ports, key=lambda port: (str(port) not in checked, port))
