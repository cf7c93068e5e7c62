"""Formats what each fault cost, for the terminal and the reports."""

from __future__ import annotations

import textwrap
from collections.abc import Callable, Sequence
from typing import NamedTuple

from splitbrain.harness.core.settings.durations import format_latency, format_upper_bound
from splitbrain.harness.core.util.formatting import escape_line, format_count, merge_repeats
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.fault_costs import ACCEPTING_LIMIT, LOSS_ACCEPTED, FaultCost, Outage
from splitbrain.harness.report.placed_violations import has_only_stale_reads, list_unplaced_types
from splitbrain.harness.store.results import Results

NOTHING = "-"
COLUMN_GAP = "   "
MAX_TABLE_CHARS = 116
MIN_FAULT_CHARS = 5  # for the heading; a name that does not fit gets a line of its own
USUAL_FAULT_CHARS = 20
MIN_SLOWDOWN, MIN_ADDED_LATENCY_S = 3, 0.05  # anything less is the noise of a busy machine
MIN_ADDED_FAILURES = 0.01
OVER_LIMIT = " (!)"
OPTIONAL_COLUMNS = ("rejoined", "new primary", "reads down")  # the short table leaves them out in this order, if it is too wide
MAX_STEPS = 12
MAX_NAMES = 2  # of a row with more faults, `describe_steps` says what they did
ROUNDING_S = 0.1  # outages are printed with one decimal
MAX_UNSTATED_PRECISION_S = 1.0  # the terminal's table states only a worse one


class _Longest(NamedTuple):
    kind: str
    outage: Outage
    row: FaultCost


def describe_occasion(row: FaultCost) -> str:
    """Return a clause that can follow "when": `n2, the primary, was isolated`."""
    return row.occasion


def describe_accepted_loss(results: Results) -> str:
    """Return the statement of a loss that was within its limit, or ""."""
    return _find_fact(results, LOSS_ACCEPTED)


def describe_accepting_option(results: Results) -> str:
    """Return the option of `run` and `check` with which the run's losses would pass, or ""."""
    limit = _find_fact(results, ACCEPTING_LIMIT)
    return f"--max-loss {limit}" if limit else ""


def _find_fact(results: Results, name: str) -> str:
    facts = ((entry.get("facts") or {}).get(name) for entry in results.checkers.values())
    return str(next(filter(None, facts), ""))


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
            return [f"none seen, but {kind} were too sparse to show one shorter than {format_upper_bound(unseen_s)} s"]
        return [f"none: {kind} succeeded at least every {format_upper_bound(unseen_s)} s"]
    subject = f"{kind} of some keys" if outage.keys else kind
    text = f"longest: {subject} down for {outage.down_s:.1f} s (±{format_upper_bound(outage.precision_s)})"
    if not outage.ended:
        text += ", to the end of the load,"
    lines = _add_majority(f"{text} when {row.occasion}", row, outage, rows)
    if row.steps and row.says:  # the occasion has only the episode's name
        lines.insert(1, f"in that episode, {row.says}")
    return lines


def _add_majority(text: str, row: FaultCost, outage: Outage, rows: Sequence[FaultCost]) -> list[str]:
    """Add the longest outage with a healthy majority to the sentence about the longest of all."""
    worst = max(rows, key=lambda each: each.majority_down_s or 0.0)
    if not worst.majority_down_s or not worst.ops:
        return [text]
    if worst is not row:
        return [text, f"with a healthy majority: {worst.majority_down_s:.1f} s when {worst.occasion}"]
    if outage.down_s - worst.majority_down_s <= ROUNDING_S:
        return [f"{text}, with a healthy majority"]
    return [f"{text}; {worst.majority_down_s:.1f} s with a healthy majority"]


