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
def _version_read(t, m, outcome, mop_kind, mop_key, mop_value, read_length, null, write_table, write_key, write_value):  # type: ignore[no-untyped-def]
    """Return the version that micro-op m read; UNREAD for a write, or for a null in a transaction that is not ok."""
    if mop_kind[m] == WRITE or (read_length[m] == NULL_LENGTH and outcome[t] != OK):
        return UNREAD
    if read_length[m] == NULL_LENGTH or mop_value[m] == null:
        return len(write_key) + mop_key[m]
    return write_table[find_slot(write_table, mop_key[m], mop_value[m], write_key, write_value)]


@njit(cache=True, nogil=True)
def mark_committed(  # type: ignore[no-untyped-def]
    outcome,
    txn_first_mop,
    txn_mop_count,
    mop_kind,
    mop_key,
    mop_value,
    read_length,
    null,
    write_table,
    write_key,
    write_value,
    write_txn,
    committed,
    version_read,
    key_rank,
):
    """Fill `committed`, `version_read` and `key_rank`. Return False if a read is not a register read."""
    queue = np.empty(len(outcome), np.int64)
    queue_tail = ranked_count = 0
    for t in range(len(outcome)):
        committed[t] = outcome[t] == OK
        if committed[t]:
            queue[queue_tail] = t
            queue_tail += 1
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            if mop_kind[m] != WRITE and read_length[m] != NULL_LENGTH and read_length[m] != SCALAR:
                return False
            if key_rank[mop_key[m]] < 0:
                key_rank[mop_key[m]] = ranked_count
                ranked_count += 1
    queue_head = 0
    # Breadth first from the ok transactions: a writer with unknown outcome committed if a committed one read its value.
    while queue_head < queue_tail:
        t = queue[queue_head]
        queue_head += 1
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            v = _version_read(t, m, outcome, mop_kind, mop_key, mop_value, read_length, null, write_table, write_key, write_value)
            # Reading one's own write creates no dependency.
            if 0 <= v < len(write_key) and write_txn[v] == t:
                v = UNREAD
            version_read[m] = v
            if 0 <= v < len(write_key) and outcome[write_txn[v]] == INFO and not committed[write_txn[v]]:
                committed[write_txn[v]] = True
                queue[queue_tail] = write_txn[v]
                queue_tail += 1
    return True


@njit(cache=True, nogil=True, _nrt=False)
def _is_repeated_read(begin, m, mop_key, version_read):  # type: ignore[no-untyped-def]
    """Return whether the transaction had already read the same version before micro-op m."""
    repeated = False
    for i in range(begin, m):
        repeated = repeated or (mop_key[i] == mop_key[m] and version_read[i] == version_read[m])
    return repeated


@njit(cache=True, nogil=True)
def fill_readers(  # type: ignore[no-untyped-def]
    txn_first_mop,
    txn_mop_count,
    mop_key,
    committed,
    version_read,
    write_txn,
    reader_at,
    reader,
    first_read_order,
    first_read_offset,
    key_rank,
):
    """Fill `reader` with each version's readers, and `first_read_order` with each key's written versions that were read.

    This is a counting sort: one pass counts, and a second places the entries.
    """
    write_count = len(write_txn)
    for t in range(len(txn_first_mop)):
        if committed[t]:
            for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
                if version_read[m] >= 0 and not _is_repeated_read(txn_first_mop[t], m, mop_key, version_read):
                    # Count a written version for its key when it gets its first reader.
                    first_read_offset[key_rank[mop_key[m]] + 1] += version_read[m] < write_count and reader_at[version_read[m] + 1] == 0
                    reader_at[version_read[m] + 1] += 1
    # Turn the counts into offsets.
    for v in range(len(reader_at) - 1):
        reader_at[v + 1] += reader_at[v]
    for k in range(len(first_read_offset) - 1):
        first_read_offset[k + 1] += first_read_offset[k]
    next_reader_slot, next_version_slot = reader_at[:-1].copy(), first_read_offset[:-1].copy()
    for t in range(len(txn_first_mop)):
        if committed[t]:
            for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
                v = version_read[m]
                if v >= 0 and not _is_repeated_read(txn_first_mop[t], m, mop_key, version_read):
                    # No reader has been placed yet, so this is the version's first read.
                    if v < write_count and next_reader_slot[v] == reader_at[v]:
                        first_read_order[next_version_slot[key_rank[mop_key[m]]]] = v
                        next_version_slot[key_rank[mop_key[m]]] += 1
                    reader[next_reader_slot[v]] = t
                    next_reader_slot[v] += 1


