"""Reads the restart policies of the containers that a run has attached to, and which of them the run needs. All calls block."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from docker.errors import NotFound
from msgspec.structs import replace

from splitbrain.harness.clusters.docker.attached.attach import list_running_with_siblings, read_own_labels
from splitbrain.harness.clusters.docker.compose.model import Model, list_dependencies, list_needed_services
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.labels import SERVICE
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.clusters.docker.facts.orchestrators import find_orchestrator
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.clusters.survey.store_users import find_store_users, list_bystanders
from splitbrain.harness.core.protocols.cluster import Cluster
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.records.restarts import NO_POLICY, Host, HostedContainer, read_restart_policy

# From this version, the Engine records exit code 255 for a container whose process is gone after a boot. Earlier ones record 0.
FAILS_AT_POWER_CUT_SINCE = (24, 0, 3)


def read_host(engine: Engine, cluster: Cluster, copy: Copy | None) -> Host:
    """Return the running containers of a copy, without its jobs. Of a running project, whose jobs are unknown, return the tested ones."""
    nodes = {node.label: node.name for node in cluster.nodes}
    fronts = _list_front_nodes(cluster)
    tested = _list_system_nodes(engine, cluster) | fronts
    services: Model = json.loads(Path(copy.file).read_bytes())["services"] if copy is not None else {}
    containers = {}
    with engine.translate_errors("reading the containers' restart policies"):
        names = list_running_with_siblings(engine, nodes) if copy is not None else [name for name in nodes if nodes[name] in tested]
        for name in names:
            with contextlib.suppress(NotFound):
                node = nodes.get(name, "")
                inspection = engine.api.inspect_container(name)
                if find_orchestrator(inspection) is not None:  # it has no policy of Docker's, and must not get one
                    continue
                container = _describe(engine, inspection, services)
                containers[name] = replace(container, node=node, is_tested=node in tested, is_front=node in fronts)
        fails_at_power_cut = not engine.is_podman and _parse_version(engine.api.version()["Version"]) >= FAILS_AT_POWER_CUT_SINCE
    fails_at_power_cut |= copy is not None and copy.hosting.is_stack  # Swarm replaces a task whose container is gone
    jobs = _list_jobs(copy, services) if copy is not None else set()
    containers = {name: each for name, each in containers.items() if each.is_tested or each.service not in jobs}
    facts = _inspect_if_any_is_untested(engine, containers)
    users = _find_users(facts, containers, services)
    bystanders = {containers[name].service for name in list_bystanders(facts) if not containers[name].is_tested}
    bystanders -= {other for service in services.values() for _, other in list_needed_services(service)}  # it lends its namespaces
    for name, container in containers.items():
        required = tuple(other for other in container.depends_on if other not in bystanders)  # Docker ignores `depends_on` at a boot
        containers[name] = replace(container, uses_store=name in users, depends_on=required)
    return Host(containers, fails_at_power_cut)


def _inspect_if_any_is_untested(engine: Engine, containers: Mapping[str, HostedContainer]) -> Mapping[str, Container]:
    if all(container.is_tested for container in containers.values()):
        return {}
    return inspect_containers(engine, [Node(name, index, each.service, name) for index, (name, each) in enumerate(containers.items())])


def _find_users(facts: Mapping[str, Container], containers: Mapping[str, HostedContainer], services: Model) -> set[str]:
    """Return the other containers that are proxies or applications, and depend on the tested ones."""
    tested = [name for name, container in containers.items() if container.is_tested]
    # A job that is still running is known by the line that files use to mark one.
    lasting = {name: each for name, each in facts.items() if name in tested or each.ports or not _forbids_restart(services, each.service)}
    return find_store_users(lasting, tested, {name: container.depends_on for name, container in containers.items()})


def _forbids_restart(services: Model, service: str) -> bool:
    return bool(services.get(service, {}).get("restart") == NO_POLICY)


def _describe(engine: Engine, inspection: Mapping[str, Any], services: Model) -> HostedContainer:
    service = read_own_labels(engine, inspection["Config"].get("Labels"), inspection["Image"]).get(SERVICE, "")
    settings = services.get(service, {})
    is_in_deploy = "restart_policy" in (settings.get("deploy") or {})
    required = tuple(other for other, dependency in list_dependencies(settings).items() if dependency.get("required", True))
    return HostedContainer(service, read_restart_policy(inspection), depends_on=required, is_in_deploy=is_in_deploy)


def _list_jobs(copy: Copy, services: Model) -> set[str]:
    """Return the services that have ended at the copy's start, or whose end another one awaits."""
    jobs = set(copy.jobs)
    for settings in services.values():
        for other, dependency in settings.get("depends_on", {}).items():
            if dependency.get("condition") == "service_completed_successfully":
                jobs.add(other)
    return jobs


def _list_system_nodes(engine: Engine, cluster: Cluster) -> set[str]:
    """Return the nodes of the system with its managers and coordinators."""
    members = {node.name for node in cluster.nodes if node.name not in cluster.apart}
    tested = set(members)
    if any(node.instance is not None and node.instance.helpers for node in cluster.nodes):  # such as Patroni's etcd
        for system in detect_systems(inspect_containers(engine, cluster.nodes)):
            if not members.isdisjoint(system.instances):
                tested.update(system.instances)
    return tested


def _list_front_nodes(cluster: Cluster) -> set[str]:
    """Return the proxies and applications on the load's route."""
    entry = cluster.entry_point
    return {*entry.containers, *entry.proxies, *entry.layout.servers} if entry is not None else set()


def _parse_version(text: str) -> tuple[int, ...]:
    """Return the numbers of a version such as 20.10.24+dfsg1."""
    return tuple(int(number) for number in re.findall(r"\d+", text)[:3])
