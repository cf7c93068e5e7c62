"""Truncated files: the last bytes of a node's files are removed.

Breaks        logs without a check of their end, files that are read by offsets kept elsewhere, nodes that rejoin as if they had all data.
Kinds         files, count: which and how many; bytes: the maximum removed from the end of each; service = "down" or "alive".
Mechanism     ftruncate of the node's own files, chosen by the seed; recorded exactly.
Proof         the file is read back, and is shorter. Exercised: the node ran with the damage.
Undone by     nothing. The end of the fault starts the node. It is not an anomaly if the node refuses to start.
Cannot reach  the helix layout, because truncation removes all later chunks; so only a minority of the nodes is damaged.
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
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.damage import (
    DAMAGE_OPTIONS,
    byte_range_error,
    describe_damage,
    fixed_minority,
    inject_damage,
    restart_damaged,
)


class Truncate(Fault):
    """Truncate files."""

    name: ClassVar[str] = "truncate"
    effect: ClassVar[str] = "disk:damage"
    consequences: ClassVar = (Consequence.DAMAGES_FILES, Consequence.ENDS_PROCESS)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "a node's files are truncated"
    options: ClassVar = {
        **{name: option for name, option in DAMAGE_OPTIONS.items() if name not in ("layout", "chunk_kib")},
        "bytes": Option(4096, "maximum removed from the end of a file", bounds=(1, 1e15)),
    }

    def nonsense(self, params: Mapping[str, Any]) -> str:
        """Return an error message if the byte range is empty, otherwise an empty string."""
        return byte_range_error(params)

    def get_impact(self, params: Mapping[str, Any]) -> Impact:
        """Return the impact, which depends on whether the nodes are killed first."""
        return describe_damage(params)

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose the same minority of nodes every time, and a length from part of one log entry to many entries."""
        return fixed_minority(nodes) or "one", {"bytes": rng.choice([16, 512, 65536])}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Truncate files of the selected nodes."""
        all_params = {**params, "layout": "any", "chunk_kib": 64}
        return await inject_damage(plane, token, targets, "cut", all_params, view, bytes=max(1, int(params["bytes"])))

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Start the node; the removed bytes stay lost."""
        return await restart_damaged(plane, token)
