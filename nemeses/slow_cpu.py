"""Slow CPU: a node's processes get a few percent of one CPU; the node works, but is late with everything.

Breaks        failure detectors (the node still answers sometimes), leases that expire before their holder has run, primaries that are not
              replaced.
Kinds         one kind: `percent` of one CPU, for all processes of a node together.
Mechanism     the quota of a control group: the container's own, or one made for the run; where none can be written, all processes are
              stopped and continued in cycles of 0.1 s (they then run `percent` of the time).
Proof         a busy process of ours under the same limit gets no more than that. Exercised: the group was throttled (without a group: the
              cycles continued until the end).
Undone by     heal, the run's end, the harness's death, the agent's death (its watchdog undoes it); `splitbrain heal` finds it by the run
              id.
Cannot reach  what Linux does for the node (it still acknowledges packets in time).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import FaultCondition, Progress
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.outcomes import undone
from splitbrain.nemeses.shared.resource_limits import apply_limit, sample_selector


class SlowCpu(Fault):
    """Limit nodes to a few percent of a CPU."""

    name: ClassVar[str] = "slow_cpu"
    effect: ClassVar[str] = "limit:cpu"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "a node's processes are limited to a few percent of one CPU"
    options: ClassVar = {"percent": Option(5.0, "percent of one CPU for all processes of a node", bounds=(0.1, 100))}

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose random nodes and a share from 2 % to 25 % of a CPU."""
        return sample_selector(rng), {"percent": rng.choice([2.0, 5.0, 10.0, 25.0])}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Slow the selected nodes."""
        return await apply_limit(plane, token, targets, cpu=params["percent"])

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the original quota, unless another fault asks for less."""
        return await undone(plane, token)
