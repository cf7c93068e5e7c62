"""The forwarder: connects to a node's port from inside the node's network namespace, for controllers that cannot reach it directly.

Container addresses are unreachable on Docker Desktop, a firewall may block a host's connections to its containers, and compose files often
publish no ports. This script runs in the helper image, whose capabilities allow setns, and uses only the standard library. It finds a
container's processes by the container id in their cgroup names.

    forward.py '{"bind": "127.0.0.1", "ways": [["n1", CONTAINER, PORT, LISTEN], ...]}'

LISTEN 0 means any free port. The script prints one line, [[node, port, listening port], ...]. It then answers each line [CONTAINER, PORT]
on stdin with true if that port accepts a connection, and exits when stdin closes.
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import json
import os
import socket
import sys
from functools import partial

from splitbrain.harness.core.util.procfs import LISTENING, all_pids, read_sockets

CLONE_NEWNET = 0x40000000
LOOPBACKS = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # by the address that stands for any
CHUNK = 1 << 16
CONNECT_TIMEOUT_S = 10.0  # only reached if the port's backlog is full
_libc = ctypes.CDLL(None, use_errno=True)
_pids: dict[str, int] = {}


def find_pid(container: str) -> int:
    """Return the pid of a process in the container. Raise OSError if it has none."""
    cached_pid = _pids.get(container)
    for pid in ([cached_pid] if cached_pid else []) + all_pids():
        with contextlib.suppress(OSError), open(f"/proc/{pid}/cgroup") as file:
            if container in file.read():
                _pids[container] = pid
                return pid
    raise ProcessLookupError(3, "the container is not running")


def find_listen_address(pid: int, port: int) -> str:
    """Return the address on which the port listens in the process's network namespace."""
    for each in read_sockets(("tcp", "tcp6"), pid):
        if each.state == LISTENING and each.own[1] == port:
            return LOOPBACKS.get(each.own[0], each.own[0])
    raise ConnectionRefusedError(111, "nothing listens on that port")


def socket_inside(pid: int, family: int) -> socket.socket:
    """Create a socket in the process's network namespace. Do not await between the two setns calls: all tasks share the thread."""
    own_namespace, node_namespace = os.open("/proc/self/ns/net", os.O_RDONLY), os.open(f"/proc/{pid}/ns/net", os.O_RDONLY)
    try:
        if _libc.setns(node_namespace, CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")
        try:
            return socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        finally:
            if _libc.setns(own_namespace, CLONE_NEWNET):
                # Stuck in the node's namespace, so every later socket would be made in the wrong one.
                os._exit(70)
    finally:
        os.close(own_namespace)
        os.close(node_namespace)


async def connect(container: str, port: int) -> socket.socket:
    """Return a connection to a container's port, or raise OSError."""
    pid = find_pid(container)
    address = find_listen_address(pid, port)
    node_socket = socket_inside(pid, socket.AF_INET6 if ":" in address else socket.AF_INET)
    try:
        await asyncio.get_running_loop().sock_connect(node_socket, (address, port))
    except BaseException:
        node_socket.close()
        raise
    return node_socket


async def accepts(container: str, port: int) -> bool:
    """Return True if a container's port accepts a connection."""
    try:
        (await asyncio.wait_for(connect(container, port), CONNECT_TIMEOUT_S)).close()
    except OSError:
        return False
    return True


async def forward(container: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Forward one connection, until either side ends."""
    upstream = None
    try:
        upstream_reader, upstream = await asyncio.open_connection(sock=await connect(container, port))
        await asyncio.gather(_copy(reader, upstream), _copy(upstream_reader, writer))
    except OSError:
        pass  # refused, or reset: the client sees its connection end
    finally:
        for each in (writer, upstream):
            if each is not None:
                each.transport.abort() if each is writer and upstream is None else each.close()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(CHUNK):
        writer.write(data)
        await writer.drain()
    if writer.can_write_eof():
        with contextlib.suppress(OSError):
            writer.write_eof()


async def serve(bind: str, routes: list[list]) -> None:  # type: ignore[type-arg]
    """Listen on all ports, print the port numbers, and answer queries until stdin closes."""
    servers, listening = [], []
    for node, container, port, listen in routes:
        server = await asyncio.start_server(partial(forward, container, port), bind, listen)
        servers.append(server)
        listening.append([node, port, server.sockets[0].getsockname()[1]])
    print(json.dumps(listening), flush=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        print(json.dumps(await accepts(*json.loads(line))), flush=True)


if __name__ == "__main__":
    plan = json.loads(sys.argv[1])
    asyncio.run(serve(plan["bind"], plan["ways"]))
    os._exit(0)
