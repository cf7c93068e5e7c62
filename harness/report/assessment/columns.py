"""Fits a table into the width of a terminal, by wrapping its longest cells."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Sequence
from itertools import zip_longest

from splitbrain.harness.report.fault_costs import COLUMN_GAP

MAX_CELL_LINES = 3
_UNIT_SPACE = re.compile(r"(?<=\d) (?=s\b)")


def fit_columns(heading: Sequence[str], rows: Sequence[Sequence[str]], width: int) -> list[int] | None:
    """Return the width of each column, or None if the table cannot be that narrow. The heading and the first column never wrap."""
    columns = list(zip(heading, *rows, strict=True))
    widths = [max(map(len, column)) for column in columns]
    while sum(widths) + len(COLUMN_GAP) * (len(widths) - 1) > width:
        # Narrow the column for which that adds the fewest lines, and among those the widest.
        candidates = [index for index in range(1, len(columns)) if _can_wrap(columns[index], widths[index] - 1)]
        if not candidates:
            return None
        narrower = [[each - (at == index) for at, each in enumerate(widths)] for index in candidates]
        widths = min(narrower, key=lambda option: (_count_lines(rows, option), max(option[1:])))
    return widths


def align_cells(cells: Sequence[str], widths: Sequence[int]) -> list[str]:
    """Return the lines of one row."""
    first, *others = cells
    wrapped = [[first], *map(_wrap_cell, others, widths[1:])]
    return [COLUMN_GAP.join(map(str.ljust, line, widths)).rstrip() for line in zip_longest(*wrapped, fillvalue="")]


def _count_lines(rows: Sequence[Sequence[str]], widths: Sequence[int]) -> int:
    return sum(len(align_cells(cells, widths)) for cells in rows)


def _can_wrap(column: Sequence[str], width: int) -> bool:
    title, *cells = column
    if len(title) > width:
        return False
    wrapped = [_wrap_cell(cell, width) for cell in cells]
    return all(len(lines) <= MAX_CELL_LINES and max(map(len, lines), default=0) <= width for lines in wrapped)


def _wrap_cell(cell: str, width: int) -> list[str]:
    """Break a cell after its commas if that is enough, else between words. A number stays with its unit."""
    if len(cell) <= width:
        return [cell]
    clauses = re.split(r"(?<=[,;]) ", cell)
    if len(clauses) == 2 and max(map(len, clauses)) <= width:
        return clauses
    lines = textwrap.wrap(_UNIT_SPACE.sub("\0", cell), width, break_long_words=False, break_on_hyphens=False)
    return [line.replace("\0", " ") for line in lines]
