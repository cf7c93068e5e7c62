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
def _hash_slot(table, key, value):  # type: ignore[no-untyped-def]
    """Return the first hash slot for an append. Consecutive elements of a key get adjacent slots."""
    # Hash the key with all but the low 5 bits of the element, and add those bits afterwards. Runs of 32 elements then
    # stay together in memory.
    block = (np.uint64(key) * np.uint64(0x9E3779B97F4A7C15)) ^ (np.uint64(value >> 5) * np.uint64(0xC2B2AE3D27D4EB4F))
    block = (block ^ (block >> np.uint64(29))) * np.uint64(0xBF58476D1CE4E5B9)
    return np.int64(((block >> np.uint64(20)) + np.uint64(value & 31)) & np.uint64(len(table) - 1))


@njit(cache=True, nogil=True, _nrt=False)
def _find_append(table, keys, values, key, value):  # type: ignore[no-untyped-def]
    """Return the micro-op that appended the element to the key, or -1."""
    slot = _hash_slot(table, key, value)
    while table[slot] >= 0:
        a = table[slot]
        if keys[a] == key and values[a] == value:
            return a
        slot = (slot + 1) & (len(table) - 1)
    return -1


@njit(cache=True, nogil=True)
def normalize_reads(outcome, first, size, f, key, length, rank):  # type: ignore[no-untyped-def]
    """Normalise read lengths by outcome, and rank the keys by first use. Return False if a micro-op is not a list operation.

    In an ok transaction null is the empty list. The reads of a failed transaction have no result.
    """
    ranked = 0
    for t in range(len(first)):
        for m in range(first[t], first[t] + size[t]):
            if f[m] > APPEND or (f[m] == READ and length[m] == SCALAR and outcome[t] != FAIL):
                return False
            if rank[key[m]] < 0:
                rank[key[m]] = ranked
                ranked += 1
            if f[m] == READ and (outcome[t] == FAIL or length[m] < 0):
                length[m] = 0 if outcome[t] == OK else -1
    return True


@njit(cache=True, nogil=True)
def index_appends(first, size, f, key, value, owner, final, table, last):  # type: ignore[no-untyped-def]
    """Fill `mop_txn`, `is_final_append` and `append_table`. Return the first two appends of the same element to a key, or (-1, -1).

    `latest_append` is scratch space for each key's latest append so far.
    """
    for t in range(len(first)):
        for m in range(first[t], first[t] + size[t]):
            owner[m] = t
            if f[m] != APPEND:
                continue
            k = key[m]
            slot = _hash_slot(table, k, value[m])
            while table[slot] >= 0:
                a = table[slot]
                if key[a] == k and value[a] == value[m]:
                    return a, m
                slot = (slot + 1) & (len(table) - 1)
            table[slot] = m
            # An append is final until its transaction appends to the same key again.
            if last[k] >= 0 and owner[last[k]] == t:
                final[last[k]] = False
            final[m] = True
            last[k] = m
    return -1, -1


@njit(cache=True, nogil=True)
def mark_committed(outcome, first, size, f, key, value, start, length, elements, owner, table, committed, keys):  # type: ignore[no-untyped-def]
    """Mark the committed transactions: the ok ones, and those with unknown outcome whose element a committed one read."""
    # Per key: the longest slice of `elements` scanned so far. A read that shares it scans only the rest.
    seen_start, seen_length = np.full(keys, -1, np.int64), np.zeros(keys, np.int64)
    waiting, has_info_txn = np.empty(len(first), np.int32), np.zeros(keys, np.bool_)  # a queue; the keys that an info transaction touched
    count = 0
    for t in range(len(first)):
        if outcome[t] == OK:
            committed[t] = True
            waiting[count] = t
            count += 1
        elif outcome[t] == INFO:
            for m in range(first[t], first[t] + size[t]):
                has_info_txn[key[m]] = True
    if not has_info_txn.any():
        return
    at = 0
    # Breadth first from the ok transactions. A newly committed writer is queued, because its reads now count too.
    while at < count:
        t = waiting[at]
        at += 1
        for m in range(first[t], first[t] + size[t]):
            k = key[m]
            if not has_info_txn[k] or f[m] != READ or length[m] <= 0:
                continue
            begin = seen_length[k] if seen_start[k] == start[m] else 0
            for j in range(begin, length[m]):
                a = _find_append(table, key, value, k, elements[start[m] + j])
                if a >= 0 and outcome[owner[a]] == INFO and not committed[owner[a]]:
                    committed[owner[a]] = True
                    waiting[count] = owner[a]
                    count += 1
            if length[m] > seen_length[k]:
                seen_start[k], seen_length[k] = start[m], length[m]


