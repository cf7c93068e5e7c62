"""Finds and surveys the database behind the application of a system file or client program."""

from __future__ import annotations

import asyncio
import re
from functools import partial
from typing import NamedTuple

import msgspec

from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.clusters.survey.application_map import ApplicationMap
from splitbrain.harness.clusters.survey.detection import DetectedSystem
from splitbrain.harness.core.decisions.aliases import normalize_name
from splitbrain.harness.core.decisions.behind import (
    AUTO,
    DATABASE_OPTION,
    NONE,
    OPTION_PREFIX,
    get_database_choice,
    may_be_application,
    qualify_options,
)
from splitbrain.harness.core.decisions.hazards import Hazards, assume_data
from splitbrain.harness.core.decisions.primary_support import can_name_primary
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.errors import SetupError, SplitbrainError, UsageError
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.durations import AssumedSeconds
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.run.preparation.startup import await_startup
from splitbrain.harness.run.preparation.survey import SystemReport, describe_independent, inspect_project, open_project
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import get_faulted_plan, make_database, make_target

UNTOUCHED = "nothing was touched"
ALONE_HINT = f"-o {DATABASE_OPTION}={NONE} aims the faults at the application itself"


class Database(NamedTuple):
    """The system behind an application.

    stated_failover_s    the failover time, if the application's system file states one
    application_hazards  what faults could destroy in the application itself, if any can hit it
    """

    system: SystemReport
    stated_failover_s: float | None = None
    application_hazards: Hazards = Hazards()

    def add_application_hazards(self, hazards: Hazards) -> Hazards:
        """Return the database's hazards with those of the application."""
        own = self.application_hazards
        no_restart = "; ".join(filter(None, (hazards.no_restart, own.no_restart)))
        return msgspec.structs.replace(hazards, by_consequence=own.by_consequence | hazards.by_consequence, no_restart=no_restart)


def survey_database(plan: Plan) -> Database | None:
    """Return the system that the plan's option `database` means, or None if there is none."""
    choice = get_database_choice(plan.target, plan.target_options)
    has_options = may_be_application(plan.target) and any(name.startswith(OPTION_PREFIX) for name in plan.target_options)
    if choice == NONE and has_options:  # no target would check them, so a password could be stored
        raise UsageError("options were given for a database, but the run has none", way_out=f"use -o {DATABASE_OPTION}={AUTO}")
    if choice == NONE:
        return None
    is_required = choice != AUTO or has_options
    application = make_target(plan)
    if plan.namespace or plan.via or not plan.attach:
        if is_required:
            hint = "use --compose; to go through a web proxy, make that the application"
            raise UsageError(f"-o {DATABASE_OPTION} needs Docker containers, and does not work with --via", way_out=hint)
        return None
    if not is_required and _describes_own_cluster(application):
        return None
    try:
        project = _map_project(plan, application)
    except SplitbrainError:
        if is_required:
            raise
        return None  # the run will hit the same error, after it has reported any mistake in its options
    system = _select_used(project) if choice == AUTO else _select_named(project, choice)
    if system is None:
        if is_required:
            raise UsageError("options were given for a database, but none was found", UNTOUCHED, _suggest_databases(project))
        return None
    plan = msgspec.structs.replace(plan, target_options={**plan.target_options, DATABASE_OPTION: system.target})
    try:
        report = _inspect_database(plan, system)
    except UsageError as error:
        problem = f"{system.title} is behind {project.name}, but cannot be tested: {error.seen}"
        if is_required:
            raise UsageError(problem, UNTOUCHED, error.way_out) from error
        print_notices([f"warning: {problem}; so the faults hit {project.name} itself, and no failover is tested", f"hint: {error.way_out}"])
        return None
    _announce(project, report)
    stated_s = None if isinstance(application.failover_s, AssumedSeconds) else application.failover_s
    if not plan.is_borrowed or not _may_hit_application(plan, project):
        return Database(report, stated_s)
    hazards = assume_data(f"nothing tells how {project.name} stores its own data").add_containers(project.member_containers)
    return Database(report, stated_s, hazards)


def may_load_application(plan: Plan) -> bool:
    """Return whether the plan's system file or client program may send its requests to an application, and not to a data store."""
    if not may_be_application(plan.target) or _describes_own_cluster(target := make_target(plan)):
        return False
    try:
        return bool(plan.namespace) or _map_project(plan, target).is_application()
    except SplitbrainError:
        return False  # the run will hit the same error


