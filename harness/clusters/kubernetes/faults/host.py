"""The pods of one run as the fault backend sees them (`AgentHost`). The Kubernetes cluster delegates faults and connections to this.

A pod is treated like an ssh host: it has a fault agent of its own in its network namespace (`fleet.py`). The agents run in one agent pod
for each Kubernetes node (`agent_pod.py`), which also carries the clients' connections (`relay.py`). Nothing is added to the user's
namespace or pods.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine, Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.backends.fleet_links import PEER_NETWORK
from splitbrain.harness.clusters.kubernetes.add_ons import explain_untested_failover
from splitbrain.harness.clusters.kubernetes.faults.agent_pod import AgentPod
from splitbrain.harness.clusters.kubernetes.faults.backend import PodBackend
from splitbrain.harness.clusters.kubernetes.faults.fleet import PodFleet
from splitbrain.harness.clusters.kubernetes.faults.lifecycle import PodLifecycle
from splitbrain.harness.clusters.kubernetes.faults.machine import Machine
from splitbrain.harness.clusters.kubernetes.faults.members import Member
from splitbrain.harness.clusters.kubernetes.faults.reactions import PodReactions
from splitbrain.harness.clusters.kubernetes.faults.relay import Destination, PodRelay
from splitbrain.harness.clusters.kubernetes.faults.restarts import explain_data_loss
from splitbrain.harness.clusters.kubernetes.faults.services import list_addresses_within
from splitbrain.harness.clusters.kubernetes.faults.tracker import Callbacks, PodTracker
from splitbrain.harness.clusters.kubernetes.faults.unsupported import UNSUPPORTED_EFFECTS, list_mechanisms
from splitbrain.harness.clusters.kubernetes.faults.watch import ContainerLog
from splitbrain.harness.clusters.kubernetes.kubectl import Kubectl
from splitbrain.harness.clusters.kubernetes.pods import Pod
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.events.run import Untested, Warned
from splitbrain.harness.core.protocols.cluster import ClusterSpec, HostDefaults, LinkController, NodeLocation, Status
from splitbrain.harness.core.protocols.fault_backend import NodeEvidence
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.deadlines import finish_all

SERVICE_NETWORK = "service of "  # and the node's name: no two nodes share such a network, so its addresses are not probed
MAX_ATTACH_ATTEMPTS, ATTACH_RETRY_S = 5, 2.0


class PodHost(HostDefaults):
    """The `AgentHost` of one run on pods. `containers` maps each node to its container; a node's label is the name of its pod."""

    links: LinkController | None = None
    lacks: Mapping[str, str] = UNSUPPORTED_EFFECTS

    def __init__(
        self,
        kubectl: Kubectl,
        spec: ClusterSpec,
        nodes: Sequence[Node],
        containers: Mapping[str, str],
        agent_namespace: str,
        agent_image: str,
    ) -> None:
        self.run_id, self.nodes = spec.run_id, nodes
        self.plane = PodBackend(self, spec.emit, spec.say)
        self._kubectl, self._spec, self._containers, self._agent_namespace = kubectl, spec, containers, agent_namespace
        self._agent_image = agent_image
        callbacks = Callbacks(self._on_container, self._on_terminating, self._on_pod, self._on_services, self._spawn, self._get_last_output)
        self._tracker = PodTracker(kubectl, callbacks)
        self._lifecycle = PodLifecycle(kubectl, lambda: self._tracker.members, self._get_machine_of, self._refuse, spec.emit)
        self._machines: dict[str, Machine] = {}
        self._logs: dict[str, ContainerLog] = {}
        self._ports: Mapping[str, Sequence[int]] = {}
        self._relay: PodRelay | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._attaching = asyncio.Lock()
        self._with_faults = self._ended = False

    async def up(self, ports: Mapping[str, Sequence[int]], faults: bool = True, logs: bool = True) -> None:
        """Start the agent pods, the relay and, with `faults`, the fault agents. A node without ports is not the target's."""
        self._ports, self._with_faults = ports, faults
        await self._tracker.watch.load()
        self._tracker.begin({node.name: self._make_member(node) for node in self.nodes})
        self._spawn(self._tracker.watch.run())
        members = self._tracker.members
        # Wait for all of them even if one fails, so that `down` finds every pod.
        await finish_all(map(self.open_agent, {each.pod.machine for each in members.values()}))
        relay = self._relay = PodRelay(self._locate)
        one_per_machine = {member.pod.machine: name for name, member in members.items() if ports.get(name)}
        _, *connected = await asyncio.gather(self.plane.open(), *map(relay.connect, one_per_machine.values()))
        if not all(connected):
            raise SetupError(
                "the relay to the pods did not start", "no fault was injected", "check that `kubectl exec` works in this cluster"
            )
        if logs:
            self._logs = {name: ContainerLog(self._kubectl, self._spec.logs / name / "service.log") for name in members}
            for member in members.values():
                self._follow_log(member, from_start=False)
        self._warn_of_data_loss()
        if self._spec.needs & {"links", "flap"} and (says := explain_untested_failover(member.pod for member in members.values())):
            self._spec.emit(Warned(says))
            self._spec.emit(Untested(says=says))

    def _make_member(self, node: Node) -> Member:
        pod = next((pod for pod in self._tracker.watch.pods.values() if pod.name == node.label), None)
        if pod is None or not pod.addresses or pod.on_host:
            raise SetupError(
                f"the pod {node.label} has just been replaced", "nothing was touched", "run the command again once it is ready"
            )
        is_target = bool(self._ports.get(node.name)) or not any(self._ports.values())
        container = self._containers[node.name]
        return Member(node.name, container, pod, PodReactions(node.name, container, is_target, self._spec.emit))

    def _warn_of_data_loss(self) -> None:
        deleted = "delete" in self._spec.needs
        for member in self._tracker.members.values() if deleted or "process" in self._spec.needs else ():
            if self._ports.get(member.name) and (place := explain_data_loss(member.pod, member.container, deleted)):
                says = f"{member.pod.name} keeps its data in {place}, so it loses all of it when {'deleted' if deleted else 'killed'}"
                self._spec.emit(Warned(says))

    async def open_agent(self, kube_node: str) -> AgentPod:
        """Return the running agent pod on a Kubernetes node, creating it if necessary."""
        await self._get_machine(kube_node).open()
        return self._machines[kube_node].pod

    async def down(self) -> None:
        """Heal, wait until the killed containers run again, and delete the agent pods. A second call does nothing."""
        if self._ended:
            return
        self._ended = True
        try:
            await self.plane.close()
            with contextlib.suppress(SplitbrainError, OSError):  # a keeper that is lost has released them
                await self._lifecycle.start(sorted(self.plane.held_down()))
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            if self._relay is not None:
                await self._relay.close()
            results = await asyncio.gather(*(machine.close() for machine in self._machines.values()), return_exceptions=True)
        if failure := next((each for each in results if isinstance(each, SplitbrainError)), None):
            hint = f"splitbrain heal {self._kubectl.format_options(self._agent_namespace)}"
            raise SetupError(f"an agent pod was not deleted: {failure.seen}", "its faults end by themselves", hint)

    # What clients and targets use.

    def pod(self, node: str) -> Pod:
        """Return the node's current pod or, while it is being replaced, its last one."""
        return self._tracker.members[node].pod

    def address(self, node: str) -> str:
        """Return the current address of the node's pod."""
        return self.pod(node).addresses[0]

    def endpoint(self, node: str, port: int) -> tuple[str, int]:
        """Return the local address at which clients reach a port of the node, whichever pod it is."""
        assert self._relay is not None, "the cluster is not up"
        return self._relay.endpoint(node, port)

    def describe_routes(self) -> dict[str, str]:
        """Return node -> how clients reach it."""
        routes = {
            node: ["through the agent pod {}:{}".format(*self.endpoint(node, port)) for port in each] for node, each in self._ports.items()
        }
        return {node: "; ".join(each) for node, each in routes.items() if each}

    def retire(self, nodes: Sequence[str]) -> None:
        """Record which of the nodes that did not recover are waiting for Kubernetes, since that is not the system's failure."""
        for node in nodes:
            member = self._tracker.members[node]
            if not member.present or member.pod.terminating or not member.pod.is_running(member.container):
                self._lifecycle.report_not_started(node)

    # What the fault backend uses.

    def agent_argv(self) -> Sequence[str]:
        """Return no command: `agent_link` has one for each pod."""
        return []

    def agent_link(self) -> PodFleet:
        """Return the fault agents: one for each pod, or none in a run without faults."""
        return PodFleet(list(self._tracker.members) if self._with_faults else [], self._prepare_agent, lambda: self._tracker.services)

    def offers(self) -> Sequence[Mechanism]:
        """Return the mechanisms that need no fault agent."""
        return list_mechanisms([member.pod for member in self._tracker.members.values()]) if self._with_faults else ()

    def fall_with(self, nodes: Sequence[str]) -> tuple[dict[str, str], dict[str, str]]:
        """Return that no other container stops with these. Raise Unsupported if one of them would not come back."""
        self._lifecycle.check_restart(nodes)
        return {}, {}

    async def place(self, node: str) -> NodeLocation:
        """Return the container's processes, the pod's addresses, and those of the Services that select only this pod."""
        services = [(SERVICE_NETWORK + node, address) for address in list_addresses_within(self._tracker.services, [node])]
        return NodeLocation(
            await self._lifecycle.list_pids(node), "", [*((PEER_NETWORK, each) for each in self.pod(node).addresses), *services]
        )

    async def status(self, node: str) -> Status:
        return await self._lifecycle.status(node)

    async def kill(self, nodes: Sequence[str]) -> None:
        await self._lifecycle.kill(nodes)

    async def stop(self, nodes: Sequence[str], limit_s: float) -> Sequence[str]:
        return await self._lifecycle.stop(nodes, limit_s)

    async def start(self, nodes: Sequence[str]) -> None:
        await self._lifecycle.start(nodes)

    async def allow_exits(self, token: str, nodes: Sequence[str]) -> None:
        """Take note that a fault may end these nodes' containers, until `end_exits`."""
        for node in nodes:
            self._tracker.members[node].reactions.may_exit.add(token)

    async def end_exits(self, token: str) -> None:
        """Take note that later exits are no longer this fault's."""
        for member in self._tracker.members.values():
            member.reactions.may_exit.discard(token)

    async def delete_pods(self, nodes: Sequence[str], grace_s: float) -> dict[str, NodeEvidence]:
        return await self._lifecycle.delete(nodes, grace_s)

    def get_container_id(self, node: str) -> str:
        """Return the runtime's id of the node's current container."""
        return self._tracker.members[node].container_id

    async def was_ended_by_others(self, node: str, container: str) -> bool:
        """Return whether this container of the node has ended although no fault killed it."""
        member = self._tracker.members[node]
        return container not in member.reactions.ended_by_us and (
            container != member.container_id or not await self._lifecycle.list_pids(node)
        )

    # Reactions to changes in the namespace.

    def _on_container(self, member: Member) -> None:
        self._refuse(member.name, False)
        self._follow_log(member, from_start=True)
        self._spawn(self.plane.renew([member.name]))

    def _on_terminating(self, member: Member) -> None:
        self._spawn(self._lifecycle.release(member.name))  # a container that is held down would keep its pod from ending

    def _on_pod(self, member: Member) -> None:
        self._refuse(member.name, not member.present)
        self._spawn(self._attach_with_retries(member))

    def _on_services(self) -> None:
        self._spawn(self.plane.update_addresses())

    async def _attach_with_retries(self, member: Member) -> None:
        for _ in range(MAX_ATTACH_ATTEMPTS):
            with contextlib.suppress(SplitbrainError, OSError):
                await self._attach(member)
                return
            await asyncio.sleep(ATTACH_RETRY_S)

    async def _attach(self, member: Member) -> None:
        """End the agent of the member's last pod, and start one in its new pod if it has one."""
        async with self._attaching:
            sandbox = member.sandbox
            if member.present and member.attached == sandbox:
                return
            await self.plane.retire_agent(member.name)
            if member.present and member.sandbox == sandbox:
                self._follow_log(member, from_start=True)
                await self.open_agent(member.pod.machine)
                await self.plane.replace_agent(member.name)
                await self.plane.update_addresses()
                member.attached = sandbox

    async def _prepare_agent(self, node: str) -> Sequence[str] | None:
        member = self._tracker.members[node]
        if not member.present:
            return None
        pod, container = member.pod, member.container_id
        return (await self.open_agent(pod.machine)).argv("node", "agent", self.run_id, pod.uid, container)

    def _locate(self, node: str) -> Destination | None:
        member = self._tracker.members[node]
        pod, machine = member.pod, self._machines.get(member.pod.machine)
        if not member.present or machine is None or not machine.pod.name:
            return None
        return Destination(tuple(machine.pod.argv("node", "relay")), pod.uid, member.container_id, pod.addresses[0])

    def _get_machine(self, name: str) -> Machine:
        if name not in self._machines:
            self._machines[name] = Machine(AgentPod(self._kubectl, self.run_id, name, self._agent_namespace, self._agent_image))
            self._spawn(self._machines[name].keep_open())
        return self._machines[name]

    def _get_machine_of(self, member: Member) -> Machine:
        return self._get_machine(member.pod.machine)

    def _refuse(self, node: str, refusing: bool) -> None:
        if self._relay is not None and not self._ended:
            self._relay.refuse(node, refusing)

    def _follow_log(self, member: Member, from_start: bool) -> None:
        if member.name in self._logs:
            self._spawn(self._logs[member.name].follow(member.pod.name, member.container, from_start))

    def _get_last_output(self, node: str) -> Sequence[str]:
        return self._logs[node].last if node in self._logs else ()

    def _spawn(self, step: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run a step in the background. If the cluster is lost meanwhile, the next fault or heal reports that."""

        async def run() -> None:
            with contextlib.suppress(SplitbrainError, OSError):
                await step

        task = asyncio.ensure_future(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: step.close())  # in case it was cancelled before it began
        return task
