"""Stops all threads of a process, also while its main thread waits for a disk.

Linux leaves a signal from kill(2) to the main thread, and drops each further SIGSTOP until that thread has taken the first. The other
threads would run on until the disk has answered. A signal from tgkill(2) is queued for one thread alone, so it is not dropped. The first
thread that takes a SIGSTOP stops the others, and SIGCONT discards those that are left.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal

from .process import read_thread_states
from .procfs import read_stat

_libc = ctypes.CDLL(None, use_errno=True)


def stop_process(pid: int) -> None:
    """Send SIGSTOP to a process. If its main thread begins to wait just then, the others stop only after a further call."""
    stat = read_stat(pid)
    if stat is not None and stat.state == "D":
        awake = [tid for tid, state in read_thread_states(pid).items() if tid != pid and state in "RS"]
        if awake:
            _stop_thread(pid, awake[0])
    os.kill(pid, signal.SIGSTOP)


def _stop_thread(pid: int, tid: int) -> None:
    """Send SIGSTOP to one thread, unless it has exited. Any other error also fails the signal to its process, which reports it."""
    if hasattr(_libc, "tgkill"):
        _libc.tgkill(pid, tid, signal.SIGSTOP)
        return
    # musl and glibc before 2.30 lack tgkill. kill(2) prefers the thread that it names, but only if no SIGSTOP is pending yet.
    with contextlib.suppress(ProcessLookupError):
        os.kill(tid, signal.SIGSTOP)
