"""Pauses nodes: their processes are stopped, and continued when the last pause of any harness has ended.

Long pauses are what a database's leases and leaders handle worst. Each process gets its own SIGSTOP. Docker's freezer would not end by
itself if the harness died, and a signal to a process group misses children that have left it. A process that forks while being stopped
leaves a running child, so the search is repeated until none runs. Parents are stopped first and continued last (`stop_order.py`).

Each stop is a claim in the record that all harnesses share (`claims.py`). The record tells who else keeps a process stopped, and whether it
was stopped before any harness came.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from ..busy import scale_timeout
from ..undo.kinds import Entry, register_kind
from ..undo.ledger import Ledger
from .process import (
    Process,
    is_halted,
    is_runtime_setup,
    is_stop_in_effect,
    is_stopped,
    is_stopped_by_signal,
    node_processes,
    unread_bytes,
)
from .stop_order import list_ancestors, select_stoppable, sort_children_first, sort_parents_first
from .stopping import stop_process
from .trial_child import sleeping_child
from .values import ProcessValue, process_from_key, process_key

STOP_TIMEOUT_S = 2.0
CONTINUE_TIMEOUT_S = 1.0
JOIN_TIMEOUT_S = 0.05
POLL_INTERVAL_S = 0.002
FOREIGN_THROTTLE_WAIT_S = 0.3  # long enough for several sweeps of another agent


class StoppedState(ProcessValue):
    """Whether a process is stopped by a signal, as a claimable value. One that was stopped before the first claim stays stopped."""

    name = "stop"
    watched = False

    def read(self, key: str) -> Any:
        """Return True if all of the process's threads are stopped by a signal."""
        return is_stopped_by_signal(process_from_key(key).pid)

    def is_set(self, key: str, value: Any) -> bool:
        """Return False for continuing. While a thread is held at a crash point or waits for a disk, a stop is under way but not shown."""
        return bool(self.read(key) and value)

    def write(self, key: str, value: Any) -> None:
        """Stop or continue the process."""
        pid = process_from_key(key).pid
        if value:
            stop_process(pid)
        else:
            os.kill(pid, signal.SIGCONT)

    def combine(self, original: Any, requests: list[Any]) -> Any:
        """Return True: the process is stopped while anyone claims it."""
        return True

    def original(self, key: str, current: Any, entries: Mapping[str, Entry]) -> Any:
        """Return whether the process was stopped before the fault. A stop by a CPU throttle (`duty_cycle.py`) does not count."""
        return current and f"turns {key}" not in entries

    def sort_for_release(self, keys: Iterable[str]) -> list[str]:
        """Return the keys with children first, whether the agent, its watchdog, another harness or `heal` continues them."""
        return sorted(keys, key=lambda key: len(list_ancestors(int(key.partition(":")[0]))), reverse=True)

    def restore_children(self, released: Mapping[str, Entry], entries: Mapping[str, Entry]) -> dict[str, str]:
        """Do nothing: a stopped process starts no children."""
        return {}


register_kind(StoppedState())


class Pause(NamedTuple):
    """One fault: the stopped processes of each node, and the start time. `broken` says, by node, why it did not stay stopped."""

    nodes: dict[str, set[Process]]
    since: float
    broken: dict[str, str]


