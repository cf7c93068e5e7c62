"""Failed call: one write or sync of a file returns EIO or ENOSPC, and all later calls work.

Breaks        error handling: a write that is acknowledged although it, or its fsync, has failed; a log that goes on after a gap.
Kinds         error = "EIO" or "ENOSPC". With `when = "before fsync wal/*"` that call fails; otherwise the next sync in the data folder.
Mechanism     the call is answered through seccomp and does nothing: a write writes no byte, and a sync leaves the data unsynced. Only on a
              disk that the run has created. At the end the node is killed and started, as an operator would do.
Proof         the thread is held before the call. Exercised: the call returned the error. The evidence names a file system that behaves so.
Undone by     heal, the run's end. It is not an anomaly if the node exits by itself meanwhile; it is started again.
Cannot reach  a failed sync after which Linux drops the unsynced data, so that a second sync succeeds without writing it; short writes.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.options import Option
from splitbrain.harness.core.protocols.conditions import FaultCondition, Recovery
from splitbrain.harness.core.protocols.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.points import FAILED_CALL_EFFECT, SYNC_CALLS, CallPattern, Hit, Point, describe_call
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.nemeses.shared.outcomes import proved, undone

NEXT_SYNC, SYNC_TIMEOUT_S = Point("before", CallPattern("sync")), 5.0
REAL_CAUSES = {  # (is it a write, error) -> where such a call fails and changes nothing
    (True, "EIO"): ("ext4", "it cannot read a block that the write needs"),
    (True, "ENOSPC"): ("btrfs", "it cannot reserve space, which even an overwrite needs"),
    (False, "EIO"): ("ext4", "the disk fails to flush its cache"),
    (False, "ENOSPC"): ("btrfs", "it cannot reserve space for the transaction"),
}


class IoError(Fault):
    """Make one write or sync fail."""

    name: ClassVar[str] = "io_error"
    effect: ClassVar[str] = FAILED_CALL_EFFECT
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "one write or fsync fails with EIO or ENOSPC; the node is restarted when the fault ends"
    options: ClassVar = {"error": Option("EIO", "the error that the call returns", ("EIO", "ENOSPC"))}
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
            return await self._fail(plane, token, view.hit, params["error"])
        key = f"{self.name} {token}"
        await plane.points.arm(key, NEXT_SYNC, targets)
        try:
            hit = await asyncio.wait_for(plane.points.wait(key), scale_limit(SYNC_TIMEOUT_S))
            return await self._fail(plane, token, hit, params["error"])
        except TimeoutError:
            return Outcome("skipped", f"there was no sync to fail: {await plane.points.release(key)}")
        finally:
            await plane.points.release(key)

    async def _fail(self, plane: FaultPlane, token: str, hit: Hit, error: str) -> Outcome:
        if hit.moment != "before" or hit.call not in self.fails:
            return Outcome("skipped", f"only a write or sync that has not run can fail, and the point is {hit.says}")
        evidence = await plane.fail_call(token, hit, getattr(errno, error))
        file_system, cause = REAL_CAUSES[hit.call == "write", error]
        says = f"{describe_call(hit.call, hit.path)} failed with {error} and did nothing; possible on {file_system}, when {cause}"
        evidence["nodes"][hit.node]["state"] = {"file_system": file_system, "says": says}  # reported like the state after a power loss
        return await proved(plane, token, evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Kill the node and start it."""
        return await undone(plane, token)
