"""The first process of a copy's helper. It passes SIGTERM on to the processes of the runs, and ends after them.

Each of those locks a file that is named after its pid, so no other process of the host is ever signalled. This runs in the container, with
only the standard library.
"""

import contextlib
import fcntl
import glob
import os
import signal

LOCK_PREFIX = "/run/process-"


def end_process(lock_path: str) -> None:
    """Let the holder of this lock end, if it has one."""
    with open(lock_path) as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(lock_path.removeprefix(LOCK_PREFIX)), signal.SIGTERM)
            fcntl.flock(lock, fcntl.LOCK_EX)


if __name__ == "__main__":
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    signal.sigwait([signal.SIGTERM])
    for path in glob.glob(f"{LOCK_PREFIX}*"):
        end_process(path)
