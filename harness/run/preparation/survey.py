"""The survey of a project: its data services, the roles of their containers, and suitable faults and workloads.

It calls only two hooks of the targets, and neither changes anything: `recognise`
identifies a system from its container, and `survey` queries the running system for its roles, settings and data.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from splitbrain.harness.clusters.attached.data_folders import add_data_risk, find_host_named_folder
from splitbrain.harness.clusters.attached.lasting_data import describe_lasting_data
from splitbrain.harness.clusters.attached.shared_data import Server, find_shared_data
from splitbrain.harness.clusters.kubernetes.faults.unsupported import UNSUPPORTED_EFFECTS
from splitbrain.harness.clusters.survey.admission import (
    CHANGE_FILES_HINT,
    describe_free_connections,
    describe_reach,
    fit_survey_to_copy,
    note_missing_survey,
)
from splitbrain.harness.clusters.survey.detection import (
    DetectedSystem,
    adopt_instance_options,
    describe_undetected,
    detect_systems,
    find_system,
    select_instance_nodes,
)
from splitbrain.harness.clusters.survey.entry_points import EntryPointRow, list_entry_points
from splitbrain.harness.clusters.survey.logins import remember_refusal, settle_logins
from splitbrain.harness.core.decisions.hazards import Hazards, assess_survey
from splitbrain.harness.core.decisions.node_roles import Topology, describe_topology, make_target_site
from splitbrain.harness.core.decisions.system_files import FileTarget, list_workloads
from splitbrain.harness.core.decisions.target_loading import load_target_class, read_target_options
from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import (
    AccessError,
    Definite,
    Indefinite,
    NoStorageError,
    SetupError,
    SplitbrainError,
    UsageError,
    summarize_error,
)
from splitbrain.harness.core.nemesis.fault_gate import judge_faults, load_faults
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.protocols.cluster import Attach, Cluster, Ssh
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Container, Instance, Survey
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.harness.core.protocols.target import Target, get_declared_options
from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.core.records.shared_data import SharedData
from splitbrain.harness.core.settings.options import ALL_FOLLOWING, leave_open
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.core.util.node_labels import name_containers_by_service
from splitbrain.harness.core.util.user_code import call_hook, to_user_error
from splitbrain.harness.run.preflight.fault_notices import EFFECTS_NEEDING_OWN_NODES
from splitbrain.harness.run.preparation.application import Api, ApplicationReport, OpenApi, inspect_application
from splitbrain.harness.run.preparation.coordinators import locate_coordinators
from splitbrain.harness.run.preparation.late_members import list_stopped_members
from splitbrain.harness.run.preparation.relations import inspect_separately, note_outside_manager
from splitbrain.harness.run.preparation.unknown_services import UnknownService, find_unknown_services
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import load_cluster_class, supports_workload

if TYPE_CHECKING:
    from splitbrain.harness.clusters.docker.attached.project import Project
    from splitbrain.harness.clusters.kubernetes.project import PodProject
    from splitbrain.harness.clusters.ssh.inspector import HostServices

    Environment = Project | PodProject | HostServices


BROKEN_PREFIX, REPAIR_HINT = "it is already unhealthy: ", "repair it first, or name a target to test it as it is"
FAILOVER_SCHEDULE, COPY_SCHEDULE = "abandoned-primary", "crash-and-failover"  # the second is the first after a power cut and a kill
COPY_FAULTS = ("kill", "power")  # what is also suggested on a copy
INSPECT_TIMEOUT_S = 20.0
LAST_INSPECT_TIMEOUT_S = 100.0  # in the run's own process
EXAMPLE_PREFIX = "RUN_ID-"
NO_ANSWER = re.compile(r"answer|refused|reset|closed")  # in the errors of targets about a node that is down


class NodeRow(msgspec.Struct):
    """A container that belongs to a system. `node` is its node name (n1, ...), and `name` is the container's name."""

    node: str
    name: str
    role: str
    version: str = ""
    service: str = ""
    data_folders: tuple[str, ...] = ()
    serves: bool = True
    stores_nothing: bool = False
    names_data_by_host: bool = False
    host_named_folder: str = ""
    data_paths: Mapping[str, str] = {}


