"""Runs one-off commands on a node or on the controller, so that none outlives its time limit, the run, or a killed harness.

A user's command may hang and may have children, and in a container nothing else would kill them. So it runs inside a shell that leads a
process group and kills the group when its stdin closes, which happens when the harness closes it or exits for any reason. Background
processes that a finished command leaves behind keep running.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import selectors
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from splitbrain.harness.core.protocols.cluster import Completed

# The shell moves its stdin to descriptor 3. A background job reads that until EOF and then kills the whole process group. If the command
# finishes first, only that job is killed.
# The first process of a container rarely reaps orphans, so the shell must outlive its children, or each command would leave zombies. The
# job therefore tries SIGTERM first. If that ends the command, the shell's trap dismisses the job, and kills the rest of the group itself.
# Only the command gets stderr (descriptor 4), because the shell would report those signals there.
KILL_ON_EOF_SCRIPT = """exec 3<&0 4>&2 </dev/null 2>/dev/null
trap 'kill -USR1 $!; wait $!; kill -9 0' TERM
{
  while read -r line; do :; done
  trap '' TERM; trap exit USR1; kill 0
  for tick in 1 2 3 4 5 6 7 8 9 10; do sleep 0.05; done
  kill -9 0
} <&3 >/dev/null 4>&- &
(exec 2>&4 3<&- 4>&-; "$@")
code=$?
kill -9 $!
wait $!
exit $code"""
# On a node, something else starts the shell, which therefore checks that it leads its process group.
CHECK_LEADER_SCRIPT = (
    'read -r a b c d group rest </proc/$$/stat\n[ "$group" = $$ ] || { echo \'this shell is not a process group '
    "leader, so the command could not be killed' >&2; exit 125; }\n"
)
MAX_OUTPUT_BYTES = 1 << 20  # only the last bytes of each output stream are kept
POLL_INTERVAL_S = 0.05
EXIT_TIMEOUT_S = 3.0
TIMEOUT_EXIT_CODE = 124


def wrap_kill_on_eof(argv: Sequence[str]) -> list[str]:
    """Wrap a command for a node in a shell that kills it when stdin closes."""
    return ["/bin/sh", "-c", CHECK_LEADER_SCRIPT + KILL_ON_EOF_SCRIPT, "sh", *argv]


def run_local_command(
    argv: Sequence[str],
    env: Mapping[str, str],
    limit_s: float,
    stop: threading.Event,
    enter: Callable[[], None] | None = None,
    max_bytes: int = MAX_OUTPUT_BYTES,
) -> Completed:
    """Run a command on this machine and wait for it. After `limit_s` kill it and report exit code 124.

    `enter` is called in the child process before the command starts. Only the last `max_bytes` of each output are kept.
    """
    pipe: Any = subprocess.PIPE
    environment, wrapped = {**os.environ, **env}, ["/bin/sh", "-c", KILL_ON_EOF_SCRIPT, "sh", *argv]
    try:
        process = subprocess.Popen(wrapped, env=environment, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True, preexec_fn=enter)
    except (OSError, subprocess.SubprocessError) as error:
        return Completed(127, "", str(error))
    with process, selectors.DefaultSelector() as selector:
        output: dict[Any, bytearray] = {process.stdout: bytearray(), process.stderr: bytearray()}
        for each in output:
            selector.register(each, selectors.EVENT_READ)
        deadline, timed_out = time.monotonic() + limit_s, False
        while True:
            exited = process.poll() is not None  # check before the last read: a background process may keep the pipes open
            ready = selector.select(POLL_INTERVAL_S if selector.get_map() else 0)
            for key, _ in ready:
                if data := os.read(key.fd, 1 << 16):
                    output[key.fileobj] += data
                    del output[key.fileobj][:-max_bytes]
                else:
                    selector.unregister(key.fileobj)
            # The command had exited before this read and the pipes are empty, so all its output has been collected.
            if exited and not ready:
                break
            if not ready and not selector.get_map():
                time.sleep(POLL_INTERVAL_S)
            if not exited and (stop.is_set() or time.monotonic() > deadline):
                timed_out = True
                with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS refuses if only zombies are left
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
    out, err = (data.decode(errors="replace") for data in output.values())
    return (
        Completed(TIMEOUT_EXIT_CODE, out, f"{err}timed out after {limit_s:g} s")
        if timed_out
        else Completed(exit_code(process.returncode), out, err)
    )


def exit_code(code: int) -> int:
    """Convert a subprocess return code to the shell's convention, in which SIGKILL gives 137."""
    return code if code >= 0 else 128 - code


def _discard_outcome(abandoned: asyncio.Future[Completed]) -> None:
    """Retrieve the error of a command that nobody waits for, since asyncio would log it as a defect."""
    if not abandoned.cancelled():
        abandoned.exception()


async def run_cancellable(run: Callable[[threading.Event], Completed]) -> Completed:
    """Call `run` in its own thread. If the task is cancelled, set the event that `run` was given and wait for the command to exit."""
    stop, pool = threading.Event(), ThreadPoolExecutor(1, "command")
    running = asyncio.get_running_loop().run_in_executor(pool, run, stop)
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        stop.set()
        running.add_done_callback(_discard_outcome)
        await asyncio.wait({running}, timeout=EXIT_TIMEOUT_S)
        raise
    finally:
        pool.shutdown(wait=False)
