"""Keeps a file's verdict only if it also holds in the order of the file's times.

Where lines and times disagree, nothing says which is right. A recorder may write its lines late, and clocks may differ. Jepsen's times
are slightly out of order in most files, so rejecting them is no answer either.

A precedence only ever forbids something. So a valid verdict is in doubt only if the times add one, and an invalid one only if they deny
one. Only then is the history checked a second time.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from splitbrain.harness.check.jobs.case import STATS, Case
from splitbrain.harness.core.verdicts.rulings import ALL, Doubt, decide
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.history.history import History
from splitbrain.harness.history.time_order import Precedence, TimeOrder, find_time_order, sort_by_time
from splitbrain.harness.store.results import Results

if TYPE_CHECKING:
    from splitbrain.harness.history.time_order import Ints

DISPUTED_ORDER = "disputed-order"
ORDER_HINT = "if all times come from one clock, add --order times; if each line was written as it happened, add --order lines"
SORTED = "the lines are not in the order of their times, so they were sorted by time, and operations are numbered in that order"
Check = Callable[[Callable[[], Case]], tuple[Case, Results]]  # checks the case that its argument returns


def confirm_by_times(case: Case, results: Results, check: Check) -> tuple[Case, Results]:
    """Return the verdict on which both orders agree, or else `unknown`, with the case whose ops the results quote."""
    if results.valid == "unknown" or (order := find_time_order(case.history)) is None:
        return case, results
    disputed = order.find_added() if results.valid else order.find_denied()
    if disputed is None:
        return case, results
    sorted_case, by_times = check(partial(sort_case, case))
    example = _describe_dispute(case.history, disputed)
    if by_times.valid != results.valid:
        reason = f"the history is {results.label} in the order of its lines, but {by_times.label} in the order of its times"
        return case, _void_all(results, Reason(DISPUTED_ORDER, reason, example, ORDER_HINT))
    sources = order.list_sources(len(case.history))
    violations = [anomaly for anomaly in by_times.anomalies if anomaly.type in by_times.broken and not anomaly.allowed]
    if violations and all(order.has_arbitrary_tie(sources[anomaly.ops].tolist()) for anomaly in violations):
        reason = "the times contradict the order of the lines, and are too coarse to confirm a violation"
        hint = "record finer times; if each line was written as it happened, add --order lines"
        return case, _void_all(results, Reason(DISPUTED_ORDER, reason, example, hint))
    if results.valid is True or _are_confirmed(results, by_times, order, sources):
        results.notes.append("the times of some lines contradict their order, but both orders give this verdict")
        return case, results
    return sorted_case, by_times


def sort_case(case: Case) -> Case:
    """Return the case with its history in the order of its times."""
    if (order := find_time_order(case.history)) is None:
        return case
    history = sort_by_time(case.history, order)
    history.note_interpretation(SORTED)
    return case._replace(history=history)


def _void_all(results: Results, reason: Reason) -> Results:
    """Return the results under a doubt that voids all findings. Only their notes and statistics remain."""
    rulings = [*results.rulings, Doubt(DISPUTED_ORDER, reason, voids=(ALL,))]
    undecided = {"valid": "unknown", "reason": reason.text(), "codes": [reason.code]}
    checkers = {name: entry if name == STATS.name else dict(undecided) for name, entry in results.checkers.items()}
    voided = Results(results.schema, results.path, decide(rulings).valid, checkers=checkers, rulings=rulings)
    voided.expected, voided.notes = results.expected, results.notes
    voided.set_reasons(reason)
    return voided


def _are_confirmed(by_lines: Results, by_times: Results, order: TimeOrder, sources: Ints) -> bool:
    """Return whether the findings in the order of the lines, whose numbers match the file, also stand by the times."""
    if by_lines.counts != by_times.counts:
        return False
    found_again = {(anomaly.type, frozenset(sources[anomaly.ops].tolist())) for anomaly in by_times.anomalies}
    others = [anomaly for anomaly in by_lines.anomalies if (anomaly.type, frozenset(anomaly.ops)) not in found_again]
    return all(order.select(anomaly.ops).find_denied() is None for anomaly in others)


def _describe_dispute(history: History, disputed: Precedence) -> str:
    above, below = (history.ops[position] for position in sorted(disputed))
    return (
        f"op {below.index} ({below.type} {below.f}, time {below.time}) "
        f"stands below op {above.index} ({above.type} {above.f}, time {above.time})"
    )
