"""Lays out a table of failures for the terminal, in as few lines as its width allows."""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Sequence

from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.report.assessment.columns import align_cells, fit_columns
from splitbrain.harness.report.assessment.rows import (
    HEADING,
    NO_ANOMALY,
    NOT_TESTED,
    READS_UNTESTED,
    TableRow,
    describe_cells,
    describe_service,
    format_brief_time,
    get_assessed,
    list_table_rows,
)
from splitbrain.harness.report.fault_costs import COLUMN_GAP
from splitbrain.harness.store.results import Results

ANOMALIES = HEADING.index("anomalies") - 1  # its place in `TableRow.cells`
NARROW_GAP = "  "
MAX_LINES_FOR_COLUMN = 3  # the column of anomalies is kept even if wrapping it makes the table that much longer
VERDICTS_BY_WEIGHT = ("invalid", "unknown", NOT_TESTED, "warning", "accepted", "allowed")  # any other comes last
Tables = Sequence[tuple[str, Sequence[TableRow]]]  # rows under their escaped title, which is shown only if there are several


def format_table(results: Results, width: int, most: int | None = None) -> list[str]:
    """Return the lines of an assessment's table. `most` is as in `format_rows`."""
    return format_rows(list_tables(results), width, most)


def list_tables(results: Results) -> Tables:
    """Return the rows of each service."""
    return [(escape_line(describe_service(each)), list(list_table_rows(results, each))) for each in get_assessed(results).services]


def format_rows(tables: Tables, width: int, most: int | None = None) -> list[str]:
    """Return the lines of any table with these columns. With `most`, only that many of the worst rows are shown, and the others counted."""
    places = [(number, place) for number, (_, rows) in enumerate(tables) for place in range(len(rows))]
    if not places:
        return []
    places.sort(key=lambda each: _weigh(tables[each[0]][1][each[1]]))
    kept = set(places[:most])
    shown = [(title, [row for place, row in enumerate(rows) if (number, place) in kept]) for number, (title, rows) in enumerate(tables)]
    lines = _lay_out(shown, width)
    if hidden := Counter(_get_verdict(tables[number][1][place]) for number, place in places[len(kept) :]):
        counts = ", ".join(f"{count} {verdict}" for verdict, count in hidden.items())
        lines += _wrap(f"and {format_count(hidden.total(), 'more failure')}: {counts}", "", width)
    return lines


def _get_verdict(row: TableRow) -> str:
    return row.cells[-1] if row.cells else row.why.partition(":")[0]


def _weigh(row: TableRow) -> int:
    """Return a key that is lower for a row that matters more."""
    verdict = _get_verdict(row)
    return VERDICTS_BY_WEIGHT.index(verdict) if verdict in VERDICTS_BY_WEIGHT else len(VERDICTS_BY_WEIGHT)


def _lay_out(tables: Tables, width: int) -> list[str]:
    """A narrow table has no column for anomalies, and a very narrow one no columns at all. Nor has one in which none was looked for."""
    narrow = _align(tables, width, NARROW_GAP, has_anomaly_column=False)
    has_anomaly_column = any(row.cells and row.cells[ANOMALIES] != READS_UNTESTED for _, rows in tables for row in rows)
    layouts = [_align(tables, width, gap, has_anomaly_column) for gap in (COLUMN_GAP, NARROW_GAP)]
    whole = min(filter(None, layouts), key=len, default=None)
    if whole and (not narrow or len(whole) <= len(narrow) + MAX_LINES_FOR_COLUMN):
        return whole
    return narrow or _stack(tables, width)


def _align(tables: Tables, width: int, gap: str, has_anomaly_column: bool) -> list[str]:
    """Return the lines, or none if the table cannot be that narrow. A column of empty cells is left out."""
    all_cells = [row.cells for _, rows in tables for row in rows if row.cells]
    left_out = {place for place, column in enumerate(zip(*all_cells, strict=True)) if not any(column)}
    left_out |= set() if has_anomaly_column else {ANOMALIES}

    def select(first: str, cells: Sequence[str]) -> list[str]:
        return [first, *(cell for place, cell in enumerate(cells) if place not in left_out)]

    indent = "  " if len(tables) > 1 else ""
    heading = select(HEADING[0], HEADING[1:])
    no_cells = [""] * (len(HEADING) - 1)
    widths = fit_columns(heading, [select(indent + row.says, row.cells or no_cells) for _, rows in tables for row in rows], width, gap)
    if not widths:
        return []
    lines = align_cells(heading, widths, gap)
    for title, rows in tables:
        lines += _format_title(title, tables, width) if rows else []
        for row in rows:
            says = indent + row.says
            if row.why:
                *above, beside = align_cells([says], widths[:1], gap)
                lines += [*above, *_wrap(row.why, beside.ljust(widths[0]) + gap, width)]
                continue
            lines += align_cells(select(says, row.cells), widths, gap)
            if not has_anomaly_column and _needs_own_line(row):
                lines += _wrap(row.cells[ANOMALIES], " " * widths[0] + gap, width)
        lines += _wrap(_summarize_stale_reads(rows), indent, width)
    return lines


def _needs_own_line(row: TableRow) -> bool:
    """Where replicas serve reads, every row has stale ones. A line for each would double the table."""
    return row.cells[ANOMALIES] not in (NO_ANOMALY, READS_UNTESTED) and row.allowed_stale_s is None


def _summarize_stale_reads(rows: Sequence[TableRow]) -> str:
    ages = [row.allowed_stale_s for row in rows if row.allowed_stale_s is not None]
    if not ages:
        return ""
    return f"(in {format_count(len(ages), 'failure')} without another anomaly, reads were up to {format_brief_time(max(ages))} stale)"


def _stack(tables: Tables, width: int) -> list[str]:
    """Put each row's figures below its failure."""
    indent = "  " if len(tables) > 1 else ""
    lines = []
    for title, rows in tables:
        lines += _format_title(title, tables, width) if rows else []
        for row in rows:
            lines += [indent + row.says, *_wrap(row.why or describe_cells(row.cells), indent + "  ", width)]
    return lines


def _format_title(title: str, tables: Tables, width: int) -> list[str]:
    """The headline has already named an only service."""
    return textwrap.wrap(title, width) if len(tables) > 1 else []


def _wrap(text: str, prefix: str, width: int) -> list[str]:
    return textwrap.wrap(text, width, initial_indent=prefix, subsequent_indent=" " * len(prefix), break_on_hyphens=False)