class Pauses:
    """Manages the pauses of one run."""

    def __init__(self, ledger: Ledger) -> None:
        self._claims = ledger.claims
        self._faults: dict[str, Pause] = {}
        self.exempt: Callable[[Process, bool], None] = lambda process, on: None  # suspends or resumes the CPU throttle for a process

    def pause(self, token: str, places: dict[str, dict[str, Any]]) -> dict[str, Any]:
        """Stop every process of the nodes, repeating until none runs, and return the evidence."""
        start = time.monotonic()
        paused: dict[str, set[Process]] = {node: set() for node in places}
        self._faults[token] = Pause(paused, start, {})
        deadline = start + scale_timeout(STOP_TIMEOUT_S)
        while True:
            # Each pass stops one more generation, and finds the children that were forked meanwhile.
            is_late = time.monotonic() > deadline
            are_stopped = {node: self._stop_generation(place, paused[node], start) for node, place in places.items()}
            if all(are_stopped.values()) or is_late:
                break
            time.sleep(POLL_INTERVAL_S)
        results = {node: self._verify(node, processes, are_stopped[node]) for node, processes in paused.items()}
        reasons = [each["why"] for each in results.values() if each.get("why")]
        evidence = {
            "mechanism": "SIGSTOP",
            "in_place": not reasons,
            "nodes": results,
            "took_ms": round((time.monotonic() - start) * 1e3, 2),
        }
        return {**evidence, **({"why": "; ".join(reasons)} if reasons else {})}

    def _stop_generation(self, place: dict[str, Any], paused: set[Process], since: float) -> bool:
        """Add a node's processes to `paused`, and signal those whose turn it is. Return True if all were known and stopped already."""
        were_stopped = all(is_halted(process.pid) for process in paused if process.is_alive())
        found = node_processes(place["pids"], place["netns"])
        # Docker holds a lock until runc has started a command, such as a health check. If runc were stopped, Docker could neither inspect
        # nor kill the container for as long as the pause lasts, and the steps that lead to the heal need that.
        processes = [process for process in found if not is_runtime_setup(process.pid)]
        if found and not processes:
            return False  # the container's own command is still being started
        new = set(processes) - paused
        for process in sort_children_first(new):
            self.exempt(process, True)
        paused.update(new)
        stoppable = select_stoppable(processes)
        is_throttled = any(self._claims.other_claimants("turns", process_key(process)) for process in processes)
        must_wait = is_throttled and time.monotonic() - since < FOREIGN_THROTTLE_WAIT_S
        if must_wait:
            # Another harness's CPU throttle keeps continuing a parent until it sees our claim, so no child may be stopped yet.
            pids = {process.pid for process in processes}
            stoppable = [process for process in processes if pids.isdisjoint(list_ancestors(process.pid))]
        self._claims.acquire("stop", {process_key(process): 1 for process in stoppable})
        return were_stopped and not new and not must_wait

    def wait_for_calls(self, token: str) -> set[str]:
        """Wait until the system calls that a pause's processes had begun are over. Return the nodes on which one still goes on."""
        pause = self._faults[token]
        deadline = pause.since + scale_timeout(STOP_TIMEOUT_S)
        while True:
            busy = {node for node, processes in pause.nodes.items() if not all(is_stopped(process.pid) for process in processes)}
            if not busy or time.monotonic() > deadline:
                return busy
            time.sleep(POLL_INTERVAL_S)

    def _verify(self, node: str, processes: set[Process], were_halted: bool) -> dict[str, Any]:
        alive = sorted(process.pid for process in processes if process.is_alive())
        if not alive:
            return {"pids": [], "in_place": False, "why": f"{node} has no process to pause: its service is down"}
        is_paused = _remains_halted if were_halted else is_halted
        still_running = [pid for pid in alive if not is_paused(pid)]
        evidence: dict[str, Any] = {"pids": alive, "in_place": not still_running}
        return (
            {**evidence, "why": f"{node}: process {still_running[0]} is still running {scale_timeout(STOP_TIMEOUT_S):g} s after SIGSTOP"}
            if still_running
            else evidence
        )

    def undo(self, token: str) -> dict[str, Any]:
        """End the fault with id `token`, continuing the processes that no other fault keeps stopped. Return the evidence.

        It counts as exercised if a node had processes and they stayed stopped until the end.
        """
        pause = self._faults.pop(token, None)
        if pause is None:
            return {"exercised": False, "in_place": True, "nodes": {}}
        self._check_still_stopped(pause)
        duration = time.monotonic() - pause.since
        results: dict[str, Any] = {}
        for node, processes in pause.nodes.items():
            alive = [process for process in processes if process.is_alive()]
            unread = unread_bytes(alive[0].pid) if alive else 0
            results[node] = {"held": bool(processes) and node not in pause.broken, "stopped": len(processes), "unread_bytes": unread}
        still_paused = {process for other in self._faults.values() for processes in other.nodes.values() for process in processes}
        failures, notes = self._continue({node: processes - still_paused for node, processes in pause.nodes.items()})
        for node, note in notes.items():
            results[node]["note"] = note
        evidence = {
            "exercised": any(each["held"] for each in results.values()),
            "in_place": not failures,
            "nodes": results,
            "lasted_s": round(duration, 3),
        }
        reasons = failures or list(pause.broken.values())
        return {**evidence, **({"why": "; ".join(reasons)} if reasons else {})}

    def _continue(self, nodes: dict[str, set[Process]]) -> tuple[list[str], dict[str, str]]:
        """Release our claims on these processes. Return (failures, node -> why it is still stopped)."""
        by_key = {process_key(process): (node, process) for node, processes in nodes.items() for process in processes}
        released = self._claims.release("stop", by_key)
        # Releasing the last claim sends SIGCONT. Wait until those processes really run, or are only held at a crash point.
        resumed = {key: by_key[key][1] for key, each in released.items() if each.value is False and not each.why}
        deadline = time.monotonic() + scale_timeout(CONTINUE_TIMEOUT_S)
        while (
            still_stopped := [key for key, process in resumed.items() if process.is_alive() and is_stopped_by_signal(process.pid)]
        ) and time.monotonic() < deadline:
            time.sleep(POLL_INTERVAL_S)
        for process in sort_parents_first(process for _, process in by_key.values()):
            self.exempt(process, False)
        # Another harness may have stopped a process again just now.
        pids = sorted(resumed[key].pid for key in still_stopped if not self._claims.other_claimants("stop", key))
        failures = [f"processes {pids} are still paused"] if pids else []
        notes = {}
        for key, each in released.items():
            if each.others:
                notes[by_key[key][0]] = f"it is still paused: another harness (run {', '.join(each.others)}) pauses it too"
            elif each.value:
                notes.setdefault(by_key[key][0], "processes that were paused before the fault are still paused")
        return failures + [each.why for each in released.values() if each.why], notes

    def reapply(self, places: dict[str, Any]) -> None:
        """Record that a paused node was restarted. It is left running, because whoever starts a node waits until it serves."""
        for pause in self._faults.values():
            for node in pause.nodes.keys() & places.keys():
                paused = pause.nodes[node]
                if all(process.is_alive() for process in paused):
                    continue  # extra processes, such as a health check, do not mean a restart
                if any(process not in paused for process in node_processes(places[node]["pids"], places[node]["netns"])):
                    pause.broken[node] = f"{node} was restarted during the pause and kept running"

    def tick(self) -> None:
        """Record any paused nodes that someone else has continued."""
        for pause in self._faults.values():
            self._check_still_stopped(pause)

    def _check_still_stopped(self, pause: Pause) -> None:
        for node, processes in pause.nodes.items():
            if node not in pause.broken and any(_has_resumed(process) for process in processes):
                pause.broken.setdefault(node, f"{node} was resumed from outside the run before the pause ended")

    @property
    def fault_ids(self) -> list[str]:
        """The ids of the active faults."""
        return list(self._faults)

    def describe_active(self) -> list[str]:
        """Return a description of each process that this run keeps stopped."""
        return [f"process {process_from_key(key).pid} is paused" for _, key, _ in self._claims.own_claims("stop")]


def _remains_halted(pid: int) -> bool:
    """Return True if a process that was seen halted still runs none of its code. A thread may wake up to finish its system call."""
    return is_stop_in_effect(pid) or is_halted(pid)


def _has_resumed(process: Process) -> bool:
    """Return True if a paused process runs. A thread that is released from a crash point needs a moment to join the stop."""
    deadline = time.monotonic() + scale_timeout(JOIN_TIMEOUT_S)
    while process.is_alive() and not _remains_halted(process.pid):
        if time.monotonic() > deadline:
            return True
        time.sleep(POLL_INTERVAL_S)
    return False


def pause_mechanism() -> dict[str, Any]:
    """Check that SIGSTOP stops a child process, and return the result."""
    with sleeping_child() as pid:
        os.kill(pid, signal.SIGSTOP)
        deadline = time.monotonic() + scale_timeout(CONTINUE_TIMEOUT_S)
        while not is_stopped(pid):
            if time.monotonic() > deadline:
                return {"name": "SIGSTOP", "works": False, "why": "a process still runs after SIGSTOP", "mend": ""}
            time.sleep(0.001)
    return {"name": "SIGSTOP", "works": True}
