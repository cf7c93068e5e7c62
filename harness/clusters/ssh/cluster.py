"""The ssh cluster: one node on each host, in the order given, with a fault agent that runs as root. Nothing is installed or left behind.

This tests systems on machines and VMs with their own kernels, disks and networks. `host.py` controls one machine, a supervisor process
there (`supervisor.py`) runs its service, and `fleet.py` drives the agents.

Cleanup does not depend on the controller. Everything that a run starts on a host is tied to an ssh connection: if the harness is killed or
the network fails, each host kills its service, heals its faults and removes the run's directory on its own. For the same reason a cluster
cannot be kept after a run.
"""

from __future__ import annotations

import asyncio
import contextlib
import platform
import secrets
import shlex
import threading
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, ClassVar, TypeVar

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.backends.disks import EFFECTS_NEEDING_VOLUME
from splitbrain.harness.clusters.backends.fleet import AgentFleet
from splitbrain.harness.clusters.backends.fleet_links import PEER_NETWORK
from splitbrain.harness.clusters.install.commands import wrap_kill_on_eof
from splitbrain.harness.clusters.install.node_versions import NodeVersions, site_for_version, version_mechanisms
from splitbrain.harness.clusters.install.recipes import local_programs
from splitbrain.harness.clusters.install.run_password import make_run_password
from splitbrain.harness.clusters.ssh import pipe as ssh_pipe
from splitbrain.harness.clusters.ssh.bundles import Bundles, without_python
from splitbrain.harness.clusters.ssh.disks import HostDisk
from splitbrain.harness.clusters.ssh.files import run_directory
from splitbrain.harness.clusters.ssh.forward import PortForward
from splitbrain.harness.clusters.ssh.host import REPLY_TIMEOUT_S, NodeHost, SupervisorError
from splitbrain.harness.clusters.ssh.hosts import parse_hosts
from splitbrain.harness.clusters.survey.reachability import try_connect
from splitbrain.harness.core.errors import LostError, SetupError, UsageError
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.cluster import ClusterDescribed, EndpointsChosen, HostLost, SshHost
from splitbrain.harness.core.events.exits import StartFailed, UnexpectedExit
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
from splitbrain.harness.core.protocols.recipe import Service
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import finish_all
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER

T = TypeVar("T")
THREADS = 32
EXEC_GRACE_S = 5.0
NODE_ENV_VAR, RUN_ENV_VAR = "SPLITBRAIN_NODE", "SPLITBRAIN_RUN"