@njit(cache=True, nogil=True, _nrt=False)
def _contradicts_itself(begin, end, nulls_are_results, mop_kind, mop_key, mop_value, read_length, null):  # type: ignore[no-untyped-def]
    """Return whether a read differs from the transaction's previous access to the key, or returns one of its later writes.

    Reads of null count only if `nulls_are_results` is set. With an unknown outcome, null may only mean that no result was reported.
    """
    for m in range(begin, end):
        if mop_kind[m] == WRITE or (read_length[m] == NULL_LENGTH and not nulls_are_results):
            continue
        read_value = null if read_length[m] == NULL_LENGTH else mop_value[m]
        # The nearest earlier access with a known value determines what this read must return.
        for i in range(m - 1, begin - 1, -1):
            if mop_key[i] == mop_key[m] and (mop_kind[i] == WRITE or read_length[i] != NULL_LENGTH or nulls_are_results):
                if read_value != (mop_value[i] if mop_kind[i] == WRITE or read_length[i] != NULL_LENGTH else null):
                    return True
                break
        for i in range(m + 1, end):
            if mop_kind[i] == WRITE and mop_key[i] == mop_key[m] and mop_value[i] == read_value:
                return True
    return False


@njit(cache=True, nogil=True)
def mark_suspects(  # type: ignore[no-untyped-def]
    outcome,
    txn_first_mop,
    txn_mop_count,
    mop_kind,
    mop_key,
    mop_value,
    read_length,
    null,
    committed,
    version_read,
    write_txn,
    is_final,
    is_suspect,
    bad_reads,
):
    """Mark in `is_suspect` the transactions that the plain rules (phenomena.py) must check for internal anomalies.

    Store (transaction, micro-op) in `bad_reads` for each read of a value that was never written, was aborted, or was not its writer's last.
    Return the number of rows.
    """
    row_count = 0
    for t in range(len(txn_first_mop)):
        if not committed[t]:
            continue
        begin, end = txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]
        is_suspect[t] = txn_mop_count[t] > MAX_MOPS or _contradicts_itself(
            begin, end, outcome[t] == OK, mop_kind, mop_key, mop_value, read_length, null
        )
        for m in range(begin, end):
            v = version_read[m]
            if v == NEVER_WRITTEN or (0 <= v < len(write_txn) and (not is_final[v] or outcome[write_txn[v]] == FAIL)):
                bad_reads[row_count, 0], bad_reads[row_count, 1] = t, m
                row_count += 1
    return row_count


@njit(cache=True, nogil=True)
def fill_read_before_write(  # type: ignore[no-untyped-def]
    txn_first_mop, txn_mop_count, mop_kind, mop_key, write_key, write_txn, is_installed, version_read, read_before_write
):
    """Fill `read_before_write`. An entry is UNREAD if the transaction's first access to the key was a write."""
    for v in range(len(write_txn)):
        read_before_write[v] = UNREAD
        if is_installed[v]:
            t = write_txn[v]
            for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
                if mop_key[m] == write_key[v]:
                    read_before_write[v] = UNREAD if mop_kind[m] == WRITE else version_read[m]
                    break


@njit(cache=True, nogil=True, _nrt=False)
def _record_edge(rows, row_count, call, ret, component, s, t, kind, graph, reason, later, earlier):  # type: ignore[no-untyped-def]
    """Record the edge s -> t if `rows` has room, and return the number of edges, stored or not.

    If `component` is empty, edges that real time implies are skipped. Otherwise edges between components are skipped.
    """
    if s == t or (ret[s] < call[t] if len(component) == 0 else component[s] != component[t]):
        return row_count
    if row_count < len(rows):
        rows[row_count, 0], rows[row_count, 1], rows[row_count, 2] = s, t, kind
        if rows.shape[1] > 3:
            rows[row_count, 3], rows[row_count, 4], rows[row_count, 5], rows[row_count, 6] = graph, reason, later, earlier
    return row_count + 1


