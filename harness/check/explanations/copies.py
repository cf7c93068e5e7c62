"""Adds to a run's results what concerns disposable copies: that it ran on one, or the command that would."""

from __future__ import annotations

import os
import shlex
from typing import TYPE_CHECKING

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.node_names import get_nodes
from splitbrain.harness.core.events.projects import ChangeApplied, ComposeFiles, CopyAttached
from splitbrain.harness.core.events.subject import Subject
from splitbrain.harness.core.settings.compose_option import join_compose_files, may_set_variable
from splitbrain.harness.core.settings.durations import name_limit_option
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.store.results import Results

if TYPE_CHECKING:
    from splitbrain.harness.store.plan import Plan

UNKNOWN_FILE = "COMPOSE_FILE.yaml"


def add_copy_facts(results: Results, plan: Plan, events: Events) -> None:
    """Set `tested.copy_of`, `tested.added_volumes` and `tested.env_files`, or `tested.copy_command`."""
    has_withheld = any(facts.get("withheld") for facts in (results.coverage.get("faults") or {}).values())
    if copy := events.first(CopyAttached):
        results.tested["copy_of"] = [os.path.basename(file) for file in plan.after_change().compose_files]
        if added := {service: sorted(points) for service, points in copy.added_volumes.items() if points}:
            results.tested["added_volumes"] = added
        if plan.env_file:
            results.tested["env_files"] = [os.path.basename(file) for file in dict.fromkeys(plan.env_file)]
    if has_withheld and (origin := events.last(ComposeFiles)):
        results.tested["copy_command"] = _format_copy_command(plan, origin)


def describe_data_without_volume(events: Events) -> list[str]:
    """Return one warning for all tested services whose data is in a volume only in the copy, if there are any."""
    copy = events.first(CopyAttached)
    if copy is None or events.has(ChangeApplied):  # the volumes are those before the change
        return []
    added, tested = copy.added_volumes, set(get_nodes(events).roles.values())
    for subject in events.select(Subject):  # a volume is added wherever an image suggests data, but the survey knows who has some
        if subject.with_data is not None:
            tested &= set(subject.with_data)
    services = sorted(service for service, points in added.items() if points and service in tested)
    if not services:
        return []
    folders = sorted({folder for service in services for inside in added[service].values() for folder in inside})
    return [f"the data of {format_name_list(services)} is in no volume ({', '.join(folders)}): recreating a container erases it"]


def describe_added_volumes(results: Results) -> list[str]:
    """Return a note on the volumes that only the copy has, if there are any."""
    added = results.tested.get("added_volumes", {})
    mounts = ", ".join(f"{service}:{point}" for service, points in added.items() for point in points)
    return [f"the copy has more volumes than the project, so that disk faults reach the data: {mounts}"] if mounts else []


def _format_copy_command(plan: Plan, origin: ComposeFiles) -> str:
    """Return the command that tests a copy in the same way, with the faults that this run had to leave out."""
    files, env_files, folder = origin.files or [UNKNOWN_FILE], origin.env_files, origin.project_directory
    is_whole = not any(may_set_variable("COMPOSE_FILE", folder or each, env_files) for each in (os.curdir, os.path.dirname(files[0])))
    words = ["splitbrain", "run", _shorten(plan.target), "--compose", join_compose_files(files, is_whole)]
    options = {"--env-file": ",".join(env_files), "--project-directory": folder}
    options |= {name_limit_option(name): limit for name, limit in plan.limits.items()}
    options |= {"--service": ",".join(plan.service), "--via": plan.via, "--workload": _shorten(plan.workload)}
    if plan.chosen_faults:
        options["--nemesis"] = "default"
    else:
        options |= {"--nemesis": ",".join(map(_shorten, plan.nemesis_words)), "--schedule": _shorten(plan.schedule)}
    for option, value in options.items():
        words += [option, value] if value else []
    for name, value in plan.target_options.items():
        if name != "sql" and value != "":  # each run draws its own SQL, and asks the servers for what is left open
            words += ["-o", f"{name}={str(value).lower() if isinstance(value, bool) else value}"]
    return shlex.join(words)


def _shorten(name: str) -> str:
    return os.path.relpath(name) if os.path.isabs(name) else name
