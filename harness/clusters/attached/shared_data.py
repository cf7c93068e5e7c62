"""Finds the servers that keep their data in the same place on the host. Nothing is contacted here.

Each server claims some paths: the files that it names, else the folders that it names, else the files that it has open for writing.
Claims are compared by their place on the host, so neither the kind of mount nor its path in the container matters.
"""

from __future__ import annotations

import posixpath
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.attached.data_folders import find_mount_point, is_within
from splitbrain.harness.clusters.attached.restart_risks import DATA_PATH
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.records.shared_data import SharedData


class Server(NamedTuple):
    """A container of a system. `folders` and `paths` are its `Survey.data_folders` and `Survey.data_paths`."""

    container: Container
    target: str
    folders: Sequence[str]
    paths: Mapping[str, str]
    serves: bool = True

    @property
    def name(self) -> str:
        """The name under which the user's file has it."""
        return self.container.name if self.container.service in ("", "node") else self.container.service


class _Claim(NamedTuple):
    """A server's use of a folder. `file` is "" if it takes all of it. It begins with `setting`, if that is not ""."""

    server: Server
    folder: str
    file: str
    setting: str


def find_shared_data(servers: Sequence[Server]) -> list[SharedData]:
    """Return each group of these servers that writes the same files, or may do so."""
    claims_by_place: dict[tuple[str, str, str], dict[str, _Claim]] = defaultdict(dict)
    for server in servers:
        for claim in _list_claims(server):
            if place := _locate_on_host(server.container, claim.folder):
                product = "" if claim.file else server.target  # different products have different files
                claims_by_place[place, claim.file, product][server.container.name] = claim
    found: list[SharedData] = []
    for claims in claims_by_place.values():
        if len(claims) > 1:
            for shared in _describe_collisions(list(claims.values())):
                _merge(found, shared)
    for shared in _list_unconfirmed(servers):
        _merge(found, shared)
    return found


def _list_claims(server: Server) -> Iterator[_Claim]:
    paths = server.paths or {posixpath.join(folder, ""): "" for folder in server.folders}
    for path, setting in (paths or dict.fromkeys(server.container.open_data_files, "")).items():
        if path not in server.container.host_places:  # a server cannot replace a file that is mounted on its own
            yield _Claim(server, *posixpath.split(path), setting)


def _locate_on_host(container: Container, path: str) -> str:
    """Return the place of a path on the host, or "" if it is in no writable volume or bind mount."""
    point = find_mount_point(container, path)
    if point not in container.host_places:
        return ""
    return posixpath.normpath(posixpath.join(container.host_places[point], posixpath.relpath(path, point)))


def _describe_collisions(claims: Sequence[_Claim]) -> Iterator[SharedData]:
    """Yield the sharing of one path: among those that use it now, and among all once the others do too."""
    files = [claims[0].file] if claims[0].file else []
    in_use = [claim for claim in claims if not claim.setting]
    if len(in_use) > 1:
        yield SharedData({claim.server.name: claim.folder for claim in in_use}, files)
    for setting in {claim.setting for claim in claims} - {""}:
        yield SharedData({claim.server.name: claim.folder for claim in claims}, files, setting)


def _merge(found: list[SharedData], shared: SharedData) -> None:
    """Add an entry, or only its files if the same servers are known to share that folder in the same way."""
    for known in found:
        if (known.folders, known.setting, known.is_unconfirmed) == (shared.folders, shared.setting, shared.is_unconfirmed):
            known.files = sorted({*known.files, *shared.files})
            return
    found.append(shared)


def _list_unconfirmed(servers: Sequence[Server]) -> Iterator[SharedData]:
    """Yield the data mounts that a server has in common with a container of its kind whose files are unknown."""
    silent = [server for server in servers if server.serves and not any(_list_claims(server))]
    for server in servers:
        container = server.container
        for point in _list_data_points(server):
            others = dict(container.uninspected_sharers.get(point, {}))
            for other in silent:
                if other is not server and other.target == server.target:
                    places = other.container.host_places
                    others.update((other.name, there) for there in places if places[there] == container.host_places[point])
            if others:
                yield SharedData({server.name: point} | others, is_unconfirmed=True)


def _list_data_points(server: Server) -> list[str]:
    points = server.container.host_places
    if folders := server.folders or server.container.data_folders:
        return [point for point in points if any(is_within(folder, point) for folder in folders)]
    return [point for point in points if server.serves and DATA_PATH.search(point)]
