"""Infer the ww, wr and rw dependencies between committed transactions, each with the append that shows it.

Transactional consistency models are defined by cycles of these edges (Adya 1999). They follow from the version order (versions.py):

    wr  the writer of the last element of a read -> the reader
    ww  the writer of a version -> the writer of the next version
    rw  the reader of a version -> the writer of the next version

Elements whose writer failed, and elements that nobody appended, are not committed versions and are skipped.

Invariant: every edge holds whatever the order of the unread appends was. Committed appends that were never read all come after the last
version that was read. One of them is the next version and the others follow it, so an edge to any of them stands for one rw (or ww) edge
and further ww edges.

Example: A, B and C append 1, 2 and 3 to x. The longest read is [1 2], and R reads [1]. This gives A -ww-> B, A -wr-> R and R -rw-> B.
Nobody read 3, which gives B -ww-> C, and an rw edge to C from each reader of [1 2].

Between two transactions only the first of ww, wr, rw is kept: an anomaly type that allows rw at a step also allows the others.

If very many transactions read the last version and very many appends follow it (as when a replica never shows new data), there are too many
pairs. Each reader then gets edges only to the earliest unread appends and to those near its own position. Anomalies found this way are
real, but their absence does not establish models that rw edges can violate.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple, TypeVar

from splitbrain.checkers.list_append.versions import Key, Reading, Versions
from splitbrain.checkers.transactions.edges import RW, WR, WW
from splitbrain.checkers.transactions.txns import Txn

MAX_PAIRS = 3_000_000  # pairs of readers and unread appends; a million of them take 10 s and 500 MB
NEARBY_APPENDS = 16  # with too many pairs, keep this many unread appends at the start and on each side of a reader
TOO_MANY_PAIRS_REASON = "a key's last version has too many readers and later appends to check all pairs"


class Dependency(NamedTuple):
    """The evidence for an edge.

    kind     WW, WR or RW
    key      the key on which the two transactions conflict
    before   for ww and rw, the last element of the earlier version, or None if that is the empty list; None for wr
    element  the element that the edge's target appended; for wr, the one that it read
    unread   whether no read contains `element`
    """

    kind: int
    key: Hashable
    before: Hashable
    element: Hashable
    unread: bool = False


Edges = dict[tuple[int, int], Dependency]
T = TypeVar("T")


def has_too_many_pairs(versions: Versions) -> bool:
    """Return whether there are too many pairs of readers and unread appends to build an edge for each."""
    pairs = 0
    for key in versions.keys.values():
        last_version_readers = sum(len(reading.elements) >= len(key.order) for reading in key.readings)
        pairs += last_version_readers * len(versions.unread(key)) if last_version_readers else 0
    return pairs > MAX_PAIRS


def infer_dependencies(versions: Versions, *, near: bool = False) -> Edges:
    """Return the evidence for each edge (from, to), without self-loops. With `near`, keep only nearby unread appends."""
    edges: Edges = {}
    for key in versions.keys.values():
        for source, target, evidence in infer_key_edges(versions, key, near=near):
            if source.number != target.number:
                existing = edges.get((source.number, target.number))
                if existing is None or evidence.kind < existing.kind:
                    edges[source.number, target.number] = evidence
    return edges


def infer_key_edges(versions: Versions, key: Key, *, near: bool = False) -> Iterator[tuple[Txn, Txn, Dependency]]:
    """Yield one key's edges as (from, to, evidence), in order of priority. Self-loops may be included."""
    name = key.name
    # The committed versions in order, as (last element, writer).
    ordered_appends = [(element, key.appends[element].txn) for element in key.order if element in key.appends]
    ordered_appends = [(element, writer) for element, writer in ordered_appends if versions.committed[writer.number]]
    unread = versions.unread(key)
    # ww edges: along the version order, and from its last writer to every unread append.
    for (before, writer), (element, next_writer) in pairwise(ordered_appends):
        yield writer, next_writer, Dependency(WW, name, before, element)
    if ordered_appends:
        before, writer = ordered_appends[-1]
        for next_writer, element in unread:
            yield writer, next_writer, Dependency(WW, name, before, element, unread=True)
    # Each read gets a wr edge from the writer of its last element, and rw edges to the writers of what it missed.
    successor = _map_successors(key, {element for element, _ in ordered_appends})
    writer_numbers = [writer.number for writer, _ in unread]
    for reading in key.readings:
        before = reading.elements[-1] if reading.elements else None
        if reading.elements:
            append = key.appends.get(before)
            if append is not None and versions.committed[append.txn.number]:
                yield append.txn, reading.txn, Dependency(WR, name, None, before)
        # Unread appends are in order of invocation; find the reader's position among them.
        position = bisect_left(writer_numbers, reading.txn.number)
        yield from _infer_rw_edges(key, reading, before, successor, unread if not near else select_nearby(unread, position))


def select_nearby(unread: Sequence[T], position: int) -> Sequence[T]:
    """Return the first NEARBY_APPENDS items, and as many on each side of `position`."""
    return [*unread[:NEARBY_APPENDS], *unread[max(NEARBY_APPENDS, position - NEARBY_APPENDS) : position + NEARBY_APPENDS]]


def _map_successors(key: Key, committed_elements: set[Hashable]) -> dict[Hashable, Hashable]:
    """Map each element to the next committed element in the version order, or to None. The key None stands for the empty list."""
    successor: dict[Hashable, Hashable] = {}
    next_committed: Hashable = None
    for element in reversed(key.order):
        successor[element] = next_committed
        if element in committed_elements:
            next_committed = element
    successor[None] = next_committed
    return successor


def _infer_rw_edges(
    key: Key, reading: Reading, before: Hashable, successor: dict[Hashable, Hashable], unread: Sequence[tuple[Txn, Hashable]]
) -> Iterator[tuple[Txn, Txn, Dependency]]:
    """Yield the rw edges from a read that ends with `before`: to the next version's writer, or else to all unread appends."""
    # The read contradicts the version order, so its successor is unknown.
    if before not in successor:
        return
    next_element = successor[before]
    if next_element is not None:
        yield reading.txn, key.appends[next_element].txn, Dependency(RW, key.name, before, next_element)
    else:
        for writer, element in unread:
            yield reading.txn, writer, Dependency(RW, key.name, before, element, unread=True)
