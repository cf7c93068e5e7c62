"""Finds out by trying which ports of a copy's other containers lead to its systems, and which of those accept writes.

Only a copy is tried, since this writes. As in the check of `--via`, nothing is written through a port unless a marker that was written on
the servers can be read through it. The markers are removed again.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from splitbrain.harness.clusters.attached.run_data import data_prefix, remove_run_data
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.detection import DetectedSystem, find_system
from splitbrain.harness.clusters.survey.entry_points import find_entry_program
from splitbrain.harness.clusters.survey.logins import settle_logins
from splitbrain.harness.clusters.survey.services import get_service_name
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import AccessError, ProtectionError, SplitbrainError
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols import capabilities
from splitbrain.harness.core.protocols.cluster import Cluster
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.entry_point import EntryPoint
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.records.fronts import Front, Fronts, ProxyContainer, Way
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.command_record import create_run_id
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.core.util.proxies import PROXIES
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.run.clients.client_routes import EntryRoutes
from splitbrain.harness.run.preflight.entry_check import REQUEST_TIMEOUT_S, EntryCheck, allow_time, attempt, describe_error
from splitbrain.harness.run.preflight.markers import Marker, MarkerKind, choose_marker_kind
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport, create_target, open_project
from splitbrain.harness.store.plan import Plan

if TYPE_CHECKING:
    from splitbrain.harness.clusters.docker.attached.project import Project

PATIENCE_S = 20.0  # for a known proxy's health checks; by default, PgBouncer tries a server again after 15 s
ROUND_PAUSE_S, TRIAL_LIMIT_S = 2.0, 90.0
SPARE_CLIENTS = 3  # for a row's reader and its probes
WRITES = 12  # each on a new connection, so that a balancer shows whether it sends some to a replica


class _Port(NamedTuple):
    """What one try has shown. `problem` is "" if the port accepts writes. If it `is_refused`, waiting would not help."""

    number: int
    leads_to_system: bool
    problem: str = ""
    is_refused: bool = False


def identify_system(system: SystemReport) -> tuple[str, ...]:
    """Return what tells a system from the others on every copy of its project."""
    return (system.target, *sorted({row.service for row in system.nodes}))


def try_fronts(plan: Plan, project: ProjectReport) -> Fronts:
    """Return the front of each system of the plan's copy that may have one."""
    identities = [identify_system(system) for system in project.systems]
    fronts = {}
    for identity, system in zip(identities, project.systems, strict=True):
        is_testable = system.answered and not system.wrong and identities.count(identity) == 1
        if is_testable and (candidates := list_candidates(system, project)):
            fronts[identity] = clock.run(_try_front(plan, system, candidates))
    return fronts


def list_candidates(system: SystemReport, project: ProjectReport) -> list[Container]:
    """Return a container of each service that is worth a try: it runs a proxy that may suit the system, or has the servers' port."""
    cls = load_target_class(system.target)
    if cls.routes_to_leaders or issubclass(cls, FileTarget):
        return []
    candidates: dict[str, Container] = {}
    for container in project.unknown:
        proxy = PROXIES.get(find_entry_program(container))
        may_suit = proxy is not None and (not proxy.targets or system.target in proxy.targets)
        if container.ports and (may_suit or cls.ports.get("client") in container.ports):
            candidates.setdefault(get_service_name(container), container)
    return list(candidates.values())


def locate_proxies(front: Front, project: ProjectReport) -> tuple[ProxyContainer, ...]:
    """Return the containers of the front's services on this copy, in the order of its ways."""
    located = []
    for service, is_inner in {way.service: way.is_inner for way in front.ways}.items():
        ports = tuple(way.port for way in front.ways if way.service == service)
        located += [ProxyContainer(each.name, service, ports, is_inner) for each in project.unknown if get_service_name(each) == service]
    return tuple(located)


async def _try_front(plan: Plan, system: SystemReport, candidates: Sequence[Container]) -> Front:
    # Client libraries may leave failed tasks behind after a refused connection.
    asyncio.get_running_loop().set_exception_handler(lambda loop, context: None)
    try:
        async with open_project(plan.attach) as project:
            target, site = await _open_system(project, system, plan.target_options)
            kind = choose_marker_kind(target.client_class(), capabilities.Set)
            if kind is None:
                return Front()
            trial = FrontTrial(project, system, target, site, kind, plan.threads(system.serving) + SPARE_CLIENTS)
            try:
                return await Deadline(TRIAL_LIMIT_S).run(trial.run(candidates))
            finally:
                await remove_run_data(target, site, site.run_id)
    except Exception as error:  # the target's code may fail in any way; the runs report what is wrong with the servers themselves
        problem = mask(error.seen if isinstance(error, SplitbrainError) else describe_error(error))
        return Front(dead_ends=tuple(f"{entry.service} could not be tried ({problem})" for entry in system.entry_points))


async def _open_system(project: Project, system: SystemReport, options: Mapping[str, Any]) -> tuple[Target, ClientSite]:
    """Return the system's target, and a site with its nodes, on which names have a prefix of their own."""
    detected = find_system(system.target, project.seen) or DetectedSystem(system.target, {})
    members = {row.name for row in system.nodes}
    instances = {node: instance for node, instance in detected.instances.items() if project.seen[node].name in members}
    target = create_target(load_target_class(system.target), DetectedSystem(system.target, instances), options)
    site = await project.site(instances, target.ports, target.opt)
    site.run_id = create_run_id()
    await settle_logins(target, site, is_copy=True)
    return target, site


