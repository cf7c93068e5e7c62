"""The kernels of fast.py: they group the relevant operations by key, and compute the zone of each written value (see zones.py).

All are loops with state, which numpy cannot express. `lines` is the tuple (kind, f, partner, shape, key, value, second) of a table's arrays
(table.py). `kind` is 0 for invoke, 1 for ok, 2 for fail and 3 for info. `roles` has the role of each name in `f`.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.codes import NULL
from splitbrain.harness.history.arrays.shapes import ATOM

NEVER = (1 << 31) - 1  # the return position of an op that never returned, greater than all others
READ, WRITE, CAS, FAILED_CAS = range(4)  # the roles of operations, as in operations.py


@njit(cache=True, nogil=True, _nrt=False)
def select_calls(lines, process, roles, shape_by_role, observes, skip_null, invocations, keys):  # type: ignore[no-untyped-def]
    """List the invocations of the relevant operations and their keys' codes, as `operations_by_key` does. Return their number.

    Return -1 if a value does not have its role's shape, a key is null, or a read answers for another key. `observes` keeps failed cas, and
    `skip_null` drops reads of null.
    """
    kind, f, partner, shape, key, value, _ = lines
    count, is_keyed = 0, shape_by_role[READ] != ATOM
    for i in range(len(kind)):
        if kind[i] != 0 or process[i] < 0:
            continue
        role, done = roles[f[i]], partner[i]
        outcome = kind[done] if done >= 0 else 3
        if shape[i] != shape_by_role[role] or (is_keyed and key[i] == NULL):
            return -1
        if role == READ and outcome == 1 and (shape[done] != shape[i] or key[done] != key[i] or f[done] != f[i]):
            return -1
        # Failed ops and crashed reads neither change nor observe anything.
        if role == READ and (outcome != 1 or (skip_null and value[done] == NULL)):
            continue
        if outcome != 2 or (role == CAS and observes):
            invocations[count], keys[count] = i, key[i] if is_keyed else NULL
            count += 1
    return count


@njit(cache=True, nogil=True, _nrt=False)
def gather(lines, roles, is_keyed, invocations, key_numbers, cursor, ops):  # type: ignore[no-untyped-def]
    """Copy the selected operations to `ops` (see depth_first.py), grouped by key. `cursor` moves from each key's start to its end."""
    kind, f, partner, _, key, value, second = lines
    role, call, ret, a, b = ops
    for number in range(len(invocations)):
        i, row = invocations[number], cursor[key_numbers[number]]
        cursor[key_numbers[number]] = row + 1
        done = partner[i]
        outcome = kind[done] if done >= 0 else 3
        role[row], call[row], ret[row] = FAILED_CAS if outcome == 2 else roles[f[i]], i, NEVER if outcome == 3 else done
        # A read has its value on the completion. Without keys, the table holds a cas [old, new] as if old were a key.
        if roles[f[i]] != CAS:
            a[row] = value[done if roles[f[i]] == READ else i]
        else:
            a[row], b[row] = (value[i], second[i]) if is_keyed else (key[i], value[i])


@njit(cache=True, nogil=True, _nrt=False)
def find_slot(table, key, value, row_key, row_value):  # type: ignore[no-untyped-def]
    """Return the slot of (key, value) in an open-addressing hash table, or the free slot where it belongs.

    `table` holds row numbers of `row_key` and `row_value`, or -1 in a free slot. Its size is a power of two.
    """
    mask = len(table) - 1
    # The low three bits of the value are left out of the hash and added afterwards, so consecutive values get adjacent slots.
    hashed = (np.uint64(key) * np.uint64(0x9E3779B97F4A7C15)) ^ (np.uint64(value >> 3) * np.uint64(0xC2B2AE3D27D4EB4F))
    slot = (np.int64((hashed ^ (hashed >> np.uint64(29))) & np.uint64(mask)) + (value & 7)) & mask  # neighbours share a cache line
    while table[slot] >= 0 and (row_key[table[slot]] != key or row_value[table[slot]] != value):
        slot = (slot + 1) & mask
    return slot


@njit(cache=True, nogil=True)
def compute_zones(  # type: ignore[no-untyped-def]
    call, ret, key, value, null, is_write, write_count, table, key_count, low, high, forward, zone_key, zone_cluster, op_cluster, early_read
):
    """Compute the zones of all values that were observed or acknowledged. Return their number.

    The first six arguments have an entry per op; `null` marks the reads of the initial value. Writes must be unique. Clusters are
    numbered in the order of their writes, followed by one for the initial value of each key. `table` is an empty hash table. The output is:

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
            table[find_slot(table, key[i], value[i], cluster_key, cluster_value)] = c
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
    # A zone lies between the earliest return and the latest call of its cluster. It is forward if that return comes first.
    zone_count = 0
    for c in range(write_count + key_count):
        if min_ret[c] < NEVER:  # otherwise an unobserved write with unknown outcome, which may not have happened
            low[zone_count], high[zone_count] = min(min_ret[c], max_call[c]), max(min_ret[c], max_call[c])
            forward[zone_count], zone_key[zone_count], zone_cluster[zone_count] = min_ret[c] < max_call[c], cluster_key[c], c
            zone_count += 1
    return zone_count
