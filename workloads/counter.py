"""Counter: adds on all nodes, with reads in between and a final read on every node.

Ops        add n; read null -> value
Values     n from 1 to 5: since nothing is subtracted, reads are also compared with each other; with subtract=true also from -5 to -1
Load       four adds for each read, unless the option `reads` sets another share
Final      the value is read on every node
Checker    counter: each read lies between what must have been added and what may have been
Needs      Counter
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import Counter
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload, WorkloadContext
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.expected_values import ExpectedSum
from splitbrain.workloads.final_reads import insist, on_every_node

MAX_AMOUNT = 5
OPS_PER_READ = 5  # one in this many ops is a read


class CounterWorkload(Workload):
    """One counter that all clients add to."""

    name: ClassVar[str] = "counter"
    title: ClassVar[str] = "a counter: adds on all nodes, reads under load and at the end; no increment is lost"
    options: ClassVar[Mapping[str, Option]] = {
        "subtract": Option(False, "also add negative numbers"),
        "reads": Option(1 / OPS_PER_READ, "fraction of operations that read the counter"),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    model: ClassVar[str] = "linearizable"
    may_reconnect: ClassVar[bool] = True

    def __init__(self, context: WorkloadContext) -> None:
        super().__init__(context)
        self.counter_name = f"{context.prefix}counter"

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Counter."""
        return Counter

    def load(self) -> Any:
        """Generate adds and reads without end."""
        options = self.context.options
        return _Load(_Settings(self.context.seed, bool(options.get("subtract", False)), float(options.get("reads", 1 / OPS_PER_READ))))

    def final(self) -> Any:
        """Read the counter on every node, with retries."""
        return on_every_node(self.context.nodes, self.context.concurrency, lambda node: [insist({"f": "read", "node": node})])

    def expect_writes(self) -> ExpectedSum:
        """Expect the sum of the acknowledged adds."""
        return ExpectedSum()

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        if op.f == "add":
            return client.add(self.counter_name, op.value, ext=op.ext)
        return client.value(self.counter_name, ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the value of a read."""
        return Completion(OK, answer if op.f == "read" else op.value)

    def judges(self) -> list[CheckerSpec]:
        """Check the bounds of each read."""
        return [CheckerSpec("counter")]

    def requires(self) -> list[Require]:
        """Require adds and reads under load, and a final read on every node."""
        return [Require("add"), Require("read"), Require("read", where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect concurrent adds, which show lost updates, and reads under load, which show stale values."""
        return [Overlap(["add"], keys=[]), ReadAfterWrite(["add"], ["read"], keys=[], under_load=True)]


class _Settings(NamedTuple):
    """The constant settings. `subtract` allows negative adds, and `reads` is the fraction of operations that read."""

    seed: int
    subtract: bool
    reads: float


class _Load(Generator):
    """Generates reads, and adds of 1 to MAX_AMOUNT. With `subtract`, half of the adds are negative."""

    __slots__ = ("n", "rules")

    def __init__(self, rules: _Settings, n: int = 0) -> None:
        self.rules, self.n = rules, n

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        rules, process, dice = self.rules, ctx.process_of[ctx.free[0]], Dice(self.rules.seed, self.n)
        next_generator = _Load(rules, self.n + 1)
        # The default share has its own way of sampling, so that stored seeds give the same operations.
        if dice.below(OPS_PER_READ) == 0 if rules.reads == 1 / OPS_PER_READ else dice.random() < rules.reads:
            return Op(-1, ctx.time, process, INVOKE, "read"), next_generator
        amount = 1 + dice.below(MAX_AMOUNT)
        sign = -1 if rules.subtract and dice.below(2) else 1
        return Op(-1, ctx.time, process, INVOKE, "add", sign * amount), next_generator
