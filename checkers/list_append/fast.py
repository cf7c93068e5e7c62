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

    mop_count, key_count = len(lists.f), lists.keys
    mop_arrays = (lists.first, lists.size, lists.f, lists.key)
    mop_txn, is_final_append = np.full(mop_count, -1, np.int32), np.zeros(mop_count, np.bool_)
    # A hash table from (key, element) to its append, at most half full.
    append_table = np.full(1 << max(4, int(2 * np.count_nonzero(lists.f)).bit_length()), -1, np.int32)
    first, second = kernels.index_appends(
        *mop_arrays, lists.value, mop_txn, is_final_append, append_table, np.full(key_count, -1, np.int64)
    )
    if first >= 0:
        return first, second
    committed = np.zeros(len(lists.call), np.bool_)
    read_arrays = (lists.start, lists.length, lists.elements)
    kernels.mark_committed(lists.outcome, *mop_arrays, lists.value, *read_arrays, mop_txn, append_table, committed, key_count)
    # A key's longest read is its version order, provided that all its other reads are prefixes of that one.
    longest_read, is_bad_key = np.full(key_count, -1, np.int64), np.zeros(key_count, np.bool_)
    observed = kernels.find_longest_reads(lists.outcome, *mop_arrays, lists.length, committed, longest_read)
    kernels.mark_conflicting_keys(*mop_arrays, *read_arrays, committed, longest_read, is_bad_key)
    # Reserve a slot for each element of each longest read, and look up the append that wrote it.
    order_offset = np.zeros(key_count + 1, np.int64)
    np.cumsum(np.where(longest_read >= 0, lists.length[longest_read], 0), out=order_offset[1:])
    ordered_appends, append_position = np.empty(order_offset[-1], np.int32), np.full(mop_count, -1, np.int32)

    def fill_key_range(low: int, high: int) -> None:  # safe in parallel: no two keys share an append
        # low..high is a range of slots. Take the keys whose first slot lies in it, so that each key belongs to one part.
        key_range = slice(*np.searchsorted(order_offset[:-1], (low, high)))
        kernels.fill_version_orders(
            lists.key, lists.value, *read_arrays, mop_txn, committed, append_table, longest_read[key_range], is_bad_key[key_range],
            order_offset[key_range], ordered_appends, append_position,
        )  # fmt: skip

    run_in_parts(fill_key_range, len(ordered_appends))
    # The committed appends that got no slot were never read. Count them per key, then list them.
    unread_offset = np.zeros(key_count + 1, np.int64)
    kernels.count_unread(*mop_arrays, committed, is_bad_key, append_position, unread_offset[1:])
    np.cumsum(unread_offset, out=unread_offset)
    unread_appends = np.empty(unread_offset[-1], np.int32)
    kernels.list_unread(*mop_arrays, committed, is_bad_key, append_position, unread_offset, unread_appends)
    return VersionOrders(
        mop_txn, is_final_append, committed, longest_read, is_bad_key, order_offset, ordered_appends, unread_offset, unread_appends,
        append_position, bool(observed),
    )  # fmt: skip


def find_suspects(lists: ListArrays, orders: VersionOrders) -> Suspects:
    """Find the intermediate reads, and the transactions that may contradict themselves."""
    import numpy as np

    from splitbrain.checkers.list_append import kernels

    suspect, intermediate = np.zeros(len(lists.call), np.bool_), np.empty((len(lists.f), 3), np.int64)
    row_count = kernels.mark_suspects(
        lists.outcome, orders.committed, lists.first, lists.size, lists.f, lists.key, lists.value, lists.start, lists.length,
        lists.elements, orders.owner, orders.final, orders.bad, orders.offset, orders.placed, orders.place, suspect, intermediate,
    )  # fmt: skip
    return Suspects(np.flatnonzero(suspect), intermediate[:row_count])


