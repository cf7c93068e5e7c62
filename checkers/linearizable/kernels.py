"""The kernels of fast.py: they group the relevant operations by key, and compute the zone of each written value (see zones.py).

Both are loops with state, which numpy cannot express. They are compiled once (`splitbrain prepare --kernels`), and then load from the cache
in a tenth of a second.

`kind`, `f`, `key`, `value` and `null` are columns with one entry per line of the history. `kind` is 0 for invoke, 1 for ok, 2 for fail and
3 for info. `partner` has the line of each invocation's completion, or -1.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit

NEVER = 1 << 40  # the return position of an op that never returned, greater than all others


@njit(cache=True, nogil=True, _nrt=False)
def count_calls(kind, key, calls):  # type: ignore[no-untyped-def]
    """Count into `calls` the invocations in each group of keys. The low bits of a key select its group."""
    for i in range(len(kind)):
        calls[key[i] & (len(calls) - 1)] += kind[i] == 0


@njit(cache=True, nogil=True, _nrt=False)
def gather(kind, f, write_code, key, value, null, partner, bits, cursor, call, ret, keys, values, nulls, is_write):  # type: ignore[no-untyped-def]
    """Copy the relevant operations of each group into the output arrays, in order of invocation.

    `write_code` is the code of the write function. `cursor` has the start of each group in the output, and is advanced to its end. The
    output is `call`, `ret` (NEVER if unknown), `keys` (shifted right by the `bits` that select the group), `values` and `nulls` (what was
    written or read), and `is_write`.
    """
    for i in range(len(kind)):
        if kind[i] != 0:
            continue
        completion, writing = partner[i], f[i] == write_code
        outcome = kind[completion] if completion >= 0 else 3
        # Failed ops and crashed reads neither change nor observe anything.
        if outcome == 2 or (outcome == 3 and not writing):
            continue
        # A write has its value on the invocation, and a read on the completion.
        value_line, group = i if writing else completion, key[i] & (len(cursor) - 1)
        row = cursor[group]
        call[row], keys[row], values[row], nulls[row], is_write[row] = i, key[i] >> bits, value[value_line], null[value_line], writing
        ret[row] = completion if outcome == 1 else NEVER
        cursor[group] = row + 1


@njit(cache=True, nogil=True, _nrt=False)
def find_slot(table, key, value, row_key, row_value):  # type: ignore[no-untyped-def]
    """Return the slot of (key, value) in an open-addressing hash table, or the free slot where it belongs.

    `table` holds row numbers of `row_key` and `row_value`, or -1 in a free slot. Its size is a power of two.
    """
    mask = len(table) - 1
    # The low three bits of the value are left out of the hash and added afterwards, so consecutive values get adjacent
    # slots.
    hashed = (np.uint64(key) * np.uint64(0x9E3779B97F4A7C15)) ^ (np.uint64(value >> 3) * np.uint64(0xC2B2AE3D27D4EB4F))
    slot = (np.int64((hashed ^ (hashed >> np.uint64(29))) & np.uint64(mask)) + (value & 7)) & mask  # neighbours share a cache line
    while table[slot] >= 0 and (row_key[table[slot]] != key or row_value[table[slot]] != value):
        slot = (slot + 1) & mask
    return slot


@njit(cache=True, nogil=True)
def compute_zones(  # type: ignore[no-untyped-def]
    call, ret, key, value, null, is_write, write_count, table, key_count, low, high, forward, zone_key, zone_cluster, op_cluster, early_read
):
    """Compute the zones of all values that were observed or acknowledged. Return their number, or -1 if a write is null or a duplicate.

    The first six arguments are the output of `gather`. Clusters are numbered in the order of their writes, followed by one cluster
    for the initial value of each key. `table` is an empty hash table. The output is:

        low, high, forward, zone_key  zone -> its bounds, whether it is a forward zone, its key
        zone_cluster                  zone -> its cluster
        op_cluster                    op -> its cluster, or -1 for a read of a value that was never written
        early_read                    cluster -> whether one of its reads returned before its write was invoked
    """
    # For each cluster: the earliest return, the latest call, and the call of its write.
    min_ret, max_call = np.full(write_count + key_count, NEVER, np.int64), np.full(write_count + key_count, -1, np.int64)
    write_call = np.full(write_count + key_count, -1, np.int64)
    cluster_key, cluster_value = np.empty(write_count + key_count, np.int64), np.zeros(write_count + key_count, np.int64)
    for k in range(key_count):  # the initial value's cluster: written before everything
        cluster_key[write_count + k], min_ret[write_count + k] = k, -1
    c = 0
    for i in range(len(call)):
        # First pass: each write opens a cluster, which is entered in the hash table under its key and value.
        if is_write[i]:
            cluster_key[c], cluster_value[c] = key[i], value[i]
            slot = find_slot(table, key[i], value[i], cluster_key, cluster_value)
            if null[i] or table[slot] >= 0:
                return -1
            table[slot] = c
            write_call[c], min_ret[c], max_call[c] = call[i], ret[i], call[i]
            op_cluster[i] = c
            c += 1
    for i in range(len(call)):
        # Second pass: each read joins the cluster of its value. A read of null belongs to the key's initial value.
        if not is_write[i]:
            c = write_count + key[i]
            if not null[i]:
                c = table[find_slot(table, key[i], value[i], cluster_key, cluster_value)]
            op_cluster[i] = c
            # A read of an unwritten value, or one that returned before its write began, is a violation by itself.
            if c < 0 or ret[i] < write_call[c]:
                if c >= 0:
                    early_read[c] = True
                continue
            min_ret[c] = min(min_ret[c], ret[i])
            max_call[c] = max(max_call[c], call[i])
    # A zone lies between the earliest return and the latest call of its cluster. It is forward if that return comes
    # first.
    zone_count = 0
    for c in range(write_count + key_count):
        if min_ret[c] < NEVER:  # otherwise an unobserved write with unknown outcome, which may not have happened
            low[zone_count], high[zone_count] = min(min_ret[c], max_call[c]), max(min_ret[c], max_call[c])
            forward[zone_count], zone_key[zone_count], zone_cluster[zone_count] = min_ret[c] < max_call[c], cluster_key[c], c
            zone_count += 1
    return zone_count
