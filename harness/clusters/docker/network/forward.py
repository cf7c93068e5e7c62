"""The forwarder: connects to a node's port from inside the node's network namespace, for controllers that cannot reach it directly.

This script runs in the helper image, whose capabilities allow setns, and uses only the standard library. It listens on no port: its stdin
and stdout carry the channels of a multiplexer, whose other end is `forwarder.py`. It exits when stdin closes or goes silent.

A channel is opened with one of these requests, where CONTAINER is [id, last known pid, whether it is on the host's network]:

    {"do": "connect", "container": CONTAINER, "port": PORT}    carries a connection to that port
    {"do": "accepts", "container": CONTAINER, "port": PORT}    answers true if that port accepts a connection
    {"do": "tables", "pids": [PID, ...]}                       answers {PID: the texts of its TCP socket tables}
    {"do": "files", "nodes": {NODE: [PIDS, STARTED], ...}}     answers {NODE: its mounts, and the files that it writes}
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import itertools
import json
import os
import socket
import sys
from typing import Any, NamedTuple

from splitbrain.harness.core.util.file_probe import probe_container
from splitbrain.harness.core.util.multiplexer import DATA, END, Channel, Multiplexer
from splitbrain.harness.core.util.procfs import LISTENING, all_pids, list_open_files, read_sockets

CLONE_NEWNET = 0x40000000
LOOPBACKS = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # by the address that stands for any
CONNECT_TIMEOUT_S = 10.0  # only reached if the port's backlog is full
_libc = ctypes.CDLL(None, use_errno=True)


class Container(NamedTuple):
    """A container, as the Engine last described it."""

    id: str
    pid: int
    on_host: bool


def find_pid(container: Container) -> int:
    """Return the pid of a process in the container. Raise OSError if it has none.

    The last known pid is checked like any other, since another process may have it by now.
    """
    if _is_inside(container.pid, container) or _mounts_files_of(container):
        return container.pid
    for pid in all_pids():
        if _is_inside(pid, container):
            return pid
    raise ProcessLookupError(3, "the container is not running")


def _is_inside(pid: int, container: Container) -> bool:
    with contextlib.suppress(OSError):
        if container.id in _read(pid, "cgroup"):
            # A runtime that is starting or watching the container has its id too, but would lead to the host's ports.
            return container.on_host or not os.path.samefile(f"/proc/{pid}/ns/net", "/proc/self/ns/net")
    return False


def _mounts_files_of(container: Container) -> bool:
    """Return True if the last known pid has the container's /etc/hostname. A rootless Engine on cgroup v1 makes no control groups."""
    return any(container.id in line and " /etc/hostname " in line for line in _read(container.pid, "mountinfo").splitlines())


def _read(pid: int, name: str) -> str:
    with contextlib.suppress(OSError), open(f"/proc/{pid}/{name}", errors="replace") as file:
        return file.read()
    return ""


def find_listen_address(pid: int, port: int) -> str:
    """Return the address on which the port listens in the process's network namespace."""
    for each in read_sockets(("tcp", "tcp6"), pid):
        if each.state == LISTENING and each.own[1] == port:
            return LOOPBACKS.get(each.own[0], each.own[0])
    raise ConnectionRefusedError(111, "nothing listens on that port")


def find_own_listener(container: Container, pid: int, port: int) -> str:
    """Return the address on which the container itself listens on a port of the host's network."""
    sockets = read_sockets(("tcp", "tcp6"), pid)
    listeners = {f"socket:[{each.inode}]": each.own[0] for each in sockets if each.state == LISTENING and each.own[1] == port}
    for process in itertools.chain([pid], (other for other in all_pids() if _is_inside(other, container))):
        with contextlib.suppress(OSError):  # it has exited
            for file in listeners.keys() & list_open_files(process):
                return LOOPBACKS.get(listeners[file], listeners[file])
    raise ConnectionRefusedError(111, "the container does not listen on that port")


def socket_inside(pid: int, family: int) -> socket.socket:
    """Create a socket in the process's network namespace. Do not await between the two setns calls: all tasks share the thread."""
    node_namespace = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY)
    own_namespace = os.open("/proc/self/ns/net", os.O_RDONLY)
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


async def connect(container: Container, port: int) -> socket.socket:
    """Return a connection to a container's port, or raise OSError."""
    pid = find_pid(container)
    if container.on_host:
        return await _connect_inside(pid, find_own_listener(container, pid, port), port)
    with contextlib.suppress(OSError):  # most servers listen there, and reading the socket table is slow
        return await _connect_inside(pid, "127.0.0.1", port)
    return await _connect_inside(pid, find_listen_address(pid, port), port)


async def _connect_inside(pid: int, address: str, port: int) -> socket.socket:
    node_socket = socket_inside(pid, socket.AF_INET6 if ":" in address else socket.AF_INET)
    try:
        node_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(node_socket, (address, port))
    except BaseException:
        node_socket.close()
        raise
    return node_socket


async def accepts(container: Container, port: int) -> bool:
    """Return True if a container's port accepts a connection."""
    try:
        (await asyncio.wait_for(connect(container, port), CONNECT_TIMEOUT_S)).close()
    except OSError:
        return False
    return True


async def forward(channel: Channel, container: Container, port: int) -> None:
    """Join a channel to a new connection to the port, or reset it."""
    try:
        await asyncio.get_running_loop().create_connection(lambda: channel, sock=await connect(container, port))
    except OSError as error:
        channel.connection_lost(error)


async def answer(multiplexer: Multiplexer, number: int, question: dict[str, Any]) -> None:
    """Send the answer to a question as the whole content of its channel."""
    result: object
    if question["do"] == "accepts":
        result = await accepts(Container(*question["container"]), question["port"])
    elif question["do"] == "files":  # in a thread, since a slow disk must not hold up the heartbeats
        result = {node: await asyncio.to_thread(probe_container, *request) for node, request in question["nodes"].items()}
    else:
        result = {pid: [_read(pid, "net/tcp"), _read(pid, "net/tcp6")] for pid in question["pids"]}
    multiplexer.send(number, DATA, json.dumps(result).encode())
    multiplexer.send(number, END)


async def serve() -> None:
    """Serve requests until stdin closes or goes silent."""
    loop = asyncio.get_running_loop()
    tasks: set[asyncio.Task[None]] = set()

    def open_channel(number: int, text: bytes) -> None:
        request = json.loads(text)
        if request["do"] == "connect":
            task = loop.create_task(forward(Channel(multiplexer, number), Container(*request["container"]), request["port"]))
        else:
            task = loop.create_task(answer(multiplexer, number, request))
        tasks.add(task)
        task.add_done_callback(tasks.discard)

    output, _ = await loop.connect_write_pipe(asyncio.Protocol, sys.stdout)
    multiplexer = Multiplexer(output.write, open_channel)
    await loop.connect_read_pipe(lambda: multiplexer, sys.stdin)
    await multiplexer.run()
    os._exit(0)


if __name__ == "__main__":
    asyncio.run(serve())
