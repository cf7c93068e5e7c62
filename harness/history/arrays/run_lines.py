"""Reads a long run of Splitbrain's own as an outline (arrays without the values, outline.py); ops become objects only on demand.

As objects, the operations of ten minutes at full rate take a minute to read and ten times the memory of their file. Lines that the kernel
(run_kernels.py) does not accept are decoded by Python. They must be the nemesis's; otherwise the pure-Python reader (jsonl.py) takes the
file.
"""

from __future__ import annotations

from itertools import accumulate, pairwise
from typing import Any

import msgspec
import numpy as np
from numpy.typing import NDArray

from splitbrain.harness.compiled.parallel import run_in_threads
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays.outline import KINDS, Outline
from splitbrain.harness.history.arrays.pieces import count_lines_per_piece, split_into_pieces
from splitbrain.harness.history.raw_ops import STRICT_DECODER, is_nemesis

MIN_CACHED_LINE_BYTES = 1 << 20  # longer lines, such as the read of a large set, are decoded only once


class RunLines:
    """The lines of a run with their outline.

    value  for each line: its integer value, or `NULL_VALUE` or `NON_INTEGER` of run_kernels.py
    line   where each line starts in `data`; one more entry for the end
    """

    def __init__(self, data: bytes, outline: Outline, value: NDArray[np.int64], line: NDArray[np.int64]) -> None:
        self.data, self.outline, self.value, self.line = data, outline, value, line
        self.kind, self.process = outline.kind, outline.process
        self._cache: dict[int, Op] = {}

    def text(self, position: int) -> bytes:
        """Return the line at this position."""
        return self.data[self.line[position] : self.line[position + 1]]

    def ops(self, positions: NDArray[np.int64]) -> list[Op]:
        """Decode the ops at these positions."""
        return [self._cache.get(position) or self._decode(position) for position in positions.tolist()]

    def _decode(self, position: int) -> Op:
        text = self.text(position)
        op: Op = STRICT_DECODER.decode(text)
        if len(text) > MIN_CACHED_LINE_BYTES:
            self._cache[position] = op
        return op


def read_run_lines(data: bytes, begin: int) -> RunLines | None:
    """Parse the lines from `begin` on; return None if a client's line is unusual. This takes 42 bytes of memory per line."""
    if data[-1:] != b"\n" or begin == len(data):
        return None
    try:
        from splitbrain.harness.compiled.kernels import announce_compilation
        from splitbrain.harness.history.arrays.run_kernels import NON_INTEGER, UNPARSED, parse_run_lines
    except RuntimeError:  # no writable folder for compiled code
        return None
    announce_compilation(parse_run_lines, "reading a long run")
    bounds = split_into_pieces(data, begin)
    first_lines = [0, *accumulate(count_lines_per_piece(data, bounds))]
    line_ranges = [slice(*pair) for pair in pairwise(first_lines)]
    columns: list[Any] = [np.empty(first_lines[-1], dtype) for dtype in ("i1", "i8", "i8", "i4", "i4", "?", "i8")]
    kind, process, time, f, node, erred, value = columns
    line, text = np.full(first_lines[-1] + 1, len(data), np.int64), np.frombuffer(data, np.uint8)
    name_spans = run_in_threads(
        lambda n: parse_run_lines(text, bounds[n], first_lines[n], *(column[line_ranges[n]] for column in (*columns, line))),
        len(line_ranges),
    )
    # Each piece has numbered its names independently. Translate them to one numbering.
    names: dict[str, int] = {}
    for line_range, (starts, ends) in zip(line_ranges, name_spans, strict=True):
        piece_names = [msgspec.json.decode(data[start:end]) or "" for start, end in zip(starts, ends, strict=True)] or [""]
        global_number = np.array([names.setdefault(name, len(names)) for name in piece_names], np.int32)
        f[line_range], node[line_range] = global_number[f[line_range]], global_number[node[line_range]]
    # Decode the lines that the kernel skipped. Each must be an op of the nemesis, with its position as its index.
    for position in np.flatnonzero(kind == UNPARSED):
        try:
            op = STRICT_DECODER.decode(data[line[position] : line[position + 1]])
            kind[position], process[position], time[position], erred[position], value[position] = (
                KINDS[op.type],
                -1,
                op.time,
                op.error is not None,
                NON_INTEGER,
            )
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, KeyError, OverflowError):
            return None
        if not is_nemesis(op.process) or op.index != position:
            return None
        f[position], node[position] = (names.setdefault(name, len(names)) for name in (op.f, op.node or ""))
    return RunLines(data, Outline(kind, process, time, f, node, erred, list(names)), value, line)
