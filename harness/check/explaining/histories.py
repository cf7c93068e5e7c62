"""Lists the explanations of a verdict on any history, in their order."""

from __future__ import annotations

from functools import partial

from splitbrain.harness.check.explaining.step import Explanation
from splitbrain.harness.check.explanations.failed_writes import annotate_failed_writes
from splitbrain.harness.check.explanations.overlap_note import note_missing_overlap
from splitbrain.harness.check.explanations.tie_note import note_tie
from splitbrain.harness.check.explanations.user_checkers import add_user_reports, add_user_rules
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import is_builtin_check
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.safeguards.assumptions import annotate_assumptions, describe_guess
from splitbrain.harness.check.safeguards.doubtful_replies import weigh_doubtful_replies
from splitbrain.harness.check.witnesses.verify import check_conforming
from splitbrain.harness.core.verdicts.fault_costs import STALE_READ
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.store.results import Results, add_checker

INFORM_LIMIT_S = 20.0  # checkers that only add statistics must not delay the verdict


def _add_assumptions(evidence: Evidence, results: Results) -> None:
    """Mark the violations that rest on an assumption. The results share these anomalies with the checkers' verdicts."""
    case, request = evidence.case, evidence.request
    invalid = {name: verdict for name, verdict in evidence.verdicts.items() if results.checkers[name]["valid"] is False}
    annotate_assumptions(case, request, invalid, make_checker)
    if case.context.is_run:
        results.anomalies += weigh_doubtful_replies(case, request, evidence.checkers, invalid)


def _add_statistics(evidence: Evidence, results: Results) -> None:
    """Run the checkers that only inform, and keep only their figures."""
    case, request = evidence.case, evidence.request
    jobs = []
    for spec in case.specs:
        if spec.informs:
            checker = make_checker(spec, request)
            judge = partial(check_conforming, checker, case.history, case.context)
            jobs.append(Job(spec.name, judge, is_builtin_check(checker, spec, request)))
    for name, verdict in run_jobs(jobs, min(request.budget.timeout_s, INFORM_LIMIT_S), request.budget.memory_mb).items():
        add_checker(results, name, Verdict(True, facts=verdict.facts, at_end=verdict.at_end))
        if verdict.spans.get(STALE_READ):
            case.history.shared[STALE_READ] = verdict.spans[STALE_READ]


def _add_user_words(evidence: Evidence, results: Results) -> None:
    add_user_rules(results, evidence.checkers, evidence.verdicts, asked=bool(evidence.request.consistency))
    add_user_reports(results, evidence.checkers)


def _add_failed_writes(evidence: Evidence, results: Results) -> None:
    annotate_failed_writes(evidence.case.history, [anomaly for anomaly in results.anomalies if anomaly.type not in results.meanings])


def _add_guess(evidence: Evidence, results: Results) -> None:
    if evidence.case.guessed:
        results.guess = describe_guess(evidence.case, evidence.request, results, make_checker)


def _add_missing_overlap(evidence: Evidence, results: Results) -> None:
    if results.valid is True and not evidence.case.context.is_run:
        results.notes += note_missing_overlap(evidence.case.history)


def _add_tie(evidence: Evidence, results: Results) -> None:
    if results.valid is False and not evidence.case.context.is_run:
        results.warnings += note_tie(evidence.case.history, results)


def _add_costs_of_file(evidence: Evidence, results: Results) -> None:
    context = evidence.case.context
    if (context.max_outage or context.max_latency) and not context.is_run:
        from splitbrain.harness.check.losses.fault_costs import add_fault_costs

        add_fault_costs(evidence.case, results)


EXPLANATIONS = [
    Explanation("the search for assumptions", _add_assumptions),
    Explanation("the collection of statistics", _add_statistics),
    Explanation("the description of the rules", _add_user_words),
    Explanation("the search for failed writes", _add_failed_writes),
    Explanation("the check as other models", _add_guess),
    Explanation("the search for overlapping operations", _add_missing_overlap),
    Explanation("the search for equal times", _add_tie),
    Explanation("the table of fault costs", _add_costs_of_file),
]
