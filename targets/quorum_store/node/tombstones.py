"""Deletes tombstones after a grace period. This frees the disk, but a replica that returns later brings deleted data back.

A replica that missed a delete still has the key, and once the tombstones are gone a repair copies it back. So the grace period must be
longer than the time until every replica has been repaired.

A tombstone's age counts from when this node got it, or started. Other nodes delete theirs a little later, and until then every repair sends
it again. It is refused then, or else nodes would pass it to each other forever.

Source: Cassandra's gc_grace_seconds; DeCandia et al.: Dynamo, SOSP 2007, 4.4.
"""

from __future__ import annotations

import time
from typing import Any

from splitbrain.targets.quorum_runtime.node import Node


def install(node: Node, settings: dict[str, Any]) -> None:
    """Delete tombstones that are older than `settings["grace"]` seconds."""
    since: dict[str, float] = {}  # key -> when this node got its tombstone
    forgotten: dict[str, tuple[Any, float]] = {}  # key -> (tag of its tombstone, when it was deleted), kept for two grace periods
    grace, join = float(settings["grace"]), node.cells.join

    async def join_unless_forgotten(kind: str, key: str, state: Any) -> Any:
        """Join as usual, but ignore a tombstone that this node has already deleted."""
        is_forgotten = kind == "lww" and key in forgotten and state[0] == forgotten[key][0] and key not in node.cells.states[kind]
        return node.cells.get(kind, key) if is_forgotten else await join(kind, key, state)

    def track_tombstone(kind: str, key: str) -> None:
        if kind != "lww":
            return
        # A state is [tag, value, deleted].
        if node.cells.get(kind, key)[2]:
            since[key] = time.monotonic() + node.ahead_s
        else:
            since.pop(key, None)

    async def forget() -> None:
        for key, when in list(since.items()):
            if time.monotonic() + node.ahead_s - when < grace:
                continue
            tombstone = node.cells.get("lww", key)
            # The cell may have changed while an earlier drop was awaited; then it is not the expired tombstone any more.
            if since.get(key) == when and await node.cells.drop("lww", key, tombstone):
                forgotten[key] = tombstone[0], time.monotonic() + node.ahead_s
                node.count("tombstones forgotten")
        for key, (_, when) in list(forgotten.items()):
            if time.monotonic() + node.ahead_s - when > 2 * grace:
                del forgotten[key]

    node.cells.join = join_unless_forgotten  # type: ignore[method-assign]
    node.cells.applied.append(track_tombstone)
    node.rounds["tombstones"] = (lambda: min(1.0, max(0.05, grace / 4)), forget)
