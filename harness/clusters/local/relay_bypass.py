"""Finds the ways around the relays that the nodes of a cluster without namespaces have.

A relay carries only TCP to a node's advertised address, from a process that it can identify. Without privileges no packet can be observed,
but the nodes' sockets can. They show a direct connection, a caller that hides its environment, and a UDP socket, which any peer can reach
unseen. A connection that comes and goes between two looks is missed.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.local.service_process import node_processes
from splitbrain.harness.clusters.relays.callers import RUN_ENV_VAR
from splitbrain.harness.core.util.procfs import (
    ESTABLISHED,
    UNCONNECTED,
    SocketAddress,
    list_open_files,
    read_command,
    read_environment,
    read_sockets,
)

Pair = tuple[str, str]
HINT = "run where user namespaces are allowed, or with --cluster docker"


class _Socket(NamedTuple):
    is_udp: bool
    state: str
    own: SocketAddress
    peer: SocketAddress


def find_bypasses(run: str, pids: Mapping[str, Sequence[int]], relays: Mapping[str, str], pairs: Collection[Pair]) -> dict[Pair, str]:
    """Return pair -> how its traffic can avoid the relays. `pids` has each node's service, and `relays` its advertised address."""
    table = _read_sockets()
    sockets: dict[str, list[_Socket]] = {node: [] for node in pids}
    anonymous: dict[str, set[str]] = {node: set() for node in pids}  # node -> the addresses that its unidentifiable processes call
    closed: set[str] = set()  # nodes with a process that we may not inspect, and neither may the relays
    for node, services in pids.items():
        for pid in (each for service in services for each in (service, *node_processes(service, ""))):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                try:
                    is_known = read_environment(pid).get(RUN_ENV_VAR) == run
                    owned = [table[link] for link in list_open_files(pid) if link in table]
                except PermissionError:
                    if any(read_command(pid)):  # otherwise it is only exiting
                        closed.add(node)
                    continue
                sockets[node] += owned
                anonymous[node] |= {each.peer[0] for each in owned if not is_known and each.state == ESTABLISHED}
    found = {}
    for source, destination in pairs:
        ends = {(each.is_udp, each.peer, each.own) for each in sockets[source]}
        for each in sockets[destination]:
            if each.is_udp and each.state == UNCONNECTED:
                path = f"{destination} receives UDP on port {each.own[1]}, which relays can neither affect nor observe"
                found[source, destination] = f"{path}; {HINT}"
            elif each.state == ESTABLISHED and (each.is_udp, each.own, each.peer) in ends:
                path = f"{source} and {destination} are connected directly (ports {each.peer[1]} and {each.own[1]}), not through a relay"
                found[source, destination] = f"{path}; let the nodes use each other's advertised addresses, or {HINT}"
        for caller, callee in ((source, destination), (destination, source)):
            if caller in closed or relays[callee] in anonymous[caller]:
                path = f"a process of {caller} hides its environment, so the relay of {callee} takes it for a client"
                found[source, destination] = f"{path}; {HINT}"
    return found


def _read_sockets() -> dict[str, _Socket]:
    """Return the UDP sockets and the established TCP sockets of this machine, by the text of a link to them in /proc."""
    return {
        f"socket:[{each.inode}]": _Socket(is_udp, each.state, each.own, each.peer)
        for is_udp, tables in ((False, ("tcp", "tcp6")), (True, ("udp", "udp6")))
        for each in read_sockets(tables)
        if is_udp or each.state == ESTABLISHED
    }
