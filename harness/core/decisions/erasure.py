"""Works out from a run's events which data `down` and `up` have erased. The run and its check both rely on this."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from types import MappingProxyType
from typing import NamedTuple

import msgspec

from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import Backing, ProjectDown, ServiceStorage
from splitbrain.harness.core.events.subject import Subject
from splitbrain.harness.core.verdicts.verdict import AtEnd


class Place(NamedTuple):
    """A data folder, and the mount that holds it. `point` is "" if there is none."""

    folder: str
    point: str
    backing: Backing


class Erasure(NamedTuple):
    """What `down` has done to a project.

    services  all of the project's, each with the data folders that its server names, if it does
    system    those of the tested system that have data, including helpers such as ZooKeeper
    holders   those of them that have the clients' writes
    has_cache_settings  the system is set to store nothing, or to evict any key
    named_by_host  the services whose data depends on a generated host name, which `up` changes
    left_behind    those of them whose new containers find no data at all -> the folder that has the old name
    """

    services: Mapping[str, ServiceStorage]
    system: Sequence[str]
    holders: Sequence[str]
    has_cache_settings: bool = False
    named_by_host: Sequence[str] = ()
    left_behind: Mapping[str, str] = MappingProxyType({})

    def list_erased(self, service: str) -> list[Place]:
        """Return the service's data folders that did not survive."""
        return [place for place in _list_places(self.services[service]) if not place.backing.is_lasting]

    @property
    def has_hit_holders(self) -> bool:
        """Whether some node has lost data that clients wrote."""
        return self.is_total or any(service in self.left_behind or self.list_erased(service) for service in self.holders)

    @property
    def is_total(self) -> bool:
        """Whether no node has kept anything that clients wrote."""
        return bool(self.holders) and all(name in self.left_behind or _is_emptied(self.services[name]) for name in self.holders)


def read_erasure(events: Events) -> Erasure | None:
    """Return what the run's first `down` has done, or None if it had none."""
    down = events.first(ProjectDown)
    if down is None:
        return None
    services, subject = dict(down.storage.services), events.first(Subject) or Subject()
    for name, folders in subject.data_folders.items():
        if name in services and folders:
            services[name] = msgspec.structs.replace(services[name], data_folders=list(folders))
    nodes = events.last(Nodes)
    serving = {nodes.roles[node] for node in nodes.serving} if nodes else set()
    system = sorted(services.keys() & (serving if subject.with_data is None else subject.with_data))
    # A node without a known folder may be a router, whose data is on nodes that serve no clients.
    with_folders = [name for name in system if services[name].data_folders] or system
    holders = [name for name in with_folders if name in serving] or with_folders
    named_by_host = [name for name in subject.named_by_host if name in services]
    return Erasure(services, system, holders, bool(subject.cache), named_by_host, subject.host_named_folders)


def explains_loss(erasure: Erasure, accounts: Sequence[AtEnd]) -> bool:
    """Return whether these writes were lost with an erased folder. If other nodes kept theirs, only a loss of the oldest shows that."""
    if not erasure.has_hit_holders or not any(counts.on_no_node or counts.on_some_nodes for counts in accounts):
        return False
    has_lost_oldest = any(burst.is_initial for counts in accounts for loss in counts.lost for burst in loss.bursts)
    return erasure.is_total or has_lost_oldest


def locate_folder(storage: ServiceStorage, folder: str) -> Place:
    """Return what holds a folder. Of the mounts around it, the innermost decides."""
    around = [point for point in storage.mounts if PurePosixPath(folder).is_relative_to(point)]
    if not around:
        return Place(folder, "", Backing.LAYER)
    point = max(around, key=len)
    return Place(folder, point, storage.mounts[point])


def _list_places(storage: ServiceStorage) -> list[Place]:
    return [locate_folder(storage, folder) for folder in storage.data_folders]


def _is_emptied(storage: ServiceStorage) -> bool:
    if not storage.data_folders:  # any lasting mount may have the data
        return not storage.data_mounts
    # The parts of a folder may be mounted one by one.
    return not any(place.backing.is_lasting for place in _list_places(storage)) and not _has_mount_inside_data(storage)


def _has_mount_inside_data(storage: ServiceStorage) -> bool:
    return any(PurePosixPath(point).is_relative_to(folder) for point in storage.data_mounts for folder in storage.data_folders)
