"""Finds the first change of a run's nodes that the system need not survive. What goes wrong after it is not held against the system.

An empty node has forgotten its votes and acknowledgements, a removed one may have had the only copy, and an added one may never have
joined. A new image may rightly refuse the old one's files. Only the system's manual says which steps are safe. So such a change is fair

- if it was made through the system's membership API, or by the override that the user asks about, or
- if the schedule says that the system promises to survive it, unless most nodes, or a whole shard, have then lost their data.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.events.cluster import Basis, Change
from splitbrain.harness.core.protocols.node_changes import CAUGHT_UP, NODE_CHANGED
from splitbrain.harness.core.util.node_labels import find_nodes_event

Events = Sequence[Mapping[str, Any]]
PROMISE_HINT = "if these are the steps that the system's manual asks for, add `promised = true` to that line of the schedule"
MAJORITY_HINT = "change fewer nodes, and keep their data on volumes"


class UnfairChange(NamedTuple):
    """A change, which began at `time` (ns) or later, and how to get a verdict on it."""

    time: int
    says: str
    hint: str


def find_unfair_change(events: Events) -> UnfairChange | None:
    """Return the first change that the system need not survive, if there was one."""
    if not any(event["event"] == NODE_CHANGED for event in events):
        return None
    shards = [set(shard["nodes"]) for event in events if event["event"] == "shards" for shard in event["shards"]]
    servers = find_nodes_event(events).get("serving", ())
    holders: set[str] = set()  # all that have had data so far
    lacking: set[str] = set()  # those of them that are not known to have it now
    for event in events:
        if event["event"] == "nodes":
            holders = set(event.get("serving", event["nodes"]))
        elif event["event"] == CAUGHT_UP:
            lacking.discard(event["node"])
        if event["event"] != NODE_CHANGED or event["change"] in (Change.RECREATED, Change.UPGRADED):
            continue
        if event["basis"] in (Basis.API, Basis.OVERRIDE):
            continue
        if event["change"] == Change.ADDED and event["node"] not in servers:  # such as one more web server
            continue
        began = event["time"] - round(event["took_s"] * 1e9)
        if event["change"] in (Change.REMOVED, Change.EMPTIED) and event["node"] in holders:
            lacking.add(event["node"])
        if 2 * len(lacking) > len(holders) or any(shard <= lacking for shard in shards):
            return UnfairChange(began, f"{event['says']}, and too few nodes were known to have the data", MAJORITY_HINT)
        if event["basis"] == Basis.NONE:
            return UnfairChange(began, f"{event['says']}, and the system is not known to allow this change", PROMISE_HINT)
    return None


def list_remaining_servers(events: Events) -> list[str]:
    """Return the nodes that served clients at the end of a run."""
    event = find_nodes_event(events)
    return [node for node in event.get("serving", event.get("nodes", ())) if node not in event.get("gone", ())]


def count_nodes(events: Events, servers: Sequence[str]) -> dict[str, Any]:
    """Return the fields of `Results.tested` that count all nodes of a run. `servers` stands in if the events name none."""
    event = find_nodes_event(events)
    counts: dict[str, Any] = {"nodes": len(event.get("nodes") or servers)}
    serving = len(event.get("serving") or servers)
    if serving < counts["nodes"]:
        counts["serving"] = serving
    if changes := _count_changes(events):
        counts["changed"] = changes
    return counts


def _count_changes(events: Events) -> dict[str, int]:
    """Return, for each kind of change that happened, to how many nodes."""
    nodes: dict[str, set[str]] = {}
    for event in events:
        if event["event"] == NODE_CHANGED:
            nodes.setdefault(event["change"], set()).add(event["node"])
    return {change: len(changed) for change, changed in nodes.items()}