class Preview(msgspec.Struct, frozen=True):
    """What a run with the default faults would do. With `is_single_round`, it plays each episode once, and may end before `limit_s`.

    `needs_consent` has the faults about which it would ask, since the system is a running one.
    """

    workload: str
    clients: int
    failover_s: float
    episodes: list[str]
    limit_s: float
    is_single_round: bool
    needs_consent: list[str] = []


class SystemReport(msgspec.Struct):
    """A system detected in the project, with its target, its containers, and the result of the target's `survey`.

    faults      the faults for a short test, unless there is a `schedule`; `suggested` also has those that the gate withholds
    hazards     what faults could destroy; `losing` and `avoided` follow from it
    holds       a description of the existing data
    losing      kind of fault -> the existing data that it could destroy; such faults are only injected if requested by name
    avoided     kind of fault -> why a container would not come back after it; these too must be requested by name
    wrong       why no run is possible; `way_out` is the hint for the user
    warnings    limits that a run may reach
    on_restart  what restarts would change for the project's owner
    answered    the system answered all queries
    silent      it did not answer, as when it is starting; `refused` if it refused the login, a permission or the TLS options
    unsafe      a run's writes would destroy existing data
    writes      the objects that a run creates and removes; `statements` are the requests by which it creates, changes and removes them
    leaves      those that it cannot remove from a running system, with the reason
    serving     the number of nodes that get clients
    started     when the last of its containers was started, as Unix time; 0 if that is unknown
    entry_points  the proxies and routers that may be in front of it
    not_default  fault -> why the default leaves it out, although it endangers no data
    unpromised  the faults that the system need not survive
    needs_survivor  it may need an operator once all its nodes have stopped
    topology    that of the nodes that run the target, so without a helper system
    cache       its settings that only a cache has
    stores_nothing  why it has no write to lose, as a clause; "" if it stores data
    controller  the container of `Survey.controller`
    without_replica  the containers of `Survey.without_replica`
    coordination  that of the `Survey`, with the names of containers
    shared_data  its servers that keep their data in the same place as another
    decision    filled in by `look`

    `reaches`, `hidden`, `risk`, `fails_over`, `may_be_starting`, `replicas`, `stored_hosts`, `free_connections`,
    `retry_s`, `is_retrying` and `connections_per_client` are those of the `Survey`.
    """

    target: str
    system: str
    nodes: list[NodeRow]
    workloads: list[str] = []
    workload: str = ""
    faults: list[str] = []
    schedule: str = ""
    failover_s: float | None = None
    holds: str = ""
    losing: dict[str, str] = {}
    wrong: str = ""
    way_out: str = ""
    command: str = ""
    avoided: dict[str, str] = {}
    warnings: list[str] = []
    on_restart: list[str] = []
    answered: bool = False
    unsafe: bool = False
    silent: bool = False
    refused: bool = False
    writes: list[str] = []
    leaves: list[str] = []
    statements: list[str] = []
    reaches: list[str] = []
    hidden: list[str] = []
    risk: str = ""
    free_connections: int | None = None
    connections_per_client: int = 1
    serving: int = 1
    started: float = 0.0
    entry_points: list[EntryPointRow] = []
    suggested: list[str] = []
    hazards: Hazards = msgspec.field(default_factory=Hazards)
    not_default: dict[str, str] = {}
    unpromised: list[str] = []
    needs_survivor: bool = False
    fails_over: bool = True
    may_be_starting: bool = False
    retry_s: float = 0.0
    is_retrying: bool = False
    manager: str = ""
    absent_members: list[str] = []
    topology: Topology | None = None
    decision: Preview | None = None
    cache: str = ""
    controller: str = ""
    coordination: Coordination = Coordination()
    stores_nothing: str = ""
    replicas: int = 0
    without_replica: tuple[str, ...] = ()
    stored_hosts: tuple[str, ...] = ()
    shared_data: list[SharedData] = []

    @property
    def title(self) -> str:
        """Its name, such as "PostgreSQL 15.8 with Patroni"."""
        versions = sorted({row.version for row in self.nodes if row.version})
        name = f"{self.system} {' and '.join(versions)}".strip()
        return f"{name} with {self.manager}" if self.manager else name

    @property
    def placed_name(self) -> str:
        """Its name and its containers, which tell it from another system of the same product."""
        return f"{self.system} in {', '.join(row.name for row in self.nodes)}"

    def list_data_nodes(self) -> list[NodeRow]:
        """Return its nodes without Sentinels, arbiters and helper systems."""
        return [row for row in self.nodes if row.serves and not row.stores_nothing] or self.nodes

    def set_writes(self, target: Target, survey: Survey) -> None:
        """Record what a run writes, and what else that reaches."""
        self.leaves = [what] if (what := describe_lasting_data(target, EXAMPLE_PREFIX)) else []
        self.writes = [] if self.leaves else list(target.list_writes(EXAMPLE_PREFIX))
        self.statements = list(target.list_statements(EXAMPLE_PREFIX))
        self.reaches, self.hidden, self.risk = list(survey.reaches), list(survey.hidden), survey.risk
        self.free_connections, self.connections_per_client = survey.free_connections, survey.connections_per_client

    def list_all_writes(self) -> list[str]:
        """Return what a run writes, for the question before it."""
        return [*self.writes, *(f"data that stays, for you to remove: {each}" for each in self.leaves)]

    def to_survey(self) -> Survey:
        """Return the parts of the survey that decide whether a run may write."""
        reach = Survey(reaches=tuple(self.reaches), hidden=tuple(self.hidden), risk=self.risk, warnings=tuple(self.warnings))
        return reach._replace(free_connections=self.free_connections, connections_per_client=self.connections_per_client)

    def describe_writes(self, lists_statements: bool = True) -> list[str]:
        """Return the lines of `look` about what a run writes."""
        lines = [f"a run writes and then removes {each}" for each in self.writes]
        lines += [f"a run leaves its data, for you to remove: {each}" for each in self.leaves]
        if self.statements and lists_statements:
            lines += ["it does so with:", *(f"  {each}" for each in self.statements)]
        elif self.statements:
            lines.append("--json lists the statements with which it does so")
        lines += describe_reach(self.to_survey())
        lines += ["because of that risk, a run asks first, or needs --yes"] if self.risk else []
        return lines + ([] if self.free_connections is None else [describe_free_connections(self.free_connections)])


