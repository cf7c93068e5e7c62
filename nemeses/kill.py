"""Kill: SIGKILL to every process of a node's service; the service stays down until the fault ends, and is then started again.

Breaks        acknowledgements before data is on disk, recovery, leader election, clients that do not notice.
Kinds         `target` selects the nodes: one, a minority, all at once, the primary. With `stall`, one busy thread of each is held first,
              while the others run on and may save its half-done work. If none is caught within a second, it is a plain kill.
Mechanism     SIGKILL by the cluster (container: docker kill), to all selected nodes at the same time; data stays. A stall uses
              ptrace, and only on nodes that the run starts locally or in Docker.
Proof         no process of the service is left. Exercised: it had been running, and stayed down.
Undone by     heal and the run's end start it again. If the harness dies, `splitbrain heal` or the next run does.
Cannot reach  data that Linux already holds: unsynced writes survive a kill -9 (they would not survive a power loss).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import Failover, FaultCondition, Recovery
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.outcomes import proved, undone
from splitbrain.nemeses.shared.stalls import STALL_BOUNDS_S, crash_stalled


class Kill(Fault):
    """Kill nodes with SIGKILL, and start them again when the fault ends."""

    name: ClassVar[str] = "kill"
    effect: ClassVar[str] = "process"
    consequences: ClassVar = (Consequence.ENDS_PROCESS,)
    impact: ClassVar = Impact(state="down", crashes=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Failover(), Recovery())
    title: ClassVar[str] = "services are killed (SIGKILL), and restarted when the fault ends"
    options: ClassVar = {"stall": Option(None, "how long one busy thread is held before the kill", bounds=STALL_BOUNDS_S, is_time=True)}

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, the primary, or all nodes. Killing all exposes writes that were acknowledged before they were on disk."""
        return rng.choice(["one", "one", "primary-or-one", "all"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Kill the selected nodes; those that were down already also stay down until this ends."""
        kill = partial(plane.kill, token, targets)
        evidence = await crash_stalled(plane, token, targets, view, "thread", params.get("stall") or 0, kill)
        if evidence["in_place"] and not any(node["was_up"] for node in evidence["nodes"].values()):
            await plane.undo(token)
            return Outcome("skipped", f"{', '.join(targets)} had no running process: already down", evidence)
        return await proved(plane, token, evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Start the nodes that no other fault keeps down."""
        return await undone(plane, token)