def build_dependency_graph(lists: ListArrays, orders: VersionOrders, bad_key_edges: Sequence[tuple[int, int, int]]) -> Graph:
    """Build the dependency graph. `bad_key_edges` are (from, to, kind), as inferred by the plain rules."""
    import numpy as np

    from splitbrain.checkers.list_append import edge_kernels

    capacity = len(orders.placed) + 3 * len(lists.f) + 2 * lists.keys + 4 * len(orders.listed) + len(bad_key_edges)
    source, target, kind = np.empty(capacity, np.int32), np.empty(capacity, np.int32), np.empty(capacity, np.int8)
    mop_arrays = (lists.first, lists.size, lists.f, lists.key, orders.place)
    edge_count = edge_kernels.fill_graph(
        lists.call, lists.ret, mop_arrays, lists.length, orders.owner, orders.committed, orders.bad, orders.offset, orders.placed,
        orders.begin, orders.listed, source, target, kind,
    )  # fmt: skip
    # Like the kernel, leave out self-loops and edges that real time implies.
    for s, t, edge_kind in bad_key_edges:
        if s != t and lists.ret[s] >= lists.call[t]:
            source[edge_count], target[edge_count], kind[edge_count] = s, t, edge_kind
            edge_count += 1
    return Graph(len(lists.call) + 2 * len(orders.listed), source[:edge_count], target[:edge_count], kind[:edge_count])


class CycleEdges(NamedTuple):
    """The edges inside components, one per pair of transactions, sorted by source and target.

    A row is (from, to, kind, the previous append or -1, the append that shows the edge). For edge i in the list of the bad keys' edges, the
    last column is -1 - i. `near` is set if only nearby unread appends got edges (dependencies.py).
    """

    rows: Ints
    near: bool = False


def find_cycle_edges(
    lists: ListArrays,
    orders: VersionOrders,
    components: Components,
    bad_key_edges: Sequence[tuple[int, int, int]],
    bad_key_ranks: Sequence[int],
) -> CycleEdges | None:
    """Return the edges inside components with their evidence, or None if there are too many.

    Each pair of transactions keeps its first edge by kind, key and position, as in the plain rules. `bad_key_edges` must be in the plain
    rules' order. `bad_key_ranks` gives, for each of them, its key's position in order of first use.
    """
    import numpy as np

    from splitbrain.checkers.list_append.dependencies import MAX_PAIRS, NEARBY_APPENDS
    from splitbrain.checkers.list_append.edge_kernels import collect_cycle_edges

    mop_arrays = (lists.first, lists.size, lists.f, lists.key, orders.place)
    rows, row_count, nearby_count = np.empty((1 << 16, 6), np.int64), 1 << 62, 0
    # Retry with only nearby appends if there are too many pairs, or with a larger array. 1 << 62 marks the first try.
    while row_count < 0 or row_count > len(rows):
        if row_count < 0:
            nearby_count = NEARBY_APPENDS
        elif row_count != 1 << 62:
            rows = np.empty((row_count, 6), np.int64)
        row_count = collect_cycle_edges(
            mop_arrays, lists.length, orders.owner, orders.committed, orders.bad, orders.offset, orders.placed, orders.begin,
            orders.listed, components.component, components.cyclic, nearby_count, MAX_PAIRS, rows,
        )  # fmt: skip
        if row_count > MAX_EDGES:
            return None
    rows = rows[:row_count]
    key_rank = lists.rank[lists.key[rows[:, 4]]]
    # Add the edges of bad keys that lie inside a component, in the same row format.
    if bad_key_edges:
        bad_key_rows = np.array([(s, t, kind, -1, -1 - i, i) for i, (s, t, kind) in enumerate(bad_key_edges)], np.int64)
        inside = (bad_key_rows[:, 0] != bad_key_rows[:, 1]) & (
            components.component[bad_key_rows[:, 0]] == components.component[bad_key_rows[:, 1]]
        )
        rows = np.concatenate((rows, bad_key_rows[inside]))
        key_rank = np.concatenate((key_rank, np.array(bad_key_ranks, np.int64)[inside]))
    # Sort by (from, to, kind, key rank, position), then keep the first row of each pair.
    sort_order = np.lexsort((rows[:, 5], key_rank, rows[:, 2], rows[:, 1], rows[:, 0]))
    rows = rows[sort_order, :5]
    first_of_pair = np.ones(len(rows), np.bool_)
    first_of_pair[1:] = (rows[1:, 0] != rows[:-1, 0]) | (rows[1:, 1] != rows[:-1, 1])
    return CycleEdges(rows[first_of_pair], nearby_count > 0)
