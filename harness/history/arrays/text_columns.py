"""Reads a large file in fastlin's text format, `method value start end`, straight into the columns of columns.py.

Each line is a completed operation, but columns have separate rows for invocations and completions, in real-time order. So the lines are
parsed (text_kernels.py), their starts and ends are sorted together, and a row is written for each. Every line is its own process:

    enq 7 0 5       time 0: process 0 invokes enqueue 7       time 5: process 0 completes
    deq 7 2 9       time 2: process 1 invokes dequeue         time 9: process 1 completes with 7

Invariant: the result equals what text_objects.py gives. That module defines the methods, and reads every file with an unusual line (one
outside the kernel's grammar).
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, Any

from splitbrain.harness.compiled.parallel import run_in_threads
from splitbrain.harness.compiled.policy import use_kernels
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.history.arrays.columns import Columns
from splitbrain.harness.history.arrays.pieces import count_lines_per_piece, split_into_pieces

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from splitbrain.harness.history.arrays.outline import Outline

TRUE, FALSE = 3, 4  # results of the form [value, true] and [value, false]


class TextColumns(Columns):
    """Columns whose ops are built from the arrays instead of the text. `time` has each row's time."""

    time: NDArray[np.int64]

    @property
    def outline(self) -> Outline:
        """The ops without their values."""
        import numpy as np

        from splitbrain.harness.history.arrays.outline import Outline

        node, erred = np.full(len(self.kind), len(self.fs), np.int32), np.zeros(len(self.kind), np.bool_)
        return Outline(self.kind, self.process, self.time, self.f.astype(np.int32), node, erred, [*self.fs, ""])

    def ops(self, positions: NDArray[np.int64]) -> list[Op]:
        """Build the ops at these positions."""
        return [self._build_op(number) for number in positions.tolist()]

    def _build_op(self, position: int) -> Op:
        value: Any = None if self.null[position] else int(self.value[position])
        if self.result[position]:
            value = [value, bool(self.result[position] == TRUE)]
        type_ = OK if self.kind[position] else INVOKE
        return Op(position, int(self.time[position]), int(self.process[position]), type_, self.fs[self.f[position]], value)


def read_text_columns(data: bytes, begin: int, methods: Mapping[str, str], adding_fs: frozenset[str], is_set: bool) -> TextColumns | None:
    """Parse the lines from `begin` on into columns; return None if any is unusual.

    methods    method name -> f
    adding_fs  each f that adds its value to the object
    is_set     the object is a set, so results are [value, whether it was changed or present]
    """
    if data[-1:] != b"\n":
        return None
    if not use_kernels():
        return None
    import numpy as np

    from splitbrain.harness.history.arrays.text_kernels import compute_sort_keys, fill_rows, parse_text_lines

    bounds, text = split_into_pieces(data, begin), np.frombuffer(data, np.uint8)
    first_lines = [0, *accumulate(count_lines_per_piece(data, bounds))]
    count = first_lines[-1]
    method, value, start, end = np.empty(count, np.int8), *(np.empty(count, np.int64) for _ in range(3))
    names, name_bounds = np.frombuffer("".join(methods).encode(), np.uint8), np.cumsum([0, *map(len, methods)])

    def parse_piece(n: int) -> bool:
        piece_columns = (column[first_lines[n] : first_lines[n + 1]] for column in (method, value, start, end))
        return bool(parse_text_lines(text[: bounds[n + 1]], bounds[n], names, name_bounds, *piece_columns))

    if not all(run_in_threads(parse_piece, len(bounds) - 1)):
        return None
    # Build tables by method number. For a set, contains_true and contains_false are one f with different results.
    fs = list(dict.fromkeys(f.partition("_")[0] if is_set else f for f in methods.values()))
    f_of_method = np.array([fs.index(f.partition("_")[0] if is_set else f) for f in methods.values()], np.int8)
    method_adds = np.array([f in adding_fs for f in methods.values()])
    if method_adds[method[value == -1]].any():  # -1 means an empty object, so it must not be added
        return None
    method_result = np.array([(FALSE if f.endswith("_false") else TRUE) * is_set for f in methods.values()], np.int8)
    outputs: list[Any] = [np.empty(2 * count, dtype) for dtype in ("i1", "i1", "i8", "?", "i1", "i8")]
    sort_key = np.empty(2 * count, np.int64)
    # Sort the starts and ends of all lines together. The sorted events become the rows.
    compute_sort_keys(start, end, sort_key)
    order = np.argsort(sort_key, kind="stable")
    # The rows are independent of each other, so the same number of threads fills them.
    row_ranges = [slice(2 * first, 2 * last) for first, last in pairwise(first_lines)]
    inputs = (sort_key, method, value, f_of_method, method_adds, method_result)
    run_in_threads(lambda n: fill_rows(order[row_ranges[n]], *inputs, *(column[row_ranges[n]] for column in outputs)), len(row_ranges))
    kind, f, row_value, null, result, times = outputs
    # `order` now holds each row's line number, which serves as its process. All rows have key 0.
    return TextColumns(kind, f, order, np.zeros(2 * count, np.int64), row_value, null, result, 1, tuple(fs), False, None, times)