class FrontTrial:
    """The trial of the containers that may be in front of one system. A way for the load must serve this many `clients` at once."""

    def __init__(self, project: Project, system: SystemReport, target: Target, site: ClientSite, kind: MarkerKind, clients: int) -> None:
        self._project, self._target, self._site, self._kind, self._clients = project, target, site, kind, clients
        self._known = {entry.service for entry in system.entry_points}
        self._servers = {node.name: node for node in site.nodes if target.serves(node)}
        self._prefix = data_prefix(site.run_id)
        self._marker = Marker(target, kind, f"{self._prefix}front")

    async def run(self, candidates: Sequence[Container]) -> Front:
        """Return what the candidates have shown. Pass on the target's errors about the servers themselves."""
        await self._prepare_servers()
        results = await asyncio.gather(*map(self._try_until_settled, candidates))
        tried = {get_service_name(container): ports for container, ports in zip(candidates, results, strict=True)}
        leading = {service for service, ports in tried.items() if any(port.leads_to_system for port in ports)}
        inner = await asyncio.to_thread(self._find_called_services, leading)
        ways = [
            Way(service, port.number, port.problem, is_inner=service in inner)
            for service, ports in sorted(tried.items())
            for port in ports
            if port.leads_to_system
        ]
        dead_ends = [
            f"{service}:{port.number} {port.problem}"
            for service in sorted(self._known.intersection(tried) - leading)
            for port in sorted(tried[service], key=lambda port: not port.is_refused)[:1]
        ]
        return Front(tuple(sorted(ways, key=lambda way: way.is_inner)), tuple(dead_ends))

    async def _prepare_servers(self) -> None:
        """Do what a run does before its load, and write the marker."""
        with contextlib.suppress(ProtectionError):  # a copy has nothing to protect
            await call_hook(self._target.preflight, self._site)
        await call_hook(self._target.set_up, self._site)
        first = next(iter(self._servers))
        await call_hook(self._target.read_settings, self._access_server(first))
        await self._marker.write(self._access_server(first))

    def _access_server(self, name: str) -> Access:
        return allow_time(Access(self._servers[name], self._site, self._target.opt, REQUEST_TIMEOUT_S))

    async def _try_until_settled(self, container: Container) -> list[_Port]:
        """Try all ports. A known proxy gets time until one of them accepts writes, or all refuse the login."""
        servers = [node.label for node in self._site.nodes]
        located, _ = await self._project.locate_ports(container.name, container.ports, avoid=servers)
        deadline = Deadline(PATIENCE_S)
        while True:
            ports = await asyncio.gather(*(self._try_port(self._make_routes(container, *each)) for each in located.items()))
            is_settled = any(not port.problem for port in ports) or all(port.is_refused for port in ports)
            if is_settled or get_service_name(container) not in self._known or not deadline.left():
                return ports
            await asyncio.sleep(ROUND_PAUSE_S)

    def _make_routes(self, container: Container, port: int, endpoint: tuple[str, int]) -> EntryRoutes:
        node = next(node for node in self._project.nodes if node.label == container.name)
        site = ClientSite([node], self._target.opt, lambda *_: endpoint, self._site.run_id)

        def access(name: str) -> Access:
            return self._access_server(name) if name in self._servers else Access(node, site, self._target.opt, REQUEST_TIMEOUT_S)

        # No program is named, so the client takes it for a pooler, and leaves no state in its sessions.
        entry = EntryPoint(get_service_name(container), port, (node.name,), {node.name: ""}, len(self._servers))
        return EntryRoutes(Running(self._target, cast(Cluster, site), access), list(self._servers), entry)

    async def _try_port(self, routes: EntryRoutes) -> _Port:
        port, (node,) = routes.entry.port, routes.entry.nodes
        access = allow_time(routes.make_access(node))
        if problem := await attempt(self._marker.find, access):
            if await self._refuses_login(access):
                return _Port(port, False, mask(f"refuses the servers' login or database ({problem})"), is_refused=True)
            return _Port(port, False, mask(f"does not lead to the servers ({problem})"))
        written = Marker(self._target, self._kind, f"{self._prefix}front-{node}-{port}")
        for count in range(WRITES):
            if await attempt(written.write, access):
                return _Port(port, True, "accepts only some writes" if count else "accepts no writes")
        is_async = not capabilities.is_blocking(self._target.client_class())
        if is_async and await attempt(partial(written.write_at_once, count=self._clients), access):  # such as a small pool of sessions
            return _Port(port, True, f"does not serve {self._clients} clients at once")
        try:  # each run will make this check too
            await EntryCheck(self._target, self._kind, routes, f"{self._prefix}{node}-{port}-").run()
        except SplitbrainError as error:
            return _Port(port, True, mask(error.seen.removeprefix(f"--via {routes.entry.label} ")))
        return _Port(port, True)

    async def _refuses_login(self, access: Access) -> bool:
        try:
            await asyncio.wait_for(self._target.check_login(access, "client"), access.timeout_s)
        except Exception as error:  # the target's code may fail in any way
            return isinstance(error, AccessError)
        return False

    def _find_called_services(self, callers: set[str]) -> set[str]:
        """Return the services to which one of these has connected, which the trial has just made them do."""
        service_of = {node: get_service_name(container) for node, container in self._project.seen.items()}
        calls = [(service_of[node], service_of[called]) for node, others in self._project.read_calls().items() for called in others]
        return {called for caller, called in calls if caller in callers and called != caller}
