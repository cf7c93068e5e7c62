"""Slows processes without control groups, by keeping them stopped for most of each 100 ms cycle.

An ordinary user may not write to control groups, but may stop and continue processes. A node that runs for a twentieth of each cycle sends
its heartbeats as late as one that has used up its quota.

A dedicated child of the agent sends the signals, so that no command can delay them. It continues all processes when the agent closes its
pipe. If both are killed, the watchdog continues the processes recorded in the ledger.

No parent may find its child stopped (`stop_order.py`). So callers put parents under the throttle first, and take children out first. The
ledger is undone newest first, which then also continues children first.
"""

from __future__ import annotations

import json
import os
import signal
import time
from collections.abc import Iterable, Mapping
from typing import Any

from ..descriptors import wait_readable
from ..json_lines import LineReader
from ..processes.process import Process, identify_process
from ..processes.stop_order import list_ancestors, select_stoppable, sort_children_first
from ..processes.values import ProcessValue, process_from_key, process_key
from ..undo.changes import UNDO_FUNCTIONS
from ..undo.kinds import Entry, register_kind
from ..undo.ledger import Ledger
from ..undo.shared_record import SharedRecord

CYCLE_S = 0.1
POLL_INTERVAL_S = 0.0005
EXIT_TIMEOUT_S = 1.0


class DutyCycle(ProcessValue):
    """The claim (`claims.py`) that a process runs only part of each cycle.

    Each claim requests a share of the cycle. Only the run with the smallest share sends the signals.
    """

    name = "turns"
    watched = False

    def read(self, key: str) -> Any:
        """Return True if the process exists."""
        return bool(process_from_key(key))

    def combine(self, original: Any, requests: list[Any]) -> Any:
        """Return None, because there is no value to write."""
        return None

    def write(self, key: str, value: Any) -> None:
        """Do nothing: the agent's child signals the processes."""

    def restore_children(self, ended: Mapping[str, Entry], entries: Mapping[str, Entry]) -> dict[str, str]:
        """Do nothing: children do not inherit the duty cycle."""
        return {}


register_kind(DutyCycle())


