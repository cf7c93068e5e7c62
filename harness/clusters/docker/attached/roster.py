"""Keeps an attached cluster's list of nodes in step with its containers, when a user's command or a fault changes them.

A node is a container's name. So a container that is recreated stays the same node, even if it was gone for a while, and one with a new name
becomes the next node: n4 after n1 to n3. Only what changes during a command is put down to it; other removals are reported as exits.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import time
from collections.abc import AsyncIterator, Collection, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

import msgspec
from docker.errors import NotFound

from splitbrain.harness.clusters.docker.attached.attach import list_running_selection
from splitbrain.harness.clusters.docker.engine.anonymous_volumes import claim_volumes
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.clusters.docker.facts.folders import NON_DATA_PATH
from splitbrain.harness.clusters.docker.nodes.exit_reports import ExitReports
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.clusters.survey.detection import can_detect, find_listening, instance_for_node
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.cluster import Basis, Change, NodeChanged
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.core.protocols.cluster import Cluster, ClusterSpec
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.deadlines import Deadline

DETECTION_LIMIT_S, POLL_INTERVAL_S = 5.0, 0.25
SETTINGS_FILE = re.compile(r".*\.(conf|cnf|cfg|ini|ya?ml|toml|json|hcl|xml|properties|sh|py|js|sql|pem|crt|key|sock)")
PHRASES = {
    Change.ADDED: "was added",
    Change.REMOVED: "was removed",
    Change.EMPTIED: "was replaced by an empty node",
    Change.RECREATED: "was recreated",
    Change.FAILED: "did not serve in its new container",
}


class ChangingCluster(Cluster, Protocol):
    """What the roster needs of its cluster."""

    spec: ClusterSpec
    finished: Set[str]

    async def admit(self, node: Node, why_apart: str) -> None: ...

    def dismiss(self, node: Node) -> None: ...

    async def stop(self, nodes: Sequence[str], limit_s: float) -> list[str]: ...

    def fall_with(self, nodes: Sequence[str]) -> tuple[Mapping[str, str], Mapping[str, str]]: ...


class Storage(NamedTuple):
    """A container's id, and its mounts for data: each a volume or a host's path, with how often one of that name had been removed."""

    container: str
    mounts: frozenset[tuple[str, int]]


def list_data_mounts(inspection: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the mounts in which a container may keep data beyond its own end."""
    writable = [mount for mount in inspection["Mounts"] if mount.get("RW") and mount["Type"] in ("volume", "bind")]
    return [mount for mount in writable if not any(other.fullmatch(mount["Destination"]) for other in (NON_DATA_PATH, SETTINGS_FILE))]


def classify_change(before: Storage | None, now: Storage | None, is_member: bool) -> Change | None:
    """Return what became of a node, or None if nothing did. It has no storage while it has no container."""
    if before is None:
        return None if now is None else Change.ADDED
    if now is None:
        return Change.REMOVED
    if now.container == before.container:
        return None
    if is_member and not before.mounts:  # its data was in the old container itself
        return Change.EMPTIED
    return Change.RECREATED if before.mounts <= now.mounts else Change.EMPTIED


@dataclass
class _Period:
    """A time in which commands run without a pause. `before` has the storage of each node at its beginning."""

    before: dict[str, Storage | None]
    basis: Basis
    commands: int = 0
    began: float = field(default_factory=time.monotonic)


