"""The naive compaction: removes a version everywhere as soon as any database has a newer one.

It shows the anomaly that compaction.py prevents. A new version that reached only one database is missed by a read, or is lost with that
database, and the version that it replaced is already gone everywhere.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Node

from .compacting import State, compact_periodically, superseded, union_of


def install(node: Node, settings: dict[str, Any]) -> None:
    """Compact every `settings["interval"]` seconds."""

    def old(copies: list[State]) -> set[str]:
        return superseded([union_of(copies)])

    compact_periodically(node, float(settings["interval"]), old)
