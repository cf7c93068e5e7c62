"""Kernels for array_anomalies.py that find what committed transactions read, and infer dependencies by the rules of dependencies.py.

An invalid history of a million transactions has ten million such facts, for which plain Python takes minutes. A "claim" says that one
version of a key precedes another (version_order.py).

Versions are numbers: first the writes in history order, then the initial version (null) of each key. -1 is a value that was never written.
t is a transaction, m a micro-op, v a version and k a key. kernels.py describes the arrays for micro-ops and writes. In addition:

    version_read       per micro-op: the version that it read from another transaction, or UNREAD or NEVER_WRITTEN
    read_before_write  per installed write: the version that its transaction first read from that key
    key_rank           per key: its position in order of first use
    read_by            (reader_at, reader): the readers of v are reader[reader_at[v] : reader_at[v + 1]]
    first_read_order   each key's written versions in order of their first read, starting at first_read_offset[key rank]

Invariant: keys are visited in order of first use and edges are recorded in the same order as by dependencies.py, so if an edge has several
reasons, both paths name the same one.
"""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.rw_register.kernels import FAIL, INFO, NULL_LENGTH, OK, SCALAR, WRITE, find_slot
from splitbrain.harness.compiled.kernels import njit

WW, WR, RW = 0, 1, 2
ALWAYS, PROCESS, REALTIME = 0, 1, 2  # the graph to which an edge belongs
INITIAL, READ_BEFORE_WRITE, LATER = 0, 1, 2  # why two versions are ordered: null comes first; read before write; process or real time
UNREAD, NEVER_WRITTEN = -2, -1  # in place of a version: nothing was read; a value that nobody wrote
MAX_MOPS = 64  # transactions with more micro-ops are left to the plain rules


@njit(cache=True, nogil=True, _nrt=False)
def _version_read(t, m, outcome, f, key, value, length, null, table, of_key, of_value):  # type: ignore[no-untyped-def]
    """Return the version that micro-op m read; UNREAD for a write, or for a null in a transaction that is not ok."""
    if f[m] == WRITE or (length[m] == NULL_LENGTH and outcome[t] != OK):
        return UNREAD
    if length[m] == NULL_LENGTH or value[m] == null:
        return len(of_key) + key[m]
    return table[find_slot(table, key[m], value[m], of_key, of_value)]


@njit(cache=True, nogil=True)
def mark_committed(outcome, first, size, f, key, value, length, null, table, of_key, of_value, of_txn, committed, shown, rank):  # type: ignore[no-untyped-def]
    """Fill `committed`, `version_read` and `key_rank`. Return False if a read is not a register read."""
    waiting = np.empty(len(outcome), np.int64)
    count = ranked = 0
    for t in range(len(outcome)):
        committed[t] = outcome[t] == OK
        if committed[t]:
            waiting[count] = t
            count += 1
        for m in range(first[t], first[t] + size[t]):
            if f[m] != WRITE and length[m] != NULL_LENGTH and length[m] != SCALAR:
                return False
            if rank[key[m]] < 0:
                rank[key[m]] = ranked
                ranked += 1
    at = 0
    # Breadth first from the ok transactions: a writer with unknown outcome committed if a committed one read its value.
    while at < count:
        t = waiting[at]
        at += 1
        for m in range(first[t], first[t] + size[t]):
            v = _version_read(t, m, outcome, f, key, value, length, null, table, of_key, of_value)
            # Reading one's own write creates no dependency.
            if 0 <= v < len(of_key) and of_txn[v] == t:
                v = UNREAD
            shown[m] = v
            if 0 <= v < len(of_key) and outcome[of_txn[v]] == INFO and not committed[of_txn[v]]:
                committed[of_txn[v]] = True
                waiting[count] = of_txn[v]
                count += 1
    return True


@njit(cache=True, nogil=True, _nrt=False)
def _is_repeated_read(begin, m, key, shown):  # type: ignore[no-untyped-def]
    """Return whether the transaction had already read the same version before micro-op m."""
    found = False
    for i in range(begin, m):
        found = found or (key[i] == key[m] and shown[i] == shown[m])
    return found


