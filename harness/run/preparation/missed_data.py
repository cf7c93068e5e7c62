"""Finds the data folders that a fresh copy has on no disk. Its disks are made before any server can be asked, so they follow a guess."""

from __future__ import annotations

import contextlib

import msgspec

from splitbrain.harness.clusters.attached.data_folders import find_mount_point
from splitbrain.harness.clusters.survey.application_map import ApplicationMap
from splitbrain.harness.clusters.survey.detection import DetectedSystem
from splitbrain.harness.core.decisions.behind import AUTO, DATABASE_OPTION, NONE, get_database_choice, select_database_options
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.run.preparation.startup import await_startup
from splitbrain.harness.run.preparation.survey import ProjectReport, inspect_project
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target

MAX_WAIT_S = 30.0  # the command itself waits again, and for longer. By then, even a silent server has usually made its files


def find_missed_data(plan: Plan) -> dict[str, tuple[str, ...]]:
    """Return service -> the data folders that are in its containers' own file systems, in the plan's running copy."""
    project = _survey_briefly(plan)
    missed = list_missed_data(project)
    if database := _find_database(plan, project):
        own = msgspec.structs.replace(plan, target=database.target, target_options=select_database_options(plan.target_options))
        missed |= list_missed_data(_survey_briefly(own))
    return missed


def _find_database(plan: Plan, project: ProjectReport) -> DetectedSystem | None:
    """Return the system behind the plan's target, if that is an application. The disk faults then hit that system."""
    choice = get_database_choice(plan.target, {DATABASE_OPTION: AUTO, **plan.target_options})
    if choice == NONE:
        return None
    application = ApplicationMap(make_target(plan), project.containers)
    if choice != AUTO:
        return application.find_named_system(choice)
    return next(iter(application.list_databases()), None)


def _survey_briefly(plan: Plan) -> ProjectReport:
    """Return the last report that could be made of the plan's target in the time allowed."""
    deadline, latest = Deadline(MAX_WAIT_S), ProjectReport([], {})

    def inspect() -> ProjectReport:
        nonlocal latest
        if not deadline.left():
            raise TimeoutError
        latest = inspect_project(plan.attach, plan.target_options, plan.target)
        return latest

    with contextlib.suppress(TimeoutError, SplitbrainError):  # the command's own survey reports what is wrong
        await_startup(plan, inspect, needs_health=False)
    return latest


def list_missed_data(project: ProjectReport) -> dict[str, tuple[str, ...]]:
    """Return service -> its nodes' data folders that are in no mount. A tmpfs is the owner's choice, and a power cut does empty it."""
    missed: dict[str, set[str]] = {}
    for row in (row for system in project.systems for row in system.nodes):
        for folder in row.data_folders:
            if find_mount_point(project.containers[row.node], folder) == "/":
                missed.setdefault(row.service, set()).add(folder)
    return {service: tuple(sorted(folders)) for service, folders in missed.items()}
