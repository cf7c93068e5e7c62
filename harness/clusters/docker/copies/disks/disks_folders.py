"""Finds the data directories of a service that its Compose file mounts nothing on, and gives each an anonymous volume.

They are the image's VOLUMEs, the folders that a system file, a well-known option or a variable names, and a server's default. A wrong or
missing guess cannot make a run valid. The copy is started again with the folders that its servers really use (`missed_data.py`), and at
each fault, the agent looks at where the node writes (`uncovered.py`).
"""

from __future__ import annotations

import contextlib
import json
import posixpath
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from docker.errors import APIError

from splitbrain.harness.clusters.attached.data_folders import is_within
from splitbrain.harness.clusters.docker.compose.model import escape_dollars, unescape_dollars
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.container_files import is_folder, stat_path
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import remove_container
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.server_programs import PLAIN_PATH, PlannedStart, list_server_programs, name_bitnami_product

DATA_VARIABLE = r"\w*(DATA_?DIR|WAL_?DIR)"
DATA_OPTION = re.compile(
    rf"(?<!\S)(?:--?(?:(?:data|wal|store)[-_]?dir|dir|dbpath|pgdata|store|sd)|-D)[= ]['\"]?({PLAIN_PATH})(?![^\s'\";])"
)
# Too much to copy into a volume. Only root can create a folder in these, so a new mount point there has the right owner.
SYSTEM_FOLDERS = ("/", "/etc", "/home", "/opt", "/usr", "/usr/local", "/usr/share", "/var", "/var/lib")
FAILS_ON_MOUNT_POINT = re.compile(r"\b(rm -\w*r\w* [^\s*]+(\s|$)|rmdir |mv |mkdir (?!-p))")
KERNEL_FOLDERS = ("/dev", "/proc", "/sys")


def get_target(mount: Mapping[str, Any]) -> str:
    """Return the path in the container of a mount in the Compose file."""
    return posixpath.normpath(unescape_dollars(mount["target"]))


def add_data_volumes(
    engine: Engine, blueprint: Blueprint, name: str, image: Mapping[str, Any], data: Sequence[str], found: Sequence[str] = ()
) -> dict[str, list[str]]:
    """Add the missing volumes to a service. Return the mount point of each one that the original lacks -> the data folders in it.

    `image` is its image's configuration, `data` are a system file's folders, and `found` are those that an earlier copy has missed.
    """
    service = blueprint.model["services"][name]
    if service.get("volumes_from"):  # a volume of its own would hide the one that it borrows
        return {}
    for path in map(posixpath.normpath, image.get("Volumes") or ()):
        if path not in _list_mount_points(service):
            _add_volume(service, path)
    if service.get("read_only"):
        return {}
    folders, added = [*data, *found, *guess_data_folders(service, image)], {}
    for folder in folders:
        if any(is_within(folder, point) for point in [*_list_mount_points(service), *KERNEL_FOLDERS]):
            continue
        if folder in data:
            point = _choose_mount_point(engine, blueprint, service["image"], folder)
        else:
            point = _choose_harmless_mount_point(engine, blueprint, service, image, folder)
        if point:
            _add_volume(service, point)
            added[point] = sorted({each for each in folders if is_within(each, point)})
    return added


def select_mountable(copy: Copy, missed: Mapping[str, Sequence[str]]) -> dict[str, tuple[str, ...]]:
    """Return service -> those of its missed folders that another copy could have on a disk."""
    blueprint, mountable = Blueprint(copy.id, json.loads(Path(copy.file).read_bytes())), {}
    with contextlib.closing(Engine()) as engine, engine.translate_errors("inspecting the copy's images"):
        for name, folders in missed.items():
            service = blueprint.model["services"].get(name)
            if service is None or service.get("volumes_from") or service.get("read_only"):
                continue
            image = engine.api.inspect_image(service["image"]).get("Config") or {}
            if fit := tuple(folder for folder in folders if _choose_harmless_mount_point(engine, blueprint, service, image, folder)):
                mountable[name] = fit
    return mountable


