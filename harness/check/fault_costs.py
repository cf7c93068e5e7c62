"""Completes the table of fault costs with the lost and doubled writes, which the workload's checker has counted.

Each loss is counted in the row of its likeliest candidate (windows.py). The rows of its other candidates say that they are not cleared.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Sequence

import msgspec

from splitbrain.harness.check.case import Case
from splitbrain.harness.core.behind import find_behind_event
from splitbrain.harness.core.fault_costs import NO_FAULT, NO_FAULT_OCCASION, FaultCost
from splitbrain.harness.core.verdict import Loss
from splitbrain.harness.store.results import Results

MAX_IN_FLIGHT_S = 0.1
MAX_LAST_WRITE_AGE_S = 1.0  # if the last lost write is older when its fault begins, later writes have survived


def add_fault_costs(case: Case, results: Results) -> None:
    """Move the availability checker's rows to `results.availability`, and add the lost writes."""
    facts = results.checkers.get("availability", {}).get("facts") or {}
    results.availability = msgspec.convert(facts.pop("costs", []), list[FaultCost])
    doubled = [facts.pop("doubled_ops") for entry in results.checkers.values() if "doubled_ops" in (facts := entry.get("facts", {}))]
    if not case.context.is_run:  # a file has rows only for its outages
        return
    if behind := find_behind_event(case.context.events):
        results.tested["application"] = behind["application"]
    _add_counted_losses(results)
    if doubled and results.availability:
        _add_doubled(results.availability, _list_completion_times(case, doubled[0]))


def _list_completion_times(case: Case, invocations: Sequence[int]) -> list[float]:
    """Return when these requests ended. One that a fault made the application retry may have begun just before that fault."""
    import numpy as np

    outline = case.history.outline
    invoked, done = outline.calls()
    return [time / 1e9 for time in outline.time[done[np.isin(invoked, invocations)]].tolist()]


def _add_doubled(rows: list[FaultCost], times_s: Sequence[float]) -> None:
    if times_s and min(times_s) < rows[0].from_s:
        rows.insert(0, FaultCost(NO_FAULT, [], 0.0, rows[0].from_s, occasion=NO_FAULT_OCCASION))
    counts = Counter(bisect_right(rows, time_s, key=lambda row: row.from_s) - 1 for time_s in times_s)
    for position, row in enumerate(rows):
        row.doubled = counts[position]


def _add_counted_losses(results: Results) -> None:
    counted = [each for each in results.at_end if each.of != "keys"]  # a register shows only the latest write of each key
    losses = [loss for each in counted for loss in each.lost]
    if not results.availability or not counted:
        return
    if sum(loss.count for loss in losses) != sum(each.on_no_node for each in counted):  # the checker does not know when
        return
    if not losses and any(each.on_some_nodes or each.unread for each in counted):  # "0" would say that all is well
        return
    if all(loss.candidates is not None for loss in losses):
        add_losses(results.availability, losses)


def add_losses(rows: list[FaultCost], losses: Sequence[Loss]) -> None:
    """Count each loss in the row of its likeliest cause, and compare it with that row's limit."""
    is_first_row_added = bool(rows[0].ops)
    if is_first_row_added:
        rows.insert(0, FaultCost(NO_FAULT, [], 0.0, rows[0].from_s, occasion=NO_FAULT_OCCASION))
    counted: dict[int, list[Loss]] = defaultdict(list)
    for loss in losses:
        likeliest, *others = _list_candidate_rows(rows, loss)
        counted[likeliest].append(loss)
        if others:
            rows[likeliest].lost_in_doubt += loss.count
        for position in others:
            rows[position].maybe_lost += loss.count
    for position, row in enumerate(rows):
        row.lost = sum(loss.count for loss in counted[position])
        if times := [time_s for loss in counted[position] for time_s in loss.acknowledged_s]:
            _measure_loss(row, min(times), max(times))
    if is_first_row_added and not rows[0].lost:
        del rows[0]


def _measure_loss(row: FaultCost, first_s: float, last_s: float) -> None:
    row.lost_from_s, row.lost_over_s = first_s, round(last_s - first_s, 3)
    # Who accepts losing the last 5 s of writes does not accept losing one write that is a minute old.
    is_old = last_s < row.from_s - MAX_LAST_WRITE_AGE_S
    row.loss_s = round(row.from_s - first_s, 3) if is_old else row.lost_over_s
    if row.max_loss_s is not None:
        row.lost_too_much = row.loss_s > row.max_loss_s or row.max_loss_s == 0


def _list_candidate_rows(rows: Sequence[FaultCost], loss: Loss) -> list[int]:
    """Return the positions of the rows that may answer for a loss, the likeliest first. Row 0 is that of no fault."""
    row_of: dict[int, int] = {}
    for position, row in enumerate(rows):
        for injection in row.ops:
            # A rolling restart has a row for each node. The turn with which the loss ended answers for it.
            if injection not in row_of or row.from_s <= loss.acknowledged_s[1] + MAX_IN_FLIGHT_S:
                row_of[injection] = position
    positions = list(dict.fromkeys(row_of[injection] for injection in loss.candidates or () if injection in row_of))
    return [0, *positions] if loss.may_need_no_fault or not positions else positions
