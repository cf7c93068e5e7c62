"""Fits a table into the width of a terminal, by wrapping its longest cells."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Callable, Sequence
from itertools import product, zip_longest
from typing import NamedTuple

MAX_CELL_LINES = 3
MIN_NAME_CHARS = 24  # the first column is wrapped no narrower
_UNIT_SPACE = re.compile(r"(?<=\d) (?=s\b)")


class _Column(NamedTuple):
    """A column at one width, with the number of lines of each of its cells."""

    width: int
    heights: tuple[int, ...]


def fit_columns(heading: Sequence[str], rows: Sequence[Sequence[str]], width: int, gap: str) -> list[int] | None:
    """Return the widths that give the fewest lines, or None if the table cannot be that narrow. The heading never wraps."""
    first, *others = columns = list(zip(heading, *rows, strict=True))
    room = width - len(gap) * len(others)
    if sum(widths := [max(map(len, column)) for column in columns]) <= room:
        return widths
    forms = [_list_forms(first, _wrap_name, min(MIN_NAME_CHARS, widths[0])), *(_list_forms(column, _wrap_cell) for column in others)]
    layouts = [layout for layout in product(*forms) if sum(column.width for column in layout) <= room]
    if not layouts:
        return None
    return [column.width for column in min(layouts, key=_count_lines)]


def align_cells(cells: Sequence[str], widths: Sequence[int], gap: str) -> list[str]:
    """Return the lines of one row."""
    first, *others = cells
    wrapped = [_wrap_name(first, widths[0]), *map(_wrap_cell, others, widths[1:])]
    return [gap.join(map(str.ljust, line, widths)).rstrip() for line in zip_longest(*wrapped, fillvalue="")]


def _list_forms(column: Sequence[str], wrap: Callable[[str, int], list[str]], min_width: int = 0) -> list[_Column]:
    """Return the column at each width that saves some cell a line. There are few of those, so all their combinations can be tried."""
    title, *cells = column
    narrowest: dict[tuple[int, ...], int] = {}  # by the heights
    for width in range(max(len(title), min_width), max(map(len, column)) + 1):
        wrapped = [wrap(cell, width) for cell in cells]
        if all(len(lines) <= MAX_CELL_LINES and max(map(len, lines), default=0) <= width for lines in wrapped):
            narrowest.setdefault(tuple(map(len, wrapped)), width)
    return [_Column(width, heights) for heights, width in narrowest.items()]


def _count_lines(layout: Sequence[_Column]) -> tuple[int, int]:
    """Return the lines of the table, and then those of all its cells."""
    rows = list(zip(*(column.heights for column in layout), strict=True))
    return sum(map(max, rows)), sum(map(sum, rows))


def _wrap_name(name: str, width: int) -> list[str]:
    """Break a cell of the first column, and indent its rest, so that this does not look like another row."""
    if len(name) <= width:
        return [name]
    indent = " " * (len(name) - len(name.lstrip()) + 2)
    return textwrap.wrap(name, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)


def _wrap_cell(cell: str, width: int) -> list[str]:
    """Break a cell after its commas if that is enough, else between words. A number stays with its unit."""
    if len(cell) <= width:
        return [cell]
    clauses = re.split(r"(?<=[,;]) ", cell)
    if len(clauses) == 2 and max(map(len, clauses)) <= width:
        return clauses
    lines = textwrap.wrap(_UNIT_SPACE.sub("\0", cell), width, break_long_words=False, break_on_hyphens=False)
    return [line.replace("\0", " ") for line in lines]
