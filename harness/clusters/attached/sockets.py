"""Reads the TCP socket tables of containers: the ports on which they listen, and who connects to whom."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Mapping

from splitbrain.harness.core.util.procfs import ESTABLISHED, LISTENING, parse_sockets


def parse_listening_ports(table: str) -> tuple[int, ...]:
    """Return the ports of the listening sockets in the text of /proc/net/tcp, except those bound to loopback."""
    bound = (each.own for each in parse_sockets(table) if each.state == LISTENING)
    return tuple(sorted({port for address, port in bound if not ipaddress.ip_address(address).is_loopback}))


def trace_backends(tables: Mapping[str, str], owners: Mapping[str, str], apart: Collection[str]) -> list[str]:
    """Return the nodes in `apart` that the other nodes connect to, directly or transitively.

    `tables` maps a node to its /proc/net/tcp and tcp6, and `owners` maps an address to its node.
    """
    calls = trace_calls(tables, owners)
    reached = [node for node in tables if node not in apart]
    for node in reached:  # breadth first: the list grows
        reached += sorted(calls[node].difference(reached))
    return [node for node in tables if node in apart and node in reached]


def find_called_ports(table: str, callers: Collection[str]) -> tuple[int, ...]:
    """Return the listening ports at which one of these addresses has an open connection."""
    called = {each.own[1] for each in parse_sockets(table) if each.state == ESTABLISHED and each.peer[0] in callers}
    return tuple(port for port in parse_listening_ports(table) if port in called)


def trace_calls(tables: Mapping[str, str], owners: Mapping[str, str]) -> dict[str, set[str]]:
    """Return node -> the nodes that it connects to, given the arguments of `trace_backends`."""
    calls: dict[str, set[str]] = {node: set() for node in tables}
    ports = {node: parse_listening_ports(table) for node, table in tables.items()}
    for node, table in tables.items():
        for each in parse_sockets(table):
            peer = owners.get(each.peer[0], "")
            if each.state == LISTENING or peer not in calls:
                continue
            # The listening end was called. A closed connection can outlive its listener, such as a relay of the last run, and then has
            # no known direction. An open one without a listener is taken to be outgoing, since the peer may forward that port.
            if each.own[1] in ports[node]:
                calls[peer].add(node)
            elif each.peer[1] in ports[peer] or each.state == ESTABLISHED:
                calls[node].add(peer)
    return calls
