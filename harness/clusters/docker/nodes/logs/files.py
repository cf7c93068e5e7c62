"""Adds what the servers of a copy log to files to their service.log, as it is written."""

from __future__ import annotations

import contextlib
import inspect
import json
import posixpath
import re
import socket
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.engine.container_files import open_files
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.streams import CHUNK, STDERR, FrameParser
from splitbrain.harness.clusters.docker.facts.container_settings import Inspection, read_settings
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot
from splitbrain.harness.clusters.docker.nodes.logs import probe
from splitbrain.harness.clusters.docker.nodes.logs.writer import LogWriter
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.util.deadlines import scale_limit

POLL_INTERVAL_S, SEARCH_INTERVAL_S, ANSWER_TIMEOUT_S, CLOSE_TIMEOUT_S = 0.2, 2.0, 60.0, 3.0
MAX_FETCHED_BYTES = 32 << 20  # the Engine hands out only whole files
_NAMED_FILE = re.compile(
    r"""(?<![a-z])(?:log[-_.]?(?:file|path|error|outputs?|directory)|error[-_]?log)["']?[ \t=:]+["']?([\w./][\w./-]*)"""
    r"|(?:>|\bpath:|--log[ =]| -l) *([\w./-]+\.(?:log|err|out))\b",
    re.IGNORECASE,
)
_MINUTE_AND_SECOND = re.compile(rb"\d:(\d\d):(\d\d(?:\.\d+)?)")
ZONE_STEP_S = 900  # all time zones differ by multiples of this
_NO_FILE = re.compile(r"/(dev|proc|sys)/.*|stdout|stderr|default|[./]+")


def list_named_logs(engine: Engine, inspection: Inspection) -> list[str]:
    """Return the paths at which a container's settings may put its log. Docker's exceptions propagate."""
    settings = read_settings(engine, inspection)
    lines = [*map(" ".join, settings.commands), *map("=".join, settings.variables.items())]
    lines += [line for text in settings.files.values() for line in text.splitlines() if not line.lstrip().startswith("#")]
    names = {match[1] or match[2] for line in lines for match in _NAMED_FILE.finditer(line)}
    # A relative name usually refers to the data folder.
    folders = [inspection["Config"].get("WorkingDir") or "/", *(mount["Destination"] for mount in inspection.get("Mounts") or ())]
    return sorted(
        {posixpath.normpath(posixpath.join(folder, name)) for name in names if not _NO_FILE.fullmatch(name) for folder in folders}
    )


def date_late_lines(lines: Iterable[bytes], ended_at: float, now: float, clock_ahead_s: float) -> Iterator[tuple[float, bytes]]:
    """Give times to lines that were read after an exit. They are that process's, until one's own time shows that the next wrote it."""
    at = ended_at
    for line in lines:
        if stamp := _MINUTE_AND_SECOND.search(line):
            after_end_s = (int(stamp[1]) * 60 + float(stamp[2]) - clock_ahead_s - ended_at) % ZONE_STEP_S
            if after_end_s <= min(now - ended_at, ZONE_STEP_S / 2):
                at = max(at, ended_at + after_end_s)
        yield at, line


@dataclass
class _NodeFiles:
    """What is known about one node's files."""

    named: list[str]
    positions: dict[str, probe.Position] = field(default_factory=dict)
    searched_at: float = 0.0
    finished_start: str = ""  # the last one whose lines are complete
    lock: threading.Lock = field(default_factory=threading.Lock)


class LogFiles:
    """Follows the log files of all nodes through one process in a helper container. `snapshots` is kept up to date by the caller."""

    def __init__(
        self, engine: Engine, snapshots: Mapping[str, ContainerSnapshot], writer: Callable[[str], LogWriter], warn: Callable[[str], None]
    ) -> None:
        self._engine, self._snapshots, self._writer, self._warn = engine, snapshots, writer, warn
        self._nodes: dict[str, _NodeFiles] = {}
        self._since: float | None = None
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="docker-log-files", daemon=True)
        self._socket: socket.socket | None = None

    def open(self, start_process: Callable[[Sequence[str]], socket.socket]) -> None:
        """Note where the files end now, since earlier runs may have used the copy, and follow them from there."""
        try:
            self._socket = start_process(["python3", "-I", "-S", "-c", inspect.getsource(probe)])
            self._socket.settimeout(scale_limit(ANSWER_TIMEOUT_S))
            self._poll()
            self._since = time.time() + self._engine.clock_ahead_s
        except DOCKER_ERRORS as error:
            self._warn(f"the servers' log files are not collected: {explain_error(error)}")
        else:
            self._thread.start()

    def read_rest(self, node: str, ended_at: float) -> None:
        """Add a process's last lines. The helper no longer reaches the files of a container that has ended."""
        files, snapshot = self._nodes.get(node), self._snapshots[node]
        if files is None or files.finished_start == snapshot.started:
            return
        with files.lock, contextlib.suppress(*DOCKER_ERRORS):
            # Each file delays the next start, and images have empty ones that nothing writes to.
            used = [path for path, position in files.positions.items() if position.offset or path in files.named]
            for path in used:
                for _, file in open_files(self._engine, snapshot.container, path, MAX_FETCHED_BYTES):
                    data, files.positions[path] = probe.read_new_lines(file, files.positions[path], is_final=not snapshot.pid)
                    for at, line in date_late_lines(data.splitlines(), ended_at, time.time(), self._engine.clock_ahead_s):
                        self._writer(node).write([line], at, path)
            if not snapshot.pid:
                files.finished_start = snapshot.started

    def close(self) -> None:
        """Read the last lines, and let the helper end."""
        self._closing.set()
        if self._thread.is_alive():
            self._thread.join(scale_limit(CLOSE_TIMEOUT_S))
        if self._socket is not None:
            with contextlib.closing(self._socket), contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)

    def _run(self) -> None:
        try:
            while not self._closing.wait(POLL_INTERVAL_S):
                self._poll()
            self._poll()
        except DOCKER_ERRORS as error:
            if not self._closing.is_set():
                self._warn(f"the servers' log files are no longer collected: {explain_error(error)}")

    def _poll(self) -> None:
        for node, snapshot in dict(self._snapshots).items():  # another thread may add a node
            if snapshot.pid:
                with contextlib.suppress(NotFound):  # it has just been replaced
                    self._poll_node(node, snapshot)

    def _poll_node(self, node: str, snapshot: ContainerSnapshot) -> None:
        if node not in self._nodes:
            self._nodes[node] = _NodeFiles(list_named_logs(self._engine, self._engine.api.inspect_container(snapshot.container)))
        files = self._nodes[node]
        search = self._closing.is_set() or time.monotonic() - files.searched_at > SEARCH_INTERVAL_S
        if search:
            files.searched_at = time.monotonic()
        elif not files.positions:
            return
        with files.lock:
            asked_at = time.time()
            news = self._ask([snapshot.pid, snapshot.container, probe.Request(files.named, files.positions, search, self._since)])
            for path, (text, position) in (news or {}).items():
                files.positions[path] = probe.Position(*position)
                self._writer(node).write(text.encode(probe.BYTES_AS_TEXT).splitlines(), asked_at, path)

    def _ask(self, request: object) -> Any:
        assert self._socket is not None
        self._socket.sendall(json.dumps(request).encode() + b"\n")
        frames, answer = FrameParser(), bytearray()
        while not answer.endswith(b"\n"):
            data = self._socket.recv(CHUNK)
            if not data:
                raise ConnectionError("the helper container has ended")
            answer += b"".join(part for kind, part in frames.feed(data) if kind != STDERR)
        return json.loads(answer)
