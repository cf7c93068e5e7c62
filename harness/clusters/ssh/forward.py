"""Forwards nodes' ports through their ssh connections when the controller cannot reach them directly.

Behind a jump host or firewall, only sshd may be reachable. Partitions do not affect these connections, because sshd connects from the
node's own host. sshd must allow forwarding (AllowTcpForwarding, the default). Each connection gets a thread, which costs less than a
millisecond.
"""

from __future__ import annotations

import contextlib
import select
import socket
import threading
from typing import Any

from splitbrain.harness.clusters.ssh.connection import SSH_ERRORS
from splitbrain.harness.clusters.ssh.dial import CONNECT_TIMEOUT_S

CHUNK = 1 << 16


class PortForward:
    """A loopback port that forwards to a port of a node."""

    def __init__(self, transport: Any, address: str, port: int) -> None:
        self._transport, self._to = transport, (address, port)
        self._server = socket.create_server(("127.0.0.1", 0))
        self.listens: tuple[str, int] = self._server.getsockname()[:2]
        self._open: set[socket.socket] = set()
        threading.Thread(target=self._accept, name=f"ssh forward {port}", daemon=True).start()

    def _accept(self) -> None:
        while True:
            try:
                client, _ = self._server.accept()
            except OSError:
                return  # closed
            threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        """Forward one connection. If the node refuses it, reset the client's connection before anything is sent."""
        self._open.add(client)
        with client, contextlib.suppress(*SSH_ERRORS):
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            try:
                channel = self._transport.open_channel("direct-tcpip", self._to, client.getpeername()[:2], timeout=CONNECT_TIMEOUT_S)
            except SSH_ERRORS:
                # A linger time of zero makes the close send an RST.
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
                return
            with contextlib.closing(channel):
                _pump(client, channel)
        self._open.discard(client)

    def close(self) -> None:
        """Accept no more connections."""
        self._server.close()
        for client in list(self._open):
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)


def _pump(client: socket.socket, channel: Any) -> None:
    readable_ends = [client, channel]
    while readable_ends:
        for ready in select.select(readable_ends, [], [])[0]:
            data = ready.recv(CHUNK)
            other = channel if ready is client else client
            if data:
                other.sendall(data)
                continue
            readable_ends.remove(ready)
            if ready is channel:
                return  # the node has closed, so the client's data could not arrive
            channel.shutdown_write()
