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
def _add_edge(source, target, kind, edges, s, t, k, call, ret):  # type: ignore[no-untyped-def]
    """Store the edge s -> t unless it is a self-loop or real time implies it. Return the new number of edges."""
    if s == t or ret[s] < call[t]:
        return edges
    source[edges], target[edges], kind[edges] = s, t, k
    return edges + 1


@njit(cache=True, nogil=True, _nrt=False)
def _own_unread_range(t, k, first, size, f, key, place):  # type: ignore[no-untyped-def]
    """Return the first and last index in `unread_appends` of t's own unread appends to key k, or (-1, -1) if it has none."""
    low = high = -1
    for m in range(first[t], first[t] + size[t]):
        if f[m] == APPEND and key[m] == k and place[m] <= -2:
            if low < 0:
                low = -2 - place[m]
            high = -2 - place[m]
    return low, high


@njit(cache=True, nogil=True, _nrt=False)
def _link_to_unread(t, k, edge_kind, row, edges, source, target, kind, up, down, begin):  # type: ignore[no-untyped-def]
    """Link t through the ladders to all unread appends of key k except its own. Return the new number of edges."""
    first, size, f, key, place = row
    if begin[k] == begin[k + 1]:
        return edges
    low, high = _own_unread_range(t, k, first, size, f, key, place)
    # With no appends of its own, t enters the upward ladder at the bottom and so reaches all writers.
    if low < 0:
        source[edges], target[edges], kind[edges] = t, up + begin[k], edge_kind
        return edges + 1
    # Otherwise it enters the ladders just below and just above its own appends.
    if low > begin[k]:
        source[edges], target[edges], kind[edges] = t, down + low - 1, edge_kind
        edges += 1
    if high + 1 < begin[k + 1]:
        source[edges], target[edges], kind[edges] = t, up + high + 1, edge_kind
        edges += 1
    return edges


@njit(cache=True, nogil=True)
def fill_graph(call, ret, row, length, owner, committed, bad, offset, placed, begin, listed, source, target, kind):  # type: ignore[no-untyped-def]
    """Write the edges of good keys to `source`, `target` and `kind`, and return their number.

    The vertices are the transactions, then the two ladders. Edges that real time implies are left out.
    """
    first, size, f, key, _ = row
    count, edges = len(call), 0
    up, down = count, count + len(listed)
    for k in range(len(bad)):
        if bad[k]:
            continue
        # ww edges along the version order, and from its last writer to the unread appends.
        for j in range(offset[k] + 1, offset[k + 1]):
            edges = _add_edge(source, target, kind, edges, owner[placed[j - 1]], owner[placed[j]], WW, call, ret)
        if offset[k + 1] > offset[k]:
            edges = _link_to_unread(owner[placed[offset[k + 1] - 1]], k, WW, row, edges, source, target, kind, up, down, begin)
        # The ladders: each helper leads to its own writer and to the next helper in its direction.
        for j in range(begin[k], begin[k + 1]):
            for helper in (up + j, down + j):
                source[edges], target[edges], kind[edges] = helper, owner[listed[j]], WW
                edges += 1
            if j > begin[k]:
                source[edges], target[edges], kind[edges] = up + j - 1, up + j, WW
                source[edges + 1], target[edges + 1], kind[edges + 1] = down + j, down + j - 1, WW
                edges += 2
    # wr and rw edges, from each committed read of a good key.
    for t in range(count):
        if not committed[t]:
            continue
        for m in range(first[t], first[t] + size[t]):
            k = key[m]
            if f[m] != READ or length[m] < 0 or bad[k]:
                continue
            # The read is a prefix of the order, so it saw everything before ordered_appends[first_missed].
            at = offset[k] + length[m]
            if length[m] > 0:
                edges = _add_edge(source, target, kind, edges, owner[placed[at - 1]], t, WR, call, ret)
            if at < offset[k + 1]:
                edges = _add_edge(source, target, kind, edges, t, owner[placed[at]], RW, call, ret)
            else:
                edges = _link_to_unread(t, k, RW, row, edges, source, target, kind, up, down, begin)
    return edges


