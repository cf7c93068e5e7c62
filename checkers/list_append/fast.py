"""The fast path: check a large history as arrays, and apply the plain Python rules only to the ops that matter.

The "plain rules" are versions.py, phenomena.py and dependencies.py, which work on objects and take seconds for 100,000 transactions. Most
histories are valid, and in invalid ones only a few keys and components matter.

A key is "good" if all its committed reads are prefixes of one list and each element has one committed writer; otherwise it is "bad". For
good keys the kernels give the same results as the plain rules. The tests compare both paths.

Nothing is missed, because:

1. The plain rules check each transaction in which a kernel sees a deviation, and each bad key. For good keys, only intermediate reads and
lost updates remain, which the kernels count exactly.
2. One pass decides whether dependencies and real time form a cycle (graph_kernels.py). Fractured reads and lost updates close a cycle, so
without one there are none. The exception is a lost update in which a transaction read its own append before making it.
3. Otherwise each component is searched for cycles as usual. A fractured read or lost update lies within one component.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.checkers.list_append.arrays import ListArrays
from splitbrain.checkers.transactions.array_graph import Components, Graph
from splitbrain.harness.compiled.parallel import run_in_parts

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Ints = NDArray[np.int64]
    Int32s = NDArray[np.int32]
    Flags = NDArray[np.bool_]

MAX_EDGES = 30_000_000  # inside components; more would not fit in memory as Python objects
# The micro-ops of two appends of the same element to a key.
RepeatedAppend = tuple[int, int]


class VersionOrders(NamedTuple):
    """The version orders and other facts derived from the appends and reads. Appends and reads are micro-op indices.

    owner, final    per micro-op: its transaction (-1 if none uses it); whether it is that transaction's last append to the key
    committed       per transaction
    best            per key: its longest read, or -1
    bad             per key: whether the plain rules must check it
    offset, placed  the appends of good key k in version order: placed[offset[k] : offset[k + 1]]
    begin, listed   its committed appends that nobody read: listed[begin[k] : begin[k + 1]]
    place           per append: its position in its key's version order, or -2 - its index in `listed`, or -1 if it is in neither
    observed        whether an acknowledged transaction read anything
    """

    owner: Int32s
    final: Flags
    committed: Flags
    best: Ints
    bad: Flags
    offset: Ints
    placed: Int32s
    begin: Ints
    listed: Int32s
    place: Int32s
    observed: bool


class Suspects(NamedTuple):
    """What the kernels found without a cycle search.

    odd   the transactions that may contradict themselves, which the plain rules must check
    half  (writer, reader, key) of each intermediate read (G1b) of a good key
    """

    odd: Ints
    half: Ints


def count_facts(lists: ListArrays) -> dict[str, Any]:
    """Return the counts of transactions, outcomes and keys for the verdict."""
    outcomes = [int((lists.outcome == kind).sum()) for kind in range(4)]
    return {"txns": len(lists.call), "ok": outcomes[1], "fail": outcomes[2], "info": outcomes[3], "keys": int((lists.rank >= 0).sum())}


def infer_version_orders(lists: ListArrays) -> VersionOrders | RepeatedAppend:
    """Infer the version orders. If an element is appended twice to a key, return the first two such appends instead."""
    import numpy as np

    from splitbrain.checkers.list_append import kernels

    count, keys = len(lists.f), lists.keys
    row = (lists.first, lists.size, lists.f, lists.key)
    owner, final = np.full(count, -1, np.int32), np.zeros(count, np.bool_)
    # A hash table from (key, element) to its append, at most half full.
    table = np.full(1 << max(4, int(2 * np.count_nonzero(lists.f)).bit_length()), -1, np.int32)
    first, second = kernels.index_appends(*row, lists.value, owner, final, table, np.full(keys, -1, np.int64))
    if first >= 0:
        return first, second
    committed = np.zeros(len(lists.call), np.bool_)
    reads = (lists.start, lists.length, lists.elements)
    kernels.mark_committed(lists.outcome, *row, lists.value, *reads, owner, table, committed, keys)
    # A key's longest read is its version order, provided that all its other reads are prefixes of that one.
    best, bad = np.full(keys, -1, np.int64), np.zeros(keys, np.bool_)
    observed = kernels.find_longest_reads(lists.outcome, *row, lists.length, committed, best)
    kernels.mark_conflicting_keys(*row, *reads, committed, best, bad)
    # Reserve a slot for each element of each longest read, and look up the append that wrote it.
    offset = np.zeros(keys + 1, np.int64)
    np.cumsum(np.where(best >= 0, lists.length[best], 0), out=offset[1:])
    placed, place = np.empty(offset[-1], np.int32), np.full(count, -1, np.int32)

    def order(low: int, high: int) -> None:  # safe in parallel: no two keys share an append
        # low..high is a range of slots. Take the keys whose first slot lies in it, so that each key belongs to one part.
        key_range = slice(*np.searchsorted(offset[:-1], (low, high)))
        kernels.fill_version_orders(
            lists.key, lists.value, *reads, owner, committed, table, best[key_range], bad[key_range], offset[key_range], placed, place
        )

    run_in_parts(order, len(placed))
    # The committed appends that got no slot were never read. Count them per key, then list them.
    begin = np.zeros(keys + 1, np.int64)
    kernels.count_unread(*row, committed, bad, place, begin[1:])
    np.cumsum(begin, out=begin)
    listed = np.empty(begin[-1], np.int32)
    kernels.list_unread(*row, committed, bad, place, begin, listed)
    return VersionOrders(owner, final, committed, best, bad, offset, placed, begin, listed, place, bool(observed))


def find_suspects(lists: ListArrays, orders: VersionOrders) -> Suspects:
    """Find the intermediate reads, and the transactions that may contradict themselves."""
    import numpy as np

    from splitbrain.checkers.list_append import kernels

    suspect, intermediate = np.zeros(len(lists.call), np.bool_), np.empty((len(lists.f), 3), np.int64)
    recorded = kernels.mark_suspects(
        lists.outcome, orders.committed, lists.first, lists.size, lists.f, lists.key, lists.value, lists.start, lists.length,
        lists.elements, orders.owner, orders.final, orders.bad, orders.offset, orders.placed, orders.place, suspect, intermediate,
    )  # fmt: skip
    return Suspects(np.flatnonzero(suspect), intermediate[:recorded])


def build_dependency_graph(lists: ListArrays, orders: VersionOrders, others: Sequence[tuple[int, int, int]]) -> Graph:
    """Build the dependency graph. `bad_key_edges` are (from, to, kind), as inferred by the plain rules."""
    import numpy as np

    from splitbrain.checkers.list_append import edge_kernels

    capacity = len(orders.placed) + 3 * len(lists.f) + 2 * lists.keys + 4 * len(orders.listed) + len(others)
    source, target, kind = np.empty(capacity, np.int32), np.empty(capacity, np.int32), np.empty(capacity, np.int8)
    row = (lists.first, lists.size, lists.f, lists.key, orders.place)
    edges = edge_kernels.fill_graph(
        lists.call, lists.ret, row, lists.length, orders.owner, orders.committed, orders.bad, orders.offset, orders.placed,
        orders.begin, orders.listed, source, target, kind,
    )  # fmt: skip
    # Like the kernel, leave out self-loops and edges that real time implies.
    for s, t, edge_kind in others:
        if s != t and lists.ret[s] >= lists.call[t]:
            source[edges], target[edges], kind[edges] = s, t, edge_kind
            edges += 1
    return Graph(len(lists.call) + 2 * len(orders.listed), source[:edges], target[:edges], kind[:edges])


class CycleEdges(NamedTuple):
    """The edges inside components, one per pair of transactions, sorted by source and target.

    A row is (from, to, kind, the previous append or -1, the append that shows the edge). For edge i in the list of the bad keys' edges, the
    last column is -1 - i. `near` is set if only nearby unread appends got edges (dependencies.py).
    """

    rows: Ints
    near: bool = False


def find_cycle_edges(
    lists: ListArrays, orders: VersionOrders, parts: Components, others: Sequence[tuple[int, int, int]], ranks: Sequence[int]
) -> CycleEdges | None:
    """Return the edges inside components with their evidence, or None if there are too many.

    Each pair of transactions keeps its first edge by kind, key and position, as in the plain rules. `bad_key_edges` must be in the plain
    rules' order. `bad_key_ranks` gives, for each of them, its key's position in order of first use.
    """
    import numpy as np

    from splitbrain.checkers.list_append.dependencies import MAX_PAIRS, NEARBY_APPENDS
    from splitbrain.checkers.list_append.edge_kernels import collect_cycle_edges

    row = (lists.first, lists.size, lists.f, lists.key, orders.place)
    found, recorded, near = np.empty((1 << 16, 6), np.int64), 1 << 62, 0
    # Retry with only nearby appends if there are too many pairs, or with a larger array. 1 << 62 marks the first try.
    while recorded < 0 or recorded > len(found):
        if recorded < 0:
            near = NEARBY_APPENDS
        elif recorded != 1 << 62:
            found = np.empty((recorded, 6), np.int64)
        recorded = collect_cycle_edges(
            row, lists.length, orders.owner, orders.committed, orders.bad, orders.offset, orders.placed, orders.begin, orders.listed,
            parts.component, parts.cyclic, near, MAX_PAIRS, found,
        )  # fmt: skip
        if recorded > MAX_EDGES:
            return None
    found = found[:recorded]
    rank = lists.rank[lists.key[found[:, 4]]]
    # Add the edges of bad keys that lie inside a component, in the same row format.
    if others:
        more = np.array([(s, t, kind, -1, -1 - i, i) for i, (s, t, kind) in enumerate(others)], np.int64)
        inside = (more[:, 0] != more[:, 1]) & (parts.component[more[:, 0]] == parts.component[more[:, 1]])
        found = np.concatenate((found, more[inside]))
        rank = np.concatenate((rank, np.array(ranks, np.int64)[inside]))
    # Sort by (from, to, kind, key rank, position), then keep the first row of each pair.
    by = np.lexsort((found[:, 5], rank, found[:, 2], found[:, 1], found[:, 0]))
    found = found[by, :5]
    first_of_pair = np.ones(len(found), np.bool_)
    first_of_pair[1:] = (found[1:, 0] != found[:-1, 0]) | (found[1:, 1] != found[:-1, 1])
    return CycleEdges(found[first_of_pair], near > 0)
