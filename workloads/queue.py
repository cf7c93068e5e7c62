"""Queue: many short-lived queues, each filled and emptied by several clients at once; first in, first out.

Ops        enqueue {"key", "value": n}, dequeue {"key", "value": null -> n, or null if the queue is empty}
Values     count from 1 within each queue
Load       groups of about two threads per node share one queue, half enqueues and half dequeues; after `ops` of them, or 8 crashes, they
           drain it and go to the next queue
Final      the latest queues are emptied, from every node
Checker    queue: one order of all operations explains every dequeued value and every empty result
Needs      Queue
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator, concurrent_keys, lift, on_threads
from splitbrain.harness.core.op import INFO, INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import Queue
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.final_reads import on_every_node
from splitbrain.workloads.register import choose_group_size

MAX_CRASHES = 8  # per queue; each may have taken any element, so more would weaken the check
MAX_FINAL_KEYS = 10
MAX_DRAIN_OPS = 1000  # in case a queue never becomes empty


class QueueWorkload(Workload):
    """Queues that are filled and emptied at once."""

    name: ClassVar[str] = "queue"
    title: ClassVar[str] = "short-lived FIFO queues; linearizable"
    options: ClassVar[Mapping[str, Option]] = {"ops": Option(100, "operations per object before it is drained and a new one is used")}
    model: ClassVar[str] = "linearizable"
    capability: ClassVar[type] = Queue
    put: ClassVar[tuple[str, str]] = ("enqueue", "enqueue")  # the op, and the capability's method
    take: ClassVar[tuple[str, str]] = ("dequeue", "dequeue")

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.group = choose_group_size(len(context.nodes), context.concurrency)
        self.used: dict[str, None] = {}  # in order of first use

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Queue."""
        return cls.capability

    def load(self) -> Any:
        """Generate operations without end, one queue per group of threads. Threads that do not fill a whole group stay idle."""
        active_threads = self.context.concurrency // self.group * self.group
        return on_threads(lambda t: isinstance(t, int) and t < active_threads, concurrent_keys(self.group, self._key, self._make_key_load))

    def _key(self, number: int) -> str:
        return f"{self.context.prefix}q{number}"

    def _make_key_load(self, key: str) -> Generator:
        number = int(key[len(self._key(0)) - 1 :])
        return _KeyLoad(self, self.context.seed * 1_000_003 + number, max(2, int(self.context.options.get("ops", 100))))

    def value(self, n: int) -> int:
        """Return the n-th value to put into a queue."""
        return n

    def final(self) -> Any:
        """Drain the latest queues on every node."""

        def drains(node: str) -> list[Generator]:
            keys = list(self.used)[-MAX_FINAL_KEYS:]
            return [until_empty({"f": self.take[0], "value": {"key": key, "value": None}, "node": node}) for key in keys]

        return on_every_node(self.context.nodes, self.context.concurrency, drains) if self.used else None

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        key = op.value["key"]
        self.used.setdefault(key)
        if op.f == self.put[0]:
            return getattr(client, self.put[1])(key, op.value["value"], ext=op.ext)
        return getattr(client, self.take[1])(key, ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the value that was taken."""
        return Completion(value=op.value if op.f == self.put[0] else {"key": op.value["key"], "value": answer})

    def judges(self) -> list[CheckerSpec]:
        """Check the order in which elements come out."""
        return [CheckerSpec(self.name)]

    def requires(self) -> list[Require]:
        """Require successful puts and takes, and a final take on every node."""
        return [Require(self.put[0]), Require(self.take[0]), Require(self.take[0], where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect consumers to compete for an element, and to take elements that were put in on another node."""
        return [Overlap([self.take[0]]), ReadAfterWrite([self.put[0]], [self.take[0]])]


class _KeyLoad(Generator):
    """Generates one queue's operations: `left` more puts and takes, then only takes until it is empty. `put` counts the puts so far."""

    __slots__ = ("crashed", "empty", "left", "put", "seed", "workload")

    def __init__(self, workload: QueueWorkload, seed: int, left: int, put: int = 0, crashed: int = 0, empty: bool = False) -> None:
        self.workload, self.seed, self.left, self.put, self.crashed, self.empty = workload, seed, left, put, crashed, empty

    def op(self, ctx: Context) -> tuple[Any, Any]:
        # `left` keeps falling below 0 while the queue is drained, which bounds the drain.
        if (self.left <= 0 and self.empty) or self.crashed >= MAX_CRASHES or self.left < -MAX_DRAIN_OPS:
            return None, None
        if not ctx.free:
            return PENDING, self
        putting = self.left > 0 and Dice(self.seed, self.left).below(2) == 0
        f, value = (self.workload.put[0], self.workload.value(self.put + 1)) if putting else (self.workload.take[0], None)
        next_generator = _KeyLoad(self.workload, self.seed, self.left - 1, self.put + putting, self.crashed, self.empty)
        return Op(-1, ctx.time, ctx.process_of[ctx.free[0]], INVOKE, f, value), next_generator

    def update(self, ctx: Context, event: Op) -> Generator:
        found_nothing = self.left <= 0 and event.type == OK and event.f == self.workload.take[0] and event.value is None
        if event.type != INFO and not found_nothing:
            return self
        crashed = self.crashed + (event.type == INFO)
        return _KeyLoad(self.workload, self.seed, self.left, self.put, crashed, self.empty or found_nothing)


def until_empty(fields: dict[str, Any]) -> Generator:
    """Return a generator that repeats an operation until it finds nothing: null from a queue, or no values from a log."""
    return _UntilEmpty(fields)


class _UntilEmpty(Generator):
    """Repeats the operation given by `fields` until it finds nothing, at most `tries` more times."""

    __slots__ = ("fields", "tries")

    def __init__(self, fields: dict[str, Any], tries: int = MAX_DRAIN_OPS) -> None:
        self.fields, self.tries = fields, tries

    def op(self, ctx: Context) -> tuple[Any, Any]:
        op, _ = lift(self.fields).op(ctx) if self.tries else (None, None)
        return op, self if op is PENDING else _UntilEmpty(self.fields, self.tries - 1) if op is not None else None

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type == INVOKE:
            return self
        if event.type != OK:
            return _UntilEmpty(self.fields, self.tries // 2)  # a node that is gone is not asked a thousand times
        found_element = event.value["value"] is not None if isinstance(event.value, dict) else bool(event.value[0][1])
        return self if found_element else _UntilEmpty(self.fields, 0)
