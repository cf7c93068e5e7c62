"""Applies --max-loss: a fault may lose this many seconds of acknowledged writes, as the failover of an asynchronous cluster does.

The limit excuses only the loss itself. So the lost writes are erased from the history, as if they had never happened, and the checker runs
again. Whatever it still finds, such as a doubled write or a stale read of a write that survived, keeps the verdict invalid.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import inf
from typing import Protocol, runtime_checkable

import msgspec
from msgspec.structs import replace

from splitbrain.harness.check.interface.protocol import CheckContext, Checker
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import AVAILABILITY, Case, CheckRequest
from splitbrain.harness.check.losses.fault_costs import FaultLoss, add_losses
from splitbrain.harness.check.losses.load_edges import doubt_length
from splitbrain.harness.check.losses.loss_division import MAX_PAUSE_S, Stretch, list_stretches
from splitbrain.harness.check.losses.loss_windows import has_line_with_limit, has_loss_limit
from splitbrain.harness.check.losses.write_account import may_hide_loss
from splitbrain.harness.core.durations import ANY_LOSS, ANY_LOSS_S, format_upper_bound, parse_limit
from splitbrain.harness.core.erasure import read_erasure
from splitbrain.harness.core.fault_costs import LOSS_ACCEPTED, LOSS_NOT_ACCEPTED, LOSS_UNDECIDED, FaultCost
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdict import Loss, Reason, Verdict
from splitbrain.harness.history.history import History

WORKLOAD_HINT = "use --workload set, write-once, list-append, ack-queue or log"
UNDIVIDED = Reason(
    LOSS_UNDECIDED,
    "writes were lost from one fault into the next, and exceed the accepted loss if one of them lost all",
    hint="leave more time between the faults",
)
MAYBE_WITHOUT_FAULT = Reason(
    LOSS_UNDECIDED,
    "writes may have been lost without a fault, and the accepted loss covers only what a fault loses",
    hint="let the load run for longer before the first fault, with --healthy, and between the faults",
)


@runtime_checkable
class CountsLosses(Protocol):
    """A checker that finds every lost write, and dates it in `AtEnd.lost`."""

    def erase_lost_writes(self, history: History, context: CheckContext, may_vanish: Callable[[Op], bool]) -> list[Op]:
        """Return the ops to replace, so that the writes that are on no node at the end never happened.

        A write of unknown outcome that reads showed for a while is erased only if `may_vanish` is true of its invocation.
        """
        ...


def accept_losses(case: Case, request: CheckRequest, checkers: Mapping[str, Checker], verdicts: dict[str, Verdict]) -> dict[str, Verdict]:
    """Return the verdicts after the limits on lost writes, if there are any. `checkers` are those that decide, the workload's first."""
    if not checkers or not has_loss_limit(case.history, case.context):
        return verdicts
    name = next((name for name, checker in checkers.items() if isinstance(checker, CountsLosses)), next(iter(checkers)))
    checker, verdict = checkers[name], verdicts[name]
    if verdict.valid == "unknown":
        return verdicts
    if not isinstance(checker, CountsLosses):
        return verdicts | {name: _report_uncounted(verdict, "this workload cannot count lost writes", WORKLOAD_HINT)}
    if case.context.unfinished:  # an accepted loss may be the cause of any finding
        found = f"it may explain what was found ({', '.join(verdict.broken or verdict.counts)})" if verdict.valid is False else ""
        return verdicts | {
            name: Verdict.unknown(LOSS_UNDECIDED, "a loss cannot be measured without final reads", found, facts=verdict.facts)
        }
    if not verdict.at_end:
        return verdicts | {name: _report_uncounted(verdict, "no acknowledged write was read at the end", "")}
    if verdict.valid is True:
        return verdicts
    facts = verdicts[AVAILABILITY].facts if AVAILABILITY in verdicts else {}
    rows = msgspec.convert(facts.get("costs", []), list[FaultCost])
    return verdicts | run_jobs([Job(name, partial(_judge, case, checker, verdict, rows), False)], *request.budget)


def _report_uncounted(verdict: Verdict, why: str, hint: str) -> Verdict:
    if verdict.valid is False:
        return _reject(verdict, f"no loss is accepted, since {why}", hint)
    return Verdict.unknown(LOSS_UNDECIDED, f"the accepted loss was not tested, since {why}", hint=hint, facts=verdict.facts)


def _reject(verdict: Verdict, why: str, detail: str = "") -> Verdict:
    verdict.set_reasons(*verdict.list_reasons(), Reason(LOSS_NOT_ACCEPTED, why, detail))
    return verdict


