"""Words the faults of a schedule as rows of the assessment's table, and says beside it what its cells leave out.

A row is `invalid` if a violation is counted in it. It is `valid` only if the run has no doubts and all violations are placed elsewhere.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from math import inf

from splitbrain.harness.check.assessed_row import measure_recovery
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.fault_costs import MEASURED_TYPES, STALE_READ, FaultCost
from splitbrain.harness.core.verdicts.rulings import Doubt
from splitbrain.harness.report.advice import RUN_CHECKERS, list_undecided_checkers
from splitbrain.harness.report.assessment.losses import NO_LOSS
from splitbrain.harness.report.assessment.rows import (
    NO_ANOMALY,
    NOT_TESTED,
    NOT_TIMED,
    TableRow,
    format_brief_time,
    format_outage_cell,
    format_seconds,
)
from splitbrain.harness.report.assessment.table import format_rows
from splitbrain.harness.report.fault_costs import describe_accepted_loss, describe_slowdown
from splitbrain.harness.report.meanings import format_anomaly_count
from splitbrain.harness.report.placed_violations import has_only_stale_reads, list_unplaced_types
from splitbrain.harness.store.accepted_rows import LOST_WRITE
from splitbrain.harness.store.results import Results

UNKNOWN, NONE_FORBIDDEN = "unknown", "none forbidden"
BEFORE_FAULTS = "before the first fault"
MAX_LABEL_CHARS = 48
MAX_LISTED = 3  # rows that a line beside the table names


def format_schedule_table(results: Results, width: int, most_lines: int | None = None) -> list[str]:
    """Return the lines of the table. If it has too many, the rows that matter least are only counted."""
    rows = list_schedule_rows(results)
    most = min(len(rows), most_lines or len(rows))
    lines = format_rows([("", rows)], width, most)
    while most_lines is not None and len(lines) > most_lines and most > 1:
        most -= 1
        lines = format_rows([("", rows)], width, most)
    return lines


def list_schedule_rows(results: Results) -> list[TableRow]:
    """Return a row for each fault in order, and then for each that was never injected."""
    rows = []
    if all(cost.ops for cost in results.availability) and list_unplaced_types(results) and not has_only_stale_reads(results):
        rows.append(TableRow(BEFORE_FAULTS, (), UNKNOWN, f"{UNKNOWN}: not every violation can be dated"))
    for cost in results.availability:
        cells = [_format_outage(cost), _format_loss(cost, results), _format_anomalies(cost, results), _format_recovery(cost, results)]
        verdict = _decide(cost, results)
        says = _label(cost, results)
        if verdict == NOT_TESTED and not _has_cost(cost):
            rows.append(TableRow(says, (), UNKNOWN, _show(f"{NOT_TESTED}: {cost.untested}", results)))
        else:
            style = verdict if verdict in ("valid", "invalid") else UNKNOWN
            rows.append(TableRow(says, [_show(cell, results) for cell in (*cells, verdict)], style))
    for name, why in results.tested.get("unplayed") or ():
        rows.append(TableRow(_show(name, results), (), UNKNOWN, _show(f"{NOT_TESTED}: {why}", results)))
    return rows


def describe_beside_table(results: Results) -> Iterator[tuple[str, str]]:
    """Yield escaped (label, text) pairs with the figures that have no column."""
    costs = [cost for cost in results.availability if cost.ops]
    lines = {
        "shared row": [f"{' + '.join(_list_faults(cost))} share an outage" for cost in costs if len(cost.ops) > 1],
        "new primary": [f"{_describe_failover(cost)} ({_name(cost)})" for cost in costs if cost.new_primary],
        "degraded": _list_slowdowns(costs),
    }
    for label, items in lines.items():
        rest = [f"and {len(items) - MAX_LISTED} more in --details"] if len(items) > MAX_LISTED else []
        if items:
            yield label, _show("; ".join([*items[:MAX_LISTED], *rest]), results)


def _list_slowdowns(costs: list[FaultCost]) -> list[str]:
    """Return each figure once, with the rows that have it."""
    rows_by_text: dict[str, list[FaultCost]] = defaultdict(list)
    for cost in costs:
        if text := describe_slowdown(cost):
            rows_by_text[text].append(cost)
    return [f"{text} ({_name_with_overlaps(rows, costs)})" for text, rows in rows_by_text.items()]


def _show(text: str, results: Results) -> str:
    return escape_line(label_nodes(text, results.names))


def _list_faults(cost: FaultCost) -> list[str]:
    return cost.names or cost.steps or [cost.fault]


def _name(cost: FaultCost) -> str:
    """Return the shortest name of a row: the user's if there is one."""
    first, *others = _list_faults(cost)
    joined = " + ".join([first, *others])
    return joined if len(joined) <= MAX_LABEL_CHARS or not others else f"{first} + {len(others)} more"


def _name_with_overlaps(rows: list[FaultCost], costs: list[FaultCost]) -> str:
    """Return the names of the rows. An only one also gets that of the latest row that was still in effect when it began."""
    cost, *others = rows
    if others:
        return f"{_name(cost)} and {_name(others[0]) if len(others) == 1 else f'{len(others)} more'}"
    lasting = [row for row in costs if row is not cost and row.from_s <= cost.from_s < (row.to_s or inf)]
    return f"{_name(cost)}, during {_name(lasting[-1])}" if lasting else _name(cost)


def _label(cost: FaultCost, results: Results) -> str:
    """Return the escaped first cell, as in `cut: n1 isolated at 7.0 s`."""
    if not cost.ops:
        return BEFORE_FAULTS
    when = f" at {cost.from_s:.1f} s"
    described = _show(f"{_name(cost)}: {cost.fault}{when}", results)
    return described if len(cost.names) == 1 and len(described) <= MAX_LABEL_CHARS else _show(_name(cost) + when, results)


