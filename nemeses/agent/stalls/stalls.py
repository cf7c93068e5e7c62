"""Manages the stalls of one run. Each stalled node has a holder: a child of the agent that traces it with ptrace.

Invariant: a thread is held only while its holder lives, and Linux kills a holder when the agent dies. So a stall needs no entry in the
ledger, and nothing stays held after the death of the harness, the agent or the watchdog.
"""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import signal
import time
from typing import Any

from ..busy import scale_timeout
from ..descriptors import wait_readable
from ..errors import format_error
from ..processes.process import is_runtime_setup, node_processes
from ..processes.procfs import read_stat
from ..processes.tracing import suggest_permission
from .busy_thread import hold_busy_thread
from .syncs import FREEZE, SIGNALS, SyncHolder

PR_SET_PDEATHSIG = 1
FREEZE_TIMEOUT_S = 1.0


class Holder:
    """The process that holds the "syncs" or a "thread" of one node. It sends its reports through a pipe, as lines of JSON."""

    def __init__(self, what: str, place: dict[str, Any]) -> None:
        self._what = what
        self._received = b""
        self._has_exited = False
        # Docker cannot kill a container while its runc is held.
        pids = [each.pid for each in node_processes(place["pids"], place["netns"]) if not is_runtime_setup(each.pid)]
        self._pipe, writing = os.pipe()
        agent = os.getpid()
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
        try:
            self._pid = os.fork()
            if self._pid == 0:
                try:
                    _leave_agent(agent, writing)
                    _hold(what, pids, place["data"], writing)
                finally:
                    os._exit(0)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            os.close(writing)

    def _read_reports(self) -> list[dict[str, Any]]:
        while not self._has_exited and wait_readable([self._pipe], 0):
            data = os.read(self._pipe, 1 << 16)
            self._received += data
            self._has_exited = not data
        return [json.loads(line) for line in self._received.split(b"\n")[:-1]]

    def describe(self) -> dict[str, Any]:
        """Return {"held": the threads that are held now}, and "why" if there will be none."""
        reports = self._read_reports()
        if self._has_exited:
            return {"held": [], **next((each for each in reports if "why" in each), {"why": "its processes exited first"})}
        return {"held": [each for each in reports if "thread" in each and _is_held(each["thread"])]}

    def prepare_crash(self) -> None:
        """Make sure that no thread which seems stopped will continue. A holder that does not confirm that is ended."""
        if self._what != "syncs":
            return
        os.kill(self._pid, FREEZE)
        deadline = time.monotonic() + scale_timeout(FREEZE_TIMEOUT_S)
        while {"frozen": True} not in self._read_reports() and not self._has_exited:
            if time.monotonic() > deadline:
                os.kill(self._pid, signal.SIGKILL)
            wait_readable([self._pipe], FREEZE_TIMEOUT_S)

    def release(self) -> None:
        """End the process, whereupon Linux lets its threads continue."""
        os.kill(self._pid, signal.SIGKILL)
        os.waitpid(self._pid, 0)
        os.close(self._pipe)


def _leave_agent(agent: int, kept_fd: int) -> None:
    """Tie a new holder's life to the agent's, and close its copies of the descriptors: they would keep disks busy and locks taken."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != agent:
        os._exit(0)
    for fd in map(int, os.listdir("/proc/self/fd")):
        if fd != kept_fd:
            with contextlib.suppress(OSError):  # that of the listing itself
                os.close(fd)


def _hold(what: str, pids: list[int], data: str, pipe: int) -> None:
    def report(fields: dict[str, Any]) -> None:
        os.write(pipe, json.dumps(fields).encode() + b"\n")

    try:
        if what == "syncs":
            SyncHolder(data, report).hold(pids)
        else:
            hold_busy_thread(pids, report)
    except PermissionError:
        report({"why": f"the fault agent may not trace it; unless a debugger is attached, {suggest_permission()}"})
    except Exception as error:
        report({"why": f"tracing it failed: {format_error(error)}"})


def _is_held(tid: int) -> bool:
    stat = read_stat(tid, tid)
    return stat is not None and stat.state == "t"


class Stalls:
    """The effect manager of stalls. Each command returns {"nodes": node -> what is held}."""

    def __init__(self) -> None:
        self._holders: dict[str, dict[str, Holder]] = {}  # fault id -> node -> its holder
        self.commands = {"stall": self._begin, "stall_poll": self._poll, "stall_finish": self._finish}

    def _begin(self, request: dict[str, Any]) -> dict[str, Any]:
        holders = self._holders.setdefault(request["token"], {})
        for node, place in request["nodes"].items():
            holders[node] = Holder(request["what"], place)
        return self._poll(request)

    def _poll(self, request: dict[str, Any]) -> dict[str, Any]:
        return {"nodes": {node: holder.describe() for node, holder in self._holders.get(request["token"], {}).items()}}

    def _finish(self, request: dict[str, Any]) -> dict[str, Any]:
        for holder in self._holders.get(request["token"], {}).values():
            holder.prepare_crash()
        return self._poll(request)

    @property
    def fault_ids(self) -> list[str]:
        """The ids of the active stalls."""
        return list(self._holders)

    def undo(self, token: str) -> dict[str, Any]:
        """Let the threads continue, if they still live. Only the crash that follows a stall counts as exercised."""
        for holder in self._holders.pop(token, {}).values():
            holder.release()
        return {"exercised": False, "in_place": True}

    def describe_active(self) -> list[str]:
        """Return a description of each stalled node."""
        return [f"threads of {node} are held" for holders in self._holders.values() for node in holders]

    def tick(self) -> None:
        """Do nothing: a stall has no lease."""

    def reapply(self, places: dict[str, Any]) -> None:
        """Do nothing: a stall ends with the processes that it holds."""
