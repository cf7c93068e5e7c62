"""Finds the first change of a run's nodes that the system need not survive. What goes wrong after it is not held against the system.

An empty node has forgotten its votes and acknowledgements, a removed one may have had the only copy, and an added one may never have
joined. A new image may rightly refuse the old one's files. Only the system's manual says which steps are safe. So such a change is fair

- if it was made through the system's membership API, by the override that the user asks about, or as Swarm would make it, or
- if the schedule says that the system promises to survive it, unless most nodes, or a whole shard, have then lost their data.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.events.cluster import Basis, CaughtUp, Change, NodeChanged, Nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.load import Shards
from splitbrain.harness.core.events.node_names import get_nodes

PROMISE_HINT = "if these are the steps that the system's manual asks for, add `promised = true` to that line of the schedule"
MAJORITY_HINT = "change fewer nodes, and keep their data on volumes"


class UnfairChange(NamedTuple):
    """A change, which began at `time` (ns) or later, and how to get a verdict on it."""

    time: int
    says: str
    hint: str


def find_unfair_change(events: Events) -> UnfairChange | None:
    """Return the first change that the system need not survive, if there was one."""
    shards = [set(shard.nodes) for event in events.select(Shards) for shard in event.shards]
    servers = get_nodes(events).serving
    holders: set[str] = set()  # all that have had data so far
    lacking: set[str] = set()  # those of them that are not known to have it now
    for event in events.select(Nodes, CaughtUp, NodeChanged):
        match event:
            case Nodes():
                holders = set(event.serving or event.nodes)
            case CaughtUp():
                lacking.discard(event.node)
            case NodeChanged() if not _is_always_fair(event, servers):
                began = event.time - round(event.took_s * 1e9)
                if event.change in (Change.REMOVED, Change.EMPTIED) and event.node in holders:
                    lacking.add(event.node)
                if 2 * len(lacking) > len(holders) or any(shard <= lacking for shard in shards):
                    return UnfairChange(began, f"{event.says}, and too few nodes were known to have the data", MAJORITY_HINT)
                if event.basis == Basis.NONE:
                    return UnfairChange(began, f"{event.says}, and the system is not known to allow this change", PROMISE_HINT)
    return None


def _is_always_fair(event: NodeChanged, servers: Sequence[str]) -> bool:
    if event.change in (Change.RECREATED, Change.UPGRADED) or event.basis in (Basis.API, Basis.OVERRIDE, Basis.SWARM):
        return True
    return event.change == Change.ADDED and event.node not in servers  # such as one more web server


def list_remaining_servers(events: Events) -> list[str]:
    """Return the nodes that served clients at the end of a run."""
    event = get_nodes(events)
    return [node for node in event.serving or event.nodes if node not in event.gone]


def count_nodes(events: Events, servers: Sequence[str]) -> dict[str, Any]:
    """Return the fields of `Results.tested` that count all nodes of a run. `servers` stands in if the events name none."""
    event = get_nodes(events)
    counts: dict[str, Any] = {"nodes": len(event.nodes or servers)}
    serving = len(event.serving or servers)
    if serving < counts["nodes"]:
        counts["serving"] = serving
    if changes := _count_changes(events):
        counts["changed"] = changes
    return counts


def _count_changes(events: Events) -> dict[str, int]:
    """Return, for each kind of change that happened, to how many nodes."""
    nodes: dict[str, set[str]] = {}
    for event in events.select(NodeChanged):
        nodes.setdefault(event.change.value, set()).add(event.node)
    return {change: len(changed) for change, changed in nodes.items()}
