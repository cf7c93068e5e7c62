"""Reads a large history of sessions (Plume's or AWDIT's text, Cobra's logs, dbcop's files) straight into arrays.

A session is one client's sequence of transactions, and a micro-op is one read or write. Creating a million transactions as Python objects
takes a minute; as arrays they take a second. A kernel (session_kernels.py) parses one array entry per micro-op. These are then grouped into
transactions, each a contiguous range of micro-ops, ordered by session:

    w(1,5,0,0)      micro-ops      write [T, F, F]   key [1, 2, 1]   value [5, 0, 5]   null [F, T, F]
    r(2,0,0,0)      transactions   session [0, 1]    start [0, 2]    size [2, 1]
    r(1,5,1,7)

Invariant: the result equals the history that the format's general (pure-Python) reader gives. A file with an unusual line, that is, one
outside the kernel's grammar, gets no columns and goes to that reader.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from itertools import accumulate
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.harness.compiled.parallel import run_in_threads
from splitbrain.harness.compiled.policy import use_kernels
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.history.arrays.columns import TYPES, LazyOps
from splitbrain.harness.history.arrays.pieces import count_lines_per_piece, split_into_pieces
from splitbrain.harness.history.history import History
from splitbrain.harness.history.sessions import ABORTED_ERROR, FAILED_WRITES_ERROR, WITHOUT_SUCCESS_ERROR, make_session_header

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from splitbrain.harness.history.arrays.outline import Outline

    Ints = NDArray[np.int64]
    Flags = NDArray[np.bool_]


class SessionColumns(NamedTuple):
    """Transactions as arrays, ordered by session. Transaction i has the ops 2i (invocation) and 2i + 1 (completion).

    session, ok        per transaction: the number of its session, and whether it committed
    start, size        per transaction: the range of its micro-ops
    write, key, value  per micro-op
    null               per micro-op: it read the initial state, so `value` is ignored
    unsigned           keys and values are to be read as uint64
    errors             transaction -> why it failed, unless that is ABORTED_ERROR
    """

    session: Ints
    ok: Flags
    start: Ints
    size: Ints
    write: Flags
    key: Ints
    value: Ints
    null: Flags
    unsigned: bool = False
    errors: Mapping[int, str] = {}

    @property
    def kind(self) -> NDArray[np.int8]:
        """The type of each op, as an index into TYPES."""
        import numpy as np

        kinds = np.zeros(2 * len(self.ok), np.int8)
        kinds[1::2] = np.where(self.ok, TYPES.index(OK), TYPES.index(FAIL))
        return kinds

    @property
    def outline(self) -> Outline:
        """The ops without their values."""
        import numpy as np

        from splitbrain.harness.history.arrays.outline import Outline

        kind, count = self.kind, 2 * len(self.ok)
        time, f, node = np.zeros(count, np.int64), np.zeros(count, np.int32), np.ones(count, np.int32)
        return Outline(kind, self.session.repeat(2).astype(np.int64), time, f, node, kind == TYPES.index(FAIL), ["txn", ""])

    def ops(self, positions: Ints) -> list[Op]:
        """Build the ops at these positions."""
        return [self.op(number) for number in positions.tolist()]

    def op(self, position: int) -> Op:
        """Build the op at this position."""
        txn, is_completion = divmod(position, 2)
        ok = bool(self.ok[txn])
        mops: list[list[Any]] = [[f, key, value if f == "w" or (is_completion and ok) else None] for f, key, value in self.mops(txn)]
        type_ = (OK if ok else FAIL) if is_completion else INVOKE
        error = self.errors.get(txn, ABORTED_ERROR) if is_completion and not ok else None
        return Op(position, 0, int(self.session[txn]), type_, "txn", mops, error)

    def find_writers(self, pairs: Iterable[tuple[Any, ...]]) -> list[Op]:
        """Return the invocations of all transactions that write one of these (key, value) pairs, and perhaps some more."""
        import numpy as np

        non_null_pairs = [pair for pair in pairs if None not in pair]
        # Convert to the int64 bit patterns of the columns. Keys and values are matched separately, which can give extra transactions.
        keys, values = (np.array([pair[field] % (1 << 64) for pair in non_null_pairs], np.uint64).view(np.int64) for field in (0, 1))
        mop_indexes = np.flatnonzero(np.isin(self.key, keys))
        mop_indexes = mop_indexes[self.write[mop_indexes] & np.isin(self.value[mop_indexes], values)]
        # A micro-op belongs to the last non-empty transaction that starts at or before it.
        by_start = np.flatnonzero(self.size)
        by_start = by_start[np.argsort(self.start[by_start], kind="stable")]
        return self.ops(2 * np.unique(by_start[np.searchsorted(self.start[by_start], mop_indexes, side="right") - 1]))

    def match_value(self, value: Any) -> Flags:
        """Return the mask of the micro-ops that read or write this value. None stands for the initial state."""
        if value is None:
            return self.null
        minimum = 0 if self.unsigned else -(1 << 63)
        if type(value) is not int or not minimum <= value < minimum + (1 << 64):
            return self.null & False
        matches: Flags = ~self.null & ((self.value.view("uint64") if self.unsigned else self.value) == value)
        return matches

    def with_initial_value(self, initial: Any) -> SessionColumns | None:
        """Return a copy in which reads of `initial` are reads of the initial state, or None if that value is written."""
        is_initial = self.match_value(initial)
        return None if (is_initial & self.write).any() else self._replace(null=self.null | is_initial)

    def mops(self, txn: int) -> list[tuple[str, int, int | None]]:
        """Return a transaction's micro-ops as ("w" or "r", key, value). A read of the initial state has the value None."""
        begin = int(self.start[txn])
        mop_range = slice(begin, begin + int(self.size[txn]))
        keys, values = self.key[mop_range], self.value[mop_range]
        if self.unsigned:
            keys, values = keys.view("uint64"), values.view("uint64")
        columns = (self.write[mop_range].tolist(), keys.tolist(), values.tolist(), self.null[mop_range].tolist())
        return [("w" if write else "r", key, None if null else value) for write, key, value, null in zip(*columns, strict=True)]


