"""Kernels that infer dependencies for fast.py, by the rules of dependencies.py, for "good" keys: those whose reads all agree.

A history has three edges per micro-op. `fill_graph` writes them without evidence, for the cycle test. `collect_cycle_edges` writes them
with evidence, but only inside cyclic components. kernels.py describes the arrays; `mop_arrays` is the tuple (txn_first_mop, txn_mop_count,
mop_kind, mop_key, append_position). t is a transaction, m a micro-op and k a key.

Every reader of a key's last version precedes all its unread appends, which would take quadratically many edges. Two "ladders" keep this
linear. A ladder is a path of helper vertices, one per unread append, each of which also leads to that append's writer. Invariant: helper
up_ladder + j reaches the writers of the key's unread appends from j on, and helper down_ladder + j reaches those up to j. A transaction's
own unread appends to a key are contiguous, so it can skip them and never reaches itself.

Example: the unread appends 0, 1, 2 are by A, B, C. A reader R gets one edge, to up_ladder + 0. If B is a reader too, it gets edges to
down_ladder + 0 (reaching A) and up_ladder + 2 (reaching C).
"""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.list_append.kernels import APPEND, READ
from splitbrain.harness.compiled.kernels import njit

WW, WR, RW = 0, 1, 2


@njit(cache=True, nogil=True, _nrt=False)
def _add_edge(source, target, kind, edge_count, s, t, edge_kind, call, ret):  # type: ignore[no-untyped-def]
    """Store the edge s -> t unless it is a self-loop or real time implies it. Return the new number of edges."""
    if s == t or ret[s] < call[t]:
        return edge_count
    source[edge_count], target[edge_count], kind[edge_count] = s, t, edge_kind
    return edge_count + 1


@njit(cache=True, nogil=True, _nrt=False)
def _own_unread_range(t, k, txn_first_mop, txn_mop_count, mop_kind, mop_key, append_position):  # type: ignore[no-untyped-def]
    """Return the first and last index in `unread_appends` of t's own unread appends to key k, or (-1, -1) if it has none."""
    low = high = -1
    for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
        if mop_kind[m] == APPEND and mop_key[m] == k and append_position[m] <= -2:
            if low < 0:
                low = -2 - append_position[m]
            high = -2 - append_position[m]
    return low, high


@njit(cache=True, nogil=True, _nrt=False)
def _link_to_unread(t, k, edge_kind, mop_arrays, edge_count, source, target, kind, up_ladder, down_ladder, unread_offset):  # type: ignore[no-untyped-def]
    """Link t through the ladders to all unread appends of key k except its own. Return the new number of edges."""
    txn_first_mop, txn_mop_count, mop_kind, mop_key, append_position = mop_arrays
    if unread_offset[k] == unread_offset[k + 1]:
        return edge_count
    low, high = _own_unread_range(t, k, txn_first_mop, txn_mop_count, mop_kind, mop_key, append_position)
    # With no appends of its own, t enters the upward ladder at the bottom and so reaches all writers.
    if low < 0:
        source[edge_count], target[edge_count], kind[edge_count] = t, up_ladder + unread_offset[k], edge_kind
        return edge_count + 1
    # Otherwise it enters the ladders just below and just above its own appends.
    if low > unread_offset[k]:
        source[edge_count], target[edge_count], kind[edge_count] = t, down_ladder + low - 1, edge_kind
        edge_count += 1
    if high + 1 < unread_offset[k + 1]:
        source[edge_count], target[edge_count], kind[edge_count] = t, up_ladder + high + 1, edge_kind
        edge_count += 1
    return edge_count


@njit(cache=True, nogil=True)
def fill_graph(  # type: ignore[no-untyped-def]
    call,
    ret,
    mop_arrays,
    read_length,
    mop_txn,
    committed,
    is_bad_key,
    order_offset,
    ordered_appends,
    unread_offset,
    unread_appends,
    source,
    target,
    kind,
):
    """Write the edges of good keys to `source`, `target` and `kind`, and return their number.

    The vertices are the transactions, then the two ladders. Edges that real time implies are left out.
    """
    txn_first_mop, txn_mop_count, mop_kind, mop_key, _ = mop_arrays
    txn_count, edge_count = len(call), 0
    up_ladder, down_ladder = txn_count, txn_count + len(unread_appends)
    for k in range(len(is_bad_key)):
        if is_bad_key[k]:
            continue
        # ww edges along the version order, and from its last writer to the unread appends.
        for j in range(order_offset[k] + 1, order_offset[k + 1]):
            edge_count = _add_edge(
                source, target, kind, edge_count, mop_txn[ordered_appends[j - 1]], mop_txn[ordered_appends[j]], WW, call, ret
            )
        if order_offset[k + 1] > order_offset[k]:
            edge_count = _link_to_unread(
                mop_txn[ordered_appends[order_offset[k + 1] - 1]], k, WW, mop_arrays, edge_count, source, target, kind, up_ladder,
                down_ladder, unread_offset,
            )  # fmt: skip
        # The ladders: each helper leads to its own writer and to the next helper in its direction.
        for j in range(unread_offset[k], unread_offset[k + 1]):
            for helper in (up_ladder + j, down_ladder + j):
                source[edge_count], target[edge_count], kind[edge_count] = helper, mop_txn[unread_appends[j]], WW
                edge_count += 1
            if j > unread_offset[k]:
                source[edge_count], target[edge_count], kind[edge_count] = up_ladder + j - 1, up_ladder + j, WW
                source[edge_count + 1], target[edge_count + 1], kind[edge_count + 1] = down_ladder + j, down_ladder + j - 1, WW
                edge_count += 2
    # wr and rw edges, from each committed read of a good key.
    for t in range(txn_count):
        if not committed[t]:
            continue
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            k = mop_key[m]
            if mop_kind[m] != READ or read_length[m] < 0 or is_bad_key[k]:
                continue
            # The read is a prefix of the order, so it saw everything before ordered_appends[first_missed].
            first_missed = order_offset[k] + read_length[m]
            if read_length[m] > 0:
                edge_count = _add_edge(source, target, kind, edge_count, mop_txn[ordered_appends[first_missed - 1]], t, WR, call, ret)
            if first_missed < order_offset[k + 1]:
                edge_count = _add_edge(source, target, kind, edge_count, t, mop_txn[ordered_appends[first_missed]], RW, call, ret)
            else:
                edge_count = _link_to_unread(t, k, RW, mop_arrays, edge_count, source, target, kind, up_ladder, down_ladder, unread_offset)
    return edge_count


