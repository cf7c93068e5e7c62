"""Replaces, removes or adds one node of a copy, as an operator who only handles containers would. The fault `membership` uses this."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.decisions.node_roles import list_data_nodes
from splitbrain.harness.core.events.cluster import Basis
from splitbrain.harness.core.nemesis.fault import Outcome, Running
from splitbrain.harness.core.protocols.containers import Container, Launch
from splitbrain.harness.core.protocols.fault_backend import FaultPlane, UndoEvidence
from splitbrain.harness.core.protocols.node_changes import Replacement, choose_basis
from splitbrain.harness.core.protocols.shards import list_shards

HEALTHY_S, SERVE_S = 5.0, 30.0  # timeouts: for the nodes to serve before a change, and for a new one to serve after it


class ContainerChange:
    """One change. Call `find_obstacle`, `prepare` and `make`. `holders` are the nodes that had data before it."""

    container: Container
    _data: Sequence[str] = ()

    def __init__(self, plane: FaultPlane, token: str, running: Running, name: str, params: Mapping[str, Any]) -> None:
        assert running.cluster.editor is not None
        self.plane, self.token, self.running, self.name, self.editor = plane, token, running, name, running.cluster.editor
        self.how, self.least, self.basis = params["how"], params["least"], choose_basis(params)
        self.holders = list_data_nodes(running.cluster)
        self._named_data = [path.strip() for path in params["data"].split(",") if path.strip()]
        self._is_emptied = False

    async def find_obstacle(self) -> str:
        """Return why the change could destroy the last copies of some data, or ""."""
        others = [node for node in self.holders if node != self.name]
        if self.how != "add" and self.name in self.holders:
            if not others or any(set(shard.nodes) == {self.name} for shard in list_shards(self.running.target)):
                return f"no other node has the data of {self.name}"
            if len(others) < self.least:
                return f"fewer than {self.least} members would be left; least = {len(others)} allows that"
        problems = await asyncio.gather(*(self.running.serves(node, HEALTHY_S) for node in self.holders))
        for node, problem in zip(self.holders, problems, strict=True):
            if problem:
                return f"nodes are changed only while all serve, and {node} does not: {problem}"
        return ""

    async def prepare(self) -> None:
        """Inspect the container. Raise Unsupported if it cannot be changed."""
        self.container = await self.editor.inspect(self.name)
        if self.how != "remove":
            self._data = await self.editor.find_data(self.name, self._named_data)

    async def make(self) -> Outcome:
        """Make the change. A node that is replaced stays out until the heal."""
        if self.how == "add":
            return await self._add()
        evidence = await self.plane.kill(self.token, [self.name])
        if not evidence["in_place"]:
            await self.plane.undo(self.token)
            return Outcome("failed", evidence.get("why", ""), evidence)
        if self.how == "remove":
            return await self.remove(self.basis, evidence)
        self.plane.owe(self.token, self._return_empty, leaving=[self.name])
        return Outcome("injected", evidence=evidence)

    async def remove(self, basis: Basis, evidence: Mapping[str, Any]) -> Outcome:
        """Remove the killed node's container."""
        await self.editor.remove(self.name, basis)
        await self.plane.undo(self.token)
        return Outcome("injected", evidence={**evidence, "exercised": True, "over": True})

    async def empty(self, basis: Basis, launch: Launch | None = None) -> None:
        """Give the killed node a new container without data."""
        await self.editor.replace(self.name, Replacement(emptied=self._data, launch=launch), basis)
        self._is_emptied = True

    async def _return_empty(self) -> UndoEvidence:
        if not self._is_emptied:  # the final heal calls this again after a failure
            await self.running.cluster.kill([self.name])
            await self.empty(self.basis)
        await self.plane.start([self.name])
        if problem := await self.running.serves(self.name, SERVE_S):
            return {"exercised": False, "in_place": False, "why": f"{self.name} did not rejoin: {problem}"}
        return {"exercised": True, "in_place": True}

    async def _add(self) -> Outcome:
        added = await self.editor.add(self.name, self._data, self.basis)
        problem = await self.running.serves(added, SERVE_S)
        evidence = {
            "mechanism": "another container of the service",
            "in_place": not problem,
            "exercised": not problem,
            "nodes": {added: {"in_place": not problem}},
            "added": [added],
            "replay": {"target": [self.name]},
            "ran": True,
            "over": True,
        }
        return (
            Outcome("failed", f"{added} did not begin to serve: {problem}", evidence) if problem else Outcome("injected", evidence=evidence)
        )
