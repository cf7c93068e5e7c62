"""Lists what a project has besides the systems that are tested, and marks the stores and members among that as gaps."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from splitbrain.harness.clusters.attached.data_folders import is_within
from splitbrain.harness.clusters.attached.restart_risks import DATA_PATH
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.clusters.survey.services import get_service_name
from splitbrain.harness.clusters.survey.stores import ONLY_FILES, StoreFinder
from splitbrain.harness.core.events.subject import UntestedService
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.run.preparation.absent_members import format_selection_without
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.survey import SystemReport

NOT_SELECTED = "the run's options select another service"
NOT_RUNNING = "it was not running in the copy; --keep keeps the copy, so that you can read its log"
SYSTEM_FILE_GUIDE = "docs/guides/any-system.md"


def list_untested(facts: Facts, tested: Collection[SystemReport]) -> list[UntestedService]:
    """Return each such service once. `facts` cover the whole project. Who names a target asks only about its system."""
    covered = {row.node for system in tested for row in system.nodes}
    names = {get_service_name(container) for node, container in facts.project.containers.items() if node in covered}
    untested = {member.name: member for member in facts.absent_members}
    for service in (*_list_absent(facts), *_list_running(facts)):
        if service.name not in names and service.name not in untested:
            untested[service.name] = service
            service.gap = "" if facts.located.target else service.gap
    return list(untested.values())


def list_gaps_of_run(request: Request, facts: Facts, system: SystemReport | None) -> list[UntestedService]:
    """Return the gaps that a single run must record. An assessment records those that it knows of for all its runs."""
    members = [member for member in facts.absent_members if member.name not in request.known_absent]
    if request.is_assessment or system is None or facts.located.target:
        return members
    stores = [service for service in list_untested(facts, [system]) if service.gap == "store"]
    for store in stores:
        is_left_out = facts.located.copy is not None and store.name in facts.located.copy.absent_stores
        selection = format_selection_without(facts.located, facts.project, [each.name for each in (*members, *stores)])
        store.way_out = f"to test only the rest, add {f'--without {store.name}' if is_left_out else selection}"
    return [*members, *stores]


def _list_absent(facts: Facts) -> Iterator[UntestedService]:
    """Yield those of a copy that no survey has seen."""
    plan, copy = facts.located, facts.located.copy
    if copy is None:
        return
    without = copy.hosting.expand(plan.without)
    for name, why in copy.absent_stores.items():
        yield UntestedService(name, why, gap="" if name in without or plan.service else "store")
    # A server may open a port, and so count as started, and still fail before the survey.
    seen = {container.service for container in facts.project.containers.values()}
    for name in copy.data_services:
        if name not in (*seen, *copy.jobs, *facts.project.finished):
            is_selected = not plan.service or name in facts.project.down.values()
            yield UntestedService(name, NOT_RUNNING, gap="store") if is_selected else UntestedService(name, NOT_SELECTED)


def _list_running(facts: Facts) -> Iterator[UntestedService]:
    """Yield all running services that hold data or look like a store, each first with its best reason."""
    containers = facts.project.containers
    for report in facts.project.systems:
        if report.stores_nothing:
            names = [get_service_name(containers[row.node]) for row in report.nodes]
            yield from (UntestedService(name, report.stores_nothing, holds_data=False) for name in names)
    systems = detect_systems(containers)
    for system in systems:
        yield from (UntestedService(get_service_name(containers[node]), NOT_SELECTED) for node in system.instances)
    finder = StoreFinder(containers, systems, facts.located.copy)
    for service in finder.services:
        why = finder.explain_no_store(service)
        has_files = any(map(_has_files_in_mount, finder.list_containers(service)))
        if not why:
            why = f"Splitbrain has no target for {service.runs or 'its program'}; {SYSTEM_FILE_GUIDE} shows how to test it"
            yield UntestedService(service.name, why, gap="store")
        elif has_files or service.kind == "database":
            yield UntestedService(service.name, why, holds_data=why == ONLY_FILES)


def _has_files_in_mount(container: Container) -> bool:
    return any(DATA_PATH.search(point) or any(is_within(each, point) for each in container.data_folders) for point in container.volumes)
