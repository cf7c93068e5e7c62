"""Writes fix.yaml, a Compose override with the server-side fixes of an assessment, and the files that it mounts.

A fix is written for all of its services or for none, since any of them may become the primary.
"""

from __future__ import annotations

import math
import os
import posixpath
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import yaml

from splitbrain.harness.check.remedies.fixes import list_companions
from splitbrain.harness.clusters.docker.copies.blueprint import escape_dollars
from splitbrain.harness.clusters.docker.launches import LAUNCHES_EVENT, ServiceLaunch
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.fixes import Change, Fix, Override
from splitbrain.harness.core.masking import MASK
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.restarts import RESTART_PROGRAM
from splitbrain.harness.run.overrides.base_backup import guard_base_backup
from splitbrain.harness.run.overrides.command import format_command
from splitbrain.harness.run.overrides.flags import set_by_flags
from splitbrain.harness.run.overrides.kafka import set_in_kafka
from splitbrain.harness.run.overrides.nats import set_in_jetstream
from splitbrain.harness.run.overrides.patroni import set_in_patroni
from splitbrain.harness.run.overrides.restart_policy import set_restart_policy
from splitbrain.harness.run.overrides.services import Service, Unwritable, name_file, read_document, read_service
from splitbrain.harness.run.overrides.volumes import mount_volumes
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results

OVERRIDE_FILE = "fix.yaml"
HEADER = "A Compose override: name it after the project's own files. Its paths are relative to the project's folder."
Events = Mapping[str, Mapping[str, Any]]  # the last one of each name


class _Edit(NamedTuple):
    """A change to one service."""

    service: str
    launch: ServiceLaunch | None
    change: Change


class _Dumper(yaml.SafeDumper):  # type: ignore[misc]
    """Writes a script as a block, as its author did."""

    def represent_scalar(self, tag: str, value: str, style: str | None = None) -> Any:
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)


def write_override(folder: Path, plan: Plan, parts: Sequence[Results], other_options: Sequence[str] = ()) -> Override:
    """Write the override for these runs' fixes and cures into the folder. `plan` and `other_options` are those of the user's request."""
    override = Override()
    copy_plan = plan
    edits: list[_Edit] = []
    client_options: list[str] = []
    services: list[Service] = []
    for fix, events in _list_fixes(parts):
        if fix.client:
            client_options += fix.options
            override.unapplied[fix.action] = "it is a change to the clients"
            continue
        try:
            copy_plan = _plan_copy(plan, events)
            added = _list_edits(fix, events)
            services = _apply(copy_plan.copy_source, [*edits, *added])
        except Unwritable as error:
            override.unapplied[fix.action] = str(error)
        else:
            edits += added
            override.applied.append(fix.action)
    override.applied = list(dict.fromkeys(override.applied))
    override.cautions = list(dict.fromkeys(edit.change.caution for edit in edits if edit.change.caution))
    if services:
        override = _store(folder, services, override)
    if override.file:
        plan = msgspec.structs.replace(copy_plan, compose_files=[*copy_plan.compose_files, os.path.abspath(folder / override.file)])
    if override.file or client_options:
        override.command = format_command(plan, client_options, other_options)
    return override


def _list_fixes(parts: Sequence[Results]) -> Iterator[tuple[Fix, Events]]:
    for part in parts:
        if part.fixes or part.cures:
            events = read_events(Path(part.path, "events.jsonl"))
            by_name = {event["event"]: event for event in events}
            for fix in (*part.fixes, *list_companions(part.fixes, events), *part.cures):
                yield fix, by_name


def _plan_copy(plan: Plan, events: Events) -> Plan:
    """Return the plan for a copy of the tested project. An override is never tried on a running one."""
    if plan.compose_files:
        return plan
    origin = events.get("compose-files", {})
    if not origin.get("files"):
        raise Unwritable("the Compose files of these containers are not known")
    return msgspec.structs.replace(
        plan,
        compose="",
        compose_files=list(map(os.path.abspath, origin["files"])),
        env_file=list(map(os.path.abspath, origin["env_files"])),
        project_directory=origin["project_directory"] and os.path.abspath(origin["project_directory"]),
    )


