"""Keeps a node's processes from opening more files, by lowering their descriptor limit to the lowest free descriptor.

accept, open and connect then fail with EMFILE, an error that servers expect but that is seldom tested. The limit is set with prlimit
(`rlimits.py`). Open descriptors stay open, and a closed one can be reused. Linux does not count refused opens, so the fault counts as
exercised if a process was under the limit until the end.
"""

from __future__ import annotations

import os
from typing import Any

from ..processes.process import Process
from ..processes.values import where_of
from ..undo.claims import Released, released
from ..undo.ledger import Ledger
from .limits import Limit
from .rlimits import mechanism, soft_and_hard

LISTEN = "0A"


class Fds(Limit):
    """A limit on the number of free descriptors. If faults overlap, the smallest number applies."""

    name = "fds"

    def __init__(self, ledger: Ledger) -> None:
        self._claims = ledger.claims
        self._held: dict[str, dict[Process, tuple[int, int]]] = {}  # node -> process -> (descriptors left free, the rlimit for that)
        self._waiting: dict[str, int] = {}

    def mechanism(self) -> dict[str, Any]:
        """Report whether prlimit works on this machine."""
        return mechanism()

    def hold(self, node: str, members: list[Process], amounts: list[Any]) -> dict[str, Any]:
        """Lower the limits, read them back, and return the evidence."""
        whys = self._lower(node, members, amounts)
        held = self._held[node]
        wrong = [f"process {process.pid} still has its old limit" for process in members if process.alive() and not _under(process, held)]
        limits = {str(process.pid): held[process][1] for process in members if process in held}
        shown = {"limits": limits, "in_place": not wrong}
        return {**shown, "why": f"{node}: {(whys or wrong)[0]}"} if wrong else shown

    def keep(self, node: str, members: list[Process], amounts: list[Any]) -> None:
        """Extend the limit to processes that have started since, and count the waiting connections."""
        if whys := self._lower(node, members, amounts):
            raise OSError(whys[0])

    def _lower(self, node: str, members: list[Process], amounts: list[Any]) -> list[str]:
        """Claim the limit for each process in which it is not yet in force. Return the reasons for any failures."""
        left = min(int(how) for how in amounts)
        held = self._held.setdefault(node, {})
        wants = {}
        for process in members:
            if held.get(process, (-1, 0))[0] == left and _under(process, held):
                continue
            try:
                wants[process] = lowest_free(process.pid, left)
            except (FileNotFoundError, ProcessLookupError):
                continue
        taken = self._claims.take("fds", {where_of(process): want for process, want in wants.items()})
        held.update({process: (left, want) for process, want in wants.items() if where_of(process) in taken})
        self._waiting[node] = max(self._waiting.get(node, 0), *(unaccepted(process.pid) for process in members[:1]), 0)
        return [each.why for each in taken.values() if each.why]

    def figures(self, node: str) -> dict[str, Any]:
        """Count the limited processes ("under"), those without a free descriptor ("full"), and unaccepted connections ("waiting")."""
        held = self._held.get(node, {})
        alive = [process for process in held if process.alive()]
        under = [process for process in alive if _under(process, held)]
        waiting = max(self._waiting.get(node, 0), *(unaccepted(process.pid) for process in under[:1]), 0)
        ended = len(held) - len(alive)
        full = sum(_is_full(process.pid) for process in under)
        return {"exercised": bool(under or ended), "under": len(under), "full": full, "waiting": waiting, "ended": ended}

    def restore(self, node: str) -> Released:
        """Restore the original limits."""
        self._waiting.pop(node, None)
        return released(node, self._claims.drop("fds", map(where_of, self._held.pop(node, {}))))


def _under(process: Process, held: dict[Process, tuple[int, int]]) -> bool:
    """Return True if our limit, or a stricter one of another harness, is in force. A process that has exited also counts."""
    try:
        return process in held and soft_and_hard(process.pid, "fds")[0] <= held[process][1]
    except OSError:
        return not process.alive()


def lowest_free(pid: int, left: int) -> int:
    """Return the limit under which a process can open exactly `left` more descriptors."""
    used = {int(name) for name in os.listdir(f"/proc/{pid}/fd")}
    limit = 0
    while limit in used or left > 0:
        left -= limit not in used
        limit += 1
    return limit


def _is_full(pid: int) -> bool:
    try:
        return lowest_free(pid, 0) >= soft_and_hard(pid, "fds")[0]
    except OSError:
        return False


def unaccepted(pid: int) -> int:
    """Count the connections in the process's network namespace that have not been accepted yet."""
    waiting = 0
    for name in ("tcp", "tcp6"):
        try:
            with open(f"/proc/{pid}/net/{name}") as file:
                rows = [line.split() for line in file.readlines()[1:]]
        except OSError:
            continue
        waiting += sum(int(row[4].partition(":")[2], 16) for row in rows if row[3] == LISTEN)
    return waiting
