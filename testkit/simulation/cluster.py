"""The simulated cluster, and the copies that it attaches to. A Compose file describes its store under the key `x-store`."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import tempfile
from collections.abc import AsyncIterator, Collection, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.detection import assign_instances, select_instance_nodes
from splitbrain.harness.core.decisions.overload import CPU, WINDOW_S
from splitbrain.harness.core.events.cluster import ClusterDescribed
from splitbrain.harness.core.events.projects import RestartPolicies
from splitbrain.harness.core.events.run import Overloaded
from splitbrain.harness.core.protocols.cluster import ClusterDefaults, ClusterSpec, Completed, Status
from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.copies import Copy, CopySource, PendingChange
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.records.hosts import Hosting, Placement
from splitbrain.harness.core.records.restarts import NO_POLICY
from splitbrain.harness.core.util import clock
from splitbrain.harness.store.logs import SERVICE_LOG
from testkit.simulation.addresses import SimulatedMover, get_address
from testkit.simulation.applying import SimulatedApplier
from testkit.simulation.faults import SimulatedFaults
from testkit.simulation.recreation import DATA_FOLDER, SimulatedRecreator
from testkit.simulation.restarts import SimulatedRestarter
from testkit.simulation.servers import DOWN, Server
from testkit.simulation.stores import CRASH_LINE, STUCK_LINE, Mishap, Store
from testkit.simulation.target import CONTROLLER_PROGRAM, PROGRAM
from testkit.simulation.truth import write_truth
from testkit.simulation.world import TICK_S, World, load_world, open_world, save_world

CLUSTER = f"{__name__}:SimulatedCluster"
STORE_KEY, PROJECT = "x-store", "simulation"
WORLD_FILE = "world"
RETRY_S = 1.0  # how often a stuck node logs its line
WRITES_BEFORE_MISHAP = 10


class Project:
    """A world's nodes as a survey sees them."""

    left_out = ()

    def __init__(self, world: World) -> None:
        self._world = world
        self.seen = {server.name: self._inspect(server) for server in world.servers.values()}
        self.nodes = [Node(node, index, each.service, each.name) for index, (node, each) in enumerate(self.seen.items())]

    async def site(self, instances: Mapping[str, Instance], ports: Mapping[str, int], options: Mapping[str, Any]) -> ClientSite:
        site = ClientSite(select_instance_nodes(self.nodes, instances, self.seen), options, lambda node, port: (node.label, port))
        site.world = self._world
        return site

    def _inspect(self, server: Server) -> Container:
        command: tuple[str, ...] = (CONTROLLER_PROGRAM if server is self._world.controller else PROGRAM,)
        if server is self._world.founder:
            command += ("--found",)
        process = ("sh", "start.sh") if server.is_stuck else command
        name, networks = f"{PROJECT}_{server.service}_1", {"default": get_address(server.name, server.moves)}
        has_policy = self._world.store.restart != NO_POLICY
        return Container(
            name=name,
            service=server.service,
            command=command,
            processes=(process,),
            first_process=process if self._world.store.obeys_stop else ("/bin/bash", "start.sh"),
            networks=networks,
            has_restart_policy=has_policy,
        )


class Copies:
    """A copy is a new world, which is stored beside the copy's Compose file."""

    @contextlib.contextmanager
    def open_copy(self, source: CopySource) -> Iterator[Copy]:
        switches = [msgspec.json.decode(Path(file).read_bytes())[STORE_KEY] for file in source.files]
        store = msgspec.convert({name: value for each in switches for name, value in each.items()}, Store)
        change = PendingChange(Path(source.change).name, source.change) if source.change else None
        with tempfile.TemporaryDirectory(prefix="simulation-") as folder:
            file = Path(shutil.copy(source.files[0], folder))
            world = World(store)
            save_world(world, file.with_name(WORLD_FILE))
            placements = {
                each.service: Placement(each.service, host) for each, host in zip(world.servers.values(), store.hosts, strict=False)
            }
            yield Copy(Path(folder).name, PROJECT, str(file), host=CLUSTER, change=change, hosting=Hosting(placements=placements))

    @contextlib.asynccontextmanager
    async def open_project(self, copy: Copy) -> AsyncIterator[Project]:
        with open_world(Path(copy.file).with_name(WORLD_FILE)) as world:
            yield Project(world)


