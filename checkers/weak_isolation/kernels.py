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
def number_keys(mop_key, dense_key):  # type: ignore[no-untyped-def]
    """Fill `dense_key` with dense key numbers in order of first appearance, and return the number of keys."""
    table = np.full(1 << 12, -1, np.int64)
    distinct_keys = np.empty(1 << 11, np.int64)
    count = 0
    for i in range(len(mop_key)):
        slot = _hash(mop_key[i], 0, len(table) - 1)
        while table[slot] >= 0 and distinct_keys[table[slot]] != mop_key[i]:
            slot = (slot + 1) & (len(table) - 1)
        if table[slot] < 0:
            table[slot] = count
            distinct_keys[count] = mop_key[i]
            count += 1
            dense_key[i] = count - 1
            if 2 * count >= len(table):  # half full: double the table and rehash
                distinct_keys = np.concatenate((distinct_keys, np.empty(len(distinct_keys), np.int64)))
                table = np.full(2 * len(table), -1, np.int64)
                for k in range(count):
                    slot = _hash(distinct_keys[k], 0, len(table) - 1)
                    while table[slot] >= 0:
                        slot = (slot + 1) & (len(table) - 1)
                    table[slot] = k
        else:
            dense_key[i] = table[slot]
    return count


@njit(cache=True, nogil=True)
def classify_mops(  # type: ignore[no-untyped-def]
    ok, txn_first_mop, txn_mop_count, is_write, mop_key, key_count, mop_value, is_null, mop_txn, is_final, is_external, is_wrong
):
    """Fill `mop_txn`, and mark the final writes, the external reads, and the internal reads that returned a wrong value.

    The micro-ops of failed transactions are not marked.
    """
    written_by = np.full(key_count, -1, np.int64)  # per key: the last transaction that wrote it; `latest_write` is that micro-op
    latest_write = np.empty(key_count, np.int64)
    for t in range(len(ok)):
        for i in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            mop_txn[i] = t
            if not ok[t]:
                continue
            k = mop_key[i]
            if is_write[i]:
                if written_by[k] == t:
                    is_final[latest_write[k]] = False
                written_by[k], latest_write[k] = t, i
                is_final[i] = True
            elif written_by[k] != t:
                is_external[i] = True
            elif is_null[i] or mop_value[latest_write[k]] != mop_value[i]:
                is_wrong[i] = True


@njit(cache=True, nogil=True, _nrt=False)
def _find_slot(table, mop_key, mop_value, i):  # type: ignore[no-untyped-def]
    """Return the slot for micro-op i's key and value, or the free slot where it belongs. Consecutive values share a cache line."""
    mask = len(table) - 1
    slot = (_hash(mop_key[i], mop_value[i] >> 4, mask) + (mop_value[i] & 15)) & mask
    while table[slot] >= 0 and (mop_key[table[slot]] != mop_key[i] or mop_value[table[slot]] != mop_value[i]):
        slot = (slot + 1) & mask
    return slot


@njit(cache=True, nogil=True)
def index_writes(final_writes, mop_key, mop_value, table, is_rewritten):  # type: ignore[no-untyped-def]
    """Insert the micro-ops `final_writes` into the table, and mark in `is_rewritten` each entry whose key and value are written again."""
    for i in final_writes:
        slot = _find_slot(table, mop_key, mop_value, i)
        if table[slot] >= 0:
            is_rewritten[table[slot]] = True
        else:
            table[slot] = i


@njit(cache=True, nogil=True)
def resolve_writers(reads, mop_key, mop_value, is_null, mop_txn, table, is_rewritten, r_writer):  # type: ignore[no-untyped-def]
    """Fill `r_writer` with the transaction that each micro-op in `reads` read from, or with INITIAL, AMBIGUOUS or UNEXPLAINED."""
    for r in range(len(reads)):
        i, writer = reads[r], INITIAL
        if not is_null[i]:
            write_mop = table[_find_slot(table, mop_key, mop_value, i)]
            writer = UNEXPLAINED if write_mop < 0 else AMBIGUOUS if is_rewritten[write_mop] else mop_txn[write_mop]
            # An external read cannot have seen its own transaction's later write.
            if writer == mop_txn[i]:
                writer = UNEXPLAINED
        r_writer[r] = writer


@njit(cache=True, nogil=True)
def fill_external_reads(txn_first_mop, txn_mop_count, is_external, r_start, r_op):  # type: ignore[no-untyped-def]
    """Fill `r_op` with each transaction's external reads, starting at r_start[t]. `r_op` needs one spare entry."""
    count = 0
    for t in range(len(txn_first_mop)):
        r_start[t] = count
        for i in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            # Always store, but advance only for an external read. This avoids a branch, and is why a spare entry is needed.
            r_op[count] = i
            count += is_external[i]
    r_start[len(txn_first_mop)] = count


@njit(cache=True, nogil=True)
def fill_written_keys(ok, txn_first_mop, txn_mop_count, mop_key, is_final, w_start, w_key):  # type: ignore[no-untyped-def]
    """Fill `w_key` with the sorted keys that each transaction writes, starting at w_start[t]."""
    count = 0
    for t in range(len(ok)):
        w_start[t] = count
        for i in range(txn_first_mop[t], txn_first_mop[t] + txn_mop_count[t]):
            if is_final[i]:
                w_key[count] = mop_key[i]
                count += 1
        if count - w_start[t] > MAX_INSERTION_SORT:
            w_key[w_start[t] : count] = np.sort(w_key[w_start[t] : count])
            continue
        for w in range(w_start[t] + 1, count):
            while w > w_start[t] and w_key[w - 1] > w_key[w]:
                w_key[w - 1], w_key[w] = w_key[w], w_key[w - 1]
                w -= 1
    w_start[len(ok)] = count
