"""The `NodeEditor` of a copy, through which faults replace, add and remove its nodes."""

from __future__ import annotations

import asyncio
import functools
import shlex
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeVar

from docker.errors import DockerException

from splitbrain.harness.clusters.docker.attached.attach import find_nodes
from splitbrain.harness.clusters.docker.attached.roster import ChangingCluster, Roster
from splitbrain.harness.clusters.docker.copies.faults.recreation import CopyContainers
from splitbrain.harness.clusters.docker.copies.faults.task_start import judge_start, start_until_healthy
from splitbrain.harness.clusters.docker.copies.start.hooks import ServiceHooks
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import remove_container
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.core.errors import SetupError, Unsupported
from splitbrain.harness.core.events.cluster import Basis, Change
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.node_changes import IMAGE_NEED, Replacement
from splitbrain.harness.core.protocols.site import Node

T = TypeVar("T")


class CopyEditor:
    """Makes one change at a time. `NodeEditor` describes the methods. No node may be started while `replacing` is held."""

    after_emptying: Callable[[bool], Awaitable[None]] | None = None

    def __init__(self, engine: Engine, copy: Copy, cluster: ChangingCluster, containers: NodeContainers, roster: Roster) -> None:
        self._engine, self._cluster, self._containers, self._roster = engine, cluster, containers, roster
        self._copy = CopyContainers(engine, copy, cluster.spec.owner_pid)
        self._replaced_at: dict[str, float] = {}
        self._successors: dict[str, str] = {}  # node -> the id of the container that runs beside its own
        self.replacing = asyncio.Lock()
        self._loop = asyncio.get_running_loop()
        self.hooks = ServiceHooks(engine, copy, self._warn_from_thread)

    def list_mechanisms(self) -> list[Mechanism]:
        """Return what faults can do to the copy's nodes. Raise SetupError if the schedule names an image that is missing."""
        images = sorted(need.removeprefix(IMAGE_NEED) for need in self._cluster.spec.needs if need.startswith(IMAGE_NEED))
        for image in images:
            try:
                self._engine.api.inspect_image(image)
            except DockerException:  # also for a malformed name
                hint = f"correct its name, build it, or run `docker pull {shlex.quote(image)}`"
                raise SetupError(f"the image {image} of the schedule's upgrade is missing", "nothing was run", hint) from None
        version = Mechanism("version", "a new container from the other image, with the same volumes and address")
        if not images:
            mend = 'write a schedule with fault = "upgrade" and image = "NAME:TAG"'
            version = Mechanism("version", works=False, why="on a copy it needs the new image", mend=mend)
        return [version, Mechanism("membership", "containers are removed, or made anew with empty volumes")]

    async def inspect(self, node: str) -> Container:
        if any(self._cluster.fall_with([node])):  # they refer to its container's id
            raise Unsupported(f"other containers share the namespaces of {node}, so it cannot be replaced alone; use a `command`")
        return (await asyncio.to_thread(inspect_containers, self._engine, [self._get_node(node)]))[node]

    async def runs_image(self, node: str, image: str) -> bool:
        inspection = await self._call("inspecting", self._engine.api.inspect_container, node)
        return bool(inspection["Image"] == await asyncio.to_thread(self._engine.image_id, image))

    async def find_data(self, node: str, named: Sequence[str]) -> Sequence[str]:
        return await self._call("inspecting", self._copy.find_data, node, named, [each.label for each in self._cluster.nodes])

    async def replace(self, node: str, replacement: Replacement, basis: Basis) -> None:
        async with self.replacing, self._roster.lock:
            began = self._replaced_at[node] = time.monotonic()
            addresses = self._containers.snapshots[node].came_from
            await self._call("recreating", self._copy.recreate, node, replacement)
            await asyncio.to_thread(self._containers.keep_addresses, self._get_node(node), addresses)
            if replacement.emptied is not None:
                change, phrase = Change.EMPTIED, f"was replaced by an empty node ({', '.join(replacement.emptied) or 'it has no volume'})"
            elif not replacement.image:
                change, phrase = Change.RECREATED, ""
            else:  # whatever data it has lost, the original would lose too
                change, phrase = Change.UPGRADED, f"got the image {replacement.image}"
            await self._roster.announce(self._get_node(node), change, basis, began, phrase)

    async def judge_start(self, node: str) -> str | None:
        return await self._call("inspecting", functools.partial(judge_start, self._engine), node)

    async def start_successor(self, node: str, limit_s: float) -> None:
        successor = self._successors[node] = await self._call("copying", self._copy.create_successor, node)
        self._replaced_at[node] = time.monotonic()
        with self._engine.translate_errors(f"starting a new container of {node}"):
            problem = await asyncio.to_thread(start_until_healthy, self._engine, successor, limit_s)
        if problem:
            raise Unsupported(f"beside the old container of {node}, its new one {problem}")

    async def adopt_successor(self, node: str, basis: Basis) -> None:
        async with self.replacing, self._roster.lock:
            await asyncio.to_thread(self._containers.events.catch_up)  # the old one's exit must not be taken for that of the new one
            await self._call("replacing", self._copy.hand_over, node, self._successors.pop(node))
            await asyncio.to_thread(self._containers.release_addresses, self._get_node(node))
            await asyncio.to_thread(self._containers.follow_output, self._get_node(node), True)
            await self._roster.announce(self._get_node(node), Change.RECREATED, basis, self._replaced_at[node])

    async def remove_successors(self) -> None:
        while self._successors:
            with self._engine.translate_errors("removing a new container"):
                await asyncio.to_thread(remove_container, self._engine, self._successors.popitem()[1], volumes=False)

    async def add(self, like: str, data: Sequence[str], basis: Basis) -> str:
        async with self._roster.lock:
            began = time.monotonic()
            used_names = [node.label for node in self._cluster.former_nodes]
            name = await self._call("copying", self._copy.add_replica, like, data, used_names)
            await asyncio.to_thread(self.hooks.finish_start, name)
            (found,) = await asyncio.to_thread(find_nodes, self._engine, Attach(containers=(name,)), must_run=False)
            return await self._roster.adopt(found, basis, began)

    async def remove(self, node: str, basis: Basis) -> None:
        async with self.replacing, self._roster.lock:
            began = time.monotonic()
            await self._cluster.kill([node])  # the final heal may have started it
            await self._call("removing", self._copy.remove, node)
            await asyncio.to_thread(self._containers.events.catch_up)  # a removed member may exit by itself, but only during its fault
            await self._roster.announce(self._get_node(node), Change.REMOVED, basis, began)

    async def report_failure(self, node: str, basis: Basis) -> None:
        if node in self._replaced_at:
            await self._roster.announce(self._get_node(node), Change.FAILED, basis, self._replaced_at.pop(node))

    def _warn_from_thread(self, says: str) -> None:
        self._loop.call_soon_threadsafe(self._cluster.spec.emit, Warned(says))

    def _get_node(self, name: str) -> Node:
        for node in self._cluster.nodes:
            if node.name == name:
                return node
        raise Unsupported(f"{name} was removed meanwhile")

    async def _call(self, doing: str, step: Callable[..., T], node: str, *arguments: Any) -> T:
        """Call a blocking step with the name of the node's container."""
        with self._engine.translate_errors(f"{doing} the container of {node}"):
            return await asyncio.to_thread(step, self._get_node(node).label, *arguments)