def _describe_failover(cost: FaultCost) -> str:
    if cost.new_primary_s is None:
        return f"{cost.new_primary}, which served no write"
    return f"{cost.new_primary} after {format_seconds(cost.new_primary_s)}"


def _format_outage(cost: FaultCost) -> str:
    """Return the longest outage of writes, or that of reads if only those were down."""
    if cost.reads is not None and cost.reads.down_s and not (cost.writes and cost.writes.down_s):
        return f"reads: {format_outage_cell(cost.reads)}"
    return NOT_TIMED if cost.writes is None else format_outage_cell(cost.writes)


def _format_loss(cost: FaultCost, results: Results) -> str:
    if cost.lost is None:  # the column is left out if the workload counts none; a register shows only its latest write
        return UNKNOWN if any(each.of != "keys" for each in results.at_end) else ""
    if cost.lost:
        return f"{'likely ' if cost.lost_in_doubt else ''}{cost.lost:,} of {sum(each.acknowledged for each in results.at_end):,}"
    return f"up to {cost.maybe_lost:,}" if cost.maybe_lost else NO_LOSS


def _format_anomalies(cost: FaultCost, results: Results) -> str:
    counted = cost.violations
    unplaced = list_unplaced_types(results)
    if cost.stale_reads is not None and has_only_stale_reads(results):
        if cost.stale_reads:
            return format_count(cost.stale_reads, "stale read")
        return f"up to {format_count(cost.maybe_violations, 'stale read')}" if cost.maybe_violations else "no stale read"
    if counted:
        total = sum(counted.values())
        names = {format_anomaly_count(type_, total) for type_ in counted}
        text = names.pop() if len(names) == 1 else format_count(total, "violation")
        if counted.keys() == {STALE_READ} and any(each.late_reads for each in results.at_end):  # a set's checker counts elements
            text = f"{format_count(total, 'write')} seen late"
        return f"at least {text}" if unplaced else text
    if cost.maybe_violations:
        return f"up to {cost.maybe_violations:,}" if not unplaced else UNKNOWN
    if split_s := _measure_split(cost, results):
        return "two primaries to the end" if split_s == inf else f"two primaries for {format_brief_time(split_s)}"
    has_unjudged = results.valid == "unknown" and not MEASURED_TYPES.issuperset(results.counts)  # only violations are placed in rows
    if unplaced or has_unjudged or not RUN_CHECKERS.issuperset(list_undecided_checkers(results)):
        return UNKNOWN
    has_permitted = results.counts.keys() - {*results.broken, *MEASURED_TYPES, LOST_WRITE}
    return NONE_FORBIDDEN if has_permitted else NO_ANOMALY


def _measure_split(cost: FaultCost, results: Results) -> float:
    """Return for how long there were several primaries, in the periods that count under this row."""
    total_s = 0.0
    for period in results.several_primaries:
        begun = [row for row in results.availability if row.from_s <= period.from_s]
        deposing = [row for row in begun if row.new_primary in period.nodes and not set(row.primaries).isdisjoint(period.nodes)]
        if any(row is cost for row in (deposing or begun)[-1:]):
            total_s += (inf if period.to_s is None else period.to_s) - period.from_s
    return total_s


def _format_recovery(cost: FaultCost, results: Results) -> str:
    if cost.not_rejoined:
        return "never"
    seconds = measure_recovery(cost, results)
    return NOT_TIMED if seconds is None else format_seconds(seconds)


def _has_cost(cost: FaultCost) -> bool:
    return any(outage and outage.down_s for outage in (cost.writes, cost.reads)) or bool(cost.lost or cost.rejoined_s or cost.new_primary)


def _decide(cost: FaultCost, results: Results) -> str:
    """Return a row's verdict."""
    if results.valid is False and _list_broken_types(cost, results):
        return "invalid"
    if cost.untested:
        return NOT_TESTED
    if results.valid is not True and not _is_cleared(cost, results):
        return UNKNOWN
    if cost.lost:
        return "accepted"
    return "warning" if _measure_split(cost, results) else "valid"


def _list_broken_types(cost: FaultCost, results: Results) -> list[str]:
    """Return the run's violated types that a row has."""
    rows = results.availability
    is_loss_within_limit = cost.max_loss_s is not None and not cost.lost_too_much and any(row.lost_too_much for row in rows)
    measured = {
        LOST_WRITE: cost.lost and not is_loss_within_limit and not describe_accepted_loss(results),
        "outage-too-long": cost.too_long,
        "majority-outage": cost.majority_down_s and cost.majority_down_s == max(row.majority_down_s or 0.0 for row in rows),
        "latency-too-high": cost.too_slow,
        "not-recovered": cost.not_rejoined or any(outage and not outage.ended for outage in (cost.writes, cost.reads)),
    }
    return [type_ for type_ in results.broken if measured.get(type_) or type_ in cost.violations]


def _is_cleared(cost: FaultCost, results: Results) -> bool:
    """Return whether a run that is not valid is so only because of other rows."""
    if results.valid is not False or any(isinstance(ruling, Doubt) for ruling in results.rulings):
        return False
    if cost.maybe_lost or cost.maybe_violations or cost.not_rejoined or list_unplaced_types(results):
        return False
    if cost.majority_down_s and "majority-outage" in results.broken:  # a row does not say whether it is over the promise
        return False
    if 0 < sum(row.lost or 0 for row in results.availability) < results.counts.get(LOST_WRITE, 0):  # some nodes lack further writes
        return False
    return {type_ for row in results.availability for type_ in _list_broken_types(row, results)}.issuperset(results.broken)
