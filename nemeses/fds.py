"""Descriptors: a node's processes can open no more connections and files.

Breaks        accept loops that spin or exit on EMFILE, logs that cannot be rotated, error handlers that must open a file themselves.
Kinds         one kind: `left` descriptors may still be opened.
Mechanism     prlimit: the soft limit of each process is set to its lowest free descriptor, switching to the process's own user if
              necessary. Open descriptors stay open, and closed ones can be reused.
Proof         /proc shows the limit. Exercised: a process was under it until the end (Linux does not count refused opens); `full`: how many
              had none free then, `waiting`: how many connections were not accepted.
Undone by     heal, the run's end, the harness's death, the agent's death (its watchdog undoes it). If both are killed it stays until the
              process exits.
Cannot reach  descriptors that the process keeps in reserve. poll() refuses more entries than the limit, with EINVAL: a server that polls
              descriptors above its lowest free one sees an error that a full table does not give. A service that exits meanwhile is
              recorded as `ended-under-fault` and started again by the heal; it is an anomaly only if it does not come back.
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
from splitbrain.nemeses.shared.outcomes import undone
from splitbrain.nemeses.shared.resource_limits import apply_limit, sample_selector


class Fds(Fault):
    """Limit the number of file descriptors."""

    name: ClassVar[str] = "fds"
    effect: ClassVar[str] = "limit:fds"
    consequences: ClassVar = (Consequence.ENDS_PROCESS, Consequence.ISOLATES_NODE)
    impact: ClassVar = Impact(may_crash=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "a node runs out of file descriptors: it cannot open files or connections"
    options: ClassVar = {"left": Option(0, "descriptors that may still be opened", bounds=(0, 1e6))}

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose random nodes, and leave them either no free descriptor or a few for the first connections."""
        return sample_selector(rng), {"left": rng.choice([0, 0, 1, 3])}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Limit the selected nodes."""
        return await apply_limit(plane, token, targets, fds=params["left"])

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the original limits; restart services that have exited."""
        return await undone(plane, token)
