"""Execute an order of transactions and compare every read with the current version.

This either confirms a valid verdict or shows what is wrong with the order, from which the search learns. A valid verdict depends only on
this check, not on how the order was found, so no search code is used here: only transactions, their external reads and writes, and a
sequence of starts and commits.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence
from typing import NamedTuple

from splitbrain.checkers.polygraph.problem import START, Problem
from splitbrain.checkers.transactions.txns import NEVER, Txn
from splitbrain.harness.core.op import OK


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


def execute_order(problem: Problem, steps: Sequence[tuple[int, bool, bool]], chosen_outcomes: dict[int, bool]) -> Execution:
    """Execute an order and return its errors, in O(reads + writes).

    Each step is (transaction, whether it starts, whether it commits); under serializability it does both at once. An optional transaction
    is one with unknown outcome that need not have committed (problem.py). `chosen_outcomes` says which of them the search chose to commit.
    The other optional ones commit if their reads are right.
    """
    current_writer: dict[Hashable, int] = {}
    uncommitted_writer: dict[Hashable, int] = {}
    errors: list[OrderError] = []
    absent: set[int] = set()
    for number, starts, commits in steps:
        effect = problem.bodies[number]
        if starts:
            # A transaction reads from the snapshot at its start. Each key's current writer must be one that the read can have seen.
            read_errors = [
                OrderError(number, read.key, current_writer.get(read.key, START), read.sources[0])
                for read in problem.reads[number]
                if current_writer.get(read.key, START) not in read.sources
            ]
            optional = number in problem.optional
            if optional and (not chosen_outcomes[number] if number in chosen_outcomes else bool(read_errors)):
                absent.add(number)
                continue
            errors += read_errors
            for key in effect.writes:
                # Another writer of this key has started but not yet committed, so the two overlap.
                if key in uncommitted_writer:
                    errors.append(OrderError(None, key, uncommitted_writer[key], number))
                if not commits:
                    uncommitted_writer[key] = number
        if commits and number not in absent:
            for key in effect.writes:
                current_writer[key] = number
                if uncommitted_writer.get(key) == number:
                    del uncommitted_writer[key]
    return Execution(errors, sorted(absent))


class OrderStep(NamedTuple):
    """A step of a certificate: a transaction starts, commits, or both at once."""

    txn: int
    starts: bool
    commits: bool


def respects_time_order(txns: Sequence[Txn], steps: Sequence[OrderStep], *, by_process: bool) -> bool:
    """Return whether an order respects session order (`by_process`) or else real-time order."""
    started_at = {number: position for position, (number, starts, _) in enumerate(steps) if starts}
    committed_at = {number: position for position, (number, _, commits) in enumerate(steps) if commits}
    return not _starts_too_early([txn for txn in txns if txn.number in committed_at], started_at, committed_at, by_process=by_process)


def _starts_too_early(txns: Collection[Txn], started_at: dict[int, int], committed_at: dict[int, int], *, by_process: bool) -> bool:
    """Return whether some transaction starts before one that must precede it has committed."""
    latest_commit: dict[int, int] = {}  # by process: the latest commit so far
    events = [(txn.call, True, txn) for txn in txns] + [(txn.ret, False, txn) for txn in txns if txn.outcome == OK and txn.ret < NEVER]
    for _, is_invocation, txn in sorted(events, key=lambda moment: moment[0]):
        group = txn.process if by_process else 0
        if is_invocation and started_at[txn.number] < latest_commit.get(group, -1):
            return True
        if not is_invocation:
            latest_commit[group] = max(latest_commit.get(group, -1), committed_at[txn.number])
    return False
