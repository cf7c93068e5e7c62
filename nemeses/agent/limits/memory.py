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
from ..processes.values import process_key
from ..undo.claims import ReleaseSummary, summarize_release
from ..undo.kinds import KINDS
from ..undo.ledger import Ledger
from .cgroups import NodeGroups, find_hierarchy, read
from .group_values import group_key, parse_memory_limit
from .limits import Limit
from .rlimits import mechanism as prlimit_mechanism
from .rlimits import read_rlimit

PAGE_SIZE = os.sysconf("SC_PAGE_SIZE")
NEAR_LIMIT_BYTES = 1 << 20
USAGE_FILE = {1: "memory.usage_in_bytes", 2: "memory.current"}


class MemoryHeadroom(Limit):
    """A limit on memory, in bytes above the usage at the start. If faults overlap, the smallest headroom applies."""

    name = "memory"

    def __init__(self, ledger: Ledger) -> None:
        hierarchy = find_hierarchy("memory")
        self._claims = ledger.claims
        self._groups = NodeGroups(ledger, "memory", hierarchy) if hierarchy is not None else None
        self._limit: dict[str, tuple[str, int, int]] = {}  # node -> (claim key of its group, headroom in bytes, resulting limit)
        self._initial_counts: dict[str, tuple[int, int]] = {}  # node -> the result of `_counts` before the fault
        self._bounded: dict[str, dict[Process, int]] = {}  # node -> process -> its address space limit

    def mechanism(self) -> dict[str, Any]:
        """Return the mechanism: a cgroup limit if a group can be created, otherwise a limit on the address space."""
        if self._groups is not None:
            refused = self._groups.unavailable_reason()
            if not refused:
                return {"name": f"cgroup v{self._groups.hierarchy.version} memory limit", "works": True}
            self._groups = None
        return {**prlimit_mechanism(), "name": "prlimit of the address space"}

    def apply(self, node: str, members: list[Process], amounts: list[Any]) -> dict[str, Any]:
        """Set the limit, read it back, and return the evidence."""
        headroom = min(int(amount) for amount in amounts)
        if self._groups is None:
            return self._limit_address_space(node, members, headroom)
        folder = self._groups.enter(node, members)
        key = group_key(folder, self._groups.hierarchy, "memory")
        # Measure the usage only for a new group or a new headroom. This runs every second, and the limit would otherwise
        # follow the node's growth.
        key_headroom_limit = self._limit.get(node, ("", 0, 0))
        if key_headroom_limit[:2] != (key, headroom):
            used = int(read(f"{folder}/{USAGE_FILE[self._groups.hierarchy.version]}"))
            key_headroom_limit = self._limit[node] = (key, headroom, (used + headroom) // PAGE_SIZE * PAGE_SIZE)
        self._initial_counts.setdefault(node, self._counts(folder))
        claim_result = self._claims.acquire("memory", {key: key_headroom_limit[2]}).get(key)
        if claim_result is None:
            raise OSError("it has just exited")
        # The value is [version, limit, swap limit]. The fault fails if our limit is not in force, or is no stricter than
        # the original.
        original_limit, actual_limit = (
            parse_memory_limit(claim_result.was[1]) if claim_result.was else 0,
            parse_memory_limit(KINDS["memory"].read(key)[1]),
        )
        why = claim_result.why or ("" if actual_limit <= key_headroom_limit[2] else f"the limit reads back as {actual_limit:.0f}")
        if not why and original_limit <= key_headroom_limit[2]:
            why = f"its existing limit of {original_limit / 1000000.0:.0f} MB is already that strict: use a lower limit"
        report = {"more_bytes": headroom, "limit_bytes": int(min(key_headroom_limit[2], actual_limit)), "in_place": not why}
        return {**report, **({"why": f"{node}: {why}"} if why else {})}

    def _limit_address_space(self, node: str, members: list[Process], headroom: int) -> dict[str, Any]:
        bounded, new_limits = self._bounded.setdefault(node, {}), {}
        # A process keeps the limit that it got first. For a new one, add the headroom to its size, the first field of statm.
        for process in members:
            if process not in bounded or not _is_bounded(process, bounded):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{process.pid}/statm") as file:
                    new_limits[process] = bounded.get(process) or int(file.read().split()[0]) * PAGE_SIZE + headroom
        claim_results = self._claims.acquire("address-space", {process_key(process): limit for process, limit in new_limits.items()})
        bounded.update({process: limit for process, limit in new_limits.items() if process_key(process) in claim_results})
        reasons = [each.why for each in claim_results.values() if each.why]
        unbounded = [process.pid for process in members if process.is_alive() and not _is_bounded(process, bounded)]
        report = {"more_bytes": headroom, "in_place": not unbounded}
        return (
            {**report, "why": f"{node}: {(reasons or [f'the address space of process {unbounded[0]} is not limited'])[0]}"}
            if unbounded
            else report
        )

    def maintain(self, node: str, members: list[Process], amounts: list[Any]) -> None:
        """Limit a restarted node again, relative to its new usage."""
        self.apply(node, members, amounts)

    def _counts(self, folder: str) -> tuple[int, int]:
        """Return (how often the group has hit its limit, how many processes Linux has killed because of it)."""
        try:
            if (version := self._groups.hierarchy.version if self._groups is not None else 0) == 1:
                control = dict(line.split() for line in read(f"{folder}/memory.oom_control").splitlines())
                return int(read(f"{folder}/memory.failcnt")), int(control.get("oom_kill", 0))
            events = dict(line.split() for line in read(f"{folder}/memory.events").splitlines()) if version else {}
            return int(events.get("max", 0)), int(events.get("oom_kill", 0))
        except OSError:
            return 0, 0

    def statistics(self, node: str) -> dict[str, Any]:
        """Report how often the limit was hit or, without a group, whether a process came near its limit or exited."""
        if self._groups is None:
            near = [process for process in self._bounded.get(node, ()) if _is_near_limit(process)]
            return {"exercised": bool(near), "near_the_bound": len(near)}
        hits_before, killed_before = self._initial_counts.get(node, (0, 0))
        hits, killed = self._counts(self._groups.folders.get(node, ""))
        return {
            "exercised": hits > hits_before or killed > killed_before,
            "met": max(0, hits - hits_before),
            "killed": max(0, killed - killed_before),
        }

    def restore(self, node: str) -> ReleaseSummary:
        """Restore the original limits."""
        self._initial_counts.pop(node, None)
        released = self._claims.release("address-space", map(process_key, self._bounded.pop(node, {})))
        if self._groups is None:
            return summarize_release(node, released)
        key, _, _ = self._limit.pop(node, ("", 0, 0))
        summary = summarize_release(node, self._claims.release("memory", [key]))
        return ReleaseSummary(summary.left + self._groups.leave(node), summary.notes)


def _is_bounded(process: Process, bounded: dict[Process, int]) -> bool:
    try:
        return process in bounded and 0 <= read_rlimit(process.pid, "address-space")[0] <= bounded[process]
    except OSError:
        return not process.is_alive()


def _is_near_limit(process: Process) -> bool:
    if not process.is_alive():
        return True
    try:
        with open(f"/proc/{process.pid}/status") as file:
            peak = next(int(line.split()[1]) * 1024 for line in file if line.startswith("VmPeak"))
        return peak + NEAR_LIMIT_BYTES >= read_rlimit(process.pid, "address-space")[0]
    except (OSError, StopIteration):
        return True