def _judge(case: Case, checker: Checker, verdict: Verdict, rows: list[FaultCost]) -> Verdict:
    """Return what becomes of an invalid verdict."""
    losses = [loss for counts in verdict.at_end for loss in counts.lost]
    if sum(loss.count for loss in losses) != sum(counts.on_no_node for counts in verdict.at_end):
        return _reject(verdict, "the loss is not accepted, since it could not be dated")
    is_bounded = case.context.max_loss != ANY_LOSS or has_line_with_limit(case.history)
    if is_bounded and _is_all_erased(case, losses):
        return _reject(verdict, "no time covers this loss, since `down` erases all data, however old it is")
    if not case.context.is_run:  # a file does not say which fault lost what, so all losses count as one
        rows = [FaultCost("", [], 0.0, None, max_loss_s=parse_limit("max_loss", case.context.max_loss))]
    if not rows:
        return _reject(verdict, "only a fault may lose writes") if losses else verdict
    fault_losses = add_losses(rows, losses, case.history)
    losing = [row for row in rows if row.lost]
    limits_s = _read_own_limits(case, fault_losses)
    suspects = case.timeline.suspects if case.context.is_run else []
    stretches = list_stretches(fault_losses, rows, suspects, limits_s, _list_acknowledgement_times(case, losses))
    excessive = [stretch for stretch in stretches if any(map(_is_excessive, stretch.losses))]
    if undeniable := [loss for stretch in excessive if not stretch.may_fit() for loss in stretch.losses if _is_excessive(loss)]:
        return _reject(verdict, _explain_excess(undeniable[0].row))
    rest = _check_without_losses(case, checker, rows)
    if rest.valid is False and not losing:
        return verdict
    if rest.valid is False:
        types = rest.broken or list(rest.counts)
        example = next((anomaly.message for anomaly in rest.anomalies if anomaly.type in types), "")
        return _reject(verdict, f"that loss is accepted, but it does not explain {_count_types(rest, types)}", example)
    doubt = _doubt_excess(excessive) or _doubt_count(verdict) or _doubt_limits(stretches, limits_s)
    if is_bounded:
        doubt = doubt or _doubt_age(case, losing, losses) or doubt_length(case, losses)
    if doubt:
        return Verdict("unknown", reasons=[doubt], facts=verdict.facts, at_end=verdict.at_end)
    statement = _state_loss(losing, len(fault_losses))
    accepted = replace(verdict, valid=rest.valid, broken=[], anomalies=[replace(each, allowed=True) for each in verdict.anomalies])
    accepted.set_reasons(*rest.list_reasons(), Reason(LOSS_ACCEPTED, statement))
    accepted.facts = verdict.facts | {LOSS_ACCEPTED: statement}
    return accepted


def _is_all_erased(case: Case, losses: Sequence[Loss]) -> bool:
    """Return whether no node's data has survived a `down`, and the loss of the first writes confirms that."""
    erasure = read_erasure(case.context.events)
    return erasure is not None and erasure.is_total and any(burst.is_initial for loss in losses for burst in loss.bursts)


def _count_types(verdict: Verdict, types: Sequence[str]) -> str:
    return ", ".join(f"{type_} ×{verdict.counts.get(type_, 1):,}" for type_ in types)


def _list_acknowledgement_times(case: Case, losses: Sequence[Loss]) -> list[float]:
    """Return when operations of the same kinds as the lost writes were acknowledged."""
    import numpy as np

    outline = case.history.outline
    lost = [position for loss in losses for position in loss.ops[:2]]
    is_alike = np.isin(outline.kind, outline.kind[lost]) & np.isin(outline.f, outline.f[lost])
    return [round(time / 1e9, 3) for time in outline.time[is_alike].tolist()]


def _is_excessive(loss: FaultLoss) -> bool:
    """Return whether a loss is over the limit of its likeliest cause."""
    return loss.exceeds(loss.row.max_loss_s or 0.0)


def _explain_excess(row: FaultCost) -> str:
    """Return why a row's loss is not accepted."""
    if row.max_loss_s is None:
        return f"no loss is accepted when {row.occasion}"
    return f"{format_upper_bound(row.loss_s or 0.0)} s of writes is over the accepted loss of {row.max_loss_s:g} s"


def _doubt_excess(stretches: Sequence[Stretch]) -> Reason | None:
    """Return why losses that are over the limits of their likeliest causes may still be acceptable, or None if there are none."""
    if not stretches:
        return None
    has_no_cause = any(loss.injection is None for stretch in stretches for loss in stretch.losses)
    return MAYBE_WITHOUT_FAULT if has_no_cause else UNDIVIDED


