"""Lays a surveyed system over the hosts that its project names, and says what that assumes."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import cycle

from msgspec.structs import replace

from splitbrain.harness.clusters.attached.data_folders import is_within
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.records.hosts import HOST_LABEL, Hosting, HostLayout, Placement, SharedHost, Storage, Task, WeakHost
from splitbrain.harness.core.util.formatting import format_count, format_name_list
from splitbrain.harness.run.preparation.survey import NodeRow, SystemReport

BY_DANGER: tuple[Storage, ...] = ("new", "local", "unknown", "shared")
NOT_SURVEYED = "its target does not tell which containers are its servers"
ONE_HOST = "all runs on one host"
NOT_TIED = "no server is tied to a host, so Swarm would move it"


class _Roles:
    """The containers of a system, by what they do."""

    def __init__(self, system: SystemReport) -> None:
        self.rows = [row for row in system.list_data_nodes() if not row.stores_nothing]
        self.servers = [row.name for row in self.rows]
        self.primaries = [row.name for row in self.rows if "primary" in row.role.split()]
        self.coordinators = list(system.coordination.coordinators)
        self.members = list(dict.fromkeys([*(row.name for row in system.nodes), *self.coordinators]))
        self.voters = self.coordinators or self.members
        self.fails_over = system.fails_over and len(self.servers) > 1


def survey_hosts(hosting: Hosting, system: SystemReport | None, containers: Collection[Container], is_narrowed: bool) -> HostLayout:
    """Return the layout of a copy's system. If the run `is_narrowed` to some services, only the system's own containers are its nodes.

    Raise UsageError if labels name the hosts of only some members.
    """
    if not hosting:
        return HostLayout()
    if system is None:
        return HostLayout(no_host=NOT_SURVEYED, no_task=NOT_SURVEYED)
    roles, by_name = _Roles(system), {container.name: container for container in containers}
    placements = {name: hosting.placements.get(each.service) or Placement(each.service) for name, each in by_name.items()}
    if hosting.is_stack:
        placements = _untie_groups(placements, roles)
    elif not any(placements[name].host for name in roles.members):  # the labels are those of another system
        return HostLayout()
    elif unlabelled := sorted({placements[name].service for name in roles.members if not placements[name].host}):
        problem = f"{system.system} has no host for {format_name_list(unlabelled)}, although other services have the label {HOST_LABEL}"
        raise UsageError(problem, way_out="give that label to each of its services")
    spread = _spread_voters(placements, roles, hosting.count)
    hosts = _group_by_host(placements | spread, roles, is_narrowed)
    layout = HostLayout(hosting.count, _describe_assumption(hosting, placements, roles, bool(spread)))
    if hosting.is_stack:
        tasks = (_describe_task(row, by_name[row.name], placements[row.name], row.name in roles.primaries) for row in roles.rows)
        behind = {placements[name].service for name in roles.members if placements[name].has_service_address}
        layout = replace(
            layout,
            tasks=tuple(sorted(tasks, key=lambda task: not task.is_primary)),
            behind_address=tuple(sorted(behind)) if system.coordination.are_monitors else (),
            origins={name: each.service for name, each in hosting.placements.items() if name != each.service},
        )
    if hosting.count == 1 or (not hosting.is_stack and not hosting.count and len(hosts) == 1):
        return replace(layout, no_host=ONE_HOST)
    own = next((host for name in roles.primaries or roles.servers for host in hosts if name in host.servers), None)
    weak = next(_list_weak_hosts(sorted(hosts, key=lambda host: host != own), roles, by_name), None)
    is_spread = any(not set(roles.members).issubset(host.containers) for host in (own, weak and weak.host) if host)
    return replace(layout, no_host="" if own or weak else NOT_TIED, primary_host=own, weak_host=weak, is_spread=is_spread)


def _untie_groups(placements: Mapping[str, Placement], roles: _Roles) -> dict[str, Placement]:
    """Nobody means all servers, or all coordinators, to share a host. So a node label that several of them ask for is on several."""
    groups = set()
    for names in (roles.servers, roles.coordinators):
        asked = Counter(placements[name].host for name in names if placements[name].is_by_label)
        groups |= {host for host, count in asked.items() if count > 1 and count == len(names)}
    return {name: replace(each, host="", is_by_label=False) if each.host in groups else each for name, each in placements.items()}


def _spread_voters(placements: Mapping[str, Placement], roles: _Roles, count: int) -> dict[str, Placement]:
    """Return hosts for the voters, if there are so few that one must have half of them, and the file does not show which."""
    total = len(roles.voters) if roles.coordinators or roles.fails_over else 0
    if count < 2 or total < 2 or 2 * math.ceil(total / count) < total:
        return {}
    held = Counter(placements[name].host for name in roles.voters if placements[name].host)
    if 2 * max(held.values(), default=0) >= total:
        return {}
    named = list(dict.fromkeys(placements[name].host for name in (*roles.primaries, *roles.servers) if placements[name].host))
    hosts = [*named, *(f"host-{number + 1}" for number in range(len(named), count))][:count]
    elsewhere = [name for name in roles.voters if placements[name].host not in hosts]
    return {name: replace(placements[name], host=host) for name, host in zip(elsewhere, cycle(hosts))}


def _group_by_host(placements: Mapping[str, Placement], roles: _Roles, is_narrowed: bool) -> list[SharedHost]:
    hosts = []
    for host in sorted({each.host for each in placements.values() if each.host}):
        names = tuple(name for name, each in placements.items() if each.host == host)
        nodes = tuple(name for name in names if name in roles.members or not is_narrowed)
        hosts.append(SharedHost(host, names, tuple(name for name in names if name in roles.servers), nodes))
    return hosts


def _list_weak_hosts(hosts: Sequence[SharedHost], roles: _Roles, containers: Mapping[str, Container]) -> Iterator[WeakHost]:
    """Yield the hosts without which no majority, or no server, is left."""
    if not roles.fails_over:
        return

    def list_services(host: SharedHost, names: Collection[str]) -> tuple[str, ...]:
        return tuple(containers[name].service for name in host.containers if name in names)

    # Where several primaries have no coordinator, they may be the only ones that vote, as in Redis Cluster.
    are_primaries_voters = len(roles.primaries) > 1 and not roles.coordinators
    for voters in [roles.primaries, roles.voters] if are_primaries_voters else [roles.voters]:
        for host in hosts:
            if 2 * len(held := list_services(host, voters)) >= len(voters):
                yield WeakHost(host, "coordinators" if roles.coordinators else "members", held, len(voters))
    for host in hosts:
        if len(host.servers) == len(roles.servers):
            yield WeakHost(host, "servers", list_services(host, roles.servers), len(roles.servers))


def _describe_task(row: NodeRow, container: Container, placement: Placement, is_primary: bool) -> Task:
    """The copy has more volumes than the file. Those stand for an image's VOLUME or the container's own files, so they are new."""
    points: dict[str, Storage] = {point: placement.mounts.get(point, "new") for point in container.host_places}
    held: list[Storage] = []
    for folder in row.data_folders or container.data_folders:
        holders = [point for point in points if is_within(folder, point)]
        held.append(points[max(holders, key=len)] if holders else "new")
    # If the folder is not known, any mount may hold the data, so only the safest of them is certain.
    storage = min(held, key=BY_DANGER.index) if held else max(points.values(), key=BY_DANGER.index, default=BY_DANGER[0])
    return Task(row.name, placement, storage, points, is_primary, bool(container.health_command))


def _describe_assumption(hosting: Hosting, placements: Mapping[str, Placement], roles: _Roles, is_spread: bool) -> str:
    if not hosting.is_stack:
        hosts = sorted({each.host for each in placements.values() if each.host})
        return f"the labels {HOST_LABEL} name {format_count(len(hosts), 'host')} ({format_name_list(hosts)})"
    clauses = [f"the stack has {format_count(hosting.count, 'host') if hosting.count else 'several hosts (--hosts N gives their number)'}"]
    members = [placements[name] for name in roles.members]
    if any(each.is_by_label for each in members):
        clauses.append("each node label or role that its constraints ask for is on one host")
    if is_spread:
        voters = "coordinators" if roles.coordinators else "members"
        clauses.append(f"Swarm spreads the {voters} evenly, and does not move them during a failure")
    elif any(each.host for each in members) and not all(each.host for each in members):
        clauses.append("a task without a host of its own is not on the one that fails")
    return ", and ".join(clauses)
