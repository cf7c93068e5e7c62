"""Flipped bits: single bits in a node's files are inverted, as on a failing disk.

Breaks        logs and tables without checksums, checksums that are not verified, repair that copies the bad copy over the good ones.
Kinds         files, count, start, end: where and how many; service = "down" or "alive"; layout = "any" (any part of the files, on a
              minority of the nodes) or "helix" (any node, but each chunk on at most a minority).
Mechanism     reads and writes in the node's own files, chosen by the seed; recorded exactly, so that a replay flips the same bits.
Proof         the byte is read back, bypassing the page cache where Linux allows it, and differs. Exercised: the node ran with the damage.
Undone by     nothing. The end of the fault starts the node. It is not an anomaly if the node refuses to start.
Cannot reach  data that the node holds in memory; files that it rewrites.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.nemeses.shared.damage import (
    DAMAGE_OPTIONS,
    byte_range_error,
    describe_damage,
    fixed_minority,
    inject_damage,
    restart_damaged,
)


class BitFlip(Fault):
    """Flip bits in files."""

    name: ClassVar[str] = "bit_flip"
    effect: ClassVar[str] = "disk:damage"
    consequences: ClassVar = (Consequence.DAMAGES_FILES, Consequence.ENDS_PROCESS)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "single bits are flipped in a node's files"
    options: ClassVar = {**DAMAGE_OPTIONS, "count": DAMAGE_OPTIONS["count"]._replace(default=8)}

    def nonsense(self, params: Mapping[str, Any]) -> str:
        """Return an error message if the byte range is empty, otherwise an empty string."""
        return byte_range_error(params)

    def get_impact(self, params: Mapping[str, Any]) -> Impact:
        """Return the impact, which depends on whether the nodes are killed first."""
        return describe_damage(params)

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose the same minority of nodes every time, and 1, 8 or 64 bits."""
        return fixed_minority(nodes) or "one", {"count": rng.choice([1, 8, 64])}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Flip bits."""
        return await inject_damage(plane, token, targets, "flip", params, view)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Start the node; the bits stay flipped."""
        return await restart_damaged(plane, token)
