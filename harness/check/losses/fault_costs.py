"""Completes the table of fault costs with the lost and doubled writes, which the workload's checker has counted.

Each loss is counted in the row of its likeliest candidate (windows.py). The rows of its other candidates say that they are not cleared.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import accumulate
from typing import NamedTuple

import msgspec

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.losses.accepting_limit import add_accepting_limit
from splitbrain.harness.check.losses.loss_windows import LAG_NS
from splitbrain.harness.check.losses.write_account import may_hide_loss
from splitbrain.harness.check.timeline.phases import find_final_start
from splitbrain.harness.core.events.load import Behind
from splitbrain.harness.core.op import FAIL, Op
from splitbrain.harness.core.records.not_leader import is_not_leader
from splitbrain.harness.core.verdicts.fault_costs import NO_FAULT, NO_FAULT_OCCASION, FaultCost
from splitbrain.harness.core.verdicts.verdict import AtEnd, Loss
from splitbrain.harness.history.history import History
from splitbrain.harness.store.results import Results

MAX_IN_FLIGHT_S = 0.1
MAX_LAST_WRITE_AGE_S = 1.0  # if the last lost write is older when its fault begins, later writes have survived


class Uptime:
    """Measures time without the outages of writes. Nothing was acknowledged in these, so they are no part of a loss."""

    def __init__(self, rows: Sequence[FaultCost]) -> None:
        outages = [row.writes for row in rows if row.writes is not None]
        longest = [(outage.from_s, outage.to_s) for outage in outages if outage.down_s and not outage.keys]
        self._down = sorted(longest + [span for outage in outages for span in outage.others_at_s])
        self._totals_s = list(accumulate(to_s - from_s for from_s, to_s in self._down))

    def measure(self, from_s: float, to_s: float) -> float:
        """Return the seconds between two times in which writes were served."""
        return round(max(0.0, self.convert(to_s) - self.convert(from_s)), 3)

    def convert(self, time_s: float) -> float:
        """Return a time on a clock that stands still during outages."""
        latest = bisect_right(self._down, time_s, key=lambda span: span[0]) - 1
        if latest < 0:
            return round(time_s, 3)
        return round(max(time_s, self._down[latest][1]) - self._totals_s[latest], 3)


class FaultLoss(NamedTuple):
    """The lost writes whose likeliest cause is one fault of a row, and when the first and the last were acknowledged.

    `candidates` are the injections of all faults that may have lost some of them. `parts` are the checker's groups of these writes.
    """

    row: FaultCost
    injection: Op | None
    first_s: float
    last_s: float
    uptime: Uptime
    candidates: Sequence[Op]
    parts: Sequence[Loss]

    @property
    def fault_s(self) -> float:
        """When the fault began; in a rolling restart, when this row's turn began. Without a fault, when the loss began."""
        return max(self.row.from_s, self.injection.time / 1e9) if self.injection else self.first_s

    @property
    def length_s(self) -> float:
        """The seconds of writes that were lost."""
        return measure_loss(*map(self.uptime.convert, (self.first_s, self.last_s, self.fault_s)))

    def exceeds(self, limit_s: float) -> bool:
        """Return whether it is over a limit. A single write takes no time, but exceeds a limit of 0."""
        return self.length_s > limit_s or limit_s == 0


def measure_loss(first_s: float, last_s: float, fault_s: float) -> float:
    """Return the length of a loss, from the times of its first write, its last write and its fault. These exclude outages."""
    # Who accepts losing the last 5 s of writes does not accept losing one write that is a minute old.
    is_old = fault_s - last_s > MAX_LAST_WRITE_AGE_S
    return round((fault_s if is_old else last_s) - first_s, 3)


def add_fault_costs(case: Case, results: Results) -> None:
    """Move the availability checker's rows to `results.availability`, and add the lost writes."""
    facts = results.checkers.get("availability", {}).get("facts") or {}
    results.availability = msgspec.convert(facts.pop("costs", []), list[FaultCost])
    doubled = [own.pop("doubled_ops") for entry in results.checkers.values() if "doubled_ops" in (own := entry.get("facts", {}))]
    if not case.context.is_run:  # a file has rows only for its outages
        return
    if behind := case.context.log.first(Behind):
        results.tested["application"] = behind.application
    _add_counted_losses(results, case)
    add_accepting_limit(case, results)
    if "rows" in facts:  # limits apply to whole groups of faults, so those are divided only now
        results.availability = msgspec.convert(facts.pop("rows"), list[FaultCost])
        _add_counted_losses(results, case)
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


