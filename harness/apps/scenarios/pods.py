"""An application in the pods of a namespace. Each of their Kubernetes nodes gets an agent pod and a relay (nemeses/intercept/pods.py).

A pod keeps the name that it had at the start, even if it is replaced. Nothing needs undoing: the relays' changes end with their processes,
and the kubelet restarts a killed container.

The kubelet restarts a container at once only the first time, and then waits up to five minutes. So after a later crash the dead pod is
deleted, and its controller makes a new one. If that could lose data or let a call escape, the run waits for the kubelet instead.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import secrets
from collections.abc import Collection, Sequence
from typing import Any

from splitbrain.harness.apps.scenarios.application import POLL_S, START_TIMEOUT_S, Application
from splitbrain.harness.clusters.backends.agent_link import AgentLink
from splitbrain.harness.clusters.docker.engine.images import list_relay_files
from splitbrain.harness.clusters.kubernetes.add_ons import find_mesh
from splitbrain.harness.clusters.kubernetes.facts import inspect_pods
from splitbrain.harness.clusters.kubernetes.faults.agent_pod import AgentPod
from splitbrain.harness.clusters.kubernetes.faults.machine import Machine
from splitbrain.harness.clusters.kubernetes.faults.relay import Destination, PodRelay
from splitbrain.harness.clusters.kubernetes.faults.restarts import (
    MAX_BACK_OFF_S,
    POD_VOLUMES,
    SCRATCH_PATH,
    get_container_id,
    has_pod_bound_files,
)
from splitbrain.harness.clusters.kubernetes.guards import admit, check_access, choose_agent_image, choose_agent_namespace
from splitbrain.harness.clusters.kubernetes.pods import JsonObject, Pod
from splitbrain.harness.clusters.kubernetes.selection import select_pods
from splitbrain.harness.core.errors import LostError, SetupError, SplitbrainError
from splitbrain.harness.core.protocols.cluster import Attach, Say
from splitbrain.harness.core.util.deadlines import Deadline, finish_all

API_POLL_S = 0.2
REPLACING_KINDS = ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet")
DATA_VOLUMES = (*POD_VOLUMES, "persistentVolumeClaim", "hostPath", "nfs")


class PodApplication(Application):
    """The selected pods of a namespace. A step may name a workload, or a Service and one of its ports."""

    requirement = (
        "scenarios need Linux 5.13 or newer on the nodes, and an --agent-image with Python 3.11, nftables and iproute2; "
        "docs/guides/compose.md shows how to build it"
    )

    def __init__(self, attach: Attach, run_id: str, say: Say) -> None:
        self._attach = attach
        self._run_id = run_id
        self._say = say
        self._kubectl = check_access(attach).kubectl
        self._agent = choose_agent_namespace(attach), choose_agent_image(attach)
        selection = select_pods(self._kubectl, attach)
        facts = inspect_pods(self._kubectl, selection)
        self._pods = {pod.name: pod for pod in selection.pods.values()}  # its first name -> the pod that has its place now
        containers = {pod.name: facts[node].facts for node, pod in selection.pods.items()}
        super().__init__(containers, {name: pod.workload for name, pod in self._pods.items()}, selection.left_out)
        listed = self._kubectl.read_json("get", "services")["items"]
        self._kube_services = {each["metadata"]["name"]: each["spec"] for each in listed if self._list_selected(each["spec"])}
        self._addresses = {name: pod.addresses for name, pod in self._pods.items()}
        self._known = {pod.uid for pod in self._list_pods()}  # any other pod is a replacement
        self._machines: dict[str, Machine] = {}
        self._links: dict[str, AgentLink] = {}  # by Kubernetes node; the first is the hub
        self._killed: dict[str, list[str]] = {}  # the containers that a keeper holds down
        self._opening: dict[str, Any] = {}
        self._stack = contextlib.AsyncExitStack()
        self._relay = PodRelay(self._find_destination)
        self._stack.push_async_callback(self._relay.close)

    async def open(self, allow: Sequence[str]) -> None:
        """Check that faults are allowed, and start the relays."""
        for pod in self._pods.values():
            if mesh := find_mesh(pod):
                raise _refuse_proxy(pod, mesh)
        record = await asyncio.to_thread(admit, self._kubectl, self._attach, self._run_id, self._pods.values(), None, self._say)
        self._stack.callback(record.release)
        self._opening = {"token": secrets.token_hex(16), "allow": list(allow), "hub": []}
        kube_nodes = list(dict.fromkeys(pod.machine for pod in self._pods.values()))
        await finish_all(self._get_machine(each).open() for each in kube_nodes)
        for name, pod in self._pods.items():
            if not await self._intercept(name, pod, block=False):
                problem = f"the processes of {name} are not visible on its node, as under gVisor or Kata"
                raise SetupError(problem, "nothing was sent", "deploy a test copy without a runtimeClassName")
        await self._update_callees()
        self._states = await self.call("refresh")
        shared = [name for name, pod in self._pods.items() if len(pod.containers) > 1]
        self.notes += [f"{name} has several containers, which crash together; messages between them were not seen" for name in shared]

    async def close(self) -> None:
        """End the relays, let the kubelet restart what is down, and delete the agent pods."""
        await asyncio.gather(*(link.close() for link in self._links.values()))
        try:
            await self._stack.aclose()
        except SplitbrainError as error:
            self.left_behind.append(f"{error.seen}; run `splitbrain heal {self._kubectl.format_options(self._agent[0])}`")

    async def call(self, do: str, /, **fields: Any) -> dict[str, Any]:
        links = list(self._links.values())
        if do not in ("refresh", "report", "update", "sqlite"):
            return await self._call(links[0], do, **fields)
        answers = await asyncio.gather(*(self._call(link, do, **fields) for link in links))
        if do == "report":
            blocked = sorted({tuple(each) for answer in answers for each in answer["blocked"]})
            if (note := explain_blocked_backend(blocked, self._opening["allow"])) and note not in self.notes:
                self.notes.append(note)
                self._say(note)
            return {"blocked": blocked}
        return {name: state for answer in answers for name, state in answer.items()}

    def locate(self, service: str, port: int) -> tuple[str, int]:
        """Return the address of one of the pods, directly. A Service's port stands for its target port."""
        ports = [each for each in self._kube_services.get(service, {}).get("ports", ()) if port in (0, each["port"])]
        if len(ports) != 1:
            return super().locate(service, port)
        name = self._choose_container(service)
        target = ports[0].get("targetPort", ports[0]["port"])
        named = {each.get("name"): each["containerPort"] for spec in self._pods[name].containers for each in spec.get("ports") or ()}
        return self._find_endpoint(name, target if isinstance(target, int) else named.get(target, ports[0]["port"]))

    def has_host(self, host: str) -> bool:
        service = re.fullmatch(rf"(?:[\w-]+\.)??([\w-]+)(?:\.{self._kubectl.namespace}(?:\.svc(?:\..*)?)?)?", host)  # or a pod of it
        return super().has_host(host) or host in self._map_callees() or bool(service and service[1] in self._kube_services)

    def is_among(self, service: str, names: Collection[str]) -> bool:
        selected = (pod for name in names for pod in self._list_selected(self._kube_services.get(name, {})))
        return service in names or any(self._services[pod] == service for pod in selected)

    def has_volumes(self, service: str) -> bool:
        return _has_volume(self._pods[self._list_containers(service)[0]], DATA_VOLUMES)

    def describe_logs(self, service: str) -> str:
        return self._describe_log(self._list_containers(service)[0])

    async def crash(self, name: str) -> str:
        pod = self._pods[name]
        deadline = Deadline(START_TIMEOUT_S)
        machine = self._machines[pod.machine]
        self._killed[name] = _list_container_ids(pod)
        pids = [pid for each in (await machine.call("kill", self._killed[name])).values() for pid in each]
        while any((await machine.call("pids", self._killed[name])).values()):
            if not deadline.left():
                raise LostError(f"{pod.name} still runs {deadline.limit_s:g} s after SIGKILL", way_out=f"check the node {pod.machine}")
            await asyncio.sleep(POLL_S)
        await self.call("reset", name=name)
        return f"{pod.name} was killed with SIGKILL, and no process of it was left" if pids else f"{pod.name} had just exited"

    async def restart(self, name: str) -> None:
        """Bring a dead pod back, and also wait until it is ready, since its Services send it nothing before that."""
        await super().restart(name)
        deadline = Deadline(START_TIMEOUT_S)
        while not any(each.uid == self._pods[name].uid and each.ready for each in await asyncio.to_thread(self._list_pods)):
            if not (await self.call("refresh"))[name]["running"]:
                return  # the next trial begins with its restart
            if not deadline.left():
                hint = f"read `{self._kubectl.format_command('describe', 'pod', self._pods[name].name)}`"
                raise LostError(f"{self._pods[name].name} was not ready {deadline.limit_s:g} s after a restart", way_out=hint)
            await asyncio.sleep(API_POLL_S)

    async def _note_exit(self, name: str) -> None:
        """Do nothing: the pod's network namespace, and so its interception, outlives its containers."""

    async def _bring_back(self, name: str, ports: list[int]) -> None:
        """Wait until the pod or its replacement runs, deleting it if the kubelet would back off."""
        old = self._pods[name]
        killed = self._killed.pop(name, [])
        why_wait = await self._explain_no_replacement(name)
        deleted = bool(killed) and not why_wait and _count_restarts(old) > 0
        if deleted:  # while it is held down, so that the kubelet does not start it once more
            await self._delete(old)
        await self._machines[old.machine].call("release", killed)
        limit_s = START_TIMEOUT_S
        if why_wait:  # the pod is not deleted, so the kubelet may back off
            limit_s += MAX_BACK_OFF_S
        deadline = Deadline(limit_s)
        announced = False
        while deadline.left():
            pod = self._find_successor(name, await asyncio.to_thread(self._list_pods))
            if pod is not None and (pod.uid == self._pods[name].uid or await self._intercept(name, pod)):
                self._pods[name] = pod
                is_running = all(pod.is_running(each["name"]) for each in pod.containers)
                link = self._links[pod.machine]
                if is_running and (await self._call(link, "watch", name=name, containers=_list_container_ids(pod)))["running"]:
                    return
                if pod.explain_not_ready() == "CrashLoopBackOff" and not (deleted or why_wait):
                    deleted = True
                    await self._delete(pod)
                elif pod.explain_not_ready() == "CrashLoopBackOff" and why_wait and not announced:
                    announced = True
                    self._say(f"waiting up to {MAX_BACK_OFF_S:.0f} s for the kubelet's back-off of {pod.name}, because {why_wait}")
            await asyncio.sleep(API_POLL_S)
        problem = f"{self._pods[name].name} did not come back within {deadline.limit_s:g} s"
        raise LostError(problem, way_out=f"read `{self._kubectl.format_command('get', 'events')}` and `{self._describe_log(name)}`")

    async def _explain_no_replacement(self, name: str) -> str:
        """Return why a dead pod must not be deleted, or ""."""
        pod = self._pods[name]
        if pod.owner[0] not in REPLACING_KINDS and "cnpg.io/cluster" not in pod.labels:  # CloudNativePG has no StatefulSet
            return "no known controller would replace it"
        if has_pod_bound_files(pod):
            return "a new pod would not have the data of its volumes"
        if any(service == pod.workload for service, _, _ in (await self.call("report"))["blocked"]):
            return "it calls a blocked host, which a new pod could reach in its first moments"
        return ""

    async def _delete(self, pod: Pod) -> None:
        await asyncio.to_thread(self._kubectl.run, "delete", "pod", pod.name, "--grace-period=1", "--wait=false", "--ignore-not-found")
        note = f"dead pods of {pod.workload} were deleted and replaced, instead of waiting for the kubelet's back-off"
        if note not in self.notes:
            self.notes.append(note)

    def _find_successor(self, name: str, pods: Sequence[Pod]) -> Pod | None:
        """Return the pod itself or, if it is gone, a new one of its workload that has been scheduled."""
        old = self._pods[name]
        alive = [each for each in pods if not each.terminating and each.machine and each.status.get("phase") != "Failed"]
        new = [each for each in alive if each.uid not in self._known and each.owner == old.owner]
        same = (each for each in new if each.can_replace(old, [other.name for other in self._pods.values()]))
        return next((each for each in alive if each.uid == old.uid), None) or next(same, None)

    async def _intercept(self, name: str, pod: Pod, block: bool = True) -> bool:
        """Intercept a pod in the place of `name`. Return False if it has no network yet."""
        link = await self._open_link(pod.machine)
        if (old := self._pods[name]).machine != pod.machine:
            await self._call(self._links[old.machine], "detach", name=name)
        member = {"name": name, "service": pod.workload, "uid": pod.uid, "addresses": pod.addresses, "containers": _list_container_ids(pod)}
        attached = await self._call(link, "attach", member=member, callees=self._map_callees(), block=block)
        if not attached:
            return False
        if attached.get("diverted"):
            raise _refuse_proxy(pod, f"a proxy on its port {attached['diverted'][0]}")
        self._known.add(pod.uid)
        self._pods[name] = pod
        self._addresses[name] = attached["addresses"]
        if block:
            await self._update_callees()
        return True

    def _get_machine(self, kube_node: str) -> Machine:
        if kube_node not in self._machines:
            files = {name: path.read_bytes() for name, path in list_relay_files().items()}
            self._machines[kube_node] = Machine(AgentPod(self._kubectl, self._run_id, kube_node, *self._agent, files))
            self._stack.push_async_callback(self._machines[kube_node].close)
        return self._machines[kube_node]

    async def _open_link(self, kube_node: str) -> AgentLink:
        """Return the link to a node's relay, which is started at the first call."""
        if kube_node not in self._links:
            await (machine := self._get_machine(kube_node)).open()
            link = self._links[kube_node] = AgentLink()
            await link.start(machine.pod.argv("intercept", "pods"))
            address = (await self._call(link, "open", **self._opening))["address"]
            self._opening["hub"] = self._opening["hub"] or address
            await self.call("reach", relay=address)
        return self._links[kube_node]

    async def _update_callees(self) -> None:
        await self.call("update", callees=self._map_callees())

    def _map_callees(self) -> dict[str, str]:
        """Return the address of each pod and Service -> the workload behind it; the Service's name if there are several."""
        callees = {address: self._services[name] for name, addresses in self._addresses.items() for address in addresses}
        for service, spec in self._kube_services.items():
            workloads = {self._services[name] for name in self._list_selected(spec)}
            addresses = (each for each in spec.get("clusterIPs") or () if each != "None")
            callees |= dict.fromkeys(addresses, min(workloads) if len(workloads) == 1 else service)
        return callees

    def _list_selected(self, service: JsonObject) -> list[str]:
        """Return the pods that a Service's spec selects."""
        selector = (service.get("selector") or {}).items()
        return [name for name, pod in self._pods.items() if selector and selector <= pod.labels.items()]

    def _list_containers(self, service: str) -> list[str]:
        return self._list_selected(self._kube_services.get(service, {})) or super()._list_containers(service)

    def _list_pods(self) -> list[Pod]:
        return [Pod(each) for each in self._kubectl.read_json("get", "pods")["items"]]

    def _find_endpoint(self, name: str, port: int) -> tuple[str, int]:
        return self._relay.endpoint(name, port)

    def _find_destination(self, name: str) -> Destination | None:
        pod = self._pods[name]
        addresses = self._addresses[name]
        return Destination(tuple(self._machines[pod.machine].pod.argv("node", "relay")), pod.uid, "", addresses[0]) if addresses else None

    def _explain_no_restart(self, name: str) -> str:
        return self.containers[name].no_restart

    def _describe_log(self, name: str) -> str:
        return self._kubectl.format_command("logs", self._pods[name].name if name in self._pods else name, "--all-containers", "--tail=30")

    def _read_last_line(self, name: str) -> str:
        return self._kubectl.attempt("logs", self._pods[name].name, "--tail=1").stdout.strip()[:200]


