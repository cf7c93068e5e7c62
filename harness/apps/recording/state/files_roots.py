"""Chooses the folders of a project whose files are restored.

They are its own volumes, the mounts and folders that the user has named, and the folders that a container has created in its own file
system. A server's data is never among them. Where its place is not known, that is all that the server mounts.
"""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Collection, Iterable, Iterator
from pathlib import PurePosixPath
from typing import NamedTuple

from docker.errors import APIError

from splitbrain.harness.apps.recording.state.ownership import MOUNT_OPTION, Mount, Project, has_generated_name
from splitbrain.harness.apps.recording.state.restorable import UNTOUCHED
from splitbrain.harness.apps.scenarios.stores.discovery import OTHER_DATABASES, OTHER_SERVERS, TOOLS, list_programs
from splitbrain.harness.clusters.docker.copies.isolation.binds import is_within
from splitbrain.harness.clusters.docker.engine.container_files import is_folder, stat_path
from splitbrain.harness.clusters.docker.engine.host_paths import list_protected_folders
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.errors import SetupError

ADDED = 1  # in Docker's list of changes
MAX_CREATED = 20  # more new folders than this are an installation
UNUSED_VOLUME = "/data/configdb"  # the image of MongoDB declares it, but only a sharded cluster uses it
NOT_DATA = re.compile(  # in a container's own file system
    r"/(?:dev|proc|sys|run|etc|s?bin|lib\d*|usr/(?:local/)?(?:s?bin|lib\w*|bundle|include)|var/(?:run|spool|lib/(?:nginx|apt|dpkg)))(?:/|$)"
    r"|.*/(?:\.[^/]*|te?mp|\w*[-_]?cache_*|logs?|venv|vendor|node_modules|(?:site|dist)-packages|[^/]*\.(?:log|pid|sock))(?:/|$)"
)


class Root(NamedTuple):
    """A folder that is restored.

    kind      "volume" or "bind", of which `source` is the name or the path, or "container", of which it is the name
    top       its path within the source, or ""
    excluded  the paths within the source that belong to others
    container  one that has it at the path in `title`
    """

    kind: str
    source: str
    top: str
    title: str
    excluded: tuple[str, ...] = ()
    container: str = ""


def list_servers(project: Project) -> set[str]:
    """Return the containers that run a database, a broker or a tool, whose files only they may write."""
    containers = project.application.containers
    detected = {name for system in detect_systems(containers) for name in system.instances}
    programs = {*TOOLS, *OTHER_DATABASES, *OTHER_SERVERS}
    others = {name for name, container in containers.items() if list_programs(container) & programs}
    return project.databases | detected | others | set(project.unrecognized)


def list_changes(project: Project, container: str) -> dict[str, int]:
    """Return the paths of a container's own file system that differ from its image and may be data, with the kinds of change."""
    with project.engine.translate_errors(f"listing the files of {container}"):
        changes = project.engine.api.diff(container) or ()
        mounts = [each["Destination"] for each in project.engine.api.inspect_container(container).get("Mounts") or ()]
    paths = {each["Path"]: each["Kind"] for each in changes if not NOT_DATA.match(each["Path"])}
    return {path: kind for path, kind in paths.items() if not any(is_within(path, each) or is_within(each, path) for each in mounts)}


def choose_roots(project: Project, changes: dict[str, dict[str, int]]) -> list[Root]:
    """Return the roots. `changes` has `list_changes` of each container that is no server. Raise SetupError for a wrong name."""
    found = [
        Root(mount.kind, mount.source, mount.subpath, _name(project, name, mount.path), container=name)
        for name in changes
        for mount in project.mounts[name]
        if not mount.foreign and mount.kind != "tmpfs"
    ]
    found += _list_named(project, changes)
    for name, paths in changes.items():
        found += _list_created(project, name, paths)
    of_servers = _locate_server_data(project, project.mounts.keys() - changes.keys())
    roots: list[Root] = []
    for root in sorted(found, key=_locate):  # so a root comes after those that contain it
        place = _locate(root)
        if any(is_within(place, other) for other in (*of_servers, *map(_locate, roots))):
            continue
        _refuse_protected(project, root)
        roots.append(root._replace(excluded=tuple(posixpath.relpath(each, root.source) for each in of_servers if is_within(each, place))))
    return roots


def list_unrestored(project: Project, containers: Collection[str], roots: list[Root]) -> list[str]:
    """Return a sentence for each writable mount that is not restored. `containers` are those that are no servers."""
    servers = sorted(project.mounts.keys() - set(containers))
    of_servers = _locate_server_data(project, servers)
    notes: dict[str, str] = {}  # by place, so that a shared mount has one
    for name in (*containers, *servers):
        for mount in project.mounts[name]:
            place = _locate_mount(mount)
            title = _name(project, name, mount.path)
            is_restored = any(root.source == mount.source or is_within(place, _locate(root)) for root in roots)
            owner = next((server for other, server in of_servers.items() if is_within(place, other)), "")
            if mount.kind == "tmpfs" or (is_restored and not owner) or not _is_folder(project, name, mount.path):
                continue
            if name in project.databases and (mount.path == UNUSED_VOLUME or any(is_within(other, place) for other in of_servers)):
                continue  # its data is restored through the server
            if owner or name in servers:
                service = project.application.get_service(owner or name)
                notes.setdefault(place, f"files in {title} are not restored, since that folder belongs to the server {service}")
            else:
                hint = f"if requests write there, add {MOUNT_OPTION} {title}/FOLDER"
                notes.setdefault(place, f"files on {mount.foreign} are not restored; {hint}")
    return list(notes.values())


