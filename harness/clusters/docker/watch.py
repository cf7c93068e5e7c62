"""Watches containers for starts and exits, and records their services' output line by line.

An unexpected exit is a finding, and the last output, with the controller's arrival times, is what users read first. One thread reads the
Engine's events. Each node's output has its own thread, which attaches before the container starts so that no line is missed.
"""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import requests
import urllib3
from docker.errors import DockerException

from splitbrain.harness.clusters.docker.container_settings import describe_container
from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.clusters.docker.helper import FrameParser, attach_stdio
from splitbrain.harness.core.masking import mask_output
from splitbrain.harness.core.secret_search import register_settings
from splitbrain.harness.core.util.colours import strip_colours
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit

RETRY_S = 0.5
CATCH_UP_LIMIT_S, POLL_INTERVAL_S = 5.0, 0.05
EVENT_FILTERS = {"type": ["container", "volume"]}
CHUNK = 1 << 16
MAX_EARLIER_LINES = 10_000
STOP_EVENT_WAIT_S = 1.0  # how long to wait for a `stop` event; an idle Engine takes a few milliseconds
DOCKER_ERRORS = (DockerException, requests.RequestException, urllib3.exceptions.HTTPError, OSError, ValueError)


class EventWatcher:
    """A thread that reads the Engine's events and calls these callbacks:

        on_start(node)                  the container started
        on_exit(node, code, expected)   it exited
        on_signal(node)                 it is getting a signal from outside the run
        on_stop(node)                   `docker stop` from outside the run stopped it

    The Engine reports a stop only after the exit, so an exit that follows an outside signal is held back for a moment.
    """

    def __init__(
        self,
        engine: Engine,
        nodes: Mapping[str, str],
        on_start: Callable[[str], None],
        on_exit: Callable[[str, int, bool], None],
        on_stop: Callable[[str], None] = lambda node: None,
        on_signal: Callable[[str], None] = lambda node: None,
    ) -> None:
        self._engine, self._nodes, self._on_start, self._on_exit, self._on_stop = engine, dict(nodes), on_start, on_exit, on_stop
        self._on_signal = on_signal
        self._signalled: set[str] = set()  # signalled from outside since the last start
        self._held_back: dict[str, threading.Timer] = {}
        self._expected: Counter[str] = Counter()  # our own kills whose exits have not been seen yet
        self._lock = threading.Lock()
        self._closing = threading.Event()
        self._stream: Any = None
        self._thread = threading.Thread(target=self._run, name="docker-events", daemon=True)
        self._since = 0.0  # on the Engine's clock
        self._handling = threading.Lock()
        self.volume_removals: Counter[str] = Counter()  # a volume's name does not show that it was made anew

    def start(self) -> None:
        """Start watching."""
        with self._engine.translate_errors("reading the Engine's clock"):
            self._since = self._engine.read_clock()
        self._thread.start()

    def add(self, container: str, node: str) -> None:
        """Watch one more container."""
        self._nodes[container] = node

    def catch_up(self) -> None:
        """Wait until the callbacks have been called for all that has happened so far."""
        deadline = Deadline(CATCH_UP_LIMIT_S)
        with self._engine.translate_errors("reading the Engine's events"):
            now = self._engine.read_clock()
            while deadline.left() and self._has_unread_events(now):
                time.sleep(POLL_INTERVAL_S)
        with self._handling:
            delayed_exits = list(self._held_back.values())
        for delayed_exit in delayed_exits:
            delayed_exit.join()

    def _has_unread_events(self, until: float) -> bool:
        since = self._since
        if since >= until:
            return False
        return bool(list(self._engine.api.events(since=f"{since:.9f}", until=f"{until:.9f}", filters=EVENT_FILTERS, decode=True)))

    def expect_exit(self, node: str, count: int = 1) -> None:
        """Add to the number of exits that are expected of the node; -1 withdraws one."""
        with self._lock:
            # The exit may already have used up what is withdrawn. Below zero, the run's next kill would count as a crash.
            self._expected[node] = max(0, self._expected[node] + count)

    def close(self) -> None:
        """Stop watching."""
        self._closing.set()
        with contextlib.suppress(*DOCKER_ERRORS, AttributeError):
            if self._stream is not None:
                self._stream.close()

    def _run(self) -> None:
        while not self._closing.is_set():
            try:
                self._stream = self._engine.api.events(since=f"{self._since:.9f}", filters=EVENT_FILTERS, decode=True)
                for event in self._stream:
                    if self._closing.is_set():
                        return
                    with self._handling:
                        self._handle_event(event)
            except DOCKER_ERRORS:
                pass
            self._closing.wait(RETRY_S)  # the stream ended: the Engine restarts or is gone, which its next call reports

    def _handle_event(self, event: Mapping[str, Any]) -> None:
        node = self._nodes.get(event.get("Actor", {}).get("Attributes", {}).get("name", ""))
        # If the stream breaks, it is resumed just after this event.
        self._since = event.get("timeNano", 0) / 1e9 + 1e-6
        if event.get("Type") == "volume" and event["Action"] == "destroy":
            self.volume_removals[event["Actor"]["ID"]] += 1
        if node is None or event.get("Type") == "volume":
            return
        if event["Action"] == "start":
            self._signalled.discard(node)
            self._on_start(node)
        elif event["Action"] == "kill":
            with self._lock:
                external = self._expected[node] <= 0
            if external:
                self._signalled.add(node)
                self._on_signal(node)
        elif event["Action"] == "stop":
            if (delayed_exit := self._held_back.pop(node, None)) is not None:
                delayed_exit.cancel()
                self._on_stop(node)
        elif event["Action"] == "die":
            with self._lock:
                expected = self._expected[node] > 0
                self._expected[node] -= expected
            exit_arguments = (node, int(event["Actor"]["Attributes"].get("exitCode", -1)), expected)
            if expected or node not in self._signalled:
                self._on_exit(*exit_arguments)
            else:
                # This may be a `docker stop`. Report the exit only if no `stop` event cancels the timer.
                self._held_back[node] = threading.Timer(scale_limit(STOP_EVENT_WAIT_S), self._on_exit, exit_arguments)
                self._held_back[node].start()


