"""Reads the files with settings in the data folders of an original or its copy. A helper container mounts those read-only."""

from __future__ import annotations

import inspect
import json
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from docker.errors import APIError
from docker.types import Mount

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.disks.disks_folders import get_target
from splitbrain.harness.clusters.docker.copies.isolation.binds import list_binds
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.copies.settings import settings_search
from splitbrain.harness.clusters.docker.copies.settings.settings_search import Found
from splitbrain.harness.clusters.docker.engine.anonymous_volumes import ANONYMOUS_NAME
from splitbrain.harness.clusters.docker.engine.engine import Engine, format_api_error, run_labels
from splitbrain.harness.clusters.docker.engine.helper import run_once
from splitbrain.harness.clusters.docker.engine.labels import ONEOFF, PROJECT, SERVICE
from splitbrain.harness.core.protocols.copies import SettingsFolder
from splitbrain.harness.core.protocols.original_settings import StoredSettings
from splitbrain.harness.core.secrets.secret_search import Settings, register_settings

Listed = Mapping[str, Any]  # an entry of the Engine's list of containers or volumes
STORED_COMMAND = re.compile(r"""_command"?[ \t]*[=:]?[ \t]*('(?:[^'\\\n]|''|\\.)*'|"(?:[^"\\\n]|\\.)*")""")  # also in JSON


class Place(NamedTuple):
    """A volume or a folder of the host, and where its `owner`, a service or a container, mounts it or its `subpath`."""

    owner: str
    point: str
    type: str
    source: str
    subpath: str = ""


def list_project_containers(engine: Engine, projects: Sequence[str]) -> list[Listed]:
    """Return the containers of these projects' services, running or not. Those of the first project come first, and then the running."""
    listed = engine.api.containers(all=True, filters={"label": [f"{ONEOFF}=False"]})
    own = [each for each in listed if each["Labels"].get(PROJECT) in projects]
    return sorted(own, key=lambda each: (each["Labels"][PROJECT] != projects[0], each["State"] != "running"))


def read_original_folders(engine: Engine, model: Model, blueprint: Blueprint, kinds: Sequence[StoredSettings]) -> list[SettingsFolder]:
    """Return the folders with settings in those mounts of the resolved project that start empty in the copy."""
    volumes = {volume["Name"]: volume for volume in engine.api.volumes()["Volumes"] or ()}
    containers = list_project_containers(engine, blueprint.original_projects)
    places = [
        Place(bind.service, get_target(bind.mount), "bind", bind.path) for bind in list_binds(model) if bind.path in blueprint.emptied
    ]
    places += [place for name in model["services"] for place in _list_volumes(model, name, containers) if place.source in volumes]
    in_use = {mount.get("Name") for each in containers if each["State"] == "running" for mount in each["Mounts"]}
    readable, folders = [], []
    for place in (place for place in places if place.owner in blueprint.model["services"]):
        if place.type == "bind" or place.source in in_use or _is_plain(volumes[place.source]):
            readable.append(place)
        elif (volumes[place.source].get("Options") or {}).get("type") != "tmpfs":
            folders.append(SettingsFolder(place.owner, place.point, problem="mounting that volume could attach or change its device"))
    folders += read_folders(engine, blueprint.id, readable, kinds)
    register_settings(map(_describe_secrets, folders))
    return [folder for folder in folders if not folder.problem or folder.owner in blueprint.data_services]


def _describe_secrets(folder: SettingsFolder) -> Settings:
    """A server logs a command that has failed, as one that needs an outside host does in a copy. So commands count as private."""
    commands = [[command] for text in folder.files.values() for command in STORED_COMMAND.findall(text)]
    files = {posixpath.join(folder.path, name): text for name, text in folder.files.items()}
    return Settings(files=files, commands=commands, public=frozenset())