class ProjectReport(msgspec.Struct):
    """Everything that `splitbrain look` found in a project.

    beside      container that belongs to none of the systems -> why it is left out
    possible    the kinds of faults that can be injected there; `not_tried` says why that is unknown
    unknown     the containers that run something else; never displayed, because they contain secrets
    on_restart  what a restart would do to those containers
    application the application that uses the systems, if there is one
    not_allowed why no run may use this namespace yet, and how to allow it
    containers  node -> its container, for all nodes; never displayed either
    unknown_services  the data services that no target knows; only looked for if no target is named
    down        each container that was selected, and should run but does not -> its service
    finished    the selected services that have ended as a job does
    """

    systems: list[SystemReport]
    beside: dict[str, str]
    possible: list[str] = []
    not_tried: str = ""
    unknown: list[Container] = []
    on_restart: list[str] = []
    application: ApplicationReport | None = None
    not_allowed: str = ""
    containers: dict[str, Container] = {}
    unknown_services: list[UnknownService] = []
    down: dict[str, str] = {}
    finished: list[str] = []

    def name_by_service(self, text: str, plan: Plan) -> str:
        """Return the text with the names of the user's file, if the plan is on a copy. Its containers' names mean nothing to them."""
        if plan.copy is None:
            return text
        return name_containers_by_service(text, {each.name: each.service for each in (*self.containers.values(), *self.unknown)})


def describe_independent(systems: Sequence[SystemReport]) -> str:
    """Return the problem if one target has several of these systems, since it would treat all their servers as one; else ""."""
    names = [each.placed_name for each in systems if sum(other.target == each.target for other in systems) > 1]
    return f"{' and '.join(names)} are independent systems" if names else ""


def open_project(attach: Attach) -> AbstractAsyncContextManager[Project]:
    """Open a project of containers. Docker's SDK is loaded only now."""
    copy = attach.copy
    if copy is not None and copy.host and (host := load_cluster_class(copy.host).copy_host) is not None:
        return host.open_project(copy)
    from splitbrain.harness.clusters.docker.attached import project

    return project.open_project(attach)


def inspect_project(attach: Attach, options: Mapping[str, Any], target: str = "") -> ProjectReport:
    """Inspect a project's containers. Raise UsageError or SetupError if that is not possible.

    options: the target's options from `-o`, for values that the containers do not reveal.
    target: detect only this target, which may be a user's file.
    """
    return clock.run(_inspect_attached(attach, options, target, send_requests=False))[0]


