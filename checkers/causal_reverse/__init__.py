"""The causal-reverse checker: a read sees an insert, but misses an earlier one that had completed before that insert began.

Suppose that a read of all rows has row w but lacks row x, whose insert succeeded before that of w began. The read precedes x and follows w,
yet w follows x in real time. It is enough to check the row in the read whose insert began last: an insert that completed before any of them
began also completed before that one.

This rules out strong snapshot isolation, hence strict serializability, and for inserts of one process also strong session snapshot
isolation. A row without an insert (`phantom-element`) violates every model. The verdict is unknown if no successful read has a row.

Source: Jepsen's causal-reverse (YugabyteDB, CockroachDB).
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

REVERSE, PHANTOM = "causal-reverse", "phantom-element"
MODELS = {
    "causal-reverse": Model(
        "strict-serializable",
        [CheckerSpec("causal-reverse")],
        fits=lambda seen: seen.fs == {"read", "write"} and not seen.writes_micro_ops and seen.changes(list),  # rows, read together
        rivals={"register": "if a write replaces the content, and inserts no row"},
    )
}

__getattr__ = lazy_getattr(__name__, "checker")
