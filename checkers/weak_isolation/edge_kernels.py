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
    grown = np.empty((2 * len(edges), 4), np.int32)
    for at in range(count):
        for field in range(4):
            grown[at, field] = edges[at, field]
    return grown


@njit(cache=True, nogil=True, _nrt=False)
def _record_edge(edges, count, source, target, read, premise):  # type: ignore[no-untyped-def]
    """Store an edge if there is room, and return the number of edges, stored or not."""
    if count < len(edges):
        edges[count, 0], edges[count, 1], edges[count, 2], edges[count, 3] = source, target, read, premise
    return count + 1


@njit(cache=True, nogil=True)
def read_committed_edges(low, high, r_start, r_key, r_writer, w_start, w_key, key_count, edges):  # type: ignore[no-untyped-def]
    """Store the edges that read committed forces for the reads of transactions `low` to `high` - 1.

    Return their number. If it exceeds len(edges), call again with a larger array.
    """
    edge_count = 0
    last_reader = np.full(key_count, -1, np.int64)
    next_read = np.empty(key_count, np.int64)  # per key: its next read after the current one, in the backward pass
    first_read_from = np.empty(len(r_start), np.int32)  # per writer: the transaction's first read from it
    keys_read = np.empty(key_count, np.int64)  # the keys that are read later in the transaction
    for t in range(low, high):
        begin, end = r_start[t], r_start[t + 1]
        if end - begin < 2:
            continue
        for r in range(end - 1, begin - 1, -1):
            if r_writer[r] >= 0:
                first_read_from[r_writer[r]] = r
        # Walk the reads backwards, so that the next read of every key is known at each step.
        keys_read_count = 0
        for r in range(end - 1, begin - 1, -1):
            k, writer = r_key[r], r_writer[r]
            is_read_later = last_reader[k] == t
            # Successive reads of one key must not go back in the commit order.
            if writer >= 0 and is_read_later and r_writer[next_read[k]] != writer:
                edge_count = _record_edge(edges, edge_count, writer, r_writer[next_read[k]], next_read[k], r)
            # Once a writer has been seen, it precedes the writer of the next read of each key that it wrote. Iterating over
            # the smaller of the two key sets gives the O(n^1.5) bound.
            if keys_read_count and writer >= 0 and first_read_from[writer] == r:
                if w_start[writer + 1] - w_start[writer] <= keys_read_count:
                    for w in range(w_start[writer], w_start[writer + 1]):
                        other_key = w_key[w]
                        if last_reader[other_key] == t and r_writer[next_read[other_key]] != writer:
                            edge_count = _record_edge(edges, edge_count, writer, r_writer[next_read[other_key]], next_read[other_key], r)
                else:
                    for j in range(keys_read_count):
                        other_key = keys_read[j]
                        if r_writer[next_read[other_key]] != writer and writes_key(w_start, w_key, writer, other_key):
                            edge_count = _record_edge(edges, edge_count, writer, r_writer[next_read[other_key]], next_read[other_key], r)
            if not is_read_later:
                last_reader[k] = t
                keys_read[keys_read_count] = k
                keys_read_count += 1
            next_read[k] = r
    return edge_count