def probe_project(attach: Attach, options: Mapping[str, Any], openapi: OpenApi = "") -> tuple[ProjectReport, Api | None]:
    """Inspect a project as `inspect_project` does, and also send GET requests to find its HTTP services and its API."""
    return clock.run(_inspect_attached(attach, options, "", send_requests=True, openapi=openapi))


def inspect_hosts(ssh: Ssh, options: Mapping[str, Any], target: str = "") -> ProjectReport:
    """Inspect the programs that listen on these ssh hosts. Runs cannot attach to them, but `splitbrain fault` can partition them."""
    from splitbrain.harness.clusters.ssh.inspector import open_hosts

    with open_hosts(ssh) as environment:
        return clock.run(_inspect_systems(environment, options, target))


class _ReadySystem(NamedTuple):
    """The environment of a run that has attached. Its own target makes the survey, since that may show what the system supports."""

    nodes: Sequence[Node]
    seen: Mapping[str, Container]
    target: Target
    attached: Site

    async def site(self, *_: object) -> Site:
        return self.attached


async def inspect_ready_system(name: str, target: Target, cluster: Cluster, copy: Copy | None) -> SystemReport:
    """Inspect a system through the connections of a run. `name` is that of its target in the plan."""
    site, known = make_target_site(cluster), await cluster.read_containers()
    seen = {node.name: known.get(node.name) or Container(name=node.label) for node in cluster.nodes}
    instances = {node.name: node.instance or Instance(target.name) for node in site.nodes}
    detected = find_system(name, known) or DetectedSystem(name, {})
    helping = {node: detected.instances[node] for helper in detected.helpers for node in helper.instances}
    system = DetectedSystem(name, helping | instances, detected.helpers)
    report = await _inspect_system(_ReadySystem(cluster.nodes, seen, target, site), system, {}, copy is not None)
    _note_shared_data([report], seen)
    _judge(report, seen, copy)
    return report


async def _inspect_attached(
    attach: Attach, options: Mapping[str, Any], target: str, send_requests: bool, openapi: OpenApi = ""
) -> tuple[ProjectReport, Api | None]:
    from splitbrain.harness.clusters.kubernetes.project import PodProject, open_pods
    from splitbrain.harness.clusters.kubernetes.selection import check_label

    opening = open_pods(attach, target=load_target_class(target) if target else None) if attach.namespace else open_project(attach)
    async with opening as environment:
        report, api = await _inspect_systems(environment, options, target, attach.copy), None
        if not target:
            report.application, api = await inspect_application(environment, send_requests, openapi)
        if isinstance(environment, PodProject):
            for system in report.systems:  # files in pods are never damaged, so those faults are not offered
                system.losing = {kind: why for kind, why in system.losing.items() if find("faults", kind).effect not in UNSUPPORTED_EFFECTS}
            try:
                check_label(environment.namespace)
            except SetupError as error:
                report.not_allowed = f"no run is possible yet, because {error.seen}; {error.way_out}"
        return report, api


async def _inspect_systems(
    environment: Environment, options: Mapping[str, Any], target: str = "", copy: Copy | None = None
) -> ProjectReport:
    """Detect the systems among the containers or hosts, and inspect each one."""
    from splitbrain.harness.clusters.docker.attached.project import Project

    # Client libraries may leave failed tasks behind after a refused connection. Their errors have already been reported.
    asyncio.get_running_loop().set_exception_handler(lambda loop, context: None)
    systems = list(filter(None, [find_system(target, environment.seen)])) if target else detect_systems(environment.seen)
    inspect = partial(_inspect_system, environment, options=options, is_copy=copy is not None)
    inspected = [pair for system in systems for pair in await inspect_separately(system, environment.seen, inspect)]
    reports = [report for _, report in inspected]
    _note_shared_data(reports, environment.seen)
    for system, each in inspected:
        _judge(each, environment.seen, copy)
        each.absent_members += list_stopped_members([environment.seen[node] for node in system.instances], environment.left_out)
        each.started = max(environment.seen[node].started for node in system.instances)
        if isinstance(environment, Project):  # --via needs Docker
            each.entry_points = list_entry_points(system, environment.seen, load_target_class(system.target).ports.get("client", 0))
    recognised = {node for system in systems for node in system.instances}
    unknown = [each for node, each in environment.seen.items() if node not in recognised]
    other_containers = {each.name: describe_undetected(each) for each in unknown} | {each.name: each.why for each in environment.left_out}
    return ProjectReport(
        reports,
        other_containers,
        unknown=unknown,
        containers=dict(environment.seen),
        unknown_services=[] if target else find_unknown_services(environment.seen, systems),
        down={each.name: each.also[0] or each.name for each in environment.left_out if each.state == "down"},
        finished=[each.also[0] or each.name for each in environment.left_out if each.state == "finished"],
        on_restart=[text for each in unknown for text in (each.no_restart, *each.on_restart) if text],
    )


