"""The fast path: checks large histories with arrays, and applies the exact rules only to the ops that matter.

Why it exists  most histories are valid, and 100,000 transactions in plain Python take seconds; in invalid ones only a few keys and
               components matter.
Relies on      the kernels giving the same results as the exact rules (versions.py, phenomena.py, dependencies.py) for good keys: all their
               committed reads are prefixes of one list, and each of its elements has one committed writer. The tests compare both paths.

Right  1. Rules about one transaction are judged by the exact rules wherever a kernel sees a deviation, rules about one key wherever the key
          is not good. Of good keys only intermediate reads and lost updates remain, which kernels count exactly.
       2. Real time and dependencies have no cycle together exactly if the dependencies that real time does not imply have none, and no
          transaction comes after one that was called after it returned (graph_kernels.py). Then no read is fractured, and no update lost
          unless a transaction read its own append before making it, since both would close a cycle. So the history is valid.
       3. Otherwise cycles are searched in each component of the whole graph as usual; fractured reads and lost updates are within one
          component.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.checkers.list_append.arrays import Lists
from splitbrain.checkers.transactions.whole_graph import Components, Graph
from splitbrain.harness.compiled.threads import in_parts

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Ints = NDArray[np.int64]
    Shorts = NDArray[np.int32]
    Flags = NDArray[np.bool_]

MOST_EDGES = 30_000_000  # inside components; more would not fit into memory as Python objects
Repeated = tuple[int, int]


class Orders(NamedTuple):
    """Facts derived from the appends and reads.

    owner, final     per micro-op: its transaction, or -1 if it does not count; whether it is its transaction's last append to the key
    committed        per transaction
    best             per key: its longest read, -1 if there is none
    bad              per key: the exact rules must judge it
    offset, placed   a good key's appends in order: placed[offset[k] : offset[k + 1]]
    begin, listed    its committed appends that nobody read: listed[begin[k] : begin[k + 1]]
    place            per append: its position in its key's order; -2 - its position in `listed`; -1 if in neither
    observed         whether an acknowledged transaction read anything
    """

    owner: Shorts
    final: Flags
    committed: Flags
    best: Ints
    bad: Flags
    offset: Ints
    placed: Shorts
    begin: Ints
    listed: Shorts
    place: Shorts
    observed: bool


class Sifted(NamedTuple):
    """odd: transactions that the exact rules must judge; half: (writer, reader, key) of each intermediate read of a good key."""

    odd: Ints
    half: Ints


def facts_of(lists: Lists) -> dict[str, Any]:
    """The verdict's facts."""
    outcomes = [int((lists.outcome == kind).sum()) for kind in range(4)]
    return {"txns": len(lists.call), "ok": outcomes[1], "fail": outcomes[2], "info": outcomes[3], "keys": int((lists.rank >= 0).sum())}


def orders_of(lists: Lists) -> Orders | Repeated:
    """The orders, or the first two appends of one element to one key."""
    import numpy as np

    from splitbrain.checkers.list_append import kernels

    count, keys = len(lists.f), lists.keys
    row = (lists.first, lists.size, lists.f, lists.key)
    owner, final = np.full(count, -1, np.int32), np.zeros(count, np.bool_)
    table = np.full(1 << max(4, int(2 * np.count_nonzero(lists.f)).bit_length()), -1, np.int32)
    first, second = kernels.note_appends(*row, lists.value, owner, final, table, np.full(keys, -1, np.int64))
    if first >= 0:
        return first, second
    committed = np.zeros(len(lists.call), np.bool_)
    reads = (lists.start, lists.length, lists.elements)
    kernels.commit(lists.outcome, *row, lists.value, *reads, owner, table, committed, keys)
    best, bad = np.full(keys, -1, np.int64), np.zeros(keys, np.bool_)
    observed = kernels.longest(lists.outcome, *row, lists.length, committed, best)
    kernels.agree(*row, *reads, committed, best, bad)
    offset = np.zeros(keys + 1, np.int64)
    np.cumsum(np.where(best >= 0, lists.length[best], 0), out=offset[1:])
    placed, place = np.empty(offset[-1], np.int32), np.full(count, -1, np.int32)

    def order(low: int, high: int) -> None:  # no two keys share an append
        some = slice(*np.searchsorted(offset[:-1], (low, high)))
        kernels.order(lists.key, lists.value, *reads, owner, committed, table, best[some], bad[some], offset[some], placed, place)

    in_parts(order, len(placed))
    begin = np.zeros(keys + 1, np.int64)
    kernels.count_unread(*row, committed, bad, place, begin[1:])
    np.cumsum(begin, out=begin)
    listed = np.empty(begin[-1], np.int32)
    kernels.unread(*row, committed, bad, place, begin, listed)
    return Orders(owner, final, committed, best, bad, offset, placed, begin, listed, place, bool(observed))


