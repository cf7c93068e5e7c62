"""Predicate G2: several clients each query for a row with the same key, and insert one only if there is none.

Ops        insert {"key": k, "value": [row, null] or [null, row]}: into the first table or into the second
Values     rows are numbered through the whole run
Load       all inserts for a key are made at once, each by its own thread
Checker    predicate-g2: if two succeed, each queried before the other wrote. Snapshot isolation allows that; serializability does not
Needs      PredicateInserts
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import Dice
from splitbrain.harness.core.generators.basic import Drawn
from splitbrain.harness.core.op import FAIL, Op
from splitbrain.harness.core.protocols.capabilities import PredicateInserts
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload
from splitbrain.harness.core.records.conditions import Overlap, WorkloadCondition
from splitbrain.harness.core.settings.options import Option


class PredicateG2Workload(Workload):
    """Inserts of rows of which each key may have only one."""

    name: ClassVar[str] = "predicate-g2"
    title: ClassVar[str] = "insert if a predicate read finds no row: no key gets two rows (G2); serializable"
    options: ClassVar[Mapping[str, Option]] = {"tries": Option(2, "number of concurrent inserts per key")}
    model: ClassVar[str] = "serializable"

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability PredicateInserts."""
        return PredicateInserts

    def load(self) -> Any:
        """Generate inserts without end."""
        tries = max(2, int(self.context.options.get("tries", 2)))

        def insert(dice: Dice, n: int) -> Mapping[str, Any]:
            return {
                "f": "insert",
                "value": {"key": f"{self.context.prefix}k{n // tries}", "value": [None, n] if n % tries % 2 else [n, None]},
            }

        return Drawn(self.context.seed, insert)

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        first, second = op.value["value"]
        table, row = (0, first) if second is None else (1, second)
        return client.insert_if_none(op.value["key"], table, row, ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion. An insert that found a row fails."""
        return Completion(value=op.value) if answer else Completion(FAIL, op.value, "there was a row")

    def judges(self) -> list[CheckerSpec]:
        """Check that at most one insert per key succeeded."""
        return [CheckerSpec("predicate-g2")]

    def requires(self) -> list[Require]:
        """Require successful inserts."""
        return [Require("insert")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect overlapping inserts: two conflict only if each queries before the other has written."""
        return [Overlap(["insert"], essential=True)]
