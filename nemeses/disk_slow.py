"""Slow disk: the node's disk is limited to a number of bytes and operations per second.

Breaks        failure detectors that see no failure, timeouts around a sync, leaders that delay everybody, unbounded queues.
Kinds         kib_per_s: kilobytes per second; ops_per_s: operations per second (0: no limit); both for reads and for writes.
Mechanism     Linux's throttle for the node's control group and the device under its data (cgroup v1 blkio.throttle, v2 io.max). The local
              cluster moves the node's processes into a group of their own, and back.
Proof         a synced write of our own in the node's group takes at least half the time that the limit implies (the times before and during
              the fault are reported). Exercised: the node used the device while it was slow.
Undone by     heal, the run's end, the harness's death, the agent's death (its watchdog restores the limits).
Cannot reach  with cgroup v1: what is written without a sync, which Linux writes back at full speed; the file system's journal.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import FaultCondition, Progress
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.outcomes import undone, verify_or_skip


class DiskSlow(Fault):
    """Throttle the disk."""

    name: ClassVar[str] = "disk_slow"
    effect: ClassVar[str] = "disk:slow"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "the disk is slow: throughput and IOPS are limited"
    options: ClassVar = {
        "kib_per_s": Option(64, "KiB per second; 0 means no limit", bounds=(0, 1e9)),
        "ops_per_s": Option(0, "operations per second; 0 means no limit", bounds=(0, 1e9)),
    }

    def nonsense(self, params: Mapping[str, Any]) -> str:
        """Return an error message if neither limit is set, otherwise ""."""
        return "" if params["kib_per_s"] or params["ops_per_s"] else "kib_per_s and ops_per_s are both 0, so nothing would be limited"

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, the primary or a minority, and limits that allow a few syncs per second."""
        return rng.choice(["one", "primary-or-one", "minority"]), {
            "kib_per_s": rng.choice([16, 64, 256]),
            "ops_per_s": rng.choice([0, 5, 20]),
        }

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Slow the selected nodes' disks."""
        limits = {"bytes_per_s": max(0, round(params["kib_per_s"] * 1024)), "per_s": max(0, round(params["ops_per_s"]))}
        return await verify_or_skip(plane, token, await plane.disk(token, targets, slow=limits))

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the original limits."""
        return await undone(plane, token)
