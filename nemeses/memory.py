"""Memory: a node's processes can allocate a few more megabytes, and no more.

Breaks        caches and logs that only grow, unchecked allocations, data that was only in the memory of a killed process.
Kinds         one kind: `headroom` megabytes above the usage at the start.
Mechanism     the limit of a control group (the container's own, or one made for the run), swap included where Linux accounts for it: pages
              are reclaimed, then a process of the node is killed. Where no group can be written, the address space of each process is
              bounded: allocations fail.
Proof         the limit reads back as set. Exercised: Linux reports that it was reached, or killed a process for it.
Undone by     heal, the run's end, the harness's death, the agent's death (its watchdog undoes it); `splitbrain heal` finds it by the run
              id.
Cannot reach  memory that the processes have already. A service that exits meanwhile is recorded as `ended-under-fault` and started again by
              the heal; it is an anomaly only if it does not come back.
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

MB = 1 << 20


class Memory(Fault):
    """Limit memory to little more than is in use."""

    name: ClassVar[str] = "memory"
    effect: ClassVar[str] = "limit:memory"
    consequences: ClassVar = (Consequence.ENDS_PROCESS, Consequence.ISOLATES_NODE)
    impact: ClassVar = Impact(may_crash=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "a node's memory is limited to a few megabytes more than it already uses"
    options: ClassVar = {"headroom": Option(4.0, "megabytes above the usage at the start", bounds=(0, 1e7))}
    long: ClassVar[bool] = True

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose a headroom from 0 to 16 MB, a little more than a server allocates in half a minute."""
        return sample_selector(rng), {"headroom": rng.choice([0.0, 1.0, 4.0, 16.0])}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Limit the selected nodes."""
        return await apply_limit(plane, token, targets, memory=round(params["headroom"] * MB))

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the original limit; restart services that have exited."""
        return await undone(plane, token)
