"""Decides which nodes clients talk to, if an attached project has other services too: a web server, a Sentinel, an exporter.

Faults affect the whole project, but only its databases are tested. The other nodes are partitioned along with the databases, but get random
faults only if --service names them, and get no readiness checks, final reads or queries. Clients talk to a node if the target's `serves`
accepts it and the cluster has not listed it in its attribute `apart`, after checking for the client port.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from splitbrain.harness.core.decisions.leader_groups import list_node_names
from splitbrain.harness.core.protocols.cluster import Cluster, ClusterDefaults
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target

SAMPLE_KEYS = 16  # for which `holders` is asked, before the run has any


class Topology(msgspec.Struct, frozen=True):
    """What the choice of episodes needs to know about a system's nodes."""

    members: int
    data_nodes: int
    has_controllers: bool


def describe_topology(target: Target, nodes: Sequence[Node]) -> Topology:
    """Return the topology of these nodes, which all run the target."""
    data_nodes = sum(node.instance is None or node.instance.serves for node in nodes)
    return Topology(len(nodes), data_nodes, not all(_holds_data(target, node, nodes) for node in nodes))


def get_non_target_nodes(cluster: ClusterDefaults) -> Mapping[str, str]:
    """Return the nodes that do not run the target, each with the reason."""
    return cluster.apart


def find_other_services(cluster: Cluster) -> dict[str, bool]:
    """Return each compose service of which no container runs the target -> whether random faults may stop it."""
    own = {node.role for node in cluster.nodes if node.name not in get_non_target_nodes(cluster)}
    return {node.role: node.role not in cluster.fragile for node in cluster.nodes if node.role not in own}


def list_serving_nodes(target: Target, cluster: Cluster) -> list[str]:
    """Return the nodes that clients talk to."""
    return [node.name for node in cluster.nodes if target.serves(node) and node.name not in get_non_target_nodes(cluster)]


def list_data_nodes(cluster: Cluster) -> list[str]:
    """Return the nodes that may hold data: in an attached system, not its Sentinels, arbiters and proxies."""
    return [
        node.name
        for node in cluster.nodes
        if node.name not in get_non_target_nodes(cluster) and (node.instance is None or node.instance.serves)
    ]


def list_controllers(target: Target, cluster: Cluster) -> list[str]:
    """Return the target's nodes that hold no data: controllers, witnesses, arbiters and Sentinels."""
    nodes = make_target_site(cluster).nodes
    return [node.name for node in nodes if not _holds_data(target, node, nodes)]


def expects_controllers(target: Target, names: Sequence[str]) -> bool:
    """Return whether some of the nodes that a run is going to create will hold no data."""
    nodes = [Node(name, index, target.role(index)) for index, name in enumerate(names)]
    return not all(_holds_data(target, node, nodes) for node in nodes)


def _holds_data(target: Target, node: Node, nodes: Sequence[Node]) -> bool:
    declared = target.holds_data(node)
    if declared is not None:
        return declared
    return target.serves(node) or _has_storage_nodes(target, nodes)


def _has_storage_nodes(target: Target, nodes: Sequence[Node]) -> bool:
    """Return whether `holders` names a node without clients. Any such node may then hold keys that the sample lacks."""
    try:
        holders = {name for number in range(SAMPLE_KEYS) for name in list_node_names(target.holders(f"sample-r{number}", nodes))}
    except Exception:  # it may understand only the workload's keys, and then no node can be ruled out
        return True
    return any(node.name in holders and not target.serves(node) for node in nodes)


def make_target_site(cluster: ClusterDefaults) -> Any:
    """Return the cluster as a `Site` (a target's view of it) that has only the target's nodes."""
    return _TargetSite(cluster) if get_non_target_nodes(cluster) else cluster


class _TargetSite:
    def __init__(self, cluster: Any) -> None:
        self._cluster = cluster

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cluster, name)

    @property
    def nodes(self) -> Sequence[Node]:
        """The nodes that run the target."""
        return [node for node in self._cluster.nodes if node.name not in get_non_target_nodes(self._cluster)]


def make_application_cluster(cluster: ClusterDefaults, application: Target) -> Any:
    """Return a database's cluster as the application in front of it sees it: only the entry point's nodes belong to the target."""
    return _ApplicationCluster(cluster, application)


class _ApplicationCluster:
    def __init__(self, cluster: Any, application: Target) -> None:
        self._cluster, self._instance = cluster, Instance(application.name)
        self.options = application.opt

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cluster, name)

    @property
    def apart(self) -> Mapping[str, str]:
        """The nodes that do not run the application."""
        return {node.name: "is not the application" for node in self._cluster.nodes if node.name not in self._cluster.entry_point.nodes}

    @property
    def nodes(self) -> Sequence[Node]:
        """All nodes. Those of the application have an instance of it."""
        apart = self.apart
        return [node if node.name in apart else msgspec.structs.replace(node, instance=self._instance) for node in self._cluster.nodes]
