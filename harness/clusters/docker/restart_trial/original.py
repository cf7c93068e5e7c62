"""Reads the running project that a trial's copy must stand in for. This changes nothing."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from docker.errors import NotFound

from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.attached.attach import list_all_containers
from splitbrain.harness.clusters.docker.compose.labelled_files import describe_origin
from splitbrain.harness.clusters.docker.copies.project.resolve import ALL_PROFILES
from splitbrain.harness.clusters.docker.engine.engine import ROLE, Engine
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, ONEOFF, PROJECT, SERVICE
from splitbrain.harness.clusters.docker.facts.facts import read_listening_ports
from splitbrain.harness.clusters.docker.facts.orchestrators import explain_ban
from splitbrain.harness.clusters.docker.facts.shared_namespaces import find_shared_namespaces
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.records.hosts import COMPOSE

SHARED_NETWORKS = ("bridge", "host", "none")  # Docker's own; that two containers are on one does not relate them
Place = tuple[str, int]  # a container's service, and its rank among that service's; the same in a project and in its copy


@dataclass(frozen=True)
class RunningProject:
    """The containers around one system, each by its name.

    nodes       those of the system
    containers  the inspections of the nodes, and of the running containers and finished jobs of their project
    outsiders   the running containers that share a network or a namespace with a node, but are not among those
    ports       the ports on which each container listens
    dependents  container -> those that have joined its namespaces, and are therefore restarted with it
    tags        container -> the name of its image, if that name still means the image that it runs
    """

    nodes: Sequence[str]
    containers: Mapping[str, Inspected]
    outsiders: Sequence[str]
    ports: Mapping[str, Sequence[int]]
    dependents: Mapping[str, Sequence[str]]
    tags: Mapping[str, str]

    @property
    def running(self) -> list[str]:
        """The containers that are no finished jobs."""
        return [name for name, inspected in self.containers.items() if inspected["State"]["Running"]]

    @property
    def bystanders(self) -> list[str]:
        """The running containers that may depend on the nodes."""
        return [name for name in (*self.running, *self.outsiders) if name not in self.nodes]

    def explain_no_copy(self) -> str:
        """Return why no copy can stand in for these containers, or ""."""
        projects = {_get_labels(self.containers[name]).get(PROJECT, "") for name in self.nodes}
        if len(projects) > 1 or "" in projects:
            return "the servers are not of one Compose project"
        if not self.find_source():
            return "the project's Compose files are not on this machine"
        if self.outsiders:
            return f"{self.outsiders[0]} shares a network or a namespace with the servers, but is no service of their project"
        return ""

    def explain_kill_ban(self) -> str:
        """Return why a server is not killed even if the user names that fault, and what to do instead; or ""."""
        return explain_ban("process", (self.containers[name] for name in self.nodes))

    def find_source(self) -> CopySource:
        """Return the files that the project was started from; false if one is missing."""
        newest = max(self.containers.values(), key=lambda inspected: str(inspected["Created"]))  # an override may have come later
        origin = describe_origin(_get_labels(newest))
        files, env_files = (tuple(map(os.path.abspath, paths)) for paths in (origin.files, origin.env_files))
        folder = origin.project_directory and os.path.abspath(origin.project_directory)
        return CopySource(files, (ALL_PROFILES,), env_files=env_files, project_directory=folder, read_as=COMPOSE)


def read_running_project(engine: Engine, nodes: Sequence[str]) -> RunningProject:
    """Inspect these containers and those around them. Docker's exceptions propagate."""
    listed = [each for each in list_all_containers(engine) if each["Labels"].get(ROLE) in (None, "node")]
    containers = {name: engine.api.inspect_container(name) for name in nodes}
    projects = {_get_labels(each).get(PROJECT) for each in containers.values()} - {None}
    networks = {name for each in containers.values() for name in _list_networks(each)}.difference(SHARED_NETWORKS)
    outsiders = []
    for each in listed:
        is_service = each["Labels"].get(PROJECT) in projects and each["Labels"].get(ONEOFF) != "True"
        if not is_service and (each["State"] != "running" or networks.isdisjoint(_list_networks(each))):
            continue
        with contextlib.suppress(NotFound):  # it has just been removed
            inspected = engine.api.inspect_container(each["Id"])
            name = inspected["Name"].lstrip("/")
            if is_service and _is_running_or_finished(inspected):
                containers[name] = inspected
            elif not is_service and name not in nodes:
                outsiders.append(name)
    shared = find_shared_namespaces(engine)
    dependents = {name: list(shared.dependents(name)) for name in nodes}
    foreign_guests = {guest for guests in dependents.values() for guest in guests if guest not in containers}
    images = {name: (each["Config"]["Image"], each["Image"]) for name, each in containers.items()}
    return RunningProject(
        nodes,
        containers,
        sorted({*outsiders, *foreign_guests}),
        read_listening_ports(engine, containers),
        dependents,
        {name: tag for name, (tag, image_id) in images.items() if engine.image_id(tag) == image_id},
    )


def map_places(containers: Mapping[str, Inspected]) -> dict[Place, str]:
    """Return each container of one project by its place."""
    places: dict[Place, str] = {}
    for name in sorted(containers, key=lambda name: int(_get_labels(containers[name]).get(NUMBER) or 0)):
        service = get_service(containers[name])
        places[service, sum(other == service for other, _ in places)] = name
    return places


def get_service(inspected: Inspected) -> str:
    """Return a container's Compose service."""
    return _get_labels(inspected).get(SERVICE, "")


def _get_labels(inspected: Inspected) -> Mapping[str, str]:
    return inspected["Config"].get("Labels") or {}


def _list_networks(container: Inspected) -> Collection[str]:
    return list((container.get("NetworkSettings") or {}).get("Networks") or ())


def _is_running_or_finished(inspected: Inspected) -> bool:
    state = inspected["State"]
    return bool(state["Running"] or (state["Status"] == "exited" and not state["ExitCode"]))