def _refuse_proxy(pod: Pod, proxy: str) -> SetupError:
    problem = f"the connections of {pod.name} are redirected by {proxy}, which would send each intercepted call back to the relay"
    return SetupError(problem, "", "deploy a test copy outside the service mesh")


def explain_blocked_backend(blocked: Sequence[Sequence[Any]], allow: Sequence[str]) -> str:
    """Return a note if a blocked connection may have been to an allowed Service, or else "". No name was looked up for such an address."""
    if not allow or not any(re.fullmatch(r"[\d.]+|.*:.*", host) for _, host, _ in blocked):
        return ""
    return (
        "a blocked address may be a backend of an allowed Service, since Cilium's socket load balancer and Calico's eBPF mode replace a "
        "cluster IP before `allow` sees it; allow the backends' network instead, or set Cilium's socketLB.hostNamespaceOnly=true"
    )


def _list_container_ids(pod: Pod) -> list[str]:
    return list(filter(None, (get_container_id(pod, each["name"]) for each in pod.containers)))


def _count_restarts(pod: Pod) -> int:
    return sum(pod.get_container_status(each["name"]).get("restartCount", 0) for each in pod.containers)


def _has_volume(pod: Pod, kinds: Collection[str]) -> bool:
    """Return whether a volume of one of these kinds is mounted elsewhere than at a place for temporary files."""
    names = {each["name"] for each in pod.spec.get("volumes") or () if any(kind in each for kind in kinds)}
    mounts = (each for spec in pod.containers for each in spec.get("volumeMounts") or ())
    return any(each["name"] in names and not SCRATCH_PATH.fullmatch(each["mountPath"]) for each in mounts)
