"""Measures what the run of one part of an assessment has cost: the figures of its row. `row_verdict.py` judges it."""

from __future__ import annotations

from splitbrain.harness.check.losses.write_account import may_hide_loss
from splitbrain.harness.core.failures import get_expectation
from splitbrain.harness.core.failures.declaration import Expectation
from splitbrain.harness.core.verdicts.fault_costs import FaultCost
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.assessment import Part
from splitbrain.harness.store.results import Results

CRASH, NOT_RECOVERED, TWO_PRIMARIES = "unexpected-exit", "not-recovered", "two-primaries"


def add_figures(row: AssessedRow, part: Part, results: Results) -> None:
    """Fill in all of a row that has no bearing on its verdict."""
    _add_loss(row, results)
    _add_downtime(row, results)
    _add_anomalies(row, results)
    _add_costs(row, results)
    if part.steps:
        _add_other_steps(row, results)
    if part.unhealthy:
        row.recovered_s = None


def find_main_cost(results: Results) -> FaultCost | None:
    """Return the cost of the fault under which writes were down for longest, or None if no fault was injected."""
    costs = [cost for cost in results.availability if cost.ops]
    return max(costs, key=lambda cost: cost.writes.down_s if cost.writes else -1.0, default=None)


def measure_longest_outage(results: Results) -> float | None:
    """Return the seconds of the longest outage of writes or reads; None if there is no figure, or one never ended."""
    outages = [outage for cost in results.availability for outage in (cost.writes, cost.reads) if outage]
    if not all(outage.ended for outage in outages):
        return None
    return max((outage.down_s for outage in outages), default=None)


def has_lost_first_writes(results: Results) -> bool:
    """Return whether a loss reaches back to the beginning of the load, so that a longer load may have lost more."""
    return any(burst.is_initial for counts in results.at_end for loss in counts.lost for burst in loss.bursts)


def measure_loss_s(results: Results) -> float | None:
    """Return the seconds of writes that were lost; None if none were, or if nothing bounds the loss."""
    if has_lost_first_writes(results):
        return None
    return max((cost.loss_s for cost in results.availability if cost.loss_s is not None), default=None)


def _add_loss(row: AssessedRow, results: Results) -> None:
    lost = sum(counts.on_no_node for counts in results.at_end)
    is_decided = bool(results.at_end) and not any(may_hide_loss(counts) for counts in results.at_end)
    if lost or is_decided:
        row.lost = lost
    row.loss_s = measure_loss_s(results)


def _add_downtime(row: AssessedRow, results: Results) -> None:
    broken = [anomaly.witness.get("node") for anomaly in results.anomalies if anomaly.type == NOT_RECOVERED]
    row.not_recovered = [results.names.get(node, node) for node in broken if node]
    cost = find_main_cost(results)
    if cost is None:
        return
    row.new_primary = results.names.get(cost.new_primary, cost.new_primary)
    outage = cost.writes
    if outage is not None:
        row.writes_down_s = outage.down_s
    if cost.to_s is None or cost.healing_s is None:
        return
    # Starting the nodes is a part of the recovery, and some may serve long before the last one has started.
    row.fault_s = round(cost.healing_s - cost.from_s, 3)
    row.recovered_s = measure_recovery(cost, results)
    if outage is not None and outage.down_s and outage.ended:
        margin_s = min(outage.precision_s, row.fault_s / 2)  # a short absence may be within the precision
        began_before_heal = outage.from_s + margin_s < cost.healing_s  # otherwise the node's return may have caused it
        row.down_until_healed = began_before_heal and outage.to_s >= cost.healing_s


def _add_anomalies(row: AssessedRow, results: Results) -> None:
    ended = [period.to_s - period.from_s for period in results.several_primaries if period.to_s is not None]
    row.two_primaries_s = round(sum(ended, 0.0), 3)
    row.two_primaries_remain = len(ended) < len(results.several_primaries)
    if results.staleness is not None:
        row.stale_reads, row.stale_s = results.staleness.stale, results.staleness.max_s


def _add_costs(row: AssessedRow, results: Results) -> None:
    """Add what the project has never asked for. The row's downtime must be known."""
    row.left_down, row.cures = list(results.left_down), list(results.cures)
    cost = find_main_cost(results)
    if not row.left_down or not row.down_until_healed or cost is None:
        return
    # If Docker starts some of the failed nodes, nothing shows that those alone would not serve again.
    are_all_hit = get_expectation(row.failure) is Expectation.RETURN
    primaries = set() if are_all_hit else {results.names.get(node, node) for node in cost.primaries}
    row.stays_down = results.stays_down or (bool(primaries) and primaries.issubset(row.left_down))


def measure_recovery(cost: FaultCost, results: Results) -> float | None:
    """Return the seconds from the end of a fault until all nodes were ready, or None if that was not observed."""
    if cost.to_s is None or cost.healing_s is None or cost.rejoined_s is None or NOT_RECOVERED in results.broken:
        return None
    return round(cost.to_s + cost.rejoined_s - cost.healing_s, 3)


def _add_other_steps(row: AssessedRow, results: Results) -> None:
    """Give a row with several steps the last takeover and the longest recovery of any, not only those of the longest outage."""
    costs = [cost for cost in results.availability if cost.ops]
    if successors := [cost.new_primary for cost in costs if cost.new_primary]:
        row.new_primary = results.names.get(successors[-1], successors[-1])
    observed = [seconds for cost in costs if (seconds := measure_recovery(cost, results)) is not None]
    is_complete = len(observed) == len(costs)  # a recovery that was not observed may have been the longest
    row.recovered_s = max(observed, default=None) if is_complete else None