class Roster:
    """Finds and announces the changes. Whoever changes containers for the run itself holds `lock`, and then calls `announce`."""

    def __init__(self, engine: Engine, cluster: ChangingCluster, containers: NodeContainers, reports: ExitReports) -> None:
        self._engine, self._cluster, self._containers, self._reports = engine, cluster, containers, reports
        self.lock = asyncio.Lock()
        self._period: _Period | None = None
        self._strangers: set[str] = set()  # new containers that do not run the target

    @property
    def is_in_command(self) -> bool:
        """Whether a user's command may be changing containers now."""
        return self._period is not None

    @contextlib.asynccontextmanager
    async def follow(self, basis: Basis) -> AsyncIterator[None]:
        """Follow what the block does to the containers."""
        async with self.lock:
            period = self._period = self._period or _Period(await asyncio.to_thread(self._read_storages), basis)
            period.commands += 1
            if basis is Basis.NONE:  # it is unknown which of several commands makes a change
                period.basis = basis
            self._reports.defer()
        try:
            yield
        finally:
            ending = asyncio.ensure_future(self._end_command(period))
            try:
                await asyncio.shield(ending)
            finally:
                await ending  # the final heal cancels commands, and must then know the nodes

    async def _end_command(self, period: _Period) -> None:
        async with self.lock:
            period.commands -= 1
            if period.commands == 0:  # otherwise a container may be missing only because another command is recreating it
                await self._end_period(period)
            await self._adopt_new(period.basis, period.began)

    async def _end_period(self, period: _Period) -> None:
        changed = []
        try:
            try:
                await asyncio.to_thread(self._containers.events.catch_up)
            finally:
                self._period = None
            storages = await asyncio.to_thread(self._read_storages)
            for node in list(self._cluster.nodes):
                change = classify_change(period.before.get(node.name), storages[node.name], node.name not in self._cluster.apart)
                if change is not None:
                    changed.append(node.name)
                    await self.announce(node, change, period.basis, period.began)
        finally:
            self._reports.release(changed)

    async def announce(self, node: Node, change: Change, basis: Basis, began: float, phrase: str = "") -> None:
        """Take a change into account, and emit its event. `began` is on the monotonic clock."""
        spec = self._cluster.spec
        if self._period is not None:  # the commands that are running did not do this
            self._period.before[node.name] = await asyncio.to_thread(self._read_storage, node)
        if change is Change.REMOVED:
            self._cluster.dismiss(node)
        says = f"{node.name} {phrase or PHRASES[change]}"
        took_s = round(time.monotonic() - began, 3)
        spec.emit(NodeChanged(node.name, change, basis, took_s, says))

    async def _adopt_new(self, basis: Basis, began: float) -> None:
        """Make a node of each running container that the run's selection covers now."""
        known = {node.label for node in self._cluster.nodes} | self._strangers
        for found in await asyncio.to_thread(list_running_selection, self._engine, self._cluster.spec.attach):
            if found.label not in known:
                await self.adopt(found, basis, began)

    async def adopt(self, found: Node, basis: Basis, began: float) -> str:
        """Make a node of a container, and return its name; "" if it is no part of the system."""
        cluster = self._cluster
        everyone = [*cluster.nodes, *cluster.former_nodes]
        node = next((each for each in everyone if each.label == found.label), None)
        sibling = node or _find_sibling(found, everyone)
        if node is None:
            numbered = msgspec.structs.replace(found, name=f"n{len(everyone) + 1}", index=len(everyone))
            node = _inherit_instance(numbered, sibling) if sibling else await asyncio.to_thread(self._detect, numbered)
        if found.label in self._strangers:
            says = f"the new container {found.label} was not seen to run {cluster.spec.target.name}, so it got no faults and no reads"
            cluster.spec.emit(Untested(says=says))
        if node is None:
            return ""
        await cluster.admit(node, cluster.apart.get(sibling.name, "") if sibling else "")
        await self.announce(node, Change.ADDED, basis, began)
        return node.name

    def _detect(self, node: Node) -> Node | None:
        """Wait for the container of a new service to run the target, and return its node."""
        target, deadline = self._cluster.spec.target, Deadline(DETECTION_LIMIT_S)
        is_detected = can_detect(target) and any(each.instance for each in self._cluster.nodes)
        while deadline.left():
            try:
                container = inspect_containers(self._engine, [node])[node.name]
            except SplitbrainError:  # it has removed itself
                return None
            if container.state != "running":  # `docker compose up` also repeats the project's jobs
                return None
            if is_detected and (instance := target.recognise(container)):
                return msgspec.structs.replace(node, instance=instance_for_node(instance, container))
            if not is_detected and target.ports and find_listening(type(target), {node.name: container}):
                return node
            time.sleep(POLL_INTERVAL_S)
        self._strangers.add(node.label)
        return None

    def _read_storages(self) -> dict[str, Storage | None]:
        return {node.name: self._read_storage(node) for node in self._cluster.nodes}

    def _read_storage(self, node: Node) -> Storage | None:
        with self._engine.translate_errors(f"inspecting {node.name}"):
            try:
                inspection = self._engine.api.inspect_container(node.label)
            except NotFound:
                return None
            if copy := self._cluster.spec.attach.copy:  # the command may orphan them
                claim_volumes(self._engine, copy.id, self._cluster.spec.owner_pid, inspection)
        sources = [mount.get("Name") or mount["Source"] for mount in list_data_mounts(inspection)]
        removals = self._containers.events.volume_removals
        return Storage(inspection["Id"], frozenset((source, removals[source]) for source in sources))


def _find_sibling(found: Node, nodes: Collection[Node]) -> Node | None:
    """Return a node of the same Compose service. A container without a service has no alias but its id."""
    has_service = len(found.also) > 1
    return next((node for node in nodes if has_service and node.role == found.role), None)


def _inherit_instance(node: Node, sibling: Node) -> Node:
    """Return the node with what was detected in its sibling, since its own server may not have started yet."""
    if sibling.instance is None:
        return node
    return msgspec.structs.replace(node, instance=msgspec.structs.replace(sibling.instance, addresses=()))
