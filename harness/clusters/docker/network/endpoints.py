"""Chooses how clients on the controller reach each node's ports: at the container's address, or else through the forwarder.

Nothing is sent to an address, not even a probe, unless it is known to lead to the container:

- A container's address is used only where `locality.py` proves that, and only while the container has it.
- A published port is never used. Behind a forwarded socket, a NAT or another listener on the same number, it is somebody else's.
- The forwarder (`forwarder.py`) finds a container by its id, and connects from inside it, so firewalls and partitions do not affect it.

A client may also connect to an address that it has kept, or that a server has announced. Once some address is unsafe, such connections of
this process are diverted to the forwarder too. A copy's servers may announce the addresses of the original, so beside a copy this process
connects to nothing but the copy and its own relays.

If nodes may swap addresses, a kept address could lead to another node. Clients are then given the forwarder's addresses, each of which
stands for one node. Their connections are diverted to the container's present address where that is safe. The same goes for another process
that cannot be diverted, such as the client relay, if a stranger may take a node's address.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import ipaddress
import os
import threading
import time
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.clients.own_sockets import is_own_address
from splitbrain.harness.clusters.clients.redirect import divert_connections
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.network.arrivals import count_arrivals
from splitbrain.harness.clusters.docker.network.forwarder import Forwarder
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot
from splitbrain.harness.clusters.docker.network.locality import find_interface, has_ended, is_routed_to_bridge, is_started_here
from splitbrain.harness.clusters.survey.reachability import try_connect

LISTEN_TIMEOUT_S, POLL_INTERVAL_S = 5.0, 0.05
ADDRESS, FORWARDER = "container address", "forwarder"


class Route(NamedTuple):
    """How one port of one running node is reached: ADDRESS or FORWARDER."""

    how: str


class Endpoints:
    """The routes to all ports of all nodes. `owns_network` means that no other container can take the address of a node that is down.

    `is_copy` means that the nodes are those of a disposable copy.
    """

    def __init__(self, engine: Engine, run_id: str, owner_pid: int, *, owns_network: bool = False, is_copy: bool = False) -> None:
        self._engine, self._owns_network, self._is_copy = engine, owns_network, is_copy
        self._forwarder = Forwarder(engine, run_id, owner_pid)
        engine.read_socket_tables = self._forwarder.read_socket_tables
        engine.probe_files = self._forwarder.probe_files
        self.routes: dict[tuple[str, int], Route] = {}
        self._lock = threading.Lock()
        self._is_local = False  # whether a container has shown that the Engine's networks are on this machine
        self._snapshots: dict[str, ContainerSnapshot] = {}
        self._proven: dict[str, str] = {}  # node -> its address, while that is known to lead to it
        self._expects_moves = False
        self._last_addresses: dict[str, list[str]] = {}  # node -> those that it had when it last ran
        self._holders: dict[str, list[str]] = {}  # an address or name on the Engine's networks -> the nodes that have had it, last first
        self._subnets: set[str] = set()
        self._forwarded: dict[tuple[str, int], tuple[str, int]] = {}  # an address of the forwarder -> its node and port
        self._diversion: contextlib.ExitStack | None = None

    def expect_moves(self) -> None:
        """Give out only endpoints that follow their node to another address."""
        with self._lock:
            self._expects_moves = True
            self._start_diverting()

    def guard_addresses(self) -> None:
        """Divert from now on, and not only once the exit of a node has been seen."""
        with self._lock:
            self._start_diverting()

    def follow(self, node: str, snapshot: ContainerSnapshot) -> None:
        """Take note of the present state of a node's container."""
        with self._lock:
            if self._snapshots.get(node) == snapshot:
                return
            self._snapshots[node] = snapshot
            self._forwarder.follow(node, snapshot)
            if snapshot.netns:
                self._note_running(node, snapshot)
            elif self._owns_network:
                return
            else:
                self._proven.pop(node, None)
            if self._is_copy or node not in self._proven:
                self._start_diverting()

    def _note_running(self, node: str, snapshot: ContainerSnapshot) -> None:
        with self._engine.translate_errors("querying the Docker Engine"):
            self._is_local = self._is_local or (not self._engine.hides_addresses and is_started_here(snapshot))
        if self._is_local and is_routed_to_bridge(snapshot):
            self._proven[node] = snapshot.address
        else:
            self._proven.pop(node, None)
        self._subnets = self._subnets | set(snapshot.subnets)
        for host in _list_hosts(snapshot):
            self._holders[host] = [node, *(other for other in self._holders.get(host, ()) if other != node)]
        self._last_addresses[node] = [address for _, address in snapshot.addresses]

    def list_addresses(self, node: str) -> list[str]:
        """Return a node's addresses. One that is down keeps its last ones, until another node gets them."""
        last_addresses = self._last_addresses.get(node, [])
        return [address for address in last_addresses if self._snapshots[node].netns or self._holders[address][0] == node]

    async def choose(
        self, snapshots: Mapping[str, ContainerSnapshot], ports: Sequence[int] | Mapping[str, Sequence[int]], patient: bool = True
    ) -> None:
        """Find a route to each port of each node. If `patient`, wait for services that are starting; otherwise a refusal is final."""
        for node, snapshot in snapshots.items():
            if node not in self._snapshots:
                await asyncio.to_thread(self.follow, node, snapshot)
        wanted = [(node, port) for node in snapshots for port in (ports[node] if isinstance(ports, Mapping) else ports)]
        routes = await asyncio.gather(*(self._choose_route(node, port, patient) for node, port in wanted))
        self.routes |= dict(zip(wanted, routes, strict=True))

    async def _choose_route(self, node: str, port: int, patient: bool) -> Route:
        deadline = time.monotonic() + (LISTEN_TIMEOUT_S if patient else 0)
        while (answer := await self._try_address(node, port)) == "refused" and time.monotonic() < deadline:
            await asyncio.sleep(POLL_INTERVAL_S)
        snapshot = self._snapshots[node]
        if answer == "open" or not snapshot.netns:
            return Route(ADDRESS)
        if answer == "refused" and not patient and port not in snapshot.published:
            return Route(ADDRESS)
        is_open_inside = await asyncio.to_thread(self._forwarder.accepts, node, port)
        answer = await self._try_address(node, port)  # a slow service may have begun to listen meanwhile
        needs_forwarder = answer == "silent" or (answer == "refused" and is_open_inside)
        return Route(FORWARDER if needs_forwarder else ADDRESS)

    async def _try_address(self, node: str, port: int) -> str:
        return await _try_container(self._proven.get(node, ""), port)

    def endpoint(self, node: str, port: int) -> tuple[str, int]:
        """Return an address that leads to this port of a followed node, and to nothing else while the node is down."""
        return self._get_forwarded(node, port) if self._expects_moves else self._locate(node, port)

    def _locate(self, node: str, port: int) -> tuple[str, int]:
        """Return the shortest way to this port at present."""
        if address := self._get_direct_address(node, port):
            return address, port
        return self._get_forwarded(node, port)

    def _get_forwarded(self, node: str, port: int) -> tuple[str, int]:
        forwarded = self._forwarder.endpoint(node, port)
        self._forwarded[forwarded] = (node, port)
        return forwarded

    def _get_direct_address(self, node: str, port: int) -> str:
        if self.routes.get((node, port)) == Route(FORWARDER) or self._has_lost_address(node):
            return ""
        return self._proven.get(node, "")

    def describe(self) -> dict[str, str]:
        """Return node -> a description of how its ports are reached."""
        descriptions: dict[str, list[str]] = {}
        for node, port in self.routes:
            how = ADDRESS if self._get_direct_address(node, port) else FORWARDER
            host, client_port = self._locate(node, port)
            descriptions.setdefault(node, []).append(f"{how} {host}:{client_port}")
        return {node: "; ".join(routes) for node, routes in descriptions.items()}

    async def is_listening(self, node: str, port: int) -> bool:
        """Return True if something in the container listens on this port. The forwarder is asked, as its own port accepts in any case."""
        if self._get_direct_address(node, port):
            return await self._try_address(node, port) == "open"
        return await asyncio.to_thread(self._forwarder.accepts, node, port)

    def count_arrivals(self, is_complete: bool) -> int | None:
        """Return a number that changes with each packet for a node, or None unless the containers are on this machine."""
        if not self._is_local or not self._engine.endpoint.url.startswith("unix:"):  # over TCP, `docker exec` would look like a client
            return None
        return count_arrivals(list(self._snapshots.values()), is_complete)

    def may_lead_to_nodes(self, host: str, port: int) -> bool:
        """Return whether an address is on the nodes' networks, or has a port that one of them publishes."""
        is_published = any(port in snapshot.published.values() for snapshot in list(self._snapshots.values()))
        return is_published or host in self._holders or _is_within(host, self._subnets)

    def _start_diverting(self) -> None:
        if self._diversion is None:
            self._diversion = contextlib.ExitStack()
            self._diversion.enter_context(divert_connections(self.divert))

    def divert(self, host: str, port: int) -> tuple[str, int]:
        """Return where a connection to this host must go instead. Raise OSError if it is meant for a container that is no node."""
        if destination := self._forwarded.get((host, port)):  # a client may have kept it from a time when the node was down
            self._refuse_if_ended(destination[0])
            return self._locate(*destination)
        if holders := self._holders.get(host.lower()):
            running = (node for node in holders if host.lower() in _list_hosts(self._snapshots[node]))
            node = next(running, holders[0])
            self._refuse_if_ended(node)
            has_address = any(address == host for _, address in self._snapshots[node].addresses)
            return (host, port) if has_address and node in self._proven else self._locate(node, port)
        if not self._is_local and _is_within(host, self._subnets):
            raise ConnectionRefusedError(errno.ECONNREFUSED, f"{host} is on the Engine's network, but is not a selected container")
        if self._is_copy and not self._leads_to_copy(host) and not is_own_address(host, port):
            raise ConnectionRefusedError(errno.ECONNREFUSED, f"{host}:{port} is outside the copy, and may be the original's address")
        return host, port

    def _refuse_if_ended(self, node: str) -> None:
        if self._has_lost_address(node):
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))

    def _has_lost_address(self, node: str) -> bool:
        """Return whether a node has ended since it was last followed. Another container may have its address by now."""
        address = self._proven.get(node)
        if not address or self._owns_network:
            return False
        snapshot = self._snapshots[node]  # during `follow`, it is newer than the address
        return address != snapshot.address or has_ended(snapshot)

    def _leads_to_copy(self, host: str) -> bool:
        """Return True for an address behind one of the copy's bridges, such as a virtual IP. A bridge's own address is the host's."""
        bridges = {bridge for snapshot in list(self._snapshots.values()) for bridge in snapshot.bridges.values()}
        return _is_within(host, self._subnets) and find_interface(host) in bridges

    def close(self) -> None:
        """Stop diverting connections, and remove the forwarder."""
        with self._lock:
            self._diversion = self._diversion or contextlib.ExitStack()  # so that a late event starts none
            self._diversion.close()
        self._engine.read_socket_tables = self._engine.probe_files = None
        self._forwarder.close()


def _list_hosts(snapshot: ContainerSnapshot) -> list[str]:
    """Return the addresses and names at which a container answers: none if it is down."""
    if not snapshot.netns:
        return []
    return [*(address for _, address in snapshot.addresses), *snapshot.names]


def _is_within(host: str, subnets: set[str]) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:  # a name
        return False
    return any(address in ipaddress.ip_network(subnet, strict=False) for subnet in subnets)


async def _try_container(address: str, port: int) -> str:
    """Call `try_connect` for a container that may have no address."""
    return await try_connect(address, port) if address else "silent"