class SshCluster(ClusterDefaults, HostDefaults):
    """The `Cluster`, `Site` and `AgentHost` of one run on hosts reached by ssh."""

    name: ClassVar[str] = "ssh"
    keeps: ClassVar[bool] = False
    links: LinkController | None = None
    lacks: Mapping[str, str] = {"shape:hold": "it queues frames on a bridge that all nodes share, and hosts have none"}

    def __init__(self, spec: ClusterSpec) -> None:
        self.spec, self.options, self.run_id = spec, spec.options, spec.run_id
        self.password = make_run_password()
        hosts = parse_hosts(spec.ssh.hosts)
        if len(spec.nodes) > len(hosts):
            raise UsageError(
                f"{len(spec.nodes)} nodes but {len(hosts)} hosts: each node needs its own host",
                way_out="add hosts to --ssh-hosts, or lower --nodes",
            )
        self.nodes: Sequence[Node] = [Node(node.name, node.index, node.role, str(host)) for node, host in zip(spec.nodes, hosts)]
        self._hosts = {
            node.name: NodeHost(host, spec.ssh, spec.run_id, spec.logs / node.name / "service.log", *self._host_callbacks(node.name))
            for node, host in zip(spec.nodes, hosts)
        }
        self._ports = sorted(set(spec.target.ports.values()))
        self._disks: dict[str, HostDisk] = {}  # separate disks for nodes, if the run needs them
        self.plane = AgentBackend(self, spec.emit, spec.say)
        self._pool = ThreadPoolExecutor(THREADS, "ssh")
        self._forwards: dict[tuple[str, int], PortForward] = {}
        self._bundles = Bundles(run_directory(spec.run_id), spec.say)
        self._copied: set[str] = set()  # folders of the bundles already copied to the hosts
        self._copying = asyncio.Lock()
        self._versions = NodeVersions(spec.target)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._started = self._ended = False
        self._node_locks = {node.name: threading.Lock() for node in self.nodes}  # locks for starts and kills of a node

    @classmethod
    def diagnose(cls) -> Sequence[Diagnosis]:
        """Report that there is nothing to check without hosts."""
        return [Diagnosis("hosts", False, "no hosts were given", "splitbrain doctor --ssh-hosts user@h1,h2,h3")]

    @classmethod
    def prepare(cls, target: Target, offline: bool, say: Say, attach: bool = False) -> None:
        """Fetch the programs into the local cache; a run copies them to the hosts."""
        recipe = target.recipe()
        if recipe is not None:
            local_programs(without_python(recipe), offline, say, here=False)

    @classmethod
    def heal_named_run(cls, run_id: str, even_if_live: bool, say: Say) -> tuple[int, int]:
        """Do nothing, like `heal_leftovers`."""
        return 0, 0

    @classmethod
    def heal_leftovers(cls, everyone: bool, say: Say) -> tuple[int, int]:
        """Do nothing: `splitbrain heal --ssh-hosts` heals the hosts that it is given."""
        return 0, 0

    async def up(self) -> None:
        """Connect to all hosts concurrently, copy the files, and start the supervisors, firewalls and fault agents."""
        self._loop = asyncio.get_running_loop()
        first_bundle, machine = self._bundles.of(self.spec.target), platform.machine()
        await self._for_each_host(lambda host: host.open(first_bundle, machine), self._hosts)
        self._copied.add(first_bundle.folder)
        for host in self._hosts.values():
            if host.connection.accepted:
                self.spec.say(host.connection.accepted)
        duplicates = [address for address, times in Counter(host.address for host in self._hosts.values()).items() if times > 1]
        if duplicates:
            names = ", ".join(host.host.name for host in self._hosts.values() if host.address == duplicates[0])
            raise SetupError(
                f"{names} have the same address {duplicates[0]}",
                "nothing was started",
                "give each host its own address: --ssh-hosts h1=ADDRESS,h2=ADDRESS",
            )
        peers = [address for host in self._hosts.values() for address in host.addresses]
        await self._for_each_host(lambda host: host.install_firewall(self.run_id, self._ports, peers), self._hosts)
        if self.spec.needs & EFFECTS_NEEDING_VOLUME:
            disks = await asyncio.gather(
                *(self._in_thread(HostDisk, host, self.run_id, name, self.spec.needs) for name, host in self._hosts.items())
            )
            self._disks = dict(zip(self._hosts, disks, strict=True))
            self.volumes = {name: disk.volume for name, disk in self._disks.items()}
        # Copy other versions now, so that a later start need not wait for them.
        for version in self.spec.target.versions if "version" in self.spec.needs else ():
            if self._bundles.is_prepared(other := self.spec.target.at(version)):
                await self._copy(other)
        await self.plane.open()

    async def start(self, nodes: Sequence[str]) -> None:
        """Start the services that are down. A failure raises on the first start; later it emits a `start-failed` event."""
        results = await asyncio.gather(*(self._in_thread(self._start, self._node(name)) for name in nodes), return_exceptions=True)
        for name, result in zip(nodes, results, strict=True):
            if isinstance(result, SetupError) and self._started:
                self.spec.emit(StartFailed(name, result.seen))
            elif isinstance(result, BaseException):
                raise result
        if not self._started:
            await self._first_start()

    async def kill(self, nodes: Sequence[str]) -> None:
        """SIGKILL all processes of these nodes at once."""
        try:
            await self._for_each_host(lambda host: host.request("kill"), nodes)
        except SupervisorError as error:
            raise OSError(str(error)) from error

    async def stop(self, nodes: Sequence[str], limit_s: float) -> Sequence[str]:
        """Send SIGTERM to the services, and return the nodes that had to be killed after `limit_s`."""
        within = limit_s + REPLY_TIMEOUT_S
        requests = (self._in_thread(partial(self._hosts[name].request, "stop", within, limit_s=limit_s)) for name in nodes)
        try:
            answers = await asyncio.gather(*requests)
        except SupervisorError as error:
            raise OSError(str(error)) from error
        return [name for name, answer in zip(nodes, answers, strict=True) if answer["late"]]

    async def status(self, node: str) -> Status:
        """Return the state of a node's service."""
        answer = await self._in_thread(self._hosts[node].request, "status")
        return Status(answer["running"], answer["pids"], answer["code"])

    async def place(self, node: str) -> NodeLocation:
        """Return the node's current processes, and those addresses of its host that no other host has."""
        answer = await self._in_thread(self._hosts[node].request, "status")
        place = NodeLocation(answer["pids"], "", self.addresses(node), data=self._data(node))
        disk = self._disks.get(node)
        return place if disk is None or not disk.device else place._replace(disk=disk.mount, device=disk.device)

    def addresses(self, node: str) -> list[tuple[str, str]]:
        """Return (network, address) for the node's peer address, and for other addresses that only its host has.

        Several hosts may have the same address on a local bridge; such addresses are left out.
        """
        others = {address for name, host in self._hosts.items() if name != node for address in host.addresses}
        host = self._hosts[node]
        own = [(node, address) for address in host.addresses if address != host.address and address not in others]
        return [(PEER_NETWORK, host.address), *own]

    async def exec(self, node: str, argv: Sequence[str], timeout_s: float = 30.0, env: Mapping[str, str] = EMPTY_ENV) -> Completed:
        """Run a command on the node's host as the ssh user. It is killed on cancellation, and on a timeout, which gives code 124."""
        host, name = self._hosts[node], secrets.token_hex(4)
        node_env = {**self._bundles.of(self.runs(node)).env, **env, RUN_ENV_VAR: self.run_id, NODE_ENV_VAR: node}
        request = {"name": name, "argv": wrap_kill_on_eof(argv), "env": node_env, "cwd": self._data(node), "timeout_s": timeout_s}
        try:
            answer = await self._in_thread(lambda: host.request("exec", timeout_s + EXEC_GRACE_S, **request))
        except asyncio.CancelledError:
            await self._in_thread(lambda: host.request("end_exec", name=name))
            raise
        return Completed(answer["code"], answer["out"], answer["err"])

    async def put(self, node: str, path: str, content: bytes) -> None:
        """Write a file, and create its folders."""
        await self._file_operation(node, lambda: self._hosts[node].put(path, content, ""))

    async def get(self, node: str, path: str) -> bytes:
        """Read a file. Raise FileNotFoundError if it does not exist."""
        return await self._file_operation(node, lambda: self._hosts[node].get(path))

    async def read_sdk_output(self) -> list[SdkOutput]:
        """Return what is new in the nodes' assertions. If a host fails, raise its error, unless that would drop the output of another."""
        answers = await asyncio.gather(
            *(self._in_thread(host.request, "sdk_read") for host in self._hosts.values()), return_exceptions=True
        )
        outputs = []
        for node, answer in zip(self._hosts, answers, strict=True):
            if not isinstance(answer, BaseException):
                outputs += [SdkOutput((node,), piece) for piece in answer["pieces"]]
        errors = [answer for answer in answers if isinstance(answer, BaseException)]
        if errors and not outputs:
            raise errors[0]
        return outputs

    def address(self, node: Node) -> str:
        """Return the address that the node's peers use."""
        return self._hosts[node.name].address

    def listen(self, node: Node) -> str:
        """Return the address that the node's service binds, which is the one that its peers use."""
        return self.address(node)

    def endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return where clients reach this port: at the host's address, or at a local port forwarded through ssh."""
        forward = self._forwards.get((node.name, port))
        return forward.listens if forward is not None else (self.address(node), port)

    def data(self, node: Node) -> str:
        return self._data(node.name)

    def conf(self, node: Node) -> str:
        return f"{self._hosts[node.name].directory}/conf"

    def program(self, name: str) -> str:
        return self._bundles.of(self.spec.target).program(name)

    def file(self, name: str) -> str:
        return self._bundles.of(self.spec.target).file(name)

    def runs(self, node: str) -> Target:
        """Return the target version that the node runs now, or will run after its next start."""
        return self._versions.of(node)

    async def become(self, node: str, target: Target, wiped: bool = False) -> None:
        """Make the node run `target` from its next start on. With `wiped`, also delete its data."""
        await self._copy(target)
        self._versions.set(node, target)
        if wiped:
            await self._in_thread(lambda: self._hosts[node].request("empty", path=self._data(node)))

    async def _copy(self, target: Target) -> None:
        """Copy this version's files to all hosts. A second call does nothing."""
        async with self._copying:
            bundle = self._bundles.of(target)
            if bundle.folder not in self._copied:
                await self._for_each_host(lambda host: host.copy(bundle), self._hosts)
                self._copied.add(bundle.folder)

    def offers(self) -> Sequence[Mechanism]:
        """Return the available version and membership changes."""
        return version_mechanisms(self.spec.target, False, "the other version's program, on the same data", self._bundles.is_prepared)

    def agent_argv(self) -> Sequence[str]:
        """Return no command: `agent_link` has one for each host."""
        return []

    def describe(self) -> ClusterDescribed:
        """Describe the hosts and how they are reached."""
        hosts = {name: SshHost(str(host.host), host.address, host.facts.kernel) for name, host in self._hosts.items()}
        routes = {node.name: self._describe_route(node) for node in self.nodes}
        return ClusterDescribed(self.name, "hosts", "one node per host", routes, networks=[], hosts=hosts)

    async def down(self, keep: bool = False) -> None:
        """Heal, stop all services, remove the run's directories and disconnect. A second call does nothing."""
        if self._ended:
            return
        self._ended = True
        # The agents heal first, while the services and the run's directories still exist.
        await self.plane.close()
        for forward in self._forwards.values():
            forward.close()
        close_errors = await asyncio.gather(*(self._in_thread(host.close) for host in self._hosts.values()), return_exceptions=True)
        self._pool.shutdown(wait=False)
        failures = [str(failure) for failure in close_errors if failure]
        if failures:
            raise SetupError(
                "; ".join(failures),
                "everything else was removed",
                f"splitbrain heal --ssh-hosts {shlex.quote(','.join(self.spec.ssh.hosts))}",
            )

    def agent_link(self) -> AgentFleet:
        """Return the fault agents: one for each host, each with its own ssh connection."""
        hosts = self._hosts
        with_own_disk = {name for name, disk in self._disks.items() if disk.device}
        argv = {
            name: ssh_pipe.pipe_argv(host.host, self.spec.ssh, host.agent_command(name in with_own_disk)) for name, host in hosts.items()
        }
        return AgentFleet(list(hosts), argv.__getitem__, lambda name: hosts[name].facts.connection)

    def _host_callbacks(self, name: str) -> tuple[Callable[[int, bool, str], None], Callable[[str], None]]:
        """Return a host's `on_exit` and `on_lost` callbacks, which are called in its reader thread."""

        def on_exit(code: int, expected: bool, last_line: str) -> None:
            if not expected:
                how = f"by signal {-code}" if code < 0 else f"with code {code}"
                last_output = f"; {LAST_OUTPUT_MARKER}{last_line}" if last_line else ""
                self._emit(UnexpectedExit(name, code, f"{name} exited unexpectedly {how}{last_output}"))

        def on_lost(why: str) -> None:
            error = self._hosts[name].make_lost_error()
            says = f"the connection to {name} was lost: {why}"
            self._emit(HostLost(name, says, error.left, hint=error.way_out))

        return on_exit, on_lost

    def _emit(self, event: Event) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is over
            if self._loop is not None and not self._ended:
                self._loop.call_soon_threadsafe(self.spec.emit, event)

    def _start(self, node: Node) -> None:
        target = self.runs(node.name)
        bundle = self._bundles.of(target)
        service: Service = target.service(node, site_for_version(self, bundle.program, bundle.file))
        host, node_env = self._hosts[node.name], {RUN_ENV_VAR: self.run_id, NODE_ENV_VAR: node.name}
        argv = [host.facts.python if word == "python3" else word for word in service.argv]
        fields: dict[str, Any] = {
            "argv": argv,
            "env": {**bundle.env, **service.env, **node_env},
            "files": dict(service.files),
            "user": service.user or "",
        }
        with self._node_locks[node.name]:
            try:
                host.request("start", data=self.data(node), conf=self.conf(node), **fields)
            except SupervisorError as error:
                problem = f"{node.name} could not be started on {host.host}: {error}"
                raise SetupError(
                    problem, "the other nodes are stopped", f"check that {service.argv[0]} starts when you run it manually on that host"
                ) from error

    async def _first_start(self) -> None:
        """Choose a route to each node after the services first start. From here on, failures count as part of the run."""
        unreachable = await asyncio.gather(*(self._is_unreachable(node, port) for node in self.nodes for port in self._ports))
        for (node, port), is_unreachable in zip([(node, port) for node in self.nodes for port in self._ports], unreachable, strict=True):
            if is_unreachable:
                self._forwards[node.name, port] = PortForward(self._hosts[node.name].connection.transport, self.address(node), port)
        self.spec.emit(EndpointsChosen({node.name: self._describe_route(node) for node in self.nodes}))
        if self._forwards:
            names = sorted({name for name, _ in self._forwards})
            self.spec.say(f"{', '.join(names)} cannot be reached directly from this machine, so clients connect through an ssh tunnel")
        self._started = True
        for host in self._hosts.values():
            host.error_class = LostError

    async def _is_unreachable(self, node: Node, port: int) -> bool:
        """Return True if the port does not answer from here. A refusal counts as reachable: the service is still starting."""
        return await try_connect(self.address(node), port) == "silent"

    def _describe_route(self, node: Node) -> str:
        routes = []
        for port in self._ports:
            host, local_port = self.endpoint(node, port)
            routes.append(f"{'through ssh' if (node.name, port) in self._forwards else 'host address'} {host}:{local_port}")
        return "; ".join(routes)

    async def _file_operation(self, node: str, step: Callable[[], T]) -> T:
        try:
            return await self._in_thread(step)
        except SupervisorError as error:
            raise (FileNotFoundError if error.missing else OSError)(f"{node}: {error}") from error

    async def _for_each_host(self, step: Callable[[NodeHost], Any], names: Sequence[str] | Mapping[str, Any]) -> None:
        """Run a blocking step on several hosts concurrently. When all are done, raise the first error."""
        await finish_all(self._in_thread(step, self._hosts[name]) for name in names)

    async def _in_thread(self, function: Callable[..., T], *arguments: Any) -> T:
        """Run a blocking step in a thread."""
        return await asyncio.get_running_loop().run_in_executor(self._pool, lambda: function(*arguments))

    def _node(self, name: str) -> Node:
        return next(node for node in self.nodes if node.name == name)

    def _data(self, node: str) -> str:
        disk = self._disks.get(node)
        return disk.data if disk is not None and disk.device else f"{self._hosts[node].directory}/data"
