"""Build the input of the serial-order search directly from the columns of a large history file.

Creating a million transactions as Python objects takes longer than ordering them. Nothing is repaired here: a malformed history gives None,
and the plain Python rules report the problem.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from splitbrain.checkers.rw_register.serial_order import OrderProblem

if TYPE_CHECKING:
    from splitbrain.checkers.act_arrays import Ints
    from splitbrain.harness.history.arrays.session_columns import SessionColumns
    from splitbrain.harness.history.arrays.txn_columns import TxnColumns


class RegisterArrays(NamedTuple):
    """Transactions and their micro-ops, with the fields of `TxnColumns`. Keys are numbered from 0."""

    call: Ints
    ret: Ints
    outcome: Ints
    first: Ints
    size: Ints
    f: Ints
    key: Ints
    value: Ints
    length: Ints
    key_count: int

    @classmethod
    def from_columns(cls, columns: TxnColumns) -> RegisterArrays:
        """Return the arrays of a history with real time."""
        txns = (columns.call, columns.ret, columns.outcome, columns.first, columns.size)
        return cls(*txns, columns.f, columns.key, columns.value, columns.length, len(columns.key_texts[0]))

    @classmethod
    def from_sessions(cls, columns: SessionColumns) -> RegisterArrays:
        """Return the arrays of a history of sessions, in which all transactions overlap. Keys and values are renumbered."""
        import numpy as np

        from splitbrain.checkers.rw_register.kernels import FAIL, OK, READ, SCALAR, WRITE
        from splitbrain.harness.history.arrays.columns import NULL

        keys, key = np.unique(columns.key, return_inverse=True)
        value = np.where(columns.null & ~columns.write, NULL, np.unique(columns.value, return_inverse=True)[1])
        outcome, f = np.where(columns.ok, OK, FAIL).astype(np.int8), np.where(columns.write, WRITE, READ).astype(np.int8)
        call, length = np.zeros(len(outcome), np.int64), np.full(len(f), SCALAR, np.int32)
        return cls(call, call + 1, outcome, columns.start, columns.size, f, key.astype(np.int32), value, length, len(keys))

    def select(self, txns: Ints) -> RegisterArrays:
        """Return the arrays of only these transactions."""
        return self._replace(
            call=self.call[txns], ret=self.ret[txns], outcome=self.outcome[txns], first=self.first[txns], size=self.size[txns]
        )

    def list_mops(self, txns: Ints) -> tuple[Ints, Ints]:
        """Return the micro-ops of these transactions, and the transaction of each."""
        import numpy as np

        size = self.size[txns]
        owner = np.repeat(txns, size)
        return np.repeat(self.first[txns] + size - np.cumsum(size), size) + np.arange(len(owner)), owner


def build_problem_from_columns(columns: TxnColumns) -> OrderProblem | None:
    """Return the same as `build_order_problem` in serial_order.py, but as arrays. This costs about 0.2 us per micro-op."""
    return build_problem_from_arrays(RegisterArrays.from_columns(columns))


def build_problem_from_arrays(columns: RegisterArrays) -> OrderProblem | None:
    """Return the input of the search, or None if a read has no possible writer or a value has several."""
    import numpy as np

    from splitbrain.checkers.rw_register.kernels import OK, WRITE, fill_problem, index_writes, resolve_reads
    from splitbrain.harness.history.arrays.columns import NULL
    from splitbrain.harness.history.arrays.txn_columns import NEVER

    txn_count, key_count, write_capacity = len(columns.call), columns.key_count, int(np.count_nonzero(columns.f == WRITE))
    if (columns.f == 1).any():  # an append: these are not registers
        return None
    mop_arrays = (columns.outcome, columns.first, columns.size, columns.f, columns.key, columns.value)
    write_table = np.full(1 << max(4, (2 * write_capacity).bit_length()), -1, np.int64)
    write_key, write_value, write_txn = (np.empty(write_capacity, np.int64) for _ in range(3))
    is_final = np.empty(write_capacity, np.bool_)
    write_arrays = (write_table, write_key, write_value, write_txn, is_final)
    key_scratch, last_txn_of_key = np.empty(key_count, np.int64), np.full(key_count, -1, np.int64)
    # The columns also hold micro-ops that no transaction refers to; those get no number.
    if not index_writes(*mop_arrays, NULL, *write_arrays, key_scratch, last_txn_of_key):
        return None
    write_count = int((write_table >= 0).sum())
    write_key, write_value, write_txn, is_final = (
        write_key[:write_count],
        write_value[:write_count],
        write_txn[:write_count],
        is_final[:write_count],
    )
    # Find the version that each read saw. The per-key scratch arrays are reused.
    last_txn_of_key[:] = -1
    committed, read_at = np.zeros(txn_count, np.bool_), np.empty(txn_count + 1, np.int64)
    read = np.empty(int(columns.size.sum()), np.int64)
    if not resolve_reads(
        *mop_arrays,
        columns.length,
        NULL,
        write_table,
        write_key,
        write_value,
        write_txn,
        is_final,
        key_scratch,
        last_txn_of_key,
        committed,
        read_at,
        read,
    ):
        return None
    read = read[: read_at[txn_count]]
    # A write installs a version only if it is its transaction's last write to the key and that transaction committed.
    is_installed = is_final & committed[write_txn]
    version_count = write_count + key_count
    key, writer, earliest_ret, latest_call, chain = (np.empty(version_count, np.int64) for _ in range(5))
    reader_at, reader = np.zeros(version_count + 1, np.int64), np.empty(len(read), np.int64)
    write_at, write = np.empty(txn_count + 1, np.int64), np.empty(write_count, np.int64)
    ok = columns.outcome == OK
    ret = np.where(ok, columns.ret, NEVER)
    outputs = (key, writer, reader_at, reader, write_at, write, earliest_ret, latest_call, chain)
    installed_count = fill_problem(columns.call, ret, write_key, write_txn, is_installed, read_at, read, *outputs, NEVER)
    # Group the versions by key, each key's in order of earliest completion.
    versions_by_key = np.flatnonzero(is_installed)
    versions_by_key = versions_by_key[np.lexsort((earliest_ret[versions_by_key], write_key[versions_by_key]))]
    rank_at = np.concatenate(([0], np.cumsum(np.bincount(write_key[versions_by_key], minlength=key_count))))
    due = np.flatnonzero(ok)
    due = due[np.argsort(ret[due], kind="stable")]
    return OrderProblem(
        columns.call, ret, due, read_at, read, write_at, write[:installed_count], reader_at, reader, key, writer, chain, rank_at,
        versions_by_key, earliest_ret, latest_call,
    )  # fmt: skip
