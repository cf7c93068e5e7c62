"""The naive compaction: removes the old files, and then writes the new one without syncing.

It shows the anomaly that the order of steps in compaction.py prevents: a power failure soon afterwards loses both the old files and the new
one, with data that was acknowledged long ago. As such code does, the next start accepts whatever it can read, so a partial segment counts
as complete.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.durable import MANIFEST, encode_line
from splitbrain.targets.quorum_runtime.node import Node

from .compaction import Compaction, start_compaction
from .segments import Table, decode_partial, encode


def install(node: Node, settings: dict[str, Any]) -> None:
    """Compact on the same schedule as compaction.py, but unsafely."""
    start_compaction(node, Careless(node.cells), float(settings["every"]))


class Careless(Compaction):
    """A compaction that syncs nothing, and removes its inputs before the output exists."""

    def load(self, name: str) -> Table:
        return decode_partial(self.disk.read(name))[0] if name in self.disk.names() else {}

    def replace(self, old: list[str], table: Table, log: str) -> None:
        for other in old:
            self.disk.remove(other)
        name = self._next_segment_name()
        self.disk.append(name, encode(table))
        self.segments = {**{other: size for other, size in self.segments.items() if other not in old}, name: len(table)}
        self.disk.append(f"{MANIFEST}.new", encode_line([[*self.segments], [log]]))
        self.disk.rename(f"{MANIFEST}.new", MANIFEST)
