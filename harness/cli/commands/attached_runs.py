"""What a command does before it writes to containers or pods: it waits for a system that is starting, and applies its preflight check."""

from __future__ import annotations

import contextlib
import os.path
import time
from collections.abc import Callable, Sequence

from splitbrain.harness.cli.diagnostics.look import ProjectReport, SystemReport
from splitbrain.harness.clusters.admission import (
    CONSENT_HINT,
    NOTHING_WRITTEN,
    STARTING,
    STARTUP_LIMIT_S,
    STARTUP_POLL_S,
    StartupWait,
    check_connections,
    describe_reach,
    fit_clients,
    format_unchecked_risk,
    is_agreed,
    print_notices,
)
from splitbrain.harness.core.behind import PROBE_CONNECTIONS
from splitbrain.harness.core.errors import SetupError, StartingError, UsageError
from splitbrain.harness.core.protocols.containers import RECENT_START_S, Container, Survey
from splitbrain.harness.core.protocols.isolation import TABLE_CONNECTIONS
from splitbrain.harness.core.registry import list_registered
from splitbrain.harness.core.target_loading import load_target_class
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.store.plan import Admission, Plan
from splitbrain.harness.store.resolve import has_database

# Until a container has run for this long, its replicas may still be connecting, or its entry point may not have started the server.
UNHEALTHY_AGE_S, UNDETECTED_AGE_S = 30.0, 15.0
# These run before their server does. A run that began then would leave that server out, or would find only Patroni's etcd.
SERVER_STARTERS = frozenset({"patroni", "pg_autoctl", "repmgr", "stolon-keeper", "initdb", "pg_basebackup"})


def await_startup(plan: Plan, inspect: Callable[[], ProjectReport], needs_health: bool = True, needs_system: bool = True) -> ProjectReport:
    """Inspect the project until nothing in it seems to be starting, or the time is up. Return the last report.

    Without `needs_health`, an unhealthy system is not waited for, and without `needs_system`, neither is one that has not been detected.
    A report that forbids a run stands until the systems answer again, because --yes would accept a check that has merely failed.
    """
    wait, began = StartupWait(read_ready_timeout(plan)), time.time()
    forbidding: ProjectReport | None = None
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
            if not any(wait.should_retry(*each) for each in _list_startups(project, began, needs_health, needs_system)):
                return forbidding or project
        time.sleep(STARTUP_POLL_S)


def read_ready_timeout(plan: Plan) -> float | None:
    """Return the user's `-o ready_timeout` in seconds, or None if none is given."""
    with contextlib.suppress(KeyError, TypeError, ValueError):  # the target reports a bad value
        return max(0.0, float(plan.target_options["ready_timeout"]))
    return None


def _list_startups(project: ProjectReport, began: float, needs_health: bool, needs_system: bool) -> list[tuple[str, float]]:
    """Return each sign that the project is starting, with how long it may last after the time `began`."""
    signs = []
    for container in filter(_is_starting_server, project.unknown):
        signs.append((f"the server in {container.name} is not running yet", container.started + scale_limit(STARTUP_LIMIT_S) - began))
    for system in project.systems:
        if STARTING.search(system.wrong) or (system.silent and began - system.started < RECENT_START_S):
            signs.append((system.wrong, scale_limit(STARTUP_LIMIT_S)))
        elif system.may_be_starting:
            signs.append((system.wrong, system.started + scale_limit(STARTUP_LIMIT_S) - began))
        elif needs_health and system.wrong and system.answered and not system.unsafe:
            signs.append((system.wrong, system.started + scale_limit(UNHEALTHY_AGE_S) - began))
    if needs_system and not project.systems:
        signs += [(f"no server was detected in {each.name}", each.started + UNDETECTED_AGE_S - began) for each in project.unknown]
    return signs


def _is_starting_server(container: Container) -> bool:
    # A script's name follows that of its interpreter.
    has_starter = any(os.path.basename(word) in SERVER_STARTERS for argv in container.processes for word in argv[:2])
    # If a target was named, the running servers of all other systems are among the unknown containers.
    return has_starter and not any(load_target_class(name).recognise(container) for name in list_registered("targets"))


def admit_attached_run(plan: Plan, system: SystemReport | None, confirmed: bool, may_reduce_clients: bool) -> None:
    """Raise SplitbrainError unless the plan may write to the system. If that has not answered, the run's process decides."""
    hazards = plan.admission.hazards
    plan.admission = Admission(confirmed=confirmed, hazards=hazards)
    if system is None or not system.answered:
        return
    survey, clients = system.to_survey(), plan.threads(system.serving)
    _refuse_unsafe(system)
    if has_database(plan):  # only the probe connects to it
        check_connections(survey, PROBE_CONNECTIONS, "the probe of the database")
    elif (fitted := fit_clients(survey, clients, may_reduce_clients)) != clients:
        plan.concurrency = str(fitted)
    _confirm(survey, system.writes, confirmed)
    # An unhealthy system may have shown only a part of itself, so the run's process inspects it again once it is ready.
    warned = (survey.risk, *survey.warnings) if survey.risk and not confirmed else ()
    plan.admission = Admission(
        inspected=not system.wrong,
        confirmed=confirmed,
        warned=warned,
        hazards=hazards,
        unsuitable=system.not_default,
        fails_over=system.fails_over,
    )


def admit_attached_table(system: SystemReport, confirmed: bool) -> None:
    """Raise SplitbrainError unless the isolation table may be measured on the system."""
    survey = system.to_survey()
    if not system.answered:
        if system.refused or system.silent:
            raise SetupError(system.wrong, "nothing was touched", system.way_out)
        survey = survey._replace(risk=format_unchecked_risk(system.wrong))
        if not confirmed:
            raise SetupError(survey.risk, "nothing was touched", f"{system.way_out}; or add --yes")
    _refuse_unsafe(system)
    check_connections(survey, TABLE_CONNECTIONS, "the isolation table")
    print_notices(f"warning: {text}" for text in survey.warnings)
    _confirm(survey._replace(warnings=()), system.writes, confirmed)


def _refuse_unsafe(system: SystemReport) -> None:
    if system.unsafe:
        raise SetupError(f"{system.system}: {system.wrong}", "nothing was touched", system.way_out)


def _confirm(survey: Survey, writes: Sequence[str], confirmed: bool) -> None:
    """Print what the writes reach. If there is a risk, also print what they are, and raise UsageError unless the user agrees."""
    if confirmed or not survey.risk:
        print_notices(describe_reach(survey))
        return
    lines = [*writes, *describe_reach(survey), *(f"warning: {text}" for text in survey.warnings)]
    print_notices(["this run writes:", *(f"  {line}" for line in lines)])
    if not is_agreed("Accept this risk?"):
        raise UsageError(f"{survey.risk}, and this was not confirmed", NOTHING_WRITTEN, CONSENT_HINT)
