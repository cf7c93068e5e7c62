"""Membership changes in JetStream: listing the servers of its meta group, and removing and adding one.

The fault `membership` uses node names. JetStream refuses a removed server for five minutes or forever, so a node rejoins under a new server
name: n1, n1+1, n1+2. A new server joins automatically, and is given the replicas that streams lack.

This needs the system account, which `admin=true` creates. Only JetStream's leader knows the members, so a node's view is that of the leader
that it can reach.
"""

from __future__ import annotations

import contextlib
import copy
import json
from collections.abc import AsyncIterator, Sequence

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.targets.nats import topology
from splitbrain.targets.nats.connection import NatsConnection
from splitbrain.targets.nats.start import admin_login, node_of_server


class NatsMembers:
    """The `Membership` of NATS."""

    async def view(self, access: Access) -> Sequence[str] | None:
        """Return the nodes whose server the leader lists as a member."""
        async with _connect_as_admin(access) as connection:
            member_nodes = set(map(node_of_server, await _list_members(connection)))
        return [node.name for node in access.site.nodes if node.name in member_nodes]

    async def leave(self, access: Access, node: Node) -> None:
        """Remove the node's server."""
        await self._remove(access, node)

    async def join(self, access: Access, node: Node, runs: Target) -> Target:
        """Return a copy of the node's target that uses the next server name. A previous server of the node is removed first."""
        await self._remove(access, node)
        joining = copy.copy(runs)
        joining.joined += 1  # type: ignore[attr-defined]  # `runs` is always a Nats
        return joining

    async def _remove(self, access: Access, node: Node) -> None:
        async with _connect_as_admin(access) as connection:
            try:
                servers = await _list_members(connection)
            except Indefinite as error:
                raise Definite(f"not sent: no leader reported the cluster's members: {error}") from error
            for name in servers:
                if node_of_server(name) == node.name:
                    await connection.api("SERVER.REMOVE", {"peer": name})


@contextlib.asynccontextmanager
async def _connect_as_admin(access: Access) -> AsyncIterator[NatsConnection]:
    async with topology.connect(access._replace(options={**access.options, **admin_login(access.site)})) as connection:
        yield connection


async def _list_members(connection: NatsConnection) -> list[str]:
    """Return the server names of all members."""
    response = json.loads((await connection.ask("$SYS.REQ.SERVER.PING.JSZ", b'{"leader_only": true}')).data)
    group = response["data"]["meta_cluster"]
    return [group["leader"], *(each["name"] for each in group.get("replicas") or [])]
