"""The text of a large history in pieces that are read side by side, and memory for what they give.

Why it exists  every compiled reader cuts its file at line ends, counts the lines of each piece, and needs arrays of unknown size.
Relies on      `data` being bytes or a file's pages, which have the same methods.
"""

from __future__ import annotations

import mmap
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from splitbrain.harness.compiled.threads import cores, side_by_side

if TYPE_CHECKING:
    from numpy.typing import NDArray

LEAST_PIECE = 8 << 20  # bytes; a smaller one is not worth a thread
PIECE, NEWLINE = 1 << 18, ord("\n")  # bytes looked at together
HUGE = 16 << 20  # bytes from which on pages of 2 MB save more time than they waste memory
WINDOW = 1 << 16  # bytes at a file's beginning or end that show what it is like
BLANKS = b" \t\r\n"


def room(count: int, dtype: str) -> NDArray[Any]:
    """An array of which most may stay unused: it takes memory only where something is written, whatever its size."""
    import numpy as np

    kind = np.dtype(dtype)
    if count * kind.itemsize < PIECE:
        return np.empty(count, kind)
    flags = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | getattr(mmap, "MAP_NORESERVE", 0x4000)  # it has the name since Python 3.12
    pages = mmap.mmap(-1, count * kind.itemsize, flags=flags)
    if len(pages) >= HUGE:
        with suppress(OSError, AttributeError):  # a kernel without huge pages
            pages.madvise(mmap.MADV_HUGEPAGE)
    return np.ndarray(count, kind, pages)


def shorten(array: NDArray[Any], count: int) -> None:
    """Give back the memory of a `room` behind its first entries."""
    start = -(-count * array.itemsize // mmap.PAGESIZE) * mmap.PAGESIZE
    if isinstance(array.base, mmap.mmap) and start < len(array.base):
        array.base.madvise(mmap.MADV_DONTNEED, start)


def newlines(data: Any, begin: int, end: int | None = None) -> int:
    """The number of lines from `begin` on; the last needs no line end."""
    import numpy as np

    text = np.frombuffer(data, np.uint8)[:end]
    open_ = begin < len(text) and int(text[-1]) != NEWLINE
    return open_ + sum(int(np.count_nonzero(text[at : at + PIECE] == NEWLINE)) for at in range(begin, len(text), PIECE))


def last_line(data: Any) -> tuple[int, int]:
    """Where the last line that is not blank begins and ends, without its line end."""
    end = len(data)
    while end and data[end - 1] in BLANKS and len(data) - end < WINDOW:
        end -= 1
    return data.rfind(b"\n", 0, end) + 1, end


def pieces(data: Any, begin: int, end: int | None = None) -> list[int]:
    """Where the pieces begin that are read side by side, each with a line, and the end."""
    end = len(data) if end is None else end
    count = max(1, min(cores(), (end - begin) // LEAST_PIECE))
    places = [begin + (end - begin) * number // count for number in range(1, count)]
    return sorted({begin, *(data.find(b"\n", place, end) + 1 or begin for place in places), end})


def lines_of(data: Any, bounds: Sequence[int]) -> list[int]:
    """The number of lines in each piece."""
    return side_by_side(lambda number: newlines(data, bounds[number], bounds[number + 1]), len(bounds) - 1)
