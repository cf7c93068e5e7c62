"""Line-based access to a node process's stdin and stdout that never blocks the event loop.

A node may read slowly or not at all, or write faster than anyone can read. Neither may stall other nodes or exhaust memory. Unread input is
buffered up to a limit, after which it is dropped and reported. The pipes come from `launch.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
from collections import deque
from collections.abc import Callable

from splitbrain.harness.core.util.formatting import escape_line, format_count, shorten

READ_BYTES, PIPE_BYTES = 1 << 18, 1 << 20
MAX_LINE_BYTES = 1 << 24  # bytes of one line
MAX_BACKLOG_BYTES = 1 << 26  # bytes that a node has not read
MAX_SHOWN_CHARS = 200
NEWLINE_HINT = "end each message with a newline, and then flush stdout"


def describe_partial_line(output: bytes) -> str:
    """Describe what a node wrote after its last newline, to be appended to a sentence about its silence. Return "" if that is nothing."""
    if not output.strip():
        return ""
    shown = shorten(escape_line(output.decode(errors="replace")), MAX_SHOWN_CHARS)
    return f", but wrote {format_count(len(output), 'byte')} to stdout without a newline: {shown}"


class Pipes:
    """The stdin and stdout of one node process. `on_lines` is called with complete lines."""

    def __init__(self, pid: int, stdin: int, stdout: int, on_lines: Callable[[list[bytes]], None]) -> None:
        self.pid, self._stdin, self._stdout, self._on_lines = pid, stdin, stdout, on_lines
        self.partial_line = b""
        self._backlog: deque[bytes] = deque()
        self.waiting_bytes = 0
        self.open = True
        self._loop = asyncio.get_running_loop()
        for fd in (stdin, stdout):
            os.set_blocking(fd, False)
            with contextlib.suppress(OSError):
                fcntl.fcntl(fd, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        self._loop.add_reader(stdout, self._read)

    def write(self, line: bytes) -> bool:
        """Write a line, which must end with a newline. Return False if it was dropped because the node's backlog is full."""
        if not self.open:
            return True
        # Write directly unless earlier lines are waiting, which must go first.
        if not self._backlog:
            try:
                written = os.write(self._stdin, line)
            except BlockingIOError:
                written = 0
            except OSError:  # it has ended, or closed its stdin
                return True
            if written == len(line):
                return True
            line = line[written:]
            self._loop.add_writer(self._stdin, self._flush)
        if self.waiting_bytes > MAX_BACKLOG_BYTES:
            return False
        self._backlog.append(line)
        self.waiting_bytes += len(line)
        return True

    def _flush(self) -> None:
        while self._backlog:
            line = self._backlog[0]
            try:
                written = os.write(self._stdin, line)
            except BlockingIOError:
                return
            except OSError:
                self._backlog.clear()
                self.waiting_bytes = 0
                break
            self.waiting_bytes -= written
            if written < len(line):
                self._backlog[0] = line[written:]
                return
            self._backlog.popleft()
        self._loop.remove_writer(self._stdin)

    def _read(self) -> None:
        try:
            data = os.read(self._stdout, READ_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            if self.partial_line:
                self._on_lines([self.partial_line])
            self.close()
            return
        # The last piece is an incomplete line, which is kept for the next read.
        *lines, self.partial_line = (
            (self.partial_line + data).split(b"\n") if self.partial_line or not data.endswith(b"\n") else (*data[:-1].split(b"\n"), b"")
        )
        if len(self.partial_line) > MAX_LINE_BYTES:
            lines, self.partial_line = [*lines, self.partial_line], b""
        if lines:
            self._on_lines(lines)

    def pause(self, paused: bool) -> None:
        """Stop or continue reading the node's output; it blocks when its pipe is full."""
        if self.open and paused:
            self._loop.remove_reader(self._stdout)
        elif self.open:
            self._loop.add_reader(self._stdout, self._read)

    def close(self) -> None:
        """Close both pipes. A second call does nothing."""
        if not self.open:
            return
        self.open = False
        self._loop.remove_reader(self._stdout)
        self._loop.remove_writer(self._stdin)
        os.close(self._stdin)
        os.close(self._stdout)