def _list_volumes(model: Model, name: str, containers: Sequence[Listed]) -> Iterator[Place]:
    """Yield the volumes that a service of the original has, or would get from `up`."""
    declared = {get_target(mount): mount for mount in model["services"][name].get("volumes", ())}
    container = next((each for each in containers if each["Labels"][SERVICE] == name), {})
    mounted = {mount["Destination"]: mount["Name"] for mount in container.get("Mounts", ()) if mount["Type"] == "volume"}
    has_other_name = bool(container) and container["Labels"][PROJECT] != model["name"]  # -p changes the names of its volumes too
    for point in dict.fromkeys([*declared, *mounted]):
        mount = declared.get(point, {"type": "volume"})
        if mount["type"] != "volume" or mount.get("read_only"):
            continue
        subpath, volume = mount.get("volume", {}).get("subpath", ""), mounted.get(point, "")
        if mount.get("source") and not has_other_name:
            yield Place(name, point, "volume", model["volumes"][mount["source"]]["name"], subpath)
        elif mount.get("source") or ANONYMOUS_NAME.fullmatch(volume):
            yield Place(name, point, "volume", volume, subpath)


def _is_plain(volume: Listed) -> bool:
    options = volume.get("Options") or {}
    return volume["Driver"] == "local" and (not options.get("device") or "bind" in options.get("o", ""))


def read_copy_folders(engine: Engine, copy_id: str, containers: Sequence[Listed], kinds: Sequence[StoredSettings]) -> list[SettingsFolder]:
    """Return the folders with settings in the writable mounts of these containers of a copy. Their owners are the containers' ids."""
    places = []
    for container in containers:
        requested = engine.api.inspect_container(container["Id"])["HostConfig"].get("Mounts") or ()
        subpaths = {mount["Target"]: (mount.get("VolumeOptions") or {}).get("Subpath", "") for mount in requested}
        for mount in container["Mounts"]:
            if mount["RW"] and mount["Type"] in ("volume", "bind"):
                point, source = mount["Destination"], mount.get("Name") or mount["Source"]
                places.append(Place(container["Id"], point, mount["Type"], source, subpaths.get(point, "")))
    return read_folders(engine, copy_id, places, kinds)


def read_folders(engine: Engine, copy_id: str, places: Sequence[Place], kinds: Sequence[StoredSettings]) -> list[SettingsFolder]:
    """Search these places. One that cannot be searched is returned with its problem."""
    if not places or not kinds:
        return []
    mounts = [_mount_read_only(place, f"/source/{index}") for index, place in enumerate(places)]
    request = {
        "roots": [posixpath.join(mount["Target"], place.subpath) for mount, place in zip(mounts, places, strict=True)],
        "markers": sorted({marker for kind in kinds for marker in kind.markers}),
        "patterns": sorted({pattern for kind in kinds for pattern in kind.files}),
    }
    command = ["python3", "-I", "-c", inspect.getsource(settings_search), json.dumps(request)]
    host = {"mounts": mounts, "log_config": {"type": "none"}}  # its output may have passwords
    try:
        result = run_once(engine, command, run_labels(copy_id, 0, "once"), host)
    except APIError as error:
        problem = format_api_error(error)
    else:
        if not result.code:
            answers = zip(places, json.loads(result.out), strict=True)
            return [_describe_folder(place, Found(*each)) for place, found in answers for each in found]
        problem = result.err.strip().rpartition("\n")[2]
    if len(places) == 1:
        return [SettingsFolder(places[0].owner, places[0].point, problem=problem)]
    return [folder for place in places for folder in read_folders(engine, copy_id, [place], kinds)]  # one must not hide the others


def _mount_read_only(place: Place, target: str) -> Mount:
    return Mount(target, place.source, type=place.type, read_only=True, no_copy=place.type == "volume")


def _describe_folder(place: Place, found: Found) -> SettingsFolder:
    path = posixpath.normpath(posixpath.join(place.point, found.folder))
    return SettingsFolder(place.owner, path, found.files, found.changed_at, found.problem)
