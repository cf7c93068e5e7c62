"""Decides which of the members that a system lacks are gaps: those that the user has not left out, and that are no mere readers."""

from __future__ import annotations

import shlex
from collections.abc import Iterable

from splitbrain.harness.clusters.survey.connections import has_name
from splitbrain.harness.clusters.survey.services import get_service_name
from splitbrain.harness.core.events.subject import UntestedService
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.records.hosts import HOST_LABEL
from splitbrain.harness.run.preparation import late_members
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan

OTHER_HOSTS_HINT = f"test a copy of all hosts' services in one Compose file, each with the label {HOST_LABEL}: NAME"


def list_absent_members(plan: Plan, project: ProjectReport, systems: Iterable[SystemReport]) -> list[UntestedService]:
    """Return each member that these systems lack once. `plan` has the user's selection, and the copy."""
    reasons: dict[str, str] = {}
    remote: set[str] = set()
    for system in systems:
        for host in system.absent_members:
            container = next((each for each in project.containers.values() if has_name(each, host)), None)
            if host in project.down:
                reasons[_name_stopped(host, project)] = _describe_missing_host(host, system, project)
            elif container is None and _is_on_other_host(host, system, project):
                reasons[host] = f"{system.system} lists it as a member, and it seems to run on another host"
                remote.add(host)
            elif container is None and not _may_be_left_out(plan, host):
                reasons[host] = _describe_missing_host(host, system, project)
            elif container is not None and _is_meant_as_member(container, system, project):
                reasons[get_service_name(container)] = _describe_idle_container(container, system, plan.copy)
    if plan.copy is not None:
        ended = [name for name in list_ended_jobs(plan, project) if name in plan.copy.folder_owners]
        reasons |= dict.fromkeys(ended, "it has a server's data folder, but has exited with code 0")
    hint = f"repair it, or leave it out: {format_selection_without(plan, project, reasons)}"
    return [UntestedService(name, why, gap="member", way_out=OTHER_HOSTS_HINT if name in remote else hint) for name, why in reasons.items()]


def list_ended_jobs(plan: Plan, project: ProjectReport) -> list[str]:
    """Return the selected services of a copy that have exited with code 0. A slow one may have done so only after the copy's start."""
    assert plan.copy is not None
    return [*(name for name in plan.copy.jobs if not plan.service or name in project.down.values()), *project.finished]


def format_selection_without(plan: Plan, project: ProjectReport, names: Iterable[str]) -> str:
    """Return the option that selects all of the project's containers but those of these services."""
    left_out = set(names)
    others = [each for each in project.containers.values() if get_service_name(each) not in left_out]
    if plan.containers or plan.label or (plan.copy is None and left_out & project.down.keys()):
        return shlex.join(["--containers", ",".join(each.name for each in others)])
    return shlex.join(["--service", ",".join(dict.fromkeys(map(get_service_name, others)))])


def _name_stopped(container: str, project: ProjectReport) -> str:
    """Return its service, since each copy's container has another name; unless that service has other containers which run."""
    service = project.down[container]
    return container if service in map(get_service_name, project.containers.values()) else service


def _is_on_other_host(host: str, system: SystemReport, project: ProjectReport) -> bool:
    """Servers on their host's network know each other by the hosts' addresses, so no selection of containers has left this one out."""
    is_local = host == "localhost" or host.startswith("127.") or host == "::1"
    return not is_local and any("host" in project.containers[row.node].networks for row in system.nodes if row.node in project.containers)


def _may_be_left_out(plan: Plan, host: str) -> bool:
    """A system may list a member by its address, so any that has no container may be one that the user's options leave out."""
    if plan.service or plan.containers or plan.label:
        return True
    stores = plan.copy.absent_stores if plan.copy is not None else {}
    without = plan.copy.hosting.expand(plan.without) if plan.copy is not None else plan.without
    return any(name in stores or name == host.partition(".")[0] for name in without)


def _is_meant_as_member(container: Container, system: SystemReport, project: ProjectReport) -> bool:
    """A primary also lists the programs that only read its log, such as Debezium."""
    nodes = [project.containers[row.node] for row in system.nodes if row.node in project.containers]
    if container in nodes:
        return False
    is_alike = any(container.image == node.image or late_members.is_like(container, node) for node in nodes)
    return is_alike or late_members.runs_starter(container) or late_members.will_start_server(container, [system.target])


def _describe_missing_host(host: str, system: SystemReport, project: ProjectReport) -> str:
    if state := project.beside.get(host):
        return f"it is set up like a node of {system.system}, but is not running ({state})"
    return f"{system.system} lists it as a member, but it is none of the project's running containers"


def _describe_idle_container(container: Container, system: SystemReport, copy: Copy | None) -> str:
    if copy is not None and (says := copy.stalled.get(container.service)):
        return f"it never joined {system.system}: it {says}"
    return f"it never joined {system.system}: its container runs, but has no server"
