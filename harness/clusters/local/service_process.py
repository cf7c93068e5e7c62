"""Runs a node's service as a child process: starts and watches it, kills it with all its children, and logs its output line by line.

The local cluster has no service manager, and must tell expected exits from unexpected ones, which are findings. An exit is detected by a
pidfd, or else by a waiting thread. A node's other processes are found in /proc: those in its network namespace, or without one, its
descendants and the members of its session.
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import fcntl
import os
import signal
import subprocess
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import IO

from splitbrain.harness.clusters.local.sandbox import CLONE_NEWNET, call_libc, die_with_parent, libc
from splitbrain.harness.core.secrets.masking import mask_bytes
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER
from splitbrain.harness.core.util.procfs import descendants, read_command, read_processes, read_stat

KILL_LIMIT_S = 10.0
STOP_POLL_INTERVAL_S = 0.01
LAST_LINES = 3
SYS_PIDFD_OPEN = 434  # the same on x86-64 and arm64
PR_SET_PTRACER = 0x59616D61
PIPE_BYTES = 1 << 20  # so that a short pause of the event loop does not block a logging node


class ServiceProcess:
    """One start of one node's service. `on_exit(code)` is called once, with a negative number for a signal."""

    def __init__(
        self, argv: Sequence[str], env: Mapping[str, str], cwd: str, netns: str, log: Path, on_exit: Callable[[int], None]
    ) -> None:
        parent = os.getpid()

        def prepare_child() -> None:
            die_with_parent(parent)
            if netns:
                enter_netns(netns)
            else:
                # Outside the sandbox the agent has no capabilities, and Yama may let it trace only its descendants. Naming the harness
                # admits the harness's descendants and nobody else. Without Yama this fails, and is not needed.
                libc.prctl(PR_SET_PTRACER, ctypes.c_ulong(parent), 0, 0, 0)

        self.netns, self.on_exit = netns, on_exit
        self.expected = False  # whether the harness caused the exit
        self._known: dict[int, int] = {}  # pid -> start time, for the node's processes that were seen and have not finished exiting
        self._grace_deadline = 0.0  # until when a stop waits
        self._is_gone = False  # whether all its processes were killed, after which its pid may mean another process
        self.process = subprocess.Popen(
            list(argv),
            env={**os.environ, **env},
            cwd=cwd,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            preexec_fn=prepare_child,
        )
        self.pid = self.process.pid
        assert self.process.stdout is not None
        self._log = LineLog(log, self.process.stdout)
        self._exit_fd = open_exit_fd(self.pid)
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._exit_fd, self._handle_exit)
        self.exited = asyncio.Event()

    @property
    def exit_code(self) -> int | None:
        """The exit code, or None while the service runs."""
        return self.process.poll()

    def _handle_exit(self) -> None:
        self._loop.remove_reader(self._exit_fd)
        os.close(self._exit_fd)
        code = self.process.wait()
        self._log.drain()
        self.exited.set()
        self.on_exit(code)

    def expect_exit(self) -> None:
        """Mark the coming exit as expected, unless the service has already exited without the event loop noticing."""
        if self.exit_code is None:
            self.expected = True

    async def kill(self) -> None:
        """Send SIGKILL to the node's processes until none is left. Raise TimeoutError if one does not die."""
        self.expect_exit()
        limit_s = scale_limit(KILL_LIMIT_S)
        deadline = time.monotonic() + limit_s
        # Search again after each round, since a process may have forked before the signal arrived.
        while pids := self._find_processes():
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            if time.monotonic() > deadline:
                raise TimeoutError(f"processes {pids} could not be killed")
            await asyncio.sleep(0.002)
        self._is_gone = True
        await asyncio.wait_for(self.exited.wait(), limit_s)

    async def stop(self, limit_s: float) -> bool:
        """Send SIGTERM to the service, then to the processes that it leaves. Return True if all exit within `limit_s`; kill the rest."""
        self.expect_exit()
        if self.exit_code is not None:
            return True
        self._grace_deadline = time.monotonic() + limit_s
        signalled: set[int] = set()
        while (pids := self._find_processes()) and time.monotonic() < self._grace_deadline:
            # A start script may exit without passing the signal on to its server. A parent that lives stops its children itself.
            for pid in {self.pid} if self.exit_code is None else set(pids) - descendants(pids):
                if pid not in signalled:
                    signalled.add(pid)
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGTERM)
            await asyncio.sleep(STOP_POLL_INTERVAL_S)
        await self.kill()
        return not pids

    def end_grace_period(self) -> None:
        """Make a stop that is in progress kill the service now."""
        self._grace_deadline = 0.0

    def _find_processes(self) -> list[int]:
        """Return the node's processes. One that was seen before counts until it has exited, even as an orphan or without a namespace."""
        is_running = self.exit_code is None
        if self.netns:
            found = node_processes(self.pid, self.netns)
        elif self._is_gone or (not is_running and read_stat(self.pid) is not None):
            found = []  # its pid may have been reused
        else:
            found = _find_session(self.pid)
        self._known.update({pid: stat.started for pid in found if (stat := read_stat(pid)) is not None})
        self._known = {pid: started for pid, started in self._known.items() if _has_threads(pid, started)}
        return sorted({*self._known, self.pid} if is_running else self._known)

    @property
    def last_output(self) -> str:
        """The last lines of output, formatted to be appended to a message, or "" if there are none."""
        lines = [escape_line(line.decode(errors="replace")) for line in self._log.last if line.strip()]
        return f"; {LAST_OUTPUT_MARKER}{' | '.join(lines)}" if lines else ""

    def close(self) -> None:
        """Stop reading output at the end of the run."""
        self._log.close()


