"""Finds the faults that an assessment would inject into a running system, so that the user is asked once for all of them."""

from __future__ import annotations

from splitbrain.harness.core.settings import defaults
from splitbrain.harness.experiments.assessment.episodes import SAYS, has_episodes
from splitbrain.harness.experiments.assessment.parts import find_omission, set_up_episodes, set_up_row
from splitbrain.harness.experiments.assessment.services import Service
from splitbrain.harness.experiments.assessment.wishes import explain_unwanted, list_failures
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.preparation.fault_consent import (
    FaultChoice,
    allow_every_fault,
    choose_for_setup,
    merge_choices,
    needs_fault_consent,
)
from splitbrain.harness.run.preparation.request import Request


def choose_for_assessment(request: Request, service: Service, decision: Decision) -> FaultChoice:
    """Return the faults of a service's rows and episodes."""
    if not needs_fault_consent(request.plan):
        return FaultChoice()
    choices, has_rows = [FaultChoice(names_some=bool(request.plan.selected_failures))], False
    permissive = allow_every_fault(decision)
    for failure in list_failures(request.plan):
        if explain_unwanted(request, failure) or failure.copy_only:
            continue
        setup = set_up_row(decision, failure)
        design = setup.design_failure()
        if design.inapplicable:
            continue
        choice = choose_for_setup(setup)
        if find_omission(failure, set_up_row(permissive, failure)) is None:
            has_rows = True
            choice = choice._replace(rows=[f"{failure.name}: {design.says}"] if choice.unallowed else [])
        choices.append(choice)
    if has_episodes(request, service, has_rows):
        choice = choose_for_setup(set_up_episodes(decision, defaults.ROUND_LIMIT))
        choices.append(choice._replace(rows=[f"{SAYS}, which combine faults"] if choice.unallowed else []))
    return merge_choices(choices)
