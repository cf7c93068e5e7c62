"""Check a large register history that was read as columns, without creating an object for each transaction.

serial_order.py confirms valid histories, and array_anomalies.py finds the anomalies of the others. A history that neither decides goes to
the plain Python rules.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from splitbrain.checkers.rw_register.array_anomalies import check_register_columns
from splitbrain.checkers.rw_register.serial_order import OrderProblem, is_valid_order, search_serial_order
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History


class OrderAttempt(NamedTuple):
    """The result of looking for a serial order.

    facts  the verdict's facts if an order was found, else None
    steps  the input of the search; None if it could not be built
    ended  the positions in the history between which the search failed
    """

    facts: dict[str, Any] | None = None
    steps: OrderProblem | None = None
    ended: tuple[int, int] = (0, 0)


def facts_if_serial(history: History) -> dict[str, Any] | None:
    """Return the facts of a history that was read as columns if it has a serial order, else None."""
    return try_serial_order(history).facts


def try_serial_order(history: History) -> OrderAttempt:
    """Look for a serial order of a large history that was read as columns."""
    columns = history.txns
    if columns is None:
        return OrderAttempt()
    from splitbrain.checkers.rw_register.arrays import build_problem_from_columns
    from splitbrain.checkers.rw_register.compiled import load_compiled_loops

    loops = load_compiled_loops()
    problem = build_problem_from_columns(columns)
    if problem is None or not len(problem.read):
        return OrderAttempt()
    order, failed_between = search_serial_order(problem, loops)
    if order is None or not is_valid_order(problem, order, loops):
        return OrderAttempt(None, problem, failed_between)
    count, ok, fail = len(columns.call), int((columns.outcome == 1).sum()), int((columns.outcome == 2).sum())
    facts = {"txns": count, "ok": ok, "fail": fail, "info": count - ok - fail, "keys": len(columns.key_texts[0])}
    return OrderAttempt(facts, problem)


def find_array_anomalies(history: History, expected: str, attempt: OrderAttempt) -> Verdict | None:
    """Return the verdict for a history in columns that has no serial order, or None if it needs the plain rules.

    `attempt` is the result of the failed search for an order.
    """
    if history.txns is None:
        return None
    return check_register_columns(history.txns, expected, attempt.steps, attempt.ended)