def guess_data_folders(service: Mapping[str, Any], image: Mapping[str, Any]) -> list[str]:
    """Return the folders that a service's variables and command name for data, or else its server's default."""
    variables = dict(text.partition("=")[::2] for text in image.get("Env") or ()) | dict(service.get("environment") or {})
    patterns = [DATA_VARIABLE, *(program.data_variable for program in list_server_programs() if program.data_variable)]
    values = [str(value) for key, value in variables.items() if any(re.fullmatch(pattern, key) for pattern in patterns)]
    folders = [path for value in values for path in value.split(",") if re.fullmatch(PLAIN_PATH, path)]
    command = _join_command(service, image)
    folders += DATA_OPTION.findall(command)
    has_volume = any(mount["type"] == "volume" for mount in service.get("volumes", ()))
    if not folders and not has_volume:
        working_folder = unescape_dollars(service.get("working_dir") or "") or image.get("WorkingDir") or "/"
        programs = {posixpath.basename(word.strip("'\"")) for word in command.split()}
        folders = _guess_default_folders(PlannedStart(command, programs, image.get("Cmd") or (), variables, working_folder))
    return sorted(set(map(posixpath.normpath, folders)))


def _guess_default_folders(start: PlannedStart) -> list[str]:
    """Return where the server keeps its data unless it is told otherwise."""
    programs, app = list_server_programs(), start.variables.get("BITNAMI_APP_NAME", "")
    if any(app in program.bitnami_apps for program in programs):
        return [f"/bitnami/{name_bitnami_product(app)}"]
    for program in programs:
        if (folders := program.guess_folders(start)) is not None:
            return folders
    return [folder for program in programs for word, folder in program.default_folders.items() if word in start.programs]


def _join_command(service: Mapping[str, Any], image: Mapping[str, Any]) -> str:
    if service.get("entrypoint") is None:
        parts = [image.get("Entrypoint"), service.get("command") or image.get("Cmd")]
    else:
        parts = [service["entrypoint"], service.get("command")]
    return " ".join(part if isinstance(part, str) else " ".join(map(str, part)) for part in parts if part)


def list_tmpfs_points(service: Mapping[str, Any]) -> list[str]:
    """Return the paths under a service's key `tmpfs`."""
    tmpfs = service.get("tmpfs") or []
    return [posixpath.normpath(entry.partition(":")[0]) for entry in ([tmpfs] if isinstance(tmpfs, str) else tmpfs)]


def _list_mount_points(service: Mapping[str, Any]) -> list[str]:
    return [*map(get_target, service.get("volumes", ())), *list_tmpfs_points(service)]


def _add_volume(service: dict[str, Any], path: str) -> None:
    service["volumes"] = [*service.get("volumes", ()), {"type": "volume", "target": escape_dollars(path)}]


def _choose_harmless_mount_point(
    engine: Engine, blueprint: Blueprint, service: Mapping[str, Any], image: Mapping[str, Any], folder: str
) -> str:
    """Return a mount point for the folder with which the service still starts, or "". No command can remove or create a mount point."""
    point = _choose_mount_point(engine, blueprint, service["image"], folder)
    if point != folder or not FAILS_ON_MOUNT_POINT.search(_join_command(service, image)):
        return point
    parent = posixpath.dirname(folder)
    return "" if parent in SYSTEM_FOLDERS else parent


def _choose_mount_point(engine: Engine, blueprint: Blueprint, image: str, folder: str) -> str:
    """Return the folder, or its nearest parent that the image has, so that the server can still create it. Return "" if none is fit."""
    api = engine.api
    container = api.create_container(image, entrypoint=["/never-started"], labels=blueprint.make_labels("once"))["Id"]
    try:
        missing = ""
        while folder not in SYSTEM_FOLDERS and folder != missing:
            with contextlib.suppress(APIError):  # not only NotFound: a file may be in place of a parent
                return folder if is_folder(stat_path(engine, container, folder)) else ""
            missing, folder = folder, posixpath.dirname(folder)
        return missing
    finally:
        remove_container(engine, container)
