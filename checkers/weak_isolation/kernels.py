"""Kernels for array_reads_from.py that find the write that each read saw, by the rules of reads_from.py.

A million transactions have some millions of reads, which take half a minute in plain Python and half a second compiled. Transactions are
numbered session by session, and all are ok or failed. A read is external if its own transaction had not written the key, and internal
otherwise.

    ok, txn_first_mop, txn_mop_count       per transaction: whether it committed, and its range of micro-ops
    is_write, mop_key, mop_value, is_null  per micro-op
    mop_txn                                per micro-op: its transaction
    is_final                               per micro-op: whether it is its transaction's last write to the key
    table                                  a hash table with linear probing from (key, value) to a final write; -1 marks a free slot
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit

INITIAL, AMBIGUOUS, UNEXPLAINED = -1, -2, -3  # in place of a writer: the initial state, several writers, no writer
MAX_INSERTION_SORT = 32  # up to this many keys are sorted by insertion, which allocates nothing


@njit(cache=True, nogil=True, _nrt=False)
def _hash(one, other, mask):  # type: ignore[no-untyped-def]
    mixed = (np.uint64(one) * np.uint64(0x9E3779B97F4A7C15)) ^ (np.uint64(other) * np.uint64(0xC2B2AE3D27D4EB4F))
    return np.int64((mixed ^ (mixed >> np.uint64(31))) & np.uint64(mask))


@njit(cache=True, nogil=True)
def number_keys(key, number):  # type: ignore[no-untyped-def]
    """Fill `dense_key` with dense key numbers in order of first appearance, and return the number of keys."""
    table = np.full(1 << 12, -1, np.int64)
    known = np.empty(1 << 11, np.int64)
    count = 0
    for i in range(len(key)):
        slot = _hash(key[i], 0, len(table) - 1)
        while table[slot] >= 0 and known[table[slot]] != key[i]:
            slot = (slot + 1) & (len(table) - 1)
        if table[slot] < 0:
            table[slot] = count
            known[count] = key[i]
            count += 1
            number[i] = count - 1
            if 2 * count >= len(table):  # half full: double the table and rehash
                known = np.concatenate((known, np.empty(len(known), np.int64)))
                table = np.full(2 * len(table), -1, np.int64)
                for k in range(count):
                    slot = _hash(known[k], 0, len(table) - 1)
                    while table[slot] >= 0:
                        slot = (slot + 1) & (len(table) - 1)
                    table[slot] = k
        else:
            number[i] = table[slot]
    return count


@njit(cache=True, nogil=True)
def classify_mops(ok, start, size, write, key, keys, value, null, of, final, external, wrong):  # type: ignore[no-untyped-def]
    """Fill `mop_txn`, and mark the final writes, the external reads, and the internal reads that returned a wrong value.

    The micro-ops of failed transactions are not marked.
    """
    written_by = np.full(keys, -1, np.int64)  # per key: the last transaction that wrote it; `latest_write` is that micro-op
    last = np.empty(keys, np.int64)
    for t in range(len(ok)):
        for i in range(start[t], start[t] + size[t]):
            of[i] = t
            if not ok[t]:
                continue
            k = key[i]
            if write[i]:
                if written_by[k] == t:
                    final[last[k]] = False
                written_by[k], last[k] = t, i
                final[i] = True
            elif written_by[k] != t:
                external[i] = True
            elif null[i] or value[last[k]] != value[i]:
                wrong[i] = True


@njit(cache=True, nogil=True, _nrt=False)
def _find_slot(table, key, value, i):  # type: ignore[no-untyped-def]
    """Return the slot for micro-op i's key and value, or the free slot where it belongs. Consecutive values share a cache line."""
    mask = len(table) - 1
    slot = (_hash(key[i], value[i] >> 4, mask) + (value[i] & 15)) & mask
    while table[slot] >= 0 and (key[table[slot]] != key[i] or value[table[slot]] != value[i]):
        slot = (slot + 1) & mask
    return slot


@njit(cache=True, nogil=True)
def index_writes(final, key, value, table, twice):  # type: ignore[no-untyped-def]
    """Insert the micro-ops `final_writes` into the table, and mark in `is_rewritten` each entry whose key and value are written again."""
    for i in final:
        slot = _find_slot(table, key, value, i)
        if table[slot] >= 0:
            twice[table[slot]] = True
        else:
            table[slot] = i


@njit(cache=True, nogil=True)
def resolve_writers(reads, key, value, null, of, table, twice, r_writer):  # type: ignore[no-untyped-def]
    """Fill `r_writer` with the transaction that each micro-op in `reads` read from, or with INITIAL, AMBIGUOUS or UNEXPLAINED."""
    for r in range(len(reads)):
        i, writer = reads[r], INITIAL
        if not null[i]:
            found = table[_find_slot(table, key, value, i)]
            writer = UNEXPLAINED if found < 0 else AMBIGUOUS if twice[found] else of[found]
            # An external read cannot have seen its own transaction's later write.
            if writer == of[i]:
                writer = UNEXPLAINED
        r_writer[r] = writer


@njit(cache=True, nogil=True)
def fill_external_reads(start, size, external, r_start, r_op):  # type: ignore[no-untyped-def]
    """Fill `r_op` with each transaction's external reads, starting at r_start[t]. `r_op` needs one spare entry."""
    count = 0
    for t in range(len(start)):
        r_start[t] = count
        for i in range(start[t], start[t] + size[t]):
            # Always store, but advance only for an external read. This avoids a branch, and is why a spare entry is needed.
            r_op[count] = i
            count += external[i]
    r_start[len(start)] = count


@njit(cache=True, nogil=True)
def fill_written_keys(ok, start, size, key, final, w_start, w_key):  # type: ignore[no-untyped-def]
    """Fill `w_key` with the sorted keys that each transaction writes, starting at w_start[t]."""
    count = 0
    for t in range(len(ok)):
        w_start[t] = count
        for i in range(start[t], start[t] + size[t]):
            if final[i]:
                w_key[count] = key[i]
                count += 1
        if count - w_start[t] > MAX_INSERTION_SORT:
            w_key[w_start[t] : count] = np.sort(w_key[w_start[t] : count])
            continue
        for w in range(w_start[t] + 1, count):
            while w > w_start[t] and w_key[w - 1] > w_key[w]:
                w_key[w - 1], w_key[w] = w_key[w], w_key[w - 1]
                w -= 1
    w_start[len(ok)] = count
