"""Finds the data services that no target knows, and tells their clusters from replicas of an application. No container is contacted here.

Both consist of alike containers. But the members of a cluster talk to each other or have a volume each, whereas the replicas of an
application keep their data in a database.
"""

from __future__ import annotations

import os.path
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import PurePosixPath

import msgspec

from splitbrain.harness.clusters.attached.data_folders import CODE_MOUNT, SIDE_FOLDER
from splitbrain.harness.clusters.attached.restart_risks import DATA_PATH
from splitbrain.harness.clusters.survey.detection import DetectedSystem
from splitbrain.harness.clusters.survey.known_stores import COORDINATORS
from splitbrain.harness.clusters.survey.services import HOST_IN_TEXT, IDLE_PROGRAMS, get_service_name, list_named_hosts, map_services
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.util.formatting import format_name_list

SCRIPT_SUFFIXES = (".py", ".js", ".rb", ".jar", ".dll")
SETTINGS_FILE = re.compile(r"\.(conf|cnf|cfg|ini|ya?ml|toml|json|xml|properties|env|pem|crt|key|sh)$")
MEMBER_NUMBER = re.compile(r"\d+|[-_][a-z]$")  # node1, node-a


class UnknownService(msgspec.Struct, frozen=True):
    """Alike containers that store data, of a system that no target knows. `uses` has the containers of known systems that they use."""

    services: list[str]
    containers: list[str]
    program: str
    data_folders: list[str]
    is_cluster: bool
    uses: list[str]
    is_database: bool = False  # its program is known as one

    @property
    def title(self) -> str:
        """Its name in messages."""
        return f"{format_name_list(self.services)} ({self.program or 'no visible program'})"


def find_unknown_services(containers: Mapping[str, Container], systems: Sequence[DetectedSystem]) -> list[UnknownService]:
    """Return the data services among the containers that belong to none of these systems."""
    services, _ = map_services(containers, systems, {})
    service_of = {name: service for service in services for name in service.containers}
    target_of = {containers[node].name: system.target for system in systems for node in system.instances}
    stores = {
        name for name, service in service_of.items() if service.kind in ("database", "proxy") and target_of.get(name) not in COORDINATORS
    }
    others = [each for each in containers.values() if each.name not in target_of]
    servers = [each for each in others if _is_server(each, service_of[each.name].kind, others)]
    found = []
    for members in _group_alike(servers):
        names, service = [member.name for member in members], service_of[members[0].name]
        used = {name for member in members for name in _list_contacted(member, containers.values())}.difference(names)
        is_database = service.kind == "database"
        is_cluster = _is_cluster(members, is_database, uses_store=bool(used & stores))
        if is_cluster or is_database or all(_writes_to_own_volume(member, members) for member in members):
            folders = sorted({folder for member in members for folder in member.data_folders})
            service_names = list(dict.fromkeys(map(get_service_name, members)))
            found.append(
                UnknownService(service_names, names, service.runs, folders, is_cluster, sorted(used & target_of.keys()), is_database)
            )
    return found


def _is_server(container: Container, kind: str, others: Sequence[Container]) -> bool:
    """Return whether it is a server, or a member of a cluster that is too slow to be listening yet."""
    if kind != "worker":
        return kind in ("database", "server")
    alike = [other for other in others if _are_alike(container, other)]
    return bool(_list_contacted(container, alike)) and _has_data_volume(container, alike)


def _is_cluster(members: Sequence[Container], is_database: bool, uses_store: bool) -> bool:
    if len(members) < 2:
        return False
    if is_database and all(member.data_folders for member in members):
        return True
    if all(_writes_to_own_volume(member, members) for member in members):
        return True
    have_volumes = all(_has_data_volume(member, members) for member in members)
    are_peers = any(_list_contacted(member, members) for member in members)
    if uses_store:  # the replicas of an application may gossip, or have a cache each, so one sign is not enough
        return have_volumes and are_peers
    return have_volumes or are_peers


def _group_alike(containers: Sequence[Container]) -> list[list[Container]]:
    groups: list[list[Container]] = []
    for container in containers:
        group = next((each for each in groups if _are_alike(each[0], container)), None)
        if group is None:
            groups.append([container])
        else:
            group.append(container)
    return groups


def _are_alike(one: Container, other: Container) -> bool:
    if _identify_program(one) != _identify_program(other):
        return False
    if one.image == other.image:
        return True
    # Compose names an image that it builds after the service, so those of one cluster can differ.
    is_numbered = MEMBER_NUMBER.sub("", get_service_name(one)) == MEMBER_NUMBER.sub("", get_service_name(other))
    return is_numbered or (one.ports == other.ports and one.volumes == other.volumes)


def _identify_program(container: Container) -> tuple[str, ...]:
    """Return the first program that is no shell or init, and its script."""
    for argv in filter(None, container.processes):
        program = os.path.basename(argv[0])
        if program not in IDLE_PROGRAMS:
            return program, *(word for word in argv[1:] if word.endswith(SCRIPT_SUFFIXES))
    return ()


def _list_contacted(container: Container, candidates: Collection[Container]) -> list[str]:
    """Return the other containers to which this one has a connection, or which its settings name."""
    hosts = {host.lower() for _, host in list_named_hosts(container)}
    hosts.update((match[1] or match[2]).lower() for text in container.files.values() for match in HOST_IN_TEXT.finditer(text))
    hosts.discard(container.service.lower())  # each replica of a scaled service may know its own address
    contacted = []
    for other in candidates:
        names = {name.lower() for name in (other.name, other.service, *other.host_names, *other.networks.values()) if name}
        if other is not container and (other.name in container.calls or hosts & names):
            contacted.append(other.name)
    return contacted


def _list_own_volumes(container: Container, members: Sequence[Container]) -> list[str]:
    """Return the paths of the volumes and host folders that no other member has."""
    elsewhere = {source for other in members if other is not container for source in other.mount_sources.values()}
    shared = [path for path, source in container.mount_sources.items() if source in elsewhere]
    own = [path for path in container.mount_sources if path not in shared]
    # A volume within a shared folder of source code mostly hides a part of it, such as node_modules.
    return [path for path in own if DATA_PATH.search(path) or not _is_within(path, shared)]


def _has_data_volume(container: Container, members: Sequence[Container]) -> bool:
    """Return whether it has a volume of its own that is not for source code, settings, logs or temporary files."""
    scripts = [word for argv in container.processes for word in argv if word.endswith(SCRIPT_SUFFIXES) or "/node_modules/" in word]
    code = [path for path in container.mount_sources if CODE_MOUNT.fullmatch(path) or any(_is_within(word, [path]) for word in scripts)]
    for path in _list_own_volumes(container, members):
        has_other_use = _is_within(path, code) or SIDE_FOLDER.search(f"{path}/") or SETTINGS_FILE.search(path)
        if DATA_PATH.search(path) or not has_other_use:
            return True
    return False


def _writes_to_own_volume(container: Container, members: Sequence[Container]) -> bool:
    volumes = _list_own_volumes(container, members)
    return any(_is_within(folder, volumes) for folder in container.data_folders)


def _is_within(path: str, folders: Collection[str]) -> bool:
    return any(PurePosixPath(path).is_relative_to(folder) for folder in folders)
