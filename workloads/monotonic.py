"""Monotonic: a number that all clients increment, and that never goes back.

Ops        inc null -> the new value; read null -> n
Values     from 1; a timestamp of the database, where it gives one, is in the completion's ext as `ts`
Load       as many reads as increments, on one number
Final      the number is read on every node
Checker    monotonic: later operations see no smaller value, no two increments return the same one, and timestamps agree
Needs      Increments
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import Dice
from splitbrain.harness.core.generators.basic import Drawn
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.capabilities import Increments
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.final_reads import insist, on_every_node


class MonotonicWorkload(Workload):
    """Numbers that only grow."""

    name: ClassVar[str] = "monotonic"
    title: ClassVar[str] = "an increment-only value: reads never decrease, and increments return distinct values; linearizable"
    options: ClassVar[Mapping[str, Option]] = {"reads": Option(0.5, "fraction of operations that read")}
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    model: ClassVar[str] = "linearizable"

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Increments."""
        return Increments

    def load(self) -> Any:
        """Generate increments and reads without end."""
        reads = float(self.context.options.get("reads", 0.5))

        def sample_op(dice: Dice, n: int) -> Mapping[str, Any]:
            return {"f": "read" if dice.random() < reads else "inc"}

        return Drawn(self.context.seed, sample_op)

    def final(self) -> Any:
        """Read the number on every node, with retries."""
        return on_every_node(self.context.nodes, self.context.concurrency, lambda node: [insist({"f": "read", "node": node})])

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        return (client.current if op.f == "read" else client.increment)(f"{self.context.prefix}number", ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the number."""
        return Completion(value=answer)

    def judges(self) -> list[CheckerSpec]:
        """Check for values that went back or were returned twice."""
        return [CheckerSpec("monotonic")]

    def requires(self) -> list[Require]:
        """Require increments and reads under load, and a final read on every node."""
        return [Require("inc"), Require("read"), Require("read", where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect concurrent increments, which show duplicates, and reads under load, which show a number that goes back."""
        return [Overlap(["inc"], keys=[]), ReadAfterWrite(["inc"], ["read"], keys=[], under_load=True)]
