"""Asks the Engine what the original of a copy is. Its files do not tell: `-p`, `--env-file` and `--scale` change its names and ports."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from msgspec.structs import replace

from splitbrain.harness.clusters.docker.compose.model import Model, escape_dollars
from splitbrain.harness.clusters.docker.copies.isolation.binds import get_volume_folder, list_binds
from splitbrain.harness.clusters.docker.copies.isolation.networks import Namesake, count_replicas
from splitbrain.harness.clusters.docker.engine.engine import RUN, Engine
from splitbrain.harness.clusters.docker.engine.host_paths import find_host_path
from splitbrain.harness.clusters.docker.engine.labels import CONFIG_FILES, ENV_FILES, NUMBER, ONEOFF, PROJECT, SERVICE, WORKING_DIR
from splitbrain.harness.core.protocols.copies import CopySource, PublishedPort
from splitbrain.harness.core.protocols.server_programs import list_server_programs

NETWORK_KEY = "com.docker.compose.network"
SHORT_ID_LENGTH = 12
Listed = Mapping[str, Any]  # an entry of the Engine's list of containers, volumes or networks


@dataclass(frozen=True)
class OriginalSurvey:
    """What the Engine had before the copy.

    namesakes  the original's containers. One file may have been started as several projects
    objects    their names, and those of their volumes and networks
    ports      those that they publish, which are the `open_ports`, and then those that only the file has
    addresses  their IP addresses
    mounted    the paths that they mount writable
    others     all further names and ids of running containers and of projects' objects, such as an original's from another checkout
    notes      how a running original was started otherwise than the copy
    is_started_from_files  Compose has made a container from all of these files, and not only from some, or under their name
    bound_volumes  the name of each of the Engine's volumes that stands for a folder -> its `driver_opts`
    """

    namesakes: Sequence[Namesake] = ()
    objects: Sequence[str] = ()
    ports: tuple[PublishedPort, ...] = ()
    open_ports: Sequence[PublishedPort] = ()
    addresses: Sequence[str] = ()
    mounted: Sequence[str] = ()
    others: Sequence[str] = ()
    notes: Sequence[str] = ()
    is_started_from_files: bool = False
    bound_volumes: Mapping[str, Model] = field(default_factory=dict)


def survey_original(engine: Engine, model: Model, source: CopySource) -> OriginalSurvey:
    """Find the original of a resolved project, whether it runs or is stopped. Docker's exceptions propagate."""
    existing, networks = engine.api.containers(all=True), engine.api.networks()
    volumes = engine.api.volumes()["Volumes"] or ()
    resources = [*volumes, *networks]
    projects = {model["name"], *(_get_label(each, PROJECT) for each in existing if _is_started_from(each, source))}
    containers = [each for each in existing if _get_label(each, PROJECT) in projects]
    replicas = [each for each in containers if _get_label(each, ONEOFF) == "False"]
    mounts = [mount for container in containers for mount in container.get("Mounts") or ()]
    declared = [bind.path for bind in list_binds(model)]

    objects = [_get_name(container) for container in containers]
    objects += [mount["Name"] for mount in mounts if mount.get("Name")]
    objects += [each["Name"] for each in resources if _get_label(each, PROJECT) in projects]
    # A stopped container or a volume without a project may be a set-up command's own, from an earlier copy.
    in_use = [each for each in existing if each["State"] == "running" or _get_label(each, PROJECT)]
    others = [name for container in in_use for name in _list_identifiers(container)]
    others += [each["Name"] for each in resources if _get_label(each, PROJECT)]
    open_ports = list(_list_open_ports(containers))
    return OriginalSurvey(
        namesakes=[_make_namesake(container, networks) for container in replicas],
        objects=objects,
        ports=tuple(dict.fromkeys([*open_ports, *_list_declared_ports(model)])),
        open_ports=open_ports,
        addresses=[each["IPAddress"] for container in containers for each in _get_endpoints(container).values() if each.get("IPAddress")],
        mounted=[path for container in containers for path in _list_writable_paths(container, declared)],
        others=sorted(set(others) - set(objects)),
        notes=list(dict.fromkeys(_describe_differences(replicas, model, source))),
        is_started_from_files=any(_has_all_files(each, source) for each in replicas),
        bound_volumes=dict(_list_bound_volumes(volumes)),
    )


def _list_bound_volumes(volumes: Sequence[Listed]) -> Iterator[tuple[str, Model]]:
    for volume in volumes:
        options = {key: escape_dollars(value) for key, value in (volume.get("Options") or {}).items()}
        if folder := get_volume_folder({"driver": volume.get("Driver"), "driver_opts": options}):
            yield volume["Name"], options | {"device": escape_dollars(folder)}


