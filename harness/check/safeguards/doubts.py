"""Turns the verdict on a file into `unknown` if it rests on something that the file does not settle."""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.harness.check.interface.protocol import Checker
from splitbrain.harness.check.jobs.case import STATS, Case
from splitbrain.harness.core.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.store.results import Results

PRINTED_HINT = "check the run's history.edn or test.jepsen"


def list_violations(results: Results) -> list[Anomaly]:
    """Return the reported anomalies that make the verdict invalid."""
    return [anomaly for anomaly in results.anomalies if anomaly.type in results.broken and not anomaly.allowed]


def withdraw_results(results: Results, reason: Reason) -> Results:
    """Return results with the verdict `unknown`, and without findings."""
    undecided = {"valid": "unknown", "reason": reason.text(), "codes": [reason.code]}
    checkers = {name: entry if name == STATS.name else dict(undecided) for name, entry in results.checkers.items()}
    withdrawn = Results(results.schema, results.path, "unknown", checkers=checkers, expected=results.expected, notes=results.notes)
    withdrawn.set_reasons(reason)
    return withdrawn


def withdraw_if_in_doubt(case: Case, results: Results, checkers: Mapping[str, Checker], verdicts: Mapping[str, Verdict]) -> Results:
    """Return the results, or `unknown` if they depend on a field that was not printed, or on when an object was set up."""
    for name, checker in checkers.items():
        name_unprinted = getattr(checker, "name_unprinted", None)
        if case.history.is_printed and name_unprinted and (fields := name_unprinted(case.history, verdicts[name])):
            problem = f"this file lacks {fields}, on which the verdict depends"
            return withdraw_results(results, Reason("missing-fields", problem, hint=PRINTED_HINT))
    violations = list_violations(results)
    if violations and all(anomaly.key in case.unsettled_keys for anomaly in violations):
        problem = "an init has an unknown outcome, so it may have reset its object later and caused what looks like a violation"
        return withdraw_results(results, Reason("ambiguous-history", problem, hint="if init never removes data, add --skip init"))
    return results
