"""Finds the existing data that applying an override would lose. `up` replaces each changed container, and hands on only its volumes."""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.clusters.attached.data_folders import SHARED_FOLDER, is_within
from splitbrain.harness.clusters.docker.copies.blueprint import Model
from splitbrain.harness.clusters.docker.copies.disks_folders import get_target, list_tmpfs_points
from splitbrain.harness.clusters.docker.copies.networks import count_replicas
from splitbrain.harness.clusters.docker.launches import LAUNCHES_EVENT, ServiceLaunch

Events = Mapping[str, Mapping[str, Any]]  # the last one of each name
IN_LAYER = "{folder} is in no volume, and the container is recreated"
IN_TMPFS = "{folder} is in a tmpfs, and the container is recreated"
IN_MEMORY = "the data is only in memory, and the container is recreated"
NEW_VOLUME = "the new volume at {folder} starts empty"
IGNORED_SNAPSHOT = "Redis ignores its snapshot if a restart turns appendonly on"
DETACHED = "the anonymous volume at {folder} is not handed on if the container is removed first"
FOLLOW_STEPS = "Follow the steps instead, which keep the data"
DUMP_FIRST = "No step keeps this data: dump it with the server's own tools first, and load it afterwards"

HOST_NAMED_DATA = (
    "Applying {file} can cut {services} off from existing data or replication logs: they are named after the host name, which changes "
    "with the container. First set `hostname:` in your file to the present one, which `docker inspect -f '{{{{.Config.Hostname}}}}' "
    "CONTAINER` prints, but run no `up` yet"
)


class Replaced(NamedTuple):
    """A service whose containers are replaced. `settings` are its resolved ones, without the override."""

    name: str
    settings: Model
    containers: int
    new_volumes: Collection[str] = ()
    gets_append_only_file: bool = False


class Loss(NamedTuple):
    """Data that a plain `up` would lose. `cause` is a clause. `saved_path` is the folder that the steps copy, if they copy one.

    There is no `cause` if the steps copy a folder only because they would lose it themselves otherwise.
    """

    service: str
    cause: str
    is_avoidable: bool
    saved_path: str = ""


class Storage:
    """What the runs on a project have seen of where its services keep their data."""

    def __init__(self, runs: Iterable[Events]) -> None:
        self.containers: dict[str, int] = {}
        self.named_by_host: set[str] = set()
        self._launches: dict[str, ServiceLaunch] = {}
        self._added: dict[str, Mapping[str, Sequence[str]]] = {}  # the volumes that only the copy has, with the folders guessed for them
        self._observed: dict[str, set[str]] = {}
        self._without_data: set[str] = set()
        self._in_memory: set[str] = set()
        for events in runs:
            self._add_run(events)

    def _add_run(self, events: Events) -> None:
        launches = read_launches(events).values()
        self.containers |= Counter(launch.service for launch in launches)
        self._launches |= {launch.service: launch for launch in launches}
        self._added |= events.get("copy", {}).get("added_volumes", {})
        subject = events.get("subject", {})
        self.named_by_host.update(subject.get("named_by_host", ()))
        for service, folders in subject.get("data_folders", {}).items():
            if service not in subject["with_data"]:
                self._without_data.add(service)
                continue
            self._observed.setdefault(service, set()).update(folders)
            if subject.get("cache"):
                self._in_memory.add(service)

    def list_losses(self, service: Replaced) -> Iterator[Loss]:
        """Yield what a service loses."""
        name, new_volumes = service.name, service.new_volumes
        if service.gets_append_only_file:
            yield Loss(name, IN_MEMORY if name in self._in_memory else IGNORED_SNAPSHOT, True)
        elif name in self._in_memory:
            yield Loss(name, IN_MEMORY, False)
            return
        added, mounts, folders = self._added.get(name, {}), self._list_mounts(service), self._list_folders(name)

        def plan_copy(cause: str, outermost: str, folder: str) -> Loss:
            path = _choose_saved_path(service, outermost, folder, mounts)
            return Loss(name, cause, bool(path), path)

        def list_folders_in(point: str) -> list[str]:
            return [folder for folder in folders if is_within(folder, point)]

        for point in new_volumes:
            for folder in list_folders_in(point) or [point]:
                yield plan_copy(NEW_VOLUME.format(folder=point), point, folder)
        for point in self._list_detached(service):
            for folder in list_folders_in(point) or [point]:
                path = _choose_saved_path(service, point, folder, mounts)
                yield Loss(name, "", True, path) if path else Loss(name, DETACHED.format(folder=point), False)
        for folder in folders:
            point = max((point for point in (*mounts, *added, *new_volumes) if is_within(folder, point)), key=len, default="")
            if point in new_volumes:
                continue
            if mounts.get(point):
                yield Loss(name, IN_TMPFS.format(folder=folder), False)
            elif point not in mounts:
                yield plan_copy(IN_LAYER.format(folder=folder), point or _find_outermost(folder), folder)

    def _list_mounts(self, service: Replaced) -> dict[str, bool]:
        """Return mount point -> whether it is in memory, in the original. Only the files tell that of a service that is no node."""
        mounts = {get_target(mount): mount["type"] == "tmpfs" for mount in service.settings.get("volumes", ())}
        mounts |= dict.fromkeys(list_tmpfs_points(service.settings), True)
        if launch := self._launches.get(service.name):
            mounts |= launch.mounts
        return {point: is_tmpfs for point, is_tmpfs in mounts.items() if point not in self._added.get(service.name, ())}

    def _list_detached(self, service: Replaced) -> list[str]:
        """Return the points of the anonymous volumes that stay behind, since the steps remove a container that gets a new volume."""
        if not service.new_volumes:
            return []
        points = set(self._launches[service.name].image_volumes).difference(list_tmpfs_points(service.settings))
        for mount in service.settings.get("volumes", ()):
            if mount["type"] == "volume" and not mount.get("source"):
                points.add(get_target(mount))
            else:
                points.discard(get_target(mount))
        return sorted(points.difference(service.new_volumes))

    def _list_folders(self, service: str) -> list[str]:
        if self._observed.get(service):
            return sorted(self._observed[service])
        if service in self._without_data:
            return []
        return sorted({folder for folders in self._added.get(service, {}).values() for folder in folders})


