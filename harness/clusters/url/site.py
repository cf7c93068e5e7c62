"""A target's view of the servers that URLs name. Each server is a node, which looks like an attached container's."""

from __future__ import annotations

from splitbrain.harness.clusters.clients.unix_sockets import locate
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.urls import Server


class UrlSite(ClientSite):
    """The `Site` of a target whose `servers` are set. It connects directly, without the relay.

    servers      node -> its server
    own_options  node -> those of its options that differ from the target's, for `Access.connection_options`
    """

    def __init__(self, target: Target, run_id: str = "") -> None:
        nodes = [
            Node(f"n{at + 1}", at, label=server.label, instance=Instance(target.name, ports={"client": server.port}))
            for at, server in enumerate(target.run_facts.servers)
        ]
        super().__init__(nodes, target.opt, self._locate, run_id)
        self._usual_port = target.ports.get("client")
        self.servers: dict[str, Server] = {node.name: server for node, server in zip(nodes, target.run_facts.servers, strict=True)}
        self.own_options = {
            node: {name: value for name, value in server.options.items() if value != target.run_facts.servers[0].options.get(name)}
            for node, server in self.servers.items()
        }

    def _locate(self, node: Node, port: int) -> tuple[str, int]:
        """Return the URL's host and port. Raise ConnectionRefusedError for any other port, which the user has not named."""
        server = self.servers[node.name]
        if port not in (0, server.port, self._usual_port):
            raise ConnectionRefusedError(f"not sent: the URL does not name port {port}")
        return locate(server)

    def address(self, node: Node) -> str:
        """Return the URL's host."""
        return self.servers[node.name].host

    listen = address