async def _inspect_system(
    environment: Environment | _ReadySystem, system: DetectedSystem, options: Mapping[str, Any], is_copy: bool = False
) -> SystemReport:
    """Describe one system from its containers and from its own answers. Failures are recorded in the report, not raised."""
    cls = load_target_class(system.target)
    nodes = [node for node in environment.nodes if node.name in system.instances]
    rows = [NodeRow(node.name, node.label, system.instances[node.name].role, system.instances[node.name].version) for node in nodes]
    for row in rows:
        row.service = environment.seen[row.node].service
        row.serves = system.instances[row.node].serves
    report = SystemReport(system.target, system.title, rows, serving=sum(each.serves for each in system.instances.values()))
    report.hazards = assess_survey(cls, None)  # until the survey has succeeded
    deadline = Deadline(INSPECT_TIMEOUT_S)
    try:
        target = environment.target if isinstance(environment, _ReadySystem) else create_target(cls, system, options)
        report.workloads = [name for name in list_registered("workloads") if supports_workload(target.client_class(), name)]
        if isinstance(target, FileTarget):
            report.workloads = list(target.list_workloads())  # it refuses all others
        target.run_facts = target.run_facts._replace(is_on_copy=is_copy)
        report.workload = next(iter(list_workloads(target)), "")
        site = await environment.site(system.instances, cls.ports, target.opt)
        await deadline.run(settle_logins(target, site, is_copy))
        deadline = Deadline(LAST_INSPECT_TIMEOUT_S if isinstance(environment, _ReadySystem) else INSPECT_TIMEOUT_S)
        may_lock_account = not is_copy and not isinstance(environment, _ReadySystem)  # a ready one has accepted the login
        with remember_refusal(target, site) if may_lock_account else contextlib.nullcontext():
            survey = await deadline.run(call_hook(target.survey, site))
        if not isinstance(survey, Survey):
            raise UsageError(
                f"the `survey` method of {cls.name} returned {type(survey).__name__}",
                way_out="return a Survey: docs/guides/write-a-target.md",
            )
        if not survey.faults and not survey.schedule and system.target not in list_registered("targets"):
            survey = survey._replace(faults=DEFAULT_FAULTS)
        survey = note_outside_manager(survey, system, environment.seen)
        report.hazards = assess_survey(cls, survey)
        survey = note_missing_survey(cls, survey)
        if is_copy:
            survey = fit_survey_to_copy(survey)
            survey = survey._replace(way_out=survey.way_out or CHANGE_FILES_HINT)
        report.set_writes(target, survey)
        _count_nodes(report, target, system, select_instance_nodes(nodes, system.instances, environment.seen))
        _apply_survey(report, survey)
        report.coordination = locate_coordinators(survey.coordination, system, {row.node: row.name for row in rows})
        _apply_promises(report, target, survey, is_copy)
    except SplitbrainError as error:
        report.wrong, report.way_out, report.refused = error.seen, error.way_out, isinstance(error, AccessError)
        report.silent = isinstance(error, SetupError) and NO_ANSWER.search(error.seen) is not None
        report.stores_nothing = error.reason if isinstance(error, NoStorageError) else ""
    except TimeoutError:
        report.wrong, report.way_out, report.silent = f"it did not answer within {deadline.limit_s:g} s", "see its logs", True
    except (Definite, Indefinite, OSError) as error:
        report.wrong, report.way_out = f"the preflight check failed: {str(error) or name_error(error)}", "see its logs"
        report.silent = True
    except Exception as error:  # the target's code may fail in any way
        known = to_user_error(error) or SetupError(f"the preflight check failed: {summarize_error(error)}", way_out="please report this")
        report.wrong, report.way_out = known.seen, known.way_out
    if isinstance(environment, _ReadySystem):  # a run has no connections to a helper system
        return report
    for helper in system.helpers:
        if not report.wrong:
            _apply_helper(report, await _inspect_system(environment, helper, {}))
    return report