def describe_precision(results: Results) -> str:
    """Return the legend of the whole table."""
    resolution_s = (results.checkers.get("availability", {}).get("facts") or {}).get("resolution_s", 0.0)
    return (
        f"Down is the longest time in which clients asked and none was served, if it reached {resolution_s:.2g} s; ± is its precision, and "
        "(!) marks one over the limit. A new primary is timed from the injection to its first write, and a rejoin from the end of the "
        "fault. A row covers the time until the next fault. Lost writes are counted under the likeliest fault that could act when they "
        "disappeared; a range means that the reads leave several. Failed requests and latency include the requests that waiting clients "
        "did not send; “was” gives the figure before the first fault."
    )


def list_cost_rows(results: Results) -> list[list[str]]:
    """Return the whole table as unescaped cells with the user's node names, the heading first; [] for a run without faults."""
    return _list_cells(results, results.availability, in_full=True)


def format_cost_table(results: Results, most: int | None = None, width: int = MAX_TABLE_CHARS) -> list[str]:
    """Return the heading and the `most` worst rows, aligned and with the user's node names. They must not be wrapped."""
    rows = results.availability
    if most is None:
        return _format_whole_table(results, width)
    if not any(any(_rank(row)[:-1]) for row in rows):  # the line about the longest outage says it all
        return []
    worst = sorted(rows, key=_rank, reverse=True)[:most]
    cells = _list_cells(results, sorted(worst, key=lambda row: row.from_s), in_full=False)
    cells = _drop_optional_columns(cells, width)
    if len(rows) > most:
        cells[0][0] = f"fault (worst {most} of {len(rows)})"
    return [line for block in _split_columns(cells, width, MIN_FAULT_CHARS) for row in _align_within(block, width) for line in row]


def describe_steps(row: FaultCost, results: Results) -> str:
    """Say what the faults of a row did, with the user's node names; "" if its name says so already."""
    steps = merge_repeats(row.steps[:MAX_STEPS])
    if len(row.steps) > MAX_STEPS:
        steps.append(format_count(len(row.steps) - MAX_STEPS, "more fault"))
    return escape_line(label_nodes("; ".join(filter(None, [", then ".join(steps), row.says])), results.names))


def _format_whole_table(results: Results, width: int) -> list[str]:
    """Return all rows, each followed by what its faults did. Columns that do not fit continue in a further table."""
    if not results.availability:
        return []
    first, *others = (_align_within(block, width) for block in _split_columns(list_cost_rows(results), width, USUAL_FAULT_CHARS))
    for lines, row in zip(first[1:], results.availability, strict=True):
        lines += textwrap.wrap(describe_steps(row, results), width, initial_indent="  ", subsequent_indent="  ")
    return [line for block in (first, *others) for lines in block for line in lines]


def _measure_figures(cells: list[list[str]]) -> int:
    """Return the width of all columns but the first, with the gap before them."""
    return max(map(len, _align([["", *row[1:]] for row in cells])))


def _drop_optional_columns(cells: list[list[str]], width: int) -> list[list[str]]:
    """Make room for the names of the faults. A column stays if it shows a broken limit, or a node that did not rejoin."""
    name_chars = min(USUAL_FAULT_CHARS, max(len(row[0]) for row in cells))
    for title in OPTIONAL_COLUMNS:
        if title not in cells[0] or name_chars + _measure_figures(cells) <= width:
            continue
        column = cells[0].index(title)
        if not any(OVER_LIMIT in row[column] or row[column].startswith("not ") for row in cells):
            cells = [row[:column] + row[column + 1 :] for row in cells]
    return cells


def _split_columns(cells: list[list[str]], width: int, name_chars: int) -> list[list[list[str]]]:
    """Return tables that each have the first column, and as many of the others as fit."""
    count = len(cells[0])
    while count > 2 and name_chars + _measure_figures([row[:count] for row in cells]) > width:
        count -= 1
    if count == len(cells[0]):
        return [cells]
    return [[row[:count] for row in cells], *_split_columns([row[:1] + row[count:] for row in cells], width, name_chars)]