@njit(cache=True, nogil=True)
def fill_readers(first, size, key, committed, shown, of_txn, reader_at, reader, met, met_at, rank):  # type: ignore[no-untyped-def]
    """Fill `reader` with each version's readers, and `first_read_order` with each key's written versions that were read.

    This is a counting sort: one pass counts, and a second places the entries.
    """
    writes = len(of_txn)
    for t in range(len(first)):
        if committed[t]:
            for m in range(first[t], first[t] + size[t]):
                if shown[m] >= 0 and not _is_repeated_read(first[t], m, key, shown):
                    # Count a written version for its key when it gets its first reader.
                    met_at[rank[key[m]] + 1] += shown[m] < writes and reader_at[shown[m] + 1] == 0
                    reader_at[shown[m] + 1] += 1
    # Turn the counts into offsets.
    for v in range(len(reader_at) - 1):
        reader_at[v + 1] += reader_at[v]
    for k in range(len(met_at) - 1):
        met_at[k + 1] += met_at[k]
    at, next_ = reader_at[:-1].copy(), met_at[:-1].copy()
    for t in range(len(first)):
        if committed[t]:
            for m in range(first[t], first[t] + size[t]):
                v = shown[m]
                if v >= 0 and not _is_repeated_read(first[t], m, key, shown):
                    # No reader has been placed yet, so this is the version's first read.
                    if v < writes and at[v] == reader_at[v]:
                        met[next_[rank[key[m]]]] = v
                        next_[rank[key[m]]] += 1
                    reader[at[v]] = t
                    at[v] += 1


@njit(cache=True, nogil=True, _nrt=False)
def _contradicts_itself(begin, end, known, f, key, value, length, null):  # type: ignore[no-untyped-def]
    """Return whether a read differs from the transaction's previous access to the key, or returns one of its later writes.

    Reads of null count only if `nulls_are_results` is set. With an unknown outcome, null may only mean that no result was reported.
    """
    for m in range(begin, end):
        if f[m] == WRITE or (length[m] == NULL_LENGTH and not known):
            continue
        read_value = null if length[m] == NULL_LENGTH else value[m]
        # The nearest earlier access with a known value determines what this read must return.
        for i in range(m - 1, begin - 1, -1):
            if key[i] == key[m] and (f[i] == WRITE or length[i] != NULL_LENGTH or known):
                if read_value != (value[i] if f[i] == WRITE or length[i] != NULL_LENGTH else null):
                    return True
                break
        for i in range(m + 1, end):
            if f[i] == WRITE and key[i] == key[m] and value[i] == read_value:
                return True
    return False


@njit(cache=True, nogil=True)
def mark_suspects(outcome, first, size, f, key, value, length, null, committed, shown, of_txn, final, odd, strange):  # type: ignore[no-untyped-def]
    """Mark in `is_suspect` the transactions that the plain rules (phenomena.py) must check for internal anomalies.

    Store (transaction, micro-op) in `bad_reads` for each read of a value that was never written, was aborted, or was not its writer's last.
    Return the number of rows.
    """
    recorded = 0
    for t in range(len(first)):
        if not committed[t]:
            continue
        begin, end = first[t], first[t] + size[t]
        odd[t] = size[t] > MAX_MOPS or _contradicts_itself(begin, end, outcome[t] == OK, f, key, value, length, null)
        for m in range(begin, end):
            v = shown[m]
            if v == NEVER_WRITTEN or (0 <= v < len(of_txn) and (not final[v] or outcome[of_txn[v]] == FAIL)):
                strange[recorded, 0], strange[recorded, 1] = t, m
                recorded += 1
    return recorded


@njit(cache=True, nogil=True)
def fill_read_before_write(first, size, f, key, of_key, of_txn, kept, shown, before):  # type: ignore[no-untyped-def]
    """Fill `read_before_write`. An entry is UNREAD if the transaction's first access to the key was a write."""
    for v in range(len(of_txn)):
        before[v] = UNREAD
        if kept[v]:
            t = of_txn[v]
            for m in range(first[t], first[t] + size[t]):
                if key[m] == of_key[v]:
                    before[v] = UNREAD if f[m] == WRITE else shown[m]
                    break


