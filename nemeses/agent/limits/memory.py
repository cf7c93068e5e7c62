"""Limits a node's memory to a few megabytes above its current use.

This exposes caches that cannot grow, failed allocations, and processes that are killed in the middle of their work. With a control group
(`cgroups.py`), Linux first reclaims pages and then kills one of the node's processes. Without one, each process's address space is limited
with prlimit: allocations fail, and nothing is killed.
"""

from __future__ import annotations

import contextlib
import os
from typing import Any

from ..processes.process import Process
from ..processes.values import where_of
from ..undo.claims import Released, released
from ..undo.kinds import KINDS
from ..undo.ledger import Ledger
from .cgroups import Groups, read, tree
from .group_values import bytes_of, where_of_group
from .limits import Limit
from .rlimits import mechanism as prlimit_mechanism
from .rlimits import soft_and_hard

PAGE = os.sysconf("SC_PAGE_SIZE")
NEAR = 1 << 20
USAGE = {1: "memory.usage_in_bytes", 2: "memory.current"}


class Memory(Limit):
    """A limit on memory, in bytes above the usage at the start. If faults overlap, the smallest headroom applies."""

    name = "memory"

    def __init__(self, ledger: Ledger) -> None:
        found = tree("memory")
        self._claims = ledger.claims
        self._groups = Groups(ledger, "memory", found) if found is not None else None
        self._limit: dict[str, tuple[str, int, int]] = {}  # node -> (claim key of its group, headroom in bytes, resulting limit)
        self._before: dict[str, tuple[int, int]] = {}
        self._bounded: dict[str, dict[Process, int]] = {}

    def mechanism(self) -> dict[str, Any]:
        """Return the mechanism: a cgroup limit if a group can be created, otherwise a limit on the address space."""
        if self._groups is not None:
            refused = self._groups.why_not()
            if not refused:
                return {"name": f"cgroup v{self._groups.tree.version} memory limit", "works": True}
            self._groups = None
        return {**prlimit_mechanism(), "name": "prlimit of the address space"}

    def hold(self, node: str, members: list[Process], amounts: list[Any]) -> dict[str, Any]:
        """Set the limit, read it back, and return the evidence."""
        more = min(int(how) for how in amounts)
        if self._groups is None:
            return self._bound(node, members, more)
        folder = self._groups.enter(node, members)
        where = where_of_group(folder, self._groups.tree, "memory")
        known = self._limit.get(node, ("", 0, 0))
        if known[:2] != (where, more):
            used = int(read(f"{folder}/{USAGE[self._groups.tree.version]}"))
            known = self._limit[node] = (where, more, (used + more) // PAGE * PAGE)
        self._before.setdefault(node, self._counts(folder))
        taken = self._claims.take("memory", {where: known[2]}).get(where)
        if taken is None:
            raise OSError("it has just ended")
        own, seen = bytes_of(taken.was[1]) if taken.was else 0, bytes_of(KINDS["memory"].read(where)[1])
        why = taken.why or ("" if seen <= known[2] else f"the limit reads back as {seen:.0f}")
        if not why and own <= known[2]:
            why = f"its own limit of {own / 1e6:.0f} MB is already that strict: ask for less"
        shown = {"more_bytes": more, "limit_bytes": int(min(known[2], seen)), "in_place": not why}
        return {**shown, **({"why": f"{node}: {why}"} if why else {})}

    def _bound(self, node: str, members: list[Process], more: int) -> dict[str, Any]:
        bounded, wants = self._bounded.setdefault(node, {}), {}
        for process in members:
            if process not in bounded or not _is_bounded(process, bounded):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{process.pid}/statm") as file:
                    wants[process] = bounded.get(process) or int(file.read().split()[0]) * PAGE + more
        taken = self._claims.take("address-space", {where_of(process): want for process, want in wants.items()})
        bounded.update({process: want for process, want in wants.items() if where_of(process) in taken})
        whys = [each.why for each in taken.values() if each.why]
        wrong = [process.pid for process in members if process.alive() and not _is_bounded(process, bounded)]
        shown = {"more_bytes": more, "in_place": not wrong}
        return {**shown, "why": f"{node}: {(whys or [f'the address space of process {wrong[0]} is not bounded'])[0]}"} if wrong else shown

    def keep(self, node: str, members: list[Process], amounts: list[Any]) -> None:
        """Limit a restarted node again, relative to its new usage."""
        self.hold(node, members, amounts)

    def _counts(self, folder: str) -> tuple[int, int]:
        """Return (how often the group has hit its limit, how many processes Linux has killed because of it)."""
        try:
            if (version := self._groups.tree.version if self._groups is not None else 0) == 1:
                control = dict(line.split() for line in read(f"{folder}/memory.oom_control").splitlines())
                return int(read(f"{folder}/memory.failcnt")), int(control.get("oom_kill", 0))
            events = dict(line.split() for line in read(f"{folder}/memory.events").splitlines()) if version else {}
            return int(events.get("max", 0)), int(events.get("oom_kill", 0))
        except OSError:
            return 0, 0

    def figures(self, node: str) -> dict[str, Any]:
        """Report how often the limit was hit or, without a group, whether a process came near its limit or exited."""
        if self._groups is None:
            near = [process for process in self._bounded.get(node, ()) if _near(process)]
            return {"exercised": bool(near), "near_the_bound": len(near)}
        before, killed_before = self._before.get(node, (0, 0))
        met, killed = self._counts(self._groups.folders.get(node, ""))
        return {"exercised": met > before or killed > killed_before, "met": max(0, met - before), "killed": max(0, killed - killed_before)}

    def restore(self, node: str) -> Released:
        """Restore the original limits."""
        self._before.pop(node, None)
        ended = self._claims.drop("address-space", map(where_of, self._bounded.pop(node, {})))
        if self._groups is None:
            return released(node, ended)
        where, _, _ = self._limit.pop(node, ("", 0, 0))
        found = released(node, self._claims.drop("memory", [where]))
        return Released(found.left + self._groups.leave(node), found.notes)


def _is_bounded(process: Process, bounded: dict[Process, int]) -> bool:
    try:
        return process in bounded and 0 <= soft_and_hard(process.pid, "address-space")[0] <= bounded[process]
    except OSError:
        return not process.alive()


def _near(process: Process) -> bool:
    if not process.alive():
        return True
    try:
        with open(f"/proc/{process.pid}/status") as file:
            peak = next(int(line.split()[1]) * 1024 for line in file if line.startswith("VmPeak"))
        return peak + NEAR >= soft_and_hard(process.pid, "address-space")[0]
    except (OSError, StopIteration):
        return True
