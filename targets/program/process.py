"""The process of a client program: exchanging lines with it, and stopping it together with everything that it started.

A program may hang, flood its output, or be a script whose children keep running. None of that may outlive the run, even if the harness is
killed. So each program gets its own process group, with a watchdog shell that kills the group when a pipe held only by the harness (the
lifeline) closes.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import selectors
import signal
import subprocess
import time
from collections.abc import Callable
from typing import IO

from splitbrain.harness.clusters.clients.connect_gate import ConnectGate, Route
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER
from splitbrain.targets.program.launch import PLAIN_LAUNCH, Launch

MAX_ANSWER_BYTES, MAX_QUOTED_CHARS = 1 << 26, 300  # for an answer line; for program output that is quoted in a message
MAX_FIRST_LINE_BYTES = 1 << 16
EXIT_WAIT_S, STDERR_WAIT_S = 0.5, 0.3
# $0 is the lifeline's read end. A background shell waits for its EOF and then kills the process group, while the main
# shell becomes the program.
WATCHDOG_SCRIPT = '{ read -r _ <"/dev/fd/$0"; kill -9 0; } </dev/null >/dev/null 2>&1 & exec "$@"'


class ClientProcess:
    """A running client program."""

    def __init__(self, process: asyncio.subprocess.Process, lifeline: int, gate: ConnectGate | None = None) -> None:
        self._gate = gate
        self.process, self._lifeline, self._stderr = process, lifeline, b""
        self._stderr_task = asyncio.ensure_future(self._collect_stderr())

    @classmethod
    async def start(cls, program: str, launch: Launch, route: Route | None = None) -> ClientProcess:
        """Start the program in a new process group, with its watchdog. `route` decides where its connections lead."""
        gate = ConnectGate(route) if route else None
        pipe = subprocess.PIPE
        lifeline, watchdog_end = os.pipe()[::-1]
        try:
            command = ("/bin/sh", "-c", WATCHDOG_SCRIPT, str(watchdog_end), program, *launch.arguments)
            child = await asyncio.create_subprocess_exec(
                *command,
                stdin=pipe,
                stdout=pipe,
                stderr=pipe,
                limit=MAX_ANSWER_BYTES,
                cwd=launch.folder,
                env=launch.environment,
                start_new_session=True,
                pass_fds=(watchdog_end,),
                preexec_fn=gate.enter if gate else None,
            )
        except BaseException:
            os.close(lifeline)
            if gate:
                gate.close()
            raise
        finally:
            os.close(watchdog_end)
        return cls(child, lifeline, gate)

    @property
    def stderr_note(self) -> str:
        """Its last stderr output, as a suffix for an error message."""
        return format_stderr(self._stderr)

    async def answer(self, request: bytes) -> bytes:
        """Send a request, and return the next output line, or b"" if it has exited. Raise ValueError if the line is too long."""
        assert self.process.stdin is not None and self.process.stdout is not None
        line = b""
        with contextlib.suppress(OSError):
            self.process.stdin.write(request + b"\n")
            await self.process.stdin.drain()
            line = await self.process.stdout.readline()
        if not line:  # it has exited, but its last stderr output may still be in the pipe
            await asyncio.wait({self._stderr_task}, timeout=EXIT_WAIT_S)
        return line

    async def stop(self) -> bool:
        """Close its stdin, wait half a second, and kill what is left. Return whether it exited by itself."""
        assert self.process.stdin is not None
        self.process.stdin.close()
        await asyncio.wait({asyncio.ensure_future(self.process.wait())}, timeout=EXIT_WAIT_S)
        exited = self.process.returncode is not None
        await self.kill()
        return exited

    async def kill(self) -> None:
        """Kill it and everything that it started."""
        if self._lifeline >= 0:
            kill_group(self.process.pid)  # the watchdog is still in the group, so its id cannot have been reused
            os.close(self._lifeline)
            self._lifeline = -1
            if self._gate:
                self._gate.close()
        await self.process.wait()
        self._stderr_task.cancel()

    async def _collect_stderr(self) -> None:
        assert self.process.stderr is not None
        while data := await self.process.stderr.read(1 << 16):
            self._stderr = (self._stderr + data)[-2 * MAX_QUOTED_CHARS :]


def format_stderr(stderr: bytes) -> str:
    """Return the end of a program's stderr as a suffix for an error message, or "" if it is empty."""
    text = " ".join(escape_line(line.strip()) for line in stderr.decode(errors="replace").splitlines() if line.strip())
    return f"; {LAST_OUTPUT_MARKER}{text[-MAX_QUOTED_CHARS:]}" if text else ""


def kill_group(leader: int) -> None:
    """Send SIGKILL to a process group."""
    with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS refuses if only zombies are left
        os.killpg(leader, signal.SIGKILL)


def run_one_request(
    program: str, request: bytes, limit_s: float, launch: Launch = PLAIN_LAUNCH, enter: Callable[[], None] | None = None
) -> tuple[bytes, str]:
    """Run a program for one request. Return its first line (b"" if none came in time) and its formatted stderr.

    `enter` is called in the child before the program starts. Raise OSError if it cannot be started.
    """
    pipe = subprocess.PIPE
    with subprocess.Popen(
        [program, *launch.arguments],
        stdin=pipe,
        stdout=pipe,
        stderr=pipe,
        cwd=launch.folder,
        env=launch.environment,
        start_new_session=True,
        preexec_fn=enter,
    ) as process:
        assert process.stdin is not None and process.stdout is not None and process.stderr is not None
        try:
            with contextlib.suppress(BrokenPipeError):
                process.stdin.write(request + b"\n")
                process.stdin.close()
            out, err = _read_first_line(process.stdout, process.stderr, limit_s)
        finally:
            kill_group(process.pid)
    return out, format_stderr(err)


def _read_first_line(stdout: IO[bytes], stderr: IO[bytes], limit_s: float) -> tuple[bytes, bytes]:
    """Return the first line of stdout, and the end of what was written to stderr until shortly after it."""
    out, err, deadline = b"", b"", time.monotonic() + limit_s
    with selectors.DefaultSelector() as selector:
        for stream in (stdout, stderr):
            selector.register(stream, selectors.EVENT_READ)
        while selector.get_map() and (left := deadline - time.monotonic()) > 0:
            for key, _ in selector.select(left):
                data = os.read(key.fd, 1 << 12)
                if not data:
                    selector.unregister(key.fileobj)
                elif key.fileobj is stderr:
                    err = (err + data)[-2 * MAX_QUOTED_CHARS :]
                else:
                    out += data
            # The first line is complete, or too long: stop reading stdout, and give stderr a moment more.
            if b"\n" in out or len(out) > MAX_FIRST_LINE_BYTES:
                deadline = min(deadline, time.monotonic() + STDERR_WAIT_S)
                if stdout in {key.fileobj for key in selector.get_map().values()}:
                    selector.unregister(stdout)
    return out.partition(b"\n")[0], err
