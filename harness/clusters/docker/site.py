"""The part of the Docker cluster that targets see: the addresses and paths of its nodes."""

from __future__ import annotations

from splitbrain.harness.clusters.clients.connect_gate import Route
from splitbrain.harness.clusters.docker.engine import images
from splitbrain.harness.clusters.docker.network.endpoints import Endpoints
from splitbrain.harness.clusters.docker.nodes.created import CreatedContainers
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.core.protocols.cluster import ClusterSpec
from splitbrain.harness.core.protocols.site import Node


class DockerSite:
    """The `Site` methods of `DockerCluster`, which sets these attributes when it comes up. `_created` stays None if it attaches."""

    spec: ClusterSpec
    _created: CreatedContainers | None = None
    _nodes: NodeContainers | None = None
    _endpoints: Endpoints | None = None

    def address(self, node: Node) -> str:
        """Return the node's address: fixed for a created container, the current one for an attached container."""
        if self._created is not None:
            return self._created.address(node)
        return self._containers.snapshots[node.name].address

    def list_addresses(self, node: Node) -> list[str]:
        """Return the node's present addresses on all networks."""
        assert self._endpoints is not None
        return self._endpoints.list_addresses(node.name)

    def listen(self, node: Node) -> str:
        """Return the address that the node's service binds, which is its own."""
        return self.address(node)

    def endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return where clients reach this port: at the container's address, or through the forwarder."""
        assert self._endpoints is not None
        return self._endpoints.endpoint(node.name, port)

    def pin_endpoints(self) -> None:
        """From now on, give out only endpoints that never lead to a container which has taken a borrowed node's address."""
        assert self._endpoints is not None
        if self.spec.attach.is_borrowed:
            self._endpoints.expect_moves()

    @property
    def divert(self) -> Route | None:
        """What says where another process's connection to a borrowed node must go; None if the nodes are the run's own."""
        assert self._endpoints is not None
        return self._endpoints.divert if self.spec.attach.is_borrowed else None

    def count_arrivals(self, is_complete: bool) -> int | None:
        """Return a number that changes with each packet for a node, or None if it is unknown."""
        assert self._endpoints is not None
        return self._endpoints.count_arrivals(is_complete)

    def may_lead_to_nodes(self, host: str, port: int) -> bool:
        """Return whether an address belongs to the nodes or their networks."""
        assert self._endpoints is not None
        return self._endpoints.may_lead_to_nodes(host, port)

    def data(self, node: Node) -> str:
        """Return the node's data folder, which is on its volume."""
        return self._created.data(node) if self._created is not None else self._created_path("")

    def conf(self, node: Node) -> str:
        """Return the configuration folder inside the container."""
        return self._created_path(images.CONF)

    def program(self, name: str) -> str:
        """Return a program's path in the image, or its bare name if it is on PATH."""
        return self._created_path(images.program_path(self.spec.target.recipe(), name))

    def file(self, name: str) -> str:
        """Return the path of a recipe's file in the image."""
        return self._created_path(f"{images.FILES}/{name}")

    @property
    def _containers(self) -> NodeContainers:
        assert self._nodes is not None, "the cluster is not up"
        return self._nodes

    def _created_path(self, path: str) -> str:
        if self.spec.attach:
            raise LookupError("paths inside attached containers are unknown")
        return path
