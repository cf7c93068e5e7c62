"""Watches containers for starts and exits. One thread reads the Engine's events."""

from __future__ import annotations

import contextlib
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from typing import Any

import requests
import urllib3
from docker.errors import DockerException

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts.container_settings import describe_container
from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.secrets.masking import mask_output
from splitbrain.harness.core.secrets.secret_search import register_settings
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit

RETRY_S = 0.5
CATCH_UP_LIMIT_S, POLL_INTERVAL_S = 5.0, 0.05
EVENT_FILTERS = {"type": ["container", "volume"]}
STOP_EVENT_WAIT_S = 1.0  # how long to wait for a `stop` event; an idle Engine takes a few milliseconds
DOCKER_ERRORS = (DockerException, requests.RequestException, urllib3.exceptions.HTTPError, OSError, ValueError)


class EventWatcher:
    """A thread that reads the Engine's events and calls these callbacks:

        on_start(node)                  the container started
        on_exit(node, code, expected)   it exited
        on_signal(node)                 it is getting a signal from outside the run
        on_stop(node)                   `docker stop` from outside the run stopped it
        on_down(node)                   it is down; this comes at once, before either `on_exit` or `on_stop`

    `on_addresses_freed()` is called after `on_down`.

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
        on_down: Callable[[str], None] = lambda node: None,
    ) -> None:
        self._engine, self._nodes, self._on_start, self._on_exit, self._on_stop = engine, dict(nodes), on_start, on_exit, on_stop
        self._on_signal, self._on_down = on_signal, on_down
        self.on_addresses_freed: Callable[[], None] = lambda: None
        self._signalled: set[str] = set()  # signalled from outside since the last start
        self._held_back: dict[str, threading.Timer] = {}
        self._expected: Counter[str] = Counter()  # our own kills whose exits have not been seen yet
        self._lock = threading.Lock()
        self._closing = threading.Event()
        self._stream: Any = None
        self._thread = threading.Thread(target=self._run, name="docker-events", daemon=True)
        self._since = 0.0  # on the Engine's clock
        self._handling = threading.Lock()
        self.exit_times: dict[str, list[float]] = defaultdict(list)  # by node, on the Engine's clock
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
            self.exit_times[node].append(self._since)
            with self._lock:
                expected = self._expected[node] > 0
                self._expected[node] -= expected
            self._on_down(node)
            self.on_addresses_freed()  # the Engine frees the addresses before it reports the exit
            exit_arguments = (node, int(event["Actor"]["Attributes"].get("exitCode", -1)), expected)
            if expected or node not in self._signalled:
                self._on_exit(*exit_arguments)
            else:
                # This may be a `docker stop`. Report the exit only if no `stop` event cancels the timer.
                self._held_back[node] = threading.Timer(scale_limit(STOP_EVENT_WAIT_S), self._on_exit, exit_arguments)
                self._held_back[node].start()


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
