"""Build the input of the serial-order search directly from the columns of a large history file.

Creating a million transactions as Python objects takes longer than ordering them. Nothing is repaired here: a malformed history gives None,
and the plain Python rules report the problem.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from splitbrain.checkers.rw_register.serial_order import OrderProblem

if TYPE_CHECKING:
    from splitbrain.harness.history.arrays.txn_columns import TxnColumns


def build_problem_from_columns(columns: TxnColumns) -> OrderProblem | None:
    """Return the same as `build_order_problem` in serial_order.py, but as arrays. This costs about 0.2 us per micro-op."""
    import numpy as np

    from splitbrain.checkers.rw_register.kernels import OK, WRITE, fill_problem, index_writes, resolve_reads
    from splitbrain.harness.history.arrays.columns import NULL
    from splitbrain.harness.history.arrays.txn_columns import NEVER

    txns, keys, writes = len(columns.call), len(columns.key_texts[0]), int(np.count_nonzero(columns.f == WRITE))
    if (columns.f == 1).any():  # an append: these are not registers
        return None
    mops = (columns.outcome, columns.first, columns.size, columns.f, columns.key, columns.value)
    table = np.full(1 << max(4, (2 * writes).bit_length()), -1, np.int64)
    of_key, of_value, of_txn = (np.empty(writes, np.int64) for _ in range(3))
    final = np.empty(writes, np.bool_)
    written = (table, of_key, of_value, of_txn, final)
    last, stamp = np.empty(keys, np.int64), np.full(keys, -1, np.int64)
    # The columns also hold micro-ops that no transaction refers to; those get no number.
    if not index_writes(*mops, NULL, *written, last, stamp):
        return None
    numbered = int((table >= 0).sum())
    of_key, of_value, of_txn, final = of_key[:numbered], of_value[:numbered], of_txn[:numbered], final[:numbered]
    # Find the version that each read saw. The per-key scratch arrays are reused.
    stamp[:] = -1
    committed, read_at = np.zeros(txns, np.bool_), np.empty(txns + 1, np.int64)
    read = np.empty(int(columns.size.sum()), np.int64)
    if not resolve_reads(*mops, columns.length, NULL, table, of_key, of_value, of_txn, final, last, stamp, committed, read_at, read):
        return None
    read = read[: read_at[txns]]
    # A write installs a version only if it is its transaction's last write to the key and that transaction committed.
    kept = final & committed[of_txn]
    versions = numbered + keys
    key, writer, first, latest, chain = (np.empty(versions, np.int64) for _ in range(5))
    reader_at, reader = np.zeros(versions + 1, np.int64), np.empty(len(read), np.int64)
    write_at, write = np.empty(txns + 1, np.int64), np.empty(numbered, np.int64)
    ok = columns.outcome == OK
    ret = np.where(ok, columns.ret, NEVER)
    outputs = (key, writer, reader_at, reader, write_at, write, first, latest, chain)
    count = fill_problem(columns.call, ret, of_key, of_txn, kept, read_at, read, *outputs, NEVER)
    # Group the versions by key, each key's in order of earliest completion.
    ranked = np.flatnonzero(kept)
    ranked = ranked[np.lexsort((first[ranked], of_key[ranked]))]
    rank_at = np.concatenate(([0], np.cumsum(np.bincount(of_key[ranked], minlength=keys))))
    due = np.flatnonzero(ok)
    due = due[np.argsort(ret[due], kind="stable")]
    return OrderProblem(
        columns.call,
        ret,
        due,
        read_at,
        read,
        write_at,
        write[:count],
        reader_at,
        reader,
        key,
        writer,
        chain,
        rank_at,
        ranked,
        first,
        latest,
    )
