"""Histories of sessions: transactions on registers for which only the order within each session is known.

The readers of Cobra, Plume, dbcop and AWDIT share this code. Each transaction becomes an invocation and its completion, session after
session, with the session as the process. Micro-ops are ["w", k, v] and ["r", k, v | null].

The header {"order": "session"} says that the positions of different processes' ops do not reflect real time. {"first_txn": true} says that
the first transaction writes the initial values and precedes all others.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.history.history import History

SessionMicroOp = list[Any]
ABORTED_ERROR = "aborted"  # default reason of a failed transaction
WITHOUT_SUCCESS_ERROR, FAILED_WRITES_ERROR = "without success", "writes without success"  # dbcop's reasons
INITIAL_VALUE = 0  # initial value in formats without null: Plume, dbcop


class SessionTxn(NamedTuple):
    """A transaction: its session's number, its outcome (ok, fail or info), its micro-ops with their results, and any error."""

    session: int
    outcome: str
    mops: list[SessionMicroOp]
    error: str | None = None


def build_session_history(txns: Sequence[SessionTxn], first_txn: bool = False) -> History:
    """Return the history of these transactions. Those of one session must be adjacent and in order."""
    ops: list[Op] = []
    for session, outcome, mops, error in txns:
        requested: list[SessionMicroOp] = [[f, k, v if f == "w" else None] for f, k, v in mops]
        ops.append(Op(len(ops), 0, session, INVOKE, "txn", requested))
        ops.append(Op(len(ops), 0, session, outcome, "txn", mops if outcome == OK else requested, error))
    return History(ops, make_session_header(first_txn))


def make_session_header(first_txn: bool) -> dict[str, Any]:
    """Return the header of a history of sessions."""
    return {"order": "session", "first_txn": True} if first_txn else {"order": "session"}


def mark_initial_reads(txns: Iterable[SessionTxn]) -> None:
    """Turn reads of 0 into reads of the initial state (None), except on keys to which 0 is also written."""
    txns = list(txns)
    written = {k for txn in txns for f, k, v in txn.mops if f == "w" and v == INITIAL_VALUE}
    for txn in txns:
        for mop in txn.mops:
            if mop[0] == "r" and mop[2] == INITIAL_VALUE and mop[1] not in written:
                mop[2] = None


def is_initial_txn(txn: SessionTxn, txns: Sequence[SessionTxn]) -> bool:
    """Return whether a transaction, alone in its session, sets the initial values: it only writes, and each key of the file once."""
    keys = {k for other in txns for _, k, _ in other.mops}
    return len(txns) > 1 and all(f == "w" for f, _, _ in txn.mops) and len(txn.mops) == len(keys) == len({k for _, k, _ in txn.mops})
