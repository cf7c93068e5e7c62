"""Turns the argument of `heal RUN` or `heal --compose PROJECT` into the ids of the runs that may be touched.

A run stands for all that its command has created, which the command's record lists (`core/util/command_record.py`).
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from splitbrain.harness.apps.recording.state.journal import Manifest, list_journals, read_manifest
from splitbrain.harness.clusters.attached.lasting_data import list_lasting_data
from splitbrain.harness.clusters.attached.records import list_records
from splitbrain.harness.clusters.docker.attached.attach import resolve_project
from splitbrain.harness.clusters.docker.cleanup.project_runs import find_copies, find_halting_runs, read_project_runs
from splitbrain.harness.clusters.kubernetes.record import RECORDS_FOLDER
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.events.projects import CopyAttached
from splitbrain.harness.core.secrets.masking import mask_option
from splitbrain.harness.core.settings.compose_option import split_compose_files
from splitbrain.harness.core.settings.urls import is_url
from splitbrain.harness.core.util.command_record import CommandRecord, list_command_records
from splitbrain.harness.run.preparation.project_files import settle_project_files
from splitbrain.harness.store.assessment import PARTS_FOLDER
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.kinds import SWEEP_PREFIX
from splitbrain.harness.store.plan import Plan, check_attach, read_plan

RUN_ID = re.compile(r"[0-9a-f]{6}")
UNTOUCHED = "nothing was touched"
RUN_HINT = "give the id at the end of a run's name (see `splitbrain list runs`), a URL, or --compose PROJECT"


@dataclass
class Scope:
    """What a heal is limited to.

    title     how messages name it, such as "run 3f9a1c"
    run_ids   those of its runs and copies
    clusters  the kinds of cluster that its runs are known to have used
    unhealed  a line for each run that concerns it, but needs another command
    notes     other lines to print
    commands  the records of the commands that have made them
    """

    title: str
    run_ids: set[str] = field(default_factory=set)
    clusters: set[str] = field(default_factory=set)
    unhealed: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    commands: list[CommandRecord] = field(default_factory=list)


def select_scope(plan: Plan) -> Scope | None:
    """Return the scope if the command line names a run or a project. `plan.urls` has its arguments. Raise UsageError for a mixture."""
    arguments = plan.urls
    if arguments and not any(map(is_url, arguments)):
        if len(arguments) > 1 or plan.compose or plan.namespace or plan.ssh_hosts:
            raise UsageError("`heal RUN` takes one run, and no other place", UNTOUCHED, "give only one of them")
        if not arguments[0].strip():
            raise UsageError("the run or URL is empty", UNTOUCHED, RUN_HINT)
        return select_run(arguments[0], Path(plan.store))
    check_attach(plan)
    if not plan.compose:
        return None
    if plan.ssh_hosts:
        raise UsageError("--compose and --ssh-hosts cannot be combined", UNTOUCHED, "give only one of them")
    if split_compose_files(plan.compose):
        return select_copies(_find_first_file(plan.compose))
    return select_project(plan.compose)


def _find_first_file(compose: str) -> str:
    """Return the file by which the copies of a value of --compose are known."""
    plan, named = Plan("", compose=compose), split_compose_files(compose)[0]
    try:
        settle_project_files(plan, "heal")
    except (UsageError, SetupError):
        if os.path.isdir(named):
            raise
        return named  # a copy can outlast its files
    return os.path.relpath(plan.compose_files[0])


def select_copies(file: str) -> Scope:
    """Return the scope of the copies of a Compose file, and of the runs on them. Raise SetupError without Docker."""
    copy_ids = find_copies(file)
    projects = {f"sb-{copy_id}" for copy_id in copy_ids}
    run_ids = {run_id for run_id, attachment in read_project_runs().runs.items() if attachment.projects and attachment.projects <= projects}
    commands = [each for each in list_command_records() if os.path.realpath(file) in each.read("compose file") or _died_early(each)]
    return Scope(f"the copies of {file}", run_ids | copy_ids, {"docker"}, commands=commands)


def _died_early(command: CommandRecord) -> bool:
    """Return whether a command was killed before it had chosen its Compose file. It can have left only temporary files."""
    return not (command.has_processes() or command.read("compose file") or command.read("id"))


def select_run(name: str, store: Path) -> Scope:
    """Return the scope for a run's id, its folder, or `latest`. Raise UsageError for anything else."""
    if RUN_ID.fullmatch(name):
        run_ids = {name}
        folders = list(store.glob(f"*-{name}"))  # there may be none: leftovers are found without it
    else:
        folders = _find_run_folders(name, store)
        run_ids = {_read_run_id(folder) for folder in folders}
    scope = Scope(f"run {', '.join(sorted(run_ids))}", run_ids, commands=_find_commands(run_ids))
    recorded = {run_id for command in scope.commands for run_id in command.read("id")}
    for folder in folders:
        _add_stored_run(scope, folder, is_recorded=_read_run_id(folder) in recorded)
    run_ids = scope.run_ids | recorded
    if any(record.run_id in run_ids for record in list_records(RECORDS_FOLDER)):
        scope.clusters.add("kubernetes")
    if not folders:
        scope.notes.append(f"run {name} is not stored in {store}, so it was looked for by its id, and not on ssh hosts")
    for run_id, manifest in read_manifests().items():
        if run_id in run_ids and manifest is not None:
            # An earlier heal of this copy, which had an id of its own, may have been killed while a container was halted.
            with contextlib.suppress(SetupError):  # healing reports that no Engine answers
                scope.run_ids |= find_halting_runs(manifest.containers)
    return scope


