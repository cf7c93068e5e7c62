"""Questions the failover manager during a row of the assessment, while the fault is still in effect, and ends the row's wait.

It only records what it saw and was told. The checker `failover-manager` judges that.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from itertools import pairwise
from typing import TypeVar

import msgspec

from splitbrain.harness.check.timeline.primary_polls import Polls
from splitbrain.harness.core.decisions.node_roles import list_serving_nodes, make_target_site
from splitbrain.harness.core.errors import summarize_error
from splitbrain.harness.core.events.primaries import Diagnosis, FailoverAwaited, Inquiry, PrimaryDemoted
from splitbrain.harness.core.failures import find_failure, get_expectation
from splitbrain.harness.core.failures.coordinators import COORDINATOR_DOWN
from splitbrain.harness.core.failures.declaration import Expectation
from splitbrain.harness.core.failures.failover_waits import compute_longest_wait_s, compute_usual_wait_s
from splitbrain.harness.core.failures.steps import ABSENCE_S
from splitbrain.harness.core.protocols.failover_managers import FailoverManager, HasFailoverManager
from splitbrain.harness.core.records.coordination import ROW_DECIDED
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.watchers.active_faults import ActiveFault
from splitbrain.harness.run.watchers.primary_claims import Sighting
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan

log = logging.getLogger(__name__)
TICK_S, ASK_EVERY_S, ASK_LIMIT_S = 0.1, 1.0, 10.0
MAX_UNSEEN_S = 8.0  # longer than a poll that hangs on the failed node, and shorter than a promotion and its reversal
Answer = TypeVar("Answer")


class ManagerWatcher:
    """Watches the row of a plan. `notify` tells the schedule that the row is decided."""

    def __init__(self, plan: Plan, system: SystemState, events: EventLog, notify: Callable[[str], None]) -> None:
        self._failure, self._title = plan.failure, plan.admission.coordination.manager
        self._system, self._events, self._notify = system, events, notify
        self._denials: dict[str, list[int]] = {}  # node -> when polls were sent that it answered as a follower

    async def watch(self) -> None:
        """Follow each fault in turn, until cancelled."""
        self._system.primaries.on_sighting = self._note_sighting
        manager = await self._inspect_manager()
        failure = find_failure(self._failure)
        if failure is not None and failure.starts_from is not None:
            await self._await_successor(manager)
            return
        followed: set[int] = set()
        while True:
            await asyncio.sleep(TICK_S)
            for fault in list(self._system.active_faults.faults.values()):
                if fault.invoked in followed:
                    continue
                followed.add(fault.invoked)
                if self._failure == COORDINATOR_DOWN:
                    await self._await_demotion(fault, manager)
                else:
                    await self._await_takeover(fault, manager)

    def _note_sighting(self, sighting: Sighting) -> None:
        for node in sighting.followers:
            self._denials.setdefault(node, []).append(sighting.asked)

    async def _await_takeover(self, fault: ActiveFault, manager: FailoverManager | None) -> None:
        """End the fault after the usual wait, or later if the manager's timers need that."""
        since = self._events.now()
        usual_s = compute_usual_wait_s(self._system.failover_s) - ABSENCE_S  # the fault lingers for the rest
        hit = fault.struck.intersection(self._system.primaries.last_primaries)
        if hit and get_expectation(self._failure) is Expectation.TAKEOVER:
            await self._sleep_during(fault, since + self._system.failover_s * SECOND)
            await self._question_manager(fault, min(hit), manager, since, usual_s)
        await self._sleep_during(fault, since + usual_s * SECOND)
        if self._is_active(fault):
            self._notify(ROW_DECIDED)

    async def _await_successor(self, manager: FailoverManager | None) -> None:
        """Let the row go on once its first fault has led to a takeover, or none is to be expected. Other rows judge that."""
        while not (faults := self._system.active_faults.faults):
            await asyncio.sleep(TICK_S)
        primary, since = min(next(iter(faults.values())).struck), self._events.now()
        limit_s, longest_s = compute_usual_wait_s(self._system.failover_s), compute_longest_wait_s(self._system.failover_s)
        while not Polls(self._events.log).has_promotion:
            waited_s = (self._events.now() - since) / SECOND
            if waited_s >= limit_s:
                diagnosis = await _ask(manager.explain_no_failover(primary)) if manager is not None else None
                limit_s = min(diagnosis.needs_s, longest_s) if diagnosis is not None else 0.0
                if waited_s >= limit_s:
                    break
            await asyncio.sleep(TICK_S)
        self._notify(ROW_DECIDED)

    async def _question_manager(
        self, fault: ActiveFault, primary: str, manager: FailoverManager | None, since: int, usual_s: float
    ) -> None:
        """Record its answers until another node takes over, or nothing explains any longer why none does."""
        previous: Diagnosis | None = None
        while self._is_active(fault) and self._system.primaries.last_primaries == [primary]:
            waited_s = (self._events.now() - since) / SECOND
            answer = await _ask(manager.explain_no_failover(primary)) if manager is not None else None
            diagnosis = answer or Diagnosis(doubt=f"{self._title} could not be asked why")
            inquiry = self._record(fault, primary, _confirm(diagnosis, previous), since, waited_s)
            needs_more_time = waited_s < inquiry.diagnosis.needs_s and not inquiry.keeps_role
            if waited_s >= usual_s and not needs_more_time:
                return
            previous = diagnosis
            await asyncio.sleep(ASK_EVERY_S)

    async def _await_demotion(self, fault: ActiveFault, manager: FailoverManager | None) -> None:
        """End the fault early if the primary gives up its role."""
        primaries, since = self._system.primaries.last_primaries, self._events.now()
        if manager is None or len(primaries) != 1:
            return
        # Silence is no evidence: a busy primary may miss some polls.
        while self._is_active(fault) and not self._list_denials(primaries[0], since):
            await asyncio.sleep(TICK_S)
        if not self._is_active(fault):
            return
        if (cure := await _ask(manager.advise_on_demotion())) is not None:
            self._events.emit(PrimaryDemoted(node=primaries[0], cure=cure))
        self._notify(ROW_DECIDED)

    async def _inspect_manager(self) -> FailoverManager | None:
        target, cluster, _ = self._system.running
        if not isinstance(target, HasFailoverManager):
            return None
        return await _ask(target.inspect_failover_manager(make_target_site(cluster)))

    def _is_active(self, fault: ActiveFault) -> bool:
        return fault.invoked in self._system.active_faults.faults

    async def _sleep_during(self, fault: ActiveFault, end: float) -> None:
        while self._is_active(fault) and self._events.now() < end:
            await asyncio.sleep(TICK_S)

    def _list_denials(self, node: str, since: int) -> list[int]:
        return [time for time in self._denials.get(node, ()) if time >= since]

    def _was_unseen(self, node: str, since: int) -> bool:
        """Return whether the node has gone without denying the role for too long, or has never denied it."""
        denials = self._list_denials(node, since)
        gaps = (later - earlier for earlier, later in pairwise([since, *denials, self._events.now()]))
        return not denials or max(gaps) > MAX_UNSEEN_S * SECOND

    def _record(self, fault: ActiveFault, primary: str, diagnosis: Diagnosis, since: int, waited_s: float) -> Inquiry:
        target, cluster, _ = self._system.running
        others = [node for node in list_serving_nodes(target, cluster) if node != primary]
        inquiry = Inquiry(
            of=fault.invoked,
            node=primary,
            manager=self._title,
            waited_s=round(waited_s, 3),
            diagnosis=diagnosis,
            unseen=tuple(node for node in others if self._was_unseen(node, since)),
            keeps_role=primary in self._system.primaries.claims.get_ranks(),
        )
        self._events.emit(FailoverAwaited(inquiry))
        return inquiry


def _confirm(diagnosis: Diagnosis, previous: Diagnosis | None) -> Diagnosis:
    """Return the diagnosis with a wait that an obstacle shortens only if it is reported twice, since it may be a passing state."""
    if previous is None or diagnosis.is_certain:
        return diagnosis
    return msgspec.structs.replace(diagnosis, needs_s=max(diagnosis.needs_s, previous.needs_s))


async def _ask(question: Awaitable[Answer]) -> Answer | None:
    """Return the manager's answer, or None if it gives none. The row then has no finding about it."""
    try:
        return await asyncio.wait_for(question, ASK_LIMIT_S)
    except Exception as error:  # the manager's replies may have any form while its system is broken
        log.info("failover manager: %s", summarize_error(error))
        return None
