"""Crash points on containers that a run creates: the tracer runs in a helper container, and each node's entry point is its launcher."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence

from splitbrain.harness.clusters.backends.points import TracedNodes
from splitbrain.harness.clusters.docker.engine.engine import run_labels
from splitbrain.harness.clusters.docker.engine.helper import agent_argv
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot
from splitbrain.harness.clusters.docker.nodes.created import CreatedContainers
from splitbrain.harness.core.protocols.cluster import ClusterSpec
from splitbrain.harness.core.protocols.site import Node


async def open_tracer(points: TracedNodes, spec: ClusterSpec, created: CreatedContainers | None = None) -> None:
    """Start the tracer if the run needs it. Call this before the containers are created."""
    await points.open(agent_argv(spec.run_id, run_labels(spec.run_id, spec.owner_pid, "helper"), (), subcommand="trace"), spec.needs)
    if created is not None:
        created.launcher = points.launcher


async def adopt_containers(
    points: TracedNodes, created: CreatedContainers | None, nodes: Sequence[Node], snapshots: Mapping[str, ContainerSnapshot]
) -> None:
    """Let the launchers of containers that were just started go on to their services."""
    if created is not None and created.launcher:
        pids = {node.name: snapshots[node.name].pid for node in nodes if node.name in snapshots}
        await asyncio.gather(*(points.adopt(node.name, pids[node.name], created.data(node)) for node in nodes if pids.get(node.name)))
