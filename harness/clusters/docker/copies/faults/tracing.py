"""Puts the servers of a copy under the tracer, for `io_error` and for faults at a system call.

Only a process itself can install the tracer's filter, and Compose has started the servers long before the tracer exists. So each is stopped
once, and gets a new container whose entry point is the launcher, followed by the old one. Its image, volumes and address stay.

If the run's points are optional, tracing must change no more than that. The restart policy then stays too, a server may have several
volumes, and one that cannot be traced is left alone. A container that replaces a traced one is not traced.
"""

from __future__ import annotations

import asyncio
import posixpath
from collections.abc import Sequence

from splitbrain.harness.clusters.backends.points import ADOPT_TIMEOUT_S, TracedNodes
from splitbrain.harness.clusters.docker.attached.roster import ChangingCluster, list_data_mounts
from splitbrain.harness.clusters.docker.copies.faults.recreation import CopyContainers
from splitbrain.harness.clusters.docker.copies.start.waiting import ReadinessWait
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.run import Untested, Warned
from splitbrain.harness.core.protocols.cluster import NodeLocation
from splitbrain.harness.core.protocols.node_changes import Replacement
from splitbrain.harness.core.protocols.points import OPTIONAL_POINT_EFFECT
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.deadlines import Deadline, finish_all, scale_limit

STOP_LIMIT_S, POLL_INTERVAL_S = 10.0, 0.02
UNTRACED_HINT = 'use disk_eio or disk_full for a disk that fails, and place faults by time: at = "5s"'


class TracedCopy:
    """The traced nodes of a copy. `folders` maps each to the volume whose files are watched."""

    def __init__(self, engine: Engine, cluster: ChangingCluster, containers: NodeContainers, points: TracedNodes) -> None:
        self._engine, self._cluster, self._containers, self._points = engine, cluster, containers, points
        self.folders: dict[str, str] = {}
        self._with_init: set[str] = set()
        self._traced_containers: set[str] = set()
        self.is_optional = OPTIONAL_POINT_EFFECT in cluster.spec.needs

    async def relaunch(self, nodes: Sequence[Node]) -> None:
        """Restart these servers through the launcher. Raise SetupError, before stopping any, if one cannot be traced."""
        examined = await asyncio.gather(*(asyncio.to_thread(self._examine, node) for node in nodes))
        obstacles = list(dict.fromkeys(filter(None, examined)))
        nodes = [node for node in nodes if node.name in self.folders]
        if obstacles and not (self.is_optional and nodes):
            raise SetupError(obstacles[0], "nothing was run", UNTRACED_HINT)
        for obstacle in obstacles:
            self._cluster.spec.emit(Untested(says=obstacle))
        spec, names = self._cluster.spec, [node.name for node in nodes]
        says = "the servers were restarted before the load, to trace their system calls; that undoes settings that were only in memory"
        if self.is_optional:  # the run's kills would undo those settings too
            spec.say("restarting the servers, to trace their file operations")
        else:
            spec.emit(Warned(says))
        await self._cluster.stop(names, scale_limit(STOP_LIMIT_S))
        await finish_all(asyncio.to_thread(self._recreate, node) for node in nodes)
        await self._cluster.start(names)
        with self._engine.translate_errors("waiting for the restarted servers"):
            await asyncio.to_thread(ReadinessWait(self._engine, spec.attach.compose, spec.say).wait, needs_health=False)

    def add_folder(self, name: str, location: NodeLocation) -> NodeLocation:
        """Return the location with the folder to which the tracer's paths are relative, and with that folder's device."""
        if name not in self.folders or self.is_optional:
            return location
        return location._replace(data=self.folders[name], device=(location.disks or {}).get(self.folders[name], ""))

    async def adopt(self, names: Sequence[str]) -> None:
        """Let the launchers of containers that were just started go on to their services."""
        traced = [name for name in names if name in self.folders and self._containers.snapshots[name].container in self._traced_containers]
        await finish_all(map(self._adopt, traced))

    async def _adopt(self, name: str) -> None:
        first_pid = self._containers.snapshots[name].pid
        pid = await self._await_child(name, first_pid) if name in self._with_init else first_pid
        if pid:
            await self._points.adopt(name, pid, self.folders[name])

    async def _await_child(self, name: str, init_pid: int) -> int:
        """Return the pid of the process that Docker's init has started, or 0 if the container has ended."""
        deadline = Deadline(ADOPT_TIMEOUT_S)
        while (await self._cluster.status(name)).running:
            with self._engine.translate_errors(f"listing the processes of {name}"):
                listed = await asyncio.to_thread(self._engine.api.top, self._containers.snapshots[name].container, "-eo pid,ppid")
            if children := [int(pid) for pid, parent in listed["Processes"] if int(parent) == init_pid]:
                return min(children)  # later ones are orphans that it has adopted
            if not deadline.left():
                return init_pid  # the tracer then reports that this is no launcher
            await asyncio.sleep(POLL_INTERVAL_S)
        return 0

    def _examine(self, node: Node) -> str:
        """Note how to trace a node, or return why that is impossible."""
        with self._engine.translate_errors(f"inspecting {node.name}"):
            inspection = self._engine.api.inspect_container(node.label)
        folders = sorted(mount["Destination"] for mount in list_data_mounts(inspection))
        if folders and self.is_optional:
            folders = [posixpath.commonpath(folders)]
        obstacles = {
            "other containers share its namespaces": any(self._cluster.fall_with([node.name])),
            "it is `read_only`, so the launcher cannot be put into it": inspection["HostConfig"].get("ReadonlyRootfs"),
            f"that needs exactly one volume with data, and it has {', '.join(folders) or 'none'}": len(folders) != 1,
        }
        for obstacle, applies in obstacles.items():
            if applies:
                return f"the system calls of {node.role} cannot be traced: {obstacle}"
        self.folders[node.name] = folders[0]
        if inspection["HostConfig"].get("Init"):
            self._with_init.add(node.name)
        return ""

    def _recreate(self, node: Node) -> None:
        spec = self._cluster.spec
        assert spec.attach.copy is not None
        addresses = self._containers.snapshots[node.name].came_from
        replacement = Replacement(launcher=self._points.launcher, keeps_restart_policy=self.is_optional)
        with self._engine.translate_errors(f"recreating the container of {node.name}"):
            CopyContainers(self._engine, spec.attach.copy, spec.owner_pid).recreate(node.label, replacement)
        self._containers.keep_addresses(node, addresses)
        self._traced_containers.add(self._containers.inspect(node).container)
