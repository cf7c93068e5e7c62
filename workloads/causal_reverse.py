"""Causal reverse: rows are inserted one after the other; a read that sees one row must see all rows inserted before it.

Ops        write {"key": table, "value": n}, read {"key": table, "value": null -> [n, ..]}
Values     rows are numbered through the whole run
Load       three inserts per read; after 100 ops a new table replaces the old one, since each read returns all rows
Checker    causal-reverse: a read of a row without one acknowledged before its insert began violates strict serializability
Needs      Set: each table is a set
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import Dice
from splitbrain.harness.core.generators.basic import Drawn
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.capabilities import Set
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option

OPS_PER_READ = 4  # one op in this many is a read


class CausalReverseWorkload(Workload):
    """Tables that only grow."""

    name: ClassVar[str] = "causal-reverse"
    title: ClassVar[str] = "sequential inserts: no read returns a later row without an earlier one; strict-serializable"
    options: ClassVar[Mapping[str, Option]] = {"table": Option(100, "operations per table before a new table is used")}
    read_only: ClassVar[frozenset[str]] = frozenset({"read"})
    model: ClassVar[str] = "strict-serializable"

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Set."""
        return Set

    def load(self) -> Any:
        """Generate inserts and reads without end."""
        ops_per_table = max(2, int(self.context.options.get("table", 100)))

        def sample_op(dice: Dice, n: int) -> Mapping[str, Any]:
            reading = dice.below(OPS_PER_READ) == 0
            value = {"key": f"{self.context.prefix}t{n // ops_per_table}", "value": None if reading else n}
            return {"f": "read" if reading else "write", "value": value}

        return Drawn(self.context.seed, sample_op)

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        table, row = op.value["key"], op.value["value"]
        return client.elements(table, ext=op.ext) if op.f == "read" else client.add(table, row, ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the rows of a read."""
        return Completion(value={"key": op.value["key"], "value": list(answer)} if op.f == "read" else op.value)

    def judges(self) -> list[CheckerSpec]:
        """Check for rows that are visible without their predecessors."""
        return [CheckerSpec("causal-reverse")]

    def requires(self) -> list[Require]:
        """Require successful inserts and reads."""
        return [Require("write"), Require("read")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect tables to be read after inserts on other nodes, and during inserts."""
        return [ReadAfterWrite(["write"], ["read"], essential=True), Overlap(["read"], ["write"])]