@njit(cache=True, nogil=True, _nrt=False)
def _record_claim_edges(rows, row_count, txn_arrays, write_txn, read_by, graph, reason, later, earlier):  # type: ignore[no-untyped-def]
    """Record the ww and rw edges of the claim that version `earlier` precedes `later`.

    If the writer had read the earlier version, the ww edge is left out, because it is already there as wr.
    """
    call, ret, component = txn_arrays
    reader_at, reader = read_by
    t = write_txn[later]
    if reason != READ_BEFORE_WRITE:
        row_count = _record_edge(rows, row_count, call, ret, component, write_txn[earlier], t, WW, graph, reason, later, earlier)
    for at in range(reader_at[earlier], reader_at[earlier + 1]):
        row_count = _record_edge(rows, row_count, call, ret, component, reader[at], t, RW, graph, reason, later, earlier)
    return row_count


@njit(cache=True, nogil=True, _nrt=False)
def _record_initial_edges(  # type: ignore[no-untyped-def]
    rows, row_count, txn_arrays, write_txn, read_by, initial_version, candidates, candidate_count, max_pairs, nearby_count
):
    """Record rw edges from the readers of null to the writers of the first `candidate_count` versions in `candidates`.

    With more than `max_pairs` pairs, each reader gets only the first `nearby_count` writers and those around it, as in dependencies.py.
    """
    call, ret, component = txn_arrays
    reader_at, reader = read_by
    too_many = candidate_count * (reader_at[initial_version + 1] - reader_at[initial_version]) > max_pairs
    for at in range(reader_at[initial_version], reader_at[initial_version + 1]):
        r = reader[at]
        head_end = window_start = end = candidate_count
        if too_many:
            reader_index, upper = 0, candidate_count
            # Binary search for the reader's position among the writers.
            while reader_index < upper:
                middle = (reader_index + upper) // 2
                if write_txn[candidates[middle]] < r:
                    reader_index = middle + 1
                else:
                    upper = middle
            head_end, window_start, end = (
                min(candidate_count, nearby_count),
                max(nearby_count, reader_index - nearby_count),
                min(candidate_count, reader_index + nearby_count),
            )
        for i in range(head_end):
            row_count = _record_edge(
                rows, row_count, call, ret, component, r, write_txn[candidates[i]], RW, ALWAYS, INITIAL, candidates[i], initial_version
            )
        for i in range(window_start, end):
            row_count = _record_edge(
                rows, row_count, call, ret, component, r, write_txn[candidates[i]], RW, ALWAYS, INITIAL, candidates[i], initial_version
            )
    return row_count


@njit(cache=True, nogil=True, _nrt=False)
def _record_realtime_edges(rows, row_count, txn_arrays, write_txn, read_by, finals, finals_by_return, begin, end, newest):  # type: ignore[no-untyped-def]
    """Record the edges between versions whose writers follow each other directly in real time, like `realtime_pairs` in version_order.py.

    Pairs within one process were recorded earlier.
    """
    call, ret, _ = txn_arrays
    # newest[:newest_count] are the versions whose writers have completed and that no other completed writer follows.
    newest_count, next_completion = 0, begin
    for at in range(begin, end):
        later = finals[at]
        t = write_txn[later]
        # Take in the writers that completed before t was invoked. Each replaces those that completed before its own
        # invocation, since they now reach t through it.
        while next_completion < end and ret[write_txn[finals_by_return[next_completion]]] < call[t]:
            ended = finals_by_return[next_completion]
            next_completion += 1
            retained = 0
            for i in range(newest_count):
                if ret[write_txn[newest[i]]] > call[write_txn[ended]]:
                    newest[retained] = newest[i]
                    retained += 1
            newest[retained] = ended
            newest_count = retained + 1
        for i in range(newest_count):
            row_count = _record_claim_edges(rows, row_count, txn_arrays, write_txn, read_by, REALTIME, LATER, later, newest[i])
    return row_count


