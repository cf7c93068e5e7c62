"""Finds the proxies and applications that depend on a store. No container is contacted here."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from splitbrain.harness.clusters.survey.connections import names_host
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.clusters.survey.known_tools import is_side_tool
from splitbrain.harness.clusters.survey.services import Service, get_service_name, list_lasting_programs, map_services
from splitbrain.harness.core.protocols.containers import Container

PAUSE_IN_LOOP = re.compile(r"(\S*/)?sleep \d{1,3}(\.\d+)?s?")  # a script that works in rounds spends most of its time there


def find_store_users(containers: Mapping[str, Container], store: Collection[str], depends_on: Mapping[str, Collection[str]]) -> set[str]:
    """Return the proxies and applications that depend on the containers `store`, directly or through each other.

    `depends_on` maps a container to the services that Compose starts before it. A connection, or a host name in its settings, counts too.
    """
    services, links = map_services(containers, detect_systems(containers), {})
    databases = {name for service in services if service.kind == "database" for name in service.containers}
    bystanders = list_bystanders(containers)
    linked = {(link.source, link.to) for link in links}

    def depends(name: str, other: Container) -> bool:
        own = containers[name]
        is_named = (get_service_name(own), get_service_name(other)) in linked or names_host(own, other)
        return is_named or other.name in own.calls or other.service in depends_on.get(name, ())

    candidates = [name for name, container in containers.items() if container.name not in databases and name not in bystanders]
    reached = [name for name in containers if name in store]
    for used in reached:  # breadth first: the list grows
        reached += [name for name in candidates if name not in reached and depends(name, containers[used])]
    return set(reached).difference(store)


def list_bystanders(containers: Mapping[str, Container]) -> set[str]:
    """Return the known tools, and the containers that only wait, as by `sleep infinity`. No database is one."""
    services = {service.name: service for service in map_services(containers, detect_systems(containers), {})[0]}
    return {name for name, container in containers.items() if _is_bystander(container, services[get_service_name(container)])}


def _is_bystander(container: Container, service: Service) -> bool:
    if service.kind == "database":
        return False
    if is_side_tool(service.name, container.image) or is_side_tool(service.runs):
        return True
    is_in_loop = any(PAUSE_IN_LOOP.fullmatch(" ".join(argv)) for argv in container.processes)
    return not (container.ports or list_lasting_programs(container) or is_in_loop)