def _apply_helper(report: SystemReport, helper: SystemReport) -> None:
    """Record where a helper system (such as Patroni's etcd) has its data, and whether it is broken. It need not answer."""
    folders = {row.node: row.data_folders for row in helper.nodes}
    for row in report.nodes:
        row.data_folders = tuple(dict.fromkeys([*row.data_folders, *folders.get(row.node, ())]))
    if helper.wrong.startswith(BROKEN_PREFIX):
        problem = helper.wrong.removeprefix(BROKEN_PREFIX)
        report.wrong, report.way_out = f"{BROKEN_PREFIX}it needs {helper.system} for failovers, and {problem}", REPAIR_HINT


def _note_shared_data(reports: Sequence[SystemReport], seen: Mapping[str, Container]) -> None:
    """Compare the places that the servers have named, also those of different systems."""
    servers_by_report = [
        [Server(seen[row.node], report.target, row.data_folders, row.data_paths, row.serves) for row in report.nodes] for report in reports
    ]
    found = find_shared_data([server for servers in servers_by_report for server in servers])
    for report, servers in zip(reports, servers_by_report, strict=True):
        report.shared_data = [shared for shared in found if any(server.name in shared.folders for server in servers)]
        report.warnings += [f"{shared.describe()}. {shared.advise()}" for shared in report.shared_data if shared.is_in_effect]


def _locate_data(report: SystemReport, seen: Mapping[str, Container]) -> list[Container]:
    """Complete the nodes' data folders. Return their containers, each with what a restart would do to that data."""
    containers = [add_data_risk(seen[row.node], row.data_folders) for row in report.nodes]
    for row in report.nodes:
        container = seen[row.node]
        row.data_folders = row.data_folders or container.data_folders
        row.names_data_by_host = container.names_data_by_host or container.generated_host_name in report.stored_hosts
        row.host_named_folder = find_host_named_folder(container)
    return containers


def create_target(cls: type[Target], system: DetectedSystem, options: Mapping[str, Any]) -> Target:
    """Return the target for a detected system, with those of the user's options that it declares."""
    declared = get_declared_options(cls)
    if ALL_FOLLOWING in options:
        options = {**leave_open(declared), **options}
    target = cls(read_target_options(cls, {name: value for name, value in options.items() if name in declared}))
    adopt_instance_options(target, system.instances)
    return target


def _count_nodes(report: SystemReport, target: Target, system: DetectedSystem, nodes: Sequence[Node]) -> None:
    """Count the nodes as a run does."""
    helping = {node for helper in system.helpers for node in helper.instances if not system.instances[node].serves}
    members = [node for node in nodes if node.name not in helping or system.instances[node.name].is_shared]
    report.topology = describe_topology(target, members)
    report.serving = sum(map(target.serves, members)) or report.serving


def _apply_survey(report: SystemReport, survey: Survey) -> None:
    """Copy a target's survey into the system's report."""
    for row in report.nodes:
        row.role = survey.roles.get(row.node, row.role)
        row.stores_nothing = row.node in survey.without_data
        row.version = survey.versions.get(row.node, row.version)
        row.data_folders, row.data_paths = tuple(survey.data_folders.get(row.node, ())), survey.data_paths.get(row.node, {})
    report.stored_hosts = tuple(filter(None, survey.stored_hosts))
    report.manager, report.absent_members = survey.manager, list(survey.absent_members)
    report.controller = next((row.name for row in report.nodes if row.node == survey.controller), "")
    report.without_replica = tuple(row.name for row in report.nodes if row.node in survey.without_replica)
    report.workload = survey.workload or report.workload
    report.suggested, report.schedule, report.failover_s = list(survey.faults), survey.schedule, survey.failover_s
    if len(report.nodes) == 1:  # one node has no peers to be partitioned from
        report.suggested = ["clients" if kind == "partition" else kind for kind in report.suggested]
    report.holds, report.fails_over = survey.holds, survey.fails_over
    report.warnings, report.answered, report.unsafe = list(survey.warnings), True, bool(survey.unsafe)
    report.may_be_starting, report.cache = survey.may_be_starting, survey.cache
    report.replicas = survey.replicas
    report.retry_s, report.is_retrying = survey.retry_s, survey.is_retrying and not survey.unsafe
    report.wrong = survey.unsafe or (survey.trouble and f"{BROKEN_PREFIX}{survey.trouble}")
    report.way_out = report.wrong and (survey.way_out or ("test a copy of it" if survey.unsafe else REPAIR_HINT))