class SignalThrottle:
    """Controls the child that sends the signals, and tracks the share of time that each process may run."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._shares: dict[Process, float] = {}
        self._exempted: set[Process] = set()
        self._last_sent: list[list[float]] = []
        self._pipes: tuple[int, int, int] | None = None  # (command pipe, reply pipe, the child's pid)
        self._child: Process | None = None

    def limit(self, process: Process, share: float) -> None:
        """Let the process run for only this share of the time."""
        if self._pipes is None:
            self._pipes = _start_child()
            self._child = identify_process(self._pipes[2])
        self._ledger.record_change("throttle", process_key(process), {"record": self._ledger.claims.record.place, "child": self._child})
        self._ledger.claims.acquire("turns", {process_key(process): share})
        self._shares[process] = share
        self._update_child()

    def release(self, process: Process) -> None:
        """Let the process run normally."""
        if self._shares.pop(process, None) is not None:
            self._update_child()
            self._ledger.claims.release("turns", [process_key(process)])
            continue_process(process_key(process), self._ledger.claims.record.place)
            self._ledger.record_undone("throttle", process_key(process))

    def exempt(self, process: Process, on: bool) -> None:
        """Suspend or resume the throttling of a process, for the duration of a pause.

        When a call that suspends it returns, the process is running and gets no more signals from us.
        """
        if on == (process in self._exempted):
            return
        (self._exempted.add if on else self._exempted.discard)(process)
        if process in self._shares:
            self._update_child()

    def refresh(self) -> None:
        """Update the child if another harness has stopped a process or claimed a smaller share, in which case we must not continue it."""
        if self._shares and self._processes_to_signal() != self._last_sent:
            self._update_child()

    def _processes_to_signal(self) -> list[list[float]]:
        """Return [pid, start time, share] for each process that this run should be signalling now."""
        entries, run = self._ledger.claims.record.read()["things"], self._ledger.run
        paused = {process.pid for process in self._shares if self._ledger.claims.other_claimants("stop", process_key(process))}
        rows: list[list[float]] = []
        for process, share in self._shares.items():
            # Signal a process only if our share is the smallest (the run id breaks ties) and no other run has paused it. Our
            # SIGCONT would end that pause. A pause begins with the ancestors, which must not leave the throttle before it.
            share_by_run = entries.get(f"turns {process_key(process)}", {"by": {}})["by"]
            is_paused = bool(paused) and not paused.isdisjoint([process.pid, *list_ancestors(process.pid)])
            is_ours = min(((each, other) for other, each in share_by_run.items()), default=(share, run))[1] == run
            if is_ours and not is_paused and process not in self._exempted:
                rows.append([process.pid, process.started, share])
        return rows

    @property
    def is_running(self) -> bool:
        """Whether the child is still running. Without it, nothing is throttled."""
        return self._pipes is not None and self._child is not None and self._child.is_alive()

    def _update_child(self) -> None:
        """Send the current list of processes to the child, and end the child if none is left."""
        if self._pipes is None:
            return
        self._last_sent = self._processes_to_signal()
        try:
            os.write(self._pipes[0], json.dumps(self._last_sent).encode() + b"\n")
            os.read(self._pipes[1], 1)  # once acknowledged, the processes that left the list are running
        except OSError:
            pass
        if not self._shares:
            os.close(self._pipes[0])
            os.close(self._pipes[1])
            os.waitpid(self._pipes[2], 0)
            self._pipes = None


def continue_process(key: str, record_folder: Any) -> None:
    """Continue a throttled process, unless it is gone or a run has paused it. `record_folder` is the location of the shared record."""
    pid, started = (int(word) for word in key.split(":"))
    if (
        identify_process(pid) == Process(pid, started)
        and not SharedRecord(str(record_folder or "")).read()["things"].get(f"stop {key}", {"by": ()})["by"]
    ):
        try:
            os.kill(pid, signal.SIGCONT)
        except ProcessLookupError:
            pass


def _undo_throttle(key: str, undo_data: dict[str, Any]) -> None:
    """End the child that sends the signals, which could otherwise stop the process again, and then continue the process."""
    if undo_data["child"] is not None:
        child = Process(*undo_data["child"])
        _signal([child], signal.SIGKILL)
        deadline = time.monotonic() + EXIT_TIMEOUT_S
        while child.is_alive() and time.monotonic() < deadline:
            time.sleep(POLL_INTERVAL_S)
    continue_process(key, undo_data["record"])


UNDO_FUNCTIONS["throttle"] = _undo_throttle


def _start_child() -> tuple[int, int, int]:
    """Fork the child that sends the signals. Return (the pipe for commands, the pipe for acknowledgements, its pid)."""
    (commands, command_write), (acknowledgement_read, acknowledgements) = os.pipe(), os.pipe()
    child = os.fork()
    if child == 0:
        code = 1
        try:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            devnull = os.open(os.devnull, os.O_RDWR)
            inherited = set(map(int, os.listdir("/proc/self/fd")))
            for fd in inherited - {commands, acknowledgements, devnull}:  # the agent's pipes must close when the agent exits
                try:
                    os.close(fd)
                except OSError:
                    continue
            _run_cycles(commands, acknowledgements)
            code = 0
        finally:
            os._exit(code)
    os.close(commands)
    os.close(acknowledgements)
    return command_write, acknowledgement_read, child


def _run_cycles(commands: int, acknowledgements: int) -> None:
    """Stop and continue the processes in every cycle until the command pipe closes, then continue them all."""
    shares: dict[Process, float] = {}  # children first
    reader = LineReader(commands)
    while not reader.closed:
        has_command = _run_cycle(shares, commands)
        # This comes before the acknowledgement, so that no process that leaves the list stays stopped.
        _signal(shares, signal.SIGCONT)
        if has_command and (lines := list(reader.read())):
            # Each line is a complete list of processes, so only the last one matters.
            requested = {Process(pid, started): share for pid, started, share in lines[-1]}
            shares = {process: requested[process] for process in sort_children_first(requested)}
            os.write(acknowledgements, b"." * len(lines))


def _run_cycle(shares: Mapping[Process, float], commands: int) -> bool:
    """Stop each process once its share of the cycle is over and its parent has stopped. Return True if a command interrupts that."""
    start = time.monotonic()
    running = {process: start + share * CYCLE_S for process, share in shares.items()}  # process -> when it is due to stop
    while (now := time.monotonic()) < start + CYCLE_S:
        if due := {process for process, due_at in running.items() if due_at <= now}:
            stoppable = due.intersection(select_stoppable(shares))
            _signal(stoppable, signal.SIGSTOP)
            running = {process: due_at for process, due_at in running.items() if process not in stoppable and process.is_alive()}
        wake_at = min(running.values(), default=start + CYCLE_S)
        if wait_readable([commands], max(POLL_INTERVAL_S, wake_at - time.monotonic())):
            return True
    return False


def _signal(processes: Iterable[Process], signal_number: int) -> None:
    for process in processes:
        if identify_process(process.pid) == process:
            try:
                os.kill(process.pid, signal_number)
            except ProcessLookupError:
                continue
