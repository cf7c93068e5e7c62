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
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.history.arrays.columns import Columns
from splitbrain.harness.history.arrays.line_decoding import NANOSECONDS
from splitbrain.harness.history.arrays.pieces import count_lines_per_piece, split_into_pieces

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

TRUE, FALSE = 3, 4  # results of the form [value, true] and [value, false]


class TextColumns(Columns):
    """Columns whose ops are built from the arrays instead of the text. `line` holds their times."""

    def ops(self, numbers: NDArray[np.int64]) -> list[Op]:
        """Build the ops at these positions."""
        return [self._build_op(number) for number in numbers.tolist()]

    def _build_op(self, number: int) -> Op:
        value: Any = None if self.null[number] else int(self.value[number])
        if self.result[number]:
            value = [value, bool(self.result[number] == TRUE)]
        type_ = OK if self.kind[number] else INVOKE
        return Op(number, int(self.line[number]), int(self.process[number]), type_, self.fs[self.f[number]], value)


def read_text_columns(data: bytes, begin: int, methods: Mapping[str, str], gives: frozenset[str], known: bool) -> Columns | None:
    """Parse the lines from `begin` on into columns; return None if any is unusual.

    methods    method name -> f
    adding_fs  each f that adds its value to the object
    is_set     the object is a set, so results are [value, whether it was changed or present]
    """
    if data[-1:] != b"\n":
        return None
    import numpy as np

    try:
        from splitbrain.harness.compiled.kernels import announce_compilation
        from splitbrain.harness.history.arrays.text_kernels import compute_sort_keys, fill_rows, parse_text_lines
    except RuntimeError:  # no writable folder for compiled code
        return None
    announce_compilation(parse_text_lines, "reading a large history of an object")
    bounds, text = split_into_pieces(data, begin), np.frombuffer(data, np.uint8)
    first_lines = [0, *accumulate(count_lines_per_piece(data, bounds))]
    count = first_lines[-1]
    method, value, start, end = np.empty(count, np.int8), *(np.empty(count, np.int64) for _ in range(3))
    names, parts = np.frombuffer("".join(methods).encode(), np.uint8), np.cumsum([0, *map(len, methods)])

    def parse_piece(n: int) -> bool:
        own = (column[first_lines[n] : first_lines[n + 1]] for column in (method, value, start, end))
        return bool(parse_text_lines(text[: bounds[n + 1]], bounds[n], names, parts, *own))

    if not all(run_in_threads(parse_piece, len(bounds) - 1)):
        return None
    # Build tables by method number. For a set, contains_true and contains_false are one f with different results.
    fs = list(dict.fromkeys(f.partition("_")[0] if known else f for f in methods.values()))
    f_of_method = np.array([fs.index(f.partition("_")[0] if known else f) for f in methods.values()], np.int8)
    adds = np.array([f in gives for f in methods.values()])
    if adds[method[value == -1]].any():  # -1 means an empty object, so it must not be added
        return None
    answers = np.array([(FALSE if f.endswith("_false") else TRUE) * known for f in methods.values()], np.int8)
    outputs: list[Any] = [np.empty(2 * count, dtype) for dtype in ("i1", "i1", "i8", "?", "i1", "i8")]
    rank, no_errors = np.empty(2 * count, np.int64), np.empty((0, 3), np.int64)
    # Sort the starts and ends of all lines together. The sorted events become the rows.
    compute_sort_keys(start, end, rank)
    order = np.argsort(rank, kind="stable")
    # The rows are independent of each other, so the same number of threads fills them.
    cuts = [slice(2 * first, 2 * last) for first, last in pairwise(first_lines)]
    inputs = (rank, method, value, f_of_method, adds, answers)
    run_in_threads(lambda n: fill_rows(order[cuts[n]], *inputs, *(column[cuts[n]] for column in outputs)), len(cuts))
    kind, f, row_value, null, result, times = outputs
    # `order` now holds each row's line number, which serves as its process. All rows have key 0.
    columns = (kind, f, order, np.zeros(2 * count, np.int64), row_value, null, result, times)
    return TextColumns(data, *columns, no_errors, 1, tuple(fs), False, False, NANOSECONDS, False)
