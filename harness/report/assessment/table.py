"""Lays out the table of an assessment for the terminal, so that it fits one screen."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence

from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.report.assessment.columns import align_cells, fit_columns
from splitbrain.harness.report.assessment.rows import (
    HEADING,
    NO_ANOMALY,
    READS_UNTESTED,
    TableRow,
    describe_cells,
    describe_service,
    format_brief_time,
    get_assessed,
    list_table_rows,
)
from splitbrain.harness.report.fault_costs import COLUMN_GAP
from splitbrain.harness.store.assessment import AssessedService
from splitbrain.harness.store.results import Results

ANOMALIES = HEADING.index("anomalies") - 1  # its place in `TableRow.cells`
NARROW_GAP = "  "
MAX_LINES_FOR_COLUMN = 3  # the column of anomalies is kept even if wrapping it makes the table that much longer
Tables = Sequence[tuple[AssessedService, Sequence[TableRow]]]


def format_table(results: Results, width: int) -> list[str]:
    """Return the lines of the table. A narrow one has no column for anomalies, and a very narrow one no columns at all."""
    tables = [(service, list(list_table_rows(results, service))) for service in get_assessed(results).services]
    if not any(rows for _, rows in tables):
        return []
    layouts = [_align(tables, width, gap, has_anomaly_column=True) for gap in (COLUMN_GAP, NARROW_GAP)]
    whole = min(filter(None, layouts), key=len, default=None)
    narrow = _align(tables, width, NARROW_GAP, has_anomaly_column=False)
    if whole and len(whole) <= len(narrow) + MAX_LINES_FOR_COLUMN:
        return whole
    return narrow or _stack(tables, width)


def _align(tables: Tables, width: int, gap: str, has_anomaly_column: bool) -> list[str]:
    """Return the lines, or none if the table cannot be that narrow."""

    def select(first: str, cells: Sequence[str]) -> list[str]:
        return [first, *(cell for place, cell in enumerate(cells) if has_anomaly_column or place != ANOMALIES)]

    indent = "  " if len(tables) > 1 else ""
    heading = select(HEADING[0], HEADING[1:])
    no_cells = [""] * (len(HEADING) - 1)
    widths = fit_columns(heading, [select(indent + row.says, row.cells or no_cells) for _, rows in tables for row in rows], width, gap)
    if not widths:
        return []
    lines = align_cells(heading, widths, gap)
    for service, rows in tables:
        lines += _title_service(service, tables, width)
        for row in rows:
            says = indent + row.says
            if row.why:
                lines += _wrap(row.why, says.ljust(widths[0]) + gap, width)
                continue
            lines += align_cells(select(says, row.cells), widths, gap)
            if not has_anomaly_column and _needs_own_line(row):
                lines += _wrap(row.cells[ANOMALIES], " " * widths[0] + gap, width)
        if not has_anomaly_column:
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
    for service, rows in tables:
        lines += _title_service(service, tables, width)
        for row in rows:
            lines += [indent + row.says, *_wrap(row.why or describe_cells(row.cells), indent + "  ", width)]
    return lines


def _title_service(service: AssessedService, tables: Tables, width: int) -> list[str]:
    """The headline has already named an only service."""
    return textwrap.wrap(escape_line(describe_service(service)), width) if len(tables) > 1 else []


def _wrap(text: str, prefix: str, width: int) -> list[str]:
    return textwrap.wrap(text, width, initial_indent=prefix, subsequent_indent=" " * len(prefix), break_on_hyphens=False)
