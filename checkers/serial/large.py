"""Decides most large histories that were read as columns, without creating an object for each transaction.

A history is valid if a search on arrays finds an order that is serial and also keeps real time (rw_register/serial_order.py) or, without
that, the sessions (session_order.py). Otherwise the quick rules of `rw-register` or `weak-isolation`, and the place where that search got
stuck, name suspects. Those only guide the complete search of an excerpt (excerpt.py). What this leaves open needs the complete search of
the whole history.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np

from splitbrain.checkers.act_arrays import Ints, count
from splitbrain.checkers.rw_register.arrays import RegisterArrays, build_problem_from_arrays
from splitbrain.checkers.rw_register.large import OrderAttempt, find_array_anomalies, try_serial_order
from splitbrain.checkers.serial.excerpt import ExcerptSearch, Refuted
from splitbrain.checkers.serial.session_order import search_session_order
from splitbrain.checkers.transactions.initial_value import replace_initial_in_columns, replace_initial_in_txns
from splitbrain.checkers.transactions.txns import Txn, read_register_txns
from splitbrain.checkers.weak_isolation.checker import build_level_verdict
from splitbrain.checkers.weak_isolation.fast import check_session_columns
from splitbrain.checkers.weak_isolation.graph import Level
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.outline import KINDS
from splitbrain.harness.history.arrays.session_columns import SessionColumns, get_session_columns
from splitbrain.harness.history.arrays.txn_columns import TxnColumns
from splitbrain.harness.history.history import History

NEIGHBORS = 1_000  # about this many transactions are suspects around the place where a search got stuck


class LargeHistory(ABC):
    """A history in columns. In `arrays`, the initial value is replaced by null."""

    def __init__(self, history: History, arrays: RegisterArrays, initial: Any) -> None:
        self.history, self.arrays, self.initial = history, arrays, initial

    @abstractmethod
    def has_order(self) -> bool:
        """Return whether an order is found that satisfies every model which the history can show. Something must have been read."""

    @abstractmethod
    def _iter_suspects(self, model: str) -> Iterator[Ints]:
        """Yield sets of transactions that may violate the model, the likeliest first."""

    @abstractmethod
    def _decode(self, numbers: Ints) -> History:
        """Return the history of these transactions."""

    def refute(self, model: str, budget: int) -> Refuted | None:
        """Return a refutation of the model, or None if no excerpt has one. Call `has_order` first, whose search helps to find it."""
        search = ExcerptSearch(self.history, self.arrays, self._read_txns)
        attempts = (search.refute(suspects, model, budget) for suspects in self._iter_suspects(model) if len(suspects))
        return next(filter(None, attempts), None)

    def count_txns(self) -> dict[str, Any]:
        """Return the facts "txns", "ok", "fail", "info" and "keys"."""
        total, ok, fail = len(self.arrays.outcome), *(count(self.arrays.outcome == KINDS[outcome]) for outcome in (OK, FAIL))
        return {"txns": total, "ok": ok, "fail": fail, "info": total - ok - fail, "keys": self.arrays.key_count}

    def _read_txns(self, numbers: Ints) -> list[Txn]:
        return replace_initial_in_txns(read_register_txns(self._decode(numbers)), self.initial)


def read_large_history(history: History, initial: Any) -> LargeHistory | None:
    """Return the history's columns, or None if it has none that describe registers with this initial value."""
    if (sessions := get_session_columns(history)) is not None:
        sessions = sessions if initial is None else sessions.with_initial_value(initial)
        return None if sessions is None else _Sessions(history, sessions, initial)
    txns = history.txns
    if txns is None or not txns.holds_registers or history.by_sessions or history.header.get("first_txn"):
        return None
    if initial is None:
        return _Timed(history, txns, initial)
    return _Timed(history, replace_initial_in_columns(txns, initial), initial) if type(initial) is int else None


def _list_positions(anomalies: Sequence[Anomaly]) -> Ints:
    return np.array([position for anomaly in anomalies for position in anomaly.ops], np.int64)


class _Timed(LargeHistory):
    """A history with real time."""

    def __init__(self, history: History, columns: TxnColumns, initial: Any) -> None:
        super().__init__(history, RegisterArrays.from_columns(columns), initial)
        self.columns = columns
        self.attempt = OrderAttempt()
        self.only_columns = History([])  # as the rules of `rw-register` take them
        self.only_columns.txns = columns

    def has_order(self) -> bool:
        self.attempt = try_serial_order(self.only_columns)
        return self.attempt.facts is not None

    def _iter_suspects(self, model: str) -> Iterator[Ints]:
        call = self.columns.call
        if (verdict := find_array_anomalies(self.only_columns, model, self.attempt)) is not None:
            yield np.flatnonzero(np.isin(call, _list_positions(verdict.anomalies)))
        if self.attempt.steps is not None:
            places = np.searchsorted(call, self.attempt.ended)
            yield np.unique((places[:, None] + np.arange(-NEIGHBORS // 2, NEIGHBORS // 2)).clip(0, len(call) - 1))

    def _decode(self, numbers: Ints) -> History:
        positions = np.sort(np.concatenate((self.columns.call[numbers], self.columns.done[numbers])))
        return History(self.columns.ops(positions[positions >= 0]), self.history.header)


class _Sessions(LargeHistory):
    """A history that has only the order within each session."""

    def __init__(self, history: History, columns: SessionColumns, initial: Any) -> None:
        super().__init__(history, RegisterArrays.from_sessions(columns), initial)
        self.columns, self.stuck = columns, np.zeros(0, np.int64)
        self.has_first_txn = bool(history.header.get("first_txn") and columns.ok[0])

    def has_order(self) -> bool:
        committed = np.flatnonzero(self.columns.ok)
        problem = build_problem_from_arrays(self.arrays.select(committed))
        if problem is None or not len(problem.read):
            return False
        search = search_session_order(problem, self.columns.session[committed], has_first_txn=self.has_first_txn)
        self.stuck = committed[search.stuck]
        return search.has_order

    def _iter_suspects(self, model: str) -> Iterator[Ints]:
        if (result := check_session_columns(self.columns, self.has_first_txn, Level.READ_ATOMIC)) is not None:
            yield np.unique(_list_positions(build_level_verdict(result, "read-atomic", by_sessions=True).anomalies) // 2)
        if len(self.stuck):
            reach = max(1, NEIGHBORS // len(self.stuck) // 2)
            yield np.unique((self.stuck[:, None] + np.arange(-reach, reach)).clip(0, len(self.columns.ok) - 1))

    def _decode(self, numbers: Ints) -> History:
        return History(self.columns.ops((2 * numbers[:, None] + (0, 1)).ravel()), self.history.header)
