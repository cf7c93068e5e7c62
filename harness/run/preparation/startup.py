"""Waits for a project that is still starting, so that it is not surveyed with a part of its nodes."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Sequence

from splitbrain.harness.clusters.survey.admission import STARTING, STARTUP_LIMIT_S, STARTUP_POLL_S, StartupWait
from splitbrain.harness.clusters.survey.connections import has_name, names_host
from splitbrain.harness.core.decisions.retries import compute_retry_wait_s
from splitbrain.harness.core.decisions.target_loading import list_usable_targets
from splitbrain.harness.core.errors import StartingError
from splitbrain.harness.core.protocols.containers import RECENT_START_S, Container
from splitbrain.harness.core.protocols.server_programs import list_server_programs
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.launchers import is_idle, name_program
from splitbrain.harness.run.preparation import late_members
from splitbrain.harness.run.preparation.survey import BROKEN_PREFIX, ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan

# Until a container has run for this long, its replicas may still be connecting, or its entry point may not have started the server.
UNHEALTHY_AGE_S, UNDETECTED_AGE_S = 30.0, 15.0
FORMING_AGE_S = 120.0  # for a container that shows that it will become a member
# How targets say that their servers are not one cluster.
NOT_JOINED = re.compile(r"independent primaries|different clusters|same ensemble|one replica set|of its Redis Cluster|no active shard")
Sign = tuple[str, float]  # why the project seems to be starting, and for how many seconds after the first inspection that may last


def await_startup(plan: Plan, inspect: Callable[[], ProjectReport], needs_health: bool = True, needs_system: bool = True) -> ProjectReport:
    """Inspect the project until nothing in it seems to be starting, or the time is up. Return the last report.

    Without `needs_health`, an unhealthy system is not waited for, and without `needs_system`, neither is one that has not been detected.
    A report that forbids a run stands until the systems answer again, because --yes would accept a check that has merely failed.
    A container that should have become a member, but has not, is added to its system's `absent_members`.
    """
    wait, began = StartupWait(read_ready_timeout(plan)), clock.time()
    forbidding: ProjectReport | None = None
    retrying_since: dict[str, float] = {}
    while True:
        try:
            project = inspect()
        except StartingError as error:
            if not wait.should_retry(error.seen, scale_limit(STARTUP_LIMIT_S)):
                raise
        else:
            if any(system.unsafe for system in project.systems):
                forbidding = project
            elif project.systems and all(system.answered for system in project.systems):
                forbidding = None
            _note_stalled_members(plan, project)
            signs = _list_retries(project, retrying_since, began) if needs_health else []
            signs += _list_late_members(plan, project, began) + _list_startups(project, began, needs_health, needs_system)
            signs = [(project.name_by_service(reason.removeprefix(BROKEN_PREFIX), plan), limit_s) for reason, limit_s in signs]
            if not any(wait.should_retry(*each) for each in signs):
                return _note_absent_members(forbidding or project)
        clock.sleep(STARTUP_POLL_S)


def read_ready_timeout(plan: Plan) -> float | None:
    """Return the user's `-o ready_timeout` in seconds, or None if none is given."""
    with contextlib.suppress(KeyError, TypeError, ValueError):  # the target reports a bad value
        return max(0.0, float(plan.target_options["ready_timeout"]))
    return None


def _list_startups(project: ProjectReport, began: float, needs_health: bool, needs_system: bool) -> list[Sign]:
    """Return each sign that the project is starting, with how long it may last after the time `began`."""
    signs = []
    for system in project.systems:
        if STARTING.search(system.wrong) or (system.silent and began - system.started < RECENT_START_S):
            signs.append((system.wrong, scale_limit(STARTUP_LIMIT_S)))
        elif system.may_be_starting or NOT_JOINED.search(system.wrong):
            signs.append((system.wrong, system.started + scale_limit(STARTUP_LIMIT_S) - began))
        elif needs_health and system.wrong and system.answered and not system.unsafe:
            signs.append((system.wrong, system.started + scale_limit(UNHEALTHY_AGE_S) - began))
    if needs_system and not project.systems:
        signs += [(f"no server was detected in {each.name}", each.started + UNDETECTED_AGE_S - began) for each in project.unknown]
    return signs


def _list_retries(project: ProjectReport, retrying_since: dict[str, float], began: float) -> list[Sign]:
    """Return a sign for each system with replicas that will try again. Their time counts from when the primary first answered too."""
    signs = []
    for system in project.systems:
        if system.is_retrying:
            since = retrying_since.setdefault(system.nodes[0].name, clock.time())
            signs.append((system.wrong, since + compute_retry_wait_s(system.retry_s) - began))
    return signs


