"""Follows one container's output.

An attachment gets only what comes after it. That suits a container that only the run starts. Under a restart policy, a process may be
gone before anybody could attach, so the output of existing containers is read from the Engine's log if there is one.
"""

from __future__ import annotations

import contextlib
import math
import socket
import threading
import time
from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Any

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import attach_stdio
from splitbrain.harness.clusters.docker.engine.streams import CHUNK, FrameParser
from splitbrain.harness.clusters.docker.nodes.logs.writer import LogWriter
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS

MAX_EARLIER_LINES = 10_000  # without a limit, the Engine would read a log of any size from its beginning
CLOSE_TIMEOUT_S = 1.0


class AttachedStream:
    """Copies the output as it arrives."""

    def __init__(self, engine: Engine, container: str, terminal: bool, writer: LogWriter) -> None:
        self._engine, self._container, self._terminal, self._writer = engine, container, terminal, writer
        self._socket: socket.socket | None = None
        self._thread: threading.Thread | None = None

    def follow(self) -> None:
        """Copy until the container's next exit. Docker's exceptions propagate."""
        if self._thread is None or not self._thread.is_alive():
            self._socket = attach_stdio(self._engine, self._container, stdin=False)
            self._thread = threading.Thread(target=self._copy, args=(self._socket,), name="docker-log", daemon=True)
            self._thread.start()

    def wait_for_end(self, limit_s: float, ended_at: float = math.inf) -> float:
        """Wait until the output of an exited container has been written. Return a time that none of its lines is after."""
        if self._thread is not None:
            self._thread.join(limit_s)
        return time.time()

    def close(self) -> None:
        """Stop copying."""
        if self._socket is not None:
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
        self.wait_for_end(CLOSE_TIMEOUT_S)

    def _copy(self, stream: socket.socket) -> None:
        frames, partial_lines = FrameParser(self._terminal), {1: b"", 2: b""}
        with contextlib.closing(stream), contextlib.suppress(OSError):
            while data := stream.recv(CHUNK):
                for kind, part in frames.feed(data):
                    *lines, partial_lines[kind] = (partial_lines.get(kind, b"") + part).split(b"\n")
                    self._writer.write(lines, time.time())
        self._writer.write(filter(None, partial_lines.values()), time.time())


class LoggedStream:
    """Copies the lines of the Engine's log that are later than `since`, each once. Times are on our clock."""

    def __init__(self, engine: Engine, container: str, terminal: bool, writer: LogWriter, since: float) -> None:
        self._engine, self._container, self._terminal, self._writer = engine, container, terminal, writer
        self._copied_until = since
        self._changed = threading.Condition()
        self._is_due = self._is_copying = self._is_closed = False
        self._stream: Any = None

    def follow(self) -> None:
        """Copy what is missing, and go on until the container's next exit."""
        with self._changed:
            self._is_due = True
            if not self._is_copying:
                self._is_copying = True
                threading.Thread(target=self._run, name="docker-log", daemon=True).start()

    def wait_for_end(self, limit_s: float, ended_at: float = math.inf) -> float:
        """Wait until the output of a process that ended at this time has been written, and return that time."""
        if ended_at < math.inf:
            self.follow()  # a stream may end before its last lines
        with self._changed:
            self._changed.wait_for(lambda: not self._is_copying or self._copied_until > ended_at, limit_s)
        return ended_at

    def close(self) -> None:
        """Stop copying."""
        self._is_closed = True
        self._cancel_stream()
        self.wait_for_end(CLOSE_TIMEOUT_S)

    def copy(self, follow: bool) -> None:
        """Copy what is missing in this thread. With `follow`, go on while the container runs."""
        since = self._copied_until
        with contextlib.suppress(*DOCKER_ERRORS):  # it was removed, or the Engine is gone, which its next call reports
            ahead_s = self._engine.clock_ahead_s
            start = max(1, int(since + ahead_s))
            self._stream = self._engine.api.logs(
                self._container, stream=True, follow=follow, timestamps=True, since=start, tail=MAX_EARLIER_LINES
            )
            if self._is_closed:
                self._cancel_stream()
            for stamp, line in _join_parts(_split_lines(self._stream) if self._terminal else self._stream):
                at = datetime.fromisoformat(stamp.decode()).timestamp() - ahead_s
                if at > since:
                    self._write(line, at)

    def _write(self, line: bytes, at: float) -> None:
        self._writer.write([line], at)
        with self._changed:
            self._copied_until = max(self._copied_until, at)
            self._changed.notify_all()

    def _run(self) -> None:
        while True:
            with self._changed:
                if self._is_closed or not self._is_due:
                    self._is_copying = False
                    self._changed.notify_all()
                    return
                self._is_due = False
            self.copy(follow=True)

    def _cancel_stream(self) -> None:
        with contextlib.suppress(*DOCKER_ERRORS, AttributeError):  # there is none, or it has just ended
            self._stream.close()


def _split_lines(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the lines of a terminal's log, which the SDK delivers byte by byte."""
    line = bytearray()
    for chunk in chunks:
        line += chunk
        if chunk.endswith(b"\n"):
            yield bytes(line)
            line.clear()
    if line:
        yield bytes(line)


def _join_parts(messages: Iterable[bytes]) -> Iterator[tuple[bytes, bytes]]:
    """Yield each line's time stamp and text. The Engine cuts a long line into messages with the same stamp, perhaps within a secret."""
    last_stamp = b""
    parts: list[bytes] = []
    for message in messages:
        stamp = message.partition(b" ")[0]
        if parts and stamp != last_stamp:  # a process ended in the middle of a line
            yield last_stamp, b"".join(parts)
            parts.clear()
        last_stamp = stamp
        parts.append(message.replace(stamp + b" ", b"").removesuffix(b"\n"))
        if message.endswith(b"\n"):
            yield stamp, b"".join(parts)
            parts.clear()
    if parts:
        yield last_stamp, b"".join(parts)