def _find_commands(run_ids: set[str]) -> list[CommandRecord]:
    return [command for command in list_command_records() if run_ids & command.read("id")]


def _find_run_folders(name: str, store: Path) -> list[Path]:
    """Return the named run's folder, or those of a sweep's runs. A part of a name does not count: it may be meant as a project."""
    for folder in (Path(name), store / name):
        with contextlib.suppress(OSError, RuntimeError):  # the name is too long, or a loop of links
            pattern = "*/plan.toml" if folder.resolve().name.startswith(SWEEP_PREFIX) else "plan.toml"
            if plans := list(folder.glob(pattern)):
                return sorted({plan.parent.resolve() for plan in plans})
    raise UsageError(f"{mask_option(name)!r} is neither the id nor the folder of a run", UNTOUCHED, RUN_HINT)


def _read_run_id(folder: Path) -> str:
    run_id = folder.name.rpartition("-")[2]
    if not RUN_ID.fullmatch(run_id):
        raise UsageError(f"the name of the folder {folder} does not end in its run's id", UNTOUCHED, RUN_HINT)
    return run_id


def _add_stored_run(scope: Scope, folder: Path, is_recorded: bool) -> None:
    """Note where a stored run took place. Its hosts are not contacted, since the folder may come from someone else."""
    try:
        plan = read_plan(folder / "plan.toml", of_run=True, locate=False)
    except UsageError as error:
        scope.notes.append(f"only this machine is checked, because the run's plan cannot be read: {error.seen}")
        return
    scope.clusters.add(plan.cluster)
    if not is_recorded:
        _add_unrecorded_run(scope, folder, plan)
    if plan.ssh_hosts:
        command = shlex.join(["splitbrain", "heal", "--ssh-hosts", ",".join(plan.ssh_hosts)])
        scope.unhealed.append(f"the hosts of run {_read_run_id(folder)} were not checked; to heal all dead runs there: {command}")


def _add_unrecorded_run(scope: Scope, folder: Path, plan: Plan) -> None:
    """Add the rows and copies that the folder of a run names. Its command has no record, as in an earlier release or for another user."""
    runs = [folder, *(file.parent for file in folder.glob(f"**/{PARTS_FOLDER}/*/plan.toml"))]
    named = {run.name.rpartition("-")[2] for run in runs}
    if plan.compose_files:
        named |= {copy.id for run in runs for copy in read_events(run / "events.jsonl").select(CopyAttached)}
    scope.run_ids |= set(filter(RUN_ID.fullmatch, named))
    with contextlib.suppress(SetupError):  # healing reports that no Engine answers
        # No folder names a copy on which no row has begun. But another command may have kept that copy on purpose.
        abandoned = find_copies(plan.compose_files[0], only_abandoned=True) if plan.compose_files else set()
        for copy_id in sorted(abandoned - scope.run_ids):
            if not _find_commands({copy_id}):
                scope.unhealed.append(f"kept the copy {copy_id}, which may be this run's; `splitbrain heal {copy_id}` removes it")


def select_project(name: str) -> Scope:
    """Return the scope of the runs that were attached to this Compose project and to nothing else. Raise SetupError without Docker."""
    found = read_project_runs()
    for run_id, manifest in read_manifests().items():
        if manifest is None:
            found.add(run_id, (), ())
        else:
            found.add(run_id, manifest.containers, manifest.projects)
    for data in list_lasting_data():
        if data.project or (not data.namespace and found.project_of.keys() & data.places):
            named = [resolve_project(data.project, found.list_projects()) or data.project] if data.project else []
            found.add(data.run_id, data.places, named)
    project = resolve_project(name, found.list_projects()) or name
    scope = Scope(f"the runs on {project}", clusters={"docker"})
    is_down = project not in found.project_of.values()
    for run_id, attachment in sorted(found.runs.items()):
        command = f"`splitbrain heal {run_id}`"
        if attachment.projects == {project}:
            scope.run_ids.add(run_id)
        elif project in attachment.projects:
            scope.unhealed.append(f"kept run {run_id}, which also has containers outside {project}; {command} heals all of them")
        elif attachment.projects:
            continue  # it belongs to others
        elif not attachment.containers:
            scope.unhealed.append(f"kept run {run_id}, whose copy of the data is damaged and names no project; see {command}")
        else:
            names = ", ".join(sorted(attachment.containers))
            line = f"kept run {run_id}, whose project is unknown, since its containers are gone ({names})"
            # If the project is up without any of those containers, the run was probably another project's.
            lines = scope.unhealed if is_down else scope.notes
            lines.append(f"{line}; start that project, then run {command}")
    if project not in found.list_projects():
        available = ", ".join(sorted(found.list_projects())) or "none"
        scope.notes.append(f"no container or record names the project {project}; known projects: {available}")
    scope.commands = _find_commands(scope.run_ids)
    return scope


def read_manifests() -> dict[str, Manifest | None]:
    """Return the manifest of each complete copy of data by its run's id, with None for one that cannot be read."""
    manifests: dict[str, Manifest | None] = {}
    for folder in list_journals():
        try:
            if manifest := read_manifest(folder):
                manifests[folder.name] = manifest
        except (OSError, msgspec.DecodeError):
            manifests[folder.name] = None
    return manifests
