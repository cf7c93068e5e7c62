"""Dead disk: the disk of a running node fails, and every access to it is an input/output error (EIO) until the fault ends.

Breaks        error handling: a failed fsync that is repeated and then trusted, a node that continues from memory and acknowledges writes, a
              leader that neither serves nor steps down.
Kinds         journal = "lost" or "written": whether the file system's journal survives.
Mechanism     FS_IOC_SHUTDOWN of the node's own file system (ext4 on a loop device) while its processes run. At the end the node is killed,
              the disk mounted again, and the node started, as an operator would do.
Proof         a write of our own fails with EIO, and succeeds after the fault. Exercised: the node had files open on the disk, or exited by
              itself.
Undone by     heal, the run's end. It is not an anomaly if the node exits by itself meanwhile; it is started again.
Cannot reach  single files or sectors; reads may still be served from memory.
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
from splitbrain.nemeses.shared.outcomes import undone, verify_or_skip


class DiskEio(Fault):
    """Make the disk fail while the node runs."""

    name: ClassVar[str] = "disk_eio"
    effect: ClassVar[str] = "disk:eio"
    consequences: ClassVar = (Consequence.DAMAGES_FILES, Consequence.DROPS_UNSYNCED, Consequence.ENDS_PROCESS)
    impact: ClassVar = Impact(may_crash=True, disk="failing")
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "the disk fails: I/O errors (EIO) until the fault ends"
    options: ClassVar = {"journal": Option("lost", "whether the file system's journal survives", ("lost", "written"))}

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose mostly one node, often the primary, whose disk matters most."""
        return rng.choice(["one", "primary-or-one", "primary-or-one", "minority"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Shut the selected nodes' file systems down."""
        return await verify_or_skip(plane, token, await plane.disk(token, targets, eio={"journal": params["journal"]}))

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Kill the node, mount its disk again, start it."""
        return await undone(plane, token)
