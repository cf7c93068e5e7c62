"""Limits a node's processes to a few percent of one CPU.

A slow node can do more harm than a dead one: it keeps its leases, answers some calls, and is late for all others. The limit is a control
group's quota where possible (`cgroups.py`); otherwise the processes are repeatedly stopped and continued (`duty_cycle.py`).

The limit is verified by running a busy process under it and measuring its share. It counts as exercised if the group was throttled, or if
the stop-and-continue cycle ran until the end.
"""

from __future__ import annotations

import os
import time
from typing import Any

from ..processes.process import Process, identify_process
from ..processes.stop_order import sort_children_first, sort_parents_first
from ..undo.claims import ReleaseSummary, summarize_release
from ..undo.ledger import Ledger
from .cgroups import NodeGroups, find_hierarchy, read
from .duty_cycle import CYCLE_S, SignalThrottle
from .group_values import PERIOD_US, ancestor_cpu_share, group_key, share_of
from .limits import Limit

WINDOW_PERIODS = 6
SLACK = 1.4  # tolerance factor: the partial periods at both ends of the window may each get a full quota
MIN_PERCENT = 0.1
MAX_WINDOWS = 4  # windows are averaged, because on a busy host the throttling process may wake up late once


class CpuLimit(Limit):
    """A limit on CPU time, in percent of one CPU. If faults overlap, the smallest share applies."""

    name = "cpu"

    def __init__(self, ledger: Ledger) -> None:
        hierarchy = find_hierarchy("cpu")
        self._claims = ledger.claims
        self._groups = NodeGroups(ledger, "cpu", hierarchy) if hierarchy is not None else None
        self._claim_keys: dict[str, str] = {}  # node -> the claim key of its group
        self.throttle = SignalThrottle(ledger)
        self._slowed: dict[str, set[Process]] = {}  # node -> its processes that are throttled by signals
        self._throttled: dict[str, int] = {}  # node -> how often its group had been throttled before the fault
        self._interrupted: set[str] = set()  # nodes for which the signalling child was found dead

    def mechanism(self) -> dict[str, Any]:
        """Return the mechanism: a cgroup quota if a group can be created, otherwise SIGSTOP and SIGCONT."""
        if self._groups is not None:
            refusal = self._groups.unavailable_reason()
            if not refusal:
                return {"name": f"cgroup v{self._groups.hierarchy.version} quota", "works": True}
            self._groups = None
        return {"name": "alternating SIGSTOP and SIGCONT", "works": True}

    def apply(self, node: str, members: list[Process], amounts: list[Any]) -> dict[str, Any]:
        """Apply the smallest share, verify it with a busy probe process, and return the evidence.

        `amounts` has the percentage of each active fault on this node, the newest last.
        """
        percent = min(float(amount) for amount in amounts)
        share = max(percent, MIN_PERCENT) / 100
        if self._groups is None:
            self._throttle_by_signals(node, members, share)
            window = 4 * CYCLE_S
        else:
            original_share, period = self._claim_quota(node, members, share)
            if original_share <= max(float(amounts[-1]), MIN_PERCENT) / 100:
                why = f"{node} is already limited to {original_share * 100:g} % of a CPU: use a lower limit"
                return {"percent": percent, "in_place": False, "why": why}
            window = max(WINDOW_PERIODS * period / 1e6, 0.1)
        # The highest share that the probe may get. With a quota, allow for two extra periods in the window.
        allowed = share * SLACK + (0 if self._groups is None else share * 2 * PERIOD_US / 1e6 / window)
        total = measured = 0.0
        for window_count in range(1, MAX_WINDOWS + 1):
            total += self._measure(node, share, window)
            if (measured := total / window_count) <= allowed:
                break
        report = {"percent": percent, "seen_percent": round(measured * 100, 2), "in_place": measured <= allowed}
        return report if report["in_place"] else {**report, "why": f"{node}: a process under the limit still got {measured:.0%} of a CPU"}

    def maintain(self, node: str, members: list[Process], amounts: list[Any]) -> None:
        """Extend the limit to processes that have started since."""
        share = max(min(float(amount) for amount in amounts), MIN_PERCENT) / 100
        if self._groups is None:
            self._throttle_by_signals(node, members, share)
            if not self.throttle.is_running:
                self._interrupted.add(node)
        else:
            self._claim_quota(node, members, share)

    def sweep(self, now: float) -> None:
        """Check whether another harness has begun to stop the processes."""
        self.throttle.refresh()

    def _claim_quota(self, node: str, members: list[Process], share: float) -> tuple[float, int]:
        """Claim the quota of the node's group. Return (the share that it had without faults, the period in microseconds)."""
        assert self._groups is not None
        folder = self._groups.enter(node, members)
        key = group_key(folder, self._groups.hierarchy, "cpu")
        if self._claim_keys.get(node) != key:
            self._claim_keys[node], self._throttled[node] = key, self._times_throttled(folder)
        ancestor_share = ancestor_cpu_share(folder, self._groups.hierarchy)
        claim_result = self._claims.acquire("cpu", {key: min(share, ancestor_share)}).get(key)
        if claim_result is None or claim_result.why:
            raise OSError(claim_result.why if claim_result is not None else "it has just exited")
        return min(ancestor_share, share_of(claim_result.was)), claim_result.value[1]

    def _throttle_by_signals(self, node: str, members: list[Process], share: float) -> None:
        slowed = self._slowed.setdefault(node, set())
        for process in sort_parents_first(members):
            self.throttle.limit(process, share)
            slowed.add(process)

    def _measure(self, node: str, share: float, window: float) -> float:
        """Return the share of a CPU that a busy probe process gets under the limit during `window` seconds."""
        (start_read, start_write), (reply_read, reply_write) = os.pipe(), os.pipe()
        child = os.fork()
        if child == 0:
            try:
                # Wait until the parent has put us under the signal throttle, if that is used. Then spin, and report CPU time
                # divided by elapsed time.
                os.read(start_read, 1)
                if self._groups is not None:
                    self._groups.join(node)
                begin, used = time.monotonic(), time.process_time()
                while time.monotonic() - begin < window:
                    pass
                os.write(reply_write, repr((time.process_time() - used) / (time.monotonic() - begin)).encode())
            finally:
                os._exit(0)
        os.close(reply_write)
        process = identify_process(child)
        assert process is not None
        try:
            if self._groups is None:
                self.throttle.limit(process, share)
            os.write(start_write, b".")
            reply = os.read(reply_read, 64)
            if not reply:
                raise OSError("a test process could not be put under the node's limit")
            return float(reply)
        finally:
            if self._groups is None:
                self.throttle.release(process)
            os.kill(child, 9)
            os.waitpid(child, 0)
            for fd in (start_read, start_write, reply_read):
                os.close(fd)

    def _times_throttled(self, folder: str) -> int:
        fields = dict(line.split() for line in read(f"{folder}/cpu.stat").splitlines())
        return int(fields.get("nr_throttled", 0))

    def statistics(self, node: str) -> dict[str, Any]:
        """Report how often the group was throttled or, without a group, whether the stop-and-continue cycle kept running."""
        if self._groups is None:
            alive = any(process.is_alive() for process in self._slowed.get(node, ()))
            return {"exercised": alive and self.throttle.is_running and node not in self._interrupted}
        try:
            times = self._times_throttled(self._groups.folders[node]) - self._throttled.get(node, 0)
        except (OSError, KeyError):
            return {"exercised": False, "throttled": 0}
        return {"exercised": times > 0, "throttled": times}

    def restore(self, node: str) -> ReleaseSummary:
        """Restore the original quota."""
        self._throttled.pop(node, None)
        self._interrupted.discard(node)
        for process in sort_children_first(self._slowed.pop(node, set())):
            self.throttle.release(process)
        if self._groups is None:
            return ReleaseSummary([], [])
        summary = summarize_release(node, self._claims.release("cpu", [self._claim_keys.pop(node, "")]))
        return ReleaseSummary(summary.left + self._groups.leave(node), summary.notes)
