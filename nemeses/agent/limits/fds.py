"""Keeps a node's processes from opening more files, by lowering their descriptor limit to the lowest free descriptor.

accept, open and connect then fail with EMFILE, an error that servers expect but that is seldom tested. The limit is set with prlimit
(`rlimits.py`). Open descriptors stay open, and a closed one can be reused. Linux does not count refused opens, so the fault counts as
exercised if a process was under the limit until the end.
"""

from __future__ import annotations

import os
from typing import Any

from ..processes.process import Process
from ..processes.procfs import LISTENING, read_sockets
from ..processes.values import process_key
from ..undo.claims import ReleaseSummary, summarize_release
from ..undo.ledger import Ledger
from .limits import Limit
from .rlimits import mechanism, read_rlimit


class DescriptorLimit(Limit):
    """A limit on the number of free descriptors. If faults overlap, the smallest number applies."""

    name = "fds"

    def __init__(self, ledger: Ledger) -> None:
        self._claims = ledger.claims
        self._limits: dict[str, dict[Process, tuple[int, int]]] = {}  # node -> process -> (descriptors left free, the rlimit for that)
        self._waiting: dict[str, int] = {}  # node -> the highest number of unaccepted connections seen

    def mechanism(self) -> dict[str, Any]:
        """Report whether prlimit works on this machine."""
        return mechanism()

    def apply(self, node: str, members: list[Process], amounts: list[Any]) -> dict[str, Any]:
        """Lower the limits, read them back, and return the evidence."""
        reasons = self._lower(node, members, amounts)
        limits_by_process = self._limits[node]
        unlimited = [
            f"process {process.pid} still has its old limit"
            for process in members
            if process.is_alive() and not _is_limited(process, limits_by_process)
        ]
        limits = {str(process.pid): limits_by_process[process][1] for process in members if process in limits_by_process}
        report = {"limits": limits, "in_place": not unlimited}
        return {**report, "why": f"{node}: {(reasons or unlimited)[0]}"} if unlimited else report

    def maintain(self, node: str, members: list[Process], amounts: list[Any]) -> None:
        """Extend the limit to processes that have started since, and count the waiting connections."""
        if reasons := self._lower(node, members, amounts):
            raise OSError(reasons[0])

    def _lower(self, node: str, members: list[Process], amounts: list[Any]) -> list[str]:
        """Claim the limit for each process in which it is not yet in force. Return the reasons for any failures."""
        free_count = min(int(amount) for amount in amounts)
        limits_by_process = self._limits.setdefault(node, {})
        new_limits = {}
        for process in members:
            if limits_by_process.get(process, (-1, 0))[0] == free_count and _is_limited(process, limits_by_process):
                continue
            try:
                new_limits[process] = limit_leaving_free(process.pid, free_count)
            except (FileNotFoundError, ProcessLookupError):
                continue
        claim_results = self._claims.acquire("fds", {process_key(process): limit for process, limit in new_limits.items()})
        limits_by_process.update(
            {process: (free_count, limit) for process, limit in new_limits.items() if process_key(process) in claim_results}
        )
        self._waiting[node] = max(self._waiting.get(node, 0), *(count_unaccepted(process.pid) for process in members[:1]), 0)
        return [each.why for each in claim_results.values() if each.why]

    def statistics(self, node: str) -> dict[str, Any]:
        """Count the limited processes ("under"), those without a free descriptor ("full"), and unaccepted connections ("waiting")."""
        limits_by_process = self._limits.get(node, {})
        alive = [process for process in limits_by_process if process.is_alive()]
        limited = [process for process in alive if _is_limited(process, limits_by_process)]
        waiting = max(self._waiting.get(node, 0), *(count_unaccepted(process.pid) for process in limited[:1]), 0)
        ended = len(limits_by_process) - len(alive)
        full = sum(_is_full(process.pid) for process in limited)
        return {"exercised": bool(limited or ended), "under": len(limited), "full": full, "waiting": waiting, "ended": ended}

    def restore(self, node: str) -> ReleaseSummary:
        """Restore the original limits."""
        self._waiting.pop(node, None)
        return summarize_release(node, self._claims.release("fds", map(process_key, self._limits.pop(node, {}))))


def _is_limited(process: Process, limits_by_process: dict[Process, tuple[int, int]]) -> bool:
    """Return True if our limit, or a stricter one of another harness, is in force. A process that has exited also counts."""
    try:
        return process in limits_by_process and read_rlimit(process.pid, "fds")[0] <= limits_by_process[process][1]
    except OSError:
        return not process.is_alive()


def limit_leaving_free(pid: int, free_count: int) -> int:
    """Return the limit under which a process can open exactly `free_count` more descriptors."""
    used = {int(name) for name in os.listdir(f"/proc/{pid}/fd")}
    limit = 0
    # The limit bounds descriptor numbers, not their count. Walk up past `free_count` unused numbers, and stop at the next
    # unused one.
    while limit in used or free_count > 0:
        free_count -= limit not in used
        limit += 1
    return limit


def _is_full(pid: int) -> bool:
    try:
        return limit_leaving_free(pid, 0) >= read_rlimit(pid, "fds")[0]
    except OSError:
        return False


def count_unaccepted(pid: int) -> int:
    """Count the connections in the process's network namespace that have not been accepted yet."""
    return sum(each.unread for each in read_sockets(("tcp", "tcp6"), pid) if each.state == LISTENING)