def is_used_by(project: Project, root: Root, container: str) -> bool:
    """Return True if a container can write to a root or to a part of it."""
    if root.kind == "container":
        return root.source == container
    places = map(_locate_mount, (mount for mount in project.mounts[container] if mount.source))
    return any(is_within(place, _locate(root)) or is_within(_locate(root), place) for place in places)


def find_source(project: Project, root: Root) -> str:
    """Return the volume or the host's folder that has a root now, or "" if there is none."""
    if root.kind == "container":
        return ""
    if any(mount.source == root.source for mounts in project.mounts.values() for mount in mounts):
        return root.source
    if has_generated_name(root.source):  # a recreated container may have got a new anonymous volume
        for mount in project.mounts.get(root.container, ()):
            is_in_its_place = _name(project, root.container, mount.path) == root.title
            if is_in_its_place and has_generated_name(mount.source) and not mount.foreign:
                return mount.source
        if root.container in project.mounts or not root.container:  # nobody would read the old volume
            return ""
    return root.source if root.kind == "volume" and project.owns_volume(root.source) else ""


def _locate_server_data(project: Project, servers: Iterable[str]) -> dict[str, str]:
    """Return each place, in the form of `_locate`, where one of these containers may keep a server's data -> that container."""
    places: dict[str, str] = {}
    for name in servers:
        mounts = [mount for mount in project.mounts[name] if mount.source]
        for path in project.data_paths.get(name) or ["/"]:
            if not path.startswith("/"):  # it could be anywhere
                path = "/"
            elif not _is_folder(project, name, path):  # a server also writes temporary files beside its own
                path = posixpath.dirname(path)
            places |= {_locate_mount(mount): name for mount in mounts if is_within(mount.path, path)}
            if above := [mount for mount in mounts if is_within(path, mount.path)]:
                mount = max(above, key=lambda mount: len(mount.path))
                places[str(PurePosixPath(_locate_mount(mount), posixpath.relpath(path, mount.path)))] = name
    return places


def _refuse_protected(project: Project, root: Root) -> None:
    """Raise SetupError if a root contains the current folder or the state folder."""
    for mount in project.mounts[root.container]:
        if mount.source != root.source or not mount.host_path:
            continue
        place = os.path.realpath(os.path.join(mount.host_path, root.top))
        for folder in list_protected_folders():
            if is_within(os.path.realpath(folder), place):
                hint = f"name only the folder with the data, such as {MOUNT_OPTION} {root.title}/uploads"
                raise SetupError(f"{place} contains {folder}, where Splitbrain keeps its own files", UNTOUCHED, hint)


def _list_created(project: Project, name: str, changes: dict[str, int]) -> list[Root]:
    """Return the topmost folders that a container has added to its image, or none if it has added too many paths."""
    tops = [path for path, kind in changes.items() if kind == ADDED and changes.get(posixpath.dirname(path)) != ADDED]
    if len(tops) > MAX_CREATED:
        return []
    folders = [path for path in tops if _is_folder(project, name, path)]
    return [Root("container", name, path[1:], _name(project, name, path), container=name) for path in folders]


def _list_named(project: Project, containers: Iterable[str]) -> Iterator[Root]:
    """Yield the folders that were named as SERVICE:/PATH."""
    for service, path in project.folders:
        names = [name for name in containers if project.application.get_service(name) == service]
        if not names:
            services = ", ".join(sorted({project.application.get_service(name) for name in containers})) or "none"
            raise SetupError(f"{service} is no service whose files can be restored", UNTOUCHED, f"those that are: {services}")
        for name in names:
            yield _build_named_root(project, name, service, path)


def _build_named_root(project: Project, name: str, service: str, path: str) -> Root:
    """Return the root for a folder of one container, on the innermost mount that contains it. Raise SetupError if it cannot be one."""
    with project.engine.translate_errors(f"inspecting {name}"):
        mounted = [each["Destination"] for each in project.engine.api.inspect_container(name).get("Mounts") or ()]
    above = max((each for each in mounted if is_within(path, each)), key=len, default="/")
    mount = next((each for each in project.mounts[name] if each.path == above), Mount("/", "container", name, ""))
    is_read_only = mount.path != above  # the project lists only writable mounts
    if path == "/" or is_read_only or mount.kind == "tmpfs" or not _is_folder(project, name, path):
        hint = "name a writable folder below / that is not on a tmpfs, by its path in the container and without links"
        raise SetupError(f"{service}:{path} is not a folder that can be restored", UNTOUCHED, hint)
    top = posixpath.join(mount.subpath, path.removeprefix(above).strip("/")).rstrip("/")
    return Root(mount.kind, mount.source, top, f"{service}:{path}", container=name)


def _is_folder(project: Project, container: str, path: str) -> bool:
    with project.engine.translate_errors(f"inspecting {path} in {container}"):
        try:
            return is_folder(stat_path(project.engine, container, path))
        except APIError:
            return False


def _name(project: Project, container: str, path: str) -> str:
    return f"{project.application.get_service(container)}:{path}"


def _locate(root: Root) -> str:
    """Return a path that is within another root's if the folder is."""
    return posixpath.join(f"{root.source}:" if root.kind == "container" else root.source, root.top).rstrip("/") or "/"


def _locate_mount(mount: Mount) -> str:
    return str(PurePosixPath(mount.source, mount.subpath))
