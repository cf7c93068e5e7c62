"""Applies --max-loss: a fault may lose this many seconds of acknowledged writes, as the failover of an asynchronous cluster does.

The limit excuses only the loss itself. So the lost writes are erased from the history, as if they had never happened, and the checker runs
again. Whatever it still finds, such as a doubled write or a stale read of a write that survived, keeps the verdict invalid.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import msgspec

from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import AVAILABILITY
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.losses.erasing import WORKLOAD_HINT, CountsLosses, check_without_losses
from splitbrain.harness.check.losses.loss_windows import has_loss_limit
from splitbrain.harness.core.settings.durations import parse_limit
from splitbrain.harness.core.verdicts.checker_rulings import list_rulings
from splitbrain.harness.core.verdicts.fault_costs import LOSS_ACCEPTED, LOSS_NOT_ACCEPTED, LOSS_UNDECIDED, FaultCost
from splitbrain.harness.core.verdicts.rulings import Doubt, Ruling, Waiver
from splitbrain.harness.core.verdicts.verdict import Reason, Verdict

MAX_LOSS = "max-loss"


def apply_loss_limit(evidence: Evidence) -> Iterator[Ruling]:
    """Yield a waiver for a loss within the limit, a doubt if that is open, and otherwise a waiver that allows nothing and says why."""
    case, checkers = evidence.case, evidence.checkers
    if not checkers or not has_loss_limit(case.history, case.context):
        return
    name = next((name for name, checker in checkers.items() if isinstance(checker, CountsLosses)), next(iter(checkers)))
    verdict = evidence.verdicts[name]
    if verdict.valid == "unknown":
        return
    if not isinstance(checkers[name], CountsLosses):
        yield _rule_on_uncounted(name, verdict, "this workload cannot count lost writes", WORKLOAD_HINT)
    elif case.context.unfinished:  # an accepted loss may be the cause of any finding
        found = f"it may explain what was found ({', '.join(verdict.broken or verdict.counts)})" if verdict.valid is False else ""
        reason = Reason(LOSS_UNDECIDED, "a loss cannot be measured without final reads", found)
        yield Doubt(name, reason, voids=evidence.cover_findings(name))
    elif not verdict.at_end:
        yield _rule_on_uncounted(name, verdict, "no acknowledged write was read at the end")
    elif verdict.valid is False:
        yield from _rule_on_findings(evidence, name)


def _rule_on_uncounted(name: str, verdict: Verdict, why: str, hint: str = "") -> Ruling:
    if verdict.valid is False:
        return _refuse(f"no loss is accepted, since {why}", hint)
    return Doubt(name, Reason(LOSS_UNDECIDED, f"the accepted loss was not tested, since {why}", hint=hint))


def _rule_on_findings(evidence: Evidence, name: str) -> list[Ruling]:
    """Return what the limits make of the findings of the checker that counts the losses."""
    from splitbrain.harness.check.losses.loss_limits import LimitedLosses  # slow to import, and most checks have no limit

    accounts = evidence.verdicts[name].at_end
    lost = sum(counts.on_no_node for counts in accounts)
    if lost != sum(loss.count for counts in accounts for loss in counts.lost):
        return [_refuse("the loss is not accepted, since it could not be dated")]
    rows = _list_rows(evidence)
    if not rows:
        return [_refuse("only a fault may lose writes")] if lost else []
    losses = LimitedLosses(evidence.case, accounts, rows)
    if excess := losses.explain_excess():
        return [_refuse(excess)]

    job = Job(name, partial(check_without_losses, evidence.case, evidence.checkers[name], rows), False)
    rest = run_jobs([job], *evidence.request.budget)[name]
    if rest.valid is False:
        return [_refuse_for_rest(rest)] if lost else []
    findings = evidence.cover_findings(name)
    if doubt := losses.find_doubt():
        return [Doubt(name, doubt, voids=findings)]
    return [*list_rulings(name, rest), Waiver(MAX_LOSS, Reason(LOSS_ACCEPTED, losses.describe()), allows=findings)]


def _list_rows(evidence: Evidence) -> list[FaultCost]:
    """Return new rows of the table of costs, each with its limit."""
    context = evidence.case.context
    if not context.is_run:  # a file does not say which fault lost what, so all losses count as one
        return [FaultCost("", [], 0.0, None, max_loss_s=parse_limit("max_loss", context.max_loss))]
    facts = evidence.verdicts[AVAILABILITY].facts if AVAILABILITY in evidence.verdicts else {}
    return msgspec.convert(facts.get("costs", []), list[FaultCost])


def _refuse_for_rest(rest: Verdict) -> Waiver:
    types = rest.broken or list(rest.counts)
    counted = ", ".join(f"{type_} ×{rest.counts.get(type_, 1):,}" for type_ in types)
    example = next((anomaly.message for anomaly in rest.anomalies if anomaly.type in types), "")
    return _refuse(f"that loss is accepted, but it does not explain {counted}", example)


def _refuse(why: str, detail: str = "") -> Waiver:
    return Waiver(MAX_LOSS, Reason(LOSS_NOT_ACCEPTED, why, detail))
