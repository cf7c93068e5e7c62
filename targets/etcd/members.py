"""Membership changes in etcd: listing the members, and removing and adding a node.

The fault `membership` uses node names, while etcd identifies a member by its peer URL and by an ID that changes with each join. In etcd 3.4
and 3.5 a member answers the list request from its own state. A member that was added but has not started yet has a peer URL and no name.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Sequence
from typing import Any

from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target import Target
from splitbrain.targets.etcd.client import EtcdClient


class EtcdMembers:
    """The `Membership` of etcd. `peer_url(site, node)` returns the URL that identifies a node's member."""

    def __init__(self, peer_url: Callable[[Site, Node], str]) -> None:
        self._peer_url = peer_url

    async def view(self, access: Access) -> Sequence[str] | None:
        """Return the nodes whose peer URLs this member lists."""
        listed = {url for member in await self._list_members(access) for url in member.get("peerURLs", ())}
        return [node.name for node in access.site.nodes if self._peer_url(access.site, node) in listed]

    async def leave(self, access: Access, node: Node) -> None:
        """Remove the member that has this node's peer URL."""
        for member in await self._list_members(access):
            if self._peer_url(access.site, node) in member.get("peerURLs", ()):
                await self._call(access, "cluster/member/remove", {"ID": member["ID"]})

    async def join(self, access: Access, node: Node, runs: Target) -> Target:
        """Announce the node to the cluster, and return a copy of its target `runs` that starts it as a member of the existing cluster.

        A listed member with the node's peer URL and no name is an earlier announcement, which is kept. One with a name is the node's old
        member, which is removed first.
        """
        url, announced = self._peer_url(access.site, node), False
        for member in await self._list_members(access):
            if url in member.get("peerURLs", ()):
                announced = not member.get("name")
                if not announced:
                    await self._call(access, "cluster/member/remove", {"ID": member["ID"]})
        if not announced:
            await self._call(access, "cluster/member/add", {"peerURLs": self._list_peer_urls(access.site, node)})
        members = await self.view(access)
        joining = copy.copy(runs)
        joining.members = tuple(members or ())  # type: ignore[attr-defined]  # `runs` is always an Etcd
        return joining

    def _list_peer_urls(self, site: Site, node: Node) -> list[str]:
        return [self._peer_url(site, node)]

    async def _list_members(self, access: Access) -> list[dict[str, Any]]:
        return list((await self._call(access, "cluster/member/list", {})).get("members", ()))

    async def _call(self, access: Access, method: str, body: dict[str, Any]) -> Any:
        client = EtcdClient(access)
        try:
            if access.options.get("user"):
                await client.open()  # it logs in
            return await client.call(method, body)
        finally:
            client.close()