def _note_stalled_members(plan: Plan, project: ProjectReport) -> None:
    """Add the late members that only repeat an error to the `stalled` of a copy in Docker, so that no later wait includes them."""
    copy = plan.copy
    if copy is None or copy.host or read_ready_timeout(plan) is not None or any(system.wrong for system in project.systems):
        return
    earliest = clock.time() - scale_limit(FORMING_AGE_S)
    awaited = [each for each in project.unknown if each.service not in copy.stalled and each.started > earliest]
    if late := [each.name for each in awaited if any(_lacks_server(each, system, project) for system in project.systems)]:
        from splitbrain.harness.clusters.docker.copies.start.stalls import await_stalls
        from splitbrain.harness.clusters.docker.engine.engine import Engine

        with contextlib.closing(Engine()) as engine:
            copy.stalled.update(await_stalls(engine, late))


def _list_late_members(plan: Plan, project: ProjectReport, began: float) -> list[Sign]:
    """Return each sign that a system will get more members. Weak evidence gets a short time, which `ready_timeout` does not extend."""
    stalled = plan.copy.stalled if plan.copy is not None else {}
    candidates = [each for each in project.unknown if each.service not in stalled and late_members.may_get_server(each)]
    targets = [plan.target] if plan.target else list_usable_targets()
    strong, weak = [], []  # each a reason, and the start of the container that it is about
    for container in candidates:
        is_expected = any(_is_expected(container, system, project) for system in project.systems)
        if is_expected or late_members.runs_starter(container) or late_members.will_start_server(container, targets):
            strong.append((f"the server in {container.name} is not running yet", container.started))
        elif any(late_members.runs_unread_script(container, _list_models(system, project)) for system in project.systems):
            weak.append((f"{container.name} has a server's image, and is running a script", container.started))
    is_partial = bool(plan.attach.services or plan.attach.containers or plan.attach.label)  # the user may have left members out
    for system in project.systems:
        if system.absent_members and not is_partial:
            weak.append((f"{system.system} lists members that are not running: {', '.join(system.absent_members)}", system.started))
        weak += [(f"{name} is not up ({why})", system.started) for name, why in project.beside.items() if _is_not_up_yet(why)]
        others = [
            node
            for other in project.systems
            if other is not system and other.target == system.target
            for node in _list_nodes(other, project)
        ]
        for node in _list_nodes(system, project) if others else ():
            reason = f"{node.name} and {others[0].name} are not one cluster"
            if _runs_joining_tool(node):
                strong.append((reason, node.started))
            elif _may_join(node, others, candidates):
                weak.append((reason, node.started))
    signs = [(reason, started + scale_limit(FORMING_AGE_S) - began) for reason, started in strong]
    short_s = scale_limit(UNHEALTHY_AGE_S)
    return signs + [(reason, started + short_s - began) for reason, started in weak if clock.time() < started + short_s]


def _is_not_up_yet(why_left_out: str) -> bool:
    from splitbrain.harness.clusters.docker.engine.states import STATE_DESCRIPTIONS

    return "restart loop" in why_left_out or STATE_DESCRIPTIONS["created"] in why_left_out


def _list_nodes(system: SystemReport, project: ProjectReport) -> list[Container]:
    return [project.containers[row.node] for row in system.nodes if row.node in project.containers]


def _list_models(system: SystemReport, project: ProjectReport) -> list[Container]:
    """Return the nodes that a further member would resemble. An application's worker resembles it too, but is no member."""
    return [] if late_members.selects_by_name(system.target) else _list_nodes(system, project)


def _is_expected(container: Container, system: SystemReport, project: ProjectReport) -> bool:
    """Return whether the system lists this container as a member, or has a node that is set up like it."""
    is_listed = any(has_name(container, host) for host in system.absent_members)
    return is_listed or any(late_members.is_like(container, node) for node in _list_models(system, project))


def _runs_joining_tool(container: Container) -> bool:
    """Return whether a script is at work there: it sleeps, or runs a program with which clusters are formed."""
    lines = [" ".join(argv) for argv in container.processes]
    active = [line for line in lines if not is_idle([line])]
    programs = list_server_programs()
    return any(name_program([line]) == "sleep" or any(program.is_joining(line) for program in programs) for line in active)


def _may_join(node: Container, others: Sequence[Container], jobs: Sequence[Container]) -> bool:
    """Return whether anything could still join this node to the others: its settings, its entry script, or a set-up job."""
    if any(names_host(node, other) for other in others) or late_members.runs_unread_script(node, others):
        return True
    return any(job.image == node.image and _runs_joining_tool(job) for job in jobs)


def _note_absent_members(project: ProjectReport) -> ProjectReport:
    """Add the containers that should have a server to their system's absent members, by name. Return the project."""
    for container in project.unknown:
        for system in project.systems:
            if _lacks_server(container, system, project):
                others = [host for host in system.absent_members if not has_name(container, host)]
                system.absent_members = [*others, container.name]
    return project


def _lacks_server(container: Container, system: SystemReport, project: ProjectReport) -> bool:
    """Return whether a container without a server should have one of this system."""
    if not late_members.may_get_server(container):
        return False
    has_same_image = any(container.image == node.image for node in _list_nodes(system, project))
    is_stuck = has_same_image and late_members.runs_starter(container)
    return is_stuck or _is_expected(container, system, project) or late_members.will_start_server(container, [system.target])
