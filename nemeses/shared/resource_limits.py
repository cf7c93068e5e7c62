"""The common steps of the faults that limit a resource: slow_cpu, memory, fds and scheduling.

Each applies the same limit on one resource to all selected nodes. A node that is down is left out at first, and limited if it starts during
the fault.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import Any

from splitbrain.harness.core.nemesis.fault import Outcome
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.nemeses.shared.outcomes import proved

SELECTORS = ("one", "one", "primary-or-one", "primary-or-one", "minority", "majority")


def sample_selector(rng: Random) -> str:
    """Return a random selector for a limit: mostly one node, since unequal speeds cause more trouble than uniformly slow ones."""
    return rng.choice(SELECTORS)


async def apply_limit(plane: FaultPlane, token: str, targets: Sequence[str], **what: Any) -> Outcome:
    """Limit the selected nodes. The fault is injected if it is verified on all that have processes, and skipped if none has any."""
    evidence = await plane.limit(token, targets, **what)
    reports = evidence.get("nodes", {})
    down = [node for node, each in reports.items() if not each["pids"]]
    if down and len(down) == len(targets):
        await plane.undo(token)
        return Outcome("skipped", f"{', '.join(down)} had no running process: already down", evidence)
    if down and all(each["in_place"] for node, each in reports.items() if node not in down):
        return Outcome("injected", evidence={**evidence, "in_place": True, "left_out": down})
    return await proved(plane, token, evidence)