def read_launches(events: Events) -> dict[str, ServiceLaunch]:
    """Return node -> how its container was started."""
    return msgspec.convert(events.get(LAUNCHES_EVENT, {}).get("nodes", {}), dict[str, ServiceLaunch])


def _choose_saved_path(service: Replaced, outermost: str, folder: str, mounts: Collection[str]) -> str:
    """Return the largest folder from `outermost` down to the data's own that has no mounts below it, or "".

    `docker cp` would also write into those, or fail at one that is read-only.
    """
    if service.containers != 1:
        return ""
    for path in (*map(str, reversed(PurePosixPath(folder).parents)), folder):
        if path == outermost and service.settings.get("read_only"):  # it would be unpacked in a folder outside the volume
            continue
        has_mounts = any(point != path and is_within(point, path) for point in mounts)
        if path != "/" and is_within(path, outermost) and not has_mounts:
            return path
    return ""


def _find_outermost(folder: str) -> str:
    """Return a folder around the data whose parent a new container has too, as `docker cp` needs."""
    path = PurePosixPath(folder)
    return next(str(each) for each in (path, *path.parents) if SHARED_FOLDER.fullmatch(posixpath.dirname(each)))


def count_containers(model: Model, storage: Storage, service: str) -> int:
    """Return how many containers a service has. A running one may have been scaled."""
    return storage.containers.get(service) or count_replicas(model["services"].get(service, {}))


def describe_host_names(storage: Storage, recreated: Sequence[str], file: str) -> list[str]:
    """Return the caution about the services whose new containers would look for their data under another name, if there are any."""
    services = [name for name in recreated if name in storage.named_by_host]
    return [HOST_NAMED_DATA.format(file=file, services=", ".join(services))] if services else []


def describe_losses(losses: Sequence[Loss], file: str) -> list[str]:
    """Return the cautions, first for the data that no step keeps."""
    cautions = []
    for is_avoidable, advice in ((False, DUMP_FIRST), (True, FOLLOW_STEPS)):
        services_by_cause: dict[str, list[str]] = {}
        for loss in losses:
            if loss.cause and loss.is_avoidable == is_avoidable and loss.service not in services_by_cause.get(loss.cause, ()):
                services_by_cause.setdefault(loss.cause, []).append(loss.service)
        if services_by_cause:
            causes = "; ".join(f"in {', '.join(services)}, {cause}" for cause, services in services_by_cause.items())
            how = " with a plain `up`" if is_avoidable else ""
            cautions.append(f"Applying {file}{how} erases existing data: {causes}. {advice}")
    return cautions
