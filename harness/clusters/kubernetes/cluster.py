"""The Kubernetes cluster: running pods that a run attaches to. Each pod is a node, and its main container is the node's service.

This class selects and recognises the pods, applies the guards and removes the run's data. The agent pods, the relay for clients and all
faults are the job of `PodHost`.
"""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.clusters.attached import run_data
from splitbrain.harness.clusters.attached.restart_risks import ENDING_EFFECTS
from splitbrain.harness.clusters.attached.sockets import trace_backends
from splitbrain.harness.clusters.install.commands import MAX_OUTPUT_BYTES, TIMEOUT_EXIT_CODE, wrap_kill_on_eof
from splitbrain.harness.clusters.kubernetes import maintenance
from splitbrain.harness.clusters.kubernetes.facts import PodFacts, find_calls, inspect_pods, map_addresses
from splitbrain.harness.clusters.kubernetes.faults.host import PodHost
from splitbrain.harness.clusters.kubernetes.faults.restarts import explain_data_loss
from splitbrain.harness.clusters.kubernetes.guards import admit, check_access, choose_agent_image, choose_agent_namespace
from splitbrain.harness.clusters.kubernetes.kubectl import UNTOUCHED, Kubectl, summarize_stderr
from splitbrain.harness.clusters.kubernetes.pods import Pod
from splitbrain.harness.clusters.kubernetes.record import RunRecord
from splitbrain.harness.clusters.kubernetes.selection import PodSelection, select_pods
from splitbrain.harness.clusters.survey.detection import assign_instances, detect_systems, find_listening
from splitbrain.harness.clusters.survey.services import classify_other_services
from splitbrain.harness.core.decisions.node_roles import make_target_site
from splitbrain.harness.core.errors import SetupError, SplitbrainError, UsageError
from splitbrain.harness.core.events.cluster import ClusterDescribed, EndpointsChosen, Tidied, UntestedApplication
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.protocols.cluster import (
    EMPTY_ENV,
    ClusterDefaults,
    ClusterSpec,
    Completed,
    Diagnosis,
    Say,
    Status,
)
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.formatting import format_name_list


