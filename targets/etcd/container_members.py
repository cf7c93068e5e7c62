"""Membership changes in an etcd whose containers the user has configured.

The steps are those of https://etcd.io/docs/v3.5/op-guide/runtime-configuration/: remove the member, add one with its peer URLs, and start
that without data, with the current members as its `initial-cluster` and the `initial-cluster-state` "existing".
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence
from typing import Any

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.protocols.containers import Container, Launch
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target import Target
from splitbrain.targets.etcd.client import EtcdClient
from splitbrain.targets.etcd.members import EtcdMembers

SETTINGS = ("initial-cluster", "initial-cluster-state")


class ContainerMembers(EtcdMembers):
    """The `ContainerMembership` of etcd, for one change."""

    def __init__(self) -> None:
        super().__init__(self._get_peer_url)
        self._members: dict[str, dict[str, Any]] = {}  # node -> its member before the change
        self._initial_cluster = ""

    async def identify(self, accesses: Sequence[Access]) -> None:
        """Ask each node which member it is."""
        for access in accesses:
            with contextlib.closing(EtcdClient(access)) as client:
                await client.open()
                answer = await client.call("cluster/member/list", {})
            for member in answer["members"]:
                if member["ID"] == answer["header"]["member_id"]:
                    self._members[access.node.name] = member

    def check_launch(self, container: Container) -> None:
        """Raise Unsupported if a file or a script has the settings that must change."""
        argv = container.process("etcd") or ()
        has_file = _has_flag(argv, "config-file") or "ETCD_CONFIG_FILE" in container.env
        has_hidden_flag = any(_has_flag(argv, name) and not _has_flag(container.command, name) for name in SETTINGS)
        is_visible = _has_flag(container.command, "initial-cluster") or "ETCD_INITIAL_CLUSTER" in container.env
        if has_file or has_hidden_flag or not is_visible:
            raise Unsupported(
                "a new member needs another initial-cluster, but that is not in the service's command or environment; use a `command`"
            )

    async def join(self, access: Access, node: Node, runs: Target) -> Target:
        """Announce the node, and note the members that it must be told of."""
        await super().join(access, node, runs)
        own_name = self._members[node.name]["name"]  # the announced member has none yet
        members = await self._list_members(access)
        self._initial_cluster = ",".join(f"{each.get('name') or own_name}={url}" for each in members for url in each["peerURLs"])
        return runs

    def adapt_launch(self, launch: Launch) -> Launch:
        """Return how the announced node must start."""
        for name, value in zip(SETTINGS, (self._initial_cluster, "existing"), strict=True):
            launch = change_setting(launch, name, value)
        return launch

    def _get_peer_url(self, site: Site, node: Node) -> str:
        return next(iter(self._list_peer_urls(site, node)), "")

    def _list_peer_urls(self, site: Site, node: Node) -> list[str]:
        return list(self._members.get(node.name, {}).get("peerURLs", ()))


def change_setting(launch: Launch, name: str, value: str) -> Launch:
    """Change a flag, also within a shell's script. Without the flag, set its variable: etcd refuses to start with both."""
    if not _has_flag(launch.command, name):
        return launch._replace(env={**launch.env, f"ETCD_{name.upper().replace('-', '_')}": value})
    flag = re.compile(rf"""(?<![\w-])(--?{name}(?:=|\0|[\s\\]+))(?:"[^"\0]*"|'[^'\0]*'|[^\s\0;&|"']+)""")
    joined = flag.sub(lambda found: found[1] + value, "\0".join(launch.command))
    return launch._replace(command=tuple(joined.split("\0")))


def _has_flag(words: Sequence[str], name: str) -> bool:
    return any(re.search(rf"(?<![\w-])--?{name}(?![\w-])", word) for word in words)
