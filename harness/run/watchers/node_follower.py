"""Lets the load, the faults and the final reads follow a cluster whose nodes are replaced, added or removed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from splitbrain.harness.core.decisions.node_roles import list_serving_nodes
from splitbrain.harness.core.decisions.readiness import PROBE_TIMEOUT_S
from splitbrain.harness.core.events.base import Event, EventSink
from splitbrain.harness.core.events.cluster import CaughtUp, Change, NodeChanged, Nodes
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.run.watchers.rejoin_watcher import PROBE_EVERY_S, probe_node


def describe_nodes(running: Running) -> Nodes:
    """Return the event for all nodes that the run has had so far."""
    target, cluster, _ = running
    nodes = sorted([*cluster.nodes, *cluster.former_nodes], key=lambda node: node.index)
    return Nodes(
        nodes=[node.name for node in nodes],
        roles={node.name: node.role for node in nodes},
        labels=_collect_labels(nodes),
        serving=[node.name for node in nodes if target.serves(node) and node.name not in cluster.apart],
        gone=[node.name for node in cluster.former_nodes],
    )


def _collect_labels(nodes: Sequence[Node]) -> dict[str, str]:
    return {node.name: node.label for node in nodes if node.label}


def can_move_clients(workload: Workload) -> bool:
    """Return whether a client may continue on another node. Under a model with sessions, a lagging node would then look like a bug."""
    model = workload.context.consistency
    has_no_sessions = model in ("linearizable", "strict-serializable") or model.startswith("eventual")
    return isinstance(workload, Workload) and workload.may_reconnect and has_no_sessions


class NodeFollower:
    """Listens to a run's events. It calls `on_change` when a node has come or gone, and when a new one has begun to serve."""

    def __init__(self, running: Running, events: EventSink, on_change: Callable[[], None]) -> None:
        self._running, self._events, self._on_change = running, events, on_change
        self._starting: set[str] = set()
        self._watchers: dict[str, asyncio.Task[None]] = {}

    def list_loadable(self) -> list[str]:
        """Return the nodes that can take load."""
        return [node for node in self._list_serving() if node not in self._starting]

    def on_event(self, event: Event) -> None:
        """Follow a change of the nodes."""
        if not isinstance(event, NodeChanged) or event.change not in (Change.ADDED, Change.REMOVED, Change.EMPTIED):
            return
        node, change = event.node, event.change
        if node in self._watchers:
            self._watchers.pop(node).cancel()
        if node in self._list_serving():
            self._watchers[node] = asyncio.create_task(self._watch_empty_node(node))
        if change == Change.ADDED:
            self._starting.add(node)
        if change != Change.EMPTIED:
            self._events.emit(describe_nodes(self._running))
            self._on_change()

    def close(self) -> None:
        """Stop watching the new nodes."""
        for watcher in self._watchers.values():
            watcher.cancel()

    def _list_serving(self) -> list[str]:
        return list_serving_nodes(self._running.target, self._running.cluster)

    async def _watch_empty_node(self, node: str) -> None:
        while await probe_node(self._running, node, PROBE_TIMEOUT_S) is not None:
            await asyncio.sleep(PROBE_EVERY_S)
        if node in self._starting:
            self._starting.remove(node)
            self._on_change()
        if type(self._running.target).in_sync is Target.in_sync:  # it cannot tell
            return
        while await self._running.find_missing_data(node, PROBE_TIMEOUT_S):
            await asyncio.sleep(PROBE_EVERY_S)
        self._events.emit(CaughtUp(node))
