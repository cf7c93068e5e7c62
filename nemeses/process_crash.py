"""Process crash: a container's first process dies, and its restart policy brings it back, usually before any failover.

Breaks        a primary that returns with less than it had, and keeps its role: its replicas then copy the loss.
Kinds         one kind; `target` selects the nodes. One whose policy would not start it again is left alone.
Mechanism     SIGKILL from the host's pid namespace. `docker kill` would cancel the policy. It uses up one retry of `on-failure:N`.
Proof         the Engine has started the container again by itself.
Undone by     Docker, before the operation completes; or else by the run.
Cannot reach  nodes that the run has created, which have no policy; a container whose namespaces others share; unsynced writes survive.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.addresses import MOVING_ADDRESSES
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import Evidence, FaultPlane, NodeEvidence
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.restarts import NO_POLICIES, PROCESS_CRASH_EFFECT, Restarter, Sighting
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.harness.core.records.restarts import KILLED_CODE
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.nemeses.shared.outcomes import undone

MAX_RESTART_DELAY_S = 65.0  # Docker's delay doubles with each early exit, up to a minute
POLL_INTERVAL_S = 0.05


class ProcessCrash(Fault):
    """Kill nodes behind Docker's back, so that their restart policies act."""

    name: ClassVar[str] = "process_crash"
    effect: ClassVar[str] = PROCESS_CRASH_EFFECT
    consequences: ClassVar = (Consequence.ENDS_PROCESS,)
    impact: ClassVar = Impact(state="down", crashes=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    instant: ClassVar[bool] = True
    title: ClassVar[str] = "a container's process dies (SIGKILL), and its restart policy starts it again"

    def needs(self, params: Mapping[str, Any]) -> Sequence[str]:
        """Return that the run's clients must follow their nodes: a container starts at the lowest free address."""
        return [MOVING_ADDRESSES]

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the longest that Docker may wait before a restart."""
        return MAX_RESTART_DELAY_S

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose one node, often the primary."""
        return rng.choice(["one", "primary-or-one"]), {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Kill the selected nodes' first processes, and wait until Docker has started new ones."""
        if view.cluster is None or (restarter := view.cluster.restarter) is None:
            raise Unsupported(NO_POLICIES)
        names = {node.name: node.label for node in view.cluster.nodes if node.name in targets}
        before = await restarter.observe(list(names.values()))
        for node, name in names.items():
            if not before[name].is_running:
                return Outcome("skipped", f"{node} had no running process: already down")
            if not before[name].policy.restarts_after(KILLED_CODE):
                return Outcome("skipped", f"{node} has no restart policy that would start it again", {"impossible": True})
        problems = await asyncio.gather(*(_crash(restarter, token, name, before[name], view) for name in names.values()))
        reports = {node: NodeEvidence(was_up=True, in_place=not problem) for node, problem in zip(names, problems, strict=True)}
        evidence: Evidence = {"mechanism": "SIGKILL from the host", "nodes": reports, "in_place": not any(problems)}
        if not any(problems):
            return Outcome("injected", evidence=evidence)
        await plane.start(list(names))
        return Outcome("failed", "; ".join(filter(None, problems)), evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Do nothing: Docker has started the nodes."""
        return await undone(plane, token)


async def _crash(restarter: Restarter, token: str, name: str, before: Sighting, view: View) -> str:
    """Return "" once the container has been started again, or else what went wrong."""
    if problem := await restarter.crash(token, name):
        return problem
    view.report_under_way(())
    deadline = Deadline(MAX_RESTART_DELAY_S)
    while deadline.left():
        now = (await restarter.observe([name]))[name]
        if now.started != before.started:
            return ""
        if now.is_down:
            break
        await asyncio.sleep(POLL_INTERVAL_S)
    return f"Docker did not start {name} again"
