"""Execute an order of transactions and compare every read with the current version.

This either confirms a valid verdict or shows what is wrong with the order, from which the search learns. A valid verdict depends only on
this check, not on how the order was found, so no search code is used here: only transactions, their external reads and writes, and a
sequence of starts and commits.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence
from typing import NamedTuple

from splitbrain.checkers.serial.problem import START, Problem, external_effect
from splitbrain.checkers.transactions.txns import NEVER, Txn
from splitbrain.harness.core.op import FAIL, OK


class OrderError(NamedTuple):
    """An error in an order: `reader` would see the version of `key` written by `found`, but actually saw another, such as `other`'s.

    If `reader` is None, `found` and `other` are two concurrent writers of the key.
    """

    reader: int | None
    key: Hashable
    found: int
    other: int


class Execution(NamedTuple):
    """The result of executing an order: its errors in order (`wrong`), and the optional transactions that did not commit (`absent`)."""

    wrong: list[OrderError]
    absent: list[int]


def execute_order(problem: Problem, steps: Sequence[tuple[int, bool, bool]], decided: dict[int, bool]) -> Execution:
    """Execute an order and return its errors, in O(reads + writes).

    Each step is (transaction, whether it starts, whether it commits); under serializability it does both at once. An optional transaction
    is one with unknown outcome that need not have committed (problem.py). `chosen_outcomes` says which of them the search chose to commit.
    The other optional ones commit if their reads are right.
    """
    current: dict[Hashable, int] = {}
    writing: dict[Hashable, int] = {}
    wrong: list[OrderError] = []
    absent: set[int] = set()
    for number, starts, commits in steps:
        body = problem.bodies[number]
        if starts:
            # A transaction reads from the snapshot at its start. Each key's current writer must be one that the read can have
            # seen.
            found = [
                OrderError(number, read.key, current.get(read.key, START), read.sources[0])
                for read in problem.reads[number]
                if current.get(read.key, START) not in read.sources
            ]
            optional = number in problem.optional
            if optional and (not decided[number] if number in decided else bool(found)):
                absent.add(number)
                continue
            wrong += found
            for key in body.writes:
                # Another writer of this key has started but not yet committed, so the two overlap.
                if key in writing:
                    wrong.append(OrderError(None, key, writing[key], number))
                if not commits:
                    writing[key] = number
        if commits and number not in absent:
            for key in body.writes:
                current[key] = number
                if writing.get(key) == number:
                    del writing[key]
    return Execution(wrong, sorted(absent))


class OrderStep(NamedTuple):
    """A step of a certificate: a transaction starts, commits, or both at once."""

    txn: int
    starts: bool
    commits: bool


def verify_order(
    txns: Sequence[Txn], moments: Sequence[OrderStep], *, snapshots: bool, sessions: bool, real_time: bool, first: int | None = None
) -> bool:
    """Return whether an order is valid: it has all ok transactions and no failed one, explains every read and keeps the required orders.

    This uses only the definitions: values are stored and read back, and a committing transaction must have had no concurrent writer of its
    keys. With `snapshots`, a transaction may start and commit in separate steps. The transaction `first`, if given, must commit before any
    other starts.
    """
    started: dict[int, int] = {}
    ended: dict[int, int] = {}
    database: dict[Hashable, Hashable] = {}
    written: dict[Hashable, int] = {}
    for step, (number, starts, commits) in enumerate(moments):
        body = external_effect(txns[number])
        if starts:
            if number in started or body.trouble or any(database.get(key) != value for key, value in body.reads.items()):
                return False
            started[number] = step
        if commits:
            if number not in started or number in ended or (not snapshots and not starts):
                return False
            # First committer wins: nobody may have committed a write to these keys since this transaction started.
            if any(written.get(key, -1) > started[number] for key in body.writes):
                return False
            ended[number] = step
            database.update(body.writes)
            written.update(dict.fromkeys(body.writes, step))
    if started.keys() != ended.keys() or any(txns[number].outcome == FAIL for number in started):
        return False
    if any(txn.outcome == OK and txn.number not in ended for txn in txns):
        return False
    committed_txns = [txn for txn in txns if txn.number in ended]
    if first is not None and first in ended and any(started[t.number] < ended[first] for t in committed_txns if t.number != first):
        return False
    return not (sessions and _starts_too_early(committed_txns, started, ended, by_process=True)) and not (
        real_time and _starts_too_early(committed_txns, started, ended, by_process=False)
    )


def respects_time_order(txns: Sequence[Txn], moments: Sequence[OrderStep], *, by_process: bool) -> bool:
    """Return whether an order respects session order (`by_process`) or else real-time order."""
    started = {number: step for step, (number, starts, _) in enumerate(moments) if starts}
    ended = {number: step for step, (number, _, commits) in enumerate(moments) if commits}
    return not _starts_too_early([txn for txn in txns if txn.number in ended], started, ended, by_process=by_process)


def _starts_too_early(txns: Collection[Txn], started: dict[int, int], ended: dict[int, int], *, by_process: bool) -> bool:
    """Return whether some transaction starts before one that must precede it has committed."""
    newest: dict[int, int] = {}  # by process: the latest commit so far
    moments = [(txn.call, True, txn) for txn in txns] + [(txn.ret, False, txn) for txn in txns if txn.outcome == OK and txn.ret < NEVER]
    for _, begins, txn in sorted(moments, key=lambda moment: moment[0]):
        group = txn.process if by_process else 0
        if begins and started[txn.number] < newest.get(group, -1):
            return True
        if not begins:
            newest[group] = max(newest.get(group, -1), ended[txn.number])
    return False
