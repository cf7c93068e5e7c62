"""Shows for `look` what a run with the default faults would do."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.decisions.restart_evidence import NOT_TRIED
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.nemesis.fault_gate import judge_faults, load_faults
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation.decision import decide
from splitbrain.harness.run.preparation.evidence import Trial, describe_evidence, gather_evidence
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.run_commands import narrow_selection, suggest_plan
from splitbrain.harness.run.preparation.survey import Preview, ProjectReport, SystemReport, list_schedule_faults


def add_preview(request: Request, facts: Facts, system: SystemReport) -> None:
    """Add the decision that the suggested command would get to a system's report."""
    if system.wrong:
        return
    if not request.plan.target:  # like that command, leave out the options of the project's other systems
        declared = get_declared_options(load_target_class(system.target))
        options = {name: value for name, value in request.plan.target_options.items() if name in declared}
        request = msgspec.structs.replace(request, plan=msgspec.structs.replace(request.plan, target_options=options))
    alone = msgspec.structs.replace(facts, located=suggest_plan(facts.located, system), project=ProjectReport([system], {}))
    try:
        decision = decide(request, alone)
        setup = set_up(decision.make_plan())
        driver = setup.schedule([row.node for row in (decision.system or system).nodes])
    except SplitbrainError as error:
        system.warnings.append(f"the command below would be refused: {error.seen}; {error.way_out}")
        return
    clients = setup.plan.threads(system.serving)
    system.decision = Preview(
        setup.plan.workload, clients, setup.failover_s, list(driver.episodes), driver.time_limit_s, driver.is_single_round
    )


def foresee_evidence(facts: Facts, system: SystemReport) -> Facts:
    """Return the facts with the evidence that the suggested command would have if its copy returned whole. This starts nothing."""
    plan, project = facts.located, facts.project
    if system.wrong or not plan.is_borrowed:
        return facts
    if narrow_selection(plan, system, project) != plan:
        project = ProjectReport([system], {}, containers={row.node: project.containers[row.node] for row in system.nodes})
    faulted = facts.database.system if facts.database is not None else system
    return msgspec.structs.replace(facts, evidence=gather_evidence(plan, project, faulted, Trial.ASSUMED))


def add_evidence(facts: Facts, system: SystemReport) -> None:
    """Add to a running system's report which faults need evidence. A short test would name its faults, so it gets none of those."""
    if system.wrong or not facts.located.is_borrowed:
        return
    system.evidence = describe_evidence(facts.evidence, system)
    doubts = facts.evidence.list_doubts(system.settings) | dict.fromkeys(facts.evidence.pending, NOT_TRIED)
    withheld = judge_faults(load_faults(), Hazards(unproven=doubts)).withheld
    system.faults = [kind for kind in system.faults if kind not in withheld]
    if system.schedule and not withheld.keys().isdisjoint(list_schedule_faults(system.schedule)):
        system.schedule = ""


def describe_preview(preview: Preview) -> Iterator[str]:
    """Yield the lines of `look` about a decision."""
    yield f"default load: the workload {preview.workload}, with {format_count(preview.clients, 'client')}"
    length = f"each once, for at most {preview.limit_s / 60:g} minutes" if preview.is_single_round else f"for {preview.limit_s:g} s"
    if preview.is_single_round:
        yield "--nemesis assess plays each ordinary failure alone; in Docker, a run without a target begins with that"
    if preview.episodes:
        yield f"default faults: the episodes of --nemesis default, {length}"
        yield f"episodes, if the cluster supports their faults: {', '.join(preview.episodes)}"
    else:
        yield f"default faults: a random mix, {length}"
