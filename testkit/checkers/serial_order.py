"""Verifies the order that the serial checker found, by the definitions alone."""

from collections.abc import Hashable, Sequence

from splitbrain.checkers.polygraph.certificate import OrderStep, respects_time_order
from splitbrain.checkers.polygraph.problem import external_effect
from splitbrain.checkers.transactions.txns import Txn
from splitbrain.harness.core.op import FAIL, OK


def verify_order(
    txns: Sequence[Txn], steps: Sequence[OrderStep], *, snapshots: bool, sessions: bool, real_time: bool, first: int | None = None
) -> bool:
    """Return whether an order is valid: it has all ok transactions and no failed one, explains every read and keeps the required orders.

    This uses only the definitions: values are stored and read back, and a committing transaction must have had no concurrent writer of its
    keys. With `snapshots`, a transaction may start and commit in separate steps. The transaction `first`, if given, must commit before any
    other starts.
    """
    started_at: dict[int, int] = {}
    committed_at: dict[int, int] = {}
    database: dict[Hashable, Hashable] = {}
    last_commit_of_key: dict[Hashable, int] = {}
    for position, (number, starts, commits) in enumerate(steps):
        effect = external_effect(txns[number])
        if starts:
            if number in started_at or effect.trouble or any(database.get(key) != value for key, value in effect.reads.items()):
                return False
            started_at[number] = position
        if commits:
            if number not in started_at or number in committed_at or (not snapshots and not starts):
                return False
            # First committer wins: nobody may have committed a write to these keys since this transaction started.
            if any(last_commit_of_key.get(key, -1) > started_at[number] for key in effect.writes):
                return False
            committed_at[number] = position
            database.update(effect.writes)
            last_commit_of_key.update(dict.fromkeys(effect.writes, position))
    if started_at.keys() != committed_at.keys() or any(txns[number].outcome == FAIL for number in started_at):
        return False
    if any(txn.outcome == OK and txn.number not in committed_at for txn in txns):
        return False
    committed_txns = [txn for txn in txns if txn.number in committed_at]
    if (
        first is not None
        and first in committed_at
        and any(started_at[t.number] < committed_at[first] for t in committed_txns if t.number != first)
    ):
        return False
    return (not sessions or respects_time_order(txns, steps, by_process=True)) and (
        not real_time or respects_time_order(txns, steps, by_process=False)
    )
