"""Finds the nodes that are down while another container has their address, so that no fault that was meant for them hits that one.

Docker frees a container's addresses when it exits, and gives them to the next one that starts. It cannot reserve one: a placeholder would
come too late, and would keep a restart policy from giving the node its address back. So a partition keeps its rules for a node that is
down, which then hold from the first packet of its next start, and drops them when the Engine connects somebody else at that address.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.address_restore import PLACEHOLDER_PREFIX
from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.clusters.docker.inspector import ContainerSnapshot


class TakenAddresses:
    """Remembers the last addresses of borrowed containers. Any thread may call its methods."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._last: dict[str, ContainerSnapshot] = {}  # container -> the last snapshot in which it had its addresses
        self._absent: set[str] = set()  # those that do not have them now

    def follow(self, name: str, snapshot: ContainerSnapshot) -> None:
        """Take note of the present state of a container."""
        if snapshot.netns and snapshot.addresses:
            self._last[name] = snapshot
            self._absent.discard(name)
        elif name in self._last:
            self._absent.add(name)

    def is_displaced(self, name: str) -> bool:
        """Return whether another container has one of this one's last addresses. This may block."""
        if name not in self._absent:
            return False
        with self._engine.translate_errors(f"finding out who has the address of {name}"):
            return any(self._find_holder(network, address) not in ("", name) for network, address in self._last[name].addresses)

    def _find_holder(self, network: str, address: str) -> str:
        """Return the name of the container with this address, or "". A placeholder does not count."""
        with contextlib.suppress(NotFound):
            for endpoint in (self._engine.api.inspect_network(network).get("Containers") or {}).values():
                if address in _list_addresses(endpoint) and not endpoint["Name"].startswith(PLACEHOLDER_PREFIX):
                    return str(endpoint["Name"])
        return ""


def _list_addresses(endpoint: Mapping[str, Any]) -> list[str]:
    return [(endpoint.get(family) or "").partition("/")[0] for family in ("IPv4Address", "IPv6Address")]
