"""What a target's survey cannot see from its servers alone: that they are several systems, or that another container fails them over."""

from __future__ import annotations

import os.path
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Protocol, TypeVar

from splitbrain.harness.clusters.survey.connections import group_connected, names_host
from splitbrain.harness.clusters.survey.detection import DetectedSystem
from splitbrain.harness.core.protocols.consequences import FAILOVER_CAUSES
from splitbrain.harness.core.protocols.containers import Container, LoginRank, Survey
from splitbrain.harness.core.protocols.server_programs import OutsideManager, list_server_programs
from splitbrain.harness.core.settings.registry import list_registered


class Outcome(Protocol):
    """The fields of a `SystemReport` that say whether the system is complete."""

    answered: bool
    silent: bool
    unsafe: bool
    wrong: str
    absent_members: list[str]


Report = TypeVar("Report", bound=Outcome)


async def inspect_separately(
    system: DetectedSystem, containers: Mapping[str, Container], inspect: Callable[[DetectedSystem], Awaitable[Report]]
) -> list[tuple[DetectedSystem, Report]]:
    """Inspect a target's servers as one system, or as several if they are independent, such as a cache and a queue.

    Missing connections only suggest that. The servers decide: they must fail the survey together, and no group may lack anything alone.
    Groups with different passwords are asked alone first, so that one's password is not sent to another without need.
    """
    parts = _divide(system, containers) if system.target in list_registered("targets") else []
    if len(parts) < 2:
        return [(system, await inspect(system))]
    reports: list[Report] = []
    if any(_list_secrets(part) != _list_secrets(parts[0]) for part in parts):
        reports = [await inspect(part) for part in parts]
        if all(_stands_alone(part, report, parts) for part, report in zip(parts, reports, strict=True)):
            return list(zip(parts, reports, strict=True))
    whole = await inspect(system)
    if whole.silent:
        return [(system, whole)]
    needs_connections = all(instance.keeps_connections for instance in system.instances.values())
    if whole.answered and not needs_connections:
        return [(system, whole)]
    reports = reports or [await inspect(part) for part in parts]
    if any(map(_is_incomplete, reports)) or not any(report.answered for report in reports):
        return [(system, whole)]
    return list(zip(parts, reports, strict=True))


def _divide(system: DetectedSystem, containers: Mapping[str, Container]) -> list[DetectedSystem]:
    """Return a system for each group of connected containers; [] if a group has no server, or shares a service with another."""
    helpers = {node for helper in system.helpers for node in helper.instances}  # two clusters may share one etcd
    groups = group_connected([node for node in system.instances if node not in helpers], containers)
    if not all(any(system.instances[node].serves for node in group) for group in groups):
        return []
    services = [service for group in groups for service in {containers[node].service for node in group} - {"", "node"}]
    if len(services) > len(set(services)):
        return []
    return [_select(system, group, helpers) for group in groups]


def _select(system: DetectedSystem, group: Collection[str], helpers: Collection[str]) -> DetectedSystem:
    """Return the group as a system, with the helpers if it needs any."""
    if not any(system.instances[node].helpers for node in group):
        return DetectedSystem(system.target, {node: system.instances[node] for node in group})
    return system._replace(instances={node: system.instances[node] for node in (*group, *helpers)})


def _list_secrets(part: DetectedSystem, down_to: LoginRank = LoginRank.LAST_RESORT) -> set[str]:
    logins = [login for instance in part.instances.values() for login in instance.logins if login.rank <= down_to]
    return {value for login in logins for name, value in login.options.items() if value and login.is_secret(name)}


def _stands_alone(part: DetectedSystem, report: Outcome, parts: Collection[DetectedSystem]) -> bool:
    """Return whether a group needs nothing of the others. One without a password of its own may be a replica that has their accounts."""
    if report.answered:
        return not _is_incomplete(report)
    of_others = {secret for other in parts if other is not part for secret in _list_secrets(other)}
    own = _list_secrets(part, LoginRank.PREFERRED)
    return bool(own) and own.isdisjoint(of_others)


def _is_incomplete(report: Outcome) -> bool:
    is_unhealthy = report.answered and bool(report.wrong) and not report.unsafe
    return is_unhealthy or report.silent or bool(report.absent_members)


def note_outside_manager(survey: Survey, system: DetectedSystem, containers: Mapping[str, Container]) -> Survey:
    """Return the survey with a warning, and with its data protected, if a program in another container may promote a replica."""
    if survey.manager or "replica" not in survey.roles.values():
        return survey
    servers = [containers[node] for node in system.instances]
    for container in containers.values():
        manager = _find_manager(container, system.target)
        if not manager or not any(server.name in container.calls or names_host(container, server) for server in servers):
            continue
        finding = f"{manager.title} in {container.name} may promote a replica"
        warning = f"{finding}, but its settings are not read; if it does, add --schedule abandoned-primary -o T=SECONDS to test that"
        loss = f"{finding}, and writes that were not replicated are then lost"
        harms: dict[str, str] = dict.fromkeys(FAILOVER_CAUSES, loss) if survey.holds else {}
        fails_over = survey.fails_over or manager.fails_over
        return survey._replace(warnings=(*survey.warnings, warning), fails_over=fails_over, endangered_by={**harms, **survey.endangered_by})
    return survey


def _find_manager(container: Container, target: str) -> OutsideManager | None:
    names = [os.path.basename(word) for argv in container.processes for word in argv[:2]]  # a script follows its interpreter
    managers = [manager for program in list_server_programs() for manager in program.outside_managers if target in manager.targets]
    return next((manager for manager in managers if any(name.startswith(manager.program) for name in names)), None)
