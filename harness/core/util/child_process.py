"""Forks children that answer through a pipe, makes a child exit with its parent, and formats the signal that killed a process.

A child that outlives a killed command would go on computing or injecting faults, with nobody to stop it. On Linux this uses
PR_SET_PDEATHSIG, which works even while the child is inside C code. Elsewhere a thread polls the parent's pid.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Callable

PR_SET_PDEATHSIG = 1
POLL_INTERVAL_S = 0.2


def fork_with_pipe(work: Callable[[int], None]) -> tuple[int, int]:
    """Call `work` in a child with the writing end of a pipe. Return the child's pid and the reading end, or raise OSError.

    The child exits without running this process's clean-up, and with code 1 if `work` raises.
    """
    parent, (read_fd, write_fd) = os.getpid(), os.pipe()
    try:
        pid = os.fork()
    except OSError:
        os.close(read_fd)
        os.close(write_fd)
        raise
    if pid == 0:
        try:
            os.close(read_fd)
            signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent gets Ctrl-C too, and ends its children
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            exit_with_parent(parent)
            work(write_fd)
            os._exit(0)
        finally:
            os._exit(1)
    os.close(write_fd)
    return pid, read_fd


def exit_with_parent(parent: int, number: int = signal.SIGKILL) -> None:
    """Arrange for this process to get a signal when `parent` exits, or be killed now if it has exited. Call this right after the fork."""
    if not _request_death_signal(number):
        import threading

        threading.Thread(target=_watch_parent, args=(parent, number), daemon=True).start()
    if os.getppid() != parent:
        os.kill(os.getpid(), signal.SIGKILL)


def format_signal(number: int) -> str:
    """Format a signal number: `SIGSEGV (Segmentation fault)`."""
    try:
        return f"{signal.Signals(number).name} ({signal.strsignal(number)})"
    except ValueError:
        return f"signal {number}"


def _request_death_signal(number: int) -> bool:
    if sys.platform != "linux":
        return False
    try:
        import ctypes

        return bool(ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, int(number), 0, 0, 0) == 0)
    except (ImportError, OSError, AttributeError):
        return False


def _watch_parent(parent: int, number: int) -> None:
    while os.getppid() == parent:
        time.sleep(POLL_INTERVAL_S)
    os.kill(os.getpid(), number)
