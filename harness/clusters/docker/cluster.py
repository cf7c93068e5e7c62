"""The Docker cluster: containers created from a target's recipe (`created.py`), or existing ones that a run attaches to (`attach.py`).

It gives targets and the fault backend what Docker knows: pids, addresses, bridges and exits. The SDK's calls block, so they run in threads.
The fault agent runs in a helper container (`helper.py`), which all runs on a copy share (`resident/`). Every object that a run creates is
labelled with its role; the role "holds" marks the placeholder containers of `address_restore.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from functools import partial
from typing import Any, ClassVar, TypeVar, cast

from msgspec.structs import replace

from splitbrain.harness.clusters.attached import run_data
from splitbrain.harness.clusters.attached.restart_risks import ENDING_EFFECTS
from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.backends.disks import EFFECTS_NEEDING_VOLUME
from splitbrain.harness.clusters.docker.attached.application import locate_application
from splitbrain.harness.clusters.docker.attached.attach import attach_to
from splitbrain.harness.clusters.docker.attached.entry_point import resolve_entry_point, retrace_proxies
from splitbrain.harness.clusters.docker.attached.non_members import classify_non_members, detect_members, find_non_members
from splitbrain.harness.clusters.docker.attached.proxy_backends import find_backends
from splitbrain.harness.clusters.docker.attached.roster import ChangingCluster
from splitbrain.harness.clusters.docker.cleanup import damage as docker_damage
from splitbrain.harness.clusters.docker.cleanup.lasting_changes import Baseline
from splitbrain.harness.clusters.docker.cleanup.marker import read_copy_labels
from splitbrain.harness.clusters.docker.cleanup.removal import remove_run
from splitbrain.harness.clusters.docker.copies.disks.disks_nodes import CopyDisks
from splitbrain.harness.clusters.docker.copies.faults.mover import describe_moving
from splitbrain.harness.clusters.docker.copies.faults.tracing import TracedCopy
from splitbrain.harness.clusters.docker.engine import images
from splitbrain.harness.clusters.docker.engine import volumes as docker_volumes
from splitbrain.harness.clusters.docker.engine.engine import RUN, Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import RESIDENT_ROLE, agent_argv, make_agent_command, remove_abandoned
from splitbrain.harness.clusters.docker.exits import OtherRuns
from splitbrain.harness.clusters.docker.facts import folders as docker_folders
from splitbrain.harness.clusters.docker.facts.container_settings import register_container_secrets
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.clusters.docker.facts.shared_namespaces import NodeSharedNamespaces, SharedNamespaces
from splitbrain.harness.clusters.docker.followed_nodes import FollowedNodes
from splitbrain.harness.clusters.docker.maintenance import DockerMaintenance
from splitbrain.harness.clusters.docker.network.endpoints import FORWARDER, Endpoints
from splitbrain.harness.clusters.docker.nodes import record as docker_record
from splitbrain.harness.clusters.docker.nodes import traced
from splitbrain.harness.clusters.docker.nodes.created import CreatedContainers
from splitbrain.harness.clusters.docker.nodes.exit_reports import ExitReports
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.clusters.docker.nodes.sdk_output import AttachedOutput, CreatedOutput
from splitbrain.harness.clusters.docker.resident.processes import Resident, ResidentLink, dismiss_resident, list_hosted_runs
from splitbrain.harness.clusters.docker.restarter import DockerRestarter, RestartableCluster
from splitbrain.harness.clusters.install.commands import run_cancellable
from splitbrain.harness.clusters.install.node_versions import NodeVersions, site_for_version, version_mechanisms
from splitbrain.harness.core.errors import LostError, SetupError
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.cluster import AddressChanged, ClusterDescribed, EndpointsChosen, UntestedApplication
from splitbrain.harness.core.events.exits import StartFailed
from splitbrain.harness.core.events.faults import AgentLost, Mechanism
from splitbrain.harness.core.events.run import EngineStalled, Warned
from splitbrain.harness.core.protocols.addresses import MOVING_ADDRESSES
from splitbrain.harness.core.protocols.cluster import (
    EMPTY_ENV,
    Cluster,
    ClusterSpec,
    Completed,
    LinkController,
    NodeLocation,
    SdkOutput,
    Status,
)
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.copies import UNTRACED
from splitbrain.harness.core.protocols.points import FAILED_CALL_EFFECT, POINT_EFFECT
from splitbrain.harness.core.protocols.recipe import Service
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import finish_all, scale_limit

T = TypeVar("T")
THREADS, PENDING_STEPS_TIMEOUT_S = 32, 20.0


class DockerCluster(DockerMaintenance, FollowedNodes):
    """The `Cluster`, `Site` and `AgentHost` of one run on one Docker Engine."""

    name: ClassVar[str] = "docker"
    keeps: ClassVar[bool] = True
    traces_calls: ClassVar[bool] = True
    links: LinkController | None = None

    def __init__(self, spec: ClusterSpec) -> None:
        self.spec, self.options, self.run_id = spec, spec.options, spec.run_id
        self.nodes: Sequence[Node] = list(spec.nodes)
        self.plane = AgentBackend(self, self._emit, spec.say)
        self._pool = ThreadPoolExecutor(THREADS, "docker")
        self._pending: set[Future[Any]] = set()
        self._started = self._ending = self._ended = False
        self.volumes = docker_volumes.UNAVAILABLE_WHEN_ATTACHED if spec.attach else None
        self.lacks = {FAILED_CALL_EFFECT: UNTRACED} if spec.attach.is_borrowed else {}
        self._traced_copy: TracedCopy | None = None
        self._copy_disks: CopyDisks | None = None
        self._agent_home: Resident | None = None
        self._versions = NodeVersions(spec.target)
        self._offers: Sequence[Mechanism] = ()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._shared_namespaces = NodeSharedNamespaces((), SharedNamespaces())
        self.is_copy = spec.attach.copy is not None
        self.shared = spec.attach.is_borrowed
        self.command_variables = spec.attach.copy.environment if spec.attach.copy else {}
        self._exit_reports = ExitReports(self._emit_exit)
        self._sdk_output: AttachedOutput | CreatedOutput = CreatedOutput(self.plane, self.nodes)

    async def up(self) -> None:
        """Create the network and the containers (not yet started), or attach to existing ones. Then start the fault agent."""
        self._loop = asyncio.get_running_loop()
        self._engine = engine = await self._in_thread(Engine)
        engine.on_stall = self._on_engine_stall
        self._endpoints = Endpoints(engine, self.run_id, self.spec.owner_pid, owns_network=not self.spec.attach, is_copy=self.is_copy)
        if MOVING_ADDRESSES in self.spec.needs:
            self._endpoints.expect_moves()
        self._other_runs = OtherRuns(engine, self.run_id, self._node)
        if (copy := self.spec.attach.copy) and copy.disks:
            self.volumes = copy.disks
            self._copy_disks = CopyDisks(engine, copy) if copy.disks["works"] else None
        if self.spec.attach:
            selected_nodes, self.left_out, self._shared_namespaces = await self._in_thread(attach_to, engine, self.spec)
            await self._in_thread(register_container_secrets, engine, [node.label for node in selected_nodes])
            self.together = self._shared_namespaces.groups
            self.nodes, self.apart = await self._in_thread(detect_members, engine, self.spec.target, selected_nodes)
            self.options = self.spec.target.opt
            if self.spec.attach.is_borrowed:
                self._baseline = await self._in_thread(Baseline, engine, self.nodes)
                for warning in self._baseline.list_warnings() if self.spec.needs & ENDING_EFFECTS else ():
                    self.spec.emit(Warned(warning))
            run_data.announce_scope(self.spec, self.left_out)
            self._sdk_output = AttachedOutput(engine, self.nodes, self.spec.emit)
        else:
            self._created = await self._in_thread(self._make_network)
            if self.spec.needs & EFFECTS_NEEDING_VOLUME:
                self.volumes = await self._in_thread(self._make_volumes)
                self._created.devices = dict(self.volumes.get("devices", {}))
                self._created.links = dict(self.volumes.get("links", {}))
            await traced.open_tracer(self.plane.points, self.spec, self._created)
        callbacks = (self._on_exit, self._on_start, self._on_stop, self._on_signal, self._endpoints.follow)
        self._nodes = NodeContainers(engine, self.nodes, self._created, self._service, self.spec.logs, *callbacks)
        if self.spec.attach:
            self._start_following(self._on_start)
        if self.is_copy and POINT_EFFECT in self.spec.needs:
            await traced.open_tracer(self.plane.points, self.spec)
            self._traced_copy = TracedCopy(engine, cast(ChangingCluster, self), self._containers, self.plane.points)
        self._offers = [*await self._in_thread(self._find_offers), describe_moving(engine, self.is_copy)]
        if self.spec.attach:
            self.restarter = restarter = DockerRestarter(engine, cast(RestartableCluster, self), self._nodes, self.plane)
            self._offers = [*self._offers, *restarter.list_mechanisms(self._shared_namespaces, self._traced_copy is not None)]
        await self._in_thread(self._nodes.watch)
        # Start the agent and create the containers concurrently. Wait for all steps even if one fails, so that `down` finds everything.
        steps: list[Any] = []
        if copy is not None:
            labels = await self._in_thread(self._read_resident_labels, copy.id)
            resident = Resident(engine, labels, self._choose_helper_settings())
            # With a rootless Engine, only a helper's first process can find the namespace that has the bridges.
            self._agent_home = None if engine.is_rootless else resident
            steps.append(self._in_thread(self._follow_log_files, resident))
        if not self.spec.attach:
            steps += [self._in_thread(self._make_node, node) for node in self.nodes]
        await finish_all([self.plane.open(), *steps])
        if self.spec.attach:
            await self._for_each_node(self._containers.follow_output, [node.name for node in self.nodes])
            await self._first_start()
            await self._record_policies()
        if self._traced_copy is not None:
            await self._traced_copy.relaunch([node for node in self.nodes if node.name not in self.apart])
        await self._record_health()

    async def probe(self) -> Mapping[str, Mechanism]:
        """Return the available fault mechanisms. This creates an agent and disks as a run does, but no nodes."""
        self._engine = await self._in_thread(Engine)
        if not await self._in_thread(self._connected_engine.image_id, images.helper_tag()):
            hint = "run `splitbrain prepare quorum_store --cluster docker` to build it; the first run also builds it"
            raise SetupError("the fault agent's image is not built yet", "nothing was started", hint)
        self.volumes = await self._in_thread(self._make_volumes)
        await self.plane.open()
        return await self.plane.mechanisms()

    async def start(self, nodes: Sequence[str]) -> None:
        """Start the services that are down. A failure raises on the first start; later it emits a `start-failed` event."""
        labels = run_labels(self.run_id, self.spec.owner_pid, "holds")
        await self._sdk_output.prepare_start(nodes)
        with_hooks: list[str] = []
        if self._copy_editor is not None:
            async with self._copy_editor.replacing:
                nodes = [name for name in nodes if name not in self.finished]
                with_hooks = await self._in_thread(self._copy_editor.hooks.prepare_start, [self._node(name).label for name in nodes])
        failed = await self._in_thread(self._containers.start_all, [self._node(name) for name in nodes], labels)
        await traced.adopt_containers(self.plane.points, self._created, [self._node(name) for name in nodes], self._containers.snapshots)
        if self._traced_copy is not None:
            await self._traced_copy.adopt(nodes)
        if self._copy_editor is not None:
            await asyncio.gather(*(self._in_thread(self._copy_editor.hooks.finish_start, label) for label in with_hooks))
        for name, error in failed.items():
            if not isinstance(error, SetupError) or not self._started:
                raise error
            self.spec.emit(StartFailed(name, error.seen))
        for name in nodes:
            if message := self._containers.describe_new_address(self._node(name)):
                self.spec.emit(AddressChanged(name, message))
        if not self._started:
            await self._first_start()

    async def release_addresses(self, nodes: Sequence[str]) -> None:
        """Let the Engine choose these containers' addresses at their next start. Later starts keep those."""
        await self._for_each_node(self._containers.release_addresses, nodes)

    async def kill(self, nodes: Sequence[str]) -> None:
        """Send SIGKILL to all processes of these containers at once."""
        await self._in_thread(self._containers.claim_stops, [self._node(name) for name in nodes])
        await self._for_each_node(self._containers.kill, nodes)

    async def stop(self, nodes: Sequence[str], limit_s: float) -> list[str]:
        """Send each container its stop signal, and return the nodes that had to be killed."""
        await self._in_thread(self._containers.claim_stops, [self._node(name) for name in nodes])
        if self._copy_editor is not None:
            await asyncio.gather(*(self._in_thread(self._copy_editor.hooks.prepare_stop, self._node(name).label) for name in nodes))
        graceful_exits = await asyncio.gather(*(self._in_thread(self._containers.stop, self._node(name), limit_s) for name in nodes))
        return [name for name, graceful in zip(nodes, graceful_exits, strict=True) if not graceful]

    async def status(self, node: str) -> Status:
        """Return the state of the node's container."""
        snapshot, pids = await self._in_thread(self._containers.inspect_with_pids, self._node(node))
        return Status(snapshot.running, pids, snapshot.exit_code, snapshot.detail, self._containers.describe_start(self._node(node)))

    async def place(self, node: str) -> NodeLocation:
        """Return the node's current processes, namespaces and addresses."""
        snapshot, pids = await self._in_thread(self._containers.inspect_with_pids, self._node(node))
        device = self._created.devices.get(node, "") if self._created is not None else ""
        data = self._created.data(self._node(node)) if self._created is not None else next(iter(snapshot.folders), "")
        disk = images.DATA if device else ""
        shared_reason = self._containers.explain_shared_links(snapshot)
        netns, root = "" if shared_reason else snapshot.netns, snapshot.root or "/proc/0"
        neighbour_nodes, neighbour_containers = self._shared_namespaces.neighbours(node) if not shared_reason else ([], [])
        location = NodeLocation(
            pids,
            netns,
            list(snapshot.addresses),
            snapshot.bridges,
            root,
            data,
            disk,
            device,
            True,
            shared_reason,
            neighbour_nodes,
            neighbour_containers,
            snapshot.host_endpoints,
            lost_address=self._has_lost_address(snapshot),
        )
        if self._copy_disks is not None:
            location = await self._in_thread(self._copy_disks.add_disks, location, snapshot.container)
        return self._traced_copy.add_folder(node, location) if self._traced_copy is not None else location

    def fall_with(self, nodes: Sequence[str]) -> tuple[dict[str, str], dict[str, str]]:
        """Return the other nodes and containers that stop working with these nodes, with reasons. Refuse if one would be deleted."""
        dependents, others = self._shared_namespaces.fall_with(nodes)
        if self._baseline is not None:
            self._baseline.refuse_deletion([*nodes, *dependents])
        return dependents, others

    @property
    def linkless(self) -> list[str]:  # type: ignore[override]
        """The nodes without network links of their own, which therefore cannot be partitioned."""
        snapshots = dict(self._containers.snapshots)  # another thread may add a node
        return [name for name, snapshot in snapshots.items() if self._containers.explain_shared_links(snapshot)]

    async def backends(self) -> list[str]:
        """Return the nodes without clients that the client-facing nodes connect to."""
        return await self._in_thread(find_backends, self._connected_engine, self.nodes, self.apart)

    async def trace_proxies(self) -> Mapping[str, str]:
        """Return node -> program for the entry point and the proxies to which it has connected."""
        return await retrace_proxies(self._connected_engine, self.spec, cast(Cluster, self))

    async def whose(self, nodes: Sequence[str]) -> Mapping[str, Any]:
        """Return who else uses the folders that attached containers write to. Created containers share none."""
        if not self.spec.attach:
            return {}
        return await self._in_thread(
            docker_folders.describe_folders, self._connected_engine, {name: self._node(name).label for name in nodes}
        )

    async def note_damage(self, files: Mapping[str, Sequence[str]]) -> None:
        """Record damage for `splitbrain heal`, because damage to existing containers outlasts the run."""
        if self.spec.attach.is_borrowed:
            by_container = {self._node(name).label: names for name, names in files.items()}
            with contextlib.suppress(LostError, SetupError):  # the fault's evidence lists the damage too
                await self._in_thread(
                    docker_damage.record_damage,
                    self._connected_engine,
                    run_labels(self.run_id, self.spec.owner_pid, "damage"),
                    by_container,
                )

    def container(self, node: str) -> str:
        """Return the name of the node's container, which is the same for every run."""
        return self._containers.container(self._node(node))

    async def exec(self, node: str, argv: Sequence[str], timeout_s: float = 30.0, env: Mapping[str, str] = EMPTY_ENV) -> Completed:
        """Run a command in the node's container. The exit code is 124 if it timed out and was killed, and 125 if the node is down."""
        return await run_cancellable(lambda stop: self._containers.exec(self._node(node), argv, timeout_s, env, stop))

    async def put(self, node: str, path: str, content: bytes) -> None:
        """Write a file, and create its folders."""
        await self._in_thread(self._containers.put, self._node(node), path, content)

    async def get(self, node: str, path: str) -> bytes:
        """Read a file. Raise FileNotFoundError if it does not exist."""
        return await self._in_thread(self._containers.get, self._node(node), path)

    async def read_sdk_output(self) -> list[SdkOutput]:
        """Return what is new in the nodes' assertions."""
        return await self._sdk_output.read()

    async def read_containers(self) -> Mapping[str, Container]:
        return await self._in_thread(partial(inspect_containers, with_data=True), self._connected_engine, self.nodes)

    def describe(self) -> ClusterDescribed:
        """Describe what was created or attached to, and how it is reached."""
        relation = "attached to" if self.spec.attach.copy is None else "testing the copy's containers"
        attached = f"{relation} {', '.join(node.label for node in self.nodes)}"
        description = attached if self.spec.attach else "containers created by the run"
        mode = "attached" if self.spec.attach else "made"
        routes = self._endpoints.describe() if self._endpoints is not None and self._nodes is not None else {}
        summary = ClusterDescribed(self.name, mode, description, routes, disposable=self.spec.attach.copy is not None)
        if self._created is not None:
            return replace(summary, networks=[self._created.describe()], image=self._image())
        bridges = sorted({bridge for snapshot in self._containers.snapshots.values() for bridge in snapshot.bridges.values()})
        return replace(summary, networks=[{"bridge": bridge} for bridge in bridges])

    async def down(self, keep: bool = False) -> None:
        """Heal, then remove what was created; attached containers keep running. A second call does nothing."""
        if self._ended:
            return
        self._ending = True
        if self._nodes is not None:
            self._nodes.ignore_events()
        for task in self._tasks:
            task.cancel()
        # The agent heals first, while the containers still exist.
        await self.plane.close()
        if self._traced_copy is not None:  # its servers end with the tracer, which is not their failure
            await self._report_broken_containers()
            self._health = None
        await self.plane.points.close()
        # An abandoned step may still create things.
        await asyncio.to_thread(wait, list(self._pending), scale_limit(PENDING_STEPS_TIMEOUT_S))
        try:
            if self._engine is not None:
                self._engine.error_class = SetupError
                self._engine.leftovers_note = (
                    f"faults are healed; everything else remains until you run `splitbrain heal {self.spec.run_id}`"
                )
                await self._in_thread(self._take_down, keep, await self._restore_attached())
        finally:
            self._ended = True
            self._pool.shutdown(wait=False)

    def agent_link(self) -> ResidentLink | None:
        """Return a link to the helper of a copy, or None if the agent gets a container of its own."""
        return None if self._agent_home is None else ResidentLink(self._agent_home)

    def agent_argv(self) -> Sequence[str]:
        """Return the command with which that link starts the fault agent."""
        if self._agent_home is not None:
            return make_agent_command(self.run_id)
        keep_running = [node.label for node in self.nodes] if self.spec.attach.is_borrowed else []
        return agent_argv(self.run_id, run_labels(self.run_id, self.spec.owner_pid, "helper"), keep_running, self._choose_helper_settings())

    def _choose_helper_settings(self) -> Mapping[str, Any]:
        if self._copy_disks is not None:
            return docker_volumes.LOOP_DEVICE_ACCESS
        return self._created.make_agent_config() if self._created is not None else {}

    async def _for_each_node(self, step: Callable[[Node], Any], names: Sequence[str]) -> None:
        """Run a blocking step for several nodes concurrently. When all are done, raise the first error."""
        await finish_all(self._in_thread(step, self._node(name)) for name in names)

    async def _first_start(self) -> None:
        """Choose a route to each node after the services first start. From here on, failures count as part of the run."""
        assert self._endpoints is not None
        await self._for_each_node(self._containers.inspect, [node.name for node in self.nodes])
        ports = sorted(set(self.spec.target.ports.values()))
        ports_by_node = {node.name: node.own_ports(self.spec.target.ports) for node in self.nodes}
        await self._endpoints.choose(
            {name: snapshot for name, snapshot in self._containers.snapshots.items() if name not in self.apart}, ports_by_node
        )
        # If the target can neither recognise its containers nor say which ones serve, take those that listen on its ports
        # as its members.
        if self.spec.attach and ports and not self.apart and not self.nodes[0].instance and type(self.spec.target).serves is Target.serves:
            limit_s, container_name = float(self.options.get("ready_timeout", 0)), lambda name: self._node(name).label
            starts = await self._in_thread(self._containers.read_start_times)
            self.apart = await find_non_members(self._endpoints, starts, container_name, ports, limit_s, self.spec.say)
        if self.spec.via:
            entry = self.entry_point = await resolve_entry_point(self._connected_engine, self.spec, cast(Cluster, self))
            await self._endpoints.choose({name: self._containers.snapshots[name] for name in entry.containers}, [entry.port])
        if (application := self.spec.application) is not None:
            entry = self.entry_point = await self._in_thread(locate_application, self._connected_engine, application, self)
            await self._endpoints.choose({name: self._containers.snapshots[name] for name in entry.nodes}, [*application.ports.values()])
        if self.apart:
            unused = self.apart.keys() - set(self.entry_point.proxies if self.entry_point else ())
            services, self.fragile = await self._in_thread(classify_non_members, self._connected_engine, self.nodes, unused)
            if services:
                self.spec.emit(UntestedApplication(services))
        self.spec.emit(EndpointsChosen(self._endpoints.describe()))
        if any(route.how == FORWARDER for route in self._endpoints.routes.values()):
            self.spec.say("clients reach the containers through a forwarder, over the connection to the Docker Engine")
        self._started, self._connected_engine.error_class = True, LostError
        recovery = "containers that it stopped are restarted" if self.spec.attach.is_borrowed else "the run's containers are removed"
        self._connected_engine.leftovers_note = f"faults are healed by the agent; {recovery} by `splitbrain heal {self.spec.run_id}`"

    async def _in_thread(self, function: Callable[..., T], *arguments: Any) -> T:
        """Run a blocking step in a thread."""
        future = self._pool.submit(function, *arguments)
        self._pending.add(future)
        future.add_done_callback(self._pending.discard)
        return await asyncio.wrap_future(future)

    def _emit(self, event: Event) -> None:
        """Forward an event of the backend. Replace a lost agent at once, because its watchdog may have died with its container."""
        self.spec.emit(event)
        if isinstance(event, AgentLost) and not self._ending:
            task = asyncio.ensure_future(self._replace_agent())
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _replace_agent(self) -> None:
        with contextlib.suppress(LostError, SetupError):
            # Any request makes the fault backend start a new agent.
            await self.plane.traces()

    def _image(self, target: Target | None = None) -> str:
        target = target or self.spec.target
        recipe = target.recipe()
        assert recipe is not None
        return images.recipe_tag(target, recipe)

    def _service(self, node: Node) -> Service:
        target = self.runs(node.name)
        return target.service(node, site_for_version(self, lambda name: images.program_path(target.recipe(), name)))

    def runs(self, node: str) -> Target:
        """Return the target version that the node runs now, or will run after its next start."""
        return self._versions.of(node)

    async def become(self, node: str, target: Target, wiped: bool = False) -> None:
        """Replace the node's container by one with another image or other arguments, with the same volume and address."""
        self._versions.set(node, target)
        await self._in_thread(self._recreate_node, self._node(node), wiped)

    def offers(self) -> Sequence[Mechanism]:
        """Return the available version and membership changes, as determined when the cluster came up."""
        return self._offers

    # Blocking steps, each in a thread of the pool.

    def _make_network(self) -> CreatedContainers:
        with self._connected_engine.translate_errors("inspecting the images"):
            missing = [tag for tag in (self._image(), images.helper_tag()) if not self._connected_engine.image_id(tag)]
        if missing:
            hint = f"splitbrain prepare {self.spec.target.name} --cluster docker"
            raise SetupError(f"missing image: {', '.join(missing)}", "nothing was started", hint)
        created = CreatedContainers(self._connected_engine, self.run_id, self.spec.owner_pid, self._image())
        with self._connected_engine.translate_errors("reading the containers' limits"):
            created.choose_limits()
        with self._connected_engine.translate_errors("making a network"):
            created.make_network()
            created.make_sdk_volume()
        return created

    def _make_volumes(self) -> dict[str, Any]:
        with self._connected_engine.translate_errors("creating disks for the nodes"):
            names = [node.name for node in self.nodes]
            return docker_volumes.create_disks(self._connected_engine, self.run_id, self.spec.owner_pid, names, self.spec.needs)

    def _make_node(self, node: Node) -> None:
        assert self._created is not None
        with self._connected_engine.translate_errors(f"creating the container of {node.name}"):
            self._created.make_node(node, self._service(node))

    def _read_resident_labels(self, copy_id: str) -> dict[str, str]:
        with self._connected_engine.translate_errors("inspecting the copy"):
            return read_copy_labels(self._connected_engine, copy_id, RESIDENT_ROLE)

    def _follow_log_files(self, resident: Resident) -> None:
        self._containers.follow_log_files(resident.start_process, lambda says: self._emit_threadsafe(Warned(says)))

    def _find_offers(self) -> Sequence[Mechanism]:
        with self._connected_engine.translate_errors("inspecting the images"):
            if self._copy_editor is not None and self._copy_recreator is not None:
                return [*self._copy_editor.list_mechanisms(), self._copy_recreator.describe_mechanism()]
            how = "a new container from the other version's image, with the same volume and address"
            return version_mechanisms(
                self.spec.target, bool(self.spec.attach), how, lambda target: bool(self._connected_engine.image_id(self._image(target)))
            )

    def _recreate_node(self, node: Node, wiped: bool) -> None:
        assert self._created is not None
        with self._connected_engine.translate_errors(f"recreating the container of {node.name}"):
            self._created.remake_node(node, self._service(node), self._image(self.runs(node.name)))
            if wiped:
                self._created.wipe(node)
        self._containers.inspect(node)

    async def _restore_attached(self) -> list[str]:
        """Restart the borrowed containers that a fault stopped, and remove the run's data. Return a message for each failure."""
        if not self.spec.attach.is_borrowed or self._nodes is None:
            await self._report_broken_containers()
            return []
        labels = run_labels(self.run_id, self.spec.owner_pid, "holds")
        problems, moved = await self._in_thread(
            self._nodes.restore, [node for node in self.nodes if node.name not in self.finished], labels
        )
        for name, message in moved.items():  # reported even if the heal failed
            self.spec.emit(AddressChanged(name, message))
        health_report = asyncio.ensure_future(self._report_broken_containers())  # meanwhile, since each of these steps may wait
        if self._started and self.needs_tidying:
            problems += await run_data.tidy_cluster(self.spec, self)
        if self._baseline is not None:
            skipped = {node.name for node in self.nodes if self._nodes.is_stopped(node)} | self.finished
            own_exits = await self._in_thread(self._nodes.list_own_exits, self.nodes)
            for change in await self._in_thread(self._baseline.describe_changes, self.serves, skipped, self.spec.logs, own_exits):
                self.spec.emit(change)
        await health_report
        return problems

    def _take_down(self, keep: bool, problems: list[str]) -> None:
        """Remove what the run created, unless `keep` is set. Raise SetupError with the earlier problems and any new ones."""
        for resource in (self._copy_mover, self._nodes, self._endpoints):
            if resource is not None:
                resource.close()
        with self._connected_engine.translate_errors("removing the run's containers"):
            if (copy := self.spec.attach.copy) and self.run_id in list_hosted_runs(self._connected_engine, copy.id):
                dismiss_resident(self._connected_engine, copy.id)  # the agent is late, and must not meet the next run
            if keep and not self.spec.attach:
                list_command = f"docker ps --filter label={RUN}={self.run_id}"
                heal_command = f"splitbrain heal {self.spec.run_id}"
                self.spec.say(f"the cluster is healed and still running (list it with `{list_command}`); `{heal_command}` removes it")
            else:
                problems += remove_run(self._connected_engine, self.run_id)[1]
                # The undo record goes last, and stays if anything is left, so that `splitbrain heal` can finish the job.
                if not problems:
                    docker_record.remove_record(self._connected_engine, self.run_id)
            remove_abandoned(self._connected_engine)
        self._connected_engine.close()
        if problems:
            raise SetupError(
                "; ".join(problems),
                "everything else is unchanged" if self.spec.attach.is_borrowed else "everything else was removed",
                f"splitbrain heal {self.spec.run_id}",
            )

    def _on_start(self, node: str) -> None:
        """Reapply the active faults to a restarted container. Called in the events thread."""

        def renew() -> None:
            task = asyncio.ensure_future(self._follow_restart(node))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

        with contextlib.suppress(RuntimeError):  # the loop is over
            if self._loop is not None and not self._ending:
                self._loop.call_soon_threadsafe(renew)

    async def _follow_restart(self, node: str) -> None:
        if self._traced_copy is not None:
            with contextlib.suppress(LostError, SetupError):  # the tracer's backend, or the wait for the node, reports it
                await self._traced_copy.adopt([node])
        await self.plane.renew([node])

    def _on_engine_stall(self, lasted_s: float) -> None:
        """Record that the Engine kept a command waiting, so that this is not taken for an outage. Called in the command's thread."""
        if not self._ending:
            self._emit_threadsafe(EngineStalled(round(lasted_s, 3)))