def get_session_columns(history: History) -> SessionColumns | None:
    """Return the history's session columns, or None if it has none."""
    columns = history.ops.columns if isinstance(history.ops, LazyOps) else None
    return columns if isinstance(columns, SessionColumns) else None


def read_plume(data: bytes, read_general: Callable[[], History]) -> History | None:
    """Return the history, or None if a line is unusual. This takes about 6 ns per byte.

    `read_general` runs the general reader. It is called only if all ops are later needed as objects.
    """
    return _read_text("plume", data, read_general)


def read_awdit(data: bytes, read_general: Callable[[], History]) -> History | None:
    """Return the history, or None if a line is unusual. `read_general` is as in `read_plume`."""
    return _read_text("awdit", data, read_general)


def read_cobra(logs: list[tuple[int, bytes]], read_general: Callable[[], History]) -> History | None:
    """Return the history of these (session, log) pairs, or None if a record is unusual. `read_general` is as in `read_plume`."""
    if not use_kernels():
        return None
    import numpy as np

    from splitbrain.harness.history.arrays import session_kernels as kernels

    capacity = sum(len(data) for _, data in logs) // kernels.MIN_RECORD_BYTES + 1
    write, null = np.empty(capacity, np.bool_), np.empty(capacity, np.bool_)
    key, value, writer_txn = (np.empty(capacity, np.int64) for _ in range(3))
    start, size = np.empty(capacity, np.int64), np.empty(capacity, np.int64)
    sessions: list[int] = []
    counts = np.zeros(2, np.int64)  # micro-ops, transactions
    for session, data in logs:
        txns_before = int(counts[1])
        if not kernels.parse_cobra(np.frombuffer(data, np.uint8), counts, write, null, key, value, writer_txn, start, size):
            return None
        sessions += [session] * (int(counts[1]) - txns_before)
    mop_count, txn_count = counts.tolist()
    if not txn_count or not _reads_name_their_writers(write[:mop_count], null[:mop_count], value[:mop_count], writer_txn[:mop_count]):
        return None
    columns = (write[:mop_count], key[:mop_count], value[:mop_count], null[:mop_count])
    session_arrays = SessionColumns(
        np.array(sessions), np.ones(txn_count, np.bool_), start[:txn_count], size[:txn_count], *columns, unsigned=True
    )
    return History(LazyOps(session_arrays, lambda: read_general().ops), make_session_header(False))