@njit(cache=True, nogil=True)
def read_atomic_edges(session, r_start, r_key, r_writer, w_start, w_key, key_count, with_sessions):  # type: ignore[no-untyped-def]
    """Return the edges that read atomic forces. The premise is -1 if it is session order.

    If a key was read from several writers, edges lead both ways between the first and each other one, which is always a cycle.
    """
    edges, edge_count = np.empty((1 << 16, 4), np.int32), 0
    n = len(r_start) - 1
    last_session = np.full(key_count, -1, np.int64)  # per key: the session that wrote it last; `last_writer` is that writer
    last_writer = np.empty(key_count, np.int64)
    last_reader = np.full(key_count, -1, np.int64)
    first_read = np.empty(key_count, np.int64)  # per key: the current transaction's first read of it
    handled_for = np.full(n, -1, np.int64)  # per writer: the last reader for which it was handled
    keys_read = np.empty(len(r_key), np.int64)
    for t in range(n):
        begin, end = r_start[t], r_start[t + 1]
        keys_read_count = 0
        for r in range(begin, end):
            k, writer = r_key[r], r_writer[r]
            # The session's latest writer of the key precedes the writer that was read.
            if with_sessions and last_session[k] == session[t] and last_writer[k] != writer:
                edges = _ensure_capacity(edges, edge_count)
                edges[edge_count] = last_writer[k], writer, r, -1
                edge_count += 1
            # Remember the first read of each key. A later read of it from another writer forces each of the two writers
            # before the other.
            if last_reader[k] != t:
                last_reader[k], first_read[k] = t, r
                keys_read[keys_read_count] = k
                keys_read_count += 1
            elif r_writer[first_read[k]] != writer:
                for premise, forcing_read in ((r, first_read[k]), (first_read[k], r)):
                    if r_writer[premise] >= 0:
                        edges = _ensure_capacity(edges, edge_count)
                        edges[edge_count] = r_writer[premise], r_writer[forcing_read], forcing_read, premise
                        edge_count += 1
        # Each transaction that was read precedes the writers that were read for its other keys.
        if end - begin > 1:
            for r in range(begin, end):
                writer = r_writer[r]
                if writer < 0 or handled_for[writer] == t:
                    continue
                handled_for[writer] = t
                # Intersect the writer's keys with the keys read, by scanning the smaller set.
                scan_writes = w_start[writer + 1] - w_start[writer] <= keys_read_count
                for j in range(w_start[writer + 1] - w_start[writer] if scan_writes else keys_read_count):
                    other_key = w_key[w_start[writer] + j] if scan_writes else keys_read[j]
                    if (
                        last_reader[other_key] == t
                        and r_writer[first_read[other_key]] != writer
                        and (scan_writes or writes_key(w_start, w_key, writer, other_key))
                    ):
                        edges = _ensure_capacity(edges, edge_count)
                        edges[edge_count] = writer, r_writer[first_read[other_key]], first_read[other_key], r
                        edge_count += 1
        # Record t's writes last, so that its own reads saw only earlier transactions of the session.
        for w in range(w_start[t], w_start[t + 1]):
            last_session[w_key[w]], last_writer[w_key[w]] = session[t], t
    return edges[:edge_count]


@njit(cache=True, nogil=True)
def fill_base_edges(r_op, r_writer, mop_txn, session_prev, source, target):  # type: ignore[no-untyped-def]
    """Write the reads-from edges and then the session edges to `source` and `target`, and return their number."""
    count = 0
    for r in range(len(r_op)):
        # Always write the edge, but keep it only if its source is a transaction.
        source[count], target[count] = r_writer[r], mop_txn[r_op[r]]
        count += r_writer[r] >= 0
    for t in range(len(session_prev)):
        source[count], target[count] = session_prev[t], t
        count += session_prev[t] >= 0
    return count


@njit(cache=True, nogil=True)
def build_adjacency(n, source, target):  # type: ignore[no-untyped-def]
    """Return (offsets, targets): the successors of vertex v are targets[offsets[v] : offsets[v + 1]]."""
    # A counting sort. Counting at v + 2 and filling at v + 1 leaves the final offsets in place.
    offsets = np.zeros(n + 2, np.int64)
    for e in range(len(source)):
        offsets[source[e] + 2] += 1
    for v in range(n):
        offsets[v + 1] += offsets[v]
    targets = np.empty(len(source), np.int32)
    for e in range(len(source)):
        targets[offsets[source[e] + 1]] = target[e]
        offsets[source[e] + 1] += 1
    return offsets[: n + 1], targets


@njit(cache=True, nogil=True)
def fill_topological_order(n, source, target, topo_order):  # type: ignore[no-untyped-def]
    """Write a topological order of the n vertices to `topo_order` and return its length, which is less than n if there is a cycle."""
    in_degree = np.zeros(n, np.int32)
    for e in range(len(source)):
        in_degree[target[e]] += 1
    offsets, targets = build_adjacency(n, source, target)
    queue_head = queue_tail = 0
    for v in range(n):
        if in_degree[v] == 0:
            topo_order[queue_tail] = v
            queue_tail += 1
    while queue_head < queue_tail:
        v = topo_order[queue_head]
        queue_head += 1
        for e in range(offsets[v], offsets[v + 1]):
            in_degree[targets[e]] -= 1
            if in_degree[targets[e]] == 0:
                topo_order[queue_tail] = targets[e]
                queue_tail += 1
    return queue_tail


@njit(cache=True, nogil=True)
def fill_vector_clocks(topo_order, session, session_pos, session_prev, r_start, r_writer, clock):  # type: ignore[no-untyped-def]
    """Compute vector clocks: clock[t, s] is how many transactions of session s reach t. They always form a prefix of the session."""
    for t in topo_order:
        # In topological order, all predecessors are final. Take the maximum of their clocks, counting each predecessor itself.
        row = clock[t]
        if session_prev[t] >= 0:
            for s in range(len(row)):
                row[s] = clock[session_prev[t], s]
            row[session[t]] = session_pos[t]
        for r in range(r_start[t], r_start[t + 1]):
            writer = r_writer[r]
            if writer >= 0 and row[session[writer]] <= session_pos[writer]:  # else its clock is included already
                writer_clock = clock[writer]
                for s in range(len(row)):
                    if writer_clock[s] > row[s]:
                        row[s] = writer_clock[s]
                row[session[writer]] = session_pos[writer] + 1


