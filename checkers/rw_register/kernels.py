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
def find_slot(write_table, key, value, write_key, write_value):  # type: ignore[no-untyped-def]
    """Return the slot of `write_table` that holds (key, value), or the free slot where it belongs."""
    mask = len(write_table) - 1
    hashed = (np.uint64(key) * np.uint64(0x9E3779B97F4A7C15)) ^ (np.uint64(value) * np.uint64(0xC2B2AE3D27D4EB4F))
    slot = np.int64((hashed >> np.uint64(20)) & np.uint64(mask))
    while write_table[slot] >= 0 and (write_key[write_table[slot]] != key or write_value[write_table[slot]] != value):
        slot = (slot + 1) & mask
    return slot


@njit(cache=True, nogil=True)
def index_writes(  # type: ignore[no-untyped-def]
    outcome,
    txn_first_mop,
    txn_mop_count,
    mop_kind,
    mop_key,
    mop_value,
    null,
    write_table,
    write_key,
    write_value,
    write_txn,
    is_final,
    latest_write,
    last_txn_of_key,
):
    """Number all writes and fill `write_table`. Return False if a value is written twice to a key, or null is written."""
    write_count = 0
    for txn in range(len(outcome)):
        for m in range(txn_first_mop[txn], txn_first_mop[txn] + txn_mop_count[txn]):
            if mop_kind[m] != WRITE:
                continue
            slot = find_slot(write_table, mop_key[m], mop_value[m], write_key, write_value)
            if write_table[slot] >= 0 or mop_value[m] == null:
                return False
            key_number = mop_key[m]
            # The transaction's previous write to this key turns out not to be its final one.
            if last_txn_of_key[key_number] == txn:
                is_final[latest_write[key_number]] = False
            last_txn_of_key[key_number], latest_write[key_number] = txn, write_count
            write_table[slot] = write_count
            write_key[write_count], write_value[write_count], write_txn[write_count], is_final[write_count] = (
                key_number,
                mop_value[m],
                txn,
                True,
            )
            write_count += 1
    return True


@njit(cache=True, nogil=True)
def resolve_reads(  # type: ignore[no-untyped-def]
    outcome, txn_first_mop, txn_mop_count, mop_kind, mop_key, mop_value, read_length, null, write_table, write_key, write_value,
    write_txn, is_final, current_value, last_txn_of_key, committed, read_at, read,
):  # fmt: skip
    """Fill `read` and `read_at` with the versions that ok transactions read from others, and mark their writers as committed.

    Return False if a read has no valid writer or contradicts its own transaction. `current_value` is per-key scratch space for the value
    that the current transaction last saw or wrote.
    """
    write_count, read_count = len(write_txn), 0
    for txn in range(len(outcome)):
        read_at[txn] = read_count
        if outcome[txn] != OK:
            continue
        committed[txn] = True
        for m in range(txn_first_mop[txn], txn_first_mop[txn] + txn_mop_count[txn]):
            key_number = mop_key[m]
            seen_value = mop_value[m]
            if mop_kind[m] != WRITE:
                if read_length[m] == NULL_LENGTH:
                    seen_value = null
                elif read_length[m] != SCALAR:
                    return False
                # After the transaction's first access to a key, its reads must repeat what it last saw or wrote.
                if last_txn_of_key[key_number] == txn:
                    if current_value[key_number] != seen_value:
                        return False
                    continue
                # A first access reads the key's initial version, or else the final write of another transaction that did not fail.
                version = write_count + key_number
                if seen_value != null:
                    version = write_table[find_slot(write_table, key_number, seen_value, write_key, write_value)]
                    if version < 0 or not is_final[version] or write_txn[version] == txn or outcome[write_txn[version]] == FAIL:
                        return False
                    committed[write_txn[version]] = True
                read[read_count] = version
                read_count += 1
            last_txn_of_key[key_number], current_value[key_number] = txn, seen_value
    read_at[len(outcome)] = read_count
    for txn in range(len(outcome)):
        # The reads of a committed transaction with unknown outcome would count too, which this path does not support.
        if committed[txn] and outcome[txn] == INFO:
            for m in range(txn_first_mop[txn], txn_first_mop[txn] + txn_mop_count[txn]):
                if mop_kind[m] != WRITE and read_length[m] != NULL_LENGTH:
                    return False
    return True


@njit(cache=True, nogil=True)
def fill_problem(  # type: ignore[no-untyped-def]
    call,
    ret,
    write_key,
    write_txn,
    is_installed,
    read_at,
    read,
    key,
    writer,
    reader_at,
    reader,
    write_at,
    write,
    earliest_ret,
    latest_call,
    chain,
    never,
):
    """Fill the remaining arrays of `OrderProblem` in serial_order.py, except `rank`. Return the number of entries in `write`.

    `earliest_ret` and `latest_call` become its fields `first` and `last`.
    """
    write_count = len(write_txn)
    for version in range(len(key)):
        key[version] = write_key[version] if version < write_count else version - write_count
        writer[version], earliest_ret[version], latest_call[version], chain[version] = -1, never, -1, version
    installed_count = 0
    # Writes are numbered in transaction order, so one cursor finds each transaction's writes. The same pass counts the
    # readers of each version.
    next_write = 0
    for txn in range(len(call)):
        write_at[txn] = installed_count
        while next_write < write_count and write_txn[next_write] == txn:
            if is_installed[next_write]:
                writer[next_write], write[installed_count], earliest_ret[next_write], latest_call[next_write] = (
                    txn,
                    next_write,
                    ret[txn],
                    call[txn],
                )
                installed_count += 1
            next_write += 1
        for i in range(read_at[txn], read_at[txn + 1]):
            reader_at[read[i] + 1] += 1
    write_at[len(call)] = installed_count
    for version in range(len(key)):
        reader_at[version + 1] += reader_at[version]
    # The counts are now offsets. Place the readers, include their times in each version's bounds, and link the chains.
    next_slot = reader_at[:-1].copy()
    for txn in range(len(call)):
        for i in range(read_at[txn], read_at[txn + 1]):
            version = read[i]
            reader[next_slot[version]] = txn
            next_slot[version] += 1
            earliest_ret[version], latest_call[version] = min(earliest_ret[version], ret[txn]), max(latest_call[version], call[txn])
            for w in range(write_at[txn], write_at[txn + 1]):
                # A transaction that reads a version and writes the key continues that version's chain.
                if key[write[w]] == key[version]:
                    chain[find_chain_root(chain, write[w])] = find_chain_root(chain, version)
    for version in range(len(key)):
        # Gather the bounds at each chain's representative; the next loop copies them to all members.
        root = find_chain_root(chain, version)
        chain[version] = root
        earliest_ret[root], latest_call[root] = min(earliest_ret[root], earliest_ret[version]), max(latest_call[root], latest_call[version])
    for version in range(len(key)):
        earliest_ret[version], latest_call[version] = earliest_ret[chain[version]], latest_call[chain[version]]
    return installed_count


@njit(cache=True, nogil=True)
def find_chain_root(chain, version):  # type: ignore[no-untyped-def]
    """Return the representative of the version's chain (union-find with path compression)."""
    while chain[version] != version:
        chain[version] = chain[chain[version]]
        version = chain[version]
    return version