def read_dbcop(data: bytes, begin: int, read_general: Callable[[], History]) -> History | None:
    """Return the history whose list of sessions is at `begin`, or None if it is malformed. `read_general` is as in `read_plume`."""
    if not use_kernels():
        return None
    import numpy as np

    from splitbrain.harness.history.arrays import session_kernels as kernels

    max_mops, max_txns = len(data) // kernels.EVENT_BYTES, len(data) // kernels.MIN_RECORD_BYTES
    write, key, value = np.empty(max_mops, np.bool_), np.empty(max_mops, np.int64), np.empty(max_mops, np.int64)
    session, outcome, end = (np.empty(max_txns, np.int64) for _ in range(3))
    count = kernels.parse_dbcop(np.frombuffer(data, np.uint8)[begin:], write, key, value, session, outcome, end)
    if count <= 0 or not end[count - 1]:
        return None
    session, outcome, end = session[:count], outcome[:count], end[:count]
    write, key, value = write[: end[-1]], key[: end[-1]], value[: end[-1]]
    errors = dict.fromkeys(np.flatnonzero(outcome == kernels.WITHOUT_SUCCESS).tolist(), WITHOUT_SUCCESS_ERROR)
    errors |= dict.fromkeys(np.flatnonzero(outcome == kernels.FAILED_WRITES).tolist(), FAILED_WRITES_ERROR)
    size, null = np.diff(end, prepend=0), _find_initial_reads(write, key, value, zero_is_initial=True)
    columns = SessionColumns(session, outcome == kernels.COMMITTED, end - size, size, write, key, value, null, unsigned=True, errors=errors)
    return History(LazyOps(columns, lambda: read_general().ops), make_session_header(False))


def _reads_name_their_writers(write: Flags, null: Flags, value: Ints, writer_txn: Ints) -> bool:
    """Return whether write ids are unique, and each read of a known write names the transaction that made it.

    `value` is the write id. For a read, `writer_txn` is the transaction that the log names as the writer. For a write, it is the write's
    own transaction.
    """
    import numpy as np

    write_ids, write_index = np.unique(value[write], return_index=True)
    if len(write_ids) < int(write.sum()):
        return False
    read_indexes = np.flatnonzero(~write & ~null)
    if not len(read_indexes):
        return True
    # Look up each read's write id among the sorted ids. A read of an unknown id is left to the checker.
    id_index = np.minimum(np.searchsorted(write_ids, value[read_indexes]), max(len(write_ids) - 1, 0))
    is_known = write_ids[id_index] == value[read_indexes] if len(write_ids) else np.zeros(len(read_indexes), np.bool_)
    return bool((writer_txn[write][write_index][id_index[is_known]] == writer_txn[read_indexes[is_known]]).all())


def _read_text(format: str, data: bytes, read_general: Callable[[], History]) -> History | None:
    if not use_kernels():
        return None
    import numpy as np

    from splitbrain.harness.history.arrays import session_kernels as kernels

    bounds = (
        split_into_pieces(data, 0) if format == "plume" else [0, len(data)]
    )  # AWDIT's lines do not name their session, so it cannot be split
    first_lines = [0, *accumulate(count_lines_per_piece(data, bounds))]
    write = np.empty(first_lines[-1] + 1, np.bool_)
    key, value, session, txn = (np.empty(first_lines[-1] + 1, np.int64) for _ in range(4))
    parse, text = kernels.parse_plume if format == "plume" else kernels.parse_awdit, np.frombuffer(data, np.uint8)
    columns = (write, key, value, session, txn)
    counts = run_in_threads(
        lambda n: parse(text[bounds[n] : bounds[n + 1]], *(column[first_lines[n] :] for column in columns)), len(bounds) - 1
    )
    if min(counts, default=0) <= 0:
        return None
    count = sum(counts)
    session_arrays = _group_transactions(write[:count], key[:count], value[:count], session[:count], txn[:count], zero=format == "plume")
    # Plume's files may begin with a transaction 0 of session 0 that writes the initial values.
    has_initial_txn = format == "plume" and bool(session[0] == 0 and txn[0] == 0) and _is_initial_txn(session_arrays)
    return History(LazyOps(session_arrays, lambda: read_general().ops), make_session_header(has_initial_txn))


