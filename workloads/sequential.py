"""Sequential: small groups of keys, each written once; readers look at the keys of a group one after the other.

Ops        write {"key", "value": 1}, read {"key", "value": null -> 1 or null}
Values     each key is written once
Load       in each group, one process writes two keys in order, and another writes the third. Then eight readers each read all three, the
           second before the first. There is no single order if a reader finds the second without the first, or if two readers see the two
           writers in opposite orders
Checker    sequential-register over all keys; with another --consistency the register checker of that model
Needs      Register
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.protocols.capabilities import Register
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload
from splitbrain.harness.core.records.conditions import ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.register import select_register_checker

WRITER_KEYS: tuple[tuple[int, ...], ...] = ((0, 1), (2,))  # the keys that each writes, in order
READ_ORDERS = ((1, 0, 2), (2, 1, 0), (1, 2, 0))  # the orders in which a reader reads the keys: later writes first
READERS_PER_GROUP = 8


class SequentialWorkload(Workload):
    """Registers that all processes must see change in one order."""

    name: ClassVar[str] = "sequential"
    title: ClassVar[str] = "keys written in order and read backwards: all processes agree on one order; sequential"
    options: ClassVar[Mapping[str, Option]] = {"groups": Option(2, "number of active key groups; with more, each is read for longer")}
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    model: ClassVar[str] = "sequential"

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Register."""
        return Register

    def load(self) -> Any:
        """Generate groups of keys without end."""
        groups = max(1, int(self.context.options.get("groups", 2)))
        return _Load(self.context.seed, self.context.prefix, tuple((number, 0) for number in range(groups)), groups, {})

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        if op.f == "read":
            return client.read(op.value["key"], ext=op.ext)
        return client.write(op.value["key"], op.value["value"], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the value of a read."""
        return Completion(value={"key": op.value["key"], "value": answer} if op.f == "read" else op.value)

    def judges(self) -> list[CheckerSpec]:
        """Check for one order of all operations on all keys."""
        return [select_register_checker(self.context.consistency)]

    def requires(self) -> list[Require]:
        """Require successful reads and writes. There are few writes, so fewer are needed."""
        return [Require("read"), Require("write", min_ok=10)]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect keys to be read on other nodes than they were written on."""
        return [ReadAfterWrite(["write"], ["read"], essential=True)]


class _Load(Generator):
    """Hands out the tasks of each live group, a writer's or a reader's, to processes.

    `live` has (number, tasks handed out) of each group, and `fresh` is the next unused number. `doing` maps a process to (f, its remaining
    keys).
    """

    __slots__ = ("doing", "fresh", "live", "n", "prefix", "seed")

    def __init__(
        self,
        seed: int,
        prefix: str,
        live: tuple[tuple[int, int], ...],
        fresh: int,
        doing: Mapping[Any, tuple[str, tuple[str, ...]]],
        n: int = 0,
    ) -> None:
        self.seed, self.prefix, self.live, self.fresh, self.doing, self.n = seed, prefix, live, fresh, doing, n

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        process, live, fresh = ctx.process_of[ctx.free[0]], self.live, self.fresh
        f, keys = self.doing.get(process, ("", ()))
        if not keys:
            f, keys, live, fresh = self._take_task()
        doing = {**self.doing, process: (f, keys[1:])}
        op = Op(-1, ctx.time, process, INVOKE, f, {"key": keys[0], "value": 1 if f == "write" else None})
        return op, _Load(self.seed, self.prefix, live, fresh, doing, self.n + 1)

    def _take_task(self) -> tuple[str, tuple[str, ...], tuple[tuple[int, int], ...], int]:
        """Return the next task as (f, keys), followed by the new `live` and `fresh`."""
        slot, live, fresh = self.n % len(self.live), list(self.live), self.fresh
        number, task = live[slot]
        live[slot] = (number, task + 1)
        if task + 1 == len(WRITER_KEYS) + READERS_PER_GROUP:
            live[slot], fresh = (fresh, 0), fresh + 1
        if task < len(WRITER_KEYS):
            return "write", tuple(self._key(number, i) for i in WRITER_KEYS[task]), tuple(live), fresh
        order = Dice(self.seed, self.n).choice(READ_ORDERS)
        return "read", tuple(self._key(number, i) for i in order), tuple(live), fresh

    def _key(self, number: int, i: int) -> str:
        return f"{self.prefix}s{number}.{i}"

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type == INVOKE or event.type == "ok" or event.process not in self.doing:
            return self
        # After an op that is not ok, the process abandons the rest of its task.
        doing = {process: task for process, task in self.doing.items() if process != event.process}
        return _Load(self.seed, self.prefix, self.live, self.fresh, doing, self.n)
