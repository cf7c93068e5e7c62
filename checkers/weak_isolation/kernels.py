"""The compiled part of resolved.py: finds the write that each read saw.

Why it exists  a million transactions have some millions of reads: in plain Python half a minute, compiled half a second.
Relies on      numba's cache; the same rules as reading.py. Transactions are numbered session after session; all are ok or failed. A writer
               INITIAL is the initial state.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit

INITIAL, UNCLEAR, UNEXPLAINED = -1, -2, -3
FEW = 32  # keys that are sorted by insertion, which allocates nothing


@njit(cache=True, nogil=True, _nrt=False)
def _mix(one, other, mask):  # type: ignore[no-untyped-def]
    mixed = (np.uint64(one) * np.uint64(0x9E3779B97F4A7C15)) ^ (np.uint64(other) * np.uint64(0xC2B2AE3D27D4EB4F))
    return np.int64((mixed ^ (mixed >> np.uint64(31))) & np.uint64(mask))


@njit(cache=True, nogil=True)
def number_keys(key, number):  # type: ignore[no-untyped-def]
    """Keys by first appearance; how many there are."""
    table = np.full(1 << 12, -1, np.int64)
    known = np.empty(1 << 11, np.int64)
    count = 0
    for i in range(len(key)):
        slot = _mix(key[i], 0, len(table) - 1)
        while table[slot] >= 0 and known[table[slot]] != key[i]:
            slot = (slot + 1) & (len(table) - 1)
        if table[slot] < 0:
            table[slot] = count
            known[count] = key[i]
            count += 1
            number[i] = count - 1
            if 2 * count >= len(table):
                known = np.concatenate((known, np.empty(len(known), np.int64)))
                table = np.full(2 * len(table), -1, np.int64)
                for k in range(count):
                    slot = _mix(known[k], 0, len(table) - 1)
                    while table[slot] >= 0:
                        slot = (slot + 1) & (len(table) - 1)
                    table[slot] = k
        else:
            number[i] = table[slot]
    return count


@njit(cache=True, nogil=True)
def roles(ok, start, size, write, key, keys, value, null, of, final, external, wrong):  # type: ignore[no-untyped-def]
    """Per micro-op: its transaction, whether it is the last write of its key there, an external read, or an internal read of a wrong value.
    Failed transactions have neither reads nor last writes."""
    by = np.full(keys, -1, np.int64)
    last = np.empty(keys, np.int64)
    for t in range(len(ok)):
        for i in range(start[t], start[t] + size[t]):
            of[i] = t
            if not ok[t]:
                continue
            k = key[i]
            if write[i]:
                if by[k] == t:
                    final[last[k]] = False
                by[k], last[k] = t, i
                final[i] = True
            elif by[k] != t:
                external[i] = True
            elif null[i] or value[last[k]] != value[i]:
                wrong[i] = True


@njit(cache=True, nogil=True, _nrt=False)
def _slot(table, key, value, i):  # type: ignore[no-untyped-def]
    """The slot of the write with a micro-op's key and value, or a free one; successive values of a key share a cache line."""
    mask = len(table) - 1
    slot = (_mix(key[i], value[i] >> 4, mask) + (value[i] & 15)) & mask
    while table[slot] >= 0 and (key[table[slot]] != key[i] or value[table[slot]] != value[i]):
        slot = (slot + 1) & mask
    return slot


@njit(cache=True, nogil=True)
def index_writes(final, key, value, table, twice):  # type: ignore[no-untyped-def]
    """Put the last writes (`final`: their micro-ops) into the table by key and value; `twice` marks duplicates."""
    for i in final:
        slot = _slot(table, key, value, i)
        if table[slot] >= 0:
            twice[table[slot]] = True
        else:
            table[slot] = i


@njit(cache=True, nogil=True)
def resolve(reads, key, value, null, of, table, twice, r_writer):  # type: ignore[no-untyped-def]
    """For each external read (`reads`: their micro-ops) the transaction whose write it saw, INITIAL, UNCLEAR or UNEXPLAINED."""
    for r in range(len(reads)):
        i, writer = reads[r], INITIAL
        if not null[i]:
            found = table[_slot(table, key, value, i)]
            writer = UNEXPLAINED if found < 0 else UNCLEAR if twice[found] else of[found]
            if writer == of[i]:
                writer = UNEXPLAINED
        r_writer[r] = writer


@njit(cache=True, nogil=True)
def external_reads(start, size, external, r_start, r_op):  # type: ignore[no-untyped-def]
    """Per transaction its external reads, as places of `r_op`, which has room for one more."""
    count = 0
    for t in range(len(start)):
        r_start[t] = count
        for i in range(start[t], start[t] + size[t]):
            r_op[count] = i
            count += external[i]
    r_start[len(start)] = count


@njit(cache=True, nogil=True)
def last_writes(ok, start, size, key, final, w_start, w_key):  # type: ignore[no-untyped-def]
    """Per transaction the keys that it writes, ascending."""
    count = 0
    for t in range(len(ok)):
        w_start[t] = count
        for i in range(start[t], start[t] + size[t]):
            if final[i]:
                w_key[count] = key[i]
                count += 1
        if count - w_start[t] > FEW:
            w_key[w_start[t] : count] = np.sort(w_key[w_start[t] : count])
            continue
        for w in range(w_start[t] + 1, count):
            while w > w_start[t] and w_key[w - 1] > w_key[w]:
                w_key[w - 1], w_key[w] = w_key[w], w_key[w - 1]
                w -= 1
    w_start[len(ok)] = count
