"""Turns the verdict on a file into `unknown` if it rests on something that the file does not settle."""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.harness.check.case import STATS, Case
from splitbrain.harness.check.protocol import Checker
from splitbrain.harness.core.verdict import Anomaly, Verdict, add_hint
from splitbrain.harness.store.results import Results

PRINTED_HINT = "check the run's history.edn or test.jepsen"


def list_violations(results: Results) -> list[Anomaly]:
    """Return the reported anomalies that make the verdict invalid."""
    return [anomaly for anomaly in results.anomalies if anomaly.type in results.broken and not anomaly.allowed]


def withdraw_results(results: Results, problem: str, hint: str) -> Results:
    """Return results with the verdict `unknown`, and without findings."""
    reason = add_hint(problem, hint)
    checkers = {name: entry if name == STATS.name else {"valid": "unknown", "reason": reason} for name, entry in results.checkers.items()}
    return Results(results.schema, results.path, "unknown", reason, checkers=checkers, expected=results.expected, notes=results.notes)


def withdraw_if_in_doubt(case: Case, results: Results, checkers: Mapping[str, Checker], verdicts: Mapping[str, Verdict]) -> Results:
    """Return the results, or `unknown` if they depend on a field that was not printed, or on when an object was set up."""
    for name, checker in checkers.items():
        name_unprinted = getattr(checker, "name_unprinted", None)
        if case.history.is_printed and name_unprinted and (fields := name_unprinted(case.history, verdicts[name])):
            return withdraw_results(results, f"this file lacks {fields}, on which the verdict depends", PRINTED_HINT)
    violations = list_violations(results)
    if violations and all(anomaly.key in case.unsettled_keys for anomaly in violations):
        problem = "an init has an unknown outcome, so it may have reset its object later and caused what looks like a violation"
        return withdraw_results(results, problem, "if init never removes data, add --skip init")
    return results
