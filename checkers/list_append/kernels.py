"""Kernels for fast.py that find writers, committed transactions, each key's version order, and anomalies without a cycle.

A million transactions have some ten million such facts, and plain Python processes half a million per second.

A key is "bad" if its reads contradict each other, or contain an element twice, an element without a writer, or one whose writer did not
commit. The plain Python rules (phenomena.py, dependencies.py) check those keys. Invariant for all other, "good" keys: every committed read
is a prefix of the longest one, so its length alone says what it saw.

t is a transaction, m a micro-op, a an append (as a micro-op index) and k a key. The arrays are fields of `ListArrays` in arrays.py and
`VersionOrders` in fast.py:

    txn_first_mop, txn_mop_count     per transaction: its range of micro-ops
    mop_kind, mop_key, mop_value     per micro-op: READ or APPEND, its key, and for an append its element
    mop_txn                          per micro-op: its transaction
    read_start, read_length          per read: its slice of `elements`; the length is -1 if the result is unknown
    is_final_append                  per append: whether it is its transaction's last append to the key
    longest_read, is_bad_key         per key: the micro-op of its longest read, or -1; whether it is bad
    order_offset, ordered_appends    key k's appends in version order, starting at ordered_appends[order_offset[k]]
    unread_offset, unread_appends    in the same layout: its committed appends that nobody read
    append_position                  per append: its position in the version order, or -2 - its index in `unread_appends`, or -1
    append_table                     a hash table with linear probing from (key, element) to the append; -1 marks a free slot
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit

READ, APPEND = 0, 1
OK, FAIL, INFO = 1, 2, 3
SCALAR = -2  # the length of a read that returned a single value instead of a list
MAX_MOPS = 64  # transactions with more micro-ops are left to the plain rules


@njit(cache=True, nogil=True, _nrt=False)
def _hash_slot(append_table, key, value):  # type: ignore[no-untyped-def]
    """Return the first hash slot for an append. Consecutive elements of a key get adjacent slots."""
    # Hash the key with all but the low 5 bits of the element, and add those bits afterwards. Runs of 32 elements then
    # stay together in memory.
    block = (np.uint64(key) * np.uint64(0x9E3779B97F4A7C15)) ^ (np.uint64(value >> 5) * np.uint64(0xC2B2AE3D27D4EB4F))
    block = (block ^ (block >> np.uint64(29))) * np.uint64(0xBF58476D1CE4E5B9)
    return np.int64(((block >> np.uint64(20)) + np.uint64(value & 31)) & np.uint64(len(append_table) - 1))


@njit(cache=True, nogil=True, _nrt=False)
def _find_append(append_table, mop_key, mop_value, key, value):  # type: ignore[no-untyped-def]
    """Return the micro-op that appended the element to the key, or -1."""
    slot = _hash_slot(append_table, key, value)
    while append_table[slot] >= 0:
        a = append_table[slot]
        if mop_key[a] == key and mop_value[a] == value:
            return a
        slot = (slot + 1) & (len(append_table) - 1)
    return -1


@njit(cache=True, nogil=True)
def normalize_reads(outcome, txn_first_mop, txn_mop_count, mop_kind, mop_key, read_length, key_rank):  # type: ignore[no-untyped-def]
    """Normalise read lengths by outcome, and rank the keys by first use. Return False if a micro-op is not a list operation.

    In an ok transaction null is the empty list. The reads of a failed transaction have no result.
    """
    ranked_count = 0
    for t in range(len(txn_first_mop)):
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            if mop_kind[m] > APPEND or (mop_kind[m] == READ and read_length[m] == SCALAR and outcome[t] != FAIL):
                return False
            if key_rank[mop_key[m]] < 0:
                key_rank[mop_key[m]] = ranked_count
                ranked_count += 1
            if mop_kind[m] == READ and (outcome[t] == FAIL or read_length[m] < 0):
                read_length[m] = 0 if outcome[t] == OK else -1
    return True


@njit(cache=True, nogil=True)
def index_appends(txn_first_mop, txn_mop_count, mop_kind, mop_key, mop_value, mop_txn, is_final_append, append_table, latest_append):  # type: ignore[no-untyped-def]
    """Fill `mop_txn`, `is_final_append` and `append_table`. Return the first two appends of the same element to a key, or (-1, -1).

    `latest_append` is scratch space for each key's latest append so far.
    """
    for t in range(len(txn_first_mop)):
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            mop_txn[m] = t
            if mop_kind[m] != APPEND:
                continue
            k = mop_key[m]
            slot = _hash_slot(append_table, k, mop_value[m])
            while append_table[slot] >= 0:
                a = append_table[slot]
                if mop_key[a] == k and mop_value[a] == mop_value[m]:
                    return a, m
                slot = (slot + 1) & (len(append_table) - 1)
            append_table[slot] = m
            # An append is final until its transaction appends to the same key again.
            if latest_append[k] >= 0 and mop_txn[latest_append[k]] == t:
                is_final_append[latest_append[k]] = False
            is_final_append[m] = True
            latest_append[k] = m
    return -1, -1


@njit(cache=True, nogil=True)
def mark_committed(  # type: ignore[no-untyped-def]
    outcome,
    txn_first_mop,
    txn_mop_count,
    mop_kind,
    mop_key,
    mop_value,
    read_start,
    read_length,
    elements,
    mop_txn,
    append_table,
    committed,
    key_count,
):
    """Mark the committed transactions: the ok ones, and those with unknown outcome whose element a committed one read."""
    # Per key: the longest slice of `elements` scanned so far. A read that shares it scans only the rest.
    seen_start, seen_length = np.full(key_count, -1, np.int64), np.zeros(key_count, np.int64)
    queue, has_info_txn = (
        np.empty(len(txn_first_mop), np.int32),
        np.zeros(key_count, np.bool_),
    )  # a queue; the keys that an info transaction touched
    queue_tail = 0
    for t in range(len(txn_first_mop)):
        if outcome[t] == OK:
            committed[t] = True
            queue[queue_tail] = t
            queue_tail += 1
        elif outcome[t] == INFO:
            for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
                has_info_txn[mop_key[m]] = True
    if not has_info_txn.any():
        return
    queue_head = 0
    # Breadth first from the ok transactions. A newly committed writer is queued, because its reads now count too.
    while queue_head < queue_tail:
        t = queue[queue_head]
        queue_head += 1
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            k = mop_key[m]
            if not has_info_txn[k] or mop_kind[m] != READ or read_length[m] <= 0:
                continue
            already_scanned = seen_length[k] if seen_start[k] == read_start[m] else 0
            for j in range(already_scanned, read_length[m]):
                a = _find_append(append_table, mop_key, mop_value, k, elements[read_start[m] + j])
                if a >= 0 and outcome[mop_txn[a]] == INFO and not committed[mop_txn[a]]:
                    committed[mop_txn[a]] = True
                    queue[queue_tail] = mop_txn[a]
                    queue_tail += 1
            if read_length[m] > seen_length[k]:
                seen_start[k], seen_length[k] = read_start[m], read_length[m]


@njit(cache=True, nogil=True)
def find_longest_reads(outcome, txn_first_mop, txn_mop_count, mop_kind, mop_key, read_length, committed, longest_read):  # type: ignore[no-untyped-def]
    """Fill `longest_read` with each key's first longest committed read. Return whether an ok transaction read anything."""
    observed = False
    for t in range(len(txn_first_mop)):
        if not committed[t]:
            continue
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            if mop_kind[m] == READ and read_length[m] >= 0:
                observed = observed or outcome[t] == OK
                if longest_read[mop_key[m]] < 0 or read_length[m] > read_length[longest_read[mop_key[m]]]:
                    longest_read[mop_key[m]] = m
    return observed


