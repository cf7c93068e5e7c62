"""Records which of a project's systems a run tests, for the verdict's headline."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping

from splitbrain.harness.core.events.projects import HostsAssumed
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.events.subject import Gaps, Subject
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.util.formatting import format_count, format_name_list
from splitbrain.harness.core.util.launchers import SHELLS
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.preparation.survey import SystemReport
from splitbrain.harness.run.preparation.untested import list_gaps_of_run
from splitbrain.harness.store.events import EventLog


def record_subject(decision: Decision, application: str, events: EventLog) -> None:
    """Emit the event `subject`, and what the run leaves out. `application` is the one that gets the load, or ""."""
    system = decision.system
    if gaps := list_gaps_of_run(decision.request, decision.facts, system):
        events.emit(Gaps(gaps))
    if system is None:
        return
    if (hosts := decision.make_plan().admission.hosts).assumption:
        events.emit(HostsAssumed(hosts))
    name = name_system(system)
    with_data = sorted({row.service for row in system.nodes if not row.stores_nothing and (row.serves or row.data_folders)})
    says = f"{application} on {name}" if application else name
    named_by_host = sorted({row.service for row in system.nodes if row.names_data_by_host})
    subject = Subject(
        says=says,
        with_data=with_data,
        data_folders=_list_data_folders(system),
        data_files={row.service: list(row.data_paths) for row in system.nodes if row.data_paths},
        named_by_host=named_by_host,
        host_named_folders={row.service: row.host_named_folder for row in system.nodes if row.host_named_folder},
        shared_data=system.shared_data,
        cache=system.cache,
        first_shells=_find_first_shells(system, decision.facts.project.containers),
    )
    events.emit(subject)
    if system.absent_members and not decision.facts.absent_members:  # a gap says more
        events.emit(Warned(describe_absent_members(system)))


def _list_data_folders(system: SystemReport) -> dict[str, list[str]]:
    """Return service -> the folders in which its nodes keep their data."""
    folders: dict[str, set[str]] = {}
    for row in system.nodes:
        folders.setdefault(row.service, set()).update(row.data_folders)
    return {service: sorted(own) for service, own in folders.items()}


def _find_first_shells(system: SystemReport, containers: Mapping[str, Container]) -> dict[str, str]:
    """Return node -> the shell that is its first process, for the nodes that have one."""
    commands = {row.node: containers[row.node].first_process for row in system.nodes if row.node in containers}
    programs = {node: posixpath.basename(command[0]) for node, command in commands.items() if command}
    return {node: program for node, program in programs.items() if program in SHELLS}


def name_system(system: SystemReport) -> str:
    """Return a name such as "cache (Redis, 1 node)" or "PostgreSQL with Patroni (3 nodes)"."""
    product = f"{system.system} with {system.manager}" if system.manager else system.system
    nodes = format_count(system.serving, "node")
    services = {row.service for row in system.nodes} - {"", "node", system.system.lower()}
    is_one_service = len(services) == 1 and all(row.service in services for row in system.nodes)
    return f"{services.pop()} ({product}, {nodes})" if is_one_service else f"{product} ({nodes})"


def describe_absent_members(system: SystemReport) -> str:
    """Return the warning about hosts that should be nodes of the system, but are not."""
    return f"not tested, although listed as a member or set up like one: {format_name_list(system.absent_members)}"
