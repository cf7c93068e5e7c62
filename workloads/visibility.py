"""Visibility: each key has one writer and is read on every node, to measure how soon all nodes show an acknowledged write.

Ops        read {"key", "value": null -> v}, write {"key", "value": v}
Values     1, 2, 3, ... for each key, one write at a time: their order is known, so a read's staleness is an exact number of versions
Load       one thread per node writes its own key, all others read random keys. A write with unknown outcome ends its key, because it may
           still take effect after the next one
Final      the latest keys are read on every node
Checker    as for register: linearizable-register, or the checker for a weaker --consistency
Needs      Register
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import INFO, INVOKE, Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.core.records.conditions import FinalRead, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.register import RegisterWorkload


class VisibilityWorkload(RegisterWorkload):
    """Registers with one writer each."""

    name: ClassVar[str] = "visibility"
    title: ClassVar[str] = "registers with one writer each, read on every node: how soon a write is visible, and how stale reads are"
    options: ClassVar[Mapping[str, Option]] = {}

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context._replace(options={**context.options, "lasting": False}))

    def load(self) -> Any:
        """Generate writes and reads without end. At least one thread reads."""
        if self.context.concurrency < 2:
            raise UsageError("visibility needs at least two threads, a writer and a reader", way_out="use --concurrency 2n")
        writers = min(len(self.context.nodes), self.context.concurrency - 1)
        return _Load(self.context.seed, self._key(0)[:-1], ((0, 0),) * writers)

    def conditions(self) -> list[WorkloadCondition]:
        """Expect reads on other nodes than the writer's. A key has one writer, so writes need not overlap."""
        return [ReadAfterWrite(["write"], ["read"], essential=True), FinalRead("read")]


class _Load(Generator):
    """Generates writes and reads. `keys` has (key number, last value written) for each writing thread; `turn` counts the reads."""

    __slots__ = ("keys", "prefix", "seed", "turn")

    def __init__(self, seed: int, prefix: str, keys: tuple[tuple[int, int], ...], turn: int = 0) -> None:
        self.seed, self.prefix, self.keys, self.turn = seed, prefix, keys, turn

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        thread = ctx.free[0]
        assert isinstance(thread, int)
        process = ctx.process_of[thread]
        if thread >= len(self.keys):
            request = {"key": self._name_key(Dice(self.seed, self.turn).below(len(self.keys))), "value": None}
            return Op(-1, ctx.time, process, INVOKE, "read", request), _Load(self.seed, self.prefix, self.keys, self.turn + 1)
        number, last = self.keys[thread]
        value = {"key": self._name_key(thread), "value": last + 1}
        return Op(-1, ctx.time, process, INVOKE, "write", value), self._with_key(thread, (number, last + 1))

    def update(self, ctx: Context, event: Op) -> Generator:
        thread = ctx.thread_of(event)
        if event.type != INFO or not isinstance(thread, int) or thread >= len(self.keys):
            return self
        # The write may still take effect after a later one, so the thread moves on to a new key.
        return self._with_key(thread, (self.keys[thread][0] + 1, 0))

    def _name_key(self, thread: int) -> str:
        return f"{self.prefix}{thread}-{self.keys[thread][0]}"

    def _with_key(self, thread: int, key: tuple[int, int]) -> _Load:
        return _Load(self.seed, self.prefix, (*self.keys[:thread], key, *self.keys[thread + 1 :]), self.turn)
