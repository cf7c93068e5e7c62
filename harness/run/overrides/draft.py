"""Makes the text of an override from a list of edits, with its cautions and steps, and has Compose check it."""

from __future__ import annotations

import contextlib
import math
import os
import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import yaml

from splitbrain.harness.check.remedies.shared_data import explain_unsafe_change
from splitbrain.harness.clusters.docker.compose.model import escape_dollars
from splitbrain.harness.clusters.docker.copies.project.dependents import list_recreated
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.projects import ServiceLaunch
from splitbrain.harness.core.records.restarts import RESTART_PROGRAM
from splitbrain.harness.core.secrets.masking import MASK
from splitbrain.harness.core.verdicts.fix_steps import STEPS_KEY, STEPS_PREFIX, Step, format_steps, format_steps_call, format_unlock
from splitbrain.harness.core.verdicts.fixes import Change
from splitbrain.harness.run.overrides.adoption import find_habit, list_adoption_commands
from splitbrain.harness.run.overrides.comparison import compare_projects
from splitbrain.harness.run.overrides.definitions import ComposeFiles
from splitbrain.harness.run.overrides.documents import read_documents
from splitbrain.harness.run.overrides.erasure import Replaced, Storage, check_host_names, count_containers
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.lock import Lock
from splitbrain.harness.run.overrides.project import Project
from splitbrain.harness.run.overrides.replacement import check_scale
from splitbrain.harness.run.overrides.restart_policy import set_restart_policy
from splitbrain.harness.run.overrides.services import Service, make_digest, name_config, read_service
from splitbrain.harness.run.overrides.steps import UP, Applied, list_steps
from splitbrain.harness.run.overrides.volumes import mount_volumes
from splitbrain.harness.run.overrides.writers import find_writer

OVERRIDE_FILE = "fix.yaml"
HEADER = "A Compose override, which follows the project's own files."
LOCKED = f"Compose refuses {OVERRIDE_FILE} until you have run its steps, which prepare a running project for the new containers"
STEPS_HEADER = "To apply it to a running project, run this in the folder where you ran Splitbrain. It runs the steps below."
UNLOCK_HEADER = "Where the project has no containers and no data yet, the steps end early. Only there, go on with this and your usual `up`:"
FOR_STACK = "move these settings into your stack file, since each `docker stack deploy` without them takes the fix away again"


class Edit(NamedTuple):
    """A change to one service."""

    service: str
    launch: ServiceLaunch | None
    change: Change


class EditedFix(NamedTuple):
    """What a fix asks for, and the edits that make it."""

    action: str
    change: Change
    edits: list[Edit]


class Draft(NamedTuple):
    """An override that has passed the check. `steps_command` runs its steps."""

    text: str
    cautions: list[str]
    steps: list[Step]
    steps_command: str


class _Dumper(yaml.SafeDumper):  # type: ignore[misc]
    """Writes a script as a block, as its author did."""

    def represent_scalar(self, tag: str, value: str, style: str | None = None) -> Any:
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)

    def ignore_aliases(self, data: Any) -> bool:
        return True


def make_draft(folder: Path, project: Project, storage: Storage, fixes: Sequence[EditedFix], is_stack: bool) -> Draft:
    """Return the override with all these fixes, for a file in this folder. Raise Unwritable unless it does just what they intend."""
    services = _edit_services(project, storage, [edit for fix in fixes for edit in fix.edits])
    if project.name:  # a copy was started from the files
        check_scale(project, storage.containers)
    recreated = list_recreated(project.compose, project.model["services"], services)
    if why := explain_unsafe_change(storage.subjects, recreated, [setting for fix in fixes for setting in fix.change.settings]):
        raise Unwritable(why)
    storing = {edit.service for fix in fixes for edit in fix.edits if _starts_storing(edit.change.program, edit.change.settings)}
    replaced = [_describe_replaced(project, storage, name, services.get(name), name in storing) for name in recreated]
    check_host_names(storage, replaced)
    changes = [Applied(fix.change, [services[edit.service] for edit in fix.edits]) for fix in fixes]
    lock = Lock(make_digest(str(folder.resolve())), project.name or project.default_name)
    steps = list_steps(changes, replaced, storage, lock.step)
    if any(MASK in step.folder for step in steps):
        raise Unwritable("the path of a data folder has a secret in it, which the file would repeat")
    if steps and is_stack:  # Swarm would neither run them nor heed their lock
        raise Unwritable("it must be applied in steps that keep the data, and Splitbrain writes those only for Compose")
    cautions = [FOR_STACK] if is_stack else [step.says for step in steps if step.kind == "confirm"]
    if lock.step in steps:
        cautions.insert(0, LOCKED)
        for service in services.values():
            service.lock = lock
    cautions += dict.fromkeys(fix.change.caution for fix in fixes if fix.change.caution)

    comments = [HEADER, *(f"Caution: {caution}." for caution in cautions)]
    comments += [f"Fix: {action}." for action in dict.fromkeys(fix.action for fix in fixes)]
    comments.append(f"It recreates the containers of {', '.join(recreated)}.")
    file = folder / OVERRIDE_FILE
    steps_command = "" if is_stack else format_steps_call(os.path.relpath(file))
    if steps_command:
        comments += [STEPS_HEADER, f"  {steps_command}"]
    if lock.step in steps:
        comments += [UNLOCK_HEADER, f"  {format_unlock(lock.step, project.list_words([*project.source.files, str(file)]))}"]
    header = "".join(f"# {' '.join(comment.splitlines())}\n" for comment in comments)
    with _explain_errors("the project"):
        text = header + _format_document(project, services) + ("" if is_stack else _format_script(project, file, steps))
        compare_projects(project.model, project.resolve_with(text), list(services.values()))
    return Draft(text, cautions, steps, steps_command)