@njit(cache=True, nogil=True)
def fill_key_writers(w_start, w_key, key_count, k_start, k_writer):  # type: ignore[no-untyped-def]
    """Fill `k_start` and `k_writer` with the writers of each key, ascending."""
    # A counting sort, with the same shifted offsets as in `build_adjacency`.
    for w in range(len(w_key)):
        k_start[w_key[w] + 2] += 1
    for k in range(key_count):
        k_start[k + 1] += k_start[k]
    for t in range(len(w_start) - 1):
        for w in range(w_start[t], w_start[t + 1]):
            k_writer[k_start[w_key[w] + 1]] = t
            k_start[w_key[w] + 1] += 1


@njit(cache=True, nogil=True)
def causal_edges_by_clocks(session, session_pos, session_end, r_start, r_key, r_writer, k_start, k_writer, clock):  # type: ignore[no-untyped-def]
    """Return the edges that causal consistency forces, except those that the base order implies, using vector clocks.

    session_end[s] is the number after the last transaction of session s.
    """
    edges, edge_count = np.empty((1 << 16, 4), np.int32), 0
    for t in range(len(r_start) - 1):
        row = clock[t]
        for r in range(r_start[t], r_start[t + 1]):
            writer, session_start, end = r_writer[r], k_start[r_key[r]], k_start[r_key[r] + 1]
            # A key's writers are grouped by session. From each session only the latest that reaches t is needed.
            while session_start < end:
                s = session[k_writer[session_start]]
                low, high, session_limit = session_start, end, session_end[s]
                if k_writer[end - 1] >= session_limit:  # find the end of this session's writers
                    while low < high:
                        middle = (low + high) >> 1
                        if k_writer[middle] < session_limit:
                            low = middle + 1
                        else:
                            high = middle
                    high = low
                low, next_session_start = session_start, high
                while low < high:  # find the first of them that does not reach t
                    middle = (low + high) >> 1
                    if session_pos[k_writer[middle]] < row[s]:
                        low = middle + 1
                    else:
                        high = middle
                if low > session_start:
                    cause = k_writer[low - 1]
                    # The edge is redundant if the cause already reaches the writer.
                    if cause != writer and (writer < 0 or clock[writer, s] <= session_pos[cause]):
                        edges = _ensure_capacity(edges, edge_count)
                        edges[edge_count] = cause, writer, r, -1
                        edge_count += 1
                session_start = next_session_start
    return edges[:edge_count]


@njit(cache=True, nogil=True)
def assign_batches(topo_rank, r_start, r_key, k_start, k_writer, writers_per_batch, batch, spans):  # type: ignore[no-untyped-def]
    """Group the keys into batches that have about `writers_per_batch` writers and are used at the same time. Return their number.

    Fill `batch` with each key's batch, or -1 if the key does not matter. Fill `spans` with each batch's first rank, last rank and number of
    writers.
    """
    key_count = len(batch)
    # A key matters from its first write to its last read, in topological order.
    first_write_rank, last_read_rank = np.full(key_count, len(topo_rank), np.int64), np.full(key_count, -1, np.int64)
    for k in range(key_count):
        for w in range(k_start[k], k_start[k + 1]):
            first_write_rank[k] = min(first_write_rank[k], topo_rank[k_writer[w]])
    for t in range(len(r_start) - 1):
        for r in range(r_start[t], r_start[t + 1]):
            last_read_rank[r_key[r]] = max(last_read_rank[r_key[r]], topo_rank[t])
    current_batch = -1
    # Taking the keys by first write keeps each batch's range of ranks short.
    for k in np.argsort(first_write_rank):
        batch[k] = -1
        if last_read_rank[k] < first_write_rank[k]:  # not written, not read, or read only before it is written
            continue
        if current_batch < 0 or spans[current_batch, 2] >= writers_per_batch:
            current_batch += 1
            spans[current_batch, 0], spans[current_batch, 1], spans[current_batch, 2] = first_write_rank[k], last_read_rank[k], 0
        batch[k] = current_batch
        spans[current_batch, 1] = max(spans[current_batch, 1], last_read_rank[k])
        spans[current_batch, 2] += k_start[k + 1] - k_start[k]
    return current_batch + 1


