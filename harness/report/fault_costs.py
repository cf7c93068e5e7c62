"""Formats what each fault cost, for the terminal and the reports."""

from __future__ import annotations

import math
import textwrap
from collections.abc import Callable, Sequence
from typing import NamedTuple

from splitbrain.harness.core.fault_costs import FaultCost, Outage
from splitbrain.harness.core.util.formatting import escape_line, format_count, shorten
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.store.results import Results

NOTHING = "-"
COLUMN_GAP = "   "
MAX_TABLE_CHARS = 116
MIN_FAULT_CHARS = 24
MAX_STEPS = 12
MAX_UNSTATED_PRECISION_S = 1.0  # the terminal's table states only a worse one


class _Longest(NamedTuple):
    kind: str
    outage: Outage
    row: FaultCost


def describe_occasion(row: FaultCost) -> str:
    """Return a clause that can follow "when": `n2, the primary, was isolated`."""
    return row.occasion


def describe_longest_outage(results: Results) -> list[str]:
    """Return the lines that every verdict of a run with faults has."""
    rows = results.availability
    if not rows:
        return []
    measured = [_Longest(kind, outage, row) for row in rows for kind, outage in (("writes", row.writes), ("reads", row.reads)) if outage]
    if not measured:
        return ["not measured: no client asked during the faults, or none was ever served"]
    kind, outage, row = max(measured, key=lambda each: round(each.outage.down_s, 1))
    if not outage.down_s:
        unseen_s = max(each.outage.precision_s for each in measured if each.kind == kind)
        if unseen_s > MAX_UNSTATED_PRECISION_S:
            return [f"none seen, but {kind} were too sparse to show one shorter than {_round_up(unseen_s)} s"]
        return [f"none: {kind} succeeded at least every {_round_up(unseen_s)} s"]
    subject = f"{kind} of some keys" if outage.keys else kind
    text = f"longest: {subject} down for {outage.down_s:.1f} s (±{_round_up(outage.precision_s)})"
    if not outage.ended:
        text += ", to the end of the load,"
    return _add_majority(f"{text} when {row.occasion}", row, outage, rows)


def _add_majority(text: str, row: FaultCost, outage: Outage, rows: Sequence[FaultCost]) -> list[str]:
    """Add the longest outage with a healthy majority to the sentence about the longest of all."""
    worst = max(rows, key=lambda each: each.majority_down_s or 0.0)
    if not worst.majority_down_s or not worst.ops:
        return [text]
    if worst is not row:
        return [text, f"with a healthy majority: {worst.majority_down_s:.1f} s when {worst.occasion}"]
    if outage.down_s - worst.majority_down_s <= max(0.1, outage.precision_s):
        return [f"{text}, with a healthy majority"]
    return [f"{text}; {worst.majority_down_s:.1f} s with a healthy majority"]


def describe_precision(results: Results) -> str:
    """Return the legend of the whole table."""
    resolution_s = (results.checkers.get("availability", {}).get("facts") or {}).get("resolution_s", 0.0)
    return (
        f"Down is the longest time in which clients asked and none was served, if it reached {resolution_s:.2g} s; ± is its precision, and "
        "(!) marks one over the limit. A new primary is timed from the injection to its first write, and a rejoin from the end of the "
        "fault. A row covers the time until the next fault. Lost writes are counted under the likeliest fault that could act when they "
        "disappeared; a range means that the reads leave several."
    )


def list_cost_rows(results: Results) -> list[list[str]]:
    """Return the whole table as unescaped cells with the user's node names, the heading first; [] for a run without faults."""
    return _list_cells(results, results.availability, in_full=True)


def format_cost_table(results: Results, most: int | None = None) -> list[str]:
    """Return the heading and the `most` worst rows, aligned and with the user's node names. They must not be wrapped."""
    rows = results.availability
    if most is None:
        return _format_whole_table(results)
    if not any(any(_rank(row)[:-1]) for row in rows):  # the line about the longest outage says it all
        return []
    worst = sorted(rows, key=_rank, reverse=True)[:most]
    cells = _list_cells(results, sorted(worst, key=lambda row: row.from_s), in_full=False)
    if len(rows) > most:
        cells[0][0] = f"fault (worst {most} of {len(rows)})"
    others_width = max(map(len, _align([row[1:] for row in cells])), default=0)
    return _align_within(cells, max(MIN_FAULT_CHARS, MAX_TABLE_CHARS - others_width - len(COLUMN_GAP)))


def describe_steps(row: FaultCost, results: Results) -> str:
    """Say what the faults of a row did, with the user's node names; "" if its name says so already."""
    steps = row.steps[:MAX_STEPS]
    if len(row.steps) > MAX_STEPS:
        steps.append(format_count(len(row.steps) - MAX_STEPS, "more fault"))
    return escape_line(label_nodes(", then ".join(steps), results.names))


