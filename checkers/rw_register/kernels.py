"""Kernels for arrays.py that number the writes and find the write that each read saw.

serial_order.py needs versions as numbers, which takes a hash table of all writes, and numpy has none. The rules are the same as in
`build_order_problem` there: any unexplained read makes the conversion fail.

    txn_first_mop, txn_mop_count       per transaction: its range of micro-ops
    mop_kind, mop_key, mop_value       per micro-op; `null` is the code of the value null
    read_length                        per read: NULL_LENGTH or SCALAR; anything else is not a register read
    write_table                        a hash table with linear probing from (key, value) to a write's number; -1 marks a free slot
    write_key, write_value, write_txn  per write
    is_final                           per write: whether it is its transaction's last write to the key
    is_installed                       per write: whether it is final and its transaction committed
    last_txn_of_key                    per key: the last transaction that touched it, so per-key scratch arrays need no clearing
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit

READ, WRITE = 0, 2  # kinds of micro-ops
OK, FAIL, INFO = 1, 2, 3
NULL_LENGTH, SCALAR = -1, -2  # the `length` of a read that returned null, and of one that returned a value


@njit(cache=True, nogil=True)
def find_slot(table, key, value, of_key, of_value):  # type: ignore[no-untyped-def]
    """Return the slot of `write_table` that holds (key, value), or the free slot where it belongs."""
    mask = len(table) - 1
    hashed = (np.uint64(key) * np.uint64(0x9E3779B97F4A7C15)) ^ (np.uint64(value) * np.uint64(0xC2B2AE3D27D4EB4F))
    at = np.int64((hashed >> np.uint64(20)) & np.uint64(mask))
    while table[at] >= 0 and (of_key[table[at]] != key or of_value[table[at]] != value):
        at = (at + 1) & mask
    return at


@njit(cache=True, nogil=True)
def index_writes(outcome, first, size, f, key, value, null, table, of_key, of_value, of_txn, final, last, stamp):  # type: ignore[no-untyped-def]
    """Number all writes and fill `write_table`. Return False if a value is written twice to a key, or null is written."""
    count = 0
    for txn in range(len(outcome)):
        for at in range(first[txn], first[txn] + size[txn]):
            if f[at] != WRITE:
                continue
            place = find_slot(table, key[at], value[at], of_key, of_value)
            if table[place] >= 0 or value[at] == null:
                return False
            key_number = key[at]
            # The transaction's previous write to this key turns out not to be its final one.
            if stamp[key_number] == txn:
                final[last[key_number]] = False
            stamp[key_number], last[key_number] = txn, count
            table[place] = count
            of_key[count], of_value[count], of_txn[count], final[count] = key_number, value[at], txn, True
            count += 1
    return True


@njit(cache=True, nogil=True)
def resolve_reads(  # type: ignore[no-untyped-def]
    outcome, first, size, f, key, value, length, null, table, of_key, of_value, of_txn, final, state, stamp, committed, read_at, read,
):  # fmt: skip
    """Fill `read` and `read_at` with the versions that ok transactions read from others, and mark their writers as committed.

    Return False if a read has no valid writer or contradicts its own transaction. `current_value` is per-key scratch space for the value
    that the current transaction last saw or wrote.
    """
    writes, count = len(of_txn), 0
    for txn in range(len(outcome)):
        read_at[txn] = count
        if outcome[txn] != OK:
            continue
        committed[txn] = True
        for at in range(first[txn], first[txn] + size[txn]):
            key_number = key[at]
            seen_value = value[at]
            if f[at] != WRITE:
                if length[at] == NULL_LENGTH:
                    seen_value = null
                elif length[at] != SCALAR:
                    return False
                # After the transaction's first access to a key, its reads must repeat what it last saw or wrote.
                if stamp[key_number] == txn:
                    if state[key_number] != seen_value:
                        return False
                    continue
                # A first access reads the key's initial version, or else the final write of another transaction that did not
                # fail.
                version = writes + key_number
                if seen_value != null:
                    version = table[find_slot(table, key_number, seen_value, of_key, of_value)]
                    if version < 0 or not final[version] or of_txn[version] == txn or outcome[of_txn[version]] == FAIL:
                        return False
                    committed[of_txn[version]] = True
                read[count] = version
                count += 1
            stamp[key_number], state[key_number] = txn, seen_value
    read_at[len(outcome)] = count
    for txn in range(len(outcome)):
        # The reads of a committed transaction with unknown outcome would count too, which this path does not support.
        if committed[txn] and outcome[txn] == INFO:
            for at in range(first[txn], first[txn] + size[txn]):
                if f[at] != WRITE and length[at] != NULL_LENGTH:
                    return False
    return True


@njit(cache=True, nogil=True)
def fill_problem(  # type: ignore[no-untyped-def]
    call, ret, of_key, of_txn, kept, read_at, read, key, writer, reader_at, reader, write_at, write, first, last, chain, never
):
    """Fill the remaining arrays of `OrderProblem` in serial_order.py, except `rank`. Return the number of entries in `write`.

    `earliest_ret` and `latest_call` become its fields `first` and `last`.
    """
    writes = len(of_txn)
    for version in range(len(key)):
        key[version] = of_key[version] if version < writes else version - writes
        writer[version], first[version], last[version], chain[version] = -1, never, -1, version
    count = 0
    # Writes are numbered in transaction order, so one cursor finds each transaction's writes. The same pass counts the
    # readers of each version.
    at = 0
    for txn in range(len(call)):
        write_at[txn] = count
        while at < writes and of_txn[at] == txn:
            if kept[at]:
                writer[at], write[count], first[at], last[at] = txn, at, ret[txn], call[txn]
                count += 1
            at += 1
        for place in range(read_at[txn], read_at[txn + 1]):
            reader_at[read[place] + 1] += 1
    write_at[len(call)] = count
    for version in range(len(key)):
        reader_at[version + 1] += reader_at[version]
    # The counts are now offsets. Place the readers, include their times in each version's bounds, and link the chains.
    filled = reader_at[:-1].copy()
    for txn in range(len(call)):
        for place in range(read_at[txn], read_at[txn + 1]):
            version = read[place]
            reader[filled[version]] = txn
            filled[version] += 1
            first[version], last[version] = min(first[version], ret[txn]), max(last[version], call[txn])
            for w in range(write_at[txn], write_at[txn + 1]):
                # A transaction that reads a version and writes the key continues that version's chain.
                if key[write[w]] == key[version]:
                    chain[find_chain_root(chain, write[w])] = find_chain_root(chain, version)
    for version in range(len(key)):
        # Gather the bounds at each chain's representative; the next loop copies them to all members.
        root = find_chain_root(chain, version)
        chain[version] = root
        first[root], last[root] = min(first[root], first[version]), max(last[root], last[version])
    for version in range(len(key)):
        first[version], last[version] = first[chain[version]], last[chain[version]]
    return count


@njit(cache=True, nogil=True)
def find_chain_root(chain, version):  # type: ignore[no-untyped-def]
    """Return the representative of the version's chain (union-find with path compression)."""
    while chain[version] != version:
        chain[version] = chain[chain[version]]
        version = chain[version]
    return version