class SimulatedCluster(ClusterDefaults):
    """One run on a copy. It writes the truth into the run's folder."""

    name, keeps, copy_host = "simulated", False, Copies()

    def __init__(self, spec: ClusterSpec) -> None:
        assert spec.attach.copy is not None, "the simulated cluster needs --compose FILE"
        self._spec, self._file = spec, Path(spec.attach.copy.file).with_name(WORLD_FILE)
        self._origin_ns = clock.monotonic_ns()  # no virtual time has passed since the run's first event
        self.options, self.run_id = spec.options, spec.run_id
        self.world = load_world(self._file)
        self.world.begin_run()
        self.plane = SimulatedFaults(self.world)
        self.mover = SimulatedMover(self.world)
        self.recreator = SimulatedRecreator(self.world, self.plane, spec.emit)
        if (change := spec.attach.copy.change) is not None:
            self.applier = SimulatedApplier(self.world, self.plane, spec.emit, change)
        project = Project(self.world)
        self.nodes, self.apart = assign_instances(spec.target, project.nodes, project.seen)
        self.restarter = SimulatedRestarter(self.world, self.nodes, spec.emit)
        self._tasks: list[asyncio.Task[None]] = []

    @classmethod
    def prepare(cls, *_: Any, **__: Any) -> None:
        pass

    async def up(self) -> None:
        for node in self.nodes:
            (self._spec.logs / node.name).mkdir(parents=True, exist_ok=True)
            self._log(node.name, "ready to accept connections")
        self._spec.emit(RestartPolicies(await self.restarter.describe_host()))
        self._tasks.append(asyncio.create_task(self._log_retries()))
        is_first_run = len(list(self._spec.logs.parent.parent.glob("*/plan.toml"))) == 1
        mishaps = self.world.store.mishaps if is_first_run else ()
        if mishaps:
            self._tasks.append(asyncio.create_task(self._cause_mishaps(mishaps)))
        if self.world.store.overloaded or "overload" in mishaps:
            self._tasks.append(asyncio.create_task(self._report_overload()))

    async def status(self, node: str) -> Status:
        return Status(running=not self.world.conditions.has(DOWN, node))

    async def read_containers(self) -> Mapping[str, Container]:
        return {node: msgspec.structs.replace(each, data_folders=(DATA_FOLDER,)) for node, each in Project(self.world).seen.items()}

    async def put(self, node: str, path: str, content: bytes) -> None:
        self.world.servers[node].files.add(path)

    async def get(self, node: str, path: str) -> bytes:
        if path not in self.world.servers[node].files:
            raise FileNotFoundError(path)
        return b""

    async def exec(self, node: str, argv: Sequence[str]) -> Completed:
        assert argv[0] == "rm", "a node has no other program"
        self.world.servers[node].files.difference_update(argv[1:])
        return Completed(0, "", "")

    def describe(self) -> ClusterDescribed:
        return ClusterDescribed(self.name, "simulated", endpoints={}, networks=[])

    async def down(self, keep: bool = False) -> None:
        for task in self._tasks:
            task.cancel()
        await self.plane.heal(closing=True)
        self.world.advance()
        write_truth(self._spec.logs.parent, self.world.tell_truth())
        save_world(self.world, self._file)

    def _log(self, node: str, line: str) -> None:
        stamp = datetime.fromtimestamp(clock.time(), UTC).time().isoformat("milliseconds")
        with (self._spec.logs / node / SERVICE_LOG).open("a") as file:
            file.write(f"{stamp} {line}\n")

    async def _log_retries(self) -> None:
        while True:
            await asyncio.sleep(RETRY_S)
            for server in self.world.servers.values():
                if server.is_stuck and not self.world.conditions.has(DOWN, server.name):
                    self._log(server.name, STUCK_LINE)

    async def _cause_mishaps(self, mishaps: Collection[Mishap]) -> None:
        while self.world.count_writes() < WRITES_BEFORE_MISHAP:
            await asyncio.sleep(TICK_S)
        if "crash" in mishaps:
            self._log(self.nodes[0].name, CRASH_LINE)
            self.world.note_crash(self.nodes[0].name)
        if "loss" in mishaps:
            self.world.forget_write(WRITES_BEFORE_MISHAP // 2)

    async def _report_overload(self) -> None:
        while True:
            since_ns = clock.monotonic_ns() - self._origin_ns
            await asyncio.sleep(WINDOW_S)
            self._spec.emit(Overloaded(since=since_ns, lacks=CPU))
