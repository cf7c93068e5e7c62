"""Resolves `--via ADDRESS[:PORT]`: an address that moves between a project's containers, as with keepalived or vip-manager.

No packet is sent to the address until it is known to be the project's: it is in the subnet of a selected container, exactly one of them
holds it now, and this machine routes it to that container's bridge.
"""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Collection, Mapping
from pathlib import Path

from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot
from splitbrain.harness.clusters.docker.network.locality import find_interface, is_started_here
from splitbrain.harness.clusters.survey import entry_points
from splitbrain.harness.clusters.survey.entry_points import UNTOUCHED, Via
from splitbrain.harness.clusters.survey.services import get_service_name
from splitbrain.harness.core.errors import StartingError, UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.entry_point import FLOATING_NODE, EntryPoint

LOCAL_ADDRESS = re.compile(r"\|-- ([\d.]+)\n(?:\s+/.*\n)*?\s+/32 host LOCAL")  # in /proc/net/fib_trie
PROXY_HINT = "add a proxy container that forwards to the address, and name that with --via"


def resolve_floating_address(
    via: Via,
    snapshots: Mapping[str, ContainerSnapshot],
    containers: Mapping[str, Container],
    servers: Collection[str],
    server_ports: Collection[int],
) -> EntryPoint:
    """Return the entry point. Raise UsageError if the address cannot be the project's, and StartingError unless it has one holder."""
    holder = _find_holder(via.name, snapshots, containers)
    port = entry_points.choose_port(via, containers[holder], server_ports)
    proxies = {} if holder in servers else entry_points.trace_proxies([holder], servers, containers)
    return EntryPoint(via.name, port, (FLOATING_NODE,), proxies, len(servers), containers[holder].started)


def _find_holder(address: str, snapshots: Mapping[str, ContainerSnapshot], containers: Mapping[str, Container]) -> str:
    """Return the node that holds the address. If a sidecar has added it, that is the node whose network the sidecar shares."""
    candidates = {node: each for node, each in snapshots.items() if not each.guest_of and _is_on_network(address, each)}
    if not candidates:
        subnets = sorted({str(ipaddress.ip_interface(subnet).network) for each in snapshots.values() for subnet in each.subnets})
        hint = f"name a service, or a floating address in {' or '.join(subnets)}" if subnets else "name a service"
        raise UsageError(f"--via {address} is outside the bridge networks of the selected containers", UNTOUCHED, hint)
    for node, snapshot in candidates.items():
        if any(own == address for _, own in snapshot.addresses):  # Docker may give it to another container after a kill
            problem = f"--via {address} is not a floating address: Docker gave it to {containers[node].name}"
            raise UsageError(problem, UNTOUCHED, f"name the service: --via {get_service_name(containers[node])}")
    local = {node: snapshot for node, snapshot in candidates.items() if is_started_here(snapshot)}
    if not local:
        raise UsageError(f"--via {address} needs a Docker Engine whose networks are on this machine", UNTOUCHED, PROXY_HINT)
    holders = [node for node, snapshot in local.items() if address in read_local_addresses(snapshot.pid)]
    if not holders:
        hint = "check the address, and select the containers between which it moves"
        raise StartingError(f"--via {address} is held by none of the selected containers", UNTOUCHED, hint)
    if len(holders) > 1:  # nobody would announce a takeover, so the run would measure this machine's ARP cache
        names = " and ".join(containers[node].name for node in holders)
        hint = "Docker may drop multicast on an internal network, such as a copy's: set keepalived's unicast_peer"
        raise StartingError(f"--via {address} is held by {names} at once, so they do not hear each other", UNTOUCHED, hint)
    [holder] = holders
    if find_interface(address) not in local[holder].bridges.values():
        raise UsageError(f"this machine does not route {address} to the project's network", UNTOUCHED, PROXY_HINT)
    return holder


def _is_on_network(address: str, snapshot: ContainerSnapshot) -> bool:
    return any(ipaddress.ip_address(address) in ipaddress.ip_interface(subnet).network for subnet in snapshot.subnets)


def read_local_addresses(pid: int) -> set[str]:
    """Return the IPv4 addresses of a process's network namespace, or none if it has exited."""
    with contextlib.suppress(OSError):
        return set(LOCAL_ADDRESS.findall(Path(f"/proc/{pid}/net/fib_trie").read_text()))
    return set()
