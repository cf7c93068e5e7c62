"""Surveys a system from the run's own process, if it was not ready for the command, or if only the run's cluster reaches it."""

from __future__ import annotations

from copy import deepcopy
from pathlib import Path

import msgspec

from splitbrain.harness.clusters.survey.admission import CONSENT_HINT, NOTHING_WRITTEN, describe_reach, print_notices
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Cluster
from splitbrain.harness.run.planning.setup import Setup, check_faults
from splitbrain.harness.run.preparation.consent import describe_derived_settings
from splitbrain.harness.run.preparation.decision import Decision, decide
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport, inspect_ready_system
from splitbrain.harness.store.plan import format_plan
from splitbrain.harness.store.provenance import store_plan
from splitbrain.harness.store.resolve import get_faulted_plan


async def decide_again(first: Decision | None, setup: Setup, cluster: Cluster, folder: Path) -> tuple[Decision, Setup]:
    """Survey the ready system, and return the new decision and the set-up that follows it.

    Raise SplitbrainError if the run must not write to the system.
    """
    if first is None:  # no command has prepared this plan
        request = Request(deepcopy(setup.plan), is_stored=True, confirmed=setup.plan.admission.confirmed)
        first = decide(request, Facts(request.plan))
    system = await inspect_ready_system(get_faulted_plan(setup.plan).target, setup.target, cluster, setup.plan.copy)
    decision = _revise(first, system)
    announced = list(describe_derived_settings(first))
    print_notices(line for line in describe_derived_settings(decision) if line not in announced)
    print_notices(describe_reach(system.to_survey()._replace(risk=decision.risk)))
    # This process cannot ask. An answer at the terminal has accepted only the risk that was shown.
    if decision.risk not in ("", first.risk) and not decision.request.confirmed:
        hint = "; or, ".join(filter(None, [system.way_out, CONSENT_HINT]))
        raise UsageError(f"{decision.risk}, and this was not confirmed", NOTHING_WRITTEN, hint)
    revised = _follow(decision, setup)
    if format_plan(revised.plan) != format_plan(setup.plan):  # checkers and replays read the plan from the run's folder
        store_plan(revised.plan, folder / "plan.toml")
    return decision, revised


def _revise(first: Decision, system: SystemReport) -> Decision:
    facts = msgspec.structs.replace(first.facts, is_final=True)
    if facts.database is not None:
        facts = msgspec.structs.replace(facts, database=facts.database._replace(system=system))
    else:
        facts = msgspec.structs.replace(facts, project=ProjectReport([system], {}))
    return decide(first.request, facts)


def _follow(decision: Decision, setup: Setup) -> Setup:
    """Return the set-up with all that depends on the survey of a named target. Its targets are given the new failover time."""
    plan, decided = setup.plan, decision.make_plan()
    if decision.system is None or not decision.system.answered:  # the limits that an earlier survey has found still hold
        return setup.revise(admission=msgspec.structs.replace(plan.admission, hazards=decided.admission.hazards))
    earlier = plan.admission
    admission = msgspec.structs.replace(
        decided.admission, warned=earlier.warned, untraced=earlier.untraced, allow_faults=earlier.allow_faults
    )
    setup = setup.revise(admission=admission, concurrency=decided.concurrency)
    if not decision.request.is_assessment:  # that gives each of its runs a limit
        setup = setup.revise(time_limit=decided.time_limit)
    failover_s = decided.target_options.get("T")
    if failover_s is not None and failover_s != plan.target_options.get("T"):
        setup = setup.revise(target_options={**plan.target_options, "T": failover_s})
        for target in (setup.target, setup.load_target):
            target.opt = {**target.opt, "T": failover_s}
    check_faults(setup)
    return setup
