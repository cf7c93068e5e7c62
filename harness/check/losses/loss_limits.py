"""Holds the losses of a run or file against --max-loss and the limits of a schedule's lines."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.losses.fault_costs import FaultLoss, add_losses
from splitbrain.harness.check.losses.load_edges import doubt_length
from splitbrain.harness.check.losses.loss_division import MAX_PAUSE_S, Stretch, list_stretches
from splitbrain.harness.check.losses.loss_windows import has_line_with_limit
from splitbrain.harness.core.decisions.erasure import read_erasure
from splitbrain.harness.core.events.primaries import FailoverTimes
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.settings.durations import ANY_LOSS, ANY_LOSS_S, format_upper_bound, parse_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.fault_costs import LOSS_UNDECIDED, FaultCost
from splitbrain.harness.core.verdicts.verdict import AtEnd, Loss, Reason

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


class LimitedLosses:
    """The dated losses of some accounts, divided among the faults. `rows` are those of the table of costs, and must not be empty."""

    def __init__(self, case: Case, accounts: Sequence[AtEnd], rows: list[FaultCost]) -> None:
        self._case, self._accounts = case, accounts
        self._losses = [loss for counts in accounts for loss in counts.lost]
        self._is_bounded = case.context.max_loss != ANY_LOSS or has_line_with_limit(case.history)
        self._fault_losses = add_losses(rows, self._losses, case.history)
        self.losing_rows = [row for row in rows if row.lost]
        self._limits_s = _read_own_limits(case, self._fault_losses)
        suspects = case.timeline.suspects if case.context.is_run else []
        acknowledged_s = _list_acknowledgement_times(case, self._losses)
        self._stretches = list_stretches(self._fault_losses, rows, suspects, self._limits_s, acknowledged_s)
        self._excessive = [stretch for stretch in self._stretches if any(map(_is_excessive, stretch.losses))]

    def explain_excess(self) -> str:
        """Return why the losses are certainly over a limit, or ""."""
        if self._is_bounded and _is_all_erased(self._case, self._losses):
            return "no time covers this loss, since `down` erases all data, however old it is"
        undeniable = [loss for stretch in self._excessive if not stretch.may_fit() for loss in stretch.losses if _is_excessive(loss)]
        return _explain_excess(undeniable[0].row) if undeniable else ""

    def find_doubt(self) -> Reason | None:
        """Return why they may be over a limit, or None."""
        doubt = _doubt_excess(self._excessive) or _doubt_count(self._accounts) or _doubt_limits(self._stretches, self._limits_s)
        if doubt or not self._is_bounded:
            return doubt
        return _doubt_age(self._case, self.losing_rows, self._losses) or doubt_length(self._case, self._losses)

    def describe(self) -> str:
        """State the losses as accepted ones."""
        if not self.losing_rows:
            return "accepted loss: writes that were read, but never acknowledged"
        worst = max(self.losing_rows, key=lambda row: row.loss_s or 0.0)
        writes = format_count(sum(row.lost or 0 for row in self.losing_rows), "acknowledged write")
        limit = "no limit" if worst.max_loss_s == ANY_LOSS_S else f"limit {worst.max_loss_s:g} s"
        length = f"{format_upper_bound(worst.loss_s or 0.0)} s ({limit})"
        if len(self._fault_losses) > 1:
            return f"accepted loss: {writes} under {len(self._fault_losses)} faults, each time within {length}"
        return f"accepted loss: {writes} in {length}" + (f" when {worst.occasion}" if worst.occasion else "")


def _is_all_erased(case: Case, losses: Sequence[Loss]) -> bool:
    """Return whether no node's data has survived a `down`, and the loss of the first writes confirms that."""
    erasure = read_erasure(case.context.log)
    return erasure is not None and erasure.is_total and any(burst.is_initial for loss in losses for burst in loss.bursts)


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


def _doubt_count(accounts: Sequence[AtEnd]) -> Reason | None:
    """Return a reason if undecided writes may add to the loss, or None."""
    for counts in accounts:
        if counts.may_hide_loss:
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
    failover_s = (case.context.log.first(FailoverTimes) or FailoverTimes()).failover_s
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
