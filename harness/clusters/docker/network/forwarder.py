"""The harness's end of the forwarder (`forward.py`), which carries connections to containers over the Engine's own channel.

All connections share the attached stdin and stdout of one helper container. So nothing listens on the Engine's host, and they are
authenticated and encrypted like the Engine's API. The container starts at its first use, and exits when the stream ends.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
import socket
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from typing import Any

import requests

from splitbrain.harness.clusters.clients.loopback_ports import LoopbackPorts
from splitbrain.harness.clusters.docker.engine.engine import Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import attach_stdio, create_helper, remove_container
from splitbrain.harness.clusters.docker.engine.images import FORWARD, ensure_images
from splitbrain.harness.clusters.docker.engine.streams import STDERR, FrameParser
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.multiplexer import Multiplexer

FORWARDER_TIMEOUT_S = 30.0
RESTART_INTERVAL_S = 0.5
MAX_ERROR_BYTES = 300
NO_LOG = {"log_config": {"type": "none"}}  # its output is the user's data, which the Engine would store or ship


class _AttachedStream(Multiplexer):
    """A multiplexer on a container's attached stream. `errors` is the end of the container's stderr."""

    def __init__(self) -> None:
        super().__init__(lambda data: None)
        self._frames = FrameParser()
        self.errors = b""
        self.heard_at = time.monotonic()

    def data_received(self, data: bytes) -> None:
        self.heard_at = time.monotonic()
        for kind, part in self._frames.feed(data):
            if kind == STDERR:
                self.errors = (self.errors + part)[-MAX_ERROR_BYTES:]
            else:
                super().data_received(part)


class Forwarder:
    """The forwarder of one run. Any thread may call its methods."""

    def __init__(self, engine: Engine, run_id: str, owner_pid: int) -> None:
        self._engine, self._run_id, self._owner_pid = engine, run_id, owner_pid
        self._is_prepared, self._preparing = False, threading.Lock()
        self._snapshots: dict[str, ContainerSnapshot] = {}
        self._lock = threading.Lock()
        self._ports: LoopbackPorts | None = None
        self._container = ""
        self._stream: _AttachedStream | None = None
        self._starting = asyncio.Lock()
        self._next_start_at = 0.0
        self._failure = ""  # why the container last failed

    def follow(self, node: str, snapshot: ContainerSnapshot) -> None:
        """Lead the node's connections to this container, or refuse them if it is down."""
        with self._lock:
            self._snapshots[node] = snapshot
            if self._ports is not None:
                self._ports.refuse(node, not snapshot.netns)

    def endpoint(self, node: str, port: int) -> tuple[str, int]:
        """Return the local address that leads to a port of a followed node."""
        return self._open_ports().endpoint(node, port)

    def accepts(self, node: str, port: int) -> bool:
        """Return whether the port accepts connections in the node's container. This blocks, and raises SplitbrainError."""
        return bool(self._ask({"do": "accepts", **self._describe_port(node, port)}))

    def read_socket_tables(self, pids: Sequence[int]) -> dict[str, list[str]]:
        """Return pid -> the TCP tables of that process on the Engine's host. This blocks, and raises SplitbrainError."""
        return dict(self._ask({"do": "tables", "pids": pids}))

    def probe_files(self, nodes: Mapping[str, Any]) -> dict[str, Mapping[str, Any]]:
        """Return node -> the result of `probe_container`, given node -> its arguments. This blocks, and raises SplitbrainError."""
        return dict(self._ask({"do": "files", "nodes": nodes}))

    def close(self) -> None:
        """Close the ports and remove the container. This may be called twice."""
        if self._ports is not None:
            self._ports.close()
        self._remove_container()

    def _open_ports(self) -> LoopbackPorts:
        with self._lock:
            if self._ports is None:
                down = [node for node, snapshot in self._snapshots.items() if not snapshot.netns]
                self._ports = LoopbackPorts(self._relay, down)
            return self._ports

    def _describe_port(self, node: str, port: int) -> dict[str, Any]:
        snapshot = self._snapshots[node]
        return {"container": [snapshot.container, snapshot.pid, snapshot.on_host], "port": port}

    def _ask(self, question: Mapping[str, Any]) -> Any:
        """Return the forwarder's answer, which arrives like a server's on a connection of its own."""
        self._prepare_image()
        ports = self._open_ports()
        ours, theirs = socket.socketpair()

        async def send() -> None:
            with contextlib.suppress(OSError), contextlib.ExitStack() as unless_sent:
                unless_sent.enter_context(theirs)
                await self._carry(theirs, question)
                unless_sent.pop_all()

        with ours, ours.makefile("rb") as answer:
            ours.settimeout(scale_limit(2 * FORWARDER_TIMEOUT_S))  # the container may have to start first
            try:
                ports.loop.call_soon_threadsafe(lambda: ports.spawn(send()))
                return json.load(answer)
            except (OSError, ValueError, RuntimeError) as error:  # RuntimeError: the loop is closed
                problem = f"the forwarder to the containers failed: {self._failure or 'it did not answer'}"
                hint = "run again; if it still fails, run `splitbrain doctor --cluster docker`"
                raise self._engine.error_class(problem, self._engine.leftovers_note, hint) from error

    def _prepare_image(self) -> None:
        """Build the container's image if it is missing, as it may be for a command that needs no fault agent. This blocks."""
        with self._preparing:
            if not self._is_prepared:
                ensure_images(self._engine, None, False, lambda line: print(line, file=sys.stderr, flush=True))
                self._is_prepared = True

    def _start_container(self) -> socket.socket:
        """Start the container, in place of an earlier one, and return its stream."""
        engine, labels = self._engine, run_labels(self._run_id, self._owner_pid, "forwarder")
        name = f"sb-{self._run_id}-forward-{secrets.token_hex(2)}"
        self._remove_container()
        with engine.translate_errors("starting its container"), contextlib.ExitStack() as on_error:
            self._container = create_helper(engine, name, ["python3", "-I", "-u", FORWARD], labels, host=NO_LOG)
            attached = on_error.enter_context(attach_stdio(engine, self._container))
            engine.api.start(self._container)
            on_error.pop_all()
        return attached

    def _remove_container(self) -> None:
        container, self._container = self._container, ""
        if container:
            with contextlib.suppress(requests.RequestException):  # without its stream it exits, and removes itself
                remove_container(self._engine, container)

    # The rest runs in the ports' thread.

    async def _relay(self, client: socket.socket, node: str, port: int) -> None:
        await self._carry(client, {"do": "connect", **self._describe_port(node, port)})

    async def _carry(self, client: socket.socket, request: Mapping[str, Any]) -> None:
        """Join a socket to a new channel. Raise OSError if the container does not run."""
        stream = await self._get_stream()
        channel = stream.open(json.dumps(request).encode())
        await asyncio.get_running_loop().connect_accepted_socket(lambda: channel, client)

    async def _get_stream(self) -> _AttachedStream:
        """Return the container's stream. A container that has ended is replaced, but not for every client."""
        async with self._starting:
            lost = self._stream
            if lost is not None and not lost.closed.is_set():
                return lost
            if time.monotonic() < self._next_start_at:
                raise ConnectionError(self._failure)
            try:
                self._stream = await self._start_stream()
                return self._stream
            except SplitbrainError as error:
                self._failure = error.seen
                raise ConnectionError(self._failure) from error
            finally:
                self._next_start_at = time.monotonic() + RESTART_INTERVAL_S
                if lost is not None:  # no client was served meanwhile, which is no outage of the system
                    self._engine.on_stall(time.monotonic() - lost.heard_at)

    async def _start_stream(self) -> _AttachedStream:
        attached = await asyncio.to_thread(self._start_container)
        transport, stream = await asyncio.get_running_loop().create_connection(_AttachedStream, sock=attached)
        stream.write = transport.write
        self._open_ports().spawn(self._keep_stream(stream, transport))
        await stream.wait_for_peer(scale_limit(FORWARDER_TIMEOUT_S))
        if not stream.heard.is_set():
            transport.abort()
            raise self._engine.error_class(" ".join(stream.errors.decode(errors="replace").split()) or "it did not start")
        return stream

    async def _keep_stream(self, stream: _AttachedStream, transport: asyncio.Transport) -> None:
        try:
            await stream.wait_for_peer()  # a slow Engine may need longer for the start than the heartbeats allow
            await stream.run()
        finally:
            stream.connection_lost(None)
            transport.abort()
