"""What the front ends share. A front end translates one syntax into JSON lines, from which the array readers take everything else.

Its kernel translates records until it meets an unusual one. Python translates that one with the general reader's own functions, and the
kernel goes on after it. So a rare value costs microseconds, and not the fast path.

The text is cut into one piece per core, where a pattern suggests that a record begins. The guess is verified: the first piece begins at a
record, and each piece must end exactly after one. If it does not, the text is translated again as one piece.

Invariant: the general reader gives the same ops for the JSON lines as for the original. Whatever it would report raises Declined here.
"""

from __future__ import annotations

import mmap
import re
from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Any

import msgspec

from splitbrain.harness.compiled.parallel import run_in_threads
from splitbrain.harness.history.arrays.pieces import SAMPLE_BYTES, reserve_array, split_into_pieces
from splitbrain.harness.history.route import Declined

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

SLACK_BYTES = 1024  # of output, beyond a kernel's growth
_ENCODER, _DECODER = msgspec.json.Encoder(), msgspec.json.Decoder()


class Output:
    """A thread's share of the JSON lines: `array[:size]` is written."""

    def __init__(self, array: NDArray[np.uint8]) -> None:
        self.array, self.size = array, 0

    def append(self, line: bytes, reserve: int = 0) -> None:
        """Add a line. Raise Declined unless `reserve` bytes remain free after it."""
        if self.size + len(line) + reserve + SLACK_BYTES > len(self.array):
            raise Declined("it is far longer as JSON")
        self.array.data[self.size : self.size + len(line)] = line
        self.size += len(line)


def encode_line(fields: Any) -> bytes:
    """Return an op's fields as a line of JSON. Raise Declined if JSON cannot hold them."""
    return encode_lines([fields])


def encode_lines(ops: list[Any]) -> bytes:
    """Return the fields of several ops as `encode_line` does."""
    try:
        if _DECODER.decode_lines(lines := _ENCODER.encode_lines(ops)) == ops:
            return lines
    except (msgspec.MsgspecError, TypeError, ValueError, OverflowError, RecursionError):
        pass
    raise Declined("it has a value that JSON cannot hold")


def translate_text(data: Any, begin: int, end: int, gap: re.Pattern[bytes], growth: int, work: Callable[[int, int, Output], None]) -> Any:
    """Return the JSON lines of data[begin:end], as bytes or a memory map. `gap` matches up to the probable start of a record.

    `work(begin, end, output)` translates a piece. Its kernel may write `growth` bytes for each that it reads, and checks no bounds.
    """
    cuts = (gap.search(data, cut, min(cut + 16 * SAMPLE_BYTES, end)) for cut in split_into_pieces(data, begin, end, at_lines=False)[1:-1])
    bounds = sorted({begin, end, *(cut.end() for cut in cuts if cut is not None)})
    while True:
        try:
            sizes = [(growth + 1) * (stop - start) for start, stop in pairwise(bounds)]
            return write_in_threads(sizes, lambda number, output: work(bounds[number], bounds[number + 1], output))
        except Declined:
            if len(bounds) <= 2:
                raise
            bounds[1:-1] = []


def write_in_threads(max_sizes: Sequence[int], work: Callable[[int, Output], None]) -> Any:
    """Call `work(number, output)` for each size in a thread of its own, and return the outputs joined, as bytes or a memory map."""
    import numpy as np

    starts = np.cumsum([0, *(size + 2 * SLACK_BYTES for size in max_sizes)]).tolist()
    try:
        array = reserve_array(starts[-1], "u1")
    except OSError as error:
        raise Declined("there is too little memory to translate it") from error
    outputs = [Output(array[start:stop]) for start, stop in pairwise(starts)]
    run_in_threads(lambda number: work(number, outputs[number]), len(outputs))
    pages, sizes = array.base, [output.size for output in outputs]
    if not any(sizes):
        raise Declined("it has no operations")
    if not isinstance(pages, mmap.mmap):
        return b"".join(output.array[: output.size].data for output in outputs)
    for number in range(1, len(sizes)):
        pages.move(sum(sizes[:number]), starts[number], sizes[number])
    del array, outputs[:]
    try:
        pages.resize(sum(sizes))
    except (SystemError, OSError, BufferError):  # macOS cannot
        return pages[: sum(sizes)]
    return pages
