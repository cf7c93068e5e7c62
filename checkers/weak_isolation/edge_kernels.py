"""Kernels for fast.py that compute the edges that a level forces, and test them for cycles.

A million transactions have some ten million edges, which take a minute in plain Python and a second or two compiled. The rules are those of
graph.py and causes.py, which explain why these edges suffice. A "cause" of a read is a writer of its key that reaches the reader through
session order and reads-from. Transactions are numbered session by session, and all are ok or failed. A negative writer is the initial
state.

    r_start                 the reads of transaction t are r_start[t] to r_start[t + 1] - 1
    r_key, r_writer         per read: its key and the transaction that it read from
    w_start, w_key          in the same layout: the keys that each transaction writes, ascending
    k_start, k_writer       in the same layout: the writers of each key, ascending
    session, session_pos    per transaction: its session, and its position among the committed transactions there
    session_prev            per transaction: the previous committed one in its session, or -1
    topo_order, topo_rank   a topological order of session order and reads-from, and its inverse
    edges                   rows of (from, to, the read that forces the edge, the read that is its premise or -1)

Per-key scratch arrays are valid only where `last_reader` holds the current transaction, so they never need clearing.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit


@njit(cache=True, nogil=True, _nrt=False)
def writes_key(w_start, w_key, t, k):  # type: ignore[no-untyped-def]
    """Return whether transaction t writes key k, by binary search."""
    low, high = w_start[t], w_start[t + 1]
    while low < high:
        middle = (low + high) >> 1
        if w_key[middle] < k:
            low = middle + 1
        else:
            high = middle
    return low < w_start[t + 1] and w_key[low] == k


@njit(cache=True, nogil=True)
def _ensure_capacity(edges, count):  # type: ignore[no-untyped-def]
    """Return the edge array, doubled in size if it is full."""
    if count < len(edges):
        return edges
    more = np.empty((2 * len(edges), 4), np.int32)
    for at in range(count):
        for field in range(4):
            more[at, field] = edges[at, field]
    return more


@njit(cache=True, nogil=True, _nrt=False)
def _record_edge(edges, count, before, after, read, premise):  # type: ignore[no-untyped-def]
    """Store an edge if there is room, and return the number of edges, stored or not."""
    if count < len(edges):
        edges[count, 0], edges[count, 1], edges[count, 2], edges[count, 3] = before, after, read, premise
    return count + 1


@njit(cache=True, nogil=True)
def read_committed_edges(low, high, r_start, r_key, r_writer, w_start, w_key, keys, edges):  # type: ignore[no-untyped-def]
    """Store the edges that read committed forces for the reads of transactions `low` to `high` - 1.

    Return their number. If it exceeds len(edges), call again with a larger array.
    """
    count = 0
    read_by = np.full(keys, -1, np.int64)
    following = np.empty(keys, np.int64)  # per key: its next read after the current one, in the backward pass
    first = np.empty(len(r_start), np.int32)  # per writer: the transaction's first read from it
    distinct = np.empty(keys, np.int64)  # the keys that are read later in the transaction
    for t in range(low, high):
        begin, end = r_start[t], r_start[t + 1]
        if end - begin < 2:
            continue
        for r in range(end - 1, begin - 1, -1):
            if r_writer[r] >= 0:
                first[r_writer[r]] = r
        # Walk the reads backwards, so that the next read of every key is known at each step.
        found = 0
        for r in range(end - 1, begin - 1, -1):
            k, writer = r_key[r], r_writer[r]
            seen = read_by[k] == t
            # Successive reads of one key must not go back in the commit order.
            if writer >= 0 and seen and r_writer[following[k]] != writer:
                count = _record_edge(edges, count, writer, r_writer[following[k]], following[k], r)
            # Once a writer has been seen, it precedes the writer of the next read of each key that it wrote. Iterating over
            # the smaller of the two key sets gives the O(n^1.5) bound.
            if found and writer >= 0 and first[writer] == r:
                if w_start[writer + 1] - w_start[writer] <= found:
                    for w in range(w_start[writer], w_start[writer + 1]):
                        x = w_key[w]
                        if read_by[x] == t and r_writer[following[x]] != writer:
                            count = _record_edge(edges, count, writer, r_writer[following[x]], following[x], r)
                else:
                    for j in range(found):
                        x = distinct[j]
                        if r_writer[following[x]] != writer and writes_key(w_start, w_key, writer, x):
                            count = _record_edge(edges, count, writer, r_writer[following[x]], following[x], r)
            if not seen:
                read_by[k] = t
                distinct[found] = k
                found += 1
            following[k] = r
    return count


@njit(cache=True, nogil=True)
def read_atomic_edges(chain, r_start, r_key, r_writer, w_start, w_key, keys, sessions):  # type: ignore[no-untyped-def]
    """Return the edges that read atomic forces. The premise is -1 if it is session order.

    If a key was read from several writers, edges lead both ways between the first and each other one, which is always a cycle.
    """
    edges, count = np.empty((1 << 16, 4), np.int32), 0
    n = len(r_start) - 1
    owner = np.full(keys, -1, np.int64)  # per key: the session that wrote it last; `last_writer` is that writer
    newest = np.empty(keys, np.int64)
    read_by = np.full(keys, -1, np.int64)
    at = np.empty(keys, np.int64)  # per key: the current transaction's first read of it
    done = np.full(n, -1, np.int64)  # per writer: the last reader for which it was handled
    distinct = np.empty(len(r_key), np.int64)
    for t in range(n):
        begin, end = r_start[t], r_start[t + 1]
        found = 0
        for r in range(begin, end):
            k, writer = r_key[r], r_writer[r]
            # The session's latest writer of the key precedes the writer that was read.
            if sessions and owner[k] == chain[t] and newest[k] != writer:
                edges = _ensure_capacity(edges, count)
                edges[count] = newest[k], writer, r, -1
                count += 1
            # Remember the first read of each key. A later read of it from another writer forces each of the two writers
            # before the other.
            if read_by[k] != t:
                read_by[k], at[k] = t, r
                distinct[found] = k
                found += 1
            elif r_writer[at[k]] != writer:
                for one, other in ((r, at[k]), (at[k], r)):
                    if r_writer[one] >= 0:
                        edges = _ensure_capacity(edges, count)
                        edges[count] = r_writer[one], r_writer[other], other, one
                        count += 1
        # Each transaction that was read precedes the writers that were read for its other keys.
        if end - begin > 1:
            for r in range(begin, end):
                writer = r_writer[r]
                if writer < 0 or done[writer] == t:
                    continue
                done[writer] = t
                # Intersect the writer's keys with the keys read, by scanning the smaller set.
                by_writes = w_start[writer + 1] - w_start[writer] <= found
                for j in range(w_start[writer + 1] - w_start[writer] if by_writes else found):
                    x = w_key[w_start[writer] + j] if by_writes else distinct[j]
                    if read_by[x] == t and r_writer[at[x]] != writer and (by_writes or writes_key(w_start, w_key, writer, x)):
                        edges = _ensure_capacity(edges, count)
                        edges[count] = writer, r_writer[at[x]], at[x], r
                        count += 1
        # Record t's writes last, so that its own reads saw only earlier transactions of the session.
        for w in range(w_start[t], w_start[t + 1]):
            owner[w_key[w]], newest[w_key[w]] = chain[t], t
    return edges[:count]


@njit(cache=True, nogil=True)
def fill_base_edges(r_op, r_writer, of, before, source, target):  # type: ignore[no-untyped-def]
    """Write the reads-from edges and then the session edges to `source` and `target`, and return their number."""
    count = 0
    for r in range(len(r_op)):
        # Always write the edge, but keep it only if its source is a transaction.
        source[count], target[count] = r_writer[r], of[r_op[r]]
        count += r_writer[r] >= 0
    for t in range(len(before)):
        source[count], target[count] = before[t], t
        count += before[t] >= 0
    return count


@njit(cache=True, nogil=True)
def build_adjacency(n, source, target):  # type: ignore[no-untyped-def]
    """Return (offsets, targets): the successors of vertex v are targets[offsets[v] : offsets[v + 1]]."""
    # A counting sort. Counting at v + 2 and filling at v + 1 leaves the final offsets in place.
    head = np.zeros(n + 2, np.int64)
    for e in range(len(source)):
        head[source[e] + 2] += 1
    for v in range(n):
        head[v + 1] += head[v]
    targets = np.empty(len(source), np.int32)
    for e in range(len(source)):
        targets[head[source[e] + 1]] = target[e]
        head[source[e] + 1] += 1
    return head[: n + 1], targets


@njit(cache=True, nogil=True)
def fill_topological_order(n, source, target, line):  # type: ignore[no-untyped-def]
    """Write a topological order of the n vertices to `topo_order` and return its length, which is less than n if there is a cycle."""
    waiting = np.zeros(n, np.int32)
    for e in range(len(source)):
        waiting[target[e]] += 1
    head, targets = build_adjacency(n, source, target)
    done = count = 0
    for v in range(n):
        if waiting[v] == 0:
            line[count] = v
            count += 1
    while done < count:
        v = line[done]
        done += 1
        for e in range(head[v], head[v + 1]):
            waiting[targets[e]] -= 1
            if waiting[targets[e]] == 0:
                line[count] = targets[e]
                count += 1
    return count


@njit(cache=True, nogil=True)
def fill_vector_clocks(line, chain, place, before, r_start, r_writer, clock):  # type: ignore[no-untyped-def]
    """Compute vector clocks: clock[t, s] is how many transactions of session s reach t. They always form a prefix of the session."""
    for t in line:
        # In topological order, all predecessors are final. Take the maximum of their clocks, counting each predecessor
        # itself.
        row = clock[t]
        if before[t] >= 0:
            for s in range(len(row)):
                row[s] = clock[before[t], s]
            row[chain[t]] = place[t]
        for r in range(r_start[t], r_start[t + 1]):
            writer = r_writer[r]
            if writer >= 0 and row[chain[writer]] <= place[writer]:  # else its clock is included already
                other = clock[writer]
                for s in range(len(row)):
                    if other[s] > row[s]:
                        row[s] = other[s]
                row[chain[writer]] = place[writer] + 1


@njit(cache=True, nogil=True)
def fill_key_writers(w_start, w_key, keys, k_start, k_writer):  # type: ignore[no-untyped-def]
    """Fill `k_start` and `k_writer` with the writers of each key, ascending."""
    # A counting sort, with the same shifted offsets as in `build_adjacency`.
    for w in range(len(w_key)):
        k_start[w_key[w] + 2] += 1
    for k in range(keys):
        k_start[k + 1] += k_start[k]
    for t in range(len(w_start) - 1):
        for w in range(w_start[t], w_start[t + 1]):
            k_writer[k_start[w_key[w] + 1]] = t
            k_start[w_key[w] + 1] += 1


@njit(cache=True, nogil=True)
def causal_edges_by_clocks(chain, place, session_end, r_start, r_key, r_writer, k_start, k_writer, clock):  # type: ignore[no-untyped-def]
    """Return the edges that causal consistency forces, except those that the base order implies, using vector clocks.

    session_end[s] is the number after the last transaction of session s.
    """
    edges, count = np.empty((1 << 16, 4), np.int32), 0
    for t in range(len(r_start) - 1):
        row = clock[t]
        for r in range(r_start[t], r_start[t + 1]):
            writer, at, end = r_writer[r], k_start[r_key[r]], k_start[r_key[r] + 1]
            # A key's writers are grouped by session. From each session only the latest that reaches t is needed.
            while at < end:
                s = chain[k_writer[at]]
                low, high, past = at, end, session_end[s]
                if k_writer[end - 1] >= past:  # find the end of this session's writers
                    while low < high:
                        middle = (low + high) >> 1
                        if k_writer[middle] < past:
                            low = middle + 1
                        else:
                            high = middle
                    high = low
                low, after = at, high
                while low < high:  # find the first of them that does not reach t
                    middle = (low + high) >> 1
                    if place[k_writer[middle]] < row[s]:
                        low = middle + 1
                    else:
                        high = middle
                if low > at:
                    cause = k_writer[low - 1]
                    # The edge is redundant if the cause already reaches the writer.
                    if cause != writer and (writer < 0 or clock[writer, s] <= place[cause]):
                        edges = _ensure_capacity(edges, count)
                        edges[count] = cause, writer, r, -1
                        count += 1
                at = after
    return edges[:count]


@njit(cache=True, nogil=True)
def assign_batches(rank, r_start, r_key, k_start, k_writer, width, batch, spans):  # type: ignore[no-untyped-def]
    """Group the keys into batches that have about `writers_per_batch` writers and are used at the same time. Return their number.

    Fill `batch` with each key's batch, or -1 if the key does not matter. Fill `spans` with each batch's first rank, last rank and number of
    writers.
    """
    keys = len(batch)
    # A key matters from its first write to its last read, in topological order.
    first, last = np.full(keys, len(rank), np.int64), np.full(keys, -1, np.int64)
    for k in range(keys):
        for w in range(k_start[k], k_start[k + 1]):
            first[k] = min(first[k], rank[k_writer[w]])
    for t in range(len(r_start) - 1):
        for r in range(r_start[t], r_start[t + 1]):
            last[r_key[r]] = max(last[r_key[r]], rank[t])
    count = -1
    # Taking the keys by first write keeps each batch's range of ranks short.
    for k in np.argsort(first):
        batch[k] = -1
        if last[k] < first[k]:  # not written, not read, or read only before it is written
            continue
        if count < 0 or spans[count, 2] >= width:
            count += 1
            spans[count, 0], spans[count, 1], spans[count, 2] = first[k], last[k], 0
        batch[k] = count
        spans[count, 1] = max(spans[count, 1], last[k])
        spans[count, 2] += k_start[k + 1] - k_start[k]
    return count + 1


@njit(cache=True, nogil=True)
def _add_batch_edges(line, rank, before, sessions, r_start, r_key, r_writer, w_start, w_key, batch, here, low, high, words, edges, count):  # type: ignore[no-untyped-def]
    """Add the edges of one batch, by computing which of its writers reach each transaction of rank `low` to `high`."""
    reach = np.zeros((high - low + 1, words), np.uint64)  # per rank - low: the bits of the writers that reach it
    bit = np.full(high - low + 1, -1, np.int64)  # per rank - low: its bit if it is a writer; `writer_at` is the inverse
    writer_at = np.empty(64 * words, np.int64)
    # Give each writer of the batch a bit, in topological order.
    bits = 0
    one = np.uint64(1)
    for at in range(low, high + 1):
        t = line[at]
        for w in range(w_start[t], w_start[t + 1]):
            if batch[w_key[w]] == here:
                bit[at - low], writer_at[bits] = bits, t
                bits += 1
                break
    # One pass in topological order: collect the bits that reach each transaction, then find the causes of its reads.
    remaining = np.empty(words, np.uint64)
    for at in range(low, high + 1):
        t = line[at]
        row = reach[at - low]
        # The extra first iteration stands for the session predecessor.
        for r in range(r_start[t] - 1, r_start[t + 1]):
            step = r_writer[r] if r >= r_start[t] else before[t] if sessions else -1
            # A predecessor below `low` comes before all writers of the batch, so it carries no bits.
            if step >= 0 and rank[step] >= low:
                source = rank[step] - low
                for j in range(words):
                    row[j] |= reach[source, j]
                if bit[source] >= 0:
                    row[bit[source] >> 6] |= one << np.uint64(bit[source] & 63)
        for r in range(r_start[t], r_start[t + 1]):
            k, writer = r_key[r], r_writer[r]
            if batch[k] != here:
                continue
            for j in range(words):
                remaining[j] = row[j]
            # Take causes from the latest down, and drop whatever reaches one that was taken (see causes.py).
            for j in range(words - 1, -1, -1):
                while remaining[j]:
                    high_bit = 63
                    while not (remaining[j] >> np.uint64(high_bit)) & one:
                        high_bit -= 1
                    remaining[j] &= ~(one << np.uint64(high_bit))
                    cause = writer_at[64 * j + high_bit]
                    if cause == writer or not writes_key(w_start, w_key, cause, k):
                        continue
                    source = rank[cause] - low
                    for i in range(j + 1):
                        remaining[i] &= ~reach[source, i]
                    edges = _ensure_capacity(edges, count)
                    edges[count] = cause, writer, r, -1
                    count += 1
    return edges, count


@njit(cache=True, nogil=True)
def causal_edges_by_bitsets(line, rank, before, sessions, r_start, r_key, r_writer, w_start, w_key, batch, spans):  # type: ignore[no-untyped-def]
    """Return the edges that causal consistency forces, using bit sets instead of vector clocks.

    Only the latest writers that reach each reader get an edge. With `with_sessions`, paths may use session order.
    """
    edges, count = np.empty((1 << 12, 4), np.int32), 0
    for here in range(len(spans)):
        low, high, words = spans[here, 0], spans[here, 1], (spans[here, 2] + 63) >> 6
        edges, count = _add_batch_edges(
            line, rank, before, sessions, r_start, r_key, r_writer, w_start, w_key, batch, here, low, high, words, edges, count
        )
    return edges[:count]


@njit(cache=True, nogil=True)
def search_shortest_path(source, goal, head, beside, inside, jumps, chain, session_end, lowest, came, waiting):  # type: ignore[no-untyped-def]
    """Search breadth first from `source` to `goal` over the vertices marked `inside`.

    `parent` must be all -1, and receives each vertex's predecessor. With `session_jumps`, any distance within a session is one step.
    scanned_from[s] starts as the end of session s. Everything from there on has been reached, so each session is scanned once.
    """
    came[source] = source
    waiting[0] = source
    done, count = 0, 1
    while done < count:
        v = waiting[done]
        done += 1
        for e in range(head[v], head[v + 1]):
            step = beside[e]
            if inside[step] and came[step] < 0:
                came[step] = v
                waiting[count] = step
                count += 1
        if jumps and v < len(chain):
            s = chain[v]
            for step in range(v + 1, min(lowest[s], session_end[s])):
                if inside[step] and came[step] < 0:
                    came[step] = v
                    waiting[count] = step
                    count += 1
            lowest[s] = min(lowest[s], v + 1)
        if came[goal] >= 0:
            return
