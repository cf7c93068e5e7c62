"""The keeper: lists the processes of containers, kills them, and holds them down. It speaks the fault agent's protocol (JSON lines).

The kubelet restarts a dead container at once, but a kill must last as long as its fault. Linux reports the death of a traced process to its
parent only after the tracer has waited for it (ptrace(2)). So the keeper attaches to the container's first process before it sends the
signal. The process stays a zombie, the runtime sees no exit, and the pod keeps its address and volumes.

There is nothing to undo: when the keeper exits, for whatever reason, Linux detaches it and the kubelet restarts the containers.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import select
import signal
import time
from typing import Any

from .containers import CONTAINER_ID, find_processes, libc
from .json_lines import STDIN, LineReader, run_command, write_line

PTRACE_CONT, PTRACE_SEIZE, PTRACE_LISTEN, PTRACE_EVENT_STOP = 7, 0x4206, 0x4208, 128
WAIT_ALL = 0x40000000  # __WALL
MAX_SILENCE_S, POLL_INTERVAL_S, IDLE_POLL_INTERVAL_S = 6.0, 0.02, 0.5
ATTACH_ATTEMPTS = 25  # the fault agent attaches for a moment to change a clock


def ptrace(request: int, pid: int, data: int = 0) -> bool:
    """Make a ptrace request, and return whether it succeeded."""
    return bool(libc.ptrace(ctypes.c_long(request), ctypes.c_long(pid), ctypes.c_long(0), ctypes.c_long(data)) == 0)


class Keeper:
    """The containers that are held down on this node."""

    def __init__(self) -> None:
        self.held: dict[str, int] = {}  # container id -> its first process
        self.released: set[int] = set()  # processes that are waited for as soon as they have exited

    def execute(self, request: dict[str, Any]) -> dict[str, Any]:
        """Execute "pids", "kill" (with an optional "signal") or "release". Return container id -> its processes before that."""
        containers = request.get("containers", ())
        pids = find_processes([each for each in containers if CONTAINER_ID.fullmatch(each)])
        if request["do"] == "kill":
            self._kill(pids, signal.Signals[request.get("signal", "SIGKILL")])
        if request["do"] == "release":
            for pid in [self.held.pop(each) for each in containers if each in self.held]:
                os.kill(pid, signal.SIGKILL)  # in case it survived a gentler signal; the pid is ours until we wait for it
                self.released.add(pid)
        return {container: pids.get(container, []) for container in containers}

    def _kill(self, pids: dict[str, list[int]], number: int) -> None:
        """Attach to all containers first, so that they get the signal at the same moment. Only SIGKILL goes to every process."""
        running = {container: processes for container, processes in pids.items() if processes}
        for container, processes in running.items():
            if container not in self.held and _attach(processes[0]):
                self.held[container] = processes[0]
        for processes in running.values():
            for pid in processes if number == signal.SIGKILL else processes[:1]:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)

    def poll(self) -> None:
        """Pass on the signals that traced processes wait for, and hand released ones over to their parents."""
        for pid in self.held.values():
            with contextlib.suppress(ChildProcessError):
                while (stop := os.waitid(os.P_PID, pid, os.WSTOPPED | os.WNOHANG | WAIT_ALL)) is not None:
                    event, number = stop.si_status >> 8, stop.si_status & 0xFF
                    if event == PTRACE_EVENT_STOP and number != signal.SIGTRAP:  # paused: it stays so until SIGCONT
                        ptrace(PTRACE_LISTEN, pid)
                    else:
                        ptrace(PTRACE_CONT, pid, 0 if event else number)
        for pid in list(self.released):
            with contextlib.suppress(ChildProcessError):
                reaped, status = os.waitpid(pid, os.WNOHANG | WAIT_ALL)
                if not reaped or os.WIFSTOPPED(status):
                    continue
            self.released.discard(pid)


def _attach(pid: int) -> bool:
    for _ in range(ATTACH_ATTEMPTS):
        if ptrace(PTRACE_SEIZE, pid):
            return True
        time.sleep(POLL_INTERVAL_S)
    return False


def main() -> int:
    """Answer commands until stdin closes or goes silent."""
    keeper, requests = Keeper(), LineReader()
    while not requests.closed:
        if select.select([STDIN], [], [], POLL_INTERVAL_S if keeper.held or keeper.released else IDLE_POLL_INTERVAL_S)[0]:
            for request in requests.read():
                write_line(run_command(request, keeper.execute))
        elif requests.is_silent(MAX_SILENCE_S):
            break
        keeper.poll()
    return 0
