"""Pause: every process of a node is stopped, and later continues as if no time had passed.

Breaks        leases and locks (a holder that was paused past its lease still acts on it), failure detectors, leaders that were replaced
              meanwhile.
Kinds         one kind; `target` selects the nodes.
Mechanism     SIGSTOP to all processes of the node, repeated until none runs; SIGCONT by the agent, even if the harness is dead. Parents are
              stopped before their children and continued after them, so a start script, `su` or a supervisor never finds its server
              stopped. A process that asks for it still gets SIGCONT afterwards, and SIGCHLD for a child that has continued.
Proof         every thread is in state T, or waits for a disk and will stop next. Exercised: there were processes, and none ran during the
              fault (unread bytes are shown).
Undone by     heal, the run's end, the harness's death, the agent's death (its watchdog undoes it).
Cannot reach  the Linux kernel, which still accepts connections and acknowledges TCP for the stopped process.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import Failover, FaultCondition, Recovery
from splitbrain.nemeses.shared.outcomes import proved, undone


class Pause(Fault):
    """Stop processes with SIGSTOP, and continue them when the fault ends."""

    name: ClassVar[str] = "pause"
    effect: ClassVar[str] = "pause"
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact(state="paused", disconnects=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Failover(), Recovery())
    title: ClassVar[str] = "processes are paused (SIGSTOP), and resumed when the fault ends"

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose mostly one node, often the primary, to get a leader that does not know it was replaced."""
        return rng.choice(["one", "primary-or-one", "primary-or-one", "minority", "majority"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Stop the selected nodes, leaving out those without processes. The fault is skipped if none has any."""
        evidence = await plane.pause(token, targets)
        down = [node for node, report in evidence.get("nodes", {}).items() if not report["pids"]]
        if down and len(down) == len(targets):
            await plane.undo(token)
            return Outcome("skipped", f"{', '.join(down)} had no process to pause: already down", evidence)
        if down and all(report["in_place"] for node, report in evidence["nodes"].items() if node not in down):
            return Outcome("injected", evidence={**evidence, "in_place": True, "left_out": down})
        return await proved(plane, token, evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Continue the nodes that no other fault keeps paused."""
        return await undone(plane, token)