@njit(cache=True, nogil=True)
def collect_edges(  # type: ignore[no-untyped-def]
    txn_arrays, outcome, process, write_txn, is_installed, read_before_write, read_by, first_read_order, first_read_offset, finals,
    finals_by_return, final_offset, initial_version, max_pairs, nearby_count, rows,
):  # fmt: skip
    """Write all edges, or those inside components, to `rows` and return their number. If it exceeds len(rows), call again.

    A row is (from, to, kind) and, if `rows` is wider, (graph, why the versions are ordered, the later version, the earlier version). Keys
    are indexed by rank here.

    txn_arrays                (call, ret, component); an empty `component` selects all edges that real time does not imply
    process                   per transaction: a process number below the number of transactions
    finals, finals_by_return  each key's installed writes in order of invocation and of completion, starting at final_offset[k]
    initial_version           per key
    """
    call, ret, component = txn_arrays
    reader_at, reader = read_by
    candidates, newest = np.empty(len(finals), np.int64), np.empty(len(finals), np.int64)
    # Per process: its last acknowledged version, valid only if last_key is the current key.
    last_version, last_key = np.empty(len(call), np.int64), np.full(len(call), -1, np.int64)
    row_count = 0
    for k in range(len(final_offset) - 1):
        begin, end = final_offset[k], final_offset[k + 1]
        # wr edges come first, in the order in which the versions were first read.
        for at in range(first_read_offset[k], first_read_offset[k + 1]):
            v = first_read_order[at]
            for place in range(reader_at[v], reader_at[v + 1]):  # wr; also from a failed writer, which is on no cycle
                row_count = _record_edge(rows, row_count, call, ret, component, write_txn[v], reader[place], WR, ALWAYS, INITIAL, v, -1)
        # A version follows the one that its writer read. The others are only known to follow null.
        candidate_count = 0
        for at in range(begin, end):
            v = finals[at]
            if 0 <= read_before_write[v] < len(write_txn) and is_installed[read_before_write[v]]:
                row_count = _record_claim_edges(
                    rows, row_count, txn_arrays, write_txn, read_by, ALWAYS, READ_BEFORE_WRITE, v, read_before_write[v]
                )
            else:
                candidates[candidate_count] = v
                candidate_count += 1
        # Then the edges from null, from process order and from real time.
        row_count = _record_initial_edges(
            rows, row_count, txn_arrays, write_txn, read_by, initial_version[k], candidates, candidate_count, max_pairs, nearby_count
        )
        for at in range(begin, end):
            v = finals[at]
            # A version follows the last acknowledged version of the same process. A write with unknown outcome precedes nothing.
            session = process[write_txn[v]]
            if last_key[session] == k:
                row_count = _record_claim_edges(rows, row_count, txn_arrays, write_txn, read_by, PROCESS, LATER, v, last_version[session])
            if outcome[write_txn[v]] == OK:
                last_version[session], last_key[session] = v, k
        row_count = _record_realtime_edges(rows, row_count, txn_arrays, write_txn, read_by, finals, finals_by_return, begin, end, newest)
    return row_count


@njit(cache=True, nogil=True, _nrt=False)
def _wrote_key(writer, k, txn_first_mop, txn_mop_count, mop_kind, mop_key):  # type: ignore[no-untyped-def]
    """Return whether the transaction `writer` wrote key k."""
    wrote = False
    for m in range(txn_first_mop[writer], txn_first_mop[writer] + txn_mop_count[writer]):
        wrote = wrote or (mop_kind[m] == WRITE and mop_key[m] == k)
    return wrote


@njit(cache=True, nogil=True)
def collect_partial_views(txn_first_mop, txn_mop_count, mop_kind, mop_key, committed, version_read, write_txn, rows):  # type: ignore[no-untyped-def]
    """Find each reader that saw a transaction, yet read another version of a key that this transaction wrote (fractured.py).

    A row is (the transaction seen, the writer of the other version or -1 for null, the reader, the micro-op that saw the transaction, the
    micro-op that read the other version). Return the number of rows. If it exceeds len(rows), call again.
    """
    write_count = len(write_txn)
    row_count = 0
    for t in range(len(txn_first_mop)):
        if not committed[t]:
            continue
        for i in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            # Micro-op i saw a committed writer. Look for a micro-op j that read one of that writer's keys from someone else.
            if not 0 <= version_read[i] < write_count or not committed[write_txn[version_read[i]]]:
                continue
            writer = write_txn[version_read[i]]
            for j in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
                v = version_read[j]
                if (
                    v < 0
                    or (v < write_count and write_txn[v] == writer)
                    or not _wrote_key(writer, mop_key[j], txn_first_mop, txn_mop_count, mop_kind, mop_key)
                ):
                    continue
                if row_count < len(rows):
                    rows[row_count, 0], rows[row_count, 2], rows[row_count, 3], rows[row_count, 4] = writer, t, i, j
                    rows[row_count, 1] = write_txn[v] if v < write_count else -1
                row_count += 1
    return row_count
