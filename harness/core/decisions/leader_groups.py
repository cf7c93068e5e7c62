"""Reads what a target's `primaries` returns: a list of nodes, or a leader for each group (a partition, a range, a Raft group).

If groups share their nodes, every node may lead one, and a list says nothing. So a run follows one group, which its seed chooses.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Leaders


def list_node_names(given: Any) -> list[str]:
    """Return the names of the nodes that a target's method has returned: none, one or several, each a name or a `Node`."""
    nodes = [given] if isinstance(given, str | Node) else given or ()
    return list(dict.fromkeys(node.name if isinstance(node, Node) else node for node in nodes if node))


class LeaderGroups:
    """Follows one group through successive answers. `followed` is None until a group has a leader, and for a plain list."""

    def __init__(self, seed: int = 0) -> None:
        self._seed = seed
        self.followed: str | None = None
        self._leaders: dict[str, str] = {}  # group -> its last undisputed leader

    def select(self, answer: Leaders) -> list[str]:
        """Return the nodes that claim to lead the followed group, or all those of a plain list."""
        if not isinstance(answer, Mapping):
            return list_node_names(answer)
        groups = _read_groups(answer)
        if self.followed is None:
            led = sorted(group for group, claimants in groups.items() if claimants)
            if not led:
                return []
            self.followed = led[self._seed % len(led)]
        return groups.get(self.followed, [])

    def find_other_failovers(self, answer: Leaders) -> dict[str, str]:
        """Return group -> its new leader since the previous call, for the groups that are not followed."""
        if not isinstance(answer, Mapping):
            return {}
        now = {group: claimants[0] for group, claimants in _read_groups(answer).items() if len(claimants) == 1 and group != self.followed}
        changed = {group: leader for group, leader in now.items() if self._leaders.get(group, leader) != leader}
        self._leaders |= now
        return changed


def _read_groups(answer: Mapping[Any, Any]) -> dict[str, list[str]]:
    return {str(group): list_node_names(claimants) for group, claimants in answer.items()}