@njit(cache=True, nogil=True, _nrt=False)
def _record_edge(found, recorded, call, ret, component, s, t, kind, graph, by, after, earlier):  # type: ignore[no-untyped-def]
    """Record the edge s -> t if `rows` has room, and return the number of edges, stored or not.

    If `component` is empty, edges that real time implies are skipped. Otherwise edges between components are skipped.
    """
    if s == t or (ret[s] < call[t] if len(component) == 0 else component[s] != component[t]):
        return recorded
    if recorded < len(found):
        found[recorded, 0], found[recorded, 1], found[recorded, 2] = s, t, kind
        if found.shape[1] > 3:
            found[recorded, 3], found[recorded, 4], found[recorded, 5], found[recorded, 6] = graph, by, after, earlier
    return recorded + 1


@njit(cache=True, nogil=True, _nrt=False)
def _record_claim_edges(found, recorded, times, of_txn, read_by, graph, by, after, earlier):  # type: ignore[no-untyped-def]
    """Record the ww and rw edges of the claim that version `earlier` precedes `later`.

    If the writer had read the earlier version, the ww edge is left out, because it is already there as wr.
    """
    call, ret, component = times
    reader_at, reader = read_by
    t = of_txn[after]
    if by != READ_BEFORE_WRITE:
        recorded = _record_edge(found, recorded, call, ret, component, of_txn[earlier], t, WW, graph, by, after, earlier)
    for at in range(reader_at[earlier], reader_at[earlier + 1]):
        recorded = _record_edge(found, recorded, call, ret, component, reader[at], t, RW, graph, by, after, earlier)
    return recorded


@njit(cache=True, nogil=True, _nrt=False)
def _record_initial_edges(found, recorded, times, of_txn, read_by, start, candidates, count, most, near):  # type: ignore[no-untyped-def]
    """Record rw edges from the readers of null to the writers of the first `candidate_count` versions in `candidates`.

    With more than `max_pairs` pairs, each reader gets only the first `nearby_count` writers and those around it, as in dependencies.py.
    """
    call, ret, component = times
    reader_at, reader = read_by
    too_many = count * (reader_at[start + 1] - reader_at[start]) > most
    for at in range(reader_at[start], reader_at[start + 1]):
        r = reader[at]
        head_end = window_start = end = count
        if too_many:
            place, upper = 0, count
            # Binary search for the reader's position among the writers.
            while place < upper:
                middle = (place + upper) // 2
                if of_txn[candidates[middle]] < r:
                    place = middle + 1
                else:
                    upper = middle
            head_end, window_start, end = min(count, near), max(near, place - near), min(count, place + near)
        for i in range(head_end):
            recorded = _record_edge(
                found, recorded, call, ret, component, r, of_txn[candidates[i]], RW, ALWAYS, INITIAL, candidates[i], start
            )
        for i in range(window_start, end):
            recorded = _record_edge(
                found, recorded, call, ret, component, r, of_txn[candidates[i]], RW, ALWAYS, INITIAL, candidates[i], start
            )
    return recorded


@njit(cache=True, nogil=True, _nrt=False)
def _record_realtime_edges(found, recorded, times, of_txn, read_by, finals, by_return, begin, end, newest):  # type: ignore[no-untyped-def]
    """Record the edges between versions whose writers follow each other directly in real time, like `realtime_pairs` in version_order.py.

    Pairs within one process were recorded earlier.
    """
    call, ret, _ = times
    # newest[:newest_count] are the versions whose writers have completed and that no other completed writer follows.
    count, done = 0, begin
    for at in range(begin, end):
        after = finals[at]
        t = of_txn[after]
        # Take in the writers that completed before t was invoked. Each replaces those that completed before its own
        # invocation, since they now reach t through it.
        while done < end and ret[of_txn[by_return[done]]] < call[t]:
            ended = by_return[done]
            done += 1
            kept = 0
            for i in range(count):
                if ret[of_txn[newest[i]]] > call[of_txn[ended]]:
                    newest[kept] = newest[i]
                    kept += 1
            newest[kept] = ended
            count = kept + 1
        for i in range(count):
            recorded = _record_claim_edges(found, recorded, times, of_txn, read_by, REALTIME, LATER, after, newest[i])
    return recorded


