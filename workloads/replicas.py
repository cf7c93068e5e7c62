"""Replicas: keys are written on all nodes at once; at the end, every node must have the same data.

Ops        write {"key", "value": n}; at the end dump null -> {key: value}, for each node
Values     integers, unique in the whole run
Load       few keys at a time, so that several nodes write each at once; after 20 writes a key is replaced by the next, since a write with
           unknown outcome leaves its key undecided
Final      a dump of each node's own data
Checker    replicas
Needs      ReplicatedRegister: a register and `dump`
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import Dice
from splitbrain.harness.core.generators.basic import Drawn
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.capabilities import ReplicatedRegister
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload
from splitbrain.harness.core.records.conditions import Overlap, WorkloadCondition
from splitbrain.harness.core.settings.options import Option
from splitbrain.workloads.final_reads import insist, on_every_node

WRITES_PER_KEY = 20


class ReplicasWorkload(Workload):
    """Keys that all nodes write."""

    name: ClassVar[str] = "replicas"
    title: ClassVar[str] = "keys written on all nodes at once: at the end every node has the same data"
    options: ClassVar[Mapping[str, Option]] = {"keys": Option(3, "number of active keys; fewer means more write conflicts")}
    read_only: ClassVar[frozenset[str]] = frozenset({"dump"})
    grows: ClassVar[bool] = True
    model: ClassVar[str] = "linearizable"

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability ReplicatedRegister."""
        return ReplicatedRegister

    def load(self) -> Any:
        """Generate writes without end."""
        keys = max(1, int(self.context.options.get("keys", 3)))

        def write(dice: Dice, n: int) -> Mapping[str, Any]:
            # Each batch of keys gets about WRITES_PER_KEY writes per key; then the next batch takes over.
            number = n // (keys * WRITES_PER_KEY) * keys + dice.below(keys)
            return {"f": "write", "value": {"key": f"{self.context.prefix}k{number}", "value": n}}

        return Drawn(self.context.seed, write)

    def final(self) -> Any:
        """Dump each node's data, with retries."""
        return on_every_node(self.context.nodes, self.context.concurrency, lambda node: [insist({"f": "dump", "node": node})])

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        if op.f == "dump":
            return client.dump(self.context.prefix, ext=op.ext)
        return client.write(op.value["key"], op.value["value"], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the data of a dump."""
        return Completion(value=dict(answer) if op.f == "dump" else op.value)

    def judges(self) -> list[CheckerSpec]:
        """Check whether the nodes differ."""
        return [CheckerSpec("replicas")]

    def requires(self) -> list[Require]:
        """Require writes under load, and a final dump of each node."""
        return [Require("write"), Require("dump", where="final")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect concurrent writes, since replicas diverge when they apply those in different orders."""
        return [Overlap(["write"])]
