"""Shows for `look` what a run with the default faults would do."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation.decision import decide
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.fault_consent import allow_every_fault, choose_for_plan
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.run_commands import suggest_plan
from splitbrain.harness.run.preparation.survey import Preview, ProjectReport, SystemReport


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
        needs_consent = list(choose_for_plan(decision.make_plan()).unallowed)
        setup = set_up(allow_every_fault(decision).make_plan())
        driver = setup.schedule([row.node for row in (decision.system or system).nodes])
    except SplitbrainError as error:
        system.warnings.append(f"the command below would be refused: {error.seen}; {error.way_out}")
        return
    clients = setup.plan.threads(system.serving)
    system.decision = Preview(
        setup.plan.workload, clients, setup.failover_s, list(driver.episodes), driver.time_limit_s, driver.is_single_round, needs_consent
    )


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
