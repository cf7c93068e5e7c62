"""Infer the ww, wr and rw dependencies between committed register transactions, each with its evidence.

Transactional consistency models are defined by cycles of these edges (Adya 1999). wr leads from the writer of a value to its readers. Each
claim from version_order.py that version v precedes v' gives:

    ww  the writer of v -> the writer of v'
    rw  each reader of v -> the writer of v'

Null precedes every version, so its readers get an rw edge to each version that no other claim places after something.

Invariant: each edge stands for a path in the true dependency graph. If v' is not the very next version, the rw edge stands for an rw edge
followed by ww edges, and every model that forbids the one forbids the other.

Example: A writes x = 1, B reads x = 1 and writes x = 2, and R reads x = 1. This gives A -wr-> B, A -wr-> R and, since 1 precedes 2, R -rw->
B.

There are three graphs, each containing the previous one: the edges that always hold, those that also use the order of each process's
writes, and those that also use real time. A cycle that needs the second is named X-process, one that needs the third X-realtime. Between
two transactions only the first of ww, wr, rw is kept: an anomaly type that allows rw at a step also allows the others.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import NamedTuple

from splitbrain.checkers.rw_register.version_order import (
    INITIAL,
    CyclicVersions,
    OrderClaim,
    infer_assumed_claims,
    infer_process_claims,
    infer_read_write_claims,
    infer_realtime_claims,
)
from splitbrain.checkers.rw_register.versions import Key, Versions
from splitbrain.checkers.transactions.edges import RW, WR, WW
from splitbrain.checkers.transactions.txns import Txn

MAX_PAIRS, NEARBY_WRITERS = 100_000, 16  # per key: readers of null times writers; beyond that, only nearby writers get edges


class Dependency(NamedTuple):
    """The evidence for an edge: `value` of `key`.

    For ww and rw, `before` is the earlier version (None for null) and `claim` the reason why it is earlier (None for null, which precedes
    everything).
    """

    kind: int
    key: Hashable
    value: Hashable
    before: Hashable = None
    claim: OrderClaim | None = None

    @property
    def source(self) -> str:
        """The name of the rule that orders the two versions."""
        return self.claim.source if self.claim is not None else INITIAL


Edges = dict[tuple[int, int], Dependency]


class Dependencies(NamedTuple):
    """The three graphs, each as (from, to) -> evidence, and the contradictions found in the assumed version orders."""

    always: Edges
    process: Edges
    realtime: Edges
    cyclic: list[CyclicVersions]


def infer_dependencies(versions: Versions, assumed: Sequence[str] = ()) -> Dependencies:
    """Return the three graphs, without self-loops. `assumed` names the sources of version order that the user assumes."""
    always: Edges = {}
    process: Edges = {}
    realtime: Edges = {}
    cyclic: list[CyclicVersions] = []
    for key in versions.keys.values():
        assumed_claims = infer_assumed_claims(versions, key, assumed, cyclic)
        read_write_claims = list(infer_read_write_claims(versions, key))
        add_edges(always, _infer_wr_edges(versions, key))
        add_edges(always, _infer_claim_edges(versions, key, assumed_claims))
        # The ww edge of a read-before-write claim is already there as wr, so only its rw edges are added.
        add_edges(always, (edge for edge in _infer_claim_edges(versions, key, read_write_claims) if edge[2].kind == RW))
        add_edges(always, _infer_initial_rw_edges(key, {claim.after for claim in (*assumed_claims, *read_write_claims)}))
        add_edges(process, _infer_claim_edges(versions, key, infer_process_claims(key)))
        add_edges(realtime, _infer_claim_edges(versions, key, infer_realtime_claims(key)))
    process = merge_edges(always, process)
    return Dependencies(always, process, merge_edges(process, realtime), cyclic)


Edge = tuple[Txn, Txn, Dependency]


def add_edges(edges: Edges, new_edges: Iterable[Edge]) -> None:
    """Add the edges, skipping self-loops. Each pair of transactions keeps its first edge of the smallest kind."""
    for source, target, evidence in new_edges:
        if source.number != target.number:
            existing = edges.get((source.number, target.number))
            if existing is None or evidence.kind < existing.kind:
                edges[source.number, target.number] = evidence


def merge_edges(edges: Edges, more: Edges) -> Edges:
    """Return the union of two graphs. If `more` is empty, return `edges` itself."""
    if not more:
        return edges
    merged = dict(edges)
    for pair, evidence in more.items():
        existing = merged.get(pair)
        if existing is None or evidence.kind < existing.kind:
            merged[pair] = evidence
    return merged


def _infer_wr_edges(versions: Versions, key: Key) -> Iterator[Edge]:
    for value, readers in key.readers.items():
        write = key.writes.get(value)
        if write is not None and versions.committed[write.txn.number]:
            for reader in readers:
                yield write.txn, reader, Dependency(WR, key.name, value)


def _infer_claim_edges(versions: Versions, key: Key, claims: Iterable[OrderClaim]) -> Iterator[Edge]:
    """Yield the ww and rw edges that follow from these claims."""
    for claim in claims:
        later_writer = key.committed_writer(claim.after, versions.committed)
        assert later_writer is not None
        writer = key.committed_writer(claim.before, versions.committed)
        if writer is not None:
            yield writer, later_writer, Dependency(WW, key.name, claim.after, claim.before, claim)
        for reader in key.readers.get(claim.before, ()):
            yield reader, later_writer, Dependency(RW, key.name, claim.after, claim.before, claim)


def _infer_initial_rw_edges(key: Key, has_predecessor: set[Hashable]) -> Iterator[Edge]:
    """Yield rw edges from the readers of null to the writers of the versions that no claim places after another.

    If there are too many pairs, each reader gets edges only to the earliest writers and to those near its own time. The complete searches
    decide the rest.
    """
    candidates = [(value, writer) for value, writer in key.finals if value not in has_predecessor]
    readers = key.readers.get(None, [])
    calls = [writer.call for _, writer in candidates]
    for reader in readers:
        chosen = candidates
        if len(candidates) * len(readers) > MAX_PAIRS:
            position = bisect_left(calls, reader.call)
            chosen = [*candidates[:NEARBY_WRITERS], *candidates[max(NEARBY_WRITERS, position - NEARBY_WRITERS) : position + NEARBY_WRITERS]]
        for value, writer in chosen:
            yield reader, writer, Dependency(RW, key.name, value)
