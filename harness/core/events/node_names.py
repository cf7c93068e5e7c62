"""The user's own names for the nodes of a run, as its events have them."""

from __future__ import annotations

from splitbrain.harness.core.events.cluster import ClusterDescribed, Nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.util.node_labels import name_services


def read_services(events: Events) -> dict[str, str]:
    """Return node -> its Compose service; {} unless the run was attached to containers."""
    cluster, nodes = events.first(ClusterDescribed), events.last(Nodes)
    return name_services(nodes.labels, nodes.roles) if nodes and cluster and cluster.cluster == "docker" else {}


def read_node_labels(events: Events) -> dict[str, str]:
    """Return node -> its name in its own cluster; {} if the nodes have no other names."""
    nodes = events.last(Nodes)
    return dict(nodes.labels) if nodes else {}


def get_nodes(events: Events) -> Nodes:
    """Return the last record of the nodes, which covers all that the run has had; an empty one if there is none."""
    return events.last(Nodes) or Nodes([])