@njit(cache=True, nogil=True)
def mark_conflicting_keys(  # type: ignore[no-untyped-def]
    txn_first_mop, txn_mop_count, mop_kind, mop_key, elements_start, read_length, elements, committed, longest_read, is_bad_key
):
    """Mark a key as bad if one of its committed reads is not a prefix of the longest."""
    for t in range(len(txn_first_mop)):
        if not committed[t]:
            continue
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            if mop_kind[m] != READ or read_length[m] <= 0 or is_bad_key[mop_key[m]]:
                continue
            longest_start, read_start = elements_start[longest_read[mop_key[m]]], elements_start[m]
            if longest_start != read_start:  # reads that share their storage agree
                for j in range(read_length[m]):
                    if elements[longest_start + j] != elements[read_start + j]:
                        is_bad_key[mop_key[m]] = True
                        break


@njit(cache=True, nogil=True)
def fill_version_orders(  # type: ignore[no-untyped-def]
    mop_key,
    mop_value,
    read_start,
    read_length,
    elements,
    mop_txn,
    committed,
    append_table,
    longest_read,
    is_bad_key,
    order_offset,
    ordered_appends,
    append_position,
):
    """Fill `ordered_appends` and `append_position` from each key's longest read.

    Mark the key as bad if an element is repeated or has no committed writer. The per-key arrays may be slices that cover only some keys.
    """
    for k in range(len(longest_read)):
        m = longest_read[k]
        if m < 0:
            continue
        for j in range(read_length[m]):
            a = _find_append(append_table, mop_key, mop_value, mop_key[m], elements[read_start[m] + j])
            # The element was never appended, or its writer did not commit, or it already occurred in this read.
            if a < 0 or not committed[mop_txn[a]] or append_position[a] >= 0:
                is_bad_key[k] = True
                break
            append_position[a] = j
            ordered_appends[order_offset[k] + j] = a


