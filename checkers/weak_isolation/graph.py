"""The commit order that a level requires: session order, reads-from, and enough of the edges that its axiom forces.

The axiom: if t3 reads x from t1, another transaction t2 writes x, and the level's premise holds, then t2 precedes t1.

    read committed  t3 read something from t2 before it read x from t1
    read atomic     t2 precedes t3 in their session, or t3 reads something from t2
    causal          t2 reaches t3 through session order and reads-from

No premise mentions the commit order, so adding the forced edges once is enough, and a history satisfies a level if and only if they have no
cycle. Invariant: every forced edge that is left out follows by transitivity from session order and the edges that are added.

Example: A, B and then t3 run in one session, A and B write x, and t3 reads x from t1. Read atomic forces both before t1, but only B -> t1
is added, since A precedes B.

The initial state precedes everything, as does a first transaction that the file declares. A transaction with unknown outcome follows its
session but precedes nothing in it, since it may take effect at any later time.

Source: Biswas & Enea, On the complexity of checking transactional consistency, OOPSLA 2019 (axioms); Møldrup & Pavlogiannis, AWDIT, PLDI
2025 (minimal edges, O(n^1.5)).
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from enum import IntEnum
from itertools import pairwise
from typing import Any

from splitbrain.checkers.transactions.txns import Txn
from splitbrain.checkers.weak_isolation.base_order import FIRST, FORCED, BaseOrder, EdgeReason, Edges
from splitbrain.checkers.weak_isolation.causes import find_latest_causes
from splitbrain.checkers.weak_isolation.reads_from import INITIAL, Read
from splitbrain.harness.core.op import OK


class Level(IntEnum):
    """The levels from weak to strong. DEPENDENCY requires only that session order and reads-from have no cycle."""

    DEPENDENCY = 0
    READ_COMMITTED = 1
    READ_ATOMIC = 2
    CAUSAL = 3


def required_edges(order: BaseOrder, level: Level) -> Edges:
    """Return the edges whose cycles are the violations of the level. For CAUSAL, the base order must be acyclic."""
    edges = order.base_edges()
    axiom = {Level.READ_COMMITTED: _read_committed_edges, Level.READ_ATOMIC: _read_atomic_edges, Level.CAUSAL: _causal_edges}.get(level)
    if axiom is not None:
        for before, after, reason in axiom(order):
            if before != after and before != INITIAL:
                edges.setdefault((before, after), reason)
    entered_roots = {target for source, target in edges if target in (INITIAL, order.first) and source != INITIAL}
    for root in sorted(entered_roots):  # edges out of these roots matter only if some edge leads into them
        for txn in order.members:
            if txn.number != root:
                edges.setdefault((root, txn.number), EdgeReason(FIRST))
    return edges


ForcedEdges = Iterator[tuple[int, int, EdgeReason]]


def _read_committed_edges(order: BaseOrder) -> ForcedEdges:
    """Yield edges between successive reads of a key, and from each t2 to the next read, after it was seen, of each key it wrote."""
    last_writes = order.reading.last
    for txn in order.members:
        reads = order.reading.reads[txn.number]
        if len(reads) < 2:
            continue
        by_key = _group_by_key(reads)
        for key_reads in by_key.values():
            for earlier, later in pairwise(key_reads):
                yield earlier.writer, later.writer, EdgeReason(FORCED, txn.number, later.at, earlier.at)
        # Only the next read of a key needs an edge from t2. Later reads of it follow through the edges above.
        first_read_from: dict[int, int] = {}
        for read in reads:
            first_read_from.setdefault(read.writer, read.at)
        for writer, first_position in first_read_from.items():
            for key in _common_keys(last_writes[writer], by_key) if writer != INITIAL else ():
                next_read = next((read for read in by_key[key] if read.at > first_position), None)
                if next_read is not None:
                    yield writer, next_read.writer, EdgeReason(FORCED, txn.number, next_read.at, first_position)


def _read_atomic_edges(order: BaseOrder) -> ForcedEdges:
    """Yield edges from the session's latest writer of each key read, and from each t2 that was read to the writers read for its keys."""
    last_writes = order.reading.last
    latest_session_writer: dict[tuple[int, Hashable], int] = {}
    for txn in order.members:
        reads = order.reading.reads[txn.number]
        if order.sessions:
            for read in reads:
                yield latest_session_writer.get((txn.process, read.key), INITIAL), read.writer, EdgeReason(FORCED, txn.number, read.at)
        yield from _missed_first_edges(order, txn, reads)
        if len(reads) > 1:
            by_key = _group_by_key(reads)
            # Going in reverse leaves each writer with the position of the first read from it.
            for writer, premise_position in {read.writer: read.at for read in reversed(reads)}.items():
                for key in _common_keys(last_writes[writer], by_key) if writer != INITIAL else ():
                    for read in by_key[key]:
                        yield writer, read.writer, EdgeReason(FORCED, txn.number, read.at, premise_position)
        if txn.outcome == OK:
            latest_session_writer.update(((txn.process, key), txn.number) for key in last_writes[txn.number])


def _causal_edges(order: BaseOrder) -> ForcedEdges:
    """Yield edges from the latest writers of each read's key that reach the reader."""
    for txn in order.members:
        yield from _missed_first_edges(order, txn, order.reading.reads[txn.number])
    for reader, read, cause in find_latest_causes(order):
        yield cause, read.writer, EdgeReason(FORCED, reader, read.at)


def _missed_first_edges(order: BaseOrder, txn: Txn, reads: Sequence[Read]) -> ForcedEdges:
    """Yield an edge into the initial state, which closes a cycle, for each read that misses a write of the first transaction."""
    if order.first != INITIAL and txn.number != order.first:
        written = order.reading.last[order.first]
        for read in reads:
            if read.writer == INITIAL and read.key in written:
                yield order.first, INITIAL, EdgeReason(FORCED, txn.number, read.at)


def _group_by_key(reads: Sequence[Read]) -> dict[Hashable, list[Read]]:
    by_key: dict[Hashable, list[Read]] = {}
    for read in reads:
        by_key.setdefault(read.key, []).append(read)
    return by_key


def _common_keys(one: dict[Hashable, Any], other: dict[Hashable, Any]) -> list[Hashable]:
    """Return the keys that both dicts have, iterating over the smaller one."""
    return [key for key in one if key in other] if len(one) < len(other) else [key for key in other if key in one]