def _starts_storing(program: str, settings: Sequence[str]) -> bool:
    return find_writer(program).storing_setting in settings


def _describe_replaced(project: Project, storage: Storage, name: str, edited: Service | None, starts_storing: bool) -> Replaced:
    new_volumes = list(map(posixpath.normpath, edited.volumes)) if edited else []
    settings, containers = project.model["services"].get(name, {}), count_containers(project.model, storage, name)
    new_files = list(edited.configs) if edited else []
    return Replaced(name, settings, containers, new_volumes, starts_storing, new_files, project.compose.is_legacy)


@contextlib.contextmanager
def _explain_errors(subject: str) -> Iterator[None]:
    try:
        yield
    except SplitbrainError as error:
        raise Unwritable(error.seen) from error
    except (AttributeError, LookupError, TypeError, ValueError, RecursionError, yaml.YAMLError) as error:
        # The files may have been edited since Compose accepted them.
        raise Unwritable(f"the configuration of {subject} has a form that Splitbrain cannot edit") from error


def _edit_services(project: Project, storage: Storage, edits: Sequence[Edit]) -> dict[str, Service]:
    """Return the services with all these edits."""
    with _explain_errors("the project"):
        files = ComposeFiles(project)
    services: dict[str, Service] = {}
    launches = {edit.service: edit.launch for edit in edits if edit.launch is not None}
    for name in dict.fromkeys(edit.service for edit in edits):
        settings: dict[str, list[str]] = {}
        for edit in edits:
            if edit.service == name:
                settings.setdefault(edit.change.program, []).extend(edit.change.settings)
        with _explain_errors(name):
            taken_volumes = files.list_volumes().union(*(other.volumes.values() for other in services.values()))
            service = services[name] = read_service(name, project, files, launches.get(name, ServiceLaunch(name)))
            project.enable(name, service.written.get("profiles") or ())
            for program, assignments in settings.items():
                _configure(service, program, list(dict.fromkeys(assignments)), taken_volumes)
            for program, assignments in settings.items():
                if _starts_storing(program, assignments):
                    find_writer(program).adopt_data(service, storage.list_folders(name), storage.data_files.get(name, ()))
    return services


def _configure(service: Service, program: str, settings: Sequence[str], taken_volumes: Collection[str]) -> None:
    if program == RESTART_PROGRAM:
        set_restart_policy(service, settings[-1])
    elif program == "volume":
        mount_volumes(service, settings, taken_volumes)
    else:
        find_writer(program).write(service, settings)


def _format_document(project: Project, services: Mapping[str, Service]) -> str:
    document: dict[str, Any] = {}
    for first in read_documents(Path(project.source.files[0]))[:1]:
        if version := first.get("version"):  # Compose 1 wants the same in all files
            document["version"] = version
    document["services"] = {name: _format_service(service) for name, service in services.items()}
    volumes: dict[str, Any] = {key: {} for service in services.values() for key in service.volumes.values()}
    volumes |= {service.lock.key: service.lock.definition for service in services.values() if service.lock}
    configs = {name_config(text): {"content": escape_dollars(text)} for service in services.values() for text in service.configs.values()}
    document |= {section: keys for section, keys in (("volumes", volumes), ("configs", configs)) if keys}
    return str(yaml.dump(document, Dumper=_Dumper, sort_keys=False, width=math.inf, allow_unicode=True))


def _format_script(project: Project, file: Path, steps: Sequence[Step]) -> str:
    """Return the end of the override: its steps as a script in comments, and then as data."""
    habit = find_habit(project)
    lines = format_steps(steps or [UP], habit.list_words(project), list_adoption_commands(project, habit, file))
    return "".join(f"{STEPS_PREFIX}{line}\n" for line in lines) + habit.format() + _format_stored_steps(steps)


def _format_stored_steps(steps: Sequence[Step]) -> str:
    """Return the steps for `--apply`. One line each will do, since the comments show them to people."""
    lines = [f"- {escape_dollars(msgspec.json.encode(step).decode())}\n" for step in steps]
    return f"{STEPS_KEY}:\n{''.join(lines)}" if steps else ""


def _format_service(service: Service) -> dict[str, Any]:
    lists: dict[str, Any] = {"volumes": list(map(_format_mount, service.list_mounts())), "configs": service.list_configs()}
    return service.changed | {key: entries for key, entries in lists.items() if entries}


def _format_mount(mount: dict[str, Any]) -> str | dict[str, Any]:
    # With the long syntax, Compose 1 keeps whichever volume the old container had at that path, and cannot replace one at `/data/`.
    if mount.get("read_only") or ":" in mount["target"]:
        return mount
    return f"{mount['source']}:{mount['target']}"
