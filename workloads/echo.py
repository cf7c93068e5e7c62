"""Echo: every client sends texts, and must get each of them back.

Ops        echo text -> text
Checker    echo
Needs      Echo
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.generators import PENDING, Context, Generator
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.protocols.capabilities import Echo
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.workload import Completion, Workload
from splitbrain.harness.core.records.conditions import WorkloadCondition

MIN_ECHOES = 5  # few are enough, since little can go wrong with an echo


class EchoWorkload(Workload):
    """Texts that each node must send back unchanged."""

    name: ClassVar[str] = "echo"
    title: ClassVar[str] = "echo requests: every node must return the text unchanged"
    model: ClassVar[str] = "linearizable"

    @classmethod
    def needs(cls, options: Mapping[str, Any]) -> type:
        """Return the capability Echo."""
        return Echo

    def load(self) -> Any:
        """Generate texts without end."""
        return _Texts()

    def apply(self, client: Any, op: Op) -> Any:
        """Perform the operation with the client."""
        return client.echo(op.value, ext=op.ext)

    def complete(self, op: Op, answer: Any) -> Completion:
        """Return the completion, with the text that came back."""
        return Completion(value=answer)

    def judges(self) -> list[CheckerSpec]:
        """Check that each text came back unchanged."""
        return [CheckerSpec("echo")]

    def requires(self) -> list[Require]:
        """Require a few successful echoes."""
        return [Require("echo", min_ok=MIN_ECHOES)]

    def conditions(self) -> list[WorkloadCondition]:
        """Return no conditions: a node answers by itself and keeps no state."""
        return []


class _Texts(Generator):
    """Generates a new text for each operation."""

    __slots__ = ("n",)

    def __init__(self, n: int = 0) -> None:
        self.n = n

    def op(self, ctx: Context) -> tuple[Any, Any]:
        if not ctx.free:
            return PENDING, self
        return Op(-1, ctx.time, ctx.process_of[ctx.free[0]], INVOKE, "echo", f"please echo {self.n}"), _Texts(self.n + 1)
