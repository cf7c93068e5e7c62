"""Compaction that drops data that looks like garbage: tombstones of deleted cells, or hints.

It shows the anomaly that compaction.py prevents. A tombstone is needed while an older segment or another replica still has the deleted
cell, and a hint until it has been delivered. The loss shows only after a restart; until then the node has the data in memory.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Node

from .compaction import Compaction, start_compaction
from .segments import Table


def install(node: Node, settings: dict[str, Any]) -> None:
    """Compact as compaction.py does, dropping what `settings["forgets"]` names: "tombstones" or "hints"."""
    start_compaction(node, Forgetful(node.cells, settings["forgets"]), float(settings["every"]))


class Forgetful(Compaction):
    """A compaction that leaves tombstones or hints out of its segments."""

    def __init__(self, cells: Any, forgets: str) -> None:
        super().__init__(cells)
        self.forgets = forgets

    def kept(self, table: Table) -> Table:
        if self.forgets == "hints":
            return {cell: state for cell, state in table.items() if cell[0] != "hint"}
        # Drop both sorts of tombstone: a segment's marker for a dropped cell (None), and a register whose `deleted` flag is set.
        return {cell: state for cell, state in table.items() if not (state is None or (cell[0] == "lww" and state[2]))}
