"""Columns of a large history of sessions, straight from the bytes of Plume's or AWDIT's text or of Cobra's logs.

Why it exists  creating a million transactions as Python objects takes a minute; as arrays they take a second.
Relies on      the compiled grammar (session_kernels.py): a file with any other line gets no columns and goes to the format's own reader.
               Both give the same history.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import accumulate
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.harness.compiled.threads import side_by_side
from splitbrain.harness.history.columns import TYPES, LazyOps
from splitbrain.harness.history.history import History
from splitbrain.harness.history.pieces import lines_of, pieces
from splitbrain.harness.history.sessions import ABORTED_ERROR, header_of
from splitbrain.harness.op import FAIL, INVOKE, OK, Op

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Ints = NDArray[np.int64]
    Flags = NDArray[np.bool_]


class SessionColumns(NamedTuple):
    """Transactions, ordered by session; transaction i has the ops 2 i (its invocation) and 2 i + 1 (its completion).

    session      per transaction: its session's number; ok: whether it committed
    start, size  per transaction: its micro-ops
    write, key, value, null   per micro-op; null: a read of the initial state (`value` is then ignored)
    unsigned     keys and values are unsigned numbers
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

    @property
    def kind(self) -> NDArray[np.int8]:
        """Per op: its number in TYPES."""
        import numpy as np

        kinds = np.zeros(2 * len(self.ok), np.int8)
        kinds[1::2] = np.where(self.ok, TYPES.index(OK), TYPES.index(FAIL))
        return kinds

    def ops(self, numbers: Ints) -> list[Op]:
        """The ops at these positions."""
        return [self.op(number) for number in numbers.tolist()]

    def op(self, number: int) -> Op:
        """One op."""
        txn, completes = divmod(number, 2)
        ok = bool(self.ok[txn])
        mops: list[list[Any]] = [[f, key, value if f == "w" or (completes and ok) else None] for f, key, value in self.mops(txn)]
        type_ = (OK if ok else FAIL) if completes else INVOKE
        return Op(number, 0, int(self.session[txn]), type_, "txn", mops, ABORTED_ERROR if completes and not ok else None)

    def writing(self, pairs: Iterable[tuple[Any, ...]]) -> list[Op]:
        """The invocations of transactions that may write one of these (key, value): all that do, and perhaps some more."""
        import numpy as np

        numbers = [pair for pair in pairs if None not in pair]
        keys, values = (np.array([pair[at] % (1 << 64) for pair in numbers], np.uint64).view(np.int64) for at in (0, 1))
        found = np.flatnonzero(np.isin(self.key, keys))
        found = found[self.write[found] & np.isin(self.value[found], values)]
        by_start = np.flatnonzero(self.size)
        by_start = by_start[np.argsort(self.start[by_start], kind="stable")]
        return self.ops(2 * np.unique(by_start[np.searchsorted(self.start[by_start], found, side="right") - 1]))

    def holding(self, value: Any) -> Flags:
        """Per micro-op whether it reads or writes this value; None is the initial state."""
        if value is None:
            return self.null
        least = 0 if self.unsigned else -(1 << 63)
        if type(value) is not int or not least <= value < least + (1 << 64):
            return self.null & False
        held: Flags = ~self.null & ((self.value.view("uint64") if self.unsigned else self.value) == value)
        return held

    def starting_as(self, initial: Any) -> SessionColumns | None:
        """The same with reads of this value as reads of the initial state; None if somebody writes it."""
        starts = self.holding(initial)
        return None if (starts & self.write).any() else self._replace(null=self.null | starts)

    def mops(self, txn: int) -> list[tuple[str, int, int | None]]:
        """A transaction's micro-ops: "w" or "r", key, value (None for a read of the initial state)."""
        begin = int(self.start[txn])
        here = slice(begin, begin + int(self.size[txn]))
        keys, values = self.key[here], self.value[here]
        if self.unsigned:
            keys, values = keys.view("uint64"), values.view("uint64")
        columns = (self.write[here].tolist(), keys.tolist(), values.tolist(), self.null[here].tolist())
        return [("w" if write else "r", key, None if null else value) for write, key, value, null in zip(*columns, strict=True)]


def session_columns(history: History) -> SessionColumns | None:
    """The columns of a history that has them."""
    columns = history.ops.columns if isinstance(history.ops, LazyOps) else None
    return columns if isinstance(columns, SessionColumns) else None


def read_plume(data: bytes, read: Callable[[], History]) -> History | None:
    """The history, or None if a line is unusual; `read` is the general reader. Cost: about 6 ns per byte."""
    return _read("plume", data, read)


def read_awdit(data: bytes, read: Callable[[], History]) -> History | None:
    """The history, or None if a line is unusual; `read` is the general reader."""
    return _read("awdit", data, read)


def read_cobra(logs: list[tuple[int, bytes]], read: Callable[[], History]) -> History | None:
    """The history from (session, records), or None if a record is unusual; `read` is the general reader."""
    import numpy as np

    try:
        from splitbrain.harness.compiled.kernels import announce
        from splitbrain.harness.history import session_kernels as kernels
    except RuntimeError:  # numba finds no folder that it may keep compiled code in
        return None
    announce(kernels.cobra, "reading large logs of sessions")
    most = sum(len(data) for _, data in logs) // kernels.SHORTEST + 1
    write, null = np.empty(most, np.bool_), np.empty(most, np.bool_)
    key, value, claim = (np.empty(most, np.int64) for _ in range(3))
    start, size = np.empty(most, np.int64), np.empty(most, np.int64)
    sessions: list[int] = []
    counts = np.zeros(2, np.int64)  # micro-ops, transactions
    for session, data in logs:
        before = int(counts[1])
        if not kernels.cobra(np.frombuffer(data, np.uint8), counts, write, null, key, value, claim, start, size):
            return None
        sessions += [session] * (int(counts[1]) - before)
    mops, txns = counts.tolist()
    if not txns or not _claims_hold(write[:mops], null[:mops], value[:mops], claim[:mops]):
        return None
    columns = (write[:mops], key[:mops], value[:mops], null[:mops])
    made = SessionColumns(np.array(sessions), np.ones(txns, np.bool_), start[:txns], size[:txns], *columns, unsigned=True)
    return History(LazyOps(made, lambda: read().ops), header_of(False))