def sift(lists: Lists, orders: Orders) -> Sifted:
    """Find certain and possible violations without a cycle."""
    import numpy as np

    from splitbrain.checkers.list_append import kernels

    odd, half = np.zeros(len(lists.call), np.bool_), np.empty((len(lists.f), 3), np.int64)
    noted = kernels.sift(
        lists.outcome, orders.committed, lists.first, lists.size, lists.f, lists.key, lists.value, lists.start, lists.length,
        lists.elements, orders.owner, orders.final, orders.bad, orders.offset, orders.placed, orders.place, odd, half,
    )  # fmt: skip
    return Sifted(np.flatnonzero(odd), half[:noted])


def graph_of(lists: Lists, orders: Orders, others: Sequence[tuple[int, int, int]]) -> Graph:
    """The graph of dependencies. others: (from, to, kind) for keys that are not good."""
    import numpy as np

    from splitbrain.checkers.list_append import edge_kernels

    most = len(orders.placed) + 3 * len(lists.f) + 2 * lists.keys + 4 * len(orders.listed) + len(others)
    source, target, kind = np.empty(most, np.int32), np.empty(most, np.int32), np.empty(most, np.int8)
    row = (lists.first, lists.size, lists.f, lists.key, orders.place)
    edges = edge_kernels.graph(
        lists.call, lists.ret, row, lists.length, orders.owner, orders.committed, orders.bad, orders.offset, orders.placed,
        orders.begin, orders.listed, source, target, kind,
    )  # fmt: skip
    for s, t, what in others:
        if s != t and lists.ret[s] >= lists.call[t]:
            source[edges], target[edges], kind[edges] = s, t, what
            edges += 1
    return Graph(len(lists.call) + 2 * len(orders.listed), source[:edges], target[:edges], kind[:edges])


class Named(NamedTuple):
    """The edges inside components that count, one for each pair, by source and target: (from, to, kind, the append before or -1, the append
    that proves it). An edge of another key than a good one has -1 - its place among `others` as the last. near: not all pairs of readers
    and later appends (dependencies.py)."""

    rows: Ints
    near: bool = False


def named_edges(
    lists: Lists, orders: Orders, parts: Components, others: Sequence[tuple[int, int, int]], ranks: Sequence[int]
) -> Named | None:
    """For each pair of transactions the edge used in explanations: the first by kind, key and position. None if there are too many.

    others, ranks: edges of keys that are not good, in the order of the exact rules, and the ranks of those keys.
    """
    import numpy as np

    from splitbrain.checkers.list_append.dependencies import MOST_PAIRS, NEAR
    from splitbrain.checkers.list_append.edge_kernels import named

    row = (lists.first, lists.size, lists.f, lists.key, orders.place)
    found, noted, near = np.empty((1 << 16, 6), np.int64), 1 << 62, 0
    while noted < 0 or noted > len(found):
        if noted < 0:
            near = NEAR
        elif noted != 1 << 62:
            found = np.empty((noted, 6), np.int64)
        noted = named(
            row, lists.length, orders.owner, orders.committed, orders.bad, orders.offset, orders.placed, orders.begin, orders.listed,
            parts.component, parts.cyclic, near, MOST_PAIRS, found,
        )  # fmt: skip
        if noted > MOST_EDGES:
            return None
    found = found[:noted]
    rank = lists.rank[lists.key[found[:, 4]]]
    if others:
        more = np.array([(s, t, kind, -1, -1 - i, i) for i, (s, t, kind) in enumerate(others)], np.int64)
        inside = (more[:, 0] != more[:, 1]) & (parts.component[more[:, 0]] == parts.component[more[:, 1]])
        found = np.concatenate((found, more[inside]))
        rank = np.concatenate((rank, np.array(ranks, np.int64)[inside]))
    by = np.lexsort((found[:, 5], rank, found[:, 2], found[:, 1], found[:, 0]))
    found = found[by, :5]
    fresh = np.ones(len(found), np.bool_)
    fresh[1:] = (found[1:, 0] != found[:-1, 0]) | (found[1:, 1] != found[:-1, 1])
    return Named(found[fresh], near > 0)
