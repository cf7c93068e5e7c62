"""Chooses the folders of a project whose files are restored.

They are its own volumes, the mounts and folders that the user has named, and the folders that a container has created in its own file
system. What a database server mounts is never among them.
"""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterable, Iterator
from pathlib import PurePosixPath
from typing import NamedTuple

from docker.utils import decode_json_header

from splitbrain.harness.clusters.detection import detect_systems
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.util.state_folder import list_state_folders
from splitbrain.harness.recording.state.ownership import MOUNT_OPTION, Mount, Project
from splitbrain.harness.recording.state.restorable import UNTOUCHED
from splitbrain.harness.scenarios.stores.discovery import TOOLS, list_other_databases

ADDED, DIRECTORY_BIT = 1, 1 << 31  # in Docker's list of changes, and in its modes
MAX_CREATED = 20  # more new folders than this are an installation
NOT_DATA = re.compile(  # in a container's own file system
    r"/(?:dev|proc|sys|run|etc|s?bin|lib\d*|usr/(?:local/)?(?:s?bin|lib\w*|bundle|include)|var/(?:run|spool|lib/(?:nginx|apt|dpkg)))(?:/|$)"
    r"|.*/(?:\.[^/]*|te?mp|\w*[-_]?cache_*|logs?|venv|vendor|node_modules|(?:site|dist)-packages|[^/]*\.(?:log|pid|sock))(?:/|$)"
)


class Root(NamedTuple):
    """A folder that is restored.

    kind      "volume" or "bind", of which `source` is the name or the path, or "container", of which it is the name
    top       its path within the source, or ""
    excluded  the paths within the source that belong to others
    """

    kind: str
    source: str
    top: str
    title: str
    excluded: tuple[str, ...] = ()


def list_servers(project: Project) -> set[str]:
    """Return the containers that run a database, a broker or a tool, whose files only they may write."""
    containers = project.application.containers
    detected = {name for system in detect_systems(containers) for name in system.instances}
    return project.databases | detected | {name for name, each in containers.items() if each.process(*TOOLS) or list_other_databases(each)}


def list_changes(project: Project, container: str) -> dict[str, int]:
    """Return the paths of a container's own file system that differ from its image and may be data, with the kinds of change."""
    with project.engine.translate_errors(f"listing the files of {container}"):
        changes = project.engine.api.diff(container) or ()
        mounts = [each["Destination"] for each in project.engine.api.inspect_container(container).get("Mounts") or ()]
    paths = {each["Path"]: each["Kind"] for each in changes if not NOT_DATA.match(each["Path"])}
    return {path: kind for path, kind in paths.items() if not any(_is_within(path, each) or _is_within(each, path) for each in mounts)}


def choose_roots(project: Project, changes: dict[str, dict[str, int]]) -> list[Root]:
    """Return the roots. `changes` has `list_changes` of each container that is no server. Raise SetupError for a wrong name."""
    found = [Root(mount.kind, mount.source, "", _name(project, name, mount.path)) for name in changes for mount in project.mounts[name]]
    foreign = {mount.source for mounts in project.mounts.values() for mount in mounts if mount.foreign or mount.kind == "tmpfs"}
    found = [root for root in found if root.source not in foreign] + list(_list_named(project, changes))
    for name, paths in changes.items():
        tops = [path for path, kind in paths.items() if kind == ADDED and paths.get(posixpath.dirname(path)) != ADDED]
        created = [path for path in tops if _is_folder(project, name, path)] if len(tops) <= MAX_CREATED else []
        found += [Root("container", name, path[1:], _name(project, name, path)) for path in created]
    of_servers = [mount.source for name, mounts in project.mounts.items() if name not in changes for mount in mounts if mount.source]
    roots: list[Root] = []
    for root in sorted(found, key=_locate):  # so a root comes after those that contain it
        place = _locate(root)
        if any(_is_within(place, other) for other in (*of_servers, *map(_locate, roots))):
            continue
        for folder in (os.getcwd(), *map(str, list_state_folders())) if root.kind == "bind" else ():
            if _is_within(os.path.realpath(folder), os.path.realpath(place)):
                hint = f"name only the folder with the data, such as {MOUNT_OPTION} {root.title}/uploads"
                raise SetupError(f"{place} contains {folder}, where Splitbrain keeps its own files", UNTOUCHED, hint)
        roots.append(root._replace(excluded=tuple(posixpath.relpath(each, root.source) for each in of_servers if _is_within(each, place))))
    return roots


def list_unrestored(project: Project, containers: Iterable[str], roots: list[Root]) -> list[str]:
    """Return a sentence for each writable mount of these containers that is not restored."""
    mounts = {mount.source: (name, mount) for name in containers for mount in project.mounts[name] if mount.foreign}
    return [
        f"files on {mount.foreign} are not restored; if requests write there, add {MOUNT_OPTION} {_name(project, name, mount.path)}/FOLDER"
        for source, (name, mount) in mounts.items()
        if not any(root.source == source for root in roots) and _is_folder(project, name, mount.path)
    ]


def _list_named(project: Project, containers: Iterable[str]) -> Iterator[Root]:
    """Yield the folders that were named as SERVICE:/PATH."""
    for service, path in project.folders:
        names = [name for name in containers if project.application.get_service(name) == service]
        if not names:
            services = ", ".join(sorted({project.application.get_service(name) for name in containers})) or "none"
            raise SetupError(f"{service} is no service whose files can be restored", UNTOUCHED, f"those that are: {services}")
        for name in names:
            with project.engine.translate_errors(f"inspecting {name}"):
                mounted = [each["Destination"] for each in project.engine.api.inspect_container(name).get("Mounts") or ()]
            above = max((each for each in mounted if _is_within(path, each)), key=len, default="/")
            mount = next((each for each in project.mounts[name] if each.path == above), Mount("/", "container", name, ""))
            if path == "/" or mount.path != above or mount.kind == "tmpfs" or not _is_folder(project, name, path):
                hint = "name a writable folder below / that is not on a tmpfs, by its path in the container and without links"
                raise SetupError(f"{service}:{path} is not a folder that can be restored", UNTOUCHED, hint)
            yield Root(mount.kind, mount.source, path.removeprefix(above).strip("/"), f"{service}:{path}")


def _is_folder(project: Project, container: str, path: str) -> bool:
    api = project.engine.api
    with project.engine.translate_errors(f"inspecting {path} in {container}"):
        reply = api.head(f"{api.base_url}/v{api.api_version}/containers/{container}/archive", params={"path": path}, timeout=api.timeout)
    status = reply.headers.get("X-Docker-Container-Path-Stat")
    return bool(status and decode_json_header(status)["mode"] & DIRECTORY_BIT)


def _name(project: Project, container: str, path: str) -> str:
    return f"{project.application.get_service(container)}:{path}"


def _locate(root: Root) -> str:
    """Return a path that is within another root's if the folder is."""
    return posixpath.join(f"{root.source}:" if root.kind == "container" else root.source, root.top).rstrip("/") or "/"


def _is_within(path: str, folder: str) -> bool:
    return PurePosixPath(path).is_relative_to(folder)
