"""Unique ids: all clients request ids on all nodes, and no id may be returned twice.

Ops        generate null -> id
Checker    unique-ids
Needs      UniqueIds
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import repeat
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.capabilities import UniqueIds
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload
from splitbrain.harness.core.records.conditions import Overlap, WorkloadCondition


class UniqueIdsWorkload(Workload):
    """Requests for ids, which must all differ."""

    name: ClassVar[str] = "unique-ids"
    title: ClassVar[str] = "ids generated on all nodes: no duplicates"
    model: ClassVar[str] = "linearizable"
    may_reconnect: ClassVar[bool] = True

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability UniqueIds."""
        return UniqueIds

    def load(self) -> Any:
        """Generate requests without end."""
        return repeat({"f": "generate"})

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        return client.next_id(ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the id."""
        return Completion(value=answer)

    def judges(self) -> list[CheckerSpec]:
        """Check that no id is returned twice."""
        return [CheckerSpec("unique-ids")]

    def requires(self) -> list[Require]:
        """Require successful requests."""
        return [Require("generate")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect concurrent requests, which compete for an id."""
        return [Overlap(["generate"], keys=[])]
