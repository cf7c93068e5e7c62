"""The base order: the part of the commit order that is known before any axiom is applied.

It consists of session order (the order within each process), reads-from (reads_from.py) and the "first transaction": a history file may
declare that its first transaction sets up the data and precedes all others. causes.py computes reachability in the base order, and graph.py
adds the edges that a level's axiom forces.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import NamedTuple

from splitbrain.checkers.weak_isolation.reads_from import INITIAL, ReadsFrom
from splitbrain.harness.core.op import OK

SESSION, WR, FIRST, FORCED = "session", "wr", "first", "forced"


class EdgeReason(NamedTuple):
    """The reason for an edge.

    kind        SESSION, WR, FIRST (from the initial state or the first transaction) or FORCED (by the axiom)
    reader, at  for WR and FORCED: the reading transaction, and the read's position among its micro-ops
    by          for FORCED: the position of the read that is the axiom's premise, or NO_READ if that is session order or a causal path
    """

    kind: str
    reader: int = INITIAL
    at: int = -1
    by: int = -1


NO_READ = -1
Edges = dict[tuple[int, int], EdgeReason]


class BaseOrder:
    """The base order of a history.

    reading   the reads-from relation, which also holds the transactions
    sessions  whether session order counts
    first     the number of the transaction that precedes all others, or INITIAL
    before    per transaction: the previous acknowledged one in its session, or INITIAL
    place     per transaction: (process, position in it)
    members   the committed transactions
    """

    def __init__(self, reads_from: ReadsFrom, sessions: bool, first: bool) -> None:
        self.reading, self.sessions = reads_from, sessions
        txns = reads_from.txns
        self.first = 0 if first and txns and reads_from.committed[0] else INITIAL
        self.before = [INITIAL] * len(txns)
        self.place: list[tuple[int, int]] = [(0, 0)] * len(txns)
        last_acknowledged: dict[int, int] = {}
        session_length: dict[int, int] = {}
        for txn in txns:
            if not reads_from.committed[txn.number]:
                continue
            self.place[txn.number] = (txn.process, session_length.get(txn.process, 0))
            if sessions:
                self.before[txn.number] = last_acknowledged.get(txn.process, INITIAL)
            # A transaction with unknown outcome may take effect at any later time, so it precedes nothing in its session.
            if txn.outcome == OK:
                last_acknowledged[txn.process] = txn.number
                session_length[txn.process] = session_length.get(txn.process, 0) + 1
        self.members = [txn for txn in txns if reads_from.committed[txn.number]]

    def precedes(self, earlier: int, later: int) -> bool:
        """Return whether `earlier` precedes `later` in their session, or as the initial state or first transaction."""
        if earlier in (INITIAL, self.first) and later not in (INITIAL, earlier):
            return True
        earlier_place, later_place = self.place[earlier], self.place[later]
        return (
            self.sessions
            and later != INITIAL
            and earlier_place[0] == later_place[0]
            and earlier_place[1] < later_place[1]
            and self.reading.txns[earlier].outcome == OK
        )

    def writes(self, number: int, key: Hashable) -> bool:
        """Return whether a transaction writes a key. The initial state writes every key."""
        return number == INITIAL or key in self.reading.last[number]

    def base_edges(self) -> Edges:
        """Return the reads-from edges and the edges between consecutive transactions of a session."""
        edges: Edges = {}
        for txn in self.members:
            for read in self.reading.reads[txn.number]:
                if read.writer != INITIAL:  # graph.py adds the initial state's edges where they matter
                    edges.setdefault((read.writer, txn.number), EdgeReason(WR, txn.number, read.at))
        for txn in self.members:
            if self.before[txn.number] != INITIAL:
                edges.setdefault((self.before[txn.number], txn.number), EdgeReason(SESSION))
        return edges
