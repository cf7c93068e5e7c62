"""Finds the existing data that applying an override would lose. `up` replaces each changed container, and hands on only its volumes."""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from splitbrain.harness.clusters.attached.data_folders import SHARED_FOLDER, is_within
from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.disks.disks_folders import get_target, list_tmpfs_points
from splitbrain.harness.clusters.docker.copies.isolation.networks import count_replicas
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import CopyAttached, Launches, ServiceLaunch
from splitbrain.harness.core.events.subject import Subject
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.writers import FixWriter, list_writers

IN_LAYER = "{folder} is in no volume"
IN_TMPFS = "{folder} is in a tmpfs"
IN_MEMORY = "the data is only in memory"
NEW_VOLUME = "the new volume at {folder} starts empty"
DETACHED = "the anonymous volume at {folder} is not handed on"
HOST_NAMED_DATA = (
    "{service} names its data or its logs after the host name, which would change with the container; first set `hostname:` to the "
    "present one, which `docker inspect -f '{{{{.Config.Hostname}}}}' CONTAINER` prints, and run Splitbrain again before any `up`"
)


class Replaced(NamedTuple):
    """A service whose containers are replaced. `settings` are its resolved ones, without the override."""

    name: str
    settings: Model
    containers: int
    new_volumes: Collection[str] = ()
    starts_storing: bool = False
    new_files: Collection[str] = ()
    has_compose_1: bool = False


class Loss(NamedTuple):
    """Data that a plain `up` would lose. `cause` is a clause. `saved_path` is the folder that the steps copy, or "" if they cannot."""

    service: str
    cause: str
    saved_path: str = ""


class Storage:
    """What the runs on a project have seen of where its services keep their data."""

    def __init__(self, runs: Iterable[Events]) -> None:
        self.containers: dict[str, int] = {}
        self.named_by_host: set[str] = set()
        self.subjects: list[Subject] = []
        self.launches: dict[str, ServiceLaunch] = {}
        self.data_files: dict[str, list[str]] = {}
        self._added: dict[str, Mapping[str, Sequence[str]]] = {}  # the volumes that only the copy has, with the folders guessed for them
        self._observed: dict[str, set[str]] = {}
        self._without_data: set[str] = set()
        self._in_memory: set[str] = set()
        for events in runs:
            self._add_run(events)

    def _add_run(self, events: Events) -> None:
        launches = read_launches(events).values()
        self.containers |= Counter(launch.service for launch in launches)
        self.launches |= {launch.service: launch for launch in launches}
        if copy := events.last(CopyAttached):
            self._added |= copy.added_volumes
        subject = events.last(Subject) or Subject()
        self.subjects.append(subject)
        self.data_files |= subject.data_files
        self.named_by_host.update(subject.named_by_host)
        for service, folders in subject.data_folders.items():
            if service not in (subject.with_data or ()):
                self._without_data.add(service)
                continue
            self._observed.setdefault(service, set()).update(folders)
            if subject.cache:
                self._in_memory.add(service)

    def list_losses(self, service: Replaced) -> Iterator[Loss]:
        """Yield what a service loses."""
        name, new_volumes = service.name, service.new_volumes
        if name in self._in_memory and not service.starts_storing:
            yield Loss(name, IN_MEMORY)
            return
        yield from (Loss(name, writer.memory_loss) for writer in list_writers() if writer.memory_loss and self.has_server(name, writer))
        added, mounts, folders = self._added.get(name, {}), self._list_mounts(service), self.list_folders(name)

        def plan_copy(cause: str, outermost: str, folder: str) -> Loss:
            return Loss(name, cause, _choose_saved_path(service, outermost, folder, [*mounts, *service.new_files]))

        def list_folders_in(point: str) -> list[str]:
            return [folder for folder in folders if is_within(folder, point)]

        for point in new_volumes:
            for folder in list_folders_in(point) or [point]:
                yield plan_copy(NEW_VOLUME.format(folder=point), point, folder)
        for point in self._list_detached(service):
            for folder in list_folders_in(point) or [point]:
                yield plan_copy(DETACHED.format(folder=point), point, folder)
        for folder in folders:
            point = max((point for point in (*mounts, *added, *new_volumes) if is_within(folder, point)), key=len, default="")
            if point in new_volumes:
                continue
            if mounts.get(point):
                yield Loss(name, IN_TMPFS.format(folder=folder))
            elif point not in mounts:
                yield plan_copy(IN_LAYER.format(folder=folder), point or _find_outermost(folder), folder)

    def has_server(self, service: str, writer: FixWriter) -> bool:
        """Return whether a service was seen to run one of a writer's servers."""
        return service in self.launches and self.launches[service].server in writer.servers

    def may_have_other_files(self, service: Replaced) -> bool:
        """Return whether a service may keep data outside volumes in folders that no run has seen, as an application its uploads."""
        is_known = bool(self._observed.get(service.name)) or service.name in self._without_data
        return not (is_known or service.name in self._in_memory or service.settings.get("read_only"))

    def _list_mounts(self, service: Replaced) -> dict[str, bool]:
        """Return mount point -> whether it is in memory, in the original. Only the files tell that of a service that is no node."""
        mounts = {get_target(mount): mount["type"] == "tmpfs" for mount in service.settings.get("volumes", ())}
        mounts |= dict.fromkeys(list_tmpfs_points(service.settings), True)
        if launch := self.launches.get(service.name):
            mounts |= launch.mounts
        return {point: is_tmpfs for point, is_tmpfs in mounts.items() if point not in self._added.get(service.name, ())}

    def _list_detached(self, service: Replaced) -> list[str]:
        """Return the points of the anonymous volumes that stay behind. All do if the steps remove the container for a new volume."""
        launch = self.launches.get(service.name, ServiceLaunch(service.name))
        if service.new_volumes:
            points = set(launch.image_volumes)
        elif service.has_compose_1 and not service.settings.get("volumes_from"):
            points = set(launch.unlisted_volumes)
        else:
            return []
        points.difference_update(list_tmpfs_points(service.settings))
        for mount in service.settings.get("volumes", ()):
            if service.new_volumes and mount["type"] == "volume" and not mount.get("source"):
                points.add(get_target(mount))
            else:
                points.discard(get_target(mount))
        return sorted(points.difference(service.new_volumes))

    def list_folders(self, service: str) -> list[str]:
        """Return the folders in which a service was seen to keep its data, or else those that a copy has guessed."""
        if self._observed.get(service):
            return sorted(self._observed[service])
        if service in self._without_data:
            return []
        return sorted({folder for folders in self._added.get(service, {}).values() for folder in folders})


def read_launches(events: Events) -> dict[str, ServiceLaunch]:
    """Return node -> how its container was started."""
    launches = events.last(Launches)
    return launches.nodes if launches else {}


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


def check_host_names(storage: Storage, replaced: Sequence[Replaced]) -> None:
    """Raise Unwritable if a new container would look for its data under another name. A copy does not know the original's."""
    for service in replaced:
        if service.name in storage.named_by_host and not service.settings.get("hostname"):
            raise Unwritable(HOST_NAMED_DATA.format(service=service.name))


def describe_losses(losses: Iterable[Loss]) -> str:
    """Return the causes of these losses, each with its services."""
    services_by_cause: dict[str, dict[str, None]] = {}
    for loss in losses:
        services_by_cause.setdefault(loss.cause, {})[loss.service] = None
    return "; ".join(f"in {', '.join(services)}, {cause}" for cause, services in services_by_cause.items())
