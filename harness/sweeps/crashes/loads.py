"""Portions of a sweep's load that end at an event, and not after a number of operations."""

from __future__ import annotations

import asyncio
import time

from splitbrain.harness.store.crashes import Crash
from splitbrain.harness.sweeps.crashes.session import Session
from splitbrain.harness.sweeps.crashes.watch import CallWatch

OPS_PER_PORTION = 5
MAX_OPS_TO_DELETE = 60
DELETES = ("delete", "remove")


async def load_one_write(session: Session) -> None:
    """Continue the load until exactly one more write has succeeded."""
    earlier = session.acknowledged
    for _ in range(MAX_OPS_TO_DELETE):
        await session.load(1)
        if session.acknowledged > earlier:
            return


async def load_until_point(session: Session, watch: CallWatch, crash: Crash, node: str, stop: asyncio.Event) -> None:
    """Continue the load until a point's calls have come again, but no further: a second compaction may undo the harm of the first."""
    last_op = len(session.invoked_at) + crash.max_ops
    end = time.monotonic() + crash.max_s
    since_ns = watch.mark()
    while (len(session.invoked_at) < last_op or time.monotonic() < end) and not stop.is_set():
        earlier = session.acknowledged
        portion_ns = time.monotonic_ns()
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
