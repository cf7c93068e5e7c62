"""Portions of a sweep's load that end at an event, and not after a number of operations."""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import Protocol, runtime_checkable

from splitbrain.harness.core.protocols.target import Access, Target
from splitbrain.harness.core.readiness import PROBE_TIMEOUT_S
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.run.crashes.names import Names
from splitbrain.harness.run.crashes.session import Session
from splitbrain.harness.run.crashes.watch import CallWatch
from splitbrain.harness.store.crashes import BLOCK, Crash

OPS_PER_PORTION, MAX_OPS_TO_DELETE = 5, 60
DELETES = ("delete", "remove")


@runtime_checkable
class PadsValues(Protocol):
    """A target that lets a sweep choose the size of a value."""

    def count_spare_bytes(self) -> int:
        """Return how much longer than the shortest value the longest one may be."""

    async def pad_next_write(self, access: Access, count: int) -> None:
        """Make the next write this many bytes longer than the shortest one."""


def can_pad(target: Target) -> bool:
    """Return whether a write can be made to end anywhere in a block."""
    return isinstance(target, PadsValues) and target.count_spare_bytes() >= BLOCK - 1


async def load_until_edge(session: Session, watch: CallWatch, crash: Crash, target: Target, access: Access, node: str) -> None:
    """Continue the load with values whose size puts a block boundary at the edge of a record that a crash aims at.

    What the node adds to a value is unknown, so each write is measured, and corrects the size of the next.
    """
    assert crash.aim is not None and crash.point is not None
    names, end, shortest = Names(watch.run_id, crash.aim.temporary), 0, 0
    for _ in range(crash.max_ops):
        padding, begun_ns = -(end + shortest + crash.aim.edge) % BLOCK, time.monotonic_ns()
        if isinstance(target, PadsValues):
            with contextlib.suppress(Exception):  # the target's code may fail in any way if its node is down, which the check reports
                await asyncio.wait_for(target.pad_next_write(access, padding), scale_limit(PROBE_TIMEOUT_S))
        await session.load(1)
        if session.halted:
            return
        calls = [call for call in await watch.list_calls(node, begun_ns) if call.call == "write"]
        if writes := [call for call in calls if names.generalize(call.path) == crash.point.pattern.path]:
            end, added = writes[-1].offset + writes[-1].size, sum(write.size for write in writes)
            shortest = shortest if watch.kinds[-1] in DELETES else added - padding


async def load_one_write(session: Session) -> None:
    """Continue the load until exactly one more write has succeeded."""
    earlier = session.acknowledged
    for _ in range(MAX_OPS_TO_DELETE):
        await session.load(1)
        if session.acknowledged > earlier:
            return


async def load_until_point(session: Session, watch: CallWatch, crash: Crash, node: str, stop: asyncio.Event) -> None:
    """Continue the load until a point's calls have come again, but no further: a second compaction may undo the harm of the first."""
    last_op, end, since_ns = len(session.invoked_at) + crash.max_ops, time.monotonic() + crash.max_s, watch.mark()
    while (len(session.invoked_at) < last_op or time.monotonic() < end) and not stop.is_set():
        earlier, portion_ns = session.acknowledged, time.monotonic_ns()
        await session.load(OPS_PER_PORTION)
        if session.acknowledged == earlier or await watch.has_recurred(crash, node, since_ns):
            return
        since_ns = portion_ns  # the two calls may lie in two portions


async def load_until_delete(session: Session, watch: CallWatch) -> None:
    """End the load with a delete, if it has any. A merge can revive only keys that were deleted since the last one."""
    for _ in range(MAX_OPS_TO_DELETE if float(session.workload.context.options.get("removes", 0)) else 0):
        await session.load(1)
        if watch.kinds and watch.kinds[-1] in DELETES:
            return
