"""Judges the writes that `down` and `up` have erased.

A throwaway project never asked for its data to last, so that loss is shown, but breaks no promise. As with --max-loss, the lost writes are
taken out of the history, which is checked again, so that nothing else is excused.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from math import inf

from msgspec.structs import replace

from splitbrain.harness.check.interface.protocol import Checker
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import Case, CheckRequest
from splitbrain.harness.check.losses.accepted_loss import UNDECIDED, WORKLOAD_HINT, CountsLosses, check_after_erasing, doubt_count
from splitbrain.harness.check.losses.write_fates import find_fates
from splitbrain.harness.core.erasure import read_erasure
from splitbrain.harness.core.fault_costs import LOSS_ACCEPTED, LOSS_OCCASION, LOSS_UNPROMISED
from splitbrain.harness.core.protocols.recreation import RECREATION_DOUBT, SET_UP_AGAIN
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdict import Reason, Verdict
from splitbrain.harness.store.results import Results

THROWAWAY = "a throwaway project: no restart policy, and no named volume or bind mount for data"
OCCASION = "compose down and up are run"


def judge_erased_loss(
    case: Case, request: CheckRequest, checkers: Mapping[str, Checker], verdicts: dict[str, Verdict]
) -> dict[str, Verdict]:
    """Return the verdicts without the loss of a throwaway project. `checkers` are those that decide, the workload's first."""
    erasure = read_erasure(case.context.events)
    if erasure is not None and erasure.is_throwaway and checkers and not case.context.max_loss:
        name = next((name for name, checker in checkers.items() if isinstance(checker, CountsLosses)), next(iter(checkers)))
        if verdicts[name].valid is False:
            verdicts = verdicts | run_jobs([Job(name, partial(_excuse, case, checkers[name], verdicts[name]), False)], *request.budget)
    if doubt := next((event for event in case.context.events if event["event"] == RECREATION_DOUBT), None):
        reason = Reason(RECREATION_DOUBT, "`down` and `up` could not be played to their end", doubt["says"])
        verdicts = {name: _withhold(verdict, reason) if verdict.valid is False else verdict for name, verdict in verdicts.items()}
        verdicts[RECREATION_DOUBT] = Verdict("unknown", reasons=[reason])
    return verdicts


def has_lost_as_throwaway(results: Results) -> bool:
    """Return whether a run's loss was excused because its project is a throwaway one."""
    return any((checker.get("facts") or {}).get(LOSS_OCCASION) == OCCASION for checker in results.checkers.values())


def _excuse(case: Case, checker: Checker, verdict: Verdict) -> Verdict:
    """Return what becomes of an invalid verdict."""
    if not isinstance(checker, CountsLosses) or case.context.unfinished:
        found = ", ".join(verdict.broken or verdict.counts)
        hint = "" if isinstance(checker, CountsLosses) else WORKLOAD_HINT
        return _withhold(verdict, Reason(UNDECIDED, f"`down` erased the data of a throwaway project, which may explain {found}", hint=hint))
    restored_at = _find_last_restoration(case)
    if any(write.call.time > restored_at for write in find_fates(case.timeline, verdict.at_end).lost):
        return verdict
    rest = check_after_erasing(case, checker, lambda invocation: invocation.time <= restored_at)
    if rest.valid is False:
        return verdict
    if doubt := doubt_count(verdict):
        return _withhold(verdict, doubt)
    count = sum(counts.on_no_node for counts in verdict.at_end)
    statement = f"it lost {format_count(count, 'acknowledged write')} to `down` and `up` ({THROWAWAY})"
    excused = replace(verdict, valid=rest.valid, broken=[], anomalies=[replace(anomaly, allowed=True) for anomaly in verdict.anomalies])
    excused.set_reasons(*rest.list_reasons(), Reason(LOSS_ACCEPTED, statement))
    excused.facts = verdict.facts | {LOSS_ACCEPTED: statement, LOSS_UNPROMISED: THROWAWAY, LOSS_OCCASION: OCCASION}
    return excused


def _find_last_restoration(case: Case) -> float:
    """Return when the project was formed again. Until then, a job or the set-up may discard what a lone node has acknowledged."""
    times = [event["time"] for event in case.context.events if event["event"] == SET_UP_AGAIN]
    return max(times, default=inf)


def _withhold(verdict: Verdict, doubt: Reason) -> Verdict:
    return Verdict("unknown", reasons=[doubt], facts=verdict.facts, at_end=verdict.at_end)
