"""Restart: SIGKILL, and start again at once.

Breaks        recovery from the log, sessions, state that is only in memory; with `all`, state that is only in the memory of all nodes.
Kinds         one kind; `target` selects the nodes.
Mechanism     as kill, then start, within one operation.
Proof         the old processes are gone and new ones run. Exercised: there were old ones.
Undone by     itself, before its operation completes.
Cannot reach  data that Linux already holds: unsynced writes survive.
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
from splitbrain.nemeses.shared.outcomes import proved


class Restart(Fault):
    """Kill nodes with SIGKILL and start them again at once."""

    name: ClassVar[str] = "restart"
    effect: ClassVar[str] = "process"
    consequences: ClassVar = (Consequence.ENDS_PROCESS,)
    impact: ClassVar = Impact(state="down", crashes=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "services are killed (SIGKILL) and restarted immediately"
    instant: ClassVar[bool] = True  # complete when `inject` returns, so there is nothing to heal

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, the primary, or all nodes."""
        return rng.choice(["one", "one", "primary-or-one", "all"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Kill and start the selected nodes."""
        killed = await proved(plane, token, await plane.kill(token, targets))
        if killed.result != "injected":
            return killed
        view.report_under_way(())
        started = await plane.undo(token)
        evidence = {**killed.evidence, "started": started.get("nodes", {}), "exercised": started["exercised"]}
        if not started["in_place"]:
            return Outcome("failed", f"{', '.join(targets)} did not restart", evidence)
        if not started["exercised"]:
            return Outcome("skipped", f"{', '.join(targets)} had no running process: already down", evidence)
        return Outcome("injected", evidence=evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Do nothing, unless the restart was interrupted."""
        return Outcome("healed", evidence=await plane.undo(token))