def _doubt_count(verdict: Verdict) -> Reason | None:
    """Return a reason if undecided writes may add to the loss, or None."""
    for counts in filter(may_hide_loss, verdict.at_end):
        doubt = counts.doubts[0]
        return Reason(LOSS_UNDECIDED, "more writes may be lost than is accepted", doubt.describe(), doubt.hint)
    return None


def _doubt_limits(stretches: Sequence[Stretch], limits_s: Mapping[int, float]) -> Reason | None:
    """Return why losses that are within the limits of their rows may exceed that of the fault that caused them, or None."""
    for loss in (loss for stretch in stretches for loss in stretch.losses):
        if loss.injection is not None and loss.exceeds(limits_s[loss.injection.index]):
            headline = f"the loss is accepted for an overlapping fault, but not for its likeliest cause, the fault {loss.injection.f}"
            hint = "give each of these lines the same max_loss, or leave time between them"
            return Reason(LOSS_UNDECIDED, headline, f"that was when {loss.row.occasion}", hint)
    if any(stretch.may_exceed() for stretch in stretches):
        return UNDIVIDED
    return None


def _read_own_limits(case: Case, losses: Sequence[FaultLoss]) -> dict[int, float]:
    """Map the injection of each candidate to the loss that its line, or else --max-loss, accepts."""
    failover_s = next((event.get("T", 1.0) for event in case.context.events if event["event"] == "failover"), 1.0)
    default_s = parse_limit("max_loss", case.context.max_loss, failover_s) or 0.0
    return {injection.index: _get_limit(injection, default_s) for loss in losses for injection in loss.candidates}


def _get_limit(injection: Op, default_s: float) -> float:
    return float(injection.value.get("max_loss_s", default_s)) if isinstance(injection.value, dict) else default_s


def _doubt_age(case: Case, rows: Sequence[FaultCost], losses: Sequence[Loss]) -> Reason | None:
    """Return a reason if lost writes were still read when they were older than the limit, and a later fault may have lost them."""
    row_of = {injection: row for row in rows for injection in row.ops}
    for loss in losses:
        if not loss.candidates or (row := row_of.get(loss.candidates[0])) is None:
            continue
        too_old_s = loss.acknowledged_s[1] + max(row.max_loss_s or 0.0, MAX_PAUSE_S)
        latest = case.history.ops[max(set(loss.candidates).intersection(row.ops))]
        if loss.between_s[0] > too_old_s and latest.time / 1e9 > too_old_s:
            headline = f"the fault {latest.f} may have lost writes that were older than the accepted loss"
            return Reason(LOSS_UNDECIDED, headline, f"that was when {row.occasion}", "leave time between the faults")
    return None


def _check_without_losses(case: Case, checker: Checker, rows: Sequence[FaultCost]) -> Verdict:
    periods = [_find_losable_period(row, row.max_loss_s) for row in rows if row.max_loss_s]

    def may_vanish(invocation: Op) -> bool:
        return any(from_s <= invocation.time / 1e9 <= to_s for from_s, to_s in periods)

    return check_after_erasing(case, checker, may_vanish)


def check_after_erasing(case: Case, checker: Checker, may_vanish: Callable[[Op], bool]) -> Verdict:
    """Return the verdict on the history without its lost writes. See `CountsLosses` for `may_vanish`."""
    assert isinstance(checker, CountsLosses)
    erased = History(list(case.history.ops), case.history.header)
    erased.replace_ops(checker.erase_lost_writes(erased, case.context, may_vanish))
    return checker.check(erased, case.context)


def _find_losable_period(row: FaultCost, limit_s: float) -> tuple[float, float]:
    """Return between which times a row's faults may lose writes that were never acknowledged."""
    return row.from_s - limit_s, inf if row.to_s is None else row.to_s + limit_s


def _state_loss(rows: Sequence[FaultCost], fault_count: int) -> str:
    if not rows:
        return "accepted loss: writes that were read, but never acknowledged"
    worst = max(rows, key=lambda row: row.loss_s or 0.0)
    writes = format_count(sum(row.lost or 0 for row in rows), "acknowledged write")
    limit = "no limit" if worst.max_loss_s == ANY_LOSS_S else f"limit {worst.max_loss_s:g} s"
    length = f"{format_upper_bound(worst.loss_s or 0.0)} s ({limit})"
    if fault_count > 1:
        return f"accepted loss: {writes} under {fault_count} faults, each time within {length}"
    return f"accepted loss: {writes} in {length}" + (f" when {worst.occasion}" if worst.occasion else "")
