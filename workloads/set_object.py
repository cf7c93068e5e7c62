"""Set object: several clients add, remove and look up a few elements at once.

Ops        add, remove -> true | false, contains -> true | false, each on {"key": set, "value": element}
Values     the same few elements again and again
Load       groups with about two threads for each node use one set; after `ops` ops they take the next one
Checker    set-object: one order of all operations explains every answer
Needs      ElementSet
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import Dice, Generator, concurrent_keys, limit, on_threads
from splitbrain.harness.core.generators.basic import Drawn
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.capabilities import ElementSet
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload
from splitbrain.harness.core.records.conditions import Overlap, ReadAfterWrite, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.register import choose_group_size


class SetObjectWorkload(Workload):
    """Sets whose elements come and go."""

    name: ClassVar[str] = "set-object"
    title: ClassVar[str] = "concurrent add, remove and contains on a set; linearizable"
    options: ClassVar[Mapping[str, Option]] = {
        "elements": Option(3, "number of elements; fewer means more contention"),
        "ops": Option(80, "operations per set before a new set is used"),
    }
    read_only: ClassVar[frozenset[str]] = frozenset({"contains"})
    model: ClassVar[str] = "linearizable"

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability ElementSet."""
        return ElementSet

    def load(self) -> Any:
        """Generate operations without end, one set per group of threads. Threads that do not fill a whole group stay idle."""
        group_size = choose_group_size(len(self.context.nodes), self.context.concurrency)
        active_threads = self.context.concurrency // group_size * group_size
        keyed = concurrent_keys(group_size, lambda number: f"{self.context.prefix}set{number}", self._make_set_load)
        return on_threads(lambda t: isinstance(t, int) and t < active_threads, keyed)

    def _make_set_load(self, name: str) -> Generator:
        options = {key: option.default for key, option in self.options.items()} | dict(self.context.options)

        def sample_op(dice: Dice, n: int) -> Mapping[str, Any]:
            return {"f": dice.choice(("add", "remove", "contains", "contains")), "value": dice.below(max(1, int(options["elements"])))}

        return limit(max(2, int(options["ops"])), Drawn(self.context.seed * 1_000_003 + int(name.rpartition("set")[2]), sample_op))

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        return getattr(client, op.f)(op.value["key"], op.value["value"], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the client's answer or, if there is none, the element."""
        result = bool(answer) if op.f == "contains" or (op.f == "remove" and answer is not None) else op.value["value"]
        return Completion(value={"key": op.value["key"], "value": result})

    def judges(self) -> list[CheckerSpec]:
        """Check that one order explains every answer."""
        return [CheckerSpec("set-object")]

    def requires(self) -> list[Require]:
        """Require each kind of operation to succeed."""
        return [Require("add"), Require("remove"), Require("contains")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect lookups after changes on other nodes, and concurrent changes, which show races."""
        return [ReadAfterWrite(["add", "remove"], ["contains"], essential=True), Overlap(["add", "remove"])]
