"""Log recycling: a primary does at once what time and traffic would make it do, and drops the log that its settings do not keep.

Breaks        a replica that another fault keeps away meanwhile, if it can catch up only from that log.
Kinds         one kind; `target` selects the primaries.
Mechanism     the target's `recycle_log`. It changes no setting, and stays within a retention that a replica could not survive.
Proof         for each primary: the log that it was writing is gone, or `held_by` says what keeps it.
Undone by     nothing, so it is refused on a system that the run did not start.
Cannot reach  what expires only with time, such as the slot that Patroni keeps for an absent member.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

import msgspec

from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, Running, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.log_recycling import LOG_RECYCLING, OUTCOMES_FIELD, Recycling
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook, describe_hook_bug

REQUEST_TIMEOUT_S, HOOK_LIMIT_S = 20.0, 45.0


class LogRecycling(Fault):
    """Make primaries recycle their logs, and record whether they did."""

    name: ClassVar[str] = LOG_RECYCLING
    effect: ClassVar[str] = LOG_RECYCLING
    consequences: ClassVar = (Consequence.UNKNOWN,)  # a replica or a backup that still needs the log must be rebuilt
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    instant: ClassVar[bool] = True
    title: ClassVar[str] = "a primary drops the log that its settings do not keep for an absent replica"

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose the primaries."""
        return "all-primaries", {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Call the target's hook on each selected node, and wait for all of them."""
        running = view.running
        if running is None:
            return Outcome("skipped", "there is no target that could recycle a log")
        view.report_under_way(())
        answers = await asyncio.gather(*(_recycle(running, node) for node in targets), return_exceptions=True)
        outcomes = {}
        for node, answer in zip(targets, answers, strict=True):
            if isinstance(answer, Unsupported):
                return Outcome("skipped", str(answer), {"impossible": True})
            if isinstance(answer, BaseException):  # the target's code may fail in any way
                why = describe_hook_bug("recycle_log", answer) or explain_error(answer)
                return Outcome("failed", f"{node} was not seen to recycle or to keep its log: {why}")
            outcomes[node] = msgspec.to_builtins(answer)
        return Outcome("injected", evidence={"mechanism": "recycle_log", "in_place": True, OUTCOMES_FIELD: outcomes})

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Do nothing: the log does not come back."""
        return Outcome("healed", evidence={"in_place": True, "exercised": False})


async def _recycle(running: Running, node: str) -> Recycling:
    access = running.access(node)._replace(timeout_s=scale_limit(REQUEST_TIMEOUT_S))
    answer = await asyncio.wait_for(call_hook(running.target.recycle_log, access), scale_limit(HOOK_LIMIT_S))
    if not isinstance(answer, Recycling):  # a forgotten `return` must not pass for proof
        raise ValueError(f"recycle_log returned {answer!r:.60}, and not a Recycling")
    return answer