def _list_writable_paths(container: Listed, declared: Sequence[str]) -> list[str]:
    binds = [mount for mount in container.get("Mounts") or () if mount["Type"] == "bind" and mount.get("RW")]
    return [find_host_path(mount["Source"], mount.get("Destination", ""), container.get("Labels") or {}, declared) for mount in binds]


def _get_label(listed: Listed, label: str) -> str:
    return str((listed.get("Labels") or {}).get(label, ""))


def _get_name(container: Listed) -> str:
    """Return its own name. Each link to it adds one of the form /OTHER/ALIAS, and one that is being removed has none."""
    return str(next((name[1:] for name in container["Names"] or () if name.count("/") == 1), container["Id"]))


def _get_endpoints(container: Listed) -> Listed:
    return (container.get("NetworkSettings") or {}).get("Networks") or {}


def _list_identifiers(container: Listed) -> list[str]:
    return [_get_name(container), container["Id"], container["Id"][:SHORT_ID_LENGTH]]


def _list_recorded_files(container: Listed, label: str) -> list[str]:
    return [name for name in _get_label(container, label).split(",") if name]


def _is_among(recorded: str, files: Sequence[str]) -> bool:
    """Return whether a label's file may be one of these. Compose 1 records a name as it was typed, in a folder that it does not record."""
    if os.path.isabs(recorded):
        return os.path.realpath(recorded) in map(os.path.realpath, files)
    return os.path.basename(recorded) in map(os.path.basename, files)


def _is_started_from(container: Listed, source: CopySource) -> bool:
    folder = _get_label(container, WORKING_DIR)
    if not folder or not _get_label(container, PROJECT) or _get_label(container, RUN):
        return False
    is_in_same_folder = _is_among(folder, [source.folder])
    for name in _list_recorded_files(container, CONFIG_FILES):
        if _is_among(name if is_in_same_folder else os.path.join(folder, name), source.files):
            return True
    return False


def _has_all_files(container: Listed, source: CopySource) -> bool:
    return all(_is_started_from(container, replace(source, files=(file,), project_directory=source.folder)) for file in source.files)


def _make_namesake(container: Listed, networks: Sequence[Listed]) -> Namesake:
    joined = {_get_label(each, NETWORK_KEY): each["Name"] for each in networks if each["Name"] in _get_endpoints(container)}
    project, service, number = (_get_label(container, label) for label in (PROJECT, SERVICE, NUMBER))
    return Namesake(project, service, number, _get_name(container), joined)


def _list_open_ports(containers: Sequence[Listed]) -> Iterator[PublishedPort]:
    for container in containers:
        for port in container.get("Ports") or ():
            if port.get("PublicPort"):
                yield PublishedPort(port["PublicPort"], _get_label(container, SERVICE), port["PrivatePort"], port["Type"])


def _list_declared_ports(model: Model) -> Iterator[PublishedPort]:
    for name, service in model["services"].items():
        for port in service.get("ports", ()):
            ends = str(port.get("published")).split("-")
            if not all(end.isdecimal() and 0 < int(end) < 1 << 16 for end in ends):  # the Engine chooses one
                continue
            for number in range(int(ends[0]), int(ends[-1]) + 1):
                yield PublishedPort(number, name, int(port["target"]), port["protocol"])


def _describe_differences(replicas: Sequence[Listed], model: Model, source: CopySource) -> Iterator[str]:
    running = [each for each in replicas if each["State"] == "running" and _is_started_from(each, source)]
    inputs = ((CONFIG_FILES, source.files, "--compose"), (ENV_FILES, source.variable_files, "--env-file"))
    for container in running:
        project = _get_label(container, PROJECT)
        for label, files, option in inputs:
            for name in _list_recorded_files(container, label):
                if not _is_among(name, files):
                    yield f"the running project {project} was started with {name}, but the copy is not; add it with {option}"
        for sign, commands in (each for program in list_server_programs() for each in program.unseen_settings.items()):
            if sign in f"{container.get('Image', '')} {container.get('Command', '')}":
                yield f"the copy's volumes lack any setting made in the running project {project} by {commands}; repeat those with --set-up"
    counts = Counter((_get_label(each, PROJECT), _get_label(each, SERVICE)) for each in running)
    for (project, name), count in counts.items():
        if name in model["services"] and count > (copied := count_replicas(model["services"][name])):
            yield f"the running project {project} has {count} of {name}, but the copy has {copied}; set `scale` in an override file"