@njit(cache=True, nogil=True)
def find_longest_reads(outcome, first, size, f, key, length, committed, best):  # type: ignore[no-untyped-def]
    """Fill `longest_read` with each key's first longest committed read. Return whether an ok transaction read anything."""
    observed = False
    for t in range(len(first)):
        if not committed[t]:
            continue
        for m in range(first[t], first[t] + size[t]):
            if f[m] == READ and length[m] >= 0:
                observed = observed or outcome[t] == OK
                if best[key[m]] < 0 or length[m] > length[best[key[m]]]:
                    best[key[m]] = m
    return observed


@njit(cache=True, nogil=True)
def mark_conflicting_keys(first, size, f, key, start, length, elements, committed, best, bad):  # type: ignore[no-untyped-def]
    """Mark a key as bad if one of its committed reads is not a prefix of the longest."""
    for t in range(len(first)):
        if not committed[t]:
            continue
        for m in range(first[t], first[t] + size[t]):
            if f[m] != READ or length[m] <= 0 or bad[key[m]]:
                continue
            longest_start, read_start = start[best[key[m]]], start[m]
            if longest_start != read_start:  # reads that share their storage agree
                for j in range(length[m]):
                    if elements[longest_start + j] != elements[read_start + j]:
                        bad[key[m]] = True
                        break


@njit(cache=True, nogil=True)
def fill_version_orders(key, value, start, length, elements, owner, committed, table, best, bad, offset, placed, place):  # type: ignore[no-untyped-def]
    """Fill `ordered_appends` and `append_position` from each key's longest read.

    Mark the key as bad if an element is repeated or has no committed writer. The per-key arrays may be slices that cover only some keys.
    """
    for k in range(len(best)):
        m = best[k]
        if m < 0:
            continue
        for j in range(length[m]):
            a = _find_append(table, key, value, key[m], elements[start[m] + j])
            # The element was never appended, or its writer did not commit, or it already occurred in this read.
            if a < 0 or not committed[owner[a]] or place[a] >= 0:
                bad[k] = True
                break
            place[a] = j
            placed[offset[k] + j] = a


@njit(cache=True, nogil=True)
def list_unread(first, size, f, key, committed, bad, place, begin, listed):  # type: ignore[no-untyped-def]
    """Fill `unread_appends` with each good key's unread committed appends in history order, and set their `append_position`."""
    at = begin[:-1].copy()
    for t in range(len(first)):
        if not committed[t]:
            continue
        for m in range(first[t], first[t] + size[t]):
            if f[m] == APPEND and place[m] == -1 and not bad[key[m]]:
                listed[at[key[m]]] = m
                place[m] = -2 - at[key[m]]
                at[key[m]] += 1


@njit(cache=True, nogil=True)
def count_unread(first, size, f, key, committed, bad, place, count):  # type: ignore[no-untyped-def]
    """Fill `unread_count` with the number of unread committed appends of each good key."""
    for t in range(len(first)):
        if committed[t]:
            for m in range(first[t], first[t] + size[t]):
                if f[m] == APPEND and place[m] == -1 and not bad[key[m]]:
                    count[key[m]] += 1


@njit(cache=True, nogil=True, _nrt=False)
def _is_internally_consistent(begin, m, f, key, value, start, length, elements):  # type: ignore[no-untyped-def]
    """Return whether read m agrees with its transaction's previous read of the key and its appends since then."""
    own, before = 0, -1
    # Walk back to the previous read, matching the transaction's own appends against the end of the list.
    for i in range(m - 1, begin - 1, -1):
        if key[i] == key[m]:
            if f[i] == READ:
                before = i
                break
            own += 1
            if own > length[m] or elements[start[m] + length[m] - own] != value[i]:
                return False
    if before < 0:
        return True
    # The rest of the list must be exactly what the previous read returned.
    if length[before] + own != length[m]:
        return False
    if start[before] != start[m]:
        for j in range(length[before]):
            if elements[start[before] + j] != elements[start[m] + j]:
                return False
    return True