@njit(cache=True, nogil=True)
def collect_edges(  # type: ignore[no-untyped-def]
    times, outcome, process, of_txn, kept, before, read_by, met, met_at, finals, by_return, final_at, starts, most, near, found,
):  # fmt: skip
    """Write all edges, or those inside components, to `rows` and return their number. If it exceeds len(rows), call again.

    A row is (from, to, kind) and, if `rows` is wider, (graph, why the versions are ordered, the later version, the earlier version). Keys
    are indexed by rank here.

    txn_arrays                (call, ret, component); an empty `component` selects all edges that real time does not imply
    process                   per transaction: a process number below the number of transactions
    finals, finals_by_return  each key's installed writes in order of invocation and of completion, starting at final_offset[k]
    initial_version           per key
    """
    call, ret, component = times
    reader_at, reader = read_by
    candidates, newest = np.empty(len(finals), np.int64), np.empty(len(finals), np.int64)
    # Per process: its last acknowledged version, valid only if last_key is the current key.
    last, stamp = np.empty(len(call), np.int64), np.full(len(call), -1, np.int64)
    recorded = 0
    for k in range(len(final_at) - 1):
        begin, end = final_at[k], final_at[k + 1]
        # wr edges come first, in the order in which the versions were first read.
        for at in range(met_at[k], met_at[k + 1]):
            v = met[at]
            for place in range(reader_at[v], reader_at[v + 1]):  # wr; also from a failed writer, which is on no cycle
                recorded = _record_edge(found, recorded, call, ret, component, of_txn[v], reader[place], WR, ALWAYS, INITIAL, v, -1)
        # A version follows the one that its writer read. The others are only known to follow null.
        count = 0
        for at in range(begin, end):
            v = finals[at]
            if 0 <= before[v] < len(of_txn) and kept[before[v]]:
                recorded = _record_claim_edges(found, recorded, times, of_txn, read_by, ALWAYS, READ_BEFORE_WRITE, v, before[v])
            else:
                candidates[count] = v
                count += 1
        # Then the edges from null, from process order and from real time.
        recorded = _record_initial_edges(found, recorded, times, of_txn, read_by, starts[k], candidates, count, most, near)
        for at in range(begin, end):
            v = finals[at]
            # A version follows the last acknowledged version of the same process. A write with unknown outcome precedes
            # nothing.
            session = process[of_txn[v]]
            if stamp[session] == k:
                recorded = _record_claim_edges(found, recorded, times, of_txn, read_by, PROCESS, LATER, v, last[session])
            if outcome[of_txn[v]] == OK:
                last[session], stamp[session] = v, k
        recorded = _record_realtime_edges(found, recorded, times, of_txn, read_by, finals, by_return, begin, end, newest)
    return recorded


@njit(cache=True, nogil=True, _nrt=False)
def _wrote_key(a, k, first, size, f, key):  # type: ignore[no-untyped-def]
    """Return whether the transaction `writer` wrote key k."""
    found = False
    for m in range(first[a], first[a] + size[a]):
        found = found or (f[m] == WRITE and key[m] == k)
    return found


@njit(cache=True, nogil=True)
def collect_partial_views(first, size, f, key, committed, shown, of_txn, found):  # type: ignore[no-untyped-def]
    """Find each reader that saw a transaction, yet read another version of a key that this transaction wrote (fractured.py).

    A row is (the transaction seen, the writer of the other version or -1 for null, the reader, the micro-op that saw the transaction, the
    micro-op that read the other version). Return the number of rows. If it exceeds len(rows), call again.
    """
    writes = len(of_txn)
    recorded = 0
    for t in range(len(first)):
        if not committed[t]:
            continue
        for i in range(first[t], first[t] + size[t]):
            # Micro-op i saw a committed writer. Look for a micro-op j that read one of that writer's keys from someone else.
            if not 0 <= shown[i] < writes or not committed[of_txn[shown[i]]]:
                continue
            a = of_txn[shown[i]]
            for j in range(first[t], first[t] + size[t]):
                v = shown[j]
                if v < 0 or (v < writes and of_txn[v] == a) or not _wrote_key(a, key[j], first, size, f, key):
                    continue
                if recorded < len(found):
                    found[recorded, 0], found[recorded, 2], found[recorded, 3], found[recorded, 4] = a, t, i, j
                    found[recorded, 1] = of_txn[v] if v < writes else -1
                recorded += 1
    return recorded
