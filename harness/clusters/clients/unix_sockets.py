"""Gives a server on a Unix socket an address on loopback, so that targets and the relay need to know only TCP.

A server may trust whoever reaches its socket, or take the login from the connecting process, whereas any local user can reach a port on
loopback. So a connection is passed on only if its other end is a socket of this very process.
"""

from __future__ import annotations

import contextlib
import os
import socket
import threading
from typing import Any

from splitbrain.harness.core.settings.urls import Server

CHUNK = 1 << 16
_addresses: dict[tuple[int, str], tuple[str, int]] = {}  # (process, socket's path) -> its bridge; a fork has none of the threads


def locate(server: Server) -> tuple[str, int]:
    """Return the host and port at which this process reaches the server."""
    if not server.socket:
        return server.host, server.port
    if (key := (os.getpid(), server.socket)) not in _addresses:
        listener = socket.create_server(("127.0.0.1", 0))
        threading.Thread(target=_accept, args=(listener, server), daemon=True).start()
        _addresses[key] = listener.getsockname()
    return _addresses[key]


def connect(server: Server, timeout_s: float | None = None) -> socket.socket:
    """Open a connection to the server itself. Raise OSError if that fails."""
    if not server.socket:
        return socket.create_connection((server.host, server.port), timeout_s)
    with contextlib.ExitStack() as on_error:
        connection = on_error.enter_context(socket.socket(socket.AF_UNIX))
        connection.settimeout(timeout_s)
        connection.connect(server.socket_address)
        on_error.pop_all()
    return connection


def is_own_connection(peer: Any, listener: Any) -> bool:
    """Return whether this process holds the TCP socket that is connected from the address `peer` to the address `listener`."""
    for name in os.listdir("/dev/fd"):
        with contextlib.suppress(OSError):
            held = socket.SocketType(socket.AF_INET, socket.SOCK_STREAM, 0, int(name))
            try:
                if held.getsockname() == peer and held.getpeername() == listener:
                    return True
            finally:
                held.detach()
    return False


def _accept(listener: socket.socket, server: Server) -> None:
    while True:
        with contextlib.suppress(ConnectionError):  # the client has given up
            client, peer = listener.accept()
            threading.Thread(target=_bridge, args=(client, peer, server), daemon=True).start()


def _bridge(client: socket.socket, peer: Any, server: Server) -> None:
    with contextlib.suppress(OSError), client:
        if is_own_connection(peer, client.getsockname()):
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with connect(server) as upstream:
                answers = threading.Thread(target=_pump, args=(upstream, client), daemon=True)
                answers.start()
                _pump(client, upstream)
                answers.join()


def _pump(source: socket.socket, sink: socket.socket) -> None:
    """Forward one direction until it ends, and then end the other one too."""
    with contextlib.suppress(OSError):
        while data := source.recv(CHUNK):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)
