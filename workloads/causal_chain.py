"""Causal chain: one client writes a key and reads it back, each time on another node, and must always find what it did last.

Ops        read-init, write 1, read, write 2, read on {"key", "value"}
Values     unwritten is 0; a completion may have ext {"position", "link"}: the op's position in its chain, and its predecessor
Load       each thread has a chain of its own
Checker    causal
Needs      Register. A client that carries session state from node to node keeps it in `access.session`
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import Dice, Generator, concurrent_keys, lift
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.capabilities import Register
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload
from splitbrain.harness.core.records.conditions import ReadAfterWrite, WorkloadCondition

CHAIN = (("read-init", None), ("write", 1), ("read", None), ("write", 2), ("read", None))


class CausalChainWorkload(Workload):
    """Sessions that move from node to node and must see their own earlier operations."""

    name: ClassVar[str] = "causal-chain"
    title: ClassVar[str] = "a client moves between nodes and must see its earlier operations on each; causal"
    read_only: ClassVar[frozenset[str]] = frozenset({"read", "read-init"})
    model: ClassVar[str] = "causal"
    keeps_processes: ClassVar[bool] = True

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Register."""
        return Register

    def load(self) -> Any:
        """Generate chains without end."""
        return concurrent_keys(1, lambda number: f"{self.context.prefix}c{number}", self._chain)

    def _chain(self, key: str) -> Generator:
        nodes, first_node = self.context.nodes, Dice(self.context.seed, int(key.rpartition("c")[2])).below(len(self.context.nodes))
        return lift([{"f": f, "value": value, "node": nodes[(first_node + i) % len(nodes)]} for i, (f, value) in enumerate(CHAIN)])

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        if op.f == "write":
            return client.write(op.value["key"], op.value["value"], ext=op.ext)
        return client.read(op.value["key"], ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion. A read of an unwritten key returns 0."""
        return Completion(value=op.value if op.f == "write" else {"key": op.value["key"], "value": answer or 0})

    def judges(self) -> list[CheckerSpec]:
        """Check each chain as one register."""
        return [CheckerSpec("causal")]

    def requires(self) -> list[Require]:
        """Require successful reads and writes."""
        return [Require("read"), Require("write")]

    def conditions(self) -> list[WorkloadCondition]:
        """Expect a chain to read its write on another node."""
        return [ReadAfterWrite(["write"], ["read"], essential=True)]