@njit(cache=True, nogil=True)
def list_unread(txn_first_mop, txn_mop_count, mop_kind, mop_key, committed, is_bad_key, append_position, unread_offset, unread_appends):  # type: ignore[no-untyped-def]
    """Fill `unread_appends` with each good key's unread committed appends in history order, and set their `append_position`."""
    next_slot = unread_offset[:-1].copy()
    for t in range(len(txn_first_mop)):
        if not committed[t]:
            continue
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            if mop_kind[m] == APPEND and append_position[m] == -1 and not is_bad_key[mop_key[m]]:
                unread_appends[next_slot[mop_key[m]]] = m
                append_position[m] = -2 - next_slot[mop_key[m]]
                next_slot[mop_key[m]] += 1


@njit(cache=True, nogil=True)
def count_unread(txn_first_mop, txn_mop_count, mop_kind, mop_key, committed, is_bad_key, append_position, unread_count):  # type: ignore[no-untyped-def]
    """Fill `unread_count` with the number of unread committed appends of each good key."""
    for t in range(len(txn_first_mop)):
        if committed[t]:
            for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
                if mop_kind[m] == APPEND and append_position[m] == -1 and not is_bad_key[mop_key[m]]:
                    unread_count[mop_key[m]] += 1


@njit(cache=True, nogil=True, _nrt=False)
def _is_internally_consistent(begin, m, mop_kind, mop_key, mop_value, read_start, read_length, elements):  # type: ignore[no-untyped-def]
    """Return whether read m agrees with its transaction's previous read of the key and its appends since then."""
    own_appends, previous_read = 0, -1
    # Walk back to the previous read, matching the transaction's own appends against the end of the list.
    for i in range(m - 1, begin - 1, -1):
        if mop_key[i] == mop_key[m]:
            if mop_kind[i] == READ:
                previous_read = i
                break
            own_appends += 1
            if own_appends > read_length[m] or elements[read_start[m] + read_length[m] - own_appends] != mop_value[i]:
                return False
    if previous_read < 0:
        return True
    # The rest of the list must be exactly what the previous read returned.
    if read_length[previous_read] + own_appends != read_length[m]:
        return False
    if read_start[previous_read] != read_start[m]:
        for j in range(read_length[previous_read]):
            if elements[read_start[previous_read] + j] != elements[read_start[m] + j]:
                return False
    return True


@njit(cache=True, nogil=True)
def mark_suspects(  # type: ignore[no-untyped-def]
    outcome,
    committed,
    txn_first_mop,
    txn_mop_count,
    mop_kind,
    mop_key,
    mop_value,
    read_start,
    read_length,
    elements,
    mop_txn,
    is_final_append,
    is_bad_key,
    order_offset,
    ordered_appends,
    append_position,
    is_suspect,
    intermediate_reads,
):
    """Mark in `is_suspect` the transactions that the plain rules must check for internal, future-read and duplicate-elements.

    Store (writer, reader, key) of each intermediate read of a good key in `intermediate_reads`, and return their number.
    """
    row_count = 0
    for t in range(len(txn_first_mop)):
        begin, end = txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]
        for m in range(begin, end):
            if outcome[t] == FAIL or mop_kind[m] != READ or read_length[m] < 0:
                continue
            # The tests below need a good key and known results for all reads, and are quadratic in the transaction's size.
            if outcome[t] == INFO or is_bad_key[mop_key[m]] or txn_mop_count[t] > MAX_MOPS:
                is_suspect[t] = True
            elif not is_suspect[t]:
                is_suspect[t] = not _is_internally_consistent(begin, m, mop_kind, mop_key, mop_value, read_start, read_length, elements)
                # A future read: the list contains an element that this transaction appends later.
                for i in range(m + 1, end):
                    if mop_kind[i] == APPEND and mop_key[i] == mop_key[m] and 0 <= append_position[i] < read_length[m]:
                        is_suspect[t] = True
            if not committed[t] or is_bad_key[mop_key[m]] or read_length[m] == 0:
                continue
            # The read is intermediate (G1b) if its last element is not its writer's final append to the key.
            a = ordered_appends[order_offset[mop_key[m]] + read_length[m] - 1]
            if is_final_append[a] or mop_txn[a] == t:
                continue
            # Report each version once, even if the transaction read it several times.
            already_recorded = False
            for i in range(begin, m):
                already_recorded = already_recorded or (
                    mop_kind[i] == READ and mop_key[i] == mop_key[m] and read_length[i] == read_length[m]
                )
            if not already_recorded:
                intermediate_reads[row_count, 0], intermediate_reads[row_count, 1], intermediate_reads[row_count, 2] = (
                    mop_txn[a],
                    t,
                    mop_key[m],
                )
                row_count += 1
    return row_count


