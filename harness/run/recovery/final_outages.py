"""Tells which nodes fail in the final phase, so that it outlasts a failover, but does not wait for a node that is known to be down."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Any

from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.records.not_leader import is_not_leader
from splitbrain.harness.core.verdicts.service import is_answer, is_read_only_txn

CONSUMING_OPS = ("drain", "dequeue", "ack")
IDLE_NS = 1_000_000_000  # longer than any pause between two final reads


class FinalOutages:
    """Watches one pass of the final reads. `is_futile` is set once they only retry on `unrecovered` nodes."""

    def __init__(self, nodes: Collection[str], unrecovered: Collection[str], read_only: Collection[str]) -> None:
        self._unrecovered, self._read_only = unrecovered, read_only
        self.is_futile = asyncio.Event()
        self._unasked = set(nodes)
        self._failing: set[str | None] = set()  # the nodes whose last op got no answer
        self._pending: set[Any] = set()  # the processes whose op may succeed
        self._useful_at = 0
        self.has_answers = self._has_written = False

    def observe(self, op: Op) -> None:
        """Take note of an op of this pass."""
        if op.type == INVOKE:
            self._observe_invocation(op)
            return
        self._pending.discard(op.process)
        if op.type == OK or is_not_leader(op.error) or (op.type == FAIL and is_answer(op.error)):
            self._failing.discard(op.node)
            self.has_answers = True
        else:
            self._failing.add(op.node)
        if not self._is_down(op.node):
            self._useful_at = op.time
        elif not self._unasked and not self._pending and op.time - self._useful_at >= IDLE_NS:
            self.is_futile.set()

    def _observe_invocation(self, op: Op) -> None:
        self._unasked.discard(op.node or "")
        if not self._is_down(op.node):
            self._pending.add(op.process)
            self._useful_at = op.time
        if op.f not in self._read_only and op.f not in CONSUMING_OPS and not is_read_only_txn(op.value):
            self._has_written = True

    def _is_down(self, node: str | None) -> bool:
        return node in self._unrecovered and node in self._failing

    def needs_another_pass(self) -> bool:
        """Return whether the pass gave up on a node of a system that had recovered, and may be repeated."""
        return bool(self._failing) and not self._unrecovered and not self._has_written