@njit(cache=True, nogil=True)
def mark_suspects(  # type: ignore[no-untyped-def]
    outcome, committed, first, size, f, key, value, start, length, elements, owner, final, bad, offset, placed, place, odd, half
):
    """Mark in `is_suspect` the transactions that the plain rules must check for internal, future-read and duplicate-elements.

    Store (writer, reader, key) of each intermediate read of a good key in `intermediate_reads`, and return their number.
    """
    recorded = 0
    for t in range(len(first)):
        begin, end = first[t], first[t] + size[t]
        for m in range(begin, end):
            if outcome[t] == FAIL or f[m] != READ or length[m] < 0:
                continue
            # The tests below need a good key and known results for all reads, and are quadratic in the transaction's size.
            if outcome[t] == INFO or bad[key[m]] or size[t] > MAX_MOPS:
                odd[t] = True
            elif not odd[t]:
                odd[t] = not _is_internally_consistent(begin, m, f, key, value, start, length, elements)
                # A future read: the list contains an element that this transaction appends later.
                for i in range(m + 1, end):
                    if f[i] == APPEND and key[i] == key[m] and 0 <= place[i] < length[m]:
                        odd[t] = True
            if not committed[t] or bad[key[m]] or length[m] == 0:
                continue
            # The read is intermediate (G1b) if its last element is not its writer's final append to the key.
            a = placed[offset[key[m]] + length[m] - 1]
            if final[a] or owner[a] == t:
                continue
            # Report each version once, even if the transaction read it several times.
            already_recorded = False
            for i in range(begin, m):
                already_recorded = already_recorded or (f[i] == READ and key[i] == key[m] and length[i] == length[m])
            if not already_recorded:
                half[recorded, 0], half[recorded, 1], half[recorded, 2] = owner[a], t, key[m]
                recorded += 1
    return recorded


@njit(cache=True, nogil=True)
def collect_read_then_append(first, size, f, key, length, committed, bad, cyclic, found):  # type: ignore[no-untyped-def]
    """Store (key, length read, transaction) for each committed candidate that first read a good key and then appended to it.

    Return the number of rows. Two rows with the same key and length are a lost update.
    """
    recorded = 0
    for t in range(len(first)):
        if not cyclic[t] or not committed[t]:
            continue
        begin, end = first[t], first[t] + size[t]
        for m in range(begin, end):
            if f[m] != READ or length[m] < 0 or bad[key[m]]:
                continue
            first_access, updates = True, False
            for i in range(begin, m):
                first_access = first_access and key[i] != key[m]
            for i in range(m + 1, end):
                updates = updates or (f[i] == APPEND and key[i] == key[m])
            if first_access and updates:
                found[recorded, 0], found[recorded, 1], found[recorded, 2] = key[m], length[m], t
                recorded += 1
    return recorded


@njit(cache=True, nogil=True, _nrt=False)
def _misses_append(reader, w, visible_key, first, size, f, key, length, place):  # type: ignore[no-untyped-def]
    """Return whether the reader missed an element that writer w appended to a key other than `visible_key`."""
    for b in range(first[w], first[w] + size[w]):
        if f[b] != APPEND or key[b] == visible_key:
            continue
        for m in range(first[reader], first[reader] + size[reader]):
            # A read of length n contains exactly the appends at positions 0 to n - 1.
            if f[m] == READ and key[m] == key[b] and length[m] >= 0 and not 0 <= place[b] < length[m]:
                return True
    return False


@njit(cache=True, nogil=True)
def collect_fractured_reads(first, size, f, key, length, owner, bad, committed, cyclic, offset, placed, place, mixed, found):  # type: ignore[no-untyped-def]
    """Store (writer, reader) for each fractured read by a reader that is on a cycle and read only good keys.

    Any committed reader of several keys, one of them bad, is marked in `reads_bad_key` instead. Return the number of rows, or -1 if `rows`
    is full.
    """
    recorded = 0
    examined = np.full(len(first), -1, np.int64)  # per writer: the last reader reported with it
    for t in range(len(first)):
        if not committed[t]:
            continue
        # Only a transaction that read at least two keys can have seen part of another.
        several, has_bad_key, last_key = False, False, -1
        for m in range(first[t], first[t] + size[t]):
            if f[m] == READ and length[m] >= 0:
                several = several or (last_key >= 0 and last_key != key[m])
                has_bad_key = has_bad_key or bad[key[m]]
                last_key = key[m]
        if not several:
            continue
        if has_bad_key:
            mixed[t] = True
            continue
        if not cyclic[t]:
            continue
        for m in range(first[t], first[t] + size[t]):
            if f[m] != READ:
                continue
            for j in range(length[m]):
                # The reader saw the writer of every element in this list, so it must also see their appends to other keys.
                w = owner[placed[offset[key[m]] + j]]
                if w == t or size[w] < 2 or examined[w] == t:
                    continue
                if _misses_append(t, w, key[m], first, size, f, key, length, place):
                    examined[w] = t
                    if recorded == len(found):
                        return -1
                    found[recorded, 0], found[recorded, 1] = w, t
                    recorded += 1
    return recorded
