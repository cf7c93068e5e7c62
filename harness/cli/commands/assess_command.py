"""Prepares `splitbrain run` as either an assessment or one ordinary run. Only the running system may show which it is."""

from __future__ import annotations

from contextlib import ExitStack

from splitbrain.harness.core.util.acknowledgement import acknowledge_interrupts
from splitbrain.harness.experiments.assessment.playing import Assessment
from splitbrain.harness.experiments.assessment.room import measure_baseline
from splitbrain.harness.experiments.assessment.stage import Stage
from splitbrain.harness.experiments.assessment.wishes import check_wishes, may_assess
from splitbrain.harness.run.preparation.consent import obtain_consent
from splitbrain.harness.run.preparation.decision import Decision, decide
from splitbrain.harness.run.preparation.facts import open_system
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.accepted_rows import load_accepted_rows
from splitbrain.harness.store.assessment import AssessmentRecord


def prepare_assessment_or_run(request: Request, accept_file: str, quiet: bool, resources: ExitStack) -> Assessment | Decision:
    """Return what the request leads to, with the user's consent. A copy lasts as long as `resources`."""
    check_wishes(request)
    record = AssessmentRecord([], [])
    if accept_file:  # a mistake in it must not wait for a copy's start
        record.accepted = load_accepted_rows(accept_file)
    if may_assess(request) or request.plan.compose_files:
        resources.enter_context(acknowledge_interrupts())
    baseline = measure_baseline()
    system = resources.enter_context(ExitStack())
    facts = system.enter_context(open_system(request))
    if may_assess(request):
        return Assessment(request, Stage(request, facts, system, baseline), record, quiet)
    return obtain_consent(decide(request, facts))
