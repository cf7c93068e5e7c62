"""Shows that a run's registers are eventually consistent, after they were found not to be linearizable.

The verdict is valid if every read returned the initial value or one that had been written by then, and each key's final reads agree on a
value that no acknowledged write came after. Reads were then only stale, and the replicas converged without losing a write.

In every other case the verdict is `unknown`. It is never invalid, because last-write-wins by clocks may converge on an older write.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.checkers.conventions import apply_nil_option
from splitbrain.checkers.linearizable.operations import CAS, READ, WRITE, Operation, freeze, operations_by_key, show
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History

UNDECIDED = "this checker cannot decide whether eventual consistency holds"


class EventualRegister:
    """Checks registers for eventual consistency. It takes the options of the register checker."""

    name: ClassVar[str] = "eventual-register"

    def __init__(self, options: Mapping[str, Any]) -> None:
        self.options = options
        self.initial = freeze(options["initial"])

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return a valid verdict, or `unknown` with the first read that prevents one."""
        final_start = next((phase.start for phase in context.phases if phase.name == "final"), None)
        if final_start is None or self.options["register"] == "kv":
            return Verdict.unknown(
                "no-final-read", f"the history was not shown to be linearizable, and without a run's final reads {UNDECIDED}"
            )
        history = apply_nil_option(history, self.options["nil"])
        final_calls = {op.index: op.node for op in history.ops if op.time >= final_start}
        converged_keys = 0
        for key, operations in operations_by_key(history, self.options["keyed"], "nothing", self.options["register"]).items():
            # Operations are in order of invocation, so each node's last final read remains.
            final = list({final_calls[op.call]: op for op in operations if op.f == READ and op.call in final_calls}.values())
            if obstacle := self._find_unwritten(operations) or self._find_unconverged(operations, final):
                return Verdict.unknown(
                    "model-not-decided", UNDECIDED, f"key {show(key)}: {obstacle}", "use --consistency linearizable to see the violation"
                )
            converged_keys += bool(final)
        if not converged_keys:
            return Verdict.unknown("no-final-read", f"no final read succeeded, so {UNDECIDED}")
        return Verdict(True)

    def _find_unwritten(self, operations: Sequence[Operation]) -> str:
        """Describe an operation that saw a value before any write of it began; return "" if there is none."""
        first_written = {self.initial: -1}
        for op in operations:
            if op.f in (WRITE, CAS):
                first_written.setdefault(op.written, op.call)
        for op in operations:
            if op.f in (READ, CAS) and not op.crashed and first_written.get(op.a, op.ret) >= op.ret:
                return f"{op.text()}, but no client had written {show(op.a)}"
        return ""

    def _find_unconverged(self, operations: Sequence[Operation], final: Sequence[Operation]) -> str:
        """Describe final reads that differ, or that show a value which an acknowledged write should have replaced; else return ""."""
        if not final:
            return ""
        if other := next((read for read in final if read.a != final[0].a), None):
            return f"at the end {final[0].text()} and {other.text()}"
        writes = [op for op in operations if op.f in (WRITE, CAS)]
        # A write that began after every write of the final value had returned must have replaced that value.
        written_until = max((op.ret for op in writes if op.written == final[0].a), default=-1)
        later = next((op for op in writes if not op.crashed and op.call > written_until), None)
        return f"at the end {final[0].text()}, although {later.text()} later" if later else ""