def _format_whole_table(results: Results) -> list[str]:
    """Return all rows, each followed by what its faults did."""
    aligned = _align(list_cost_rows(results))
    lines = aligned[:1]
    for line, row in zip(aligned[1:], results.availability, strict=True):
        lines += [line, *textwrap.wrap(describe_steps(row, results), MAX_TABLE_CHARS, initial_indent="  ", subsequent_indent="  ")]
    return lines


def _align_within(cells: list[list[str]], max_name_chars: int) -> list[str]:
    """Align the rows. A name that is too long for the first column gets a line of its own, above its figures."""
    aligned = _align([[name if len(name) <= max_name_chars else "", *figures] for name, *figures in cells])
    lines = []
    for (name, *_), line in zip(cells, aligned, strict=True):
        if len(name) > max_name_chars:
            lines.append(shorten(escape_line(name), MAX_TABLE_CHARS, tail_chars=8))
        lines.append(line)
    return lines


def find_worst_row(rows: Sequence[FaultCost]) -> int:
    """Return the position of the row that cost the most."""
    return max(range(len(rows)), key=lambda position: _rank(rows[position]))


def _rank(row: FaultCost) -> tuple[float, ...]:
    down_s = max((outage.down_s for outage in (row.writes, row.reads) if outage), default=0.0)
    return row.lost or 0, row.too_long, row.maybe_lost, len(row.not_rejoined), down_s, bool(row.new_primary), row.rejoined_s or 0.0


def _list_cells(results: Results, rows: Sequence[FaultCost], in_full: bool) -> list[list[str]]:
    formats: dict[str, Callable[[FaultCost], str]] = {
        "fault": _format_fault,
        "at": lambda row: f"{row.from_s:.1f} s" if in_full else NOTHING,
        "writes down": lambda row: _format_outage(row, row.writes, in_full),
        "reads down": lambda row: _format_outage(row, row.reads, in_full),
        "new primary": _format_failover,
        "rejoined": _format_rejoin,
        "lost writes": _format_loss,
    }
    columns = [[title, *(label_nodes(format_cell(row), results.names) for row in rows)] for title, format_cell in formats.items()]
    filled = [column for column in columns if any(cell != NOTHING for cell in column[1:])]
    return [list(cells) for cells in zip(*filled, strict=True)]


def _align(cells: list[list[str]]) -> list[str]:
    escaped = [[escape_line(cell) for cell in row] for row in cells]
    widths = [max(map(len, column)) for column in zip(*escaped, strict=True)]
    return [COLUMN_GAP.join(map(str.ljust, row, widths)).rstrip() for row in escaped]


def _format_fault(row: FaultCost) -> str:
    if not row.ops:
        return row.fault
    return f"{row.fault}, {'to the end' if row.to_s is None else _format_seconds(row.to_s - row.from_s)}"


def _format_outage(row: FaultCost, outage: Outage | None, in_full: bool) -> str:
    if outage is None:
        return NOTHING
    text = f"{outage.down_s:.1f} s" if outage.down_s else "0 s"
    if in_full or outage.precision_s > MAX_UNSTATED_PRECISION_S:
        text += f" ±{_round_up(outage.precision_s)}"
    if row.too_long and outage.down_s > (row.max_outage_s or 0.0):
        text += " (!)"
    if outage.keys:
        text += ", some keys"
    if not outage.ended:
        text += ", to the end"
    if outage.others_s >= (0.1 if in_full else MAX_UNSTATED_PRECISION_S):
        text += f", {outage.down_s + outage.others_s:.1f} s in all"
    return text


def _format_failover(row: FaultCost) -> str:
    if not row.new_primary:
        return NOTHING
    return f"{row.new_primary}, {'served no write' if row.new_primary_s is None else _format_seconds(row.new_primary_s)}"


def _format_rejoin(row: FaultCost) -> str:
    if len(row.not_rejoined) == 1:
        return f"not {row.not_rejoined[0]}"
    if row.not_rejoined:
        return f"not {format_count(len(row.not_rejoined), 'node')}"
    return NOTHING if row.rejoined_s is None else _format_seconds(row.rejoined_s)


def _format_loss(row: FaultCost) -> str:
    if row.lost is None:
        return NOTHING
    if row.lost_in_doubt or row.maybe_lost:
        bounds = f"{row.lost - row.lost_in_doubt:,} to {row.lost + row.maybe_lost:,}"
        return f"{bounds}, likely {row.lost:,}" if row.lost else bounds
    return f"{row.lost:,}, over {_round_up(row.lost_over_s)} s" if row.lost_over_s else f"{row.lost:,}"


def _format_seconds(seconds: float) -> str:
    return f"{seconds:.1f}".removesuffix(".0") + " s"


def _round_up(seconds: float) -> str:
    return f"{max(1, math.ceil(round(seconds * 10, 3))) / 10:.1f}"
