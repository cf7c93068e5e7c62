"""One container of the project: a listener in its network namespace for each port that it serves, and the table that redirects to them.

The relay sits on the server's side, so callers can restart and reconnect without a gap. It reaches the real server from inside the same
namespace, where the redirect does not apply. The server therefore sees its own address as the caller's.
"""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
import time
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any

from ..agent.network.netns import in_netns
from .connection import Connection, Streams, reset
from .entrance.visits import Entrance, Visit
from .firewall import Table
from .ports import list_listening_ports, open_diagnostics
from .sqlite_files import list_sqlite_files
from .traffic import Traffic

TABLE = "splitbrain_intercept"
START_TIMEOUT_S, RETRY_S = 30.0, 0.02


class Member:
    """A running container. `find_caller` maps an address to the container and service that have it."""

    def __init__(self, facts: Mapping[str, Any], verdict: str, traffic: Traffic, find_caller: Callable[[str], tuple[str, str]]) -> None:
        self.name, self.service, self.pid = str(facts["name"]), str(facts["service"]), int(facts["pid"])
        self.addresses: list[str] = list(facts["addresses"])
        self.connections: set[Connection] = set()  # those to this container
        self._traffic, self._find_caller = traffic, find_caller
        self._handle = self._open_network(facts)  # stays right even if the pid is reused
        self._netns = f"/proc/self/fd/{self._handle}"
        self._servers: dict[int, asyncio.Server] = {}
        self._own_ports: set[int] = set()
        self._entrance: Entrance | None = None
        self._starting: set[int] = set()  # ports that are redirected, but on which the restarted server does not listen yet
        self.table = Table(self._netns, TABLE, verdict)
        with in_netns(self._netns):
            self.udp_copies = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP)  # for DNS answers
            self._diagnostics = open_diagnostics()
        self.udp_copies.setblocking(False)

    def _open_network(self, facts: Mapping[str, Any]) -> int:
        return os.open(f"/proc/{self.pid}/ns/net", os.O_RDONLY)

    def is_running(self) -> bool:
        """Return True if the container's first process is still the one that we attached to."""
        try:
            return os.stat(f"/proc/{self.pid}/ns/net").st_ino == os.fstat(self._handle).st_ino
        except OSError:
            return False

    def list_sqlite_files(self) -> list[str]:
        """Return the SQLite files that the container has open for writing."""
        return list_sqlite_files(os.fstat(self._handle).st_ino)

    def read_ports(self) -> set[int]:
        """Return the ports on which the container listens for other containers."""
        ports = list_listening_ports(self._diagnostics)
        self._starting -= ports
        return ports - self._own_ports

    async def intercept(self, ports: Collection[int], callers: Collection[str], starting: bool = False) -> set[str]:
        """Relay these ports. End the connections from `callers` that bypass the relay, and return the addresses that had one."""
        new = sorted(set(ports) - self._servers.keys())
        for port in new:
            with in_netns(self._netns):
                listener = _listen()
            self._own_ports.add(listener.getsockname()[1])
            self._servers[port] = await asyncio.start_server(partial(self._relay, port), sock=listener, backlog=1024)
            self.table.redirect(port, listener.getsockname()[1])
            if self._entrance:
                self.table.redirect_visitors(port, listener.getsockname()[1])
        if starting:
            self._starting.update(new)
        elif new and (others := [address for address in callers if address not in self.addresses]):
            return self._destroy_sockets(new, others)
        return set()

    def open_entrance(self, entrance: Entrance) -> None:
        """Pass the connections from outside the project to `entrance`, unless this is one of its direct services."""
        if self.service not in entrance.direct:
            self._entrance = entrance
            for port, server in self._servers.items():
                self.table.redirect_visitors(port, server.sockets[0].getsockname()[1])

    def end_visits(self, members: Collection[str]) -> None:
        """End the connections from outside the project that bypass the entrance, such as a browser's idle ones."""
        if self._entrance and self._servers:
            self._destroy_sockets(sorted(self._servers), [*members, "127.0.0.0/8", "::1"], others=True)
            for port in self._servers:
                self.table.reset_visits(port)

    def _destroy_sockets(self, ports: list[int], peers: list[str], outgoing: bool = False, others: bool = False) -> set[str]:
        """End the connections with `peers` at both ends: those to our `ports`, or the `outgoing` ones. Return the peers that had one.

        With `others`, end those with all other peers. Where Linux cannot do that, the table resets them at their next packet.
        """
        served = " or ".join(f"sport = :{port}" for port in ports or [0])
        callers = " or ".join(f"dst [{address}]" if ":" in address else f"dst {address}" for address in peers)
        wanted = f"( {'not ' * outgoing}( {served} ) ) and ( {'not ' * others}( {callers} ) )"
        with in_netns(self._netns):
            # `ss -K` prints only what it has destroyed, which is nothing on a kernel such as Docker Desktop's.
            listed = subprocess.run(["ss", "-Hnt", wanted], capture_output=True, text=True, check=False, timeout=5).stdout
            if listed.strip():
                subprocess.run(["ss", "-KHnt", wanted], capture_output=True, check=False, timeout=5)
        # Each line ends with the peer, such as [::ffff:172.18.0.3]:40112.
        return {line.split()[-1].rpartition(":")[0].strip("[]").removeprefix("::ffff:") for line in listed.splitlines() if line.strip()}

    def close(self) -> None:
        """End its connections and delete its table."""
        for server in self._servers.values():
            server.close()
        for connection in self.connections:
            connection.reset()
        self.table.close()
        self.udp_copies.close()
        self._diagnostics.close()
        os.close(self._handle)
        self._netns = "/nonexistent"  # the descriptor's number will be reused

    async def _relay(self, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer, local = ((writer.get_extra_info(name) or [""])[0].removeprefix("::ffff:") for name in ("peername", "sockname"))
        container, service = self._find_caller(peer)
        connect = partial(self._connect, local, port)
        visit = Visit("" if container == peer else service, self.service, port)
        if self._entrance and self._entrance.takes(visit):
            await self._entrance.serve(visit, (reader, writer), connect)
            return
        try:
            server = await connect()
        except OSError:
            reset(writer)
            return
        connection = Connection(self._traffic, (service, self.service), container, (reader, writer), server, connect)
        self.connections.add(connection)
        try:
            await connection.run()
        finally:
            self.connections.discard(connection)

    async def _connect(self, address: str, port: int) -> Streams:
        """Connect to the real server. While it is restarting, wait for it: the caller's connection has already been accepted."""
        deadline = time.monotonic() + START_TIMEOUT_S
        while True:
            with in_netns(self._netns):
                upstream = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP)
            upstream.setblocking(False)
            try:
                await asyncio.get_running_loop().sock_connect(upstream, (address, port))
                return await asyncio.open_connection(sock=upstream)
            except OSError:
                upstream.close()
                if port not in self._starting or time.monotonic() > deadline:
                    raise
            await asyncio.sleep(RETRY_S)


def _listen() -> socket.socket:
    """Return a listener on a free port, for IPv4 and, if Linux has it, IPv6."""
    try:
        listener = socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True)
    except (OSError, ValueError):
        listener = socket.create_server(("0.0.0.0", 0))
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # accepted connections inherit it
    return listener
