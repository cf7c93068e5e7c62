"""Listens on the host's loopback in place of a published port, since Docker publishes none for the internal networks of a copy."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
from collections.abc import Callable

from .entrance.pipes import pass_on

LOOPBACKS = ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1"))
WITHOUT_IPV6 = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)


async def publish(host_port: int, locate: Callable[[], tuple[str, int]]) -> list[asyncio.Server]:
    """Pass each connection to a port on to where `locate` says, which may raise OSError. Raise OSError if the port is in use."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            await pass_on((reader, writer), await asyncio.open_connection(*locate()))

    return [await asyncio.start_server(serve, sock=listener, backlog=1024) for listener in _listen(host_port)]


def _listen(port: int) -> list[socket.socket]:
    """Return a listener for each address that `localhost` can mean."""
    with contextlib.ExitStack() as on_error:
        listeners = []
        for family, address in LOOPBACKS:
            try:
                listeners.append(on_error.enter_context(socket.create_server((address, port), family=family)))
            except OSError as error:
                if family == socket.AF_INET or error.errno not in WITHOUT_IPV6:
                    raise
        on_error.pop_all()
    for listener in listeners:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # accepted connections inherit it
    return listeners