def open_exit_fd(pid: int) -> int:
    """Return a file descriptor that becomes readable when this child has exited.

    Python builds with old Linux headers (conda-forge's) lack os.pidfd_open, and Linux before 5.3 and some sandboxes lack the system call.
    """
    pidfd = int(libc.syscall(SYS_PIDFD_OPEN, pid, 0))
    if pidfd >= 0:
        return pidfd
    reading, writing = os.pipe()

    def wait() -> None:
        with contextlib.suppress(ChildProcessError):  # it was reaped already
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        os.close(writing)

    threading.Thread(target=wait, daemon=True).start()
    return reading


def enter_netns(netns: str) -> None:
    """Move this process into a network namespace given by path."""
    fd = os.open(netns, os.O_RDONLY)
    call_libc("setns", fd, CLONE_NEWNET)
    os.close(fd)


def node_processes(pid: int, netns: str) -> list[int]:
    """Return a node's live processes: those in its network namespace, or without one, the descendants of its service."""
    processes = {each: stat for each, stat in read_processes().items() if stat.is_alive}
    if netns:
        inode = os.stat(netns).st_ino
        return [each for each in processes if _namespace(each) == inode and not _is_agent(each)]
    return sorted(descendants([pid], processes))


def _find_session(leader: int) -> list[int]:
    """Return the members of a session, which orphans remain, and their descendants."""
    processes, members = read_processes(), set()
    for pid in processes:
        with contextlib.suppress(OSError):
            if os.getsid(pid) == leader:
                members.add(pid)
    return sorted(members | descendants(members, processes))


def _has_threads(pid: int, started: int) -> bool:
    """Return True if a thread of this process is left. The main one may be a zombie while another still holds its locks and ports."""
    stat = read_stat(pid)
    if stat is None or stat.started != started:
        return False
    try:
        return stat.is_alive or len(os.listdir(f"/proc/{pid}/task")) > 1
    except OSError:
        return False


def _is_agent(pid: int) -> bool:
    """Return whether this is a fault agent, which enters a node's network namespace for moments to send probes."""
    try:
        return any(word.endswith("/nemeses/agent") for word in read_command(pid))
    except OSError:
        return False


def _namespace(pid: int) -> int:
    try:
        return os.stat(f"/proc/{pid}/ns/net").st_ino
    except OSError:
        return 0


class LineLog:
    """Copies a pipe into a file, with the controller's arrival time (UTC) before each line."""

    def __init__(self, path: Path, pipe: IO[bytes]) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        self._file, self._pipe, self._rest = path.open("ab", buffering=0), pipe, b""
        self.last: deque[bytes] = deque(maxlen=LAST_LINES)
        self._loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):
            fcntl.fcntl(pipe.fileno(), fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        os.set_blocking(pipe.fileno(), False)
        self._loop.add_reader(pipe.fileno(), self._read)

    def _read(self) -> bool:
        """Read and log what is available. Return False if there was nothing."""
        try:
            data = os.read(self._pipe.fileno(), 1 << 16)
        except BlockingIOError:
            return False
        except OSError:
            data = b""
        if not data:
            self.close()
            return False
        *lines, self._rest = (self._rest + data).split(b"\n")
        self._write(lines)
        return True

    def drain(self) -> None:
        """Log what the process wrote before it exited."""
        while not self._file.closed and self._read():
            pass

    def _write(self, lines: Sequence[bytes]) -> None:
        lines = [mask_bytes(line) for line in lines]
        self.last.extend(lines)
        now = time.time()
        stamp = time.strftime("%H:%M:%S", time.gmtime(now)) + f".{int(now * 1e3) % 1000:03d} "
        with contextlib.suppress(OSError):  # full disk: writing the history fails too, and ends the run
            self._file.write(b"".join(stamp.encode() + line + b"\n" for line in lines))

    def close(self) -> None:
        """Store pending output, and stop reading. A second call does nothing."""
        if self._file.closed:
            return
        self._loop.remove_reader(self._pipe.fileno())
        if self._rest:
            self._write([self._rest])
        self._pipe.close()
        self._file.close()
