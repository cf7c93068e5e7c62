"""Find the write that each read saw, and the unexplained reads, for a large history of sessions in arrays.

This is the fast path's version of reads_from.py: the same rules, at half a second for a million transactions (kernels.py). The few "odd"
reads, which do not have exactly one writer, are handled one by one in Python.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from splitbrain.checkers.transactions.txns import READ, WRITE, Mop, Txn
from splitbrain.checkers.weak_isolation.base_order import BaseOrder
from splitbrain.checkers.weak_isolation.levels import MAX_SHOWN
from splitbrain.checkers.weak_isolation.reads_from import (
    ABORTED,
    FUTURE,
    GARBAGE,
    INTERMEDIATE,
    INTERNAL,
    AmbiguousRead,
    Finding,
    ReadsFrom,
)
from splitbrain.harness.compiled.parallel import run_both, run_in_parts
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.history.arrays.session_columns import SessionColumns

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Ints = NDArray[np.int64]


class Reads(NamedTuple):
    """The reads that have exactly one writer, and the written keys, by transaction.

    start            the reads of transaction t are start[t] to start[t + 1] - 1
    op, key, writer  per read: its micro-op, its key and the transaction that it read from
    w_start, w_key   in the same layout: the keys that each transaction writes
    keys             the number of keys
    """

    start: Ints
    op: Ints
    key: Ints
    writer: Ints
    w_start: Ints
    w_key: Ints
    keys: int


class ArrayReadsFrom:
    """The reads-from relation of a history in columns.

    n                       the number of transactions
    key, of                 per micro-op: its dense key number and its transaction
    final, external, wrong  per micro-op: whether it is a last write, an external read, or an internal read of a wrong value
    odd                     the micro-ops of the reads without exactly one writer
    written                 (key, value) of each odd read -> the micro-ops that write it
    reads                   all other external reads
    """

    def __init__(self, columns: SessionColumns) -> None:
        import numpy as np

        from splitbrain.checkers.weak_isolation import kernels

        self.columns = columns
        self.n = len(columns.ok)
        mop_count = len(columns.key)
        self.key = np.empty(mop_count, np.int64)
        key_count = kernels.number_keys(columns.key, self.key)
        self.of = np.empty(mop_count, np.int64)
        self.final, self.external, self.wrong = (np.zeros(mop_count, np.bool_) for _ in range(3))
        txn_arrays = (columns.ok, columns.start, columns.size)
        kernels.classify_mops(
            *txn_arrays, columns.write, self.key, key_count, columns.value, columns.null, self.of, self.final, self.external, self.wrong
        )
        (table, is_rewritten), (start, op, w_start, w_key) = run_both(self._index_writes, self._by_transaction, mop_count)
        writer, lookup_arrays = np.empty(len(op), np.int64), (self.key, columns.value, columns.null, self.of, table, is_rewritten)
        run_in_parts(lambda begin, end: kernels.resolve_writers(op[begin:end], *lookup_arrays, writer[begin:end]), len(op))
        # Take out the reads with no writer or several. Each transaction's offset drops by the number of those before it.
        odd = np.flatnonzero(writer <= kernels.AMBIGUOUS)
        self.odd = op[odd]
        self.written = self._writers_of_odd()
        if len(odd):
            op, writer, start = self._restore_odd_reads(np.delete(op, odd), np.delete(writer, odd), start - np.searchsorted(odd, start))
        self.reads = Reads(start, op, self.key[op], writer, w_start, w_key, max(1, key_count))

    def _index_writes(self) -> tuple[NDArray[np.int32], NDArray[np.bool_]]:
        """Return the hash table of last writes, and a mask of its entries whose key and value are written again."""
        import numpy as np

        from splitbrain.checkers.weak_isolation.kernels import index_writes

        final = np.flatnonzero(self.final)
        table, is_rewritten = np.full(1 << max(4, (2 * len(final)).bit_length()), -1, np.int32), np.zeros(len(self.key), np.bool_)
        index_writes(final, self.key, self.columns.value, table, is_rewritten)
        return table, is_rewritten

    def _by_transaction(self) -> tuple[Ints, Ints, Ints, Ints]:
        """Return offsets and micro-ops of each transaction's external reads, then offsets and keys of its writes."""
        import numpy as np

        from splitbrain.checkers.weak_isolation.kernels import fill_external_reads, fill_written_keys

        columns, start, w_start = self.columns, np.empty(self.n + 1, np.int64), np.empty(self.n + 1, np.int64)
        op, w_key = np.empty(np.count_nonzero(self.external) + 1, np.int64), np.empty(np.count_nonzero(self.final), np.int64)
        fill_external_reads(columns.start, columns.size, self.external, start, op)
        fill_written_keys(columns.ok, columns.start, columns.size, self.key, self.final, w_start, w_key)
        return start, op[:-1], w_start, w_key

    def _writers_of_odd(self) -> dict[tuple[int, int], list[int]]:
        """Map the (key, value) of each odd read to the micro-ops that write it."""
        import numpy as np

        value = self.columns.value
        written: dict[tuple[int, int], list[int]] = {(int(self.key[i]), int(value[i])): [] for i in self.odd.tolist()}
        if written:
            is_wanted_key = np.zeros(int(self.key.max()) + 1, np.bool_)
            is_wanted_key[self.key[self.odd]] = True
            for i in np.flatnonzero(self.columns.write & is_wanted_key[self.key]).tolist():
                pair = (int(self.key[i]), int(value[i]))
                if pair in written:
                    written[pair].append(i)
        return written

    def _restore_odd_reads(self, op: Ints, writer: Ints, start: Ints) -> tuple[Ints, Ints, Ints]:
        """Add back the odd reads that have one writer after all, because the value's other writer is the reader itself."""
        import numpy as np

        restored = [
            (i, writers[0]) for i in self.odd.tolist() for type_, writers in [self._classify_read(i)] if not type_ and len(writers) == 1
        ]
        if not restored:
            return op, writer, start
        op, writer = np.r_[op, [i for i, _ in restored]], np.r_[writer, [t for _, t in restored]]
        # Restore the order by transaction and micro-op, and recompute the offsets.
        order = np.lexsort((op, self.of[op]))
        op, writer = op[order], writer[order]
        return op, writer, np.searchsorted(self.of[op], np.arange(self.n + 1))

    def report_odd_reads(self) -> tuple[list[tuple[Finding, BaseOrder]], Counter[str], tuple[AmbiguousRead, Sequence[Txn]] | None]:
        """Return the findings to show, the count of each type, and the first read with several possible writers."""
        import numpy as np

        wrong = np.flatnonzero(self.wrong)
        reads_by_type: dict[str, list[tuple[int, int | None]]] = {INTERNAL: [(i, None) for i in wrong.tolist()]} if len(wrong) else {}
        ambiguous: tuple[AmbiguousRead, Sequence[Txn]] | None = None
        for i in self.odd.tolist():
            type_, writers = self._classify_read(i)
            if type_:
                reads_by_type.setdefault(type_, []).append((i, writers[0] if writers else None))
            elif len(writers) > 1 and ambiguous is None:
                ambiguous = self._build_ambiguous_read(i, writers)
        counts = Counter({type_: len(group) for type_, group in reads_by_type.items()})
        return (
            [self._build_finding(type_, i, writer) for type_, group in reads_by_type.items() for i, writer in group[:MAX_SHOWN]],
            counts,
            ambiguous,
        )

    def _classify_read(self, i: int) -> tuple[str, list[int]]:
        """Return (the anomaly type of read i, or "" if it has a possible writer; the transactions that wrote its value)."""
        reader = int(self.of[i])
        written = self.written[int(self.key[i]), int(self.columns.value[i])]
        explaining = sorted({int(self.of[w]) for w in written if self.final[w]} - {reader})
        if explaining:
            return "", explaining
        writers = sorted({int(self.of[w]) for w in written})
        committed_writers = [t for t in writers if self.columns.ok[t]]
        if reader in writers:
            return FUTURE, [reader]
        return (INTERMEDIATE, committed_writers) if committed_writers else (ABORTED, writers) if writers else (GARBAGE, [])

    def _build_finding(self, type_: str, i: int, writer: int | None) -> tuple[Finding, BaseOrder]:
        reader = int(self.of[i])
        involved = sorted({reader} | ({writer} if writer is not None else set()))
        txns = [self.txn(number, t) for number, t in enumerate(involved)]
        position = i - int(self.columns.start[reader])
        *earlier_mops, (_, key, _) = txns[involved.index(reader)].mops[: position + 1]
        own_last_write = next((mop.value for mop in reversed(earlier_mops) if mop.kind == WRITE and mop.key == key), None)
        finding = Finding(type_, involved.index(reader), position, None if writer is None else involved.index(writer), own_last_write)
        # The order only carries the transactions to the explanation, so none of their reads is checked again.
        return finding, BaseOrder(ReadsFrom(txns, lambda *_: False), True, False)

    def _build_ambiguous_read(self, i: int, writers: list[int]) -> tuple[AmbiguousRead, Sequence[Txn]]:
        reader = int(self.of[i])
        involved = sorted({reader, *writers})
        txns = [self.txn(number, t) for number, t in enumerate(involved)]
        return AmbiguousRead(involved.index(reader), i - int(self.columns.start[reader]), tuple(involved.index(t) for t in writers)), txns

    def txn(self, number: int, t: int) -> Txn:
        """Build transaction t as an object, renumbered as `number`."""
        columns = self.columns
        mops = tuple(Mop(WRITE if f == "w" else READ, key, value) for f, key, value in columns.mops(t))
        return Txn(number, int(columns.session[t]), 2 * t, 2 * t + 1, 2 * t + 1, OK if columns.ok[t] else FAIL, mops)
