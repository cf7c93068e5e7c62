"""Interval covering: finds the gaps at which an object may have been empty, and the fewest values that cover a range of gaps.

A *gap* is the moment between two consecutive calls or returns, and a *row* is the number of a value in the table.
A value *covers* the gaps of its critical interval, [inside, leaving), in which it was certainly in the object (see table.py). An "empty"
answer needs a gap that no value covers. If there is none, a few covering values are the witness.

`fill_next_free` is a plain loop over integers, so that it runs both as Python on lists and compiled on arrays.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, MutableSequence, Sequence
from typing import Any, NamedTuple, Protocol


class IntSequence(Protocol):
    """A list or an array of integers."""

    def __getitem__(self, at: int, /) -> Any: ...

    def __len__(self) -> int: ...


def fill_next_free(inside: Sequence[int], leaving: Sequence[int], free: MutableSequence[int]) -> None:
    """Set free[g] to the first gap from g on that no value covers, in O(gaps + values).

    `free` must start as zeros, with one entry more than there are gaps. That last entry points to itself and means "none".
    """
    gaps = len(free) - 1
    # `free` is used three times: for the changes in coverage, then for their running sum, then for the result.
    for row in range(len(inside)):
        if inside[row] < leaving[row]:
            free[inside[row]] += 1
            free[leaving[row]] -= 1
    depth = 0
    for gap in range(gaps):
        depth += free[gap]
        free[gap] = depth
    next_free = gaps
    free[gaps] = gaps
    for gap in range(gaps - 1, -1, -1):
        if free[gap] == 0:
            next_free = gap
        free[gap] = next_free


class CoverIndex(NamedTuple):
    """An index that finds, among some rows, the one that covers a gap and lasts longest.

    begins  the starts of their critical intervals, sorted
    best    for each prefix of `begins`, the row that lasts longest
    """

    begins: IntSequence
    best: IntSequence
    leaving: IntSequence

    def find_longest(self, gap: int) -> int:
        """Return the row that covers the gap and lasts longest, or -1 if none covers it. O(log rows)."""
        position = bisect_right(self.begins, gap) - 1
        if position < 0 or self.leaving[self.best[position]] <= gap:
            return -1
        return int(self.best[position])


def build_cover_index(rows: Iterable[int], inside: Sequence[int], leaving: Sequence[int]) -> CoverIndex:
    """Build the index of these rows, in O(rows log rows)."""
    ordered = sorted(rows, key=lambda row: inside[row])
    best: list[int] = []
    for row in ordered:
        best.append(row if not best or leaving[row] > leaving[best[-1]] else best[-1])
    return CoverIndex([inside[row] for row in ordered], best, leaving)


def find_smallest_cover(begin: int, end: int, cover_index: CoverIndex) -> list[int] | None:
    """Return the fewest rows that together cover the gaps [begin, end), from left to right, or None if they cannot be covered.

    Greedy choice is optimal: of the rows that cover a gap, none is better than the one that lasts longest.
    """
    chosen = []
    while begin < end:
        best = cover_index.find_longest(begin)
        if best < 0:
            return None
        chosen.append(best)
        begin = int(cover_index.leaving[best])
    return chosen


def find_blocking_set(
    start: int, windows: Callable[[int], Iterable[tuple[int, int]]], cover: Callable[[int, int, int], list[int] | None]
) -> list[int]:
    """Return a set of rows, including `start`, that block each other: each has a window that others in the set cover completely.

    `windows` yields the range of gaps of each operation on a row. `cover` returns the fewest other rows that cover a range, or None.
    """
    chosen = {start: None}
    waiting = [start]
    for row in waiting:  # the loop appends to this list
        # Each row is blocked in at least one window. Add the rows that cover the first such window; they need blockers in turn.
        covers = (cover(begin, end, row) for begin, end in windows(row))
        blockers = next(blockers for blockers in covers if blockers is not None)
        waiting += [other for other in blockers if other not in chosen]
        chosen.update(dict.fromkeys(blockers))
    return sorted(chosen)