def _apply_promises(report: SystemReport, target: Target, survey: Survey, is_copy: bool) -> None:
    """Suggest no fault that the system need not survive, and on a copy the crashes that it must."""
    reasons = target.unpromised()
    unpromised = {name: reasons[fault.effect] for name, fault in load_faults().items() if fault.effect in reasons}
    report.unpromised, report.needs_survivor = list(unpromised), "kill" in survey.unsuitable
    report.suggested = [kind for kind in report.suggested if kind not in unpromised]
    report.not_default = _find_unsuitable_faults(survey, unpromised, is_copy)
    if not is_copy:
        return
    added = [kind for kind in COPY_FAULTS if kind not in report.not_default]
    if report.schedule == FAILOVER_SCHEDULE and not report.not_default:
        report.schedule = COPY_SCHEDULE
    elif report.schedule and not set(added) <= set(scheduled := list_schedule_faults(report.schedule)):
        # Nothing can be added to a schedule, so its faults are injected at random instead.
        report.suggested += filter(can_name_in_nemesis, scheduled)
        report.schedule = ""
    report.suggested = list(dict.fromkeys([*report.suggested, *added]))


def _find_unsuitable_faults(survey: Survey, unpromised: Mapping[str, str], is_copy: bool) -> dict[str, str]:
    """Return the usual faults that the default must leave out on this system, each with the reason."""
    reasons = {**survey.unsuitable, **unpromised}
    if is_copy:
        return {kind: reasons[kind] for kind in COPY_FAULTS if kind in reasons}
    if survey.faults:  # its author may have omitted one because the system would not recover from it
        reasons = {kind: "the target does not suggest it here" for kind in DEFAULT_FAULTS if kind not in survey.faults} | reasons
    return {kind: reasons[kind] for kind in DEFAULT_FAULTS if kind in reasons}


def _judge(report: SystemReport, seen: Mapping[str, Container], copy: Copy | None) -> None:
    containers = _locate_data(report, seen)
    if copy is None:
        _judge_system(report, containers)
    else:
        _judge_copy(report, containers)


def _judge_copy(report: SystemReport, containers: Sequence[Container]) -> None:
    """Withhold nothing, since a copy has nothing to protect. What would not survive a restart explains a verdict, so it is kept."""
    report.hazards, report.faults = Hazards(), list(report.suggested)
    report.on_restart = [container.no_restart for container in containers if container.no_restart]


def _judge_system(report: SystemReport, containers: Sequence[Container]) -> None:
    """Ask the gate which faults a run may choose for this system, and record why it withholds the others."""
    report.on_restart = [text for each in containers for text in each.on_restart]
    faults = load_faults()
    report.hazards = report.hazards.add_containers(containers)
    if report.answered:
        report.losing = dict(judge_faults(faults, msgspec.structs.replace(report.hazards, no_restart="")).withheld)
    report.avoided = dict(judge_faults(faults, Hazards(no_restart=report.hazards.no_restart)).withheld)
    withheld = judge_faults(faults, report.hazards).withheld
    report.faults = [kind for kind in report.suggested if kind not in withheld]
    report.not_default = {kind: why for kind, why in report.not_default.items() if kind not in withheld}
    if report.schedule and any(kind in withheld for kind in list_schedule_faults(report.schedule)):
        report.schedule = ""


def list_schedule_faults(schedule: str) -> list[str]:
    """Return the faults that `--schedule` with this schedule would ask for by name."""
    request = ScheduleRequest(failover_s=1.0, time_limit_s=1.0, schedule=schedule)
    return sorted(find("schedules", "driver")(request, ScheduleCluster()).clearance.named)


def can_name_in_nemesis(kind: str) -> bool:
    """Return whether `--nemesis` with this fault can work on a borrowed system. A command needs a schedule, which has its text."""
    return find("faults", kind).effect not in EFFECTS_NEEDING_OWN_NODES | {"command", "maintenance"}
