"""One node's log, through all starts of its container and of those that replace it."""

from __future__ import annotations

import threading
import time
from pathlib import Path

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts.container_settings import describe_container
from splitbrain.harness.clusters.docker.nodes.logs.output import AttachedStream, LoggedStream
from splitbrain.harness.clusters.docker.nodes.logs.writer import LogWriter
from splitbrain.harness.core.secrets.secret_search import register_settings

READABLE_DRIVERS = ("json-file", "local")
LAST_LINES = 5
EARLY_OUTPUT_S = 5.0  # the Engine notes the time of a start only after the process has begun


class ServiceLog:
    """Writes one node's output to logs/<node>/service.log. `is_attached` means that others may start its container too."""

    def __init__(self, engine: Engine, path: Path, is_attached: bool = False) -> None:
        self._engine, self._is_attached = engine, is_attached
        self.writer = LogWriter(path)
        self._opened_at = time.time()
        self._lock = threading.Lock()
        self._stream: AttachedStream | LoggedStream | None = None
        self._container = ""  # the id of the one that was followed last

    def follow(self, container: str, terminal: bool = False, is_new: bool = False) -> None:
        """Record the container's output until it exits; call this for each start. Docker's exceptions propagate.

        What it printed before this log was opened is recorded only if the container `is_new`.
        """
        with self._lock:
            if self._stream is None or container != self._container:
                self.close()
                self._stream = self._open_stream(container, terminal, is_new or bool(self._container))
                self._container = container
            self._stream.follow()

    def _open_stream(self, container: str, terminal: bool, is_new: bool) -> AttachedStream | LoggedStream:
        inspection = self._engine.api.inspect_container(container)
        register_settings([describe_container(inspection)])
        since = self._opened_at
        if is_new:  # to the run; its earlier starts may be days old
            since = min(since, self._engine.to_local_time(inspection["State"]["StartedAt"]) - EARLY_OUTPUT_S)
        logged = LoggedStream(self._engine, container, terminal, self.writer, since)
        if self._is_attached and inspection["HostConfig"]["LogConfig"]["Type"] in READABLE_DRIVERS:
            return logged
        attached = AttachedStream(self._engine, container, terminal, self.writer)
        attached.follow()
        if is_new:  # after attaching, since a repeated line is better than a missing one
            logged.copy(follow=False)
        return attached

    def wait_for_end(self, limit_s: float) -> None:
        """Wait until the last output of an exited container has been written."""
        if self._stream is not None:
            self._stream.wait_for_end(limit_s)

    def read_last_lines(self, after: float, ended_at: float, limit_s: float) -> list[str]:
        """Wait for the last lines of the process that lived between these times, and return them. The next may be running already."""
        until = self._stream.wait_for_end(limit_s, ended_at) if self._stream is not None else ended_at
        return self.writer.list_lines(after, until)[-LAST_LINES:]

    def close(self) -> None:
        """Stop recording."""
        if self._stream is not None:
            self._stream.close()
