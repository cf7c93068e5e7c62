"""Tells a project's stores from its other services with files. No container is contacted here.

    monitoring, a proxy, another tool for operators   no store, whatever it writes
    a database that only monitoring feeds and reads   no store
    a cache or broker that persists nothing           no store
    any other known database                          a store
    a service with an embedded database, as SQLite    a store
    a client of a database                            no store: its files are uploads and the like
    a service that keeps data files open              a store, even if it uses a cache or a broker
    a server that uses none, with a volume for data   a store, since it may have had no request yet
    a server that uses none, and writes to a volume   a store, if an application uses it

Only tools are told by their names, since a Prometheus writes and serves just as a database does.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from splitbrain.harness.clusters.attached.data_folders import ANONYMOUS_VOLUME, CODE_MOUNT, DATA_WORD, SIDE_FOLDER, is_within
from splitbrain.harness.clusters.attached.restart_risks import DATA_PATH
from splitbrain.harness.clusters.survey.detection import DetectedSystem
from splitbrain.harness.clusters.survey.known_stores import (
    CACHES_AND_BROKERS,
    COORDINATORS,
    MEMORY_CACHES,
    TRANSIENT_BY_DEFAULT,
    find_java_store,
)
from splitbrain.harness.clusters.survey.known_tools import FEEDER, is_operators_tool
from splitbrain.harness.clusters.survey.services import Service, map_services
from splitbrain.harness.core.events.projects import Backing
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.util.proxies import DATABASE_PROXIES

ONLY_FILES = "its files, such as uploads, make it no store"
# Words in the path of files that an application only keeps or serves.
PLAIN_FILES = re.compile(
    r"upload|media|static|assets|attachment|avatar|images|photos|backup|cache|models|cert|letsencrypt|node_modules|venv"
)
BOOKKEEPING = re.compile(r"^/(run|var/lib/(rpm|nginx))\b|(\b|_)cache\b|celerybeat|/(cert|key)\d\.db")


class StoreFinder:
    """Examines a project's `services` that run none of these systems. A copy also tells what its file says."""

    def __init__(self, containers: Mapping[str, Container], systems: Sequence[DetectedSystem], copy: Copy | None) -> None:
        node_of = {container.name: node for node, container in containers.items()}
        calls = {node: [node_of[name] for name in container.calls if name in node_of] for node, container in containers.items()}
        services, links = map_services(containers, systems, calls)
        self._containers = {container.name: container for container in containers.values()}
        self._services = {service.name: service for service in services}
        self._uses = {(link.source, link.to) for link in links}
        self._backings: Mapping[str, Mapping[str, str]] = {}
        if copy is not None:
            self._uses.update((name, other) for name, others in copy.dependencies.items() for other in others)
            self._backings = copy.disks.get("backings", {})
        known = [containers[node] for system in systems for node in system.instances]
        self._known_volumes = {source for container in known for source in container.mount_sources.values()}
        known_names = {container.name for container in known}
        self.services = [service for service in services if known_names.isdisjoint(service.containers)]

    def list_containers(self, service: Service) -> list[Container]:
        """Return the containers of a service."""
        return [self._containers[name] for name in service.containers]

    def explain_no_store(self, service: Service) -> str:
        """Return why a service is no store, as a clause; "" if it is one."""
        if self._is_tool(service):
            return "it is a proxy or a tool for operators, and no store"
        if service.kind == "database":
            return self._explain_side_database(service)
        return "" if self._is_unknown_store(service) else ONLY_FILES

    def _is_tool(self, service: Service) -> bool:
        if service.kind == "proxy" or is_operators_tool(service.runs):
            return True
        # A database may well be called backup-db.
        return service.kind != "database" and is_operators_tool(service.name, self.list_containers(service)[0].image)

    def _explain_side_database(self, service: Service) -> str:
        if service.runs in MEMORY_CACHES:
            return f"it runs {service.runs}, a cache that stores nothing on disk"
        users = [
            other for other in self._list_users(service) if (other.kind, other.runs) != (service.kind, service.runs)
        ]  # without its peers
        if users and all(user.kind != "proxy" and self._is_tool(user) for user in users) and any(map(self._is_feeder, users)):
            return "only monitoring writes to it, so it is no store"
        if service.runs not in TRANSIENT_BY_DEFAULT:  # it may write only later, as with snapshots
            return ""
        persists = any(each.data_folders or each.hides_files or self._has_data_volume(each) for each in self.list_containers(service))
        return "" if persists else "it writes no data, and has no volume for any"

    def _is_feeder(self, service: Service) -> bool:
        """A dashboard or an exporter alone proves nothing: it may watch the main store, whose application runs elsewhere."""
        return bool(FEEDER.search(f"{service.name} {service.runs} {self.list_containers(service)[0].image}"))

    def _is_unknown_store(self, service: Service) -> bool:
        own = self.list_containers(service)
        if any(self._select_own(each, each.database_files) for each in own):
            return True
        used = self._list_used_databases(service)
        if not all(name.startswith(CACHES_AND_BROKERS) for name in used):
            return False
        if any(map(self._keeps_data_open, own)):
            return True
        if used or not service.ports:
            return False
        has_application = not all(map(self._is_tool, self._list_users(service)))
        return any(map(self._has_data_volume, own)) or (has_application and any(map(self._writes_to_volume, own)))

    def _list_users(self, service: Service) -> list[Service]:
        return [other for other in self._services.values() if (other.name, service.name) in self._uses]

    def _list_used_databases(self, service: Service) -> list[str]:
        """Return the names of the databases that it uses, and of their proxies."""
        called = [other for other in self._services.values() if (service.name, other.name) in self._uses]
        names = [self._name_database(other) for other in called if other.kind == "database" or other.runs in DATABASE_PROXIES]
        return [name for name in names if name not in COORDINATORS]

    def _name_database(self, service: Service) -> str:
        store = find_java_store(self.list_containers(service)[0].processes) if service.runs == "java" else None
        return (store.name if store else service.runs).lower()

    def _keeps_data_open(self, container: Container) -> bool:
        volumes = self._list_volumes(container)
        opened = [path for path in self._select_own(container, container.open_data_files) if not PLAIN_FILES.search(path)]
        return any(DATA_WORD.search(path) or any(is_within(path, volume) for volume in volumes) for path in opened)

    def _writes_to_volume(self, container: Container) -> bool:
        return any(is_within(folder, volume) for folder in container.data_folders for volume in self._list_volumes(container))

    def _has_data_volume(self, container: Container) -> bool:
        """Return whether its owner has given it a mount at a path for data."""
        paths = [path for path in self._list_volumes(container) if DATA_PATH.search(path) or DATA_WORD.search(path)]
        return any(self._is_given(container, path) for path in paths)

    def _list_volumes(self, container: Container) -> list[str]:
        """Return its mounts, without those for uploads, code, settings and logs."""
        own = self._select_own(container, container.volumes)
        return [path for path in own if not (PLAIN_FILES.search(path) or SIDE_FOLDER.search(f"{path}/") or CODE_MOUNT.fullmatch(path))]

    def _is_given(self, container: Container, path: str) -> bool:
        """Return False for a volume that only its image declares."""
        if backing := self._backings.get(container.service, {}).get(path):
            return backing not in (Backing.IMAGE_VOLUME, Backing.LAYER, Backing.TMPFS)
        return not ANONYMOUS_VOLUME.fullmatch(container.mount_sources.get(path, ""))

    def _select_own(self, container: Container, paths: Iterable[str]) -> list[str]:
        """Return the paths without those for bookkeeping, and those in a volume of a known system."""
        borrowed = [point for point, source in container.mount_sources.items() if source in self._known_volumes]
        return [path for path in paths if not BOOKKEEPING.search(path) and not any(is_within(path, point) for point in borrowed)]