@njit(cache=True, nogil=True)
def collect_read_then_append(txn_first_mop, txn_mop_count, mop_kind, mop_key, read_length, committed, is_bad_key, is_candidate, rows):  # type: ignore[no-untyped-def]
    """Store (key, length read, transaction) for each committed candidate that first read a good key and then appended to it.

    Return the number of rows. Two rows with the same key and length are a lost update.
    """
    row_count = 0
    for t in range(len(txn_first_mop)):
        if not is_candidate[t] or not committed[t]:
            continue
        begin, end = txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]
        for m in range(begin, end):
            if mop_kind[m] != READ or read_length[m] < 0 or is_bad_key[mop_key[m]]:
                continue
            first_access, appends_later = True, False
            for i in range(begin, m):
                first_access = first_access and mop_key[i] != mop_key[m]
            for i in range(m + 1, end):
                appends_later = appends_later or (mop_kind[i] == APPEND and mop_key[i] == mop_key[m])
            if first_access and appends_later:
                rows[row_count, 0], rows[row_count, 1], rows[row_count, 2] = mop_key[m], read_length[m], t
                row_count += 1
    return row_count


@njit(cache=True, nogil=True, _nrt=False)
def _misses_append(reader, w, visible_key, txn_first_mop, txn_mop_count, mop_kind, mop_key, read_length, append_position):  # type: ignore[no-untyped-def]
    """Return whether the reader missed an element that writer w appended to a key other than `visible_key`."""
    for b in range(txn_first_mop[w], txn_first_mop[w] + txn_mop_count[w]):
        if mop_kind[b] != APPEND or mop_key[b] == visible_key:
            continue
        for m in range(txn_first_mop[reader], txn_first_mop[reader] + txn_mop_count[reader]):
            # A read of length n contains exactly the appends at positions 0 to n - 1.
            if mop_kind[m] == READ and mop_key[m] == mop_key[b] and read_length[m] >= 0 and not 0 <= append_position[b] < read_length[m]:
                return True
    return False


@njit(cache=True, nogil=True)
def collect_fractured_reads(  # type: ignore[no-untyped-def]
    txn_first_mop,
    txn_mop_count,
    mop_kind,
    mop_key,
    read_length,
    mop_txn,
    is_bad_key,
    committed,
    on_cycle,
    order_offset,
    ordered_appends,
    append_position,
    reads_bad_key,
    rows,
):
    """Store (writer, reader) for each fractured read by a reader that is on a cycle and read only good keys.

    Any committed reader of several keys, one of them bad, is marked in `reads_bad_key` instead. Return the number of rows, or -1 if `rows`
    is full.
    """
    row_count = 0
    last_reported_reader = np.full(len(txn_first_mop), -1, np.int64)  # per writer: the last reader reported with it
    for t in range(len(txn_first_mop)):
        if not committed[t]:
            continue
        # Only a transaction that read at least two keys can have seen part of another.
        reads_several_keys, has_bad_key, last_key = False, False, -1
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            if mop_kind[m] == READ and read_length[m] >= 0:
                reads_several_keys = reads_several_keys or (last_key >= 0 and last_key != mop_key[m])
                has_bad_key = has_bad_key or is_bad_key[mop_key[m]]
                last_key = mop_key[m]
        if not reads_several_keys:
            continue
        if has_bad_key:
            reads_bad_key[t] = True
            continue
        if not on_cycle[t]:
            continue
        for m in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            if mop_kind[m] != READ:
                continue
            for j in range(read_length[m]):
                # The reader saw the writer of every element in this list, so it must also see their appends to other keys.
                w = mop_txn[ordered_appends[order_offset[mop_key[m]] + j]]
                if w == t or txn_mop_count[w] < 2 or last_reported_reader[w] == t:
                    continue
                if _misses_append(t, w, mop_key[m], txn_first_mop, txn_mop_count, mop_kind, mop_key, read_length, append_position):
                    last_reported_reader[w] = t
                    if row_count == len(rows):
                        return -1
                    rows[row_count, 0], rows[row_count, 1] = w, t
                    row_count += 1
    return row_count
