"""Compaction: removes replaced versions of a text once no database needs them.

Replaced versions are never read again but fill up the databases. An older version is removed only when a newer one is in every database, so
nothing is removed while a database is down. Otherwise a read could miss a version that only one database has, and find the older one gone
too (compaction_hasty.py).

Source: O'Neil et al.: The log-structured merge-tree, Acta Informatica 1996; Kafka's log compaction.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Node

from .compacting import State, compact_periodically, superseded


def install(node: Node, settings: dict[str, Any]) -> None:
    """Compact every `settings["interval"]` seconds."""

    def old(copies: list[State]) -> set[str]:
        """Return the entries to remove: none unless every database has answered."""
        return superseded(copies) if len(copies) == len(node.replicas.peers) else set()

    compact_periodically(node, float(settings["interval"]), old)
