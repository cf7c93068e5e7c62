"""Read-only access to a project: facts about its containers, and connections for a target's queries.

`splitbrain look`, and a run that does not know its target yet, must change nothing: no agent, no record, no fault. Nodes are selected by
`attach.py`, so a run finds the same ones, and are reached through `endpoints.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any

import msgspec

from splitbrain.harness.clusters.docker.attached.attach import find_nodes, select_containers
from splitbrain.harness.clusters.docker.attached.proxy_backends import read_calls
from splitbrain.harness.clusters.docker.engine.context import SOCKET
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.exec_command import exec_in_container
from splitbrain.harness.clusters.docker.facts.container_settings import register_container_secrets
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.clusters.docker.network.endpoints import Endpoints
from splitbrain.harness.clusters.docker.network.inspector import Inspector
from splitbrain.harness.clusters.install.commands import run_cancellable
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.detection import adopt_instance_options, detect_instances, select_instance_nodes
from splitbrain.harness.clusters.survey.logins import settle_logins
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Attach, Completed, ExcludedContainer
from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.command_record import create_run_id

_announced: set[str] = set()  # a project that is starting is inspected many times


class Project:
    """A project's running `nodes`, its other containers with the reason for each (`left_out`), and each node's facts (`seen`)."""

    def __init__(
        self, engine: Engine, endpoints: Endpoints, nodes: Sequence[Node], left_out: Sequence[ExcludedContainer], is_copy: bool
    ) -> None:
        self.nodes, self.left_out, self._engine = nodes, left_out, engine
        self._endpoints, self._is_copy = endpoints, is_copy
        register_container_secrets(engine, [node.label for node in nodes])
        self.seen: Mapping[str, Container] = inspect_containers(engine, nodes, with_data=True)

    async def site(self, instances: Mapping[str, Instance], ports: Mapping[str, int], options: Mapping[str, Any]) -> ClientSite:
        """Return a site on which these instances are reached as a run's clients would reach them. `ports` are the target's."""
        nodes = select_instance_nodes(self.nodes, instances, self.seen)
        with self._engine.translate_errors("inspecting the containers"):
            snapshots = {node.name: await asyncio.to_thread(Inspector(self._engine).inspect, node.label) for node in nodes}
        running = {name: each for name, each in snapshots.items() if each.running}
        await self._endpoints.choose(running, {node.name: node.own_ports(ports) for node in nodes if node.name in running}, patient=False)

        def find_endpoint(node: Node, port: int) -> tuple[str, int]:
            if node.name not in running:
                raise ConnectionError(f"its container is {snapshots[node.name].detail}")
            if not port:  # `ClientSite.address` asks how its peers know it
                return running[node.name].address, 0
            return self._endpoints.endpoint(node.name, port)

        site = ClientSite(nodes, options, find_endpoint)
        site.exec, site.is_copy = self._exec, self._is_copy
        return site

    async def _exec(self, node: str, argv: Sequence[str], timeout_s: float, env: Mapping[str, str]) -> Completed:
        """Run a target's command in a node's container."""
        container = next(each.label for each in self.nodes if each.name == node)
        with self._engine.translate_errors(f"running a command in {container}"):
            return await run_cancellable(lambda stop: exec_in_container(self._engine, container, argv, env, timeout_s, stop))

    def read_calls(self) -> dict[str, set[str]]:
        """Return node -> the nodes that it has an open or recently closed connection to."""
        return read_calls(self._engine, self.nodes, self.seen)

    async def locate_ports(self, name: str, ports: Sequence[int], avoid: Sequence[str]) -> tuple[dict[int, tuple[str, int]], list[int]]:
        """Return port -> where this machine reaches it in the named container, and the container's published ports.

        No port is located if the ports may belong to something else: the container uses the network of the host or of another container,
        or one of the containers in `avoid` uses its network.
        """
        with self._engine.translate_errors("inspecting the containers"):
            own, *others = [await asyncio.to_thread(Inspector(self._engine).inspect, each) for each in (name, *avoid)]
        is_shared = own.on_host or own.guest_of or any(each.guest_of in (own.container, name) for each in others)
        if is_shared or not own.running or not own.address:
            return {}, sorted(own.published)
        await self._endpoints.choose({name: own}, ports, patient=False)
        return {port: self._endpoints.endpoint(name, port) for port in ports}, sorted(own.published)


@contextlib.asynccontextmanager
async def open_project(attach: Attach, must_run: bool = True) -> AsyncIterator[Project]:
    """Open the project for a `with` block. With `must_run=False` its nodes include stopped containers. Raise SetupError or UsageError."""
    engine = await asyncio.to_thread(Engine)
    is_copy = attach.copy is not None
    endpoints = Endpoints(engine, create_run_id(), os.getpid(), is_copy=is_copy)
    try:
        _announce_engine(engine)
        if must_run:
            nodes, left_out = await asyncio.to_thread(select_containers, engine, attach)
        else:
            nodes, left_out = await asyncio.to_thread(find_nodes, engine, attach, False), []
        yield await asyncio.to_thread(Project, engine, endpoints, nodes, left_out, is_copy)
    finally:
        await asyncio.to_thread(endpoints.close)
        engine.close()


def _announce_engine(engine: Engine) -> None:
    """Say once which Engine is being inspected, unless it is this machine's usual one. A distant one may take long."""
    if engine.endpoint.url != f"unix://{SOCKET}" and engine.endpoint.url not in _announced:
        _announced.add(engine.endpoint.url)
        print(f"inspecting the containers at {engine.endpoint}", file=sys.stderr, flush=True)


@contextlib.asynccontextmanager
async def open_detected_nodes(attach: Attach, target: Target) -> AsyncIterator[ClientSite]:
    """Yield a site with the containers, running or not, that the target detects as its data nodes. Raise UsageError if there are none."""
    async with open_project(attach, must_run=False) as project:
        seen = {name: each if each.processes else _as_started(each) for name, each in project.seen.items()}
        instances = {name: each for name, each in detect_instances(target, seen).items() if each.serves}
        if not instances:
            raise UsageError(f"{target.name} is not running there", "nothing was touched", "run `splitbrain look` to see what is running")
        adopt_instance_options(target, instances)
        site = await project.site(instances, target.ports, target.opt)
        await settle_logins(target, site)
        yield site


def _as_started(container: Container) -> Container:
    """Return a stopped container's facts with the process that its command would start."""
    return msgspec.structs.replace(container, processes=(container.command,))
