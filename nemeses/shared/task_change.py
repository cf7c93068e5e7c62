"""Replaces containers of a copy as Swarm replaces tasks: on another host, or in an update. The fault `membership` uses this."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.decisions.node_roles import list_data_nodes
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.events.cluster import Basis
from splitbrain.harness.core.nemesis.fault import Outcome, View
from splitbrain.harness.core.protocols.fault_backend import FaultPlane, UndoEvidence
from splitbrain.harness.core.protocols.node_changes import Replacement
from splitbrain.harness.core.records.hosts import RESCHEDULE, START_FIRST, STOP_FIRST
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.nemeses.shared.container_change import SERVE_S
from splitbrain.nemeses.stop import Stop

TASK_CHANGES = (RESCHEDULE, STOP_FIRST, START_FIRST)
MAX_START_S, HEALTH_POLL_INTERVAL_S = 120.0, 0.2  # for a new task to pass its health check
STOP_PARAMS = {"force": True, "limit": 10.0}  # as `docker stop`


class TaskChange:
    """One change of some nodes. The system is not told of it, and must survive it, since its own file asks for it.

    After its end, `obstacle` says why Swarm would not go on with the update, if it has awaited a health check in vain.
    """

    def __init__(self, plane: FaultPlane, token: str, nodes: Sequence[str], params: Mapping[str, Any], view: View) -> None:
        if view.running is None or view.running.cluster.editor is None:
            raise Unsupported(f"how = {params['how']!r} needs a copy of a Compose project: --compose FILE")
        self._plane, self._token, self._nodes, self._view, self._how = plane, token, nodes, view, params["how"]
        self._running, self._editor = view.running, view.running.cluster.editor
        self._data = [path.strip() for path in params["data"].split(",") if path.strip()]
        self._is_emptied = self._how == RESCHEDULE or (self._how == STOP_FIRST and bool(self._data))
        self._waiting: dict[str, Replacement] = {}  # the stopped nodes that have yet to get their new containers
        self._awaits_health = bool(params.get("await_health"))
        self.obstacle = ""

    async def make(self) -> Outcome:
        """End the old containers. Unless the new ones start first, they do so when the fault ends."""
        for node in self._nodes:
            await self._editor.inspect(node)
            data = await self._editor.find_data(node, self._data) if self._data else []
            self._waiting[node] = Replacement(emptied=data if self._is_emptied else None)
        if self._how == START_FIRST:
            return await self._start_first()
        outcome = await self._end_old_containers()
        if outcome.result == "injected":
            self._plane.owe(self._token, self._start_new_containers, leaving=self._nodes)
        return outcome

    async def _end_old_containers(self) -> Outcome:
        if self._how != RESCHEDULE:
            return await Stop().inject(self._plane, self._token, self._nodes, STOP_PARAMS, self._view)
        evidence = await self._plane.kill(self._token, self._nodes)
        if evidence["in_place"]:
            return Outcome("injected", evidence=evidence)
        await self._plane.undo(self._token)
        return Outcome("failed", evidence.get("why", ""), evidence)

    async def _start_first(self) -> Outcome:
        """A new server may exit because the old one holds a lock. Its restart policy then starts it again."""
        self._waiting.clear()
        self._view.report_under_way(())
        try:
            for node in self._nodes:
                await self._editor.start_successor(node, MAX_START_S)
            outcome = await self._end_old_containers()
            if outcome.result == "injected":
                self._plane.owe(self._token, self._start_new_containers, leaving=self._nodes)
                for node in self._nodes:
                    await self._editor.adopt_successor(node, Basis.SWARM)
                await self._plane.start(self._nodes)
            return outcome
        finally:
            await asyncio.shield(self._editor.remove_successors())

    async def _start_new_containers(self) -> UndoEvidence:
        for node in list(self._waiting):  # the final heal calls this again after a failure
            await self._running.cluster.kill([node])
            await self._editor.replace(node, self._waiting[node], Basis.SWARM)
            del self._waiting[node]
        await self._plane.start(self._nodes)
        if self._is_emptied and self._editor.after_emptying is not None:
            await self._editor.after_emptying(set(self._nodes).issuperset(list_data_nodes(self._running.cluster)))
        elif self._how == START_FIRST:  # until a new server serves, its exits belong to this fault
            await asyncio.gather(*(self._running.serves(node, SERVE_S) for node in self._nodes))
        if self._awaits_health:
            self.obstacle = await self._await_health()
        return {"exercised": True, "in_place": True}

    async def _await_health(self) -> str:
        """Return "" once each new container has passed its health check, or else what one of them did."""
        deadline = Deadline(MAX_START_S)
        for node in self._nodes:
            while (problem := await self._editor.judge_start(node)) is None:
                if not deadline.left() or self._running.cluster.is_hurried:
                    return f"the new container of {node} did not pass its health check in time"
                await asyncio.sleep(HEALTH_POLL_INTERVAL_S)
            if problem:
                return f"the new container of {node} {problem}"
        return ""
