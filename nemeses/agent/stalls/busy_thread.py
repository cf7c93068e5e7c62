"""Holds one thread of a node in the middle of its work, while the others run on. Any scheduler may do the same."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Sequence
from typing import Any

from ..clock.ptrace import DETACH, INTERRUPT, SEIZE, WAIT_ALL, _ptrace
from ..processes.process import read_thread_states
from ..processes.procfs import read_stat

POLL_INTERVAL_S = 0.0005


def hold_busy_thread(pids: Sequence[int], report: Callable[[dict[str, Any]], None]) -> None:
    """Hold the first thread that is caught outside any system call, until it is killed. Report it as {"thread", "name"}."""
    if sum(len(read_thread_states(pid)) for pid in pids) == 1:
        report({"is_needless": True, "why": "it has only one thread"})
        return
    while not (caught := _catch_thread(pids)):
        time.sleep(POLL_INTERVAL_S)
    report(caught)
    os.waitpid(caught["thread"], WAIT_ALL)  # its parent learns of its death only after its tracer has


def _catch_thread(pids: Sequence[int]) -> dict[str, Any]:
    for pid in pids:
        for tid, state in read_thread_states(pid).items():
            if state == "R" and _stop_if_busy(pid, tid) and (stat := read_stat(pid, tid)):
                return {"thread": tid, "name": stat.name.decode(errors="replace")}
    return {}


def _stop_if_busy(pid: int, tid: int) -> bool:
    """Stop a thread, and return True if it was running its own code. Otherwise let it continue."""
    try:
        _ptrace(SEIZE, tid)
    except (ProcessLookupError, PermissionError):
        if (stat := read_stat(pid, tid)) and stat.is_alive:
            raise
        return False
    with contextlib.suppress(ProcessLookupError):
        _ptrace(INTERRUPT, tid)
    status = os.waitpid(tid, WAIT_ALL)[1]
    if not os.WIFSTOPPED(status):
        return False
    pending_signal = 0 if status >> 16 else os.WSTOPSIG(status)
    with open(f"/proc/{pid}/task/{tid}/syscall") as file:
        is_in_call = not file.read().startswith("-1")
    if is_in_call or pending_signal:
        _ptrace(DETACH, tid, 0, pending_signal)
        return False
    return True