def _has_silent_nodes(counts: AtEnd, case: Case) -> bool:
    """Return whether a node gave no answer to the final reads. A follower's refusal is an answer, if another node served them."""
    start = find_final_start(case.context.log)
    if not counts.unread or not counts.nodes or start is None:
        return bool(counts.unread)
    history = case.history
    refused = history.where(history.outline.of_clients(FAIL) & (history.outline.time >= start))
    return not {op.node for op in refused if is_not_leader(op.error)}.issuperset(counts.unread)


def _add_counted_losses(results: Results, case: Case) -> None:
    counted = [each for each in results.at_end if each.of != "keys"]  # a register shows only the latest write of each key
    losses = [loss for each in counted for loss in each.lost]
    if not results.availability or not counted:
        return
    if sum(loss.count for loss in losses) != sum(each.on_no_node for each in counted):  # the checker does not know when
        return
    if not losses and any(each.on_some_nodes or may_hide_loss(each) or _has_silent_nodes(each, case) for each in counted):
        return  # "0" would say that all is well
    if all(loss.candidates is not None for loss in losses):
        add_losses(results.availability, losses, case.history)
    if any(map(may_hide_loss, counted)):
        for row in results.availability:
            row.lost = row.lost or None


def add_losses(rows: list[FaultCost], losses: Sequence[Loss], history: History) -> list[FaultLoss]:
    """Count each loss in the row of its likeliest cause, and compare it with that row's limit. Return what each fault lost."""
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
    fault_losses: list[FaultLoss] = []
    uptime = Uptime(rows)
    for position, row in enumerate(rows):
        row.lost = sum(loss.count for loss in counted[position])
        if own := _divide_among_faults(row, counted[position], history, uptime):
            _measure_loss(row, own)
            fault_losses += own
    if is_first_row_added and not rows[0].lost:
        del rows[0]
    return fault_losses


def _divide_among_faults(row: FaultCost, losses: Sequence[Loss], history: History, uptime: Uptime) -> list[FaultLoss]:
    """Divide a row's losses. One long fault, such as slow links, may join several failovers in a row."""
    by_likeliest: dict[int | None, list[Loss]] = defaultdict(list)
    for loss in losses:
        by_likeliest[next((injection for injection in loss.candidates or () if injection in row.ops), None)].append(loss)
    divided = []
    for index, parts in by_likeliest.items():
        injection = None if index is None else history.ops[index]
        times = [time_s for part in parts for time_s in part.acknowledged_s]
        candidates = sorted({each for part in parts for each in part.candidates or ()})
        divided.append(FaultLoss(row, injection, min(times), max(times), uptime, [history.ops[each] for each in candidates], parts))
    return divided


def _measure_loss(row: FaultCost, losses: Sequence[FaultLoss]) -> None:
    row.lost_from_s = min(loss.first_s for loss in losses)
    row.lost_over_s = losses[0].uptime.measure(row.lost_from_s, max(loss.last_s for loss in losses))
    longest = max(losses, key=lambda loss: loss.length_s)
    row.loss_s = longest.length_s
    if row.max_loss_s is not None:
        row.lost_too_much = longest.exceeds(row.max_loss_s)


def _list_candidate_rows(rows: Sequence[FaultCost], loss: Loss) -> list[int]:
    """Return the positions of the rows that may answer for a loss, the likeliest first. Row 0 is that of no fault."""
    present_s = max(loss.acknowledged_s[1] + MAX_IN_FLIGHT_S, loss.between_s[0] - LAG_NS / 1e9)
    row_of: dict[int, int] = {}
    for position, row in enumerate(rows):
        for injection in row.ops:
            # A rolling restart has a row for each node. The turn in which the writes were last acknowledged or read answers for them.
            if injection not in row_of or row.from_s <= present_s:
                row_of[injection] = position
    positions = list(dict.fromkeys(row_of[injection] for injection in loss.candidates or () if injection in row_of))
    return [0, *positions] if loss.may_need_no_fault or not positions else positions