def _list_edits(fix: Fix, events: Events) -> list[_Edit]:
    if fix.change is None:
        raise Unwritable("Splitbrain cannot write this setting")
    if fix.change.obstacle:
        raise Unwritable(fix.change.obstacle)
    if fix.change.program == RESTART_PROGRAM:
        return _list_policy_edits(fix.change)
    launches = msgspec.convert(events.get(LAUNCHES_EVENT, {}).get("nodes", {}), dict[str, ServiceLaunch])
    if not fix.nodes or not launches.keys() >= set(fix.nodes):
        raise Unwritable("Docker did not tell how the containers were started")
    if any(MASK in launches[node].config_path for node in fix.nodes):
        raise Unwritable("the path of the configuration has a password in it")
    nodes = list(fix.nodes)
    if fix.change.program == "kafka":  # separate controllers hold the elections, by their own defaults
        outside = events.get("apart", {}).get("nodes", {})
        nodes += [node for node, launch in launches.items() if launch.program == "kafka" and node not in (*nodes, *outside)]
    return [_Edit(launches[node].service, launches[node], fix.change) for node in nodes]


def _list_policy_edits(change: Change) -> list[_Edit]:
    """A restart policy depends on no launch, and its service need not be a node."""
    assignments = (setting.rpartition("=") for setting in change.settings)
    return [_Edit(service, None, Change(RESTART_PROGRAM, (policy,))) for service, _, policy in assignments]


def _apply(source: CopySource, edits: Sequence[_Edit]) -> list[Service]:
    """Return the services with all these edits."""
    services = []
    launches = {edit.service: edit.launch for edit in edits if edit.launch is not None}
    for name in dict.fromkeys(edit.service for edit in edits):
        settings: dict[str, list[str]] = {}
        for edit in edits:
            if edit.service == name:
                settings.setdefault(edit.change.program, []).extend(edit.change.settings)
        try:
            service = read_service(name, source, launches.get(name, ServiceLaunch(name)))
            for program, assignments in settings.items():
                _configure(service, program, list(dict.fromkeys(assignments)))
        except SplitbrainError as error:
            raise Unwritable(error.seen) from error
        except (AttributeError, LookupError, TypeError, ValueError, RecursionError, yaml.YAMLError) as error:
            # The files may have been edited since Compose accepted them.
            raise Unwritable(f"the configuration of {name} has a form that Splitbrain cannot edit") from error
        services.append(service)
    return services


def _configure(service: Service, program: str, settings: Sequence[str]) -> None:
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
        mount_volumes(service, settings)
    else:
        set_by_flags(service, program, settings)


def _store(folder: Path, services: Sequence[Service], override: Override) -> Override:
    """Write the files. Return the override with its file, or with the reason why there is none."""
    comments = [HEADER, *(f"Fix: {action}." for action in override.applied), *(f"Caution: {text}." for text in override.cautions)]
    header = "".join(f"# {' '.join(comment.split())}\n" for comment in comments)
    try:
        document: dict[str, Any] = {}
        if version := read_document(Path(services[0].source.files[0])).get("version"):  # Compose 1 wants the same in all files
            document["version"] = version
        document["services"] = {service.name: _store_service(folder, service) for service in services}
        if volumes := [key for service in services for key in service.volumes.values()]:
            document["volumes"] = {key: {} for key in volumes}
        replace_file(
            folder / OVERRIDE_FILE, header + yaml.dump(document, Dumper=_Dumper, sort_keys=False, width=math.inf, allow_unicode=True)
        )
    except (OSError, Unwritable) as error:
        return Override(unapplied=override.unapplied | dict.fromkeys(override.applied, f"{OVERRIDE_FILE} could not be written: {error}"))
    return msgspec.structs.replace(override, file=OVERRIDE_FILE)


def _store_service(folder: Path, service: Service) -> dict[str, Any]:
    """Write the files that the service mounts, and return its entry in the override."""
    binds = dict(service.binds)
    for target, content in service.files.items():
        file = folder / name_file(content, posixpath.splitext(target)[1])
        replace_file(file, content)
        file.chmod(0o644)  # the server runs as another user
        binds[target] = str(file)
    mounts: list[str | dict[str, Any]] = [
        {"type": "bind", "source": _format_source(path, service.source), "target": escape_dollars(target), "read_only": True}
        for target, path in binds.items()
    ]
    mounts += [_format_volume(key, escape_dollars(target)) for target, key in service.volumes.items()]
    return service.changed | {"volumes": mounts} if mounts else service.changed


def _format_volume(key: str, target: str) -> str | dict[str, Any]:
    """With a target such as `/data/`, only the short syntax replaces the user's mount in all versions of Compose."""
    if target != posixpath.normpath(target):
        return f"{key}:{target}"
    return {"type": "volume", "source": key, "target": target}


def _format_source(path: str, source: CopySource) -> str:
    return escape_dollars(f"./{os.path.relpath(path, source.folder)}")