def _claims_hold(write: Flags, null: Flags, value: Ints, claim: Ints) -> bool:
    """Whether every read names the transaction that made the write it names; a write's `claim` is its own transaction."""
    import numpy as np

    ids, first = np.unique(value[write], return_index=True)
    if len(ids) < int(write.sum()):
        return False
    read = np.flatnonzero(~write & ~null)
    if not len(read):
        return True
    at = np.minimum(np.searchsorted(ids, value[read]), max(len(ids) - 1, 0))
    known = ids[at] == value[read] if len(ids) else np.zeros(len(read), np.bool_)
    return bool((claim[write][first][at[known]] == claim[read[known]]).all())


def _read(format: str, data: bytes, read: Callable[[], History]) -> History | None:
    import numpy as np

    try:
        from splitbrain.harness.compiled.kernels import announce
        from splitbrain.harness.history import session_kernels as kernels
    except RuntimeError:  # numba finds no folder that it may keep compiled code in
        return None
    announce(kernels.plume if format == "plume" else kernels.awdit, "reading a large history of sessions")
    bounds = pieces(data, 0) if format == "plume" else [0, len(data)]  # AWDIT's lines do not say where they belong
    firsts = [0, *accumulate(lines_of(data, bounds))]
    write = np.empty(firsts[-1] + 1, np.bool_)
    key, value, session, txn = (np.empty(firsts[-1] + 1, np.int64) for _ in range(4))
    parse, text = kernels.plume if format == "plume" else kernels.awdit, np.frombuffer(data, np.uint8)
    columns = (write, key, value, session, txn)
    counts = side_by_side(lambda n: parse(text[bounds[n] : bounds[n + 1]], *(one[firsts[n] :] for one in columns)), len(bounds) - 1)
    if min(counts, default=0) <= 0:
        return None
    count = sum(counts)
    made = _grouped(write[:count], key[:count], value[:count], session[:count], txn[:count], zero=format == "plume")
    first = format == "plume" and bool(session[0] == 0 and txn[0] == 0) and _is_first(made)
    return History(LazyOps(made, lambda: read().ops), header_of(first))


def _grouped(write: Flags, key: Ints, value: Ints, session: Ints, txn: Ints, zero: bool) -> SessionColumns:
    import numpy as np

    from splitbrain.harness.history.session_kernels import bounds, group

    start = np.flatnonzero(np.r_[True, (session[1:] != session[:-1]) | (txn[1:] != txn[:-1])])
    if _in_order(session[start], txn[start]):
        size = np.diff(start, append=len(key))
        return SessionColumns(session[start], txn[start] >= 0, start, size, write, key, value, _initial(write, key, value, zero))
    of_op, sessions, ids = (np.empty(len(key), np.int64) for _ in range(3))
    count, together = group(session, txn, of_op, sessions, ids)
    if not together:
        by_txn = np.argsort(of_op, kind="stable")
        of_op, write, key, value = of_op[by_txn], write[by_txn], key[by_txn], value[by_txn]
    start, size = np.empty(count, np.int64), np.empty(count, np.int64)
    bounds(of_op, start, size)
    line = np.argsort(sessions[:count], kind="stable")
    return SessionColumns(sessions[line], ids[line] >= 0, start[line], size[line], write, key, value, _initial(write, key, value, zero))


def _in_order(session: Ints, txn: Ints) -> bool:
    """Whether sessions follow each other, each with rising ids, as in most files: then no transaction comes a second time."""
    of, ids = session[txn >= 0], txn[txn >= 0]
    return bool((session[1:] >= session[:-1]).all() and ((of[1:] != of[:-1]) | (ids[1:] > ids[:-1])).all())


def _initial(write: Flags, key: Ints, value: Ints, zero: bool) -> Flags:
    """The reads of the initial state; as sessions.initial_zero, for columns."""
    import numpy as np

    null = np.zeros(len(key), np.bool_)
    if zero:
        zeros = np.flatnonzero(value == 0)
        null[zeros] = ~np.isin(key[zeros], key[zeros[write[zeros]]])
    return null


def _is_first(columns: SessionColumns) -> bool:
    """As sessions.is_first, for columns."""
    import numpy as np

    if len(columns.ok) < 2 or not columns.ok[0] or columns.session[0] != 0 or columns.session[1] == 0:
        return False
    here = slice(columns.start[0], columns.start[0] + columns.size[0])
    keys = np.sort(columns.key[here])
    if not columns.write[here].all() or (keys[1:] == keys[:-1]).any():
        return False
    if keys[-1] - keys[0] + 1 == len(keys):
        return bool(keys[0] == columns.key.min() and keys[-1] == columns.key.max())
    if keys[-1] - keys[0] < 4 * len(columns.key):  # most keys are small numbers
        known = np.zeros(keys[-1] - keys[0] + 1, np.bool_)
        known[keys - keys[0]] = True
        return bool(((columns.key >= keys[0]) & (columns.key <= keys[-1])).all() and known[columns.key - keys[0]].all())
    return len(np.unique(columns.key)) == len(keys)
