"""The harness's end of a relay to nodes that it cannot reach itself: a port on loopback for each port of a node.

A port stays the same for the whole run, and admits only the run's own processes. The ports have a thread and an event loop of their own, so
they also serve clients that block the run's loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any

from splitbrain.harness.clusters.clients.own_callers import OwnCallers
from splitbrain.harness.core.util.platforms import is_linux

LOOPBACK, BACKLOG = "127.0.0.1", 1024


class LoopbackPorts:
    """The ports of one run. `relay(client, node, port)` takes over each admitted connection in `loop`, or raises OSError."""

    def __init__(self, relay: Callable[[socket.socket, str, int], Awaitable[None]], down: Iterable[str] = ()) -> None:
        self._relay = relay
        self._callers = OwnCallers(os.getpid())
        self.loop = asyncio.SelectorEventLoop()
        self._thread = threading.Thread(target=self.loop.run_forever, name="loopback-ports", daemon=True)
        self._lock = threading.Lock()
        self._ports: dict[tuple[str, int], int] = {}  # (node, its port) -> the local port
        self._sockets: dict[tuple[str, int], socket.socket] = {}
        self._refusing = set(down)
        self._tasks: set[asyncio.Task[None]] = set()
        self._thread.start()

    def endpoint(self, node: str, port: int) -> tuple[str, int]:
        """Return the local address of a node's port. Any thread may call this."""
        key = (node, port)
        with self._lock:
            if key not in self._ports:
                if self.loop.is_closed():
                    raise ConnectionRefusedError("the relay to the nodes is closed")
                listener = _listen_on_free_port()
                self._ports[key] = listener.getsockname()[1]
                self._sockets[key] = _stop_listening(listener) if node in self._refusing else listener
                self.loop.call_soon_threadsafe(self._watch, key)
            return LOOPBACK, self._ports[key]

    def refuse(self, node: str, refusing: bool) -> None:
        """Refuse a node's connections while it is down, or accept them again. Unlike a reset, a refusal proves that nothing was sent."""
        with contextlib.suppress(RuntimeError):  # the ports are closed
            self.loop.call_soon_threadsafe(self._refuse, node, refusing)

    def close(self) -> None:
        """Close all ports, and cancel the tasks. This blocks, and may be called twice."""
        if self.loop.is_closed():
            return
        asyncio.run_coroutine_threadsafe(self._close(), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        self.loop.close()

    # The rest runs in the ports' thread.

    def spawn(self, step: Coroutine[Any, Any, None]) -> None:
        """Run a task until it ends or the ports are closed."""
        task = self.loop.create_task(step)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _watch(self, key: tuple[str, int]) -> None:
        if key[0] not in self._refusing:
            self.loop.add_reader(self._sockets[key], self._accept, key)

    def _refuse(self, node: str, refusing: bool) -> None:
        if refusing == (node in self._refusing):
            return
        with self._lock:
            self._refusing ^= {node}
            for key in [key for key in self._sockets if key[0] == node]:
                with contextlib.suppress(OSError, ValueError):  # on macOS, another program took the port while it was rebound
                    if refusing:
                        self.loop.remove_reader(self._sockets[key])
                        self._sockets[key] = _stop_listening(self._sockets[key])
                    else:
                        _listen(self._sockets[key])
                        self._watch(key)

    def _accept(self, key: tuple[str, int]) -> None:
        with contextlib.suppress(OSError):  # the client has already given up
            self.spawn(self._admit(self._sockets[key].accept()[0], *key))

    async def _admit(self, client: socket.socket, node: str, port: int) -> None:
        with contextlib.suppress(OSError), contextlib.ExitStack() as unless_relayed:
            unless_relayed.enter_context(client)
            if await asyncio.to_thread(self._callers.include, client.getpeername(), client.getsockname()):
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                await self._relay(client, node, port)
                unless_relayed.pop_all()

    async def _close(self) -> None:
        for listener in self._sockets.values():
            with contextlib.suppress(ValueError):  # already closed
                self.loop.remove_reader(listener)
            listener.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.loop.shutdown_default_executor()  # meanwhile the transports close their sockets


def _listen_on_free_port() -> socket.socket:
    """Return a listening socket that is bound by number. Linux would release any other port when it stops listening."""
    while True:
        with _bind(0) as port_finder:
            port = port_finder.getsockname()[1]
        with contextlib.suppress(OSError):  # taken meanwhile
            listener = _bind(port)
            _listen(listener)
            return listener


def _listen(listener: socket.socket) -> None:
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # its earlier connections may linger
    listener.listen(BACKLOG)


def _stop_listening(listener: socket.socket) -> socket.socket:
    """Return a socket that keeps the listener's port, but refuses connections."""
    if is_linux():
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)  # or another user could listen there, and get the clients' logins
        listener.shutdown(socket.SHUT_RD)
        return listener
    port = listener.getsockname()[1]
    listener.close()
    return _bind(port)


def _bind(port: int) -> socket.socket:
    listener = socket.socket()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.setblocking(False)
    try:
        listener.bind((LOOPBACK, port))
    except OSError:
        listener.close()
        raise
    return listener
