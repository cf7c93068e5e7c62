"""Tells whether a loss touches the beginning or the end of the load. A longer load might then have lost more."""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.core.verdicts.fault_costs import LOSS_UNDECIDED
from splitbrain.harness.core.verdicts.verdict import Loss, Reason

MIN_SURVIVING_NS = 500_000_000  # a loss has a known length if the writes of this much time before and after it survived
LONGER_START_HINT = "let the load run for longer than the accepted loss before the first fault, with --healthy; or give --max-loss any"


def doubt_length(case: Case, losses: Sequence[Loss]) -> Reason | None:
    """Return a reason if only the beginning or the end of the load has kept a loss short, or None."""
    if not losses:
        return None
    outline = case.history.outline
    first_lost, last_lost = min(loss.ops[0] for loss in losses), max(loss.ops[1] for loss in losses)
    final_start = min((phase.start for phase in case.context.phases if phase.name == "final"), default=inf)
    is_alike = (outline.kind == outline.kind[last_lost]) & (outline.f == outline.f[last_lost]) & (outline.time < final_start)
    acknowledged_at = outline.time[is_alike]
    if acknowledged_at.max(initial=outline.time[last_lost]) - outline.time[last_lost] < MIN_SURVIVING_NS:
        headline = "writes were still being lost when the load ended, so the loss may exceed the accepted one"
        return Reason(LOSS_UNDECIDED, headline, hint="let the load go on for longer after the last fault, with --time-limit")
    if outline.time[first_lost] - acknowledged_at.min() < MIN_SURVIVING_NS:
        headline = "even the first writes of the load were lost, so the fault may lose more than is accepted"
        return Reason(LOSS_UNDECIDED, headline, hint=LONGER_START_HINT)
    return None
