"""Refutes a large history on an *excerpt*: some suspect transactions, and every possible writer of what they read.

The reads of those writers count as unknown. So a valid order of the history, restricted to the excerpt, is a valid order of the excerpt:
each read keeps its writer, and no other comes between them. An excerpt without an order therefore refutes the history, however the suspects
were chosen.

Example: of a million transactions, R reads W's x, and the initial y although W wrote y too. The suspect R and the writer W have no order.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence, Set
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.act_arrays import Ints
from splitbrain.checkers.polygraph.decide import Decision, decide_model
from splitbrain.checkers.polygraph.explanation import explain_refutation
from splitbrain.checkers.rw_register.arrays import RegisterArrays
from splitbrain.checkers.rw_register.kernels import WRITE as WRITE_CODE
from splitbrain.checkers.transactions.txns import READ, UNSEEN, WRITE, Txn
from splitbrain.harness.core.op import OK
from splitbrain.harness.history.arrays.codes import NULL
from splitbrain.harness.history.history import History

MAX_TXNS = 5_000  # in an excerpt
MAX_CONFLICTS = 2_000
MAX_WIDENINGS = 8


class Refuted(NamedTuple):
    """An invalid decision, and the transactions of the excerpt, to whose numbers it refers."""

    decision: Decision
    txns: Sequence[Txn]


class ExcerptSearch:
    """Decides excerpts of one history. `decode` returns the transactions with the given ascending numbers in `arrays`."""

    def __init__(self, history: History, arrays: RegisterArrays, decode: Callable[[Ints], list[Txn]]) -> None:
        self.arrays, self.decode, self.by_sessions = arrays, decode, history.by_sessions
        self.has_first_txn = bool(history.header.get("first_txn"))
        mops, owner = arrays.list_mops(np.arange(len(arrays.first)))
        is_write = arrays.f[mops] == WRITE_CODE
        self.writes, self.writer = mops[is_write], owner[is_write]

    def refute(self, suspects: Ints, model: str, budget: int) -> Refuted | None:
        """Return the refutation of the model by the excerpt of these transactions, or None if there is none or it is too costly."""
        for _ in range(MAX_WIDENINGS):
            members = np.union1d(suspects, self._find_writers(suspects))
            if len(members) > MAX_TXNS:
                return None
            txns, is_suspect = self.decode(members), np.isin(members, suspects)
            # Whether a transaction with unknown outcome and known reads can have committed depends on the rest of the history.
            if any(txn.outcome != OK and _list_read_keys(txn) for txn in txns):
                return None
            relaxed = [txn if keeps_reads else _forget_reads(txn) for txn, keeps_reads in zip(txns, is_suspect, strict=True)]
            first = 0 if self.has_first_txn else None
            decision = decide_model(relaxed, model, by_sessions=self.by_sessions, first=first, budget=min(budget, MAX_CONFLICTS))
            if decision.valid is not False:
                return None
            # A witness must not take an update for a blind write, since its verifier sees the read.
            quoted = set(explain_refutation(decision.refutation, txns).ops if decision.refutation else ())
            updates = [txn.number for txn in txns if txn.call in quoted and not is_suspect[txn.number] and _is_update(txn)]
            if not updates:
                return Refuted(decision, txns)
            suspects = np.union1d(suspects, members[updates])
        return None

    def _find_writers(self, readers: Ints) -> Ints:
        """Return all transactions that write a value which one of these read, perhaps some more, and the first one if there is one."""
        arrays, (mops, _) = self.arrays, self.arrays.list_mops(readers)
        reads = mops[arrays.f[mops] != WRITE_CODE]
        on_keys = np.flatnonzero(np.isin(arrays.key[self.writes], arrays.key[reads], kind="table"))
        matching = on_keys[np.isin(arrays.value[self.writes[on_keys]], np.append(arrays.value[reads], NULL))]
        writers: Ints = np.append(self.writer[matching], 0) if self.has_first_txn else self.writer[matching]
        return writers


def _list_read_keys(txn: Txn) -> Set[object]:
    return {mop.key for mop in txn.mops if mop.kind == READ and mop.value is not UNSEEN}


def _is_update(txn: Txn) -> bool:
    """Return whether the transaction both reads and writes some key."""
    return not _list_read_keys(txn).isdisjoint(mop.key for mop in txn.mops if mop.kind == WRITE)


def _forget_reads(txn: Txn) -> Txn:
    return txn._replace(mops=tuple(mop._replace(value=UNSEEN) if mop.kind == READ else mop for mop in txn.mops))
