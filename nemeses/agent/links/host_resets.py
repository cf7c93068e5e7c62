"""Resets TCP connections between ssh hosts. Each host's agent resets the other host's end.

A host's own end can be reset only by packets from outside, which the peer's host can send. The exchange is the same as in `resets.py`,
except that segments are sent as raw IP packets that Linux routes, and replies are read on the interface that leads to the peer. The harness
names the connections and checks that they have ended. Its own ssh connections are never reset.
"""

from __future__ import annotations

import contextlib
import socket
import time
from collections.abc import Iterable, Sequence
from typing import Any

from ..descriptors import wait_writable
from ..network.frames import ETHERNET_HEADER_SIZE
from ..network.nft import normalize_address
from ..network.packet_sockets import BYPASS_MARK, SO_MARK
from ..network.ports import Port
from ..network.routes import route_to
from .receiver_table import parse_connection
from .resets import CONNECT_TIMEOUT_S, EMPTY_VNET_HEADER, ResetExchange, TcpConnection, established_connections


class HostResetExchange(ResetExchange):
    """A reset exchange that resets only the remote end of each connection."""

    def __init__(self, connections: Iterable[TcpConnection], ports: dict[str, Port]) -> None:
        super().__init__((), ports)
        self.ends = {each.flipped for each in connections}
        self._raw: dict[int, socket.socket] = {}

    def run(self) -> None:
        """Query and reset the remote ends through raw IP sockets."""
        try:
            for family in {socket.AF_INET6 if ":" in end.own else socket.AF_INET for end in self.ends}:
                self._raw[family] = sock = socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_RAW)
                sock.setsockopt(socket.SOL_SOCKET, SO_MARK, BYPASS_MARK)  # bypass degraded links
            super().run()
        finally:
            for each in self._raw.values():
                each.close()

    def _macs(self, end: TcpConnection) -> tuple[bytes, bytes]:
        return bytes(6), bytes(6)  # unused: Linux adds the Ethernet header

    def _send(self, writers: dict[int, socket.socket], end: TcpConnection, frame: bytes) -> None:
        with contextlib.suppress(OSError):  # without a route there are no connections either
            self._raw[socket.AF_INET6 if ":" in end.own else socket.AF_INET].sendto(
                frame[len(EMPTY_VNET_HEADER) + ETHERNET_HEADER_SIZE :], (end.own, 0)
            )


class HostResets:
    """This host's commands for connection resets. `protected` lists the harness's ssh connections."""

    def __init__(self, protected: Sequence[Any]) -> None:
        self._protected = protected
        self._listeners: list[socket.socket] = []
        self.commands = {
            "connections": lambda request: {"connections": self.connections_between(request["addresses"])},
            "reset-far": lambda request: self.reset([TcpConnection(*each) for each in request["connections"]]),
            "door": lambda request: self.listen(request["addresses"]),
            "knock": lambda request: self.try_connect(request["paths"]),
        }

    def connections_between(self, addresses: Sequence[tuple[Sequence[str], Sequence[str]]]) -> list[TcpConnection]:
        """Return the established connections between each (our addresses, a peer's addresses), except the harness's."""
        established = established_connections("")
        protected = {TcpConnection(*parse_connection(each)) for each in self._protected}
        connections = []
        for ours, theirs in addresses:
            mine, others = ({normalize_address(address) for address in each} for each in (ours, theirs))
            connections += [each for each in established if each.own in mine and each.peer in others]
        return sorted(each for each in set(connections) if each not in protected and each.flipped not in protected)

    def reset(self, connections: Sequence[TcpConnection]) -> dict[str, Any]:
        """Reset the remote end of each connection. Raise OSError if a peer cannot be reached."""
        ports = {}
        for peer in {each.peer for each in connections}:
            route = route_to(peer)
            if not route.ethernet:
                raise OSError(f"packets to {peer} leave through {route.name}, which is not an Ethernet interface")
            ports[peer] = Port(route.name, route.number, b"")
        exchange = HostResetExchange(connections, ports)
        exchange.run()
        return {"told": len(exchange.resets_sent)}

    def listen(self, addresses: Sequence[str]) -> dict[str, Any]:
        """Listen for test connections at these addresses until the next call. Return {"ports": {address: port}}."""
        for each in self._listeners:
            each.close()
        self._listeners = []
        ports = {}
        for address in addresses:
            with contextlib.suppress(OSError):
                listener = socket.create_server((address, 0), family=socket.AF_INET6 if ":" in address else socket.AF_INET)
                listener.setsockopt(socket.SOL_SOCKET, SO_MARK, BYPASS_MARK)  # its replies bypass degraded links
                self._listeners.append(listener)
                ports[address] = listener.getsockname()[1]
        return {"ports": ports}

    def try_connect(self, paths: Sequence[tuple[str, str, int]]) -> dict[str, Any]:
        """Try to connect on each path (own address, peer's address, port). Return {"made": [[own address, peer's address]]}."""
        connected, pending = [], {}
        for source, destination, port in paths:
            sock = socket.socket(socket.AF_INET6 if ":" in source else socket.AF_INET, socket.SOCK_STREAM)
            sock.setsockopt(socket.SOL_SOCKET, SO_MARK, BYPASS_MARK)  # bypass degraded links
            sock.setblocking(False)
            pending[sock] = [source, destination]
            with contextlib.suppress(OSError):
                sock.bind((source, 0))
                sock.connect_ex((destination, port))
        deadline = time.monotonic() + CONNECT_TIMEOUT_S
        while pending and (remaining_s := deadline - time.monotonic()) > 0:
            for sock in wait_writable(pending, remaining_s):
                ends = pending.pop(sock)
                if not sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                    connected.append(ends)
                sock.close()
        for sock in pending:
            sock.close()
        return {"made": connected}
