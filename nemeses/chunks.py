"""Misplaced chunks: a part of a file is overwritten with another part, or restored to an earlier state.

Breaks        checksums that do not cover a block's position (misdirected writes) or version (lost writes).
Kinds         how = "copy": one chunk over another of the same file; "restore": a chunk gets the content that it had `age` before. files,
              count, start, end, chunk_kib; service = "down" or "alive"; layout = "any" or "helix".
Mechanism     reads and writes in the node's own files, chosen by the seed; recorded exactly.
Proof         the chunk is read back, and differs from what was there. Exercised: the node ran with the damage.
Undone by     nothing. The end of the fault starts the node. It is not an anomaly if the node refuses to start.
Cannot reach  files shorter than two chunks ("copy"); files that only grow ("restore"), since their old parts do not change.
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


class Chunks(Fault):
    """Copy or restore parts of files."""

    name: ClassVar[str] = "chunks"
    effect: ClassVar[str] = "disk:damage"
    consequences: ClassVar = (Consequence.DAMAGES_FILES, Consequence.ENDS_PROCESS)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "chunks of files are overwritten with other chunks, or rolled back to an earlier state"
    options: ClassVar = {
        **DAMAGE_OPTIONS,
        "how": Option("copy", "copy another chunk over it, or restore its earlier content", ("copy", "restore")),
        "age": Option(2.0, "how old the restored content is", bounds=(0, 30), is_time=True),
        "chunk_kib": DAMAGE_OPTIONS["chunk_kib"]._replace(default=4),
    }

    def nonsense(self, params: Mapping[str, Any]) -> str:
        """Return an error message if the byte range is empty, otherwise an empty string."""
        return byte_range_error(params)

    def get_impact(self, params: Mapping[str, Any]) -> Impact:
        """Return the impact, which depends on whether the nodes are killed first."""
        return describe_damage(params)

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose the same minority of nodes every time, and chunks small enough that new files contain some."""
        how = rng.choice(["copy", "restore"])
        return fixed_minority(nodes) or "one", {"how": how, "chunk_kib": rng.choice([1, 4]), "count": rng.choice([1, 4])}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Copy chunks over others, or save some, wait, and write them back."""
        return await inject_damage(plane, token, targets, params["how"], params, view, age=max(0.0, float(params["age"])))

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Start the node; the chunks stay where they are."""
        return await restart_damaged(plane, token)
