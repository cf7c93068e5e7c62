"""After every second outage, lets the readers reach the new primary before the writers do.

A new primary may serve old data until its first write, as a Raft leader does that commits no entry of its own. Writers that retry at once
hide that. But a deposed primary's stale reads need early writes, so the other outages are left alone.

A poll would report the new primary too late, so the clients' own operations decide:

1. An *outage* begins when an operation fails or is late, and no write has been acknowledged for a while. The next such write ends it.
2. Meanwhile a thread pauses after each failed write. The writes go on, since they measure the outage, but a read will probably be first.
3. When an interrupted reader is served again, all writes are *held* for a few reads. The run records that time, which is no outage.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.load import WritesHeld
from splitbrain.harness.core.generators import PENDING, Context, Generator, Thread
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.verdicts.service import is_answer, is_read_only_txn

LATE_NS = 250_000_000
RETRY_PAUSE_NS = 200_000_000  # below the shortest outage that is reported
HELD_READS, MAX_HOLD_NS = 10, 200_000_000  # a hold ends at the first of these limits


class WriteGate:
    """Follows the clients' operations, and decides whether a thread may write. `emit` records an event."""

    def __init__(self, read_only: Collection[str], emit: Emit) -> None:
        self._read_only, self._emit = read_only, emit
        self._invoked: dict[Thread, int] = {}
        self._failed_at: dict[Thread, int] = {}  # the threads whose last operation was not served
        self._written_at: int | None = None  # None before the first write, and during an outage
        self._outages = 0
        self._awaits_read = False
        self._held_since: int | None = None
        self._held_reads = 0

    def admits(self, thread: Thread, op: Op, now: int) -> bool:
        """Return whether the thread may send this operation at this time."""
        if self._held_since is not None:
            return self._is_read(op) or now >= self._held_since + MAX_HOLD_NS
        if self._awaits_read and thread in self._failed_at:
            return self._is_read(op) or now >= self._failed_at[thread] + RETRY_PAUSE_NS
        return True

    def observe(self, thread: Thread, op: Op) -> None:
        """Note an invocation or a completion."""
        if self._held_since is not None and op.time >= self._held_since + MAX_HOLD_NS:
            self._release(self._held_since + MAX_HOLD_NS)
        if op.type == INVOKE:
            self._invoked[thread] = op.time
            return
        is_served = op.type == OK or (op.type == FAIL and is_answer(op.error))
        is_late = op.time - self._invoked[thread] >= LATE_NS
        had_failed = self._failed_at.pop(thread, None) is not None
        if is_late or not is_served:
            self._note_interruption(op.time)
        if not is_served:
            self._failed_at[thread] = op.time
        elif self._is_read(op):
            self._note_read(op.time, has_resumed=is_late or had_failed)
        else:  # after a write, there is nothing left to wait for
            self._written_at, self._awaits_read = op.time, False
            self._release(op.time)

    def _is_read(self, op: Op) -> bool:
        return op.f in self._read_only or (op.f == "txn" and is_read_only_txn(op.value))

    def _note_interruption(self, now: int) -> None:
        if self._written_at is not None and now - self._written_at >= LATE_NS:
            self._written_at = None
            self._outages += 1
            self._awaits_read = self._outages % 2 == 0

    def _note_read(self, now: int, has_resumed: bool) -> None:
        if self._awaits_read and has_resumed:  # the reads of a deposed primary go on without a break
            self._awaits_read, self._held_since, self._held_reads = False, now, 0
        self._held_reads += 1
        if self._held_reads >= HELD_READS:
            self._release(now)

    def _release(self, now: int) -> None:
        if self._held_since is not None:
            self._emit(WritesHeld(self._held_since, until=now))
            self._held_since = None


@dataclass(frozen=True, slots=True)
class ReadsFirst(Generator):
    """Passes on the operations that the gate admits. Only `update` changes the gate, so the result of `op` may be discarded as usual."""

    gate: WriteGate
    load: Generator

    def op(self, ctx: Context) -> tuple[Any, Any]:
        op, successor = self.load.op(ctx)
        while op is not None and op is not PENDING and not self.gate.admits(ctx.thread_of(op), op, ctx.time):
            ctx = _mark_busy(ctx, ctx.thread_of(op))
            op, successor = self.load.op(ctx)
        return op, None if successor is None else ReadsFirst(self.gate, successor)

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.is_client:
            self.gate.observe(ctx.thread_of(event), event)
        return ReadsFirst(self.gate, self.load.update(ctx, event))


def _mark_busy(ctx: Context, thread: Thread) -> Context:
    """Return the context in which this thread is not free. Its `idled` differs, so that no generator answers from its cache."""
    free = tuple(other for other in ctx.free if other != thread)
    return Context(ctx.time, ctx.threads, free, ctx.process_of, ctx.clients, hash((ctx.idled, free)))
