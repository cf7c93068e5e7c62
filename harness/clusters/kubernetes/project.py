"""Read-only access to the pods of a namespace: facts about them, and connections for a target's queries.

`splitbrain look` and `diff` create nothing in the cluster, so they need neither the namespace's label nor an agent pod.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import re
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.attached.sockets import trace_calls
from splitbrain.harness.clusters.kubernetes.facts import inspect_pods, map_addresses
from splitbrain.harness.clusters.kubernetes.faults.services import match_services
from splitbrain.harness.clusters.kubernetes.forward import PodForward
from splitbrain.harness.clusters.kubernetes.kubectl import UNTOUCHED, KubectlError
from splitbrain.harness.clusters.kubernetes.selection import open_namespace, select_pods
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.detection import adopt_instance_options, detect_instances, find_listening, select_instance_nodes
from splitbrain.harness.clusters.survey.logins import settle_logins
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.procfs import LISTENING, parse_sockets

LISTEN_SETTING = re.compile(r"[^=]*(listen|bind)[^=]*=", re.IGNORECASE)


class PodProject:
    """The selected pods as `nodes`, the other pods with the reason for each (`left_out`), and each node's facts (`seen`)."""

    def __init__(self, attach: Attach, must_run: bool = True, target: Target | type[Target] | None = None) -> None:
        self.namespace = open_namespace(attach)
        self._kubectl, self._target = self.namespace.kubectl, target
        self._selection = select_pods(self._kubectl, attach, must_run)
        self.nodes, self.left_out = self._selection.nodes, self._selection.left_out
        self._inspected = inspect_pods(self._kubectl, self._selection, target)
        self.seen: Mapping[str, Container] = {node: each.facts for node, each in self._inspected.items()}
        self._forwards = {node.label: PodForward(self._kubectl, node.label) for node in self.nodes}
        self._probed = False  # requests were sent since the pods were inspected

    async def site(self, instances: Mapping[str, Instance], ports: Mapping[str, int], options: Mapping[str, Any]) -> ClientSite:
        """Return a site on which these instances are reached through the API server. `ports` are the target's."""
        nodes = select_instance_nodes(self.nodes, instances, self.seen)
        running = [node for node in nodes if self.seen[node.name].state == "running"]
        await asyncio.gather(*(asyncio.to_thread(self._forwards[node.label].open, node.own_ports(ports)) for node in running))
        return _PodSite(nodes, options, self._find_endpoint)

    def _find_endpoint(self, node: Node, port: int) -> tuple[str, int]:
        if (state := self.seen[node.name].state) != "running":
            raise ConnectionError(f"its container is not running ({state})")
        sockets = self._inspected[node.name].sockets
        if not is_reachable_on_loopback(sockets, port) if sockets else _binds_own_address(self.seen[node.name], port):
            problem = f"{node.label} listens on port {port} only at its own address, which kubectl port-forward cannot reach"
            raise SetupError(problem, UNTOUCHED, "let it listen on 0.0.0.0; or name the target in `splitbrain run`, whose relay reaches it")
        try:
            return self._forwards[node.label].open([port])[port]
        except KubectlError as error:
            raise ConnectionError(error.seen) from error

    def read_calls(self) -> dict[str, set[str]]:
        """Return node -> the nodes that it has an open or recently closed connection to."""
        if self._probed:
            self._inspected, self._probed = inspect_pods(self._kubectl, self._selection, self._target), False
        # A caller's socket has the address of the Service, which stands for one of its pods here.
        owners, pods = map_addresses(self._inspected), self._selection.pods
        with contextlib.suppress(KubectlError):  # `look` works without the right to list them
            listed = self._kubectl.read_json("get", "services")["items"]
            for service in match_services(listed, list(pods.values()), {pod.uid: node for node, pod in pods.items()}):
                owners |= dict.fromkeys(service.addresses, min(service.nodes))
        return trace_calls({node: each.sockets for node, each in self._inspected.items()}, owners)

    async def locate_ports(self, name: str, ports: Sequence[int], avoid: Sequence[str]) -> tuple[dict[int, tuple[str, int]], list[int]]:
        """Return port -> where this machine reaches it in the named pod, and no published ports. Pods share no network to `avoid`."""
        self._probed = True
        forward = self._forwards[name]  # one kubectl for each port, since a port that does not answer ends it
        return {port: (await asyncio.to_thread(forward.open, [port]))[port] for port in ports}, []

    def close(self) -> None:
        """Close the connections."""
        for forward in self._forwards.values():
            forward.close()


class _PodSite(ClientSite):
    def address(self, node: Node) -> str:
        """Return the pod's address, by which its peers know it."""
        return next(iter(node.instance.addresses if node.instance else ()), "")


def is_reachable_on_loopback(sockets: str, port: int) -> bool:
    """Return False if the socket tables show that the port is bound, but neither to all addresses nor to loopback."""
    bound = [ipaddress.ip_address(each.own[0]) for each in parse_sockets(sockets) if each.state == LISTENING and each.own[1] == port]
    return not bound or any(each.is_unspecified or each.is_loopback for each in bound)


def _binds_own_address(container: Container, port: int) -> bool:
    """Return whether an option or variable, such as --listen-client-urls, gives this port with the pod's address and with no other."""
    settings = [*container.command, *(f"{name}={value}" for name, value in container.env.items())]
    hosts = {host for each in settings if LISTEN_SETTING.match(each) for host in re.findall(rf"([^/=,]*):{port}\b", each)}
    return bool(hosts) and {host.strip("[]") for host in hosts} <= set(container.networks.values())


@contextlib.asynccontextmanager
async def open_pods(attach: Attach, must_run: bool = True, target: Target | type[Target] | None = None) -> AsyncIterator[PodProject]:
    """Open the pods for a `with` block. With `must_run=False` they need not be ready. Raise SetupError or UsageError."""
    with contextlib.closing(await asyncio.to_thread(PodProject, attach, must_run, target)) as project:
        yield project


@contextlib.asynccontextmanager
async def open_target_pods(attach: Attach, target: Target) -> AsyncIterator[ClientSite]:
    """Yield a site with the pods, ready or not, that hold the target's data. Raise UsageError if there are none."""
    async with open_pods(attach, False, target) as project:
        found = detect_instances(target, project.seen) or find_listening(type(target), project.seen)
        if not (instances := {name: each for name, each in found.items() if each.serves}):
            hint = f"see what is running with `splitbrain look {project.namespace.kubectl.format_options()}`"
            raise UsageError(f"{target.name} is not running there", UNTOUCHED, hint)
        adopt_instance_options(target, instances)
        site = await project.site(instances, target.ports, target.opt)
        await settle_logins(target, site)
        yield site
