"""Completes the table of fault costs with the lost writes, which the workload's checker has counted.

Each loss is counted in the row of its likeliest candidate (windows.py). The rows of its other candidates say that they are not cleared.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

import msgspec

from splitbrain.harness.check.case import Case
from splitbrain.harness.core.fault_costs import NO_FAULT, NO_FAULT_OCCASION, FaultCost
from splitbrain.harness.core.verdict import Loss
from splitbrain.harness.store.results import Results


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
    if all(loss.candidates is not None for loss in losses):
        _add_losses(results.availability, losses)


def _add_losses(rows: list[FaultCost], losses: Sequence[Loss]) -> None:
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
            row.lost_over_s = round(max(times) - min(times), 3)
    if is_first_row_added and not rows[0].lost:
        del rows[0]


def _list_candidate_rows(rows: Sequence[FaultCost], loss: Loss) -> list[int]:
    """Return the positions of the rows that may answer for a loss, the likeliest first. Row 0 is that of no fault."""
    row_of = {injection: position for position, row in enumerate(rows) for injection in row.ops}
    positions = list(dict.fromkeys(row_of[injection] for injection in loss.candidates or () if injection in row_of))
    return [0, *positions] if loss.may_need_no_fault or not positions else positions