def _align_within(cells: list[list[str]], width: int) -> list[list[str]]:
    """Return the lines of each row. A name that is too long for the first column stands above its figures."""
    max_name_chars = width - _measure_figures(cells)
    long_names = [escape_line(name) if len(escape_line(name)) > max_name_chars else "" for name, *_ in cells]
    aligned = _align([["" if long_name else name, *figures] for long_name, (name, *figures) in zip(long_names, cells, strict=True)])
    return [[*textwrap.wrap(name, width, break_on_hyphens=False), line] for name, line in zip(long_names, aligned, strict=True)]


def find_worst_row(rows: Sequence[FaultCost]) -> int:
    """Return the position of the row that cost the most."""
    return max(range(len(rows)), key=lambda position: _rank(rows[position]))


def _rank(row: FaultCost) -> tuple[float, ...]:
    down_s = max((outage.down_s for outage in (row.writes, row.reads, row.database) if outage), default=0.0)
    is_loss_accepted = row.max_loss_s is not None and not row.lost_too_much
    harmed_writes = (0 if is_loss_accepted else row.lost or 0) + (row.doubled or 0)
    violations = (harmed_writes, row.too_long, row.too_slow)
    slow_s = row.latency.p99_s if row.latency and _is_slower(row.latency.p99_s, row.latency.healthy_p99_s) else 0.0
    degradation = (down_s, slow_s, _has_more_failures(row))
    return *violations, row.lost or 0, row.maybe_lost, len(row.not_rejoined), *degradation, bool(row.new_primary), row.rejoined_s or 0.0


def describe_slowdown(row: FaultCost) -> str:
    """Return the latency and the failed requests of a row if they broke a limit, or were worse than usual without an outage; or ""."""
    has_outage = any(outage and outage.down_s for outage in (row.writes, row.reads))
    is_slower = row.latency is not None and _is_slower(row.latency.p99_s, row.latency.healthy_p99_s)
    figures = []
    if row.too_slow or (is_slower and not has_outage):
        figures.append(f"p99 latency {_format_slowest(row, in_full=False)}")
    if _has_more_failures(row) and not has_outage:
        figures.append(f"failed requests {_format_failures(row)}")
    return " and ".join(figures)


def _is_slower(latency_s: float, healthy_s: float | None) -> bool:
    return healthy_s is not None and latency_s >= max(MIN_SLOWDOWN * healthy_s, healthy_s + MIN_ADDED_LATENCY_S)


def _has_more_failures(row: FaultCost) -> bool:
    return (row.failed_share or 0.0) >= (row.healthy_failed_share or 0.0) + MIN_ADDED_FAILURES


def _list_cells(results: Results, rows: Sequence[FaultCost], in_full: bool) -> list[list[str]]:
    application = results.tested.get("application")
    # An application that is called `database` or `reads` must not take another column's title.
    subject = "application" if application in ("database", "reads") else application or "writes"
    formats: dict[str, Callable[[FaultCost], str]] = {
        "fault": _format_fault,
        "at": lambda row: f"{row.from_s:.1f} s" if in_full else NOTHING,
        f"{subject} down": lambda row: _format_outage(row, row.writes, in_full),
        "reads down": lambda row: _format_outage(row, row.reads, in_full),
        "database down": lambda row: _format_outage(row, row.database, in_full),
        "failed": _format_failures,
        "median": lambda row: _format_median(row) if in_full else NOTHING,
        "p99 latency": lambda row: _format_slowest(row, in_full),
        "new primary": _format_failover,
        "rejoined": _format_rejoin,
        "lost" if application else "lost writes": lambda row: _format_loss(row, has_room=in_full or not application),
        "violations": lambda row: _format_violations(row, results) if in_full else NOTHING,
        "doubled": lambda row: NOTHING if row.doubled is None else f"{row.doubled:,}",
    }
    columns = [[title, *(label_nodes(format_cell(row), results.names) for row in rows)] for title, format_cell in formats.items()]
    filled = [column for column in columns if any(cell != NOTHING for cell in column[1:])]
    return [list(cells) for cells in zip(*filled, strict=True)]


