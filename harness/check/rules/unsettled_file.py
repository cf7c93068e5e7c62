"""Doubts a checker's verdict on a file if it rests on something that the file does not settle."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.core.verdicts.checker_rulings import list_violations
from splitbrain.harness.core.verdicts.rulings import Doubt, Scope
from splitbrain.harness.core.verdicts.verdict import Reason

MISSING_FIELDS, AMBIGUOUS_HISTORY = "missing-fields", "ambiguous-history"
PRINTED_HINT = "check the run's history.edn or test.jepsen"


def doubt_missing_fields(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt for each checker whose verdict depends on a field that was not printed."""
    history = evidence.case.history
    if not history.is_printed:
        return
    for name, checker in evidence.checkers.items():
        name_unprinted = getattr(checker, "name_unprinted", None)
        if name_unprinted and (fields := name_unprinted(history, evidence.verdicts[name])):
            reason = Reason(MISSING_FIELDS, f"this file lacks {fields}, on which the verdict depends", hint=PRINTED_HINT)
            yield Doubt(MISSING_FIELDS, reason, voids=(Scope(name),))


def doubt_uncertain_init(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt for each checker whose violations all depend on when their objects were set up."""
    for name, verdict in evidence.verdicts.items():
        violations = list_violations(verdict)
        if violations and all(anomaly.key in evidence.case.unsettled_keys for anomaly in violations):
            problem = "an init has an unknown outcome, so it may have reset its object later and caused what looks like a violation"
            reason = Reason(AMBIGUOUS_HISTORY, problem, hint="if init never removes data, add --skip init")
            yield Doubt(AMBIGUOUS_HISTORY, reason, voids=(Scope(name),))