class KubernetesCluster(ClusterDefaults):
    """The `Cluster` and `Site` of one run on pods. Whatever else a fault looks for on it is looked up on its `PodHost`."""

    name: ClassVar[str] = "kubernetes"
    keeps: ClassVar[bool] = True

    def __init__(self, spec: ClusterSpec) -> None:
        self.spec, self.options, self.run_id = spec, spec.options, spec.run_id
        self.nodes: Sequence[Node] = []
        self._kubectl = Kubectl(spec.attach.context, spec.attach.namespace)
        self._inspected: Mapping[str, PodFacts] = {}
        self._admitting: asyncio.Future[RunRecord] | None = None
        self._host: PodHost | None = None
        self._started = self._ended = False

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or self._host is None:
            raise AttributeError(name)
        return getattr(self._host, name)

    @classmethod
    def diagnose(cls) -> Sequence[Diagnosis]:
        """Report that there is nothing to check without a namespace."""
        return [Diagnosis("namespace", False, "no namespace was given", "splitbrain doctor --context NAME --namespace NAME")]

    @classmethod
    def prepare(cls, target: Target, offline: bool, say: Say, attach: bool = False) -> None:
        """Do nothing for pods that run already. Raise UsageError if the caller expects nodes to be started."""
        if not attach:
            hint = "deploy the system, then use `splitbrain run --context NAME --namespace NAME`"
            raise UsageError("no nodes are started on Kubernetes: a run attaches to your pods", way_out=hint)

    @classmethod
    def heal_leftovers(cls, everyone: bool, say: Say) -> tuple[int, int]:
        """Heal the namespaces in which runs of this machine have died. No other cluster is contacted."""
        return maintenance.heal_recorded_runs(everyone, say)

    @classmethod
    def list_live_runs(cls) -> list[str]:
        """Describe this machine's runs in progress on pods."""
        return maintenance.list_live_runs()

    @classmethod
    def heal_named_run(cls, run_id: str, even_if_live: bool, say: Say) -> tuple[int, int]:
        """Remove the leftovers of one run of this machine."""
        return maintenance.heal_recorded_runs(even_if_live, say, run_id)

    @classmethod
    def heal_run(cls, run_id: str, say: Say) -> tuple[int, int]:
        """Remove the leftovers of one run whose process has died."""
        return maintenance.heal_recorded_runs(False, say, run_id)

    async def up(self) -> None:
        """Select and recognise the pods, apply the guards, and start the agent pods."""
        spec, attach = self.spec, self.spec.attach
        await asyncio.to_thread(check_access, attach)
        selection = await asyncio.to_thread(select_pods, self._kubectl, attach)
        self._inspected = await asyncio.to_thread(inspect_pods, self._kubectl, selection, spec.target)
        self._assign_nodes(selection)
        wrote = run_data.cleanup_label(spec.target, self.run_id, spec.keep_data)
        admitting = asyncio.to_thread(admit, self._kubectl, attach, self.run_id, selection.pods.values(), wrote, spec.say)
        self._admitting = asyncio.ensure_future(admitting)
        await asyncio.shield(self._admitting)  # after an interruption, `down` must still find the lock
        self._announce(selection.pods)
        containers = {node: each.container for node, each in self._inspected.items()}
        self._host = PodHost(self._kubectl, spec, self.nodes, containers, choose_agent_namespace(attach), choose_agent_image(attach))
        await self._host.up({node.name: [] if node.name in self.apart else node.own_ports(spec.target.ports) for node in self.nodes})
        spec.emit(EndpointsChosen(self._host.describe_routes()))
        self._started = True

    def _assign_nodes(self, selection: PodSelection) -> None:
        """Find the target's pods: those that it recognises, or else those that listen on its ports."""
        target, seen = self.spec.target, {node: each.facts for node, each in self._inspected.items()}
        self.nodes, self.apart = assign_instances(target, selection.nodes, seen)
        self.options, self.left_out = target.opt, selection.left_out
        if any(node.instance for node in self.nodes) or not target.ports or type(target).serves is not Target.serves:
            return
        # A pod without a shell shows only the ports that it declares, so one that declares none may be a member, unless it is known.
        known = {node for system in detect_systems(seen) for node in system.instances}
        listening, ports = find_listening(type(target), seen), " or ".join(map(str, sorted(set(target.ports.values()))))
        members = listening or {node for node, each in self._inspected.items() if not each.sockets and not each.facts.ports} - known
        if not members:
            names = format_name_list([node.label for node in self.nodes])
            problem = f"{target.name} was not detected in {names}, and nothing listens on port {ports}"
            raise SetupError(problem, UNTOUCHED, f"see what is running with `splitbrain look {self._kubectl.format_options()}`")
        self.apart = {node: f"nothing listens on port {ports} there" for node in seen if node not in members}

    def _announce(self, pods: Mapping[str, Pod]) -> None:
        """Record and print what the run leaves out, and what it puts at risk."""
        spec, seen = self.spec, {node: each.facts for node, each in self._inspected.items()}
        for node, each in self._inspected.items() if spec.needs & ENDING_EFFECTS else ():
            if each.facts.no_restart and not explain_data_loss(pods[node], each.container, False):  # the host warns of that
                spec.emit(Warned(each.facts.no_restart))
        run_data.announce_scope(spec, self.left_out)
        if self.apart:
            services, self.fragile = classify_other_services(seen, find_calls(self._inspected), self.apart)
            if services:
                spec.emit(UntestedApplication(services))

    async def probe(self) -> Mapping[str, Mechanism]:
        """Attach as a run does, and return the available fault mechanisms."""
        await self.up()
        return await self.plane.mechanisms()

    async def backends(self) -> list[str]:
        """Return the nodes without clients that the client-facing nodes connect to; none if the target recognised its own."""
        if any(node.instance is not None for node in self.nodes):
            return []
        selection = PodSelection(list(self.nodes), {node.name: self._pods.pod(node.name) for node in self.nodes}, [])
        inspected = await asyncio.to_thread(inspect_pods, self._kubectl, selection)
        return trace_backends({node: each.sockets for node, each in inspected.items()}, map_addresses(inspected), self.apart)

    @property
    def _pods(self) -> PodHost:
        assert self._host is not None, "the cluster is not up"
        return self._host

    @property
    def plane(self) -> FaultPlane:
        return self._pods.plane

    async def start(self, nodes: Sequence[str]) -> None:
        await self._pods.start(nodes)

    async def kill(self, nodes: Sequence[str]) -> None:
        await self._pods.kill(nodes)

    async def status(self, node: str) -> Status:
        return await self._pods.status(node)

    def retire(self, nodes: Sequence[str]) -> None:
        self._pods.retire(nodes)

    def runs(self, node: str) -> Target:
        return self.spec.target

    async def become(self, node: str, target: Target, wiped: bool = False) -> None:
        raise LookupError("a pod runs what its owner has deployed")

    def address(self, node: Node) -> str:
        """Return the pod's current address."""
        return self._pods.address(node.name)

    def listen(self, node: Node) -> str:
        return self.address(node)

    def endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return the local address of the relay to this port."""
        return self._pods.endpoint(node.name, port)

    def _unknown_path(self, *_: Any) -> str:
        raise LookupError("paths inside pods are unknown")

    data = conf = program = file = _unknown_path

    def _build_exec(self, node: str, *argv: str) -> list[str]:
        return self._kubectl.argv("exec", "-i", self._pods.pod(node).name, "-c", self._inspected[node].container, "--", *argv)

    async def exec(self, node: str, argv: Sequence[str], timeout_s: float = 30.0, env: Mapping[str, str] = EMPTY_ENV) -> Completed:
        """Run a command in the pod's main container, which needs a shell. The exit code is 124 if it timed out and was killed."""
        command = self._build_exec(node, *wrap_kill_on_eof(["env", *(f"{name}={value}" for name, value in env.items()), *argv]))
        code, out, err = await _run_stream(command, None, timeout_s)
        return Completed(code, out[-MAX_OUTPUT_BYTES:].decode(errors="replace"), err[-MAX_OUTPUT_BYTES:].decode(errors="replace"))

    async def put(self, node: str, path: str, content: bytes) -> None:
        """Write a file, and create its folders."""
        await self._copy(node, 'mkdir -p "$(dirname "$1")" && cat > "$1"', path, content)

    async def get(self, node: str, path: str) -> bytes:
        """Read a file. Raise FileNotFoundError if it does not exist."""
        return await self._copy(node, 'cat < "$1"', path, b"")

    async def _copy(self, node: str, script: str, path: str, content: bytes) -> bytes:
        code, out, err = await _run_stream(self._build_exec(node, "sh", "-c", script, "sh", path), content, 30.0)
        if code:
            message = summarize_stderr(err.decode(errors="replace"))
            raise (FileNotFoundError if f"{path}: no such file".lower() in message.lower() else OSError)(f"{node}: {message}")
        return out

    async def read_containers(self) -> Mapping[str, Container]:
        return {node: each.facts for node, each in self._inspected.items()}

    def describe(self) -> ClusterDescribed:
        """Describe the pods and how they are reached."""
        attach, pods = self.spec.attach, ", ".join(node.label for node in self.nodes)
        says = f"attached to {pods} in the namespace {attach.namespace} of {attach.context}"
        return ClusterDescribed(self.name, "attached", says, self._pods.describe_routes(), networks=[])

    async def down(self, keep: bool = False) -> None:
        """Heal, remove the run's data, then its agent pods and its lock. A second call does nothing."""
        if self._ended or self._admitting is None:
            return
        self._ended = True
        try:
            record = await self._admitting
        except SplitbrainError:  # `up` has reported it
            return
        left, is_clean = "", False
        try:
            try:
                left = await self._remove_data()
            finally:
                if self._host is not None:
                    await self._host.down()
            is_clean = not left
        finally:
            await asyncio.to_thread(record.release, not is_clean)
        if left:
            raise SetupError(left, "everything else is unchanged", f"splitbrain heal {self.run_id}")

    async def _remove_data(self) -> str:
        """Remove what the clients wrote, while the relay still works. Return why some may be left, or ""."""
        if not (self._started and self.needs_tidying and run_data.cleanup_label(self.spec.target, self.run_id, self.spec.keep_data)):
            return ""
        with contextlib.suppress(SplitbrainError):  # a run that failed has not healed yet
            await self.plane.heal(closing=True)
        removed, left = await run_data.remove_run_data(self.spec.target, make_target_site(self), self.run_id)
        self.spec.emit(Tidied(removed, left))
        return left


async def _run_stream(argv: Sequence[str], content: bytes | None, timeout_s: float) -> tuple[int, bytes, bytes]:
    """Run `kubectl exec -i`, and return its exit code, stdout and stderr. Without `content`, stdin stays open until kubectl ends."""
    pipe = subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*argv, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True)
    assert process.stdin is not None and process.stdout is not None and process.stderr is not None
    try:
        if content is not None:
            process.stdin.write(content)
            process.stdin.close()
        return await asyncio.wait_for(asyncio.gather(process.wait(), process.stdout.read(), process.stderr.read()), timeout_s)
    except TimeoutError:
        return TIMEOUT_EXIT_CODE, b"", f"timed out after {timeout_s:g} s".encode()
    finally:
        process.stdin.close()
        if process.returncode is None:
            process.kill()
            await process.wait()