def _format_violations(row: FaultCost, results: Results) -> str:
    """Return a row's count. If some violations are in no row, it is only a lower bound, and a row without any is not shown as clean."""
    count = sum(row.violations.values())
    if any(each.violations for each in results.availability) and list_unplaced_types(results) and not has_only_stale_reads(results):
        return f"at least {count:,}" if count else "unknown"
    return f"{count:,}" if count else NOTHING


def _align(cells: list[list[str]]) -> list[str]:
    escaped = [[escape_line(cell) for cell in row] for row in cells]
    widths = [max(map(len, column)) for column in zip(*escaped, strict=True)]
    return [COLUMN_GAP.join(map(str.ljust, row, widths)).rstrip() for row in escaped]


def _format_fault(row: FaultCost) -> str:
    if not row.ops:
        return row.fault
    name = f"{' + '.join(row.names)}: " if 0 < len(row.names) <= MAX_NAMES else ""
    text = f"{name}{row.fault}, {'to the end' if row.to_s is None else _format_seconds(row.to_s - row.from_s)}"
    return f"{text} (not tested)" if row.untested else text


def _format_outage(row: FaultCost, outage: Outage | None, in_full: bool) -> str:
    if outage is None:
        return NOTHING
    text = f"{outage.down_s:.1f} s" if outage.down_s else "0 s"
    if in_full or outage.precision_s > MAX_UNSTATED_PRECISION_S:
        text += f" ±{format_upper_bound(outage.precision_s)}"
    if row.too_long and outage is not row.database and outage.down_s > (row.max_outage_s or 0.0):
        text += OVER_LIMIT
    if outage.keys:
        text += ", some keys"
    if not outage.ended:
        text += ", to the end"
    if outage.others_s >= (0.1 if in_full else MAX_UNSTATED_PRECISION_S):
        text += f", {outage.down_s + outage.others_s:.1f} s in all"
    return text


def _format_failures(row: FaultCost) -> str:
    if row.failed_share is None:
        return NOTHING
    text = _format_share(row.failed_share)
    return f"{text}, was {_format_share(row.healthy_failed_share)}" if row.healthy_failed_share else text


def _format_share(share: float) -> str:
    return "<1 %" if 0 < share < 0.01 else f"{share * 100:.0f} %"


def _format_median(row: FaultCost) -> str:
    if row.latency is None:
        return NOTHING
    return format_latency(row.latency.median_s) + _format_healthy(row.latency.healthy_median_s)


def _format_slowest(row: FaultCost, in_full: bool) -> str:
    latency = row.latency
    if latency is None:
        return NOTHING
    text = f">{_format_seconds(latency.p99_s)}" if latency.cut_off else format_latency(latency.p99_s)
    if latency.up_p99_s is not None:  # the figure to which the limit applies
        while_up = f"{format_latency(latency.up_p99_s)} while up"
        text = f"{text}, {while_up}" if in_full else while_up
    if row.too_slow:
        text += OVER_LIMIT
    # A timeout says nothing about how much slower the system was.
    is_comparable = not latency.cut_off and _is_slower(latency.up_p99_s or latency.p99_s, latency.healthy_p99_s)
    return text + _format_healthy(latency.healthy_p99_s) if in_full or is_comparable else text


def _format_healthy(latency_s: float | None) -> str:
    return "" if latency_s is None else f", was {format_latency(latency_s)}"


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


def _format_loss(row: FaultCost, has_room: bool) -> str:
    if row.lost is None:
        return NOTHING
    text = f"{row.lost:,}"
    if row.lost_in_doubt or row.maybe_lost:
        bounds = f"{row.lost - row.lost_in_doubt:,} to {row.lost + row.maybe_lost:,}"
        text = f"{bounds}, likely {text}" if row.lost else bounds
    elif row.lost_over_s and has_room:
        text += f", over {format_upper_bound(row.lost_over_s)} s"
    return text + OVER_LIMIT if row.lost_too_much else text


def _format_seconds(seconds: float) -> str:
    return f"{seconds:.1f}".removesuffix(".0") + " s"