@njit(cache=True, nogil=True)
def _add_batch_edges(  # type: ignore[no-untyped-def]
    topo_order,
    topo_rank,
    session_prev,
    with_sessions,
    r_start,
    r_key,
    r_writer,
    w_start,
    w_key,
    batch,
    batch_id,
    low,
    high,
    words,
    edges,
    count,
):
    """Add the edges of one batch, by computing which of its writers reach each transaction of rank `low` to `high`."""
    reach = np.zeros((high - low + 1, words), np.uint64)  # per rank - low: the bits of the writers that reach it
    bit = np.full(high - low + 1, -1, np.int64)  # per rank - low: its bit if it is a writer; `writer_at` is the inverse
    writer_at = np.empty(64 * words, np.int64)
    # Give each writer of the batch a bit, in topological order.
    bit_count = 0
    one = np.uint64(1)
    for at in range(low, high + 1):
        t = topo_order[at]
        for w in range(w_start[t], w_start[t + 1]):
            if batch[w_key[w]] == batch_id:
                bit[at - low], writer_at[bit_count] = bit_count, t
                bit_count += 1
                break
    # One pass in topological order: collect the bits that reach each transaction, then find the causes of its reads.
    remaining = np.empty(words, np.uint64)
    for at in range(low, high + 1):
        t = topo_order[at]
        row = reach[at - low]
        # The extra first iteration stands for the session predecessor.
        for r in range(r_start[t] - 1, r_start[t + 1]):
            predecessor = r_writer[r] if r >= r_start[t] else session_prev[t] if with_sessions else -1
            # A predecessor below `low` comes before all writers of the batch, so it carries no bits.
            if predecessor >= 0 and topo_rank[predecessor] >= low:
                source = topo_rank[predecessor] - low
                for j in range(words):
                    row[j] |= reach[source, j]
                if bit[source] >= 0:
                    row[bit[source] >> 6] |= one << np.uint64(bit[source] & 63)
        for r in range(r_start[t], r_start[t + 1]):
            k, writer = r_key[r], r_writer[r]
            if batch[k] != batch_id:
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
                    source = topo_rank[cause] - low
                    for i in range(j + 1):
                        remaining[i] &= ~reach[source, i]
                    edges = _ensure_capacity(edges, count)
                    edges[count] = cause, writer, r, -1
                    count += 1
    return edges, count


@njit(cache=True, nogil=True)
def causal_edges_by_bitsets(topo_order, topo_rank, session_prev, with_sessions, r_start, r_key, r_writer, w_start, w_key, batch, spans):  # type: ignore[no-untyped-def]
    """Return the edges that causal consistency forces, using bit sets instead of vector clocks.

    Only the latest writers that reach each reader get an edge. With `with_sessions`, paths may use session order.
    """
    edges, count = np.empty((1 << 12, 4), np.int32), 0
    for batch_id in range(len(spans)):
        low, high, words = spans[batch_id, 0], spans[batch_id, 1], (spans[batch_id, 2] + 63) >> 6
        edges, count = _add_batch_edges(
            topo_order, topo_rank, session_prev, with_sessions, r_start, r_key, r_writer, w_start, w_key, batch, batch_id, low, high,
            words, edges, count,
        )  # fmt: skip
    return edges[:count]


@njit(cache=True, nogil=True)
def search_shortest_path(source, goal, offsets, successors, inside, session_jumps, session, session_end, scanned_from, parent, queue):  # type: ignore[no-untyped-def]
    """Search breadth first from `source` to `goal` over the vertices marked `inside`.

    `parent` must be all -1, and receives each vertex's predecessor. With `session_jumps`, any distance within a session is one step.
    scanned_from[s] starts as the end of session s. Everything from there on has been reached, so each session is scanned once.
    """
    parent[source] = source
    queue[0] = source
    queue_head, queue_tail = 0, 1
    while queue_head < queue_tail:
        v = queue[queue_head]
        queue_head += 1
        for e in range(offsets[v], offsets[v + 1]):
            successor = successors[e]
            if inside[successor] and parent[successor] < 0:
                parent[successor] = v
                queue[queue_tail] = successor
                queue_tail += 1
        if session_jumps and v < len(session):
            s = session[v]
            for successor in range(v + 1, min(scanned_from[s], session_end[s])):
                if inside[successor] and parent[successor] < 0:
                    parent[successor] = v
                    queue[queue_tail] = successor
                    queue_tail += 1
            scanned_from[s] = min(scanned_from[s], v + 1)
        if parent[goal] >= 0:
            return
