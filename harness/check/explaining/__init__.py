"""Explains a verdict that has been decided. The steps are listed in `histories.py` and, for runs, in `runs.py`."""

from __future__ import annotations

from msgspec.structs import replace

from splitbrain.harness.check.explaining import histories
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.store.results import Results, note_failed_explanation


def explain_results(evidence: Evidence, decided: Results) -> Results:
    """Return the results with their explanations. These work on a draft, whose verdict, rulings and broken types are never taken over."""
    explanations = list(histories.EXPLANATIONS)
    if evidence.case.context.is_run:
        from splitbrain.harness.check.explaining import runs

        explanations += runs.EXPLANATIONS
    draft = replace(decided, rulings=list(decided.rulings), broken=list(decided.broken))
    for explanation in explanations:
        with note_failed_explanation(explanation.title, draft):
            explanation.add(evidence, draft)
    if decided.valid is False:  # its summary shows no notes
        draft.warnings += evidence.case.history.interpretations
    draft.notes += draft.incomplete
    return replace(draft, valid=decided.valid, rulings=decided.rulings, broken=decided.broken)
