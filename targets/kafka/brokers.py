"""Finds brokers by their ids.

An id leads to one of the run's nodes or to nothing. The addresses that brokers advertise are never used: they bypass the faults on
clients' connections, and in a copy of a project they lead to the original.
"""

from __future__ import annotations

import asyncio
import contextlib

from kafka.protocol.metadata import FindCoordinatorRequest

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.targets.kafka.admin import read_broker_configs, read_metadata
from splitbrain.targets.kafka.connection import Connection, connect, get_endpoint, read_login
from splitbrain.targets.kafka.errors import REQUEST_ERRORS, BrokerError, check_code

GROUP_COORDINATOR, TRANSACTION_COORDINATOR = 0, 1
SURVEY_SHARE = 0.4  # of an operation's time limit, for a question to all brokers


def list_brokers(site: Site) -> list[Node]:
    """Return the nodes that serve clients."""
    return [node for node in site.nodes if _is_broker(node)]


def _is_broker(node: Node) -> bool:
    return node.instance.serves if node.instance is not None else node.role not in ("controller", "zookeeper")


def get_configured_id(node: Node) -> int | None:
    """Return a node's id, or None if only the node itself knows it."""
    if node.instance is None:
        return node.index + 1
    return int(node.instance.member_id) if node.instance.member_id.isdecimal() else None


async def identify_broker(access: Access) -> int:
    """Return a broker's id. One that is not configured is found by asking for each broker's settings, since it tells only its own."""
    if (configured := get_configured_id(access.node)) is not None:
        return configured
    async with connect(access) as connection:
        for candidate in (await read_metadata(connection, [])).brokers:
            try:
                await read_broker_configs(connection, candidate)
            except BrokerError as error:
                if error.name != "INVALID_REQUEST":
                    raise
            else:
                return candidate
    raise Definite("the broker has not joined its cluster")


class Brokers:
    """One client's connections, which are opened on demand."""

    def __init__(self, access: Access) -> None:
        self.access = access
        self._connections: dict[str, Connection] = {}  # by node name
        session = {} if access.session is None else access.session
        self._nodes: dict[int, Node] = session.setdefault("kafka brokers", {})
        for node in list_brokers(access.site):
            if (broker_id := get_configured_id(node)) is not None:
                self._nodes[broker_id] = node

    def close(self) -> None:
        """Close all connections."""
        for connection in self._connections.values():
            connection.close()

    async def connect_own(self) -> Connection:
        """Return a connection to the client's own node."""
        return await self._connect_node(self.access.node)

    async def connect(self, broker_id: int) -> Connection:
        """Return a connection to the broker with this id."""
        if broker_id not in self._nodes:
            unidentified = [node for node in list_brokers(self.access.site) if node not in self._nodes.values()]
            await asyncio.gather(*map(self._identify, unidentified))
        if broker_id not in self._nodes:
            raise Definite(f"none of the run's nodes is known as broker {broker_id}")
        return await self._connect_node(self._nodes[broker_id])

    async def find_coordinator(self, kind: int, name: str) -> int:
        """Return the id of a group's or a transactional id's coordinator. The first such request creates Kafka's internal topic."""
        connection = await self.connect_own()
        answer = await connection.ask(FindCoordinatorRequest(key=name, key_type=kind))
        check_code(answer.error_code)
        return int(answer.node_id)

    async def _identify(self, node: Node) -> None:
        access = self.access._replace(node=node, timeout_s=self.access.timeout_s * SURVEY_SHARE)
        with contextlib.suppress(*REQUEST_ERRORS):
            self._nodes[await identify_broker(access)] = node

    async def _connect_node(self, node: Node) -> Connection:
        if connection := self._connections.get(node.name):
            if connection.is_open:
                return connection
            connection.close()
        connection = await Connection.open(get_endpoint(self.access._replace(node=node)), read_login(self.access.options))
        self._connections[node.name] = connection
        return connection
