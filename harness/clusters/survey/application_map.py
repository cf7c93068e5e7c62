"""Finds the databases behind an application, and the containers on the way to them. No container is contacted here."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from splitbrain.harness.clusters.survey.detection import DetectedSystem, can_detect, detect_instances, detect_systems
from splitbrain.harness.clusters.survey.known_stores import MEMORY_CACHES
from splitbrain.harness.clusters.survey.services import APPLICATION_KINDS, get_service_name, map_services
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.entry_point import ApplicationLayout
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.proxies import CACHING_PROXIES, WEB_PROXIES

COORDINATORS = ("etcd", "zookeeper")
PURE_CACHES = MEMORY_CACHES | (WEB_PROXIES & CACHING_PROXIES)
CACHES_AND_BROKERS = ("redis", "rabbitmq", "kafka", "nats", "opensearch", "s3", *COORDINATORS)  # beside a database, rarely the main store


class ApplicationMap:
    """What talks to what in a project. `members` are the nodes that the application's target selects."""

    def __init__(self, application: Target, containers: Mapping[str, Container]) -> None:
        self._containers = containers
        self.members = _select_members(application, containers)
        self.systems = detect_systems(containers)
        node_of = {container.name: node for node, container in containers.items()}
        self._calls = {node: {node_of[name] for name in each.calls if name in node_of} for node, each in containers.items()}
        services, self._links = map_services(containers, self.systems, self._calls)
        by_name = {service.name: service for service in services}
        self._services = {node: by_name[get_service_name(container)] for node, container in containers.items()}

    @property
    def name(self) -> str:
        """What the verdict calls the application. Behind a web proxy, that is the service to which it leads, if there is just one."""
        names = dict.fromkeys(self._services[node].name for node in self._list_servers())
        if len(names) != 1:
            names = dict.fromkeys(self._services[node].name for node in self.members)
        return "/".join(names)

    @property
    def member_containers(self) -> list[Container]:
        """The application's containers."""
        return [self._containers[node] for node in self.members]

    def is_database(self) -> bool:
        """Return whether the members are a known database, or only proxies in front of one."""
        if any(self._services[node].kind == "database" for node in self.members):
            return True
        return all(self._services[node].kind in ("proxy", "database") for node in self._list_reached())

    def has_peers(self) -> bool:
        """Return whether the members form a cluster of their own: they talk to each other, or share only a coordinator."""
        if any(peer != node and peer in self.members for node in self.members for peer in self._calls[node]):
            return True
        databases = self.list_databases()
        return len(self.members) > 1 and bool(databases) and all(system.target in COORDINATORS for system in databases)

    def uses_other_servers(self) -> bool:
        """Return whether requests may reach a container besides the application's own servers and the proxies in front of them."""
        own = {*self.members, *self._list_servers()}
        return any(node not in own and self._services[node].kind != "proxy" for node in self._list_reached())

    def is_application(self) -> bool:
        """Return False if the members are a data store: a known one, or a cluster that uses at most a coordinator."""
        if not self.members or self.is_database():
            return False
        is_cluster = self.has_peers() or len({self._services[node].name for node in self.members}) > 1
        return not is_cluster or any(system.target not in COORDINATORS for system in self.list_databases())

    def list_databases(self) -> list[DetectedSystem]:
        """Return the systems that the application uses. Those that can fail over come first, and caches come last among equals."""
        reached = set(self._list_reached())
        used = [system for system in self.systems if not reached.isdisjoint(system.instances)]
        return sorted(used, key=lambda system: (_count_servers(system) == 1, system.target in CACHES_AND_BROKERS))

    def find_named_system(self, name: str) -> DetectedSystem | None:
        """Return the system that has this target, service or container."""
        for system in self.systems:
            containers = [self._containers[node] for node in system.instances]
            if name == system.target or any(name in (each.name, each.service) for each in containers):
                return system
        return None

    def list_clients(self, database_nodes: Collection[str]) -> list[str]:
        """Return the nodes that take the clients' side in a partition: all but the database, and what it needs for a failover."""
        if len(database_nodes) == 1:  # it has only its clients to be cut off from
            return [node for node in self._containers if node not in database_nodes]
        needed = {callee for node in database_nodes for callee in self._list_callees(node)}
        needed |= {node for system in self.systems for helper in system.helpers for node in helper.instances}
        others = [node for node in self._containers if node not in database_nodes]
        reached = self._list_reached()
        return [node for node in others if node in self.members or (node in reached and node not in needed)]

    def describe_layout(self, database_nodes: Collection[str]) -> ApplicationLayout:
        """Return which nodes besides the database may answer the application's reads."""
        servers = self._list_servers()
        others = [node for node in self._list_reached() if node not in servers and node not in database_nodes]
        caches = [node for node in others if self._services[node].runs in PURE_CACHES]
        stores = [node for node in others if node not in caches and self._services[node].kind not in ("proxy", "tool")]
        return ApplicationLayout(tuple(servers), tuple(caches), tuple(stores))

    def _list_servers(self) -> list[str]:
        """Return the members, with each proxy replaced by the application's servers behind it."""
        reached = list(self.members)
        for node in reached:  # breadth first: the list grows
            if self._services[node].kind == "proxy":
                reached += [callee for callee in self._list_callees(node) if callee not in reached]
        if all(self._services[node].kind != "proxy" for node in self.members):
            return reached
        return [node for node in reached if self._services[node].kind in ("http", "server")]

    def _list_reached(self) -> list[str]:
        """Return the members, and all that their requests may reach. The way ends at a database."""
        reached = list(self.members)
        for node in reached:  # breadth first: the list grows
            if self._services[node].kind != "database":
                reached += [callee for callee in self._list_callees(node) if callee not in reached]
        return reached

    def _list_callees(self, node: str) -> list[str]:
        service = self._services[node]
        names = {link.to for link in self._links if link.source == service.name}
        if service.kind == "proxy":  # an idle proxy has no connections, but its configuration names the backends
            names.update(re.findall(r"[\w.-]+", " ".join(self._containers[node].files.values())))
        callees = [other for other, each in self._services.items() if each.name in names and each is not service]
        if callees or service.kind != "proxy":
            return callees
        usual_kinds = APPLICATION_KINDS if service.runs in WEB_PROXIES else ("database",)
        return [other for other, each in self._services.items() if each.kind in usual_kinds]


def _select_members(application: Target, containers: Mapping[str, Container]) -> list[str]:
    if can_detect(application):
        return list(detect_instances(application, containers))
    return [node for node, container in containers.items() if application.ports.get("client") in container.ports]


def _count_servers(system: DetectedSystem) -> int:
    return sum(instance.serves for instance in system.instances.values())
