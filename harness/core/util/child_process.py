"""Makes a forked child exit with its parent, and formats the signal that killed a process.

A child that outlives a killed command would go on computing or injecting faults, with nobody to stop it. On Linux this uses
PR_SET_PDEATHSIG, which works even while the child is inside C code. Elsewhere a thread polls the parent's pid.
"""

from __future__ import annotations

import os
import signal
import sys
import time

PR_SET_PDEATHSIG = 1
POLL_INTERVAL_S = 0.2


def exit_with_parent(parent: int) -> None:
    """Arrange for this process to be killed when `parent` exits, or now if it has exited. Call this right after the fork."""
    if not _request_death_signal():
        import threading

        threading.Thread(target=_watch_parent, args=(parent,), daemon=True).start()
    if os.getppid() != parent:
        os.kill(os.getpid(), signal.SIGKILL)


def format_signal(number: int) -> str:
    """Format a signal number: `SIGSEGV (Segmentation fault)`."""
    try:
        return f"{signal.Signals(number).name} ({signal.strsignal(number)})"
    except ValueError:
        return f"signal {number}"


def _request_death_signal() -> bool:
    if sys.platform != "linux":
        return False
    try:
        import ctypes

        return bool(ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, int(signal.SIGKILL), 0, 0, 0) == 0)
    except (ImportError, OSError, AttributeError):
        return False


def _watch_parent(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(POLL_INTERVAL_S)
    os.kill(os.getpid(), signal.SIGKILL)
