"""Gathers all that a decision rests on. Apart from starting copies, this changes nothing."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from copy import deepcopy
from functools import partial

import msgspec

from splitbrain.harness.clusters.survey.entry_points import parse_via
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.events.subject import UntestedService
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.records.fronts import Front, Fronts
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.options import ALL_FOLLOWING
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.run.preparation.absent_members import list_absent_members
from splitbrain.harness.run.preparation.copies import provide_copy
from splitbrain.harness.run.preparation.database import Database, survey_database
from splitbrain.harness.run.preparation.early_mistakes import refuse_early_mistakes
from splitbrain.harness.run.preparation.fronts import identify_system, try_fronts
from splitbrain.harness.run.preparation.measured_failover import load_failover_time
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.startup import await_startup
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport, inspect_hosts, inspect_project
from splitbrain.harness.store.plan import Plan, check_attach
from splitbrain.harness.store.resolve import request_database

PROJECT_HINT = "--compose FILE or PROJECT, --context NAME --namespace NAME, --label key=value or --containers a,b,c"
_WITH_ALL_FEATURES = ScheduleCluster(
    elections=True, has_controllers=True, hooks=frozenset({"membership", "maintenance"}), transfers_snapshots=True
)
SAMPLE_SYSTEMS = ((1.0, _WITH_ALL_FEATURES), (30.0, _WITH_ALL_FEATURES), (1.0, _WITH_ALL_FEATURES._replace(members=1)))


class Facts(msgspec.Struct, frozen=True):
    """What is known about the system of a request.

    located    the request's plan, with what starting its copy has found, or the identity of its namespace
    project    the survey of its containers; empty if it has none, or if they could not be inspected
    database   the system behind the target, if that is an application
    measured   target -> the failover time that `prepare --measure` has saved
    is_final   the run's own process has made the survey, so there will be no other
    absent_members  those that its systems lack, and that the user has not left out
    fronts     on the copy of an assessment: what a trial has shown about the proxies of each system
    """

    located: Plan
    project: ProjectReport = msgspec.field(default_factory=lambda: ProjectReport([], {}))
    database: Database | None = None
    measured: Mapping[str, float] = {}
    is_final: bool = False
    absent_members: list[UntestedService] = []
    fronts: Fronts = {}

    def get_front(self, system: SystemReport | None) -> Front:
        """Return the front of a system, which is empty if none was tried."""
        return self.fronts.get(identify_system(system), Front()) if system is not None else Front()


@contextlib.contextmanager
def open_system(request: Request, inspect: Callable[[Plan], ProjectReport] | None = None) -> Iterator[Facts]:
    """Yield the facts about the request's system. A copy lasts as long as the block.

    `look` brings its own `inspect`. It needs no permission for faults, and no later step would report a failure to inspect.
    """
    plan = deepcopy(request.plan)
    _check_request(plan)
    if plan.compose_files and inspect is None and not plan.reuse_images:
        refuse_early_mistakes(plan, request.follows_project(plan))
    if request.is_series:  # each of the many runs would keep its copy or its data
        plan = msgspec.structs.replace(plan, keep=False, keep_data=False)
    with provide_copy(plan) as plan:
        plan = _expect_absences(request, plan)
        if inspect is not None:
            project = await_startup(plan, partial(inspect, _plan_survey(request, plan)), needs_system=False)
        elif request.has_containers:
            plan = _identify_namespace(plan)
            project = _survey_project(_plan_survey(request, plan), request.is_series)
        else:
            project = ProjectReport([], {})
        database = _find_database(request, plan, project)
        absent = list_absent_members(plan, project, project.systems if database is None else [*project.systems, database.system])
        facts = Facts(deepcopy(plan), project, database, _load_measured_times(plan, project), absent_members=absent)
        if inspect is None and database is None:
            facts = msgspec.structs.replace(facts, fronts=_find_fronts(request, facts))
        yield facts


def _expect_absences(request: Request, plan: Plan) -> Plan:
    if plan.copy is None:
        return plan
    stalled = dict.fromkeys(request.known_absent, "was absent from an earlier copy") | plan.copy.stalled
    return msgspec.structs.replace(plan, copy=msgspec.structs.replace(plan.copy, stalled=stalled))


def _find_fronts(request: Request, facts: Facts) -> Fronts:
    if request.known_fronts is not None:
        return request.known_fronts
    plan = facts.located
    is_docker_copy = plan.copy is not None and not plan.copy.host
    return try_fronts(_plan_survey(request, plan), facts.project) if is_docker_copy and request.may_play_rows else {}


def _plan_survey(request: Request, plan: Plan) -> Plan:
    """Return the plan with which each target surveys the project for the load that it will get. The targets are not known yet."""
    if not request.follows_project(plan):
        return plan
    return msgspec.structs.replace(plan, target_options={**plan.target_options, ALL_FOLLOWING: ""})


def inspect_selection(plan: Plan) -> ProjectReport:
    """Survey the plan's containers, pods or ssh hosts once."""
    if plan.ssh:
        return inspect_hosts(plan.ssh, plan.target_options, plan.target)
    if plan.offline and not plan.namespace:  # inspecting a remote Engine would build it
        from splitbrain.harness.clusters.docker.engine.images import require_helper_image

        require_helper_image()
    return inspect_project(plan.attach, plan.target_options, plan.target)


