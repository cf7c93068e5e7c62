"""Scheduling noise: every thread of a node has a random priority, resampled several times a second.

Breaks        races between threads that always have the same outcome on an idle machine.
Kinds         one kind: `every` is the time between samples; `idle` is the share of threads that run only when the CPU is free.
Mechanism     sched_setscheduler (other, batch, idle) and nice for each thread; the samples come from the schedule's seed.
Proof         each thread's priority reads back as set. Exercised: the last sample was still in force at the end (`waited_ms`: how long
              threads that were ready had to wait for a CPU).
Undone by     heal, the run's end, the harness's death, the agent's death (its watchdog undoes it). If both are killed it stays until the
              processes exit.
Cannot reach  an idle machine, where no thread has to wait. Needs CAP_SYS_NICE to restore priorities.
Source        Namazu: random scheduling attributes raised ZOOKEEPER-2212 from 0 % to 21.8 %, YARN-4548 from 11 % to 82 %.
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
from splitbrain.nemeses.shared.resource_limits import apply_limit


class Scheduling(Fault):
    """Give threads random priorities."""

    name: ClassVar[str] = "scheduling"
    effect: ClassVar[str] = "limit:scheduling"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "thread priorities of a node are randomized several times a second"
    options: ClassVar = {
        "every": Option("200ms", "time between samples", bounds=(0.01, 60), is_time=True),
        "idle": Option(0.3, "share of threads that run only when the CPU is free", bounds=(0, 1)),
    }
    long: ClassVar[bool] = True

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose mostly all nodes, because nodes on one machine compete with each other."""
        return rng.choice(["all", "all", "majority", "one"]), {
            "every": round(rng.uniform(0.05, 0.5), 2),
            "idle": rng.choice([0.2, 0.3, 0.6]),
        }

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Start assigning random priorities."""
        noise = {"every_s": max(0.05, params["every"]), "idle": params["idle"], "seed": view.rng.randrange(2**32)}
        return await apply_limit(plane, token, targets, scheduling=noise)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore each thread's priority."""
        return await undone(plane, token)
