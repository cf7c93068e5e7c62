"""Runs the user's command, such as a test suite, and reads the user's answers from the terminal.

The command gets a session of its own, with a guard in it that waits for the end of a pipe from this process. So all that the command has
started in its process group ends with it, or with this process, even after SIGKILL.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import select
import shutil
import signal
import subprocess
from collections.abc import Sequence

from splitbrain.harness.core.errors import UsageError

STDIN, STDERR = 0, 2
GRACE_S = 3
POLL_S = 0.1
GUARDED = f"""exec 3<&0 </dev/null
( (trap '' HUP INT TERM; read -r _ <&3; kill -s TERM 0; sleep {GRACE_S}; kill -s KILL 0) >/dev/null 2>&1 & )
exec "$@" 3<&-"""


def check_command(command: Sequence[str]) -> None:
    """Raise UsageError if the command cannot be started."""
    name = command[0] if command else ""
    if shutil.which(name):
        return
    if not name:
        raise UsageError("there is no command after --", way_out="add the one that runs your tests, as in: -- pytest tests/e2e")
    if os.path.isfile(name):
        path = name if "/" in name else f"./{name}"
        hint = f"write {path}" if os.access(name, os.X_OK) else f"run `chmod +x {path}`, or put its interpreter before it"
        raise UsageError(f"{name} is a file, but not a command that can be started", way_out=hint)
    if " " in name:  # the rest may have a password
        problem = f"the command that begins with {name.partition(' ')[0].partition('=')[0]} was given as one word"
        raise UsageError(problem, way_out="leave out the quotes, or write: -- sh -c 'COMMAND'")
    if "=" in name:
        raise UsageError(f"{name.partition('=')[0]}=... is not a command", way_out="write `env` before it")
    raise UsageError(f"the command {name} does not exist", way_out="install it, or give its path")


async def run_command(command: Sequence[str]) -> int:
    """Run the command with its output on our stderr, and return its exit code, or 128 plus its signal. Cancelling this ends it."""
    reading, writing = os.pipe()
    with os.fdopen(writing, "wb"):
        with os.fdopen(reading, "rb"):
            process = subprocess.Popen(["/bin/sh", "-c", GUARDED, "sh", *command], stdin=reading, stdout=STDERR, start_new_session=True)  # noqa: ASYNC220
        try:
            await _wait_for_exit(process)
        finally:
            try:
                if process.poll() is None:  # let its tests clean up, as after Ctrl-C
                    _signal_group(process.pid, signal.SIGINT)
                    await asyncio.wait([asyncio.ensure_future(_wait_for_exit(process))], timeout=GRACE_S)
            finally:
                _signal_group(process.pid, signal.SIGKILL)
                code = process.wait()
    return code if code >= 0 else 128 - code


async def _wait_for_exit(process: subprocess.Popen[bytes]) -> None:
    while process.poll() is None:
        await asyncio.sleep(POLL_S / 4)


def _signal_group(group: int, number: int) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(group, number)


async def read_line() -> str:
    """Return the next line of stdin with its line break, or "" at the end of the input."""
    line = b""
    with contextlib.suppress(OSError):
        while not line.endswith(b"\n"):
            while not select.select([STDIN], [], [], 0)[0]:
                await asyncio.sleep(POLL_S)
            if not (part := _read_terminal() if os.isatty(STDIN) else os.read(STDIN, 1)):
                break
            line += part
    return line.decode(errors="replace")


def _read_terminal() -> bytes:
    """Read a line that is waiting. A run is not in the terminal's foreground group, and would be stopped; another session is not."""
    return subprocess.run(["dd", "bs=4096", "count=1"], capture_output=True, start_new_session=True, check=False).stdout
