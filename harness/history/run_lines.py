"""Reads a long run of Splitbrain's own as an outline; ops become objects only on demand.

As objects, the operations of ten minutes at full rate take a minute to read and ten times the memory of their file. Lines that the kernel
(run_kernels.py) does not accept are decoded by Python. They must be the nemesis's; otherwise the general reader takes the file.
"""

from __future__ import annotations

from itertools import accumulate, pairwise
from typing import Any

import msgspec
import numpy as np
from numpy.typing import NDArray

from splitbrain.harness.compiled.threads import side_by_side
from splitbrain.harness.history.formats.raw import STRICT, is_nemesis
from splitbrain.harness.history.outline import KINDS, Outline
from splitbrain.harness.history.pieces import lines_of, pieces
from splitbrain.harness.op import Op

LONG = 1 << 20  # longer lines, such as the read of a large set, are decoded only once


class RunLines:
    """The lines of a run with their outline.

    value  for each line: its integer value, or `NOTHING` or `OTHER` of run_kernels.py
    line   where each line starts in `data`; one more entry for the end
    """

    def __init__(self, data: bytes, outline: Outline, value: NDArray[np.int64], line: NDArray[np.int64]) -> None:
        self.data, self.outline, self.value, self.line = data, outline, value, line
        self.kind, self.process = outline.kind, outline.process
        self._cache: dict[int, Op] = {}

    def text(self, at: int) -> bytes:
        """Return the line at this position."""
        return self.data[self.line[at] : self.line[at + 1]]

    def ops(self, numbers: NDArray[np.int64]) -> list[Op]:
        """Decode the ops at these positions."""
        return [self._cache.get(at) or self._decode(at) for at in numbers.tolist()]

    def _decode(self, at: int) -> Op:
        text = self.text(at)
        op: Op = STRICT.decode(text)
        if len(text) > LONG:
            self._cache[at] = op
        return op


def read_run_lines(data: bytes, begin: int) -> RunLines | None:
    """Parse the lines from `begin` on; return None if a client's line is unusual. This takes 42 bytes of memory per line."""
    if data[-1:] != b"\n" or begin == len(data):
        return None
    try:
        from splitbrain.harness.compiled.kernels import announce
        from splitbrain.harness.history.run_kernels import ODD, OTHER, parse
    except RuntimeError:  # no writable folder for compiled code
        return None
    announce(parse, "reading a long run")
    bounds = pieces(data, begin)
    first_lines = [0, *accumulate(lines_of(data, bounds))]
    parts = [slice(*pair) for pair in pairwise(first_lines)]
    columns: list[Any] = [np.empty(first_lines[-1], dtype) for dtype in ("i1", "i8", "i8", "i4", "i4", "?", "i8")]
    kind, process, time, f, node, erred, value = columns
    line, text = np.full(first_lines[-1] + 1, len(data), np.int64), np.frombuffer(data, np.uint8)
    found = side_by_side(lambda n: parse(text, bounds[n], first_lines[n], *(column[parts[n]] for column in (*columns, line))), len(parts))
    # Each piece has numbered its names independently. Translate them to one numbering.
    names: dict[str, int] = {}
    for part, (starts, ends) in zip(parts, found, strict=True):
        piece_names = [msgspec.json.decode(data[start:end]) or "" for start, end in zip(starts, ends, strict=True)] or [""]
        numbers = np.array([names.setdefault(name, len(names)) for name in piece_names], np.int32)
        f[part], node[part] = numbers[f[part]], numbers[node[part]]
    for at in np.flatnonzero(kind == ODD):
        try:
            op = STRICT.decode(data[line[at] : line[at + 1]])
            kind[at], process[at], time[at], erred[at], value[at] = KINDS[op.type], -1, op.time, op.error is not None, OTHER
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, KeyError, OverflowError):
            return None
        if not is_nemesis(op.process) or op.index != at:
            return None
        f[at], node[at] = (names.setdefault(name, len(names)) for name in (op.f, op.node or ""))
    return RunLines(data, Outline(kind, process, time, f, node, erred, list(names)), value, line)