def _check_request(plan: Plan) -> None:
    """Raise UsageError for a mistake now, and not only after a copy has been started, or the user has been asked."""
    check_attach(plan)
    if plan.attach and plan.ssh:
        raise UsageError("containers and --ssh-hosts cannot be combined", way_out="give one of them")
    if plan.via:
        parse_via(plan.via)
    if plan.target:
        load_target_class(plan.target)
    if plan.schedule and plan.attach and not plan.urls:
        _check_schedule(plan)
    if not plan.compose_files:
        return
    if plan.workload:
        find("workloads", plan.workload)
    for name in set(plan.nemesis) - {defaults.ASSESS, *defaults.NEMESIS_NAMES, *plan.selected_failures}:
        find("faults", name)


def _check_schedule(plan: Plan) -> None:
    """Raise UsageError for a mistake that does not depend on the system, whose failover time and features are not known yet."""
    errors = []
    for failover_s, cluster in SAMPLE_SYSTEMS:
        request = ScheduleRequest(failover_s, plan.time_limit, seed=plan.seed, schedule=plan.schedule, own=plan.own_faults)
        try:
            find("schedules", "driver")(request, cluster)
        except UsageError as error:
            errors.append(error)
        else:
            return
    if len({error.seen for error in errors}) == 1:
        raise errors[0]


def _identify_namespace(plan: Plan) -> Plan:
    if plan.namespace:
        from splitbrain.harness.clusters.kubernetes.guards import check_access

        namespace = check_access(plan.attach)
        return msgspec.structs.replace(plan, api_server=namespace.server, namespace_uid=namespace.uid)
    return plan


def _survey_project(plan: Plan, is_series: bool) -> ProjectReport:
    inspect = partial(inspect_selection, plan)
    if not plan.target:
        return await_startup(plan, inspect)
    has_survey = load_target_class(plan.target).survey is not Target.survey
    if is_series:  # it composes its schedules in advance, so it cannot leave the survey to a run's process
        return await_startup(plan, inspect, needs_system=has_survey)
    try:
        return await_startup(plan, inspect, needs_health=False, needs_system=has_survey)
    except SplitbrainError:  # the run hits the same error, after it has reported any mistake in its options
        return ProjectReport([], {})


def _find_database(request: Request, plan: Plan, project: ProjectReport) -> Database | None:
    if not request.has_containers or any(system.unsafe for system in project.systems):
        return None
    searching = deepcopy(plan)
    if not request.is_stored:  # the plans of earlier releases keep their faults on the application
        request_database(searching)
    return survey_database(searching)


def _load_measured_times(plan: Plan, project: ProjectReport) -> dict[str, float]:
    if plan.urls:
        return {}
    targets = [plan.target] if plan.target else [system.target for system in project.systems]
    times = {name: load_failover_time(load_target_class(name).name, plan.cluster, plan.target_options) for name in targets}
    return {name: seconds for name, seconds in times.items() if seconds is not None}
