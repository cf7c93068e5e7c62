"""Full disk: the node's disk has no room left, and writes fail with ENOSPC until the fault ends.

Breaks        logs that end in the middle of an entry, compaction that needs space to free space, nodes that acknowledge what they could not
              write, nodes that cannot start again because starting needs space.
Kinds         left_bytes: the space that is left at first. Once the node has used it up, it has hit the full disk.
              until_met: the target makes the server need space, and the disk stays full until 2 s after it has said so, or exited.
              If it does neither, the fault is skipped.
Mechanism     an unnamed file takes the rest of the node's own file system (ext4 of 1 GiB on a loop device). It disappears when the agent
              ends, even if it is killed.
Proof         a write of our own fails with ENOSPC. Exercised: the node has used up the space that was left at first.
Undone by     heal, the run's end, the harness's death, the agent's death. A node that exits by itself meanwhile is not an anomaly; it is
              started again.
Cannot reach  a node that writes less than what is left; quotas, inodes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.full_disk import MET_FIELD
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.meeting_full_disk import RESUME_LIMIT_S, FullDiskMeeting
from splitbrain.nemeses.shared.outcomes import undone, verify_or_skip

MIN_MET_S = 2.0  # PostgreSQL exits only when its own recovery lacks space too, so an earlier end would hide that


class DiskFull(Fault):
    """Fill the disk."""

    name: ClassVar[str] = "disk_full"
    effect: ClassVar[str] = "disk:full"
    consequences: ClassVar = (Consequence.DAMAGES_FILES, Consequence.ENDS_PROCESS)
    impact: ClassVar = Impact(may_crash=True, disk="failing")
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    extra_heal_s: ClassVar[float] = RESUME_LIMIT_S
    title: ClassVar[str] = "the disk is full: no space left on device"
    options: ClassVar = {
        "left_bytes": Option(4096, "space that is left at first; the default is one block of a log", bounds=(0, 1e12)),
        "until_met": Option(False, "make the server need space, and wait until it reports that there is none, or exits"),
    }

    def __init__(self) -> None:
        self._meetings: dict[str, FullDiskMeeting] = {}  # by fault id: those in which every node has met the full disk

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, often the primary, or sometimes a minority."""
        return rng.choice(["one", "primary-or-one", "primary-or-one", "minority"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Fill the selected nodes' disks."""
        if not params.get("until_met"):
            return await _fill(plane, token, targets, params)
        if view.running is None:
            return Outcome("skipped", "there is no target that could meet a full disk")
        meeting = FullDiskMeeting(view.running, targets, view.logs)
        if why := await meeting.rehearse():
            return Outcome("skipped", f"its server cannot be made to need disk space: {why}", {"impossible": True})
        outcome = await _fill(plane, token, targets, params)
        if outcome.result != "injected":
            return outcome
        if why := await meeting.await_evidence():
            freed = await undone(plane, token)
            if freed.result != "healed":
                return freed
            await meeting.resume()
            if lapse := freed.evidence.get("unverified"):  # the disk has missed the data, so nothing shows that the server needs no space
                return Outcome("skipped", str(lapse), {"impossible": True, "lacking": True})
            return Outcome("skipped", why, {"impossible": True})
        self._meetings[token] = meeting
        await asyncio.sleep(MIN_MET_S)
        return Outcome("injected", evidence={**outcome.evidence, MET_FIELD: meeting.met})

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Free the space."""
        outcome = await undone(plane, token)
        meeting = self._meetings.pop(token, None)
        if meeting is None:
            return outcome
        await meeting.resume()
        return Outcome(outcome.result, outcome.why, {**outcome.evidence, "exercised": True})


async def _fill(plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any]) -> Outcome:
    return await verify_or_skip(plane, token, await plane.disk(token, targets, full={"left": max(0, int(params["left_bytes"]))}))
