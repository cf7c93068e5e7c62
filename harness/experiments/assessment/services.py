"""Divides a request into one decision for each data service that an assessment covers."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.failures import list_failure_names
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.experiments.assessment.caches import find_cache_setting
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation.decision import Decision, decide
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.run_commands import narrow_selection
from splitbrain.harness.run.preparation.selection import find_main_unknown_cluster
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport
from splitbrain.harness.store.assessment import AssessedService
from splitbrain.harness.store.plan import Plan

NAME_SEPARATORS = "0123456789-_."


class Service:
    """One data service. `system` is None if nothing has surveyed it."""

    def __init__(self, name: str, system: SystemReport | None, request: Request, facts: Facts, cache: str = "") -> None:
        self.name, self.system, self.cache = name, system, cache
        self.request, self.facts = request, facts
        self.first_primaries = self.list_primaries()

    def decide(self) -> Decision:
        """Return the decision for a run of its default episodes. Raise SplitbrainError if it cannot be tested."""
        return decide(self.request, self.facts)

    def list_primaries(self) -> list[str]:
        """Return the containers that led at the last survey."""
        return [row.name for row in self.system.list_data_nodes() if row.role == "primary"] if self.system is not None else []

    def find_former_primary(self) -> str:
        """Return the container that led at first, if one other has replaced it; else ""."""
        first, present = self.first_primaries, self.list_primaries()
        return first[0] if len(first) == len(present) == 1 and first != present else ""

    def adopt_survey(self, system: SystemReport) -> None:
        """Let later decisions rest on a newer survey."""
        self.system = system
        if self.facts.database is not None:
            self.facts = replace(self.facts, database=self.facts.database._replace(system=system))
        else:
            self.facts = replace(self.facts, project=replace(self.facts.project, systems=[system]))

    def describe(self) -> AssessedService:
        """Return what the assessment stores about it. Raise SplitbrainError if it cannot be tested."""
        setup = set_up(self.decide().make_plan())
        layout = setup.describe_layout()
        title = self.system.title if self.system is not None else setup.target.name
        application = setup.application.name if setup.application is not None else ""
        no_takeover = layout.explain_no_takeover()
        return AssessedService(self.name, title, layout.data_nodes, self.cache, no_takeover, application)


def list_services(request: Request, facts: Facts) -> list[Service]:
    """Return the services to assess, with caches last. Raise SplitbrainError if the user has to choose one."""
    whole_project = facts.project
    facts = _drop_storeless_systems(facts)
    if not _covers_each_system(request, facts):
        system = decide(request, facts).system
        name = _name_service(system) if system is not None else Path(request.plan.target).stem
        cache = find_cache_setting(system, request.plan, facts) if system is not None else ""
        return [Service(name, system, *_ask_for_episodes(request, facts), cache)]
    request, facts = _ask_for_episodes(request, facts)
    project, services = facts.project, []
    for name, system in zip(_name_services(project.systems), project.systems, strict=True):
        options = _select_options(request.plan, system, project)
        own_request = replace(request, plan=replace(request.plan, target_options=options))
        located = narrow_selection(facts.located, system, whole_project)
        own_facts = replace(facts, located=located, project=replace(project, systems=[system], unknown_services=[]))
        services.append(Service(name, system, own_request, own_facts, find_cache_setting(system, request.plan, facts)))
    return sorted(services, key=lambda service: bool(service.cache))


def _drop_storeless_systems(facts: Facts) -> Facts:
    """Return the facts without the systems that have no write to lose. If there are only such, their error must say so."""
    stores = [system for system in facts.project.systems if not system.stores_nothing]
    if len(stores) in (0, len(facts.project.systems)):
        return facts
    located = narrow_selection(facts.located, stores[0], facts.project) if len(stores) == 1 else facts.located
    return replace(facts, located=located, project=replace(facts.project, systems=stores))


def _ask_for_episodes(request: Request, facts: Facts) -> tuple[Request, Facts]:
    """Return both as for `--nemesis default`, from whose plan those of the rows are derived."""

    def reduce(plan: Plan) -> Plan:
        excluded = [name for name in plan.excluded_faults if name not in list_failure_names()]
        return replace(plan, nemesis=["default"], excluded_faults=excluded, failure="")

    reduced = replace(request, plan=reduce(request.plan), is_assessment=True, named_rows=frozenset(request.plan.selected_failures))
    return reduced, replace(facts, located=reduce(facts.located))


def _covers_each_system(request: Request, facts: Facts) -> bool:
    """Only a copy's systems are tested in turn. A load through an application or a proxy reaches just one."""
    if not request.plan.compose_files or request.plan.via or facts.database is not None:
        return False
    return len(facts.project.systems) > 1 and find_main_unknown_cluster(facts.project) is None


def _select_options(plan: Plan, system: SystemReport, project: ProjectReport) -> dict[str, Any]:
    """Return the user's -o without those that are meant for other systems. One that no system knows stays, to be refused."""
    known = {name for each in project.systems for name in get_declared_options(load_target_class(each.target))}
    foreign = known.difference(get_declared_options(load_target_class(system.target)))
    return {name: value for name, value in plan.target_options.items() if name not in foreign}


def _name_services(systems: Sequence[SystemReport]) -> list[str]:
    """Return a distinct name for each system, which is the same on every copy."""
    names = [_name_service(system) for system in systems]
    names = [name if names.count(name) == 1 else _list_data_services(system)[0] for name, system in zip(names, systems, strict=True)]
    # The containers of a scaled service may be independent systems.
    return [name if names.count(name) == 1 else f"{name}.{names[: index + 1].count(name)}" for index, name in enumerate(names)]


def _name_service(system: SystemReport) -> str:
    """Return its only service, else the words with which the names of its services begin, else its target."""
    services = _list_data_services(system)
    if len(services) == 1:
        return services[0]
    shared = os.path.commonprefix(services).rstrip(NAME_SEPARATORS)  # noqa: RUF071 (these are no paths)
    is_whole_word = all(service[len(shared) :][:1] in NAME_SEPARATORS for service in services)
    return shared if shared and is_whole_word else Path(system.target).stem


def _list_data_services(system: SystemReport) -> list[str]:
    return sorted({row.name if row.service in ("", "node") else row.service for row in system.list_data_nodes()})