class ServiceLog:
    """Writes one node's output to logs/<node>/service.log, with secrets masked."""

    def __init__(self, engine: Engine, path: Path) -> None:
        self._engine, self._path = engine, path
        self._lock = threading.Lock()
        self._socket: socket.socket | None = None
        self._thread: threading.Thread | None = None
        self._container = ""  # the id of the one that was followed last
        self.last: deque[str] = deque(maxlen=5)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()

    def follow(self, container: str, terminal: bool = False, is_new: bool = False) -> None:
        """Record the container's output until it exits; call this once for each start. Docker's exceptions propagate.

        The earlier output is recorded too if the container `is_new`, or has taken the place of the last one.
        """
        with self._lock:
            if self._container not in ("", container):
                is_new = True
                self.close()
                self.last.clear()
            elif self._thread is not None and self._thread.is_alive():
                return
            inspection = self._engine.api.inspect_container(container)
            register_settings([describe_container(inspection)])
            self._socket = attach_stdio(self._engine, container, stdin=False)
            if is_new:  # after attaching, since a repeated line is better than a missing one
                self._copy_earlier_output(container)
            self._container = container
            self._thread = threading.Thread(target=self._copy_output, args=(self._socket, terminal), name="docker-log", daemon=True)
            self._thread.start()

    def wait_for_end(self, limit_s: float) -> None:
        """Wait until the last output of an exited container has been written."""
        if self._thread is not None:
            self._thread.join(limit_s)

    def close(self) -> None:
        """Stop recording."""
        if self._socket is not None:
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
        self.wait_for_end(1.0)

    def _copy_earlier_output(self, container: str) -> None:
        with contextlib.suppress(*DOCKER_ERRORS), open(self._path, "ab") as file:  # its log driver may keep none
            self._write(file, _timestamp(), self._engine.api.logs(container, tail=MAX_EARLIER_LINES).splitlines())

    def _copy_output(self, stream: socket.socket, terminal: bool) -> None:
        frames, partial_lines = FrameParser(terminal), {1: b"", 2: b""}
        with open(self._path, "ab", buffering=0) as file, contextlib.suppress(OSError):
            while data := stream.recv(CHUNK):
                stamp = _timestamp()
                for kind, part in frames.feed(data):
                    *lines, partial_lines[kind] = (partial_lines.get(kind, b"") + part).split(b"\n")
                    self._write(file, stamp, lines)
            self._write(file, _timestamp(), [rest for rest in partial_lines.values() if rest])
        stream.close()

    def _write(self, file: Any, stamp: str, lines: list[bytes]) -> None:
        for line in lines:
            text = line.rstrip(b"\r").decode(errors="replace")
            text = mask_output(text)
            self.last.append(text)
            file.write(f"{stamp}{text}\n".encode())


def read_last_line(engine: Engine, inspection: Mapping[str, Any]) -> str:
    """Return a container's last line of output with secrets masked, or "" if its log driver keeps none.

    The container is given by its `docker inspect` output.
    """
    try:
        text: str = engine.api.logs(inspection["Id"], tail=5).decode(errors="replace")
    except DOCKER_ERRORS:
        return ""
    register_settings([describe_container(inspection)])
    return strip_colours(mask_output(text)).strip().rpartition("\n")[2][:300]


def _timestamp() -> str:
    """Return the controller's time (UTC) in the format that the logs of all clusters use."""
    now = time.time()
    return time.strftime("%H:%M:%S", time.gmtime(now)) + f".{int(now * 1e3) % 1000:03d} "
