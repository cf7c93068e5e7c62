"""What the array readers share: ops that are decoded on demand. Also `Columns`, for the monitors.

A *position* counts all lines of the history; a *row* of `Columns` counts only the clients' lines. For example:

    position  line                                       row  kind  f  process  key  value  null
    0         process 3 invokes write {key: a, value: 5} 0    0     0  3        0    5      False
    1         the nemesis starts a partition
    2         process 3 completes it ok                  1    1     0  3        0    5      False
    3         process 4 invokes read {key: b}            2    0     1  4        1    0      True
"""

from __future__ import annotations

import gc
import re
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, overload

import msgspec

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays import shapes
from splitbrain.harness.history.arrays.codes import FALSE, TRUE, is_integer, is_string, number_codes
from splitbrain.harness.history.arrays.codes import NULL as NULL
from splitbrain.harness.history.arrays.codes import STRING as STRING
from splitbrain.harness.history.arrays.line_order import TYPES as TYPES

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from splitbrain.harness.history.arrays.decodable import Decodable
    from splitbrain.harness.history.arrays.table import Table

MIN_COLUMN_BYTES = 1_800_000  # bytes; for smaller files the general reader is faster than loading the kernels
NO_RESULT, IS_TRUE, IS_FALSE, PAIRED = range(4)  # the column `result`; [I,true] and [I,false] add PAIRED - 1 to IS_TRUE and IS_FALSE
MAX_OP_NAMES = 127
# Matches a value that is a list of micro-ops, in JSON or EDN.
TXN_PATTERN = re.compile(rb""""value" *: *\[ *\[ *"(?:append|r|w)" *,|:value \[\[:(?:append|r|w) """)


class Columns(msgspec.Struct, eq=False):
    """A history of objects that hold integers, as parallel arrays with one row for each line of a client, in order.

    kind     the op's type, as an index into TYPES
    f        the op's name, as an index into `fs`
    process  the client's number
    key      the number of the key; ops without a key share one number
    value    the integer value; 0 if it is not a number
    null     whether the value is `null`
    result   1 for true, 2 for false, 3 for [value, true], 4 for [value, false], else 0
    keys     the number of distinct keys
    fs       the distinct names of ops
    pairs    True if the values are [a, b], stored as key a and value b; whether a really is a key depends on the invocations
    table    the table that the columns are a view of; None in a subclass that builds its ops itself
    """

    kind: NDArray[np.int8]
    f: NDArray[np.int8]
    process: NDArray[np.int64]
    key: NDArray[np.int64]
    value: NDArray[np.int64]
    null: NDArray[np.bool_]
    result: NDArray[np.int8]
    keys: int
    fs: tuple[str, ...]
    pairs: bool
    table: Table | None

    def _list_nemesis_positions(self) -> NDArray[np.int64]:
        import numpy as np

        return np.fromiter(self.table.odd if self.table else (), np.int64)

    def ops(self, row_numbers: NDArray[np.int64]) -> list[Op]:
        """Decode the ops in these rows."""
        import numpy as np

        assert self.table is not None
        nemesis_positions = self._list_nemesis_positions()
        # Rows to positions: the j-th nemesis line has nemesis_positions[j] - j rows before it. Searching these counts gives the number of
        # nemesis lines that precede each row.
        return self.table.ops(
            row_numbers + np.searchsorted(nemesis_positions - np.arange(len(nemesis_positions)), row_numbers, side="right")
        )

    def rows(self, positions: Any) -> NDArray[np.int64]:
        """Return the rows of the client ops at these positions."""
        import numpy as np

        # A row is its position minus the number of nemesis lines before it.
        rows: NDArray[np.int64] = np.asarray(positions, np.int64) - np.searchsorted(self._list_nemesis_positions(), positions)
        return rows

    def pair(self) -> NDArray[np.int64] | None:
        """Return, for each row, the row of its completion or invocation; -1 for an op still pending at the end.

        Return None if a process has two pending ops, completes an op that it did not invoke, or completes it on another key.
        """
        import numpy as np

        from splitbrain.harness.history.arrays.table import pair_calls

        partner, is_well_formed = pair_calls(self.kind, self.process)
        if not is_well_formed or (self.keys > 1 and ((self.key[partner] != self.key) & (partner >= 0)).any()):
            return None
        return partner.astype(np.int64)


