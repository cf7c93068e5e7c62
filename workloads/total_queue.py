"""Total queue: one queue with many clients; every enqueued element comes out, in any order.

Ops        enqueue n, dequeue null -> n or null; at the end drain null -> [n, ..]. The workload ack-queue also has ack n
Values     ints from 0, each enqueued once
Load       as many enqueues as dequeues; with more than `backlog` elements clients only dequeue
Final      the rest is drained from every node
Checker    total-queue: elements that are lost, never enqueued or, if exactly-once is promised, delivered twice. A crashed dequeue may
           have taken an element, so with faults total-queue often cannot decide whether it is lost, but ack-queue can
Needs      Queue; ack-queue: AckQueue

In ack-queue a delivery does not remove an element: without an acknowledgement it is delivered again. So a dequeue that times out has
failed, and now and then a client disconnects without acknowledging its element.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator, any_of, on_threads, phases
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import AckQueue, Queue, Result
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.expected_writes import ExpectedDeliveries
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.final_reads import insist, on_every_node
from splitbrain.workloads.interactive import Steps, run_steps

DELIVERY = Option("at-least-once", "delivery guarantee to check", ("at-least-once", "exactly-once"))
BACKLOG = Option(50, "approximate maximum queue length")
NOT_DELIVERED = "nothing was delivered"
MAX_EMPTY = 10  # after more empty dequeues in a row, the queue counts as empty


class TotalQueueWorkload(Workload):
    """One queue from which every element must come out, in any order."""

    name: ClassVar[str] = "total-queue"
    title: ClassVar[str] = "one queue: every enqueued element is dequeued, in any order"
    options: ClassVar[Mapping[str, Option]] = {"delivery": DELIVERY, "backlog": BACKLOG}
    model: ClassVar[str] = "linearizable"
    acks: ClassVar[bool] = False

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.queue = f"{context.prefix}queue"

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Queue."""
        return Queue

    def load(self) -> Any:
        """Generate enqueues and dequeues without end."""
        return _Load(self.context.seed, max(1, int(self.context.options.get("backlog", BACKLOG.default))), self.acks)

    def final(self) -> Any:
        """Drain the queue on every node, with retries."""
        return on_every_node(self.context.nodes, self.context.concurrency, lambda node: [insist({"f": "drain", "node": node})])

    def expect_writes(self) -> ExpectedDeliveries:
        """Expect each acknowledged element to come out."""
        return _QueuedElements(self)

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        if op.f == "enqueue":
            return client.enqueue(self.queue, op.value, ext=op.ext)
        return (client.drain if op.f == "drain" else client.dequeue)(self.queue, ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with what was dequeued."""
        return Completion(value=op.value if op.f == "enqueue" else list(answer) if op.f == "drain" else answer)

    def judges(self) -> list[CheckerSpec]:
        """Check for elements that were lost, never enqueued, or delivered twice."""
        return [CheckerSpec("total-queue", {"delivery": self.context.options.get("delivery", DELIVERY.default)})]

    def requires(self) -> list[Require]:
        """Require enqueues and dequeues under load, and a final drain on every node."""
        return [Require("enqueue"), Require("dequeue"), Require("drain", where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect consumers to compete for an element, and to get elements that were enqueued on another node."""
        return [Overlap(["dequeue"], keys=[]), ReadAfterWrite(["enqueue"], ["dequeue"], keys=[])]


class AckQueueWorkload(TotalQueueWorkload):
    """One queue whose deliveries are acknowledged."""

    name: ClassVar[str] = "ack-queue"
    title: ClassVar[str] = "one queue with acknowledged deliveries: unacknowledged elements are redelivered"
    options: ClassVar[Mapping[str, Option]] = {
        "delivery": DELIVERY,
        "backlog": BACKLOG,
        "abandoned": Option(0.03, "fraction of deliveries that the client abandons without acknowledging"),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"dequeue"})
    acks: ClassVar[bool] = True
    keeps_processes: ClassVar[bool] = True

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.abandoned = float(context.options.get("abandoned", 0.0))
        self.unacknowledged: dict[int, tuple[Any, Any, Any]] = {}  # thread -> its unacknowledged delivery: client, element, token

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability AckQueue."""
        return AckQueue

    def final(self) -> Any:
        """Acknowledge all open deliveries, whose elements other clients would not get, and then drain the queue."""
        acks = [
            on_threads(_match_thread(thread), insist({"f": "ack", "value": element}, tries=3))
            for thread, (_, element, _) in self.unacknowledged.items()
        ]
        return phases(any_of(*acks), super().final()) if acks else super().final()

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        thread = int(op.process) % self.context.concurrency
        if op.f == "ack":
            holder, _, token = self.unacknowledged.get(thread, (None, None, None))
            if holder is not client:  # its connection has ended, or a blocking dequeue returned after its timeout
                raise Indefinite("the element was not delivered to this client, and is delivered again")
            return client.ack(self.queue, token, ext=op.ext)
        self.unacknowledged.pop(thread, None)
        return run_steps(self._deliver(client, op, thread)) if op.f == "dequeue" else super().apply(client, op)

    def _deliver(self, client: Any, op: Op, thread: int) -> Steps:
        answer = yield client.dequeue(self.queue, ext=op.ext)
        element, ext = answer if isinstance(answer, Result) else (answer, None)
        if element is not None:
            if Dice(self.context.seed, op.index).random() < self.abandoned:
                raise Indefinite("the client went away before it acknowledged")
            self.unacknowledged[thread] = client, element, (ext or {}).get("delivery")
        return element

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion. An empty delivery fails: it shows nothing, since another client may hold the element."""
        if op.f == "dequeue" and answer is None:
            return Completion(FAIL, None, NOT_DELIVERED)
        if op.f != "ack":
            return super().complete(op, answer)
        self.unacknowledged.pop(int(op.process) % self.context.concurrency, None)
        return Completion(value=op.value)


