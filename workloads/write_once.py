"""Write-once: each key is written once, and every key is read on every node at the end. It counts lost writes with only a register.

Ops        add {"key", "value": n}, which is a write; read {"key", "value": null -> [n], [] if the key is missing, or [n, n] if doubled}
Values     ints from 1; the key of n ends in n
Load       writes of new keys; between them, reads of the key that was acknowledged last. For linearizability on several nodes, one
           thread per node does the reads, so that they go on while the writers wait
Final      every key is read on every node, one by one, for as long as the node keeps answering
Checker    set-full, with each key as a set of one element; an acknowledged key without a final read on some node gives unknown
Needs      Register
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, ClassVar

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator, any_of, lift, on_threads
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import Register
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.records.not_leader import is_not_leader
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.expected_values import ExpectedElements
from splitbrain.workloads.roles import Roles, reserve_readers

RETRY_PAUSE_NS = 500_000_000
PATIENCE_NS = 15_000_000_000  # a node that answers no final read for this long is not asked for the remaining keys
SLOWEST_READ_S = 1.0  # the time limit of the final phase allows this much for each read


class WriteOnceWorkload(Workload):
    """Keys that are never overwritten, so that no later write hides a lost one."""

    name: ClassVar[str] = "write-once"
    title: ClassVar[str] = "keys that are each written once, and read on every node at the end; no acknowledged write is lost"
    options: ClassVar[Mapping[str, Option]] = {
        "reads": Option(0.4, "fraction of operations that read the latest acknowledged key during the run", bounds=(0, 0.9)),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    model: ClassVar[str] = "linearizable"
    may_reconnect: ClassVar[bool] = True

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.sent: list[str] = []  # the keys of all writes, whatever their outcome
        self._reads = float(context.options.get("reads", self.options["reads"].default))
        is_usual_mix = self._reads == self.options["reads"].default
        self._roles = reserve_readers(context) if is_usual_mix else None
        self.has_readers = self._roles is not None

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Register."""
        return Register

    def load(self) -> Any:
        """Generate writes and reads without end."""
        return _Load(self.context.prefix, self.context.seed, self._reads, self._roles)

    def final(self) -> Any:
        """Read every key on every node. The threads of one node share its keys."""
        nodes, threads = self.context.nodes, self.context.concurrency
        shares = max(1, threads // len(nodes))
        readers = [_FinalReads(node, self.sent[share::shares]) for share in range(shares) for node in nodes]
        return any_of(*(_on_thread(thread, readers[thread::threads]) for thread in range(min(threads, len(readers)))))

    def estimate_final_s(self) -> float:
        """Allow for one slow read of each key on each node."""
        return len(self.sent) * len(self.context.nodes) * SLOWEST_READ_S

    def expect_writes(self) -> ExpectedElements:
        """Expect each acknowledged key."""
        return ExpectedElements()

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        key = op.value["key"]
        if op.f == "read":
            return client.read(key, ext=op.ext)
        self.sent.append(key)
        return client.write(key, op.value["value"], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion. A read's value becomes a set of at most one element, unless the client lists several copies."""
        if op.f == "read" and isinstance(answer, list):
            return Completion(OK, {"key": op.value["key"], "value": answer})
        if op.f == "read":
            return Completion(OK, {"key": op.value["key"], "value": [] if answer is None else [answer]})
        return Completion(OK, op.value)

    def judges(self) -> list[CheckerSpec]:
        """Check for lost, doubled, stale and phantom values."""
        return [CheckerSpec("set-full", {"mode": "keys"})]

    def requires(self) -> list[Require]:
        """Require writes under load, and final reads on every node."""
        return [Require("add"), Require("read", where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect reads under load, unless they may be stale anyway."""
        if self.context.consistency.startswith("eventual"):
            return []
        return [ReadAfterWrite(["add"], ["read"], under_load=True, essential=True)]


def _on_thread(thread: int, readers: list[_FinalReads]) -> Generator:
    return on_threads(lambda other: other == thread, lift(readers))


@dataclass(frozen=True, slots=True)
class _Load(Generator):
    """Generates writes of new keys, and with the probability `reads` a read of the `latest` acknowledged one.

    If there are `roles`, they decide instead.
    """

    prefix: str
    seed: int
    reads: float
    roles: Roles | None
    generated: int = 0
    written: int = 0
    latest: str = ""

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        thread = ctx.free[0]
        assert isinstance(thread, int)
        process = ctx.process_of[thread]
        if self.latest and self._should_read(thread, ctx.time):
            read = Op(-1, ctx.time, process, INVOKE, "read", {"key": self.latest, "value": None})
            return read, replace(self, generated=self.generated + 1)
        number = self.written + 1
        write = Op(-1, ctx.time, process, INVOKE, "add", {"key": f"{self.prefix}k{number}", "value": number})
        return write, replace(self, generated=self.generated + 1, written=number)

    def _should_read(self, thread: int, now: int) -> bool:
        if self.roles is not None:
            return not self.roles.should_write(thread, now)
        return Dice(self.seed, self.generated).random() < self.reads

    def update(self, ctx: Context, event: Op) -> Generator:
        load, thread = self, ctx.thread_of(event)
        if self.roles is not None and isinstance(thread, int):
            load = replace(self, roles=self.roles.observe(thread, event))
        return replace(load, latest=event.value["key"]) if event.type == OK and event.f == "add" else load


@dataclass(frozen=True, slots=True)
class _FinalReads(Generator):
    """Reads keys on one node, with one thread, and repeats each read until it succeeds. Times are in nanoseconds."""

    node: str
    keys: Sequence[str]
    answered: int = 0
    failing_since: int | None = None
    not_before: int = 0

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        if self.answered == len(self.keys):
            return None, None
        if self.failing_since is not None and self.not_before - self.failing_since > PATIENCE_NS:
            return None, None
        value = {"key": self.keys[self.answered], "value": None}
        return Op(-1, max(ctx.time, self.not_before), ctx.process_of[ctx.free[0]], INVOKE, "read", value, None, self.node), self

    def update(self, ctx: Context, event: Op) -> Generator:
        if event.type == INVOKE or event.f != "read":
            return self
        if event.type == OK or is_not_leader(event.error):  # the node may still lead the next key's group
            return replace(self, answered=self.answered + 1, failing_since=None)
        since = event.time if self.failing_since is None else self.failing_since
        return replace(self, failing_since=since, not_before=event.time + RETRY_PAUSE_NS)
