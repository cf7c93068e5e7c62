"""Counts the faults at each place, so that the lines which wait for a rare call can prefer the least tried."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from splitbrain.harness.core.op import OK, Op


class PlaceTries:
    """The faults of one run at places. `earlier` has those of a search's earlier runs.

    A fault on a peer of the held node says nothing about that node's recovery, so it is counted apart.
    """

    def __init__(self, earlier: Mapping[str, int]) -> None:
        self._earlier = Counter(earlier)
        self.on_held_node: Counter[str] = Counter()
        self._on_peer: Counter[str] = Counter()

    def observe(self, op: Op) -> None:
        """Note a nemesis operation."""
        point = op.value.get("point", {})
        if op.type == OK and "place" in point:
            tries = self.on_held_node if point["node"] in op.value["nodes"] else self._on_peer
            tries[point["place"]] += 1

    def rank_places(self, is_for_peer: bool) -> dict[str, int]:
        """Return the rank of each tried place, from 1 for the least tried."""
        tries = self._on_peer if is_for_peer else self._earlier + self.on_held_node
        counts = sorted(set(tries.values()))
        return {place: counts.index(count) + 1 for place, count in tries.items()}
