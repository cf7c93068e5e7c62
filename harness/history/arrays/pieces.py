"""Splits the text of a large history into pieces that are parsed in parallel, and allocates arrays for the results.

Every array reader works the same way: split the text at line ends, count the lines of each piece, and let one thread per piece fill its own
slice of the arrays. For example, 40 MB on two cores give the bounds [0, b, 40 MB], where b is the first line start after 20 MB. If the
first piece has 90,000 lines, the second thread writes from entry 90,000 on.

Invariant: every piece is non-empty and consists of whole lines. `data` is bytes or a memory map, which have the same methods.
"""

from __future__ import annotations

import mmap
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from splitbrain.harness.compiled.parallel import count_cores, run_in_threads

if TYPE_CHECKING:
    from numpy.typing import NDArray

MIN_PIECE_BYTES = 8 << 20  # a smaller piece is not worth a thread
BLOCK_BYTES, NEWLINE = 1 << 18, ord("\n")  # newlines are counted block by block; smaller arrays are not memory-mapped
MIN_HUGE_PAGE_BYTES = 16 << 20  # from this size on, 2 MB pages save more time than they waste memory
SAMPLE_BYTES = 1 << 16  # how much of a file's beginning or end is inspected to tell its kind
BLANKS = b" \t\r\n"


def reserve_array(count: int, dtype: str) -> NDArray[Any]:
    """Return an array that uses physical memory only where it is written, so that it can be sized for the worst case."""
    import numpy as np

    element_type = np.dtype(dtype)
    if count * element_type.itemsize < BLOCK_BYTES:
        return np.empty(count, element_type)
    flags = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS
    if sys.platform == "linux":  # on macOS the number means something else
        flags |= getattr(mmap, "MAP_NORESERVE", 0x4000)  # Python has this name since 3.12
    pages = mmap.mmap(-1, count * element_type.itemsize, flags=flags)
    if sys.platform == "linux" and len(pages) >= MIN_HUGE_PAGE_BYTES:
        with suppress(OSError, AttributeError):  # the system has no huge pages
            pages.madvise(mmap.MADV_HUGEPAGE)
    return np.ndarray(count, element_type, pages)


def release_tail(array: NDArray[Any], count: int) -> None:
    """Free the memory after the first `count` entries of an array from `reserve_array`."""
    start = -(-count * array.itemsize // mmap.PAGESIZE) * mmap.PAGESIZE  # rounded up to a page boundary
    if isinstance(array.base, mmap.mmap) and start < len(array.base):
        array.base.madvise(mmap.MADV_DONTNEED, start)


def count_lines(data: Any, begin: int, end: int | None = None) -> int:
    """Return the number of lines from `begin` to `end`. The last one need not end in a newline."""
    import numpy as np

    text = np.frombuffer(data, np.uint8)[:end]
    unterminated = begin < len(text) and int(text[-1]) != NEWLINE
    return unterminated + sum(
        int(np.count_nonzero(text[block_start : block_start + BLOCK_BYTES] == NEWLINE))
        for block_start in range(begin, len(text), BLOCK_BYTES)
    )


def find_last_line(data: Any) -> tuple[int, int]:
    """Return the start and end of the last line that is not blank, without its newline."""
    end = len(data)
    while end and data[end - 1] in BLANKS and len(data) - end < SAMPLE_BYTES:
        end -= 1
    return data.rfind(b"\n", 0, end) + 1, end


def split_into_pieces(data: Any, begin: int, end: int | None = None, *, at_lines: bool = True) -> list[int]:
    """Return the start of each piece, followed by the end. There is at most one piece per core."""
    end = len(data) if end is None else end
    count = max(1, min(count_cores(), (end - begin) // MIN_PIECE_BYTES))
    cut_points = [begin + (end - begin) * number // count for number in range(1, count)]
    # Move each cut to the next line start. The set merges cuts that fall into the same line.
    return sorted({begin, *((data.find(b"\n", cut, end) + 1 or begin) if at_lines else cut for cut in cut_points), end})


def count_lines_per_piece(data: Any, bounds: Sequence[int]) -> list[int]:
    """Return the number of lines in each piece."""
    return run_in_threads(lambda number: count_lines(data, bounds[number], bounds[number + 1]), len(bounds) - 1)
