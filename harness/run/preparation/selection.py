"""Chooses which of a project's systems a run tests."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from splitbrain.harness.clusters.survey.entry_points import find_entry_program
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.run.preparation.facts import PROJECT_HINT, Facts
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.run_commands import (
    format_draft_command,
    format_look_command,
    format_named_assessment_command,
    format_run_command,
    narrow_selection,
)
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport
from splitbrain.harness.run.preparation.unknown_services import UnknownService
from splitbrain.harness.store.plan import Plan

UNTOUCHED = "nothing was touched"


class UnknownSystemError(SetupError):
    """The project needs a system file. `containers` are those to draft it from, and `alternatives` what else the user could do."""

    def __init__(self, seen: str, first_step: str, containers: Sequence[Container], alternatives: Sequence[str]) -> None:
        super().__init__(seen, UNTOUCHED, "; or ".join([first_step, *alternatives]))
        self.containers, self.alternatives = containers, alternatives


def select_system(request: Request, facts: Facts) -> SystemReport | None:
    """Return the system that the faults hit, or None if a named target was not surveyed. Raise SplitbrainError if the user must choose."""
    plan, project = facts.located, facts.project
    if facts.database is not None:
        return facts.database.system
    if plan.target and len(project.systems) < 2:
        return next(iter(project.systems), None)
    if not plan.attach:
        way_out = f"name a target from `splitbrain list targets`, or use {PROJECT_HINT}"
        raise UsageError("neither a target nor a project is given", way_out=way_out)
    if not project.systems:
        raise explain_no_system(plan, project)
    if request.leaves_open("time_limit"):  # so the suggested commands get none either
        plan = msgspec.structs.replace(plan, round_limit=defaults.ROUND_LIMIT)
    format_command = format_named_assessment_command if request.implies_assessment else format_run_command
    commands = [format_command(narrow_selection(plan, each, project), each, request.other_options) for each in project.systems]
    if (cluster := find_main_unknown_cluster(project)) is not None:
        look = format_look_command(plan)
        describe = f"describe it in a system file, for which `{look}` prints a draft (docs/guides/any-system.md)"
        sides = " or ".join(system.system for system in project.systems)
        problem = f"the project's cluster, {cluster.title}, is of a system that Splitbrain does not know"
        only_sides = f"test only the {sides} beside it: {'; or '.join(commands)}"
        raise UnknownSystemError(problem, describe, list_containers_to_describe(project), [only_sides])
    return select_only_system(project, commands)


def find_main_unknown_cluster(project: ProjectReport) -> UnknownService | None:
    """Return an unknown cluster if all known systems are only side services: single servers, or ones that such a cluster uses."""
    clusters = [service for service in project.unknown_services if service.is_cluster]
    used = {name for cluster in clusters for name in cluster.uses}
    for system in project.systems:
        if system.serving > 1 and used.isdisjoint(row.name for row in system.nodes):
            return None
    return max(clusters, key=lambda cluster: len(cluster.containers), default=None)


def list_containers_to_describe(project: ProjectReport) -> list[Container]:
    """Return the containers of the unknown system that most needs a system file, with the proxies. If none stands out, return all."""
    main = find_main_unknown_cluster(project) or next((each for each in project.unknown_services if each.is_database), None)
    return [each for each in project.unknown if main is None or each.name in main.containers or find_entry_program(each)]


def select_only_system(project: ProjectReport, commands: Sequence[str]) -> SystemReport:
    """Return the system of a project that has some. Raise SetupError if there are several, or if it cannot be tested now."""
    system, *others = project.systems
    if others:
        products = [each.system for each in project.systems]
        names = " and ".join(each.placed_name if products.count(each.system) > 1 else each.system for each in project.systems)
        raise SetupError(f"several systems were detected: {names}", UNTOUCHED, f"test one: {'; or '.join(commands)}")
    if system.wrong:
        raise SetupError(f"{system.system}: {system.wrong}", UNTOUCHED, system.way_out)
    return system


def explain_no_system(plan: Plan, project: ProjectReport, is_look: bool = False) -> SetupError:
    """Return the error for a project in which no system is known."""
    beside = dict.fromkeys((project.name_by_service(name, plan), why) for name, why in project.beside.items())
    others = f": {format_exclusions(beside)}" if beside else ""
    problem = f"no supported system was detected{others}"
    if plan.ssh:
        hint = "a run on ssh hosts needs none, since it starts its own servers: splitbrain run TARGET --ssh-hosts …"
        return SetupError(problem, UNTOUCHED, hint)
    first_step = (
        "describe it in a TOML file" if is_look else f"describe it in a TOML file, of which `{format_look_command(plan)}` prints a draft"
    )
    first_step += " (docs/guides/any-system.md), or in a Python target (docs/guides/write-a-target.md)"
    alternatives = [f"draft scenarios for the application: {format_draft_command(plan)}"] if project.application else []
    return UnknownSystemError(problem, first_step, list_containers_to_describe(project), alternatives)