def view_as_columns(table: Table) -> Columns | None:
    """Return the table's columns, or None unless all values have one of these forms, with keys that are integers or strings:

    A, {"key": k, "value": A} or the pair [k, integer or null]; A is an integer, null, true, false, [integer, true] or [integer, false]
    """
    import numpy as np

    is_keyed = table.shapes <= {shapes.KEYED, shapes.KEYED_PAIR}
    if len(table.fs) > MAX_OP_NAMES or not (is_keyed or table.shapes <= {shapes.ATOM, shapes.PAIR}):
        return None
    rows = table.process >= 0 if table.odd else slice(None)
    shape, key, value = table.shape[rows], table.key[rows], table.value[rows]
    pairs = table.shapes == {shapes.PAIR} and not ((value == TRUE) | (value == FALSE)).any()
    # Bring [integer, true] into the same form with and without a key: the integer in `value`, and the boolean in `answer`.
    has_answer = shape == (shapes.KEYED_PAIR if is_keyed else -1 if pairs else shapes.PAIR)
    answer = value
    if has_answer.any():
        answer, value = (np.where(has_answer, table.second[rows], value), value) if is_keyed else (value, np.where(has_answer, key, value))
    result = (answer == TRUE) * np.int8(IS_TRUE) + (answer == FALSE) * np.int8(IS_FALSE)
    is_number, null = is_integer(value), value == NULL
    if not np.where(has_answer, is_number & (result > 0), is_number | null | (result > 0)).all():
        return None
    numbers, keys = number_codes(key) if is_keyed or pairs else (np.zeros(len(key), np.int64), np.zeros(1, np.int64))
    if not (is_integer(keys) | is_string(keys)).all():
        return None
    f = np.array([table.fs.index(name) if name in table.fs else 0 for name in table.names], np.int8).take(table.f[rows])
    result += has_answer * np.int8(PAIRED - 1)
    return Columns(table.kind[rows], f, table.process[rows], numbers, value * is_number, null, result, len(keys), table.fs, pairs, table)


def read_columns(data: bytes, begin: int, end: int | None = None, *, ours: bool = False) -> Columns | None:
    """Return the columns of the lines from `begin` to `end`, or None if they have no table or that has no columns."""
    from splitbrain.harness.history.arrays.table import read_table

    table = read_table(data, begin, end, ours=ours)
    return None if table is None else view_as_columns(table)


class LazyOps(Sequence[Op]):
    """The ops of a history with columns. Indexing and slicing decode only those ops; iterating reads and caches all of them.

    `read` returns all ops, by running the general reader. Its result is cached in `all`.
    """

    def __init__(self, columns: Decodable, read: Callable[[], Sequence[Op]]) -> None:
        self.columns, self.read = columns, read
        self.all: Sequence[Op] | None = None

    def __len__(self) -> int:
        return len(self.columns.kind)

    def _read_all(self) -> Sequence[Op]:
        if self.all is None:
            gc_was_enabled = gc.isenabled()
            gc.disable()  # millions of new objects, none of them garbage: see read.py
            try:
                self.all = self.read()
            finally:
                if gc_was_enabled:
                    gc.freeze()
                    gc.enable()
        return self.all

    def __iter__(self) -> Iterator[Op]:
        return iter(self._read_all())

    @overload
    def __getitem__(self, at: int) -> Op: ...

    @overload
    def __getitem__(self, at: slice) -> Sequence[Op]: ...

    def __getitem__(self, at: int | slice) -> Op | Sequence[Op]:
        if self.all is None:
            import numpy as np

            if isinstance(at, slice):
                return self.columns.ops(np.arange(*at.indices(len(self))))
            return self.columns.ops(np.array([range(len(self))[at]]))[0]
        return self._read_all()[at]