@njit(cache=True, nogil=True, _nrt=False)
def _record_edge(rows, row_count, component, s, t, kind, previous_append, append, tie_breaker):  # type: ignore[no-untyped-def]
    """Store an edge if it lies inside a component and `rows` has room. Return the number of such edges, stored or not."""
    if s == t or component[s] != component[t]:
        return row_count
    if row_count < len(rows):
        rows[row_count, 0], rows[row_count, 1], rows[row_count, 2] = s, t, kind
        rows[row_count, 3], rows[row_count, 4], rows[row_count, 5] = previous_append, append, tie_breaker
    return row_count + 1


@njit(cache=True, nogil=True)
def collect_cycle_edges(  # type: ignore[no-untyped-def]
    mop_arrays,
    read_length,
    mop_txn,
    committed,
    is_bad_key,
    order_offset,
    ordered_appends,
    unread_offset,
    unread_appends,
    component,
    on_cycle,
    nearby_count,
    max_pairs,
    rows,
):
    """Write the edges of good keys that lie inside components to `rows`, and return their number.

    A row is (from, to, kind, the previous append or -1, the append that shows the edge, a tie-breaker within its kind and key). If the
    result exceeds len(rows), call again with a larger array.

    If `nearby_count` is 0, each reader of a last version gets an edge to every unread append; the result is -1 if that makes more than
    `max_pairs` pairs. A positive `nearby_count` keeps only the first appends and those near the reader, as in dependencies.py.
    """
    txn_first_mop, txn_mop_count, mop_kind, mop_key, _ = mop_arrays
    row_count = pairs = 0
    # ww edges. The tie-breaker is the later append's position, with the unread appends counted after the ordered ones.
    for k in range(len(is_bad_key)):
        if is_bad_key[k] or order_offset[k] == order_offset[k + 1]:
            continue
        for j in range(order_offset[k] + 1, order_offset[k + 1]):
            a, b = ordered_appends[j - 1], ordered_appends[j]
            row_count = _record_edge(rows, row_count, component, mop_txn[a], mop_txn[b], WW, a, b, j - order_offset[k])
        a = ordered_appends[order_offset[k + 1] - 1]
        for j in range(unread_offset[k], unread_offset[k + 1]):
            at = order_offset[k + 1] - order_offset[k] + j - unread_offset[k]
            row_count = _record_edge(rows, row_count, component, mop_txn[a], mop_txn[unread_appends[j]], WW, a, unread_appends[j], at)
    # wr and rw edges. The tie-breaker is the read's micro-op.
    for t in range(len(txn_first_mop)):
        if not on_cycle[t] or not committed[t]:
            continue
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            k = mop_key[m]
            if mop_kind[m] != READ or read_length[m] < 0 or is_bad_key[k]:
                continue
            # The read is a prefix of the order: `a` is the last append that it saw, and `at` the index of the first that it missed.
            at = order_offset[k] + read_length[m]
            a = ordered_appends[at - 1] if read_length[m] > 0 else np.int32(-1)
            if a >= 0:
                row_count = _record_edge(rows, row_count, component, mop_txn[a], t, WR, -1, a, m)
            if at < order_offset[k + 1]:
                row_count = _record_edge(rows, row_count, component, t, mop_txn[ordered_appends[at]], RW, a, ordered_appends[at], m)
            else:
                # It read the last version. Each edge needs its own evidence, so the ladders cannot be used here.
                low, end = unread_offset[k], unread_offset[k + 1]
                pairs += end - low
                if nearby_count == 0 and pairs > max_pairs:
                    return -1
                # Edges go to the ranges low..head_end and window_start..end. Without a limit, the first range covers everything.
                head_end, window_start = end, end
                if nearby_count > 0:
                    reader_index = low
                    upper = end
                    # Binary search for the reader's position among the writers of the unread appends.
                    while reader_index < upper:
                        middle = (reader_index + upper) // 2
                        if mop_txn[unread_appends[middle]] < t:
                            reader_index = middle + 1
                        else:
                            upper = middle
                    head_end, window_start = min(end, low + nearby_count), max(low + nearby_count, reader_index - nearby_count)
                    end = min(end, reader_index + nearby_count)
                for j in range(low, head_end):
                    row_count = _record_edge(rows, row_count, component, t, mop_txn[unread_appends[j]], RW, a, unread_appends[j], m)
                for j in range(window_start, end):
                    row_count = _record_edge(rows, row_count, component, t, mop_txn[unread_appends[j]], RW, a, unread_appends[j], m)
    return row_count
