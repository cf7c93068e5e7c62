"""Resolves `--via` among the containers of an attached run."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Mapping

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.clusters.docker.network.floating_address import resolve_floating_address
from splitbrain.harness.clusters.docker.network.inspector import Inspector
from splitbrain.harness.clusters.survey import entry_points
from splitbrain.harness.core.decisions.node_roles import list_serving_nodes
from splitbrain.harness.core.errors import StartingError
from splitbrain.harness.core.protocols.cluster import Cluster, ClusterSpec
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.entry_point import EntryPoint
from splitbrain.harness.core.util.deadlines import scale_limit

POLL_INTERVAL_S = 0.5


async def resolve_entry_point(engine: Engine, spec: ClusterSpec, cluster: Cluster) -> EntryPoint:
    """Return the entry point that the run names, and list the proxies in `cluster.apart`. Raise SplitbrainError if it cannot be used."""
    via = entry_points.parse_via(spec.via)
    if via.is_address:
        return await _await_floating_address(engine, spec, cluster, via)
    containers = await asyncio.to_thread(inspect_containers, engine, cluster.nodes)
    names = entry_points.select_entry_nodes(via, cluster.nodes, containers, cluster.left_out)
    cluster.apart = {**cluster.apart, **_describe_proxies(cluster, names, containers)}
    servers = [name for name in list_serving_nodes(spec.target, cluster) if name not in names]
    entry_points.refuse_servers(via, [node for node in cluster.nodes if node.name in names], servers, containers)
    server_ports = _list_server_ports(spec, cluster, servers)
    started = max(containers[name].started for name in names)
    while True:
        try:
            ports = [entry_points.choose_port(via, containers[name], server_ports) for name in names]
            break
        except StartingError:
            if not _may_be_starting(spec, started):
                raise
        await asyncio.sleep(POLL_INTERVAL_S)
        containers = await asyncio.to_thread(inspect_containers, engine, cluster.nodes)
    return EntryPoint(via.name, ports[0], tuple(names), entry_points.trace_proxies(names, servers, containers), len(servers), started)


async def _await_floating_address(engine: Engine, spec: ClusterSpec, cluster: Cluster, via: entry_points.Via) -> EntryPoint:
    """Return the entry point at a floating address. Containers that have just started may still be electing its holder."""
    inspector = Inspector(engine)
    while True:
        containers = await asyncio.to_thread(inspect_containers, engine, cluster.nodes)
        with engine.translate_errors("inspecting the containers"):
            snapshots = {node.name: await asyncio.to_thread(inspector.inspect, node.label) for node in cluster.nodes}
        cluster.apart = {**cluster.apart, **_describe_proxies(cluster, (), containers)}
        servers = list_serving_nodes(spec.target, cluster)
        entry_points.refuse_servers(via, (), servers, containers)
        try:
            return resolve_floating_address(via, snapshots, containers, servers, _list_server_ports(spec, cluster, servers))
        except StartingError:
            if not _may_be_starting(spec, max(container.started for container in containers.values())):
                raise
        await asyncio.sleep(POLL_INTERVAL_S)


def _list_server_ports(spec: ClusterSpec, cluster: Cluster, servers: Collection[str]) -> set[int]:
    return {node.port("client", spec.target.ports.get("client", 0)) for node in cluster.nodes if node.name in servers}


def _may_be_starting(spec: ClusterSpec, started: float) -> bool:
    return time.time() - started <= scale_limit(float(spec.target.opt["ready_timeout"]))


async def retrace_proxies(engine: Engine, spec: ClusterSpec, cluster: Cluster) -> Mapping[str, str]:
    """Return node -> program for the entry point and the proxies behind it, according to their current connections."""
    assert cluster.entry_point is not None
    containers = await asyncio.to_thread(inspect_containers, engine, cluster.nodes)
    return entry_points.trace_proxies(list(cluster.entry_point.proxies), list_serving_nodes(spec.target, cluster), containers)


def _describe_proxies(cluster: Cluster, entry_nodes: Collection[str], containers: Mapping[str, Container]) -> dict[str, str]:
    """Return node -> why it is no server. A target that knows its servers only by their port takes a proxy on that port for one."""
    undetected = [node.name for node in cluster.nodes if node.instance is None]
    members = [name for name in undetected if name not in cluster.apart]
    reasons = {name: "is a proxy" for name in members if entry_points.find_entry_program(containers[name])}
    return reasons | {name: "is the entry point" for name in undetected if name in entry_nodes}
