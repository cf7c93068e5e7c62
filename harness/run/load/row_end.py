"""Waits at the end of a row for what a system may heal late: a second primary, and a replica that differs from the others.

Both waits follow the final reads, so they change no other figure, and take no time unless there is something to wait for. What is still
wrong afterwards is recorded for the checkers `two-primaries` and `replicas-differ`.
If two primaries have used up their time to step down before those reads, `confirm_lasting_split` records that at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping

from splitbrain.harness.check.timeline.primary_polls import Polls
from splitbrain.harness.clusters.replicas.convergence import ConvergenceMonitor
from splitbrain.harness.core.decisions.retries import compute_retry_wait_s
from splitbrain.harness.core.events.primaries import PrimariesRemain
from splitbrain.harness.core.events.replicas import ConvergenceResult, ReplicasCompared, ReplicasRemainApart
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.shards import list_shards
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan

# A Sentinel needs up to 20 s to convert a primary that has returned, and 30 s more if it is in TILT mode.
STEP_DOWN_S, STEP_DOWN_T = 60.0, 2.0
# By default, a replica of Redis, PostgreSQL or MySQL gives up a dead connection, or retries a refused one, after 60 s.
RECONNECT_S = 75.0
STUCK_S = 20.0  # a difference that has changed more recently may be a repair in progress
MAX_DELAY_S = STUCK_S / 2  # a replica that got its first write later than this may be delayed on purpose
POLL_S = 0.5


class RowEnd:
    """The last step of a row. `prefix` is that of the run's keys."""

    def __init__(self, plan: Plan, system: SystemState, prefix: str, events: EventLog, say: Say, interrupted: asyncio.Event) -> None:
        self._plan, self._system, self._prefix = plan, system, prefix
        self._events, self._say, self._interrupted = events, say, interrupted

    async def wait(self, unrecovered: frozenset[str]) -> None:
        """Wait for both in turn. The nodes that have not recovered are reported as that, and are not compared."""
        if (healed_ns := self._find_heal()) is None or self._events.log.has(PrimariesRemain):
            return
        if await self._await_one_primary(self._system.active_faults.last_lift_ns or healed_ns):  # else the replicas differ anyway
            await self._await_equal_replicas(healed_ns, unrecovered)

    async def confirm_lasting_split(self) -> bool:
        """Return whether several primaries remain after their time to step down, and record that. No node can then be in sync.

        In a system of shards or groups, the others could, so that is left to `wait`.
        """
        primaries, healed_ns = self._system.primaries, self._find_heal()
        if healed_ns is None or primaries.has_groups or list_shards(self._system.running.target):
            return False
        polls, lifted_ns = Polls(self._events.log), self._system.active_faults.last_lift_ns or healed_ns
        contenders = polls.list_contenders(primaries.claims.get_ranks())
        if not contenders or self._measure_s(_find_start_of_split(polls, contenders, lifted_ns)) < self._step_down_s:
            return False
        return not await self._await_one_primary(lifted_ns)

    @property
    def _step_down_s(self) -> float:
        return max(STEP_DOWN_S, STEP_DOWN_T * self._system.failover_s, self._plan.final_wait)

    def _find_heal(self) -> int | None:
        """Return the time of the final heal. Return None if a fault could not be healed, which excuses all that follows."""
        return None if self._system.active_faults.faults else self._events.log.phase_starts.get("recover")

    async def _await_one_primary(self, healed_ns: int) -> bool:
        """Return whether each role has at most one claimant in the end."""
        primaries, polls = self._system.primaries, Polls(self._events.log)
        contenders = polls.list_contenders(primaries.claims.get_ranks())
        if not contenders:
            return True
        since_ns, limit_s = _find_start_of_split(polls, contenders, healed_ns), self._step_down_s
        if (left_s := limit_s - self._measure_s(since_ns)) > 0:
            self._say(f"{' and '.join(contenders)} claim to be primary, so the run waits up to {left_s:.0f} s for one to step down")
        while self._measure_s(since_ns) < limit_s and not self._interrupted.is_set():
            await asyncio.sleep(POLL_S)
            if not polls.list_contenders(primaries.claims.get_ranks()):
                return True
        if self._interrupted.is_set():
            return False
        # A claim outlasts a few polls without an answer. Only a node that answers now is a primary.
        contenders = polls.list_contenders(await primaries.ask())
        if contenders:
            self._events.emit(PrimariesRemain(nodes=contenders, waited_s=round(self._measure_s(healed_ns), 1)))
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


def _find_start_of_split(polls: Polls, contenders: Collection[str], lifted_ns: int) -> int:
    """Return when the time to step down begins: at the failure's end, so that all waits since then count, or at a later failover."""
    return max([lifted_ns, *(claim.term.start for claim in polls.claims if claim.term.node in contenders)])


def list_prompt_nodes(held: Mapping[str, list[tuple[float, int]]], load_began_s: float) -> set[str]:
    """Return the nodes that held some of the run's data soon after the load began. The others may be delayed, or filter what they copy.

    `held` has each node's number of entries over time.
    """
    return {node for node, sizes in held.items() if any(size and at_s - load_began_s <= MAX_DELAY_S for at_s, size in sizes)}
