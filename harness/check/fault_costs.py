"""Completes the table of fault costs with the lost writes, which the workload's checker has counted.

Without reads under load, a history shows only when the lost writes were acknowledged. That is usually enough: an isolated primary loses
what it acknowledges from the start of the partition on, and a crash loses what was acknowledged up to it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Sequence

import msgspec

from splitbrain.harness.check.case import Case
from splitbrain.harness.core.fault_costs import NO_FAULT, NO_FAULT_OCCASION, Burst, FaultCost
from splitbrain.harness.core.verdict import Loss
from splitbrain.harness.store.results import Results

NEAR_S = 1.0  # writes this close to an injection were in flight, or not yet replicated
IN_FLIGHT_S = 0.25
BEFORE_FAULTS = -1


def add_fault_costs(case: Case, results: Results) -> None:
    """Move the availability checker's rows to `results.availability`, and add the lost writes."""
    facts = results.checkers.get("availability", {}).get("facts") or {}
    results.availability = msgspec.convert(facts.pop("costs", []), list[FaultCost])
    if not case.context.is_run:  # a file has rows only for its outages
        return
    counted = [each for each in results.at_end if each.of != "keys"]  # a register shows only the latest write of each key
    losses = [loss for each in counted for loss in each.lost]
    if not results.availability or not counted:
        return
    if sum(loss.count for loss in losses) != sum(each.on_no_node for each in counted):  # the checker does not know when
        return
    if not losses and any(each.on_some_nodes or each.unread for each in counted):  # "0" would say that all is well
        return
    _add_losses(results.availability, losses)


def _add_losses(rows: list[FaultCost], losses: Sequence[Loss]) -> None:
    with_faults = [row for row in rows if row.ops]
    bursts_by_row: dict[int, list[Burst]] = defaultdict(list)
    for loss in losses:
        witnessed = _find_witnessed_row(with_faults, loss)
        for burst in loss.bursts:
            bursts_by_row[_choose_row(with_faults, burst) if witnessed is None else witnessed].append(burst)
    if BEFORE_FAULTS in bursts_by_row and rows[0].ops:
        rows.insert(0, FaultCost(NO_FAULT, [], 0.0, rows[0].from_s, occasion=NO_FAULT_OCCASION))
    for position, row in enumerate(rows, 0 if rows[0].ops else BEFORE_FAULTS):
        bursts = bursts_by_row[position]
        row.lost = sum(burst.count for burst in bursts)
        if bursts:
            row.lost_over_s = round(max(burst.to_s for burst in bursts) - min(burst.from_s for burst in bursts), 3)


def _find_row(rows: Sequence[FaultCost], time_s: float) -> int:
    """Return the position of the last row that began by this time, or BEFORE_FAULTS."""
    return bisect_right(rows, time_s, key=lambda row: row.from_s) - 1


def _find_witnessed_row(rows: Sequence[FaultCost], loss: Loss) -> int | None:
    """Return the only fault that began between a read that showed the writes and one that missed them, or None."""
    present, missing = (_find_row(rows, time_s) for time_s in loss.between_s)
    if not loss.seen or missing != present + 1:
        return None
    if present != BEFORE_FAULTS and loss.between_s[0] <= (rows[present].to_s or 0.0) + NEAR_S:  # an isolated primary shows them too
        return None
    return missing


def _choose_row(rows: Sequence[FaultCost], burst: Burst) -> int:
    """Return the fault with which a burst began, or else the one that it led up to or ended under."""
    # Among dense faults, the next one may begin within NEAR_S of writes that were all made under this one.
    current = _find_row(rows, burst.from_s)
    if current != BEFORE_FAULTS and burst.to_s <= (rows[current].to_s or 0.0) and _find_row(rows, burst.to_s + IN_FLIGHT_S) == current:
        return current
    at_start = _find_row(rows, burst.from_s + NEAR_S)
    if at_start != BEFORE_FAULTS and burst.from_s <= rows[at_start].from_s + NEAR_S and not burst.is_initial:
        return at_start
    at_end = _find_row(rows, burst.to_s)
    if at_end != BEFORE_FAULTS and burst.to_s <= rows[at_end].from_s + NEAR_S:
        return at_end
    return _find_row(rows, burst.to_s + NEAR_S)
