"""Show from a small part of a large history that the whole has no serial order that respects real time.

The complete search takes minutes for 100,000 transactions, but one wrong read concerns only the transactions around it. The failed search
in serial_order.py says where to look.

If transactions are removed from a valid order, together with the reads of their values, every remaining read still returns the last write.
So if a part has no order, the whole has none. The converse does not hold and is not used.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.checkers.polygraph.decide import decide_model
from splitbrain.checkers.polygraph.verdicts import explain_decision
from splitbrain.checkers.rw_register.serial_order import OrderProblem
from splitbrain.checkers.transactions.txns import WRITE, Txn
from splitbrain.harness.core.verdicts.verdict import Anomaly

MARGINS = (100, 1000)  # how many positions of the history to include on each side
MAX_CONFLICTS = 2_000  # per search


def refute_locally(
    problem: OrderProblem, txns: Sequence[Txn], expected: str, failed_between: tuple[int, int]
) -> tuple[list[Anomaly], dict[str, int]] | None:
    """Search around the positions where the order search failed. Return (anomalies, counts), or None if no part is refuted."""
    import numpy as np

    for margin in MARGINS:
        begin, end = min(failed_between) - margin, max(failed_between) + margin
        # Take the transactions that overlap begin..end, except those that began before it and end long after it or never.
        chosen = np.flatnonzero((problem.call <= end) & (problem.ret >= begin) & ((problem.ret <= end + margin) | (problem.call >= begin)))
        part = [txns[number]._replace(number=new_number) for new_number, number in enumerate(chosen.tolist())]
        decision = decide_model(_drop_outside_reads(part), expected, budget=MAX_CONFLICTS)
        if decision.valid is False:
            return explain_decision(decision, part)
    return None


def _drop_outside_reads(txns: Sequence[Txn]) -> list[Txn]:
    """Return the transactions without the reads of values that none of them wrote."""
    written = {(mop.key, mop.value) for txn in txns for mop in txn.mops if mop.kind == WRITE}
    return [
        txn._replace(mops=tuple(mop for mop in txn.mops if mop.kind == WRITE or mop.value is None or (mop.key, mop.value) in written))
        for txn in txns
    ]
