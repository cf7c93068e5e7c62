"""Limits a node's processes to a few percent of one CPU.

A slow node can do more harm than a dead one: it keeps its leases, answers some calls, and is late for all others. The limit is a control
group's quota where possible (`cgroups.py`); otherwise the processes are repeatedly stopped and continued (`cpu_turns.py`).

The limit is verified by running a busy process under it and measuring its share. It counts as exercised if the group was throttled, or if
the stop-and-continue cycle ran until the end.
"""

from __future__ import annotations

import os
import time
from typing import Any

from ..processes.process import Process, identify
from ..undo.claims import Released, released
from ..undo.ledger import Ledger
from .cgroups import Groups, read, tree
from .cpu_turns import TURN_S, Throttle
from .group_values import PERIOD_US, share_above, share_of, where_of_group
from .limits import Limit

WINDOW_PERIODS = 6
SLACK = 1.4  # tolerance factor: the partial periods at both ends of the window may each get a full quota
LEAST_PERCENT = 0.1
LOOKS = 4  # windows are averaged, because on a busy host the throttling process may wake up late once


class Cpu(Limit):
    """A limit on CPU time, in percent of one CPU. If faults overlap, the smallest share applies."""

    name = "cpu"

    def __init__(self, ledger: Ledger) -> None:
        found = tree("cpu")
        self._claims = ledger.claims
        self._groups = Groups(ledger, "cpu", found) if found is not None else None
        self._where: dict[str, str] = {}  # node -> the claim key of its group
        self.throttle = Throttle(ledger)
        self._slowed: dict[str, set[Process]] = {}
        self._throttled: dict[str, int] = {}
        self._broken: set[str] = set()

    def mechanism(self) -> dict[str, Any]:
        """Return the mechanism: a cgroup quota if a group can be created, otherwise SIGSTOP and SIGCONT."""
        if self._groups is not None:
            refused = self._groups.why_not()
            if not refused:
                return {"name": f"cgroup v{self._groups.tree.version} quota", "works": True}
            self._groups = None
        return {"name": "SIGSTOP and SIGCONT in turns", "works": True}

    def hold(self, node: str, members: list[Process], amounts: list[Any]) -> dict[str, Any]:
        """Apply the smallest share, verify it with a busy probe process, and return the evidence."""
        percent = min(float(how) for how in amounts)
        share = max(percent, LEAST_PERCENT) / 100
        if self._groups is None:
            self._keep(node, members, share)
            window = 4 * TURN_S
        else:
            own, period = self._take(node, members, share)
            if own <= max(float(amounts[-1]), LEAST_PERCENT) / 100:
                why = f"{node} has a limit of its own of {own * 100:g} % of a CPU: ask for less"
                return {"percent": percent, "in_place": False, "why": why}
            window = max(WINDOW_PERIODS * period / 1e6, 0.1)
        allowed = share * SLACK + (0 if self._groups is None else share * 2 * PERIOD_US / 1e6 / window)
        total = seen = 0.0
        for look in range(1, LOOKS + 1):
            total += self._measure(node, share, window)
            if (seen := total / look) <= allowed:
                break
        shown = {"percent": percent, "seen_percent": round(seen * 100, 2), "in_place": seen <= allowed}
        return shown if shown["in_place"] else {**shown, "why": f"{node}: a process under the limit still got {seen:.0%} of a CPU"}

    def keep(self, node: str, members: list[Process], amounts: list[Any]) -> None:
        """Extend the limit to processes that have started since."""
        share = max(min(float(how) for how in amounts), LEAST_PERCENT) / 100
        if self._groups is None:
            self._keep(node, members, share)
            if not self.throttle.lives:
                self._broken.add(node)
        else:
            self._take(node, members, share)

    def sweep(self, now: float) -> None:
        """Check whether another harness has begun to stop the processes."""
        self.throttle.look()

    def _take(self, node: str, members: list[Process], share: float) -> tuple[float, int]:
        """Claim the quota of the node's group. Return (the share that it had without faults, the period in microseconds)."""
        assert self._groups is not None
        folder = self._groups.enter(node, members)
        where = where_of_group(folder, self._groups.tree, "cpu")
        if self._where.get(node) != where:
            self._where[node], self._throttled[node] = where, self._count(folder)
        above = share_above(folder, self._groups.tree)
        taken = self._claims.take("cpu", {where: min(share, above)}).get(where)
        if taken is None or taken.why:
            raise OSError(taken.why if taken is not None else "it has just ended")
        return min(above, share_of(taken.was)), taken.value[1]

    def _keep(self, node: str, members: list[Process], share: float) -> None:
        slowed = self._slowed.setdefault(node, set())
        for process in members:
            self.throttle.hold(process, share)
            slowed.add(process)

    def _measure(self, node: str, share: float, window: float) -> float:
        """Return the share of a CPU that a busy probe process gets under the limit during `window` seconds."""
        (go, start), (answer, tell) = os.pipe(), os.pipe()
        child = os.fork()
        if child == 0:
            try:
                os.read(go, 1)
                if self._groups is not None:
                    self._groups.join(node)
                begin, used = time.monotonic(), time.process_time()
                while time.monotonic() - begin < window:
                    pass
                os.write(tell, repr((time.process_time() - used) / (time.monotonic() - begin)).encode())
            finally:
                os._exit(0)
        os.close(tell)
        process = identify(child)
        assert process is not None
        try:
            if self._groups is None:
                self.throttle.hold(process, share)
            os.write(start, b".")
            said = os.read(answer, 64)
            if not said:
                raise OSError("a process of ours could not be put under its limit")
            return float(said)
        finally:
            if self._groups is None:
                self.throttle.release(process)
            os.kill(child, 9)
            os.waitpid(child, 0)
            for fd in (go, start, answer):
                os.close(fd)

    def _count(self, folder: str) -> int:
        fields = dict(line.split() for line in read(f"{folder}/cpu.stat").splitlines())
        return int(fields.get("nr_throttled", 0))

    def figures(self, node: str) -> dict[str, Any]:
        """Report how often the group was throttled or, without a group, whether the stop-and-continue cycle kept running."""
        if self._groups is None:
            alive = any(process.alive() for process in self._slowed.get(node, ()))
            return {"exercised": alive and self.throttle.lives and node not in self._broken}
        try:
            times = self._count(self._groups.folders[node]) - self._throttled.get(node, 0)
        except (OSError, KeyError):
            return {"exercised": False, "throttled": 0}
        return {"exercised": times > 0, "throttled": times}

    def restore(self, node: str) -> Released:
        """Restore the original quota."""
        self._throttled.pop(node, None)
        self._broken.discard(node)
        for process in self._slowed.pop(node, set()):
            self.throttle.release(process)
        if self._groups is None:
            return Released([], [])
        found = released(node, self._claims.drop("cpu", [self._where.pop(node, "")]))
        return Released(found.left + self._groups.leave(node), found.notes)
