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

from splitbrain.harness.clusters.docker.copies.blueprint import escape_dollars
from splitbrain.harness.clusters.docker.copies.dependents import list_recreated
from splitbrain.harness.clusters.docker.launches import ServiceLaunch
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.fix_steps import STEPS_KEY, Step, format_steps
from splitbrain.harness.core.fixes import Change
from splitbrain.harness.core.restarts import RESTART_PROGRAM
from splitbrain.harness.run.overrides.base_backup import guard_base_backup
from splitbrain.harness.run.overrides.comparison import compare_projects
from splitbrain.harness.run.overrides.definitions import ComposeFiles
from splitbrain.harness.run.overrides.documents import read_documents
from splitbrain.harness.run.overrides.erasure import Loss, Replaced, Storage, count_containers, describe_host_names, describe_losses
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.flags import set_by_flags
from splitbrain.harness.run.overrides.kafka import set_in_kafka
from splitbrain.harness.run.overrides.nats import set_in_jetstream
from splitbrain.harness.run.overrides.patroni import set_in_patroni
from splitbrain.harness.run.overrides.project import Project
from splitbrain.harness.run.overrides.replacement import check_scale
from splitbrain.harness.run.overrides.restart_policy import set_restart_policy
from splitbrain.harness.run.overrides.services import Service, read_service
from splitbrain.harness.run.overrides.steps import APPEND_ONLY, Applied, list_steps
from splitbrain.harness.run.overrides.volumes import mount_volumes

OVERRIDE_FILE = "fix.yaml"
HEADER = "A Compose override: name it after the project's own files. Its paths are relative to the project's folder."
STEPS_HEADER = "To apply it to a project with data, run these steps in the folder where you ran Splitbrain:"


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
    """An override that has passed the check. `files` are the paths and contents of those that it mounts."""

    text: str
    files: dict[Path, str]
    cautions: list[str]
    steps: list[Step]


class _Dumper(yaml.SafeDumper):  # type: ignore[misc]
    """Writes a script as a block, as its author did."""

    def represent_scalar(self, tag: str, value: str, style: str | None = None) -> Any:
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)

    def ignore_aliases(self, data: Any) -> bool:
        return True


def make_draft(folder: Path, project: Project, storage: Storage, fixes: Sequence[EditedFix]) -> Draft:
    """Return the override with all these fixes, for a file in this folder. Raise Unwritable unless it does just what they intend."""
    services = _edit_services(folder, project, [edit for fix in fixes for edit in fix.edits])
    for service in services.values():
        project.enable(service.name, service.written.get("profiles") or ())
    if project.name:  # a copy was started from the files
        check_scale(project, storage.containers)
    recreated = list_recreated(project.compose, project.model["services"], services)
    containers = {name: count_containers(project.model, storage, name) for name in recreated}
    append_only = {edit.service for fix in fixes for edit in fix.edits if APPEND_ONLY in edit.change.settings}
    losses: list[Loss] = []
    for name in recreated:
        new_volumes = list(map(posixpath.normpath, services[name].volumes)) if name in services else []
        settings = project.model["services"].get(name, {})
        losses += storage.list_losses(Replaced(name, settings, containers[name], new_volumes, name in append_only))
    changes = [Applied(fix.change, [(services[edit.service], containers[edit.service]) for edit in fix.edits]) for fix in fixes]
    steps = list_steps(changes, losses, recreated)
    cautions = [*describe_host_names(storage, recreated, OVERRIDE_FILE), *describe_losses(losses, OVERRIDE_FILE)]
    cautions += dict.fromkeys(fix.change.caution for fix in fixes if fix.change.caution)

    comments = [HEADER, *(f"Caution: {caution}." for caution in cautions)]
    comments += [f"Fix: {action}." for action in dict.fromkeys(fix.action for fix in fixes)]
    comments.append(f"It recreates the containers of {', '.join(recreated)}, which lose whatever they have written outside volumes.")
    if steps:
        comments += [STEPS_HEADER, *(f"  {line}" for line in format_steps(steps, project.list_words(folder / OVERRIDE_FILE)))]
    header = "".join(f"# {' '.join(comment.splitlines())}\n" for comment in comments)
    text = header + _format_document(project, services, steps)
    with _explain_errors("the project"):
        compare_projects(project.model, project.resolve_with(text), list(services.values()))
    files = {Path(service.binds[target]): content for service in services.values() for target, content in service.files.items()}
    return Draft(text, files, cautions, steps)


@contextlib.contextmanager
def _explain_errors(subject: str) -> Iterator[None]:
    try:
        yield
    except SplitbrainError as error:
        raise Unwritable(error.seen) from error
    except (AttributeError, LookupError, TypeError, ValueError, RecursionError, yaml.YAMLError) as error:
        # The files may have been edited since Compose accepted them.
        raise Unwritable(f"the configuration of {subject} has a form that Splitbrain cannot edit") from error


def _edit_services(folder: Path, project: Project, edits: Sequence[Edit]) -> dict[str, Service]:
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
            for program, assignments in settings.items():
                _configure(service, program, list(dict.fromkeys(assignments)), taken_volumes)
        service.place_files(folder)
    return services


def _configure(service: Service, program: str, settings: Sequence[str], taken_volumes: Collection[str]) -> None:
    if program == "patroni":
        set_in_patroni(service, settings)
    elif program == RESTART_PROGRAM:
        set_restart_policy(service, settings[-1])
    elif program == "kafka":
        set_in_kafka(service, settings)
    elif program == "nats":
        set_in_jetstream(service, settings)
    elif program == "pg_basebackup":
        guard_base_backup(service)
    elif program == "volume":
        mount_volumes(service, settings, taken_volumes)
    else:
        set_by_flags(service, program, settings)


def _format_document(project: Project, services: Mapping[str, Service], steps: Sequence[Step]) -> str:
    document: dict[str, Any] = {}
    for first in read_documents(Path(project.source.files[0]))[:1]:
        if version := first.get("version"):  # Compose 1 wants the same in all files
            document["version"] = version
    document["services"] = {name: _format_service(service) for name, service in services.items()}
    if volumes := [key for service in services.values() for key in service.volumes.values()]:
        document["volumes"] = {key: {} for key in volumes}
    text = yaml.dump(document, Dumper=_Dumper, sort_keys=False, width=math.inf, allow_unicode=True)
    if steps:  # one line each, since the comments show them to people
        text += f"{STEPS_KEY}:\n" + "".join(f"- {escape_dollars(msgspec.json.encode(step).decode())}\n" for step in steps)
    return str(text)


def _format_service(service: Service) -> dict[str, Any]:
    mounts = [_format_mount(mount, service.project.source.folder) for mount in service.list_mounts()]
    return service.changed | {"volumes": mounts} if mounts else service.changed


def _format_mount(mount: dict[str, Any], folder: str) -> str | dict[str, Any]:
    if mount["type"] == "bind":
        return mount | {"source": f"./{os.path.relpath(mount['source'], escape_dollars(folder))}"}
    # With a target such as `/data/`, only the short syntax replaces the user's mount in all versions of Compose.
    if mount["target"] != posixpath.normpath(mount["target"]):
        return f"{mount['source']}:{mount['target']}"
    return mount
