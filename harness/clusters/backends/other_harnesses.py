"""Coordinates with other harnesses that work on the same nodes.

Healing starts every node that is down, but must not start one that another harness has just killed. Nor is it a finding if a node does not
serve because another harness has paused it. All fault agents on a machine share one record, which is read and written through our own
agent. Nodes are identified there by container name, so nodes without one cannot be shared.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any

from splitbrain.harness.clusters.backends.agent_link import AgentError
from splitbrain.harness.core.errors import LostError
from splitbrain.harness.core.protocols.cluster import AgentHost


class OtherHarnesses:
    """Access to the shared record of all harnesses. `call` sends a command to our agent."""

    def __init__(self, host: AgentHost, call: Callable[..., Awaitable[Mapping[str, Any]]]) -> None:
        self._host, self._call = host, call

    async def sync_down_nodes(self, held_down: Collection[str]) -> dict[str, str]:
        """Publish which nodes this harness keeps down. Return node -> a description of another harness that keeps it down."""
        container = self._host.container
        node_of_container = {container(node.name): node.name for node in self._host.nodes}
        if not any(node_of_container):
            return {}
        answer: Mapping[str, Any] = {}
        with contextlib.suppress(AgentError, LostError, OSError):  # this must not prevent a kill or a start
            answer = await self._call("down", names=sorted(container(node) for node in held_down))
        held = {node_of_container[name]: run for name, run in answer.get("others", {}).items() if name in node_of_container}
        return {node: f"another harness (run {run}), which keeps it down" for node, run in held.items()}

    async def active_faults(self, places: Mapping[str, Any]) -> list[str]:
        """Describe other harnesses' active faults on these nodes."""
        with contextlib.suppress(AgentError, LostError, OSError):
            faults: list[str] = (await self._call("others", nodes=places))["others"]
            return faults
        return []
