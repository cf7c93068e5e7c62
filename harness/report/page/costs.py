"""Prepares what each fault cost for report.html: the table near the top, and the bars of the timeline."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from splitbrain.harness.core.error_words import reword_op_error
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.verdicts.fault_costs import FaultCost, Outage
from splitbrain.harness.report.fault_costs import describe_precision, describe_steps, find_worst_row, list_cost_rows
from splitbrain.harness.store.results import Results

WRITES_DOWN, READS_DOWN, REJOINING = LANES = ("writes down", "reads down", "rejoining")


class CostTable(NamedTuple):
    """The cells of the table, a sentence on how precise its times are, and for each row what its faults did."""

    heading: list[str]
    rows: list[list[str]]
    precision: str
    steps: Sequence[str] = ()
    worst: int = 0  # the position of the row that the page scrolls to


class CostBar(NamedTuple):
    """A bar in one of the LANES, in seconds. `label` is written on it, and `says` is its tooltip."""

    lane: str
    left: float
    right: float
    label: str
    says: str


def build_cost_table(results: Results) -> CostTable | None:
    """Return the table, or None if it has no rows."""
    rows = [[escape_line(cell) for cell in row] for row in list_cost_rows(results)]
    steps = [describe_steps(row, results) for row in results.availability]
    if len(rows) < 2:
        return None
    return CostTable(rows[0], rows[1:], escape_line(describe_precision(results)), steps, find_worst_row(results.availability))


def list_cost_bars(costs: Sequence[FaultCost], stop_s: float) -> Iterator[CostBar]:
    """Yield a bar for each outage and each rejoin. That of a node that never rejoined ends at `stop_s`."""
    for cost in costs:
        for lane, outage in ((WRITES_DOWN, cost.writes), (READS_DOWN, cost.reads)):
            if outage is not None and outage.down_s:
                says = f"{cost.fault}: {lane} {_describe_outage(outage)}"
                yield CostBar(lane, outage.from_s, outage.to_s, f"{outage.down_s:.1f} s", says)
        if cost.to_s is None:
            continue
        if cost.not_rejoined:
            label = f"{', '.join(cost.not_rejoined)} did not rejoin"
            yield CostBar(REJOINING, cost.to_s, max(cost.to_s, stop_s), label, f"{cost.fault}: {label}")
        elif cost.rejoined_s:
            says = f"{cost.fault}: rejoined {cost.rejoined_s:.1f} s after the fault was lifted"
            yield CostBar(REJOINING, cost.to_s, cost.to_s + cost.rejoined_s, f"{cost.rejoined_s:.1f} s", says)


def _describe_outage(outage: Outage) -> str:
    text = f"for {outage.down_s:.1f} s (±{outage.precision_s:.2g} s)"
    if outage.keys:
        text += " on some keys"
    if not outage.ended:
        text += ", until the load ended"
    return f"{text}; commonest error: {reword_op_error(outage.error)}" if outage.error else text
