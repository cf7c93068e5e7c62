"""Runs a node's program one message at a time, and detects when it has finished handling each.

Simulated time never waits for the clock: the next message is delivered as soon as the previous one has had all its effects. On Linux, a
program has finished when its stdin pipe is empty and all its threads are sleeping, which /proc shows. A thread's current system call shows
whether it sleeps with a timeout. If so, the program may act on its own, and must be waited for in real time.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import platform
import select
import struct
import termios
import time
from collections.abc import Sequence
from pathlib import Path

from splitbrain.harness.maelstrom.explore.starter import ProgramStarter

IDLE_TIMEOUT_S, SHORT_IDLE_TIMEOUT_S = (
    2.0,
    0.01,
)  # maximum wait for idleness; the shorter one applies after a program has exceeded the longer
CHUNK = LOG_BYTES = 1 << 16
# System calls that can sleep with a timeout: number -> (index of the timeout argument, the value that means no timeout).
TIMED_SYSCALLS = {
    "x86_64": {
        7: (2, -1),
        271: (2, 0),
        23: (4, 0),
        270: (4, 0),
        232: (3, -1),
        281: (3, -1),
        441: (3, 0),
        202: (3, 0),
        35: (0, 0),
        230: (2, 0),
    },
    "aarch64": {73: (2, 0), 72: (4, 0), 22: (3, -1), 441: (3, 0), 98: (3, 0), 101: (0, 0), 115: (2, 0)},
}.get(platform.machine())


class NodeProgram:
    """The process of one node, with pipes to its stdin and stdout."""

    def __init__(self, name: str, starter: ProgramStarter, folder: Path) -> None:
        self.name, self.partial_line = name, b""
        self._log = folder / f"{name}.log"
        stdin, self._stdin_fd = os.pipe()
        self._stdout_fd, stdout = os.pipe()
        home = folder / name
        home.mkdir(exist_ok=True)
        try:
            with self._log.open("wb") as log:
                self.process = starter.start(home, stdin, stdout, log.fileno())
        finally:
            os.close(stdin)
            os.close(stdout)
        os.set_blocking(self._stdin_fd, False)
        os.set_blocking(self._stdout_fd, False)
        self.ended = False
        self._starter = starter
        self._pids = [self.process.pid]

    def deliver(self, line: bytes) -> list[bytes]:
        """Write one line to the program, and return the lines that it writes until it is idle."""
        data, output_lines = line + b"\n", list[bytes]()
        while data and not self.ended:
            try:
                data = data[os.write(self._stdin_fd, data) :]
            except BlockingIOError:
                # The stdin pipe is full. Drain stdout, or both sides could block on each other.
                output_lines += self.read()
                os.sched_yield()
            except OSError:
                self.ended = True
        return output_lines + self.wait_until_idle()

    def wait_until_idle(self) -> list[bytes]:
        """Wait until the program is idle, and return the lines that it wrote."""
        output_lines, deadline = list[bytes](), time.monotonic() + (SHORT_IDLE_TIMEOUT_S if self._starter.never_idle else IDLE_TIMEOUT_S)
        while not self.ended:
            # Test for sleep before reading: then an empty read shows that no output is still to come.
            asleep = self._is_idle()
            lines = self.read()
            output_lines += lines
            if asleep and not lines:
                break
            if time.monotonic() > deadline:
                self._starter.never_idle = True
                break
            os.sched_yield()
        return output_lines

    def read(self) -> list[bytes]:
        """Return the complete lines that are available, without blocking."""
        try:
            data = os.read(self._stdout_fd, CHUNK)
        except BlockingIOError:
            return []
        self.ended = not data
        *lines, self.partial_line = (self.partial_line + data).split(b"\n")
        return lines

    def _is_idle(self) -> bool:
        """Return whether the program has read all its input and all its threads are sleeping."""
        # FIONREAD gives the number of bytes that are still in the pipe.
        unread_bytes = fcntl.ioctl(self._stdin_fd, termios.FIONREAD, b"\0\0\0\0")
        if struct.unpack("i", unread_bytes)[0]:
            return False
        try:
            return all(_read_thread_state(pid, thread) == b"S" for pid in self._pids for thread in os.listdir(f"/proc/{pid}/task"))
        except OSError:  # a thread or the program has just ended
            return self.process.poll() is not None

    def find_descendants(self) -> None:
        """Record the program's descendants, whose threads count too: it may be a wrapper script around the real node."""
        pids, pending = [self.process.pid], [self.process.pid]
        while pending:
            pid = pending.pop()
            with contextlib.suppress(OSError):
                children = [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]
                pids += children
                pending += children
        self._pids = pids

    def may_wake(self) -> bool:
        """Return whether the program may act without input, because it never idles or a thread sleeps with a timeout."""
        if TIMED_SYSCALLS is None or self._starter.never_idle:
            return True
        try:
            return any(_has_timed_wait(pid, thread) for pid in self._pids for thread in os.listdir(f"/proc/{pid}/task"))
        except OSError:
            return False

    def read_log_tail(self) -> str:
        """Return the last three lines of the program's stderr."""
        return " | ".join(self.read_log().splitlines()[-3:])

    def read_log(self) -> str:
        """Return the program's stderr, or its last LOG_BYTES bytes."""
        try:
            return self._log.read_bytes()[-LOG_BYTES:].decode(errors="replace")
        except OSError:
            return ""

    def kill(self) -> None:
        """Kill the program's process group and close its pipes."""
        with contextlib.suppress(OSError):
            os.killpg(self.process.pid, 9)
        os.close(self._stdin_fd)
        os.close(self._stdout_fd)
        self.process.wait()


def wait_for_any(programs: Sequence[NodeProgram], limit_s: float) -> bool:
    """Wait in real time until a program writes something. Return False on timeout."""
    alive = [program._stdout_fd for program in programs if not program.ended]
    return bool(alive) and bool(select.select(alive, [], [], max(0.0, limit_s))[0])


def _read_thread_state(pid: int, thread: str) -> bytes:
    with open(f"/proc/{pid}/task/{thread}/stat", "rb") as file:
        text = file.read(256)
    # The state letter follows the program's name, which is in parentheses and may itself contain some.
    state_offset = text.rindex(b") ") + 2
    return text[state_offset : state_offset + 1]


def _has_timed_wait(pid: int, thread: str) -> bool:
    """Return whether the thread is blocked in a system call that has a timeout."""
    assert TIMED_SYSCALLS is not None
    with open(f"/proc/{pid}/task/{thread}/syscall", "rb") as file:
        fields = file.read().split()
    # The file holds the system call's number and then its arguments in hex, or the word "running".
    timeout_argument = TIMED_SYSCALLS.get(int(fields[0])) if fields[0].lstrip(b"-").isdigit() else None
    if timeout_argument is None:
        return False
    timeout_index, no_timeout = timeout_argument
    value = int(fields[1 + timeout_index], 16)
    # A timeout is either a C int, where -1 means none and only the low 32 bits count, or a pointer, where NULL means none.
    return (value & 0xFFFFFFFF) != (no_timeout & 0xFFFFFFFF) if no_timeout else value != 0
