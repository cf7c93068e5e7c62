"""Failed call: one write or sync of a file returns EIO or ENOSPC, and all later calls work.

Breaks        error handling: a write that is acknowledged although it, or its fsync, has failed or was short; a log that goes on after a
              gap; a failed fsync that is repeated.
Kinds         error = "EIO" or "ENOSPC". With `when = "before fsync wal/*"` that call fails; otherwise the next sync in the data folder.
              effect = "nothing": a write writes no byte, and a sync leaves the data unsynced. "short": a write that needs new blocks takes
              only its first bytes. "partial": the same, and the write of the rest fails. "dropped": a sync marks the data as written
              although it is not, as Linux does, and it leaves the page cache; it is lost unless the program writes it again.
Mechanism     the call is answered through seccomp. Only on a disk that the run has created. At the end the node is killed and started, as
              an operator would do.
Proof         the thread is held before the call. Exercised: the call returned the error. The evidence names a file system that behaves so.
Undone by     heal, the run's end. It is not an anomaly if the node exits by itself meanwhile; it is started again.
Cannot reach  dropped data that stays readable for a while; failures of other calls.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.points import FAILED_CALL_EFFECT, SYNC_CALLS, CallPattern, Hit, Point, describe_call
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.nemeses.shared.outcomes import proved, undone

NEXT_SYNC, SYNC_TIMEOUT_S = Point("before", CallPattern("sync")), 5.0
REAL_CAUSES = {  # (is it a write, error) -> where such a call fails and changes nothing
    (True, "EIO"): ("ext4", "it cannot read a block that the write needs"),
    (True, "ENOSPC"): ("btrfs", "it cannot reserve space, which even an overwrite needs"),
    (False, "EIO"): ("ext4", "the disk fails to flush its cache"),
    (False, "ENOSPC"): ("btrfs", "it cannot reserve space for the transaction"),
}
FULL_DISK, FAILED_WRITEBACK = ("ext4", "the disk is full"), ("ext4", "the disk fails to write the data")


class IoError(Fault):
    """Make one write or sync fail."""

    name: ClassVar[str] = "io_error"
    effect: ClassVar[str] = FAILED_CALL_EFFECT
    consequences: ClassVar = (Consequence.DAMAGES_FILES, Consequence.DROPS_UNSYNCED, Consequence.ENDS_PROCESS)
    impact: ClassVar = Impact(may_crash=True, disk="failing")
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "one write or fsync fails with EIO or ENOSPC; the node is restarted when the fault ends"
    options: ClassVar = {
        "error": Option("EIO", "the error that the call returns", ("EIO", "ENOSPC")),
        "effect": Option("nothing", "what the call does", ("nothing", "short", "partial", "dropped")),
    }
    fails: ClassVar[tuple[str, ...]] = ("write", *SYNC_CALLS)  # the calls before which a line's point may be

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, often the primary, and either error."""
        return rng.choice(["one", "primary-or-one"]), {"error": rng.choice(self.options["error"].choices)}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Fail the call at which a thread is held, or else the next sync of any of the selected nodes."""
        mechanism = (await plane.mechanisms()).get(self.effect)
        if mechanism is None or not mechanism.works:
            raise Unsupported(mechanism.why if mechanism else "this cluster cannot trace system calls")
        if view.hit is not None:
            return await self._fail(plane, token, view.hit, params)
        key = f"{self.name} {token}"
        await plane.points.arm(key, NEXT_SYNC, targets)
        try:
            hit = await asyncio.wait_for(plane.points.wait(key), scale_limit(SYNC_TIMEOUT_S))
            return await self._fail(plane, token, hit, params)
        except TimeoutError:
            return Outcome("skipped", f"there was no sync to fail: {await plane.points.release(key)}")
        finally:
            await plane.points.release(key)

    async def _fail(self, plane: FaultPlane, token: str, hit: Hit, params: Mapping[str, Any]) -> Outcome:
        if hit.moment != "before" or hit.call not in self.fails:
            return Outcome("skipped", f"only a write or sync that has not run can fail, and the point is {hit.says}")
        error, effect = params["error"], params.get("effect", "nothing")
        if effect in ("short", "partial") and not hit.short:
            return Outcome("skipped", f"only a write that needs a new block after its first can be short, and the point is {hit.says}")
        if effect == "dropped" and (hit.call == "write" or hit.path.endswith("/")):
            return Outcome("skipped", f"only the sync of a file can drop data, and the point is {hit.says}")
        evidence = await plane.fail_call(token, hit, getattr(errno, error), effect)
        state = evidence["nodes"][hit.node].setdefault("state", {})  # reported like the state after a power loss
        what, (file_system, cause) = _describe_failure(hit, error, effect, state.get("dropped_bytes", 0))
        says = f"{describe_call(hit.call, hit.path)} {what}; possible on {file_system}, when {cause}"
        state.update(file_system=file_system, says=says)
        return await proved(plane, token, evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Kill the node and start it."""
        return await undone(plane, token)


def _describe_failure(hit: Hit, error: str, effect: str, dropped_bytes: int) -> tuple[str, tuple[str, str]]:
    """Return what the call did, and where and when that can happen."""
    if effect == "dropped":
        return f"failed with {error}, and {dropped_bytes:,} unsynced bytes were dropped from the cache", FAILED_WRITEBACK
    if effect != "nothing":
        rest = f", and a write of the rest fails with {error}" if effect == "partial" else ""
        return f"took {hit.short:,} of {hit.size:,} bytes{rest}", FULL_DISK
    return f"failed with {error} and did nothing", FULL_DISK if hit.grows and error == "ENOSPC" else REAL_CAUSES[hit.call == "write", error]