@njit(cache=True, nogil=True, _nrt=False)
def _record_edge(found, recorded, component, s, t, kind, before, element, at):  # type: ignore[no-untyped-def]
    """Store an edge if it lies inside a component and `rows` has room. Return the number of such edges, stored or not."""
    if s == t or component[s] != component[t]:
        return recorded
    if recorded < len(found):
        found[recorded, 0], found[recorded, 1], found[recorded, 2] = s, t, kind
        found[recorded, 3], found[recorded, 4], found[recorded, 5] = before, element, at
    return recorded + 1


@njit(cache=True, nogil=True)
def collect_cycle_edges(row, length, owner, committed, bad, offset, placed, begin, listed, component, cyclic, near, most, found):  # type: ignore[no-untyped-def]
    """Write the edges of good keys that lie inside components to `rows`, and return their number.

    A row is (from, to, kind, the previous append or -1, the append that shows the edge, a tie-breaker within its kind and key). If the
    result exceeds len(rows), call again with a larger array.

    If `nearby_count` is 0, each reader of a last version gets an edge to every unread append; the result is -1 if that makes more than
    `max_pairs` pairs. A positive `nearby_count` keeps only the first appends and those near the reader, as in dependencies.py.
    """
    first, size, f, key, _ = row
    recorded = pairs = 0
    # ww edges. The tie-breaker is the later append's position, with the unread appends counted after the ordered ones.
    for k in range(len(bad)):
        if bad[k] or offset[k] == offset[k + 1]:
            continue
        for j in range(offset[k] + 1, offset[k + 1]):
            a, b = placed[j - 1], placed[j]
            recorded = _record_edge(found, recorded, component, owner[a], owner[b], WW, a, b, j - offset[k])
        a = placed[offset[k + 1] - 1]
        for j in range(begin[k], begin[k + 1]):
            at = offset[k + 1] - offset[k] + j - begin[k]
            recorded = _record_edge(found, recorded, component, owner[a], owner[listed[j]], WW, a, listed[j], at)
    # wr and rw edges. The tie-breaker is the read's micro-op.
    for t in range(len(first)):
        if not cyclic[t] or not committed[t]:
            continue
        for m in range(first[t], first[t] + size[t]):
            k = key[m]
            if f[m] != READ or length[m] < 0 or bad[k]:
                continue
            # The read is a prefix of the order: `a` is the last append that it saw, and `at` the index of the first that it
            # missed.
            at = offset[k] + length[m]
            a = placed[at - 1] if length[m] > 0 else np.int32(-1)
            if a >= 0:
                recorded = _record_edge(found, recorded, component, owner[a], t, WR, -1, a, m)
            if at < offset[k + 1]:
                recorded = _record_edge(found, recorded, component, t, owner[placed[at]], RW, a, placed[at], m)
            else:
                # It read the last version. Each edge needs its own evidence, so the ladders cannot be used here.
                low, end = begin[k], begin[k + 1]
                pairs += end - low
                if near == 0 and pairs > most:
                    return -1
                # Edges go to the ranges low..head_end and window_start..end. Without a limit, the first range covers
                # everything.
                head_end, window_start = end, end
                if near > 0:
                    place = low
                    upper = end
                    # Binary search for the reader's position among the writers of the unread appends.
                    while place < upper:
                        middle = (place + upper) // 2
                        if owner[listed[middle]] < t:
                            place = middle + 1
                        else:
                            upper = middle
                    head_end, window_start = min(end, low + near), max(low + near, place - near)
                    end = min(end, place + near)
                for j in range(low, head_end):
                    recorded = _record_edge(found, recorded, component, t, owner[listed[j]], RW, a, listed[j], m)
                for j in range(window_start, end):
                    recorded = _record_edge(found, recorded, component, t, owner[listed[j]], RW, a, listed[j], m)
    return recorded
