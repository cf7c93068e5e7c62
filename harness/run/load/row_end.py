"""Waits at the end of a row for what a system may heal late: a second primary, and a replica that differs from the others.

Both waits follow the final reads, so they change no other figure, and take no time unless there is something to wait for. What is still
wrong afterwards is recorded for the checkers `two-primaries` and `replicas-differ`.
If two primaries have used up their time to step down before those reads, `confirm_lasting_split` records that at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from splitbrain.harness.check.timeline.primary_polls import Polls
from splitbrain.harness.clusters.replicas.convergence import ConvergenceMonitor
from splitbrain.harness.core.decisions.retries import compute_retry_wait_s
from splitbrain.harness.core.events.primaries import PrimariesRemain
from splitbrain.harness.core.events.replicas import ConvergenceResult, ReplicasCompared, ReplicasRemainApart
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.run.load.row_deadline import RowDeadline
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan

# By default, a replica of Redis, PostgreSQL or MySQL gives up a dead connection, or retries a refused one, after 60 s.
RECONNECT_S = 75.0
STUCK_S = 20.0  # a difference that has changed more recently may be a repair in progress
MAX_DELAY_S = STUCK_S / 2  # a replica that got its first write later than this may be delayed on purpose
POLL_S = 0.5


class RowEnd:
    """The last step of a row. `prefix` is that of the run's keys."""

    def __init__(
        self, plan: Plan, system: SystemState, deadline: RowDeadline, prefix: str, events: EventLog, say: Say, interrupted: asyncio.Event
    ) -> None:
        self._plan, self._system, self._deadline, self._prefix = plan, system, deadline, prefix
        self._events, self._say, self._interrupted = events, say, interrupted

    async def wait(self, unrecovered: frozenset[str]) -> None:
        """Wait for both in turn. The nodes that have not recovered are reported as that, and are not compared."""
        ended_ns, healed_ns = self._deadline.find_end_of_failure(), self._events.log.phase_starts.get("recover")
        if ended_ns is None or healed_ns is None or self._events.log.has(PrimariesRemain):
            return
        if await self._await_one_primary(ended_ns):  # else the replicas differ anyway
            await self._await_equal_replicas(healed_ns, unrecovered)

    async def confirm_lasting_split(self) -> bool:
        """Return whether several primaries remain after their time to step down, and record that. No node can then be in sync."""
        ended_ns = self._deadline.find_end_of_failure()
        if ended_ns is None or not self._deadline.is_missed():
            return False
        return self._events.log.has(PrimariesRemain) or not await self._await_one_primary(ended_ns)

    async def _await_one_primary(self, ended_ns: int) -> bool:
        """Return whether each role has at most one claimant in the end."""
        contenders = self._deadline.list_contenders()
        if not contenders:
            return True
        began_ns, left_s = self._events.now(), self._deadline.measure_left_s(contenders, ended_ns)
        if left_s > 0:
            self._say(f"{' and '.join(contenders)} claim to be primary, so the run waits up to {left_s:.0f} s for one to step down")
        while self._measure_s(began_ns) < left_s and not self._interrupted.is_set():
            await asyncio.sleep(POLL_S)
            if not self._deadline.list_contenders():
                return True
        if self._interrupted.is_set():
            return False
        # A claim outlasts a few polls without an answer. Only a node that answers now is a primary.
        contenders = Polls(self._events.log).list_contenders(await self._system.primaries.ask())
        if contenders:
            self._events.emit(PrimariesRemain(nodes=contenders, waited_s=round(self._measure_s(ended_ns), 1)))
        return not contenders

    async def _await_equal_replicas(self, healed_ns: int, unrecovered: frozenset[str]) -> None:
        target, cluster, access = self._system.running
        earlier = self._events.log.first(ReplicasCompared)
        if not target.replicas_catch_up or target.identical_replicas:  # the second promise has been waited for already
            return
        if earlier is None or not earlier.result.still or not self._plan.final_wait:
            return
        prompt = list_prompt_nodes(earlier.result.held, self._events.log.phase_starts.get("healthy", 0) / SECOND)
        # A primary is not delayed on purpose, but may have failed before any comparison saw its data.
        primaries = {claim.term.node for claim in Polls(self._events.log).claims}
        followers = (prompt | primaries) - unrecovered
        accesses = [access(node.name) for node in cluster.nodes if node.name in followers]
        monitor = ConvergenceMonitor(target, accesses, self._prefix, self._events.now)
        monitor.nodes, monitor.waited_for = list(cluster.nodes), True
        limit_s = max(RECONNECT_S, compute_retry_wait_s(target.retry_s), self._plan.final_wait)
        if (comparison := await self._find_lasting_difference(monitor, healed_ns, limit_s)) is not None:
            # On a system with other data, a replica may work through a backlog for long before it gets to the run's writes.
            self._events.emit(ReplicasRemainApart(comparison, may_be_busy=self._plan.is_borrowed))

    async def _find_lasting_difference(self, monitor: ConvergenceMonitor, healed_ns: int, limit_s: float) -> ConvergenceResult | None:
        """Return the comparison that shows one. Return None once the replicas are equal, or if they keep making progress."""
        began_ns = self._events.now()
        comparison = await monitor.conclude()
        if comparison.still:
            self._say("replicas differ, so the run waits for as long as they may need to reconnect")
        while comparison.still and not self._interrupted.is_set():
            if comparison.unchanged_s >= STUCK_S and self._measure_s(healed_ns) >= limit_s:
                return comparison
            if self._measure_s(began_ns) >= limit_s + STUCK_S:
                return None
            await asyncio.sleep(POLL_S)
            comparison = await monitor.conclude()
        return None

    def _measure_s(self, since_ns: int) -> float:
        return (self._events.now() - since_ns) / SECOND


def list_prompt_nodes(held: Mapping[str, list[tuple[float, int]]], load_began_s: float) -> set[str]:
    """Return the nodes that held some of the run's data soon after the load began. The others may be delayed, or filter what they copy.

    `held` has each node's number of entries over time.
    """
    return {node for node, sizes in held.items() if any(size and at_s - load_began_s <= MAX_DELAY_S for at_s, size in sizes)}