def _may_hit_application(plan: Plan, project: ApplicationMap) -> bool:
    """Return whether the schedule names a node of the application. No other fault selects one."""
    if not plan.schedule:
        return False
    request = ScheduleRequest(1.0, plan.time_limit, seed=plan.seed, schedule=plan.schedule, own=plan.own_faults)
    try:
        lines = find("schedules", "driver")(request, ScheduleCluster(elections=True)).lines
    except UsageError:  # it may be right with the real failover time
        return True
    words = {normalize_name(word) for line in lines for word in re.findall(r"[\w.-]+", str(line.target))}
    names = {normalize_name(name) for each in project.member_containers for name in (each.name, each.service) if name}
    return any(word in project.members or any(name in word for name in names) for word in words)  # also as in `api.2`


def _describes_own_cluster(application: Target) -> bool:
    """Return whether the file or program says things that only make sense if the faults hit its own nodes."""
    if can_name_primary(application) or application.maintenance() or application.majority_outage_s is not None:
        return True
    return isinstance(application, FileTarget) and bool(application.disks.folders or application.snapshot_logs())


def _map_project(plan: Plan, application: Target) -> ApplicationMap:
    async def read_map() -> ApplicationMap:
        async with open_project(plan.attach) as project:
            return ApplicationMap(application, project.seen)

    return asyncio.run(read_map())


def _select_used(project: ApplicationMap) -> DetectedSystem | None:
    """Return the application's main database. Say why there is none, unless the target is no application at all."""
    if not project.members or project.is_database():
        return None
    databases = project.list_databases()
    if databases and not project.has_peers():
        return databases[0]
    if not project.systems and not project.uses_other_servers():  # it can only be the data store itself
        return None
    why = f"{project.name} seems to be a cluster of its own" if databases else f"no supported database was found behind {project.name}"
    others = f"; {_suggest_databases(project)}" if project.systems else ""
    print_notices([f"note: {why}, so the faults hit its own containers{others}"])
    return None


def _select_named(project: ApplicationMap, name: str) -> DetectedSystem:
    system = project.find_named_system(name)
    if system is None:
        raise UsageError(f"-o {DATABASE_OPTION} names no database that runs in these containers", UNTOUCHED, _suggest_databases(project))
    if not project.members:
        raise UsageError("the application is not among the running containers", UNTOUCHED, "start it, or correct its port or `services`")
    if not system.instances.keys().isdisjoint(project.members):
        raise UsageError(f"{system.title} runs in {project.name}, not behind it", UNTOUCHED, f"leave out -o {DATABASE_OPTION}")
    return system


def _suggest_databases(project: ApplicationMap) -> str:
    choices = [f"-o {DATABASE_OPTION}={system.target} aims the faults at {system.title}" for system in project.systems]
    return "; ".join(choices) or ALONE_HINT


def _inspect_database(plan: Plan, system: DetectedSystem) -> SystemReport:
    """Return the database's report. Raise UsageError if it lacks a login or a library, and SetupError if no run may begin now."""
    make_database(plan)
    own = get_faulted_plan(plan)
    project = await_startup(own, partial(inspect_project, own.attach, own.target_options, own.target))
    if not project.systems:
        raise SetupError(f"{system.title} has stopped", UNTOUCHED, "start it, and try again")
    if problem := describe_independent(project.systems):
        raise SetupError(problem, UNTOUCHED, f"select the application and one of them with --service; {ALONE_HINT}")
    report = project.systems[0]
    if report.refused:
        raise UsageError(report.wrong, way_out=qualify_options(report.way_out))
    if report.unsafe or not report.answered:
        raise SetupError(f"{report.system}: {report.wrong}", UNTOUCHED, f"{qualify_options(report.way_out)}; {ALONE_HINT}")
    report.warnings = list(map(qualify_options, report.warnings))
    return report


def _announce(project: ApplicationMap, report: SystemReport) -> None:
    members = ", ".join(f"{row.name} ({row.role or 'node'})" for row in report.nodes)
    lines = [f"the load goes to {project.name}, and the faults to {report.system} behind it: {members}"]
    for other in project.list_databases():
        if other.target != report.target:
            lines.append(f"note: {project.name} also uses {other.title}; -o {DATABASE_OPTION}={other.target} aims the faults at that")
    print_notices(lines)
