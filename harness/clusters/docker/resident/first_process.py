"""The first process of a copy's helper. It passes SIGTERM on to the processes of the runs, and ends after them.

Each of those locks a file that is named after its pid. If there is none for long, as after the death of the harness, this ends by itself.
It runs in the container, with only the standard library.
"""

import contextlib
import fcntl
import glob
import os
import signal
import time

LOCK_PREFIX = "/run/process-"
MAX_IDLE_S, POLL_S, EXIT_POLL_S = 120.0, 2.0, 0.02


def list_processes() -> list[int]:
    """Return the pids of the runs' processes."""
    pids = []
    for path in glob.glob(f"{LOCK_PREFIX}*"):
        with open(path) as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                pids.append(int(path.removeprefix(LOCK_PREFIX)))
    return pids


def main() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    used_at = time.monotonic()
    while signal.sigtimedwait([signal.SIGTERM], POLL_S) is None:
        if list_processes():
            used_at = time.monotonic()
        elif time.monotonic() - used_at > MAX_IDLE_S:
            return
    for pid in list_processes():
        with contextlib.suppress(ProcessLookupError):  # only its child is left, which notices that
            os.kill(pid, signal.SIGTERM)
    while list_processes():
        time.sleep(EXIT_POLL_S)


if __name__ == "__main__":
    main()
