"""The local cluster: each node is a process in its own network namespace, and all are inside one sandbox (`sandbox.py`).

This is the default cluster. It gives real processes, sockets and faults on any Linux machine, without root or Docker, and its nodes,
networks and mounts always end with the run.

Where namespaces are forbidden, or with SPLITBRAIN_LOCAL=relay, it uses relay mode: nodes are plain processes on loopback addresses that die
with the harness, and TCP relays between them (`RelayLinks`) make the partitions.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib.util
import os
import random
import shutil
import signal
import subprocess
import sys
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import ClassVar

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.backends.client_names import EFFECT as CLIENTS
from splitbrain.harness.clusters.backends.disks import EFFECTS_NEEDING_VOLUME
from splitbrain.harness.clusters.install import volumes
from splitbrain.harness.clusters.install.commands import run_cancellable, run_local_command
from splitbrain.harness.clusters.install.node_versions import NodeVersions, site_for_version, version_mechanisms
from splitbrain.harness.clusters.install.recipes import local_programs, python_packages
from splitbrain.harness.clusters.install.run_password import make_run_password
from splitbrain.harness.clusters.install.sdk_variable import direct_assertions
from splitbrain.harness.clusters.local import sandbox
from splitbrain.harness.clusters.local.leftovers import OWNER_ENV_VAR, diagnose, kill_leftovers, list_live_runs, process_identity
from splitbrain.harness.clusters.local.links import RelayLinks
from splitbrain.harness.clusters.local.net import NETWORK, node_address
from splitbrain.harness.clusters.local.service_process import ServiceProcess, enter_netns
from splitbrain.harness.clusters.local.work_folder import WorkFolder, remove_abandoned_folders
from splitbrain.harness.clusters.relays.callers import NODE_ENV_VAR, RUN_ENV_VAR
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.cluster import ClusterDescribed
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.cluster import (
    EMPTY_ENV,
    ClusterDefaults,
    ClusterSpec,
    Completed,
    Diagnosis,
    HostDefaults,
    LinkController,
    NodeLocation,
    Say,
    SdkOutput,
    Status,
)
from splitbrain.harness.core.protocols.private_targets import MessageTarget
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.platforms import CONTAINER_HINT, explain_linux_need, is_linux, require_linux
from splitbrain.harness.core.util.sdk_output import OutputFolder

BRIDGE, NET = "splitbrain0", "splitbrain"
LAUNCHER = "launcher"
MODE_ENV_VAR = "SPLITBRAIN_LOCAL"
NAMESPACES, RELAY = "namespaces", "relay"
SUBJECT, DOCKER_HINT = "the local cluster", "use --cluster docker"  # for the message on other systems than Linux
FIRST_RELAY_HOST = 110  # last byte of the first relay's loopback address


class LocalCluster(ClusterDefaults, HostDefaults):
    """The `Cluster`, `Site` and `AgentHost` of one local run."""

    name: ClassVar[str] = "local"
    keeps: ClassVar[bool] = True  # supports --keep
    holds: ClassVar[bool] = True  # the sandbox ends with the harness, so --keep must keep the command running
    traces_calls: ClassVar[bool] = True  # supports crash points
    lacks: Mapping[str, str] = {"dns": "nodes of the local cluster do not use a DNS server"}
    _why_relay: ClassVar[str] = "not checked yet"  # why relay mode is used; "" once `enclose` has found namespaces usable

    def __init__(self, spec: ClusterSpec) -> None:
        self.spec, self.nodes, self.options, self.run_id = spec, spec.nodes, spec.options, spec.run_id
        self.mode = RELAY if self._why_relay else NAMESPACES
        self.password = make_run_password() if self.mode == RELAY else ""  # no other user can enter the namespaces
        rng = random.Random(spec.run_id)
        self.loopback = f"127.{rng.randint(64, 250)}.{rng.randint(1, 250)}."
        self.links: LinkController | None = None
        self.network = spec.target.network if isinstance(spec.target, MessageTarget) else None
        self.relays = RelayLinks(spec.run_id) if self.mode == RELAY and self.network is None else None
        self.links = self.network or self.relays
        if self.network is not None:
            self.lacks = {**self.lacks, CLIENTS: "clients of these nodes have no connections that could be blocked"}
        self.plane = AgentBackend(self, spec.emit, spec.say)
        self.programs: dict[str, Path] = {}
        self.running: dict[str, ServiceProcess] = {}
        self.versions = NodeVersions(spec.target)
        self.node_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)  # lock for starts and kills of a node
        self._work = WorkFolder(spec.work, spec.run_id, self.mode == NAMESPACES)
        self.root = self._work.path
        self.record = str(self.root / "record")  # this run's own record of original values
        self._sdk_folders = {node.name: OutputFolder(str(self.root / node.name / "sdk")) for node in self.nodes}
        self._devices: dict[str, str] = {}
        self._device_fds: list[int] = []  # open loop devices; each is freed when it is neither mounted nor open

    @classmethod
    def enclose(cls, main: Callable[[], int]) -> int:
        """Run `main` inside the sandbox. If namespaces are forbidden, run it in this process, in relay mode."""
        require_linux(SUBJECT, DOCKER_HINT)
        os.environ[OWNER_ENV_VAR] = process_identity(os.getpid())
        LocalCluster._why_relay = ""
        if os.environ.get(MODE_ENV_VAR) == RELAY:
            LocalCluster._why_relay = f"{MODE_ENV_VAR}={RELAY} is set"
            return main()
        try:
            return sandbox.run_in_sandbox(main)
        except sandbox.NamespacesForbidden as error:
            LocalCluster._why_relay = str(error)
            return main()

    @classmethod
    def diagnose(cls) -> Sequence[Diagnosis]:
        """Report what the local cluster can do on this machine."""
        if why := explain_linux_need(SUBJECT):
            return [Diagnosis("local nodes", False, why, DOCKER_HINT)]
        return diagnose(sandbox.sandbox_unavailable_reason())

    @classmethod
    def prepare(cls, target: Target, offline: bool, say: Say, attach: bool = False) -> None:
        """Fetch the nodes' programs into the cache."""
        require_linux(SUBJECT, CONTAINER_HINT if isinstance(target, MessageTarget) else DOCKER_HINT)
        recipe = target.recipe()
        if recipe is not None:
            local_programs(recipe, offline, say)

    @classmethod
    def heal_leftovers(cls, everyone: bool, say: Say) -> tuple[int, int]:
        """Kill the nodes of dead runs. Only relay mode can leave any."""
        return _remove_leftovers(everyone, say) if is_linux() else (0, 0)

    @classmethod
    def list_live_runs(cls) -> list[str]:
        """Describe the runs in progress whose nodes `heal --all` would kill."""
        return list_live_runs() if is_linux() else []

    @classmethod
    def heal_named_run(cls, run_id: str, even_if_live: bool, say: Say) -> tuple[int, int]:
        """Kill the nodes of one run."""
        return _remove_leftovers(even_if_live, say, only=run_id) if is_linux() else (0, 0)

    @classmethod
    def heal_run(cls, run_id: str, say: Say) -> tuple[int, int]:
        """Kill the nodes of one run whose process has died."""
        return _remove_leftovers(False, say, only=run_id)

    async def up(self) -> None:
        """Create the network and the folders, start the agent."""
        recipe = self.spec.target.recipe()
        assert recipe is not None, "verified by the preflight check"
        self.programs = local_programs(recipe, True, self.spec.say)
        self._work.create()
        if self.spec.needs & EFFECTS_NEEDING_VOLUME:
            await self._make_volumes()
        for node in self.nodes:
            for folder in (self.data(node), self.conf(node)):
                Path(folder).mkdir(parents=True, exist_ok=True)
        if self.network is not None:
            await self.network.open(self.spec)
        if self.mode == NAMESPACES:
            await self._make_network()
        elif self.relays is not None:
            self.spec.say(f"namespaces are not available ({self._why_relay}): nodes run on loopback behind relays")
            ports = sorted(self.spec.target.ports.values())
            places = {node.name: {"relay": self.address(node), "listen": self.listen(node), "ports": ports} for node in self.nodes}
            await self.relays.open(places)
        await asyncio.gather(self.plane.open(), self._open_tracer())

    async def _open_tracer(self) -> None:
        """Start the tracer of system calls, and store the launcher for the services, if the run needs them."""
        await self.plane.points.open([*_agent_program(), "trace", self.run_id], self.spec.needs)
        if self.plane.points.launcher:
            (self.root / LAUNCHER).write_bytes(self.plane.points.launcher)
            (self.root / LAUNCHER).chmod(0o755)

    async def _make_volumes(self) -> None:
        """Create a file system for each node, which ends with the sandbox. On failure, the faults that need one are skipped."""
        if self.mode == RELAY:
            fix = "run as root on a machine that allows namespaces"
            self.volumes = {"works": False, "why": "relay mode has no separate file systems for nodes", "mend": fix}
            return
        image = {node.name: str(self.root / volumes.image_name(self.run_id, node.name)) for node in self.nodes}
        places = {node.name: {"image": image[node.name], "mount": self._disk(node)} for node in self.nodes}
        argv = [*_agent_program(), *volumes.make_arguments(self.run_id, places, autoclear=True, needs=self.spec.needs)]
        result = await asyncio.to_thread(subprocess.run, argv, capture_output=True, text=True, timeout=60, stdin=subprocess.DEVNULL)
        self.volumes = volumes.parse_volume_report(result.returncode, result.stdout, result.stderr)
        self._devices = dict(self.volumes.get("devices", {}))
        self._device_fds = [os.open(device, os.O_RDONLY | os.O_CLOEXEC) for device in self._devices.values()]

    async def _make_network(self) -> None:
        (self.root / "net").mkdir(parents=True, exist_ok=True)
        names = [node.name for node in self.nodes]
        argv = [sys.executable, "-I", "-m", "splitbrain.harness.clusters.local.net", str(self.root / "net"), BRIDGE, NETWORK, *names]
        result = await asyncio.to_thread(subprocess.run, argv, capture_output=True, text=True, timeout=60)
        if result.returncode:
            message = (result.stderr or result.stdout).strip().rpartition("\n")[2]
            raise SetupError(
                f"the nodes' network could not be created: {message}",
                "nothing was run",
                f"run `splitbrain doctor` to see what is missing, or set {MODE_ENV_VAR}={RELAY}, which does not need it",
            )

    async def probe(self) -> Mapping[str, Mechanism]:
        """Return the available fault mechanisms, by bringing the cluster up with nodes that run nothing."""
        await self.up()
        return await self.plane.mechanisms()

    async def start(self, nodes: Sequence[str]) -> None:
        """Start services that are down."""
        for node in self._nodes_named(nodes):
            async with self.node_locks[node.name]:
                current = self.running.get(node.name)
                if current is not None:
                    if current.exit_code is None:
                        continue
                    await current.kill()  # remaining processes of its service
                    current.close()
                self._start(node)
                if self.plane.points.launcher:
                    await self.plane.points.adopt(node.name, self.running[node.name].pid, self.data(node))
        await asyncio.sleep(0)

    def _start(self, node: Node) -> None:
        self._sdk_folders[node.name].prepare_start()
        service = direct_assertions(self._service(node), self._sdk_folders[node.name].path)
        for name, content in service.files.items():
            path = Path(self.conf(node)) / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content)
        env = {**self._packages(node.name), **service.env, RUN_ENV_VAR: self.run_id, NODE_ENV_VAR: node.name}
        log = self.spec.logs / node.name / "service.log"

        def on_exit(code: int) -> None:
            if not process.expected:
                message = f"was killed by signal {signal.Signals(-code).name}" if code < 0 else f"exited with code {code}"
                self.spec.emit(UnexpectedExit(node.name, code, f"{node.name} {message} unexpectedly{process.last_output}"))

        argv = [str(self.root / LAUNCHER), *service.argv] if self.plane.points.launcher else service.argv
        try:
            process = ServiceProcess(argv, env, self.data(node), self._netns(node.name), log, on_exit)
        except (OSError, subprocess.SubprocessError) as error:
            raise SetupError(
                f"{node.name} could not be started: {error}",
                "the other nodes are stopped",
                f"check that {service.argv[0]} starts when you run it manually",
            ) from error
        self.running[node.name] = process

    def _service(self, node: Node) -> Service:
        target = self.runs(node.name)
        recipe = target.recipe()
        if recipe is None or recipe == self.spec.target.recipe():
            return target.service(node, self)
        programs = local_programs(recipe, True, self.spec.say)
        return target.service(node, site_for_version(self, lambda name: str(programs[name]), lambda name: str(recipe.files[name])))

    def _packages(self, node: str) -> dict[str, str]:
        """Return the environment that lets a node's Python find the packages of its recipe."""
        recipe = self.runs(node).recipe()
        return python_packages(recipe, True, self.spec.say) if recipe is not None else {}

    def runs(self, node: str) -> Target:
        """Return the target version that the node runs now, or will run after its next start."""
        return self.versions.of(node)

    async def become(self, node: str, target: Target, wiped: bool = False) -> None:
        """Make the node run `target` from its next start on. With `wiped`, also delete its data."""
        async with self.node_locks[node]:
            self.versions.set(node, target)
            if wiped:
                (named_node,) = self._nodes_named([node])
                await asyncio.to_thread(_empty_folder, Path(self.data(named_node)))

    def offers(self) -> Sequence[Mechanism]:
        """Return the available version and membership changes."""

        def ready(target: Target) -> bool:
            recipe = target.recipe()
            try:
                return recipe is not None and bool(local_programs(recipe, True, self.spec.say))
            except SetupError:
                return False

        return version_mechanisms(self.spec.target, False, "the other version's program, on the same data", ready)

    async def kill(self, nodes: Sequence[str]) -> None:
        """SIGKILL all processes of the nodes at once."""
        await asyncio.gather(*(self._kill(name) for name in nodes))

    async def _kill(self, name: str) -> None:
        if name in self.running:
            self.running[name].end_grace_period()  # a stop holds the lock
        async with self.node_locks[name]:  # not during a restart, or it would kill the new process too
            if name in self.running:
                await self.running[name].kill()

    async def stop(self, nodes: Sequence[str], limit_s: float) -> list[str]:
        """Send SIGTERM to the services, and return the nodes that had to be killed."""
        graceful_exits = await asyncio.gather(*(self._stop(name, limit_s) for name in nodes))
        return [name for name, graceful in zip(nodes, graceful_exits, strict=True) if not graceful]

    async def _stop(self, name: str, limit_s: float) -> bool:
        async with self.node_locks[name]:
            return name not in self.running or await self.running[name].stop(limit_s)

    async def status(self, node: str) -> Status:
        """Return the state of a node's service."""
        process = self.running.get(node)
        if process is None:
            return Status(False, detail="never started")
        code = process.exit_code
        return Status(code is None, [process.pid] if code is None else [], code)

    async def place(self, node: str) -> NodeLocation:
        """Return a node's current processes, namespace and addresses."""
        status = await self.status(node)
        named_node = next(each for each in self.nodes if each.name == node)
        bridges = {NET: BRIDGE} if self.relays is None else {}
        device = self._devices.get(node, "")
        disk = self._disk(named_node) if device else ""
        return NodeLocation(
            status.pids, self._netns(node), [(NET, self.address(named_node))], bridges, "", self.data(named_node), disk, device
        )

    async def exec(self, node: str, argv: Sequence[str], timeout_s: float = 30.0, env: Mapping[str, str] = EMPTY_ENV) -> Completed:
        """Run a command in the node's namespaces. It is killed on cancellation, and on a timeout, which gives exit code 124."""
        netns = self._netns(node)
        node_env = {**self._packages(node), RUN_ENV_VAR: self.run_id, NODE_ENV_VAR: node}
        enter_namespace = (lambda: enter_netns(netns)) if netns else None
        return await run_cancellable(lambda stop: run_local_command(argv, {**env, **node_env}, timeout_s, stop, enter_namespace))

    async def put(self, node: str, path: str, content: bytes) -> None:
        """Write a file of a node (paths below its data or conf folder)."""
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_bytes(content)

    async def get(self, node: str, path: str) -> bytes:
        """Read a file of a node."""
        return Path(path).read_bytes()

    async def read_sdk_output(self) -> list[SdkOutput]:
        """Return what is new in the nodes' assertions."""
        return [SdkOutput((node,), piece) for node, folder in self._sdk_folders.items() for piece in folder.read()]

    def address(self, node: Node) -> str:
        """Return the address that peers use: the node's own, or its relay's."""
        return node_address(node.index) if self.relays is None else f"{self.loopback}{FIRST_RELAY_HOST + node.index}"

    def listen(self, node: Node) -> str:
        """Return the address that the node's service binds."""
        return node_address(node.index) if self.relays is None else f"{self.loopback}{node.index + 11}"

    def endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return the node's own address and port: clients bypass the relays between nodes."""
        return self.listen(node), port

    def data(self, node: Node) -> str:
        return f"{self._disk(node)}/{volumes.DATA_FOLDER}" if node.name in self._devices else str(self.root / node.name / "data")

    def conf(self, node: Node) -> str:
        return str(self.root / node.name / "conf")

    def program(self, name: str) -> str:
        return str(self.programs[name])

    def file(self, name: str) -> str:
        recipe: Recipe | None = self.spec.target.recipe()
        assert recipe is not None
        return str(recipe.files[name])

    def agent_argv(self) -> Sequence[str]:
        """Return the command that runs the fault agent as a child process."""
        return [*_agent_program(), "of", self.run_id]

    def describe(self) -> ClusterDescribed:
        """Describe what was created, for events and the report."""
        message = "each node in a network namespace" if self.relays is None else f"nodes on loopback behind relays: {self._why_relay}"
        if self.network is not None:
            message = f"each node is a process; their network is {self.network.mechanism}"
        addresses = {node.name: self.listen(node) for node in self.nodes}
        endpoints = {name: f"its own address {address}" for name, address in addresses.items()}
        return ClusterDescribed(self.name, self.mode, message, endpoints, addresses, networks=[NETWORK])

    async def down(self, keep: bool = False) -> None:
        """Kill all nodes and the agent, and remove their data. A second call does nothing."""
        # The agent goes first, since it needs the nodes' namespaces to undo its faults.
        await self.plane.close()
        with contextlib.suppress(TimeoutError):
            await self.kill(list(self.running))
        await self.plane.points.close()
        for process in self.running.values():
            process.close()
        if self.relays is not None:
            await self.relays.close()
        if self.network is not None:
            await self.network.close()
        # Unmount the namespace files and the disks (2 is MNT_DETACH), since mount points cannot be deleted.
        if self.mode == NAMESPACES and (self.root / "net").is_dir():
            for node in self.nodes:
                with contextlib.suppress(OSError):
                    sandbox.call_libc("umount2", os.fsencode(self.root / "net" / node.name), 2)
            with contextlib.suppress(OSError):
                sandbox.call_libc("umount2", os.fsencode(self.root / "net"), 2)
        for node in self.nodes if self._devices else ():
            with contextlib.suppress(OSError):
                sandbox.call_libc("umount2", os.fsencode(self._disk(node)), 2)
        # Once unmounted, a loop device is freed when its last descriptor closes.
        while self._device_fds:
            os.close(self._device_fds.pop())
        self._work.remove()

    def _disk(self, node: Node) -> str:
        """Return the mount point of a node's own file system."""
        return str(self.root / node.name / "disk")

    def _netns(self, node: str) -> str:
        return str(self.root / "net" / node) if self.mode == NAMESPACES else ""

    def _nodes_named(self, names: Sequence[str]) -> list[Node]:
        return [node for node in self.nodes if node.name in names]


def _remove_leftovers(everyone: bool, say: Say, only: str = "") -> tuple[int, int]:
    """Kill nodes, and remove the folders of dead runs. A live run removes its own. Return the counts (removed, failed)."""
    killed, surviving = kill_leftovers(everyone, say, only=only)
    removed, remaining = remove_abandoned_folders(say, only)
    return killed + removed, surviving + remaining


def _empty_folder(folder: Path) -> None:
    """Remove a folder's content, but keep the folder, since it may be a mount point."""
    for path in folder.iterdir():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()


def _agent_program() -> list[str]:
    package_spec = importlib.util.find_spec("splitbrain.nemeses")
    assert package_spec is not None and package_spec.submodule_search_locations
    return [sys.executable, "-I", "-u", str(Path(next(iter(package_spec.submodule_search_locations))) / "agent")]
