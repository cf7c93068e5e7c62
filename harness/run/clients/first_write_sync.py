"""Syncs what a system creates for a run's first write, such as a stream, which in real use would be long on disk.

The load stands still meanwhile. A sync under load can store a file's new size without its data, and so decide what a power cut leaves.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection

from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.verdicts.service import is_read_only_txn

DRAIN_S = 0.1  # for the requests in flight


class FirstWriteSync:
    """Holds the load once, after its first acknowledged write."""

    def __init__(self, read_only: Collection[str]) -> None:
        self._read_only, self._has_written = read_only, asyncio.Event()
        self.is_holding = False

    def observe(self, op: Op) -> None:
        """Take note of a recorded op."""
        if op.is_client and op.type == OK and op.f not in self._read_only and not is_read_only_txn(op.value):
            self._has_written.set()

    async def watch(self, sync: Callable[[], Awaitable[None]], healthy_s: float, wake: Callable[[], None]) -> None:
        """Sync after the first write, unless the faults have begun by then. `wake` makes the interpreter ask for ops again."""
        try:
            await asyncio.wait_for(self._has_written.wait(), healthy_s - DRAIN_S)
        except TimeoutError:
            return
        self.is_holding = True
        try:
            await asyncio.sleep(DRAIN_S)
            await sync()
        finally:
            self.is_holding = False
            wake()  # no request is in flight whose completion would do that


class HeldLoad(Generator):
    """Yields its child's ops, except during the sync."""

    __slots__ = ("child", "sync")

    def __init__(self, sync: FirstWriteSync, child: Generator) -> None:
        self.sync, self.child = sync, child

    def op(self, ctx: Context) -> Answer:
        if self.sync.is_holding:
            return PENDING, self
        op, successor = self.child.op(ctx)
        return op, (HeldLoad(self.sync, successor) if successor is not None else None)

    def update(self, ctx: Context, event: Op) -> Generator:
        self.sync.observe(event)
        updated = self.child.update(ctx, event)
        return self if updated is self.child else HeldLoad(self.sync, updated)