def _group_transactions(write: Flags, key: Ints, value: Ints, session: Ints, txn: Ints, zero: bool) -> SessionColumns:
    """Group per-line micro-ops into transactions ordered by session. With `zero`, 0 is the initial value."""
    import numpy as np

    from splitbrain.harness.history.arrays.session_kernels import find_ranges, number_transactions

    # Fast path: if the file is in order, each run of lines with the same (session, txn) is one transaction.
    start = np.flatnonzero(np.r_[True, (session[1:] != session[:-1]) | (txn[1:] != txn[:-1])])
    if _is_in_order(session[start], txn[start]):
        size = np.diff(start, append=len(key))
        return SessionColumns(session[start], txn[start] >= 0, start, size, write, key, value, _find_initial_reads(write, key, value, zero))
    # Otherwise number the transactions by hashing, and sort the micro-ops if a transaction's lines are scattered.
    txn_of_mop, sessions, ids = (np.empty(len(key), np.int64) for _ in range(3))
    count, contiguous = number_transactions(session, txn, txn_of_mop, sessions, ids)
    if not contiguous:
        by_txn = np.argsort(txn_of_mop, kind="stable")
        txn_of_mop, write, key, value = txn_of_mop[by_txn], write[by_txn], key[by_txn], value[by_txn]
    start, size = np.empty(count, np.int64), np.empty(count, np.int64)
    find_ranges(txn_of_mop, start, size)
    by_session = np.argsort(sessions[:count], kind="stable")
    return SessionColumns(
        sessions[by_session],
        ids[by_session] >= 0,
        start[by_session],
        size[by_session],
        write,
        key,
        value,
        _find_initial_reads(write, key, value, zero),
    )


def _is_in_order(session: Ints, txn: Ints) -> bool:
    """Return whether sessions ascend and the committed ids ascend within each, as in most files. Then no transaction recurs."""
    sessions, ids = session[txn >= 0], txn[txn >= 0]
    return bool((session[1:] >= session[:-1]).all() and ((sessions[1:] != sessions[:-1]) | (ids[1:] > ids[:-1])).all())


def _find_initial_reads(write: Flags, key: Ints, value: Ints, zero_is_initial: bool) -> Flags:
    """Return the mask of reads of the initial state. This is `mark_initial_reads` of sessions.py, for columns."""
    import numpy as np

    null = np.zeros(len(key), np.bool_)
    if zero_is_initial:
        # A 0 is the initial state unless some micro-op writes 0 to the same key.
        zeros = np.flatnonzero(value == 0)
        null[zeros] = ~np.isin(key[zeros], key[zeros[write[zeros]]])
    return null


def _is_initial_txn(columns: SessionColumns) -> bool:
    """Return whether the first transaction writes the initial values. This is `is_initial_txn` of sessions.py, for columns."""
    import numpy as np

    # It must have committed and be alone in session 0, and other transactions must follow.
    if len(columns.ok) < 2 or not columns.ok[0] or columns.session[0] != 0 or columns.session[1] == 0:
        return False
    # It must only write, and no key twice.
    mop_range = slice(columns.start[0], columns.start[0] + columns.size[0])
    keys = np.sort(columns.key[mop_range])
    if not columns.write[mop_range].all() or (keys[1:] == keys[:-1]).any():
        return False
    # It must write every key of the file. Test that in the cheapest way: by range, by bitmap, or by counting distinct keys.
    if keys[-1] - keys[0] + 1 == len(keys):
        return bool(keys[0] == columns.key.min() and keys[-1] == columns.key.max())
    if keys[-1] - keys[0] < 4 * len(columns.key):  # most keys are small numbers
        is_written = np.zeros(keys[-1] - keys[0] + 1, np.bool_)
        is_written[keys - keys[0]] = True
        return bool(((columns.key >= keys[0]) & (columns.key <= keys[-1])).all() and is_written[columns.key - keys[0]].all())
    return len(np.unique(columns.key)) == len(keys)
