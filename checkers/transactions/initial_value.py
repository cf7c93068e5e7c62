"""Support transactional registers whose initial value is not null, by replacing that value with null.

A table whose rows were created with 0 reads as 0 before the first write, but the rules know only null as the initial value. Values are only
compared with each other, so the replacement does not change a verdict. A missing key may still be read as null, which then also means the
initial value.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, ClassVar

from splitbrain.checkers.conventions import suggest_register_assumptions
from splitbrain.checkers.transactions.txns import Txn, to_hashable
from splitbrain.harness.check.interface.protocol import Otherwise
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.arrays.columns import NULL
from splitbrain.harness.history.arrays.txn_columns import TxnColumns
from splitbrain.harness.history.history import History


class InitialValueOption:
    """A mixin that gives a checker of register transactions the option `initial`.

    `starting` maps each option that describes the state at the start of the history to its declaration.
    """

    starting: ClassVar[dict[str, Option]] = {"initial": Option(None, "initial value of every key (default: null)", kind=object)}
    initial: Any = None

    @property
    def starts(self) -> Any:
        """The value that a read returns before any write."""
        return self.initial

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield alternative values of the option `initial` to try on this history."""
        return suggest_register_assumptions(history, verdict, self.initial, "unknown", "every key")

    def replace_initial(self, txns: Sequence[Txn]) -> list[Txn]:
        """Return the transactions with the initial value replaced by null."""
        return replace_initial_in_txns(txns, self.initial)

    def add_initial_note(self, verdict: Verdict) -> Verdict:
        """Add a note to each anomaly's message that null also stands for the initial value, and return the verdict."""
        if self.initial is not None:
            for anomaly in verdict.anomalies:
                anomaly.message += f" (Here null also stands for {self.initial!r}, the initial value of every key.)"
        return verdict


def replace_initial_in_txns(txns: Sequence[Txn], initial: Any) -> list[Txn]:
    """Return the transactions with the initial value replaced by null."""
    if initial is None:
        return list(txns)
    initial_value = to_hashable(initial)
    return [txn._replace(mops=tuple(m._replace(value=None) if m.value == initial_value else m for m in txn.mops)) for txn in txns]


def replace_initial_in_columns(columns: TxnColumns, initial: int) -> TxnColumns:
    """Return the columns with the initial value replaced by null."""
    import numpy as np

    return columns._replace(value=np.where(columns.value == initial, NULL, columns.value))