class _QueuedElements(ExpectedDeliveries):
    """The acknowledged elements that have not left the queue."""

    def __init__(self, workload: TotalQueueWorkload) -> None:
        self._workload = workload
        self._enqueued: set[Any] = set()
        self._taken: set[Any] = set()
        self._crashed_dequeues = 0  # each may have taken one

    def observe(self, op: Op) -> None:
        if op.type in (INVOKE, FAIL):
            return
        if op.f == "ack":
            self._taken.add(op.value)
        elif op.type == INFO:
            if op.f == "dequeue":
                self._crashed_dequeues += 1
        elif op.f == "enqueue":
            self._enqueued.add(op.value)
        elif op.f == "drain":
            self._taken.update(op.value)
        elif not self._workload.acks:
            self._taken.add(op.value)

    def count_missing(self) -> int:
        return max(0, len(self._enqueued - self._taken) - self._crashed_dequeues)

    def consume_further(self) -> Any:
        return self._workload.final()


def _match_thread(thread: int) -> Any:
    return lambda other: other == thread


class _Load(Generator):
    """Generates the queue's operations.

    `put` counts the enqueues, and `inside` the elements known to be in the queue. `given` maps a process to the element that it
    acknowledges next. `empty` counts the dequeues in a row that got nothing: the rest may have been lost, drained, or taken by crashed
    dequeues, and the load would otherwise never enqueue again.
    """

    __slots__ = ("acks", "backlog", "empty", "given", "inside", "n", "put", "seed")

    def __init__(
        self,
        seed: int,
        backlog: int,
        acks: bool,
        n: int = 0,
        put: int = 0,
        inside: int = 0,
        given: Mapping[Any, Any] | None = None,
        empty: int = 0,
    ) -> None:
        self.seed, self.backlog, self.acks, self.n, self.put, self.inside = seed, backlog, acks, n, put, inside
        self.given, self.empty = given or {}, empty

    def _replace(self, **changed: Any) -> _Load:
        return _Load(**{name: changed.get(name, getattr(self, name)) for name in self.__slots__})

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        process = ctx.process_of[ctx.free[0]]
        if process in self.given:
            given = {other: element for other, element in self.given.items() if other != process}
            return Op(-1, ctx.time, process, INVOKE, "ack", self.given[process]), self._replace(n=self.n + 1, given=given)
        if self.inside < self.backlog and Dice(self.seed, self.n).below(2):
            return Op(-1, ctx.time, process, INVOKE, "enqueue", self.put), self._replace(n=self.n + 1, put=self.put + 1)
        return Op(-1, ctx.time, process, INVOKE, "dequeue"), self._replace(n=self.n + 1)

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type == FAIL and event.f == "ack":  # retry, because no other client gets the element meanwhile
            return self._replace(given={**self.given, event.process: event.value})
        if event.f == "dequeue" and event.value is None and (event.type == OK or event.error == NOT_DELIVERED):
            return self._replace(empty=self.empty + 1) if self.empty < MAX_EMPTY else self._replace(inside=0, empty=0)
        if event.type != OK or event.f == "ack":
            return self
        if event.f == "enqueue":
            return self._replace(inside=self.inside + 1)
        given = {**self.given, event.process: event.value} if self.acks else self.given
        return self._replace(inside=self.inside - 1, given=given, empty=0)
