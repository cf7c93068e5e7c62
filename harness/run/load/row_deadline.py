"""Keeps the deadline by which a row's system must have one primary again.

It counts from the failure's end. The calm, the wait for a route, settling and the wait for replicas share it: each would otherwise use up
its own limit on two primaries that never agree. The waits for nodes, clients and an application keep theirs, since a finding rests on each.
"""

from __future__ import annotations

from collections.abc import Collection

from splitbrain.harness.check.timeline.primary_polls import Polls
from splitbrain.harness.core.decisions.readiness import scale_wait
from splitbrain.harness.core.protocols.shards import list_shards
from splitbrain.harness.core.records.row_events import ROW_LOAD
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan

# A Sentinel needs up to 20 s to convert a primary that has returned, and 30 s more if it is in TILT mode.
STEP_DOWN_S, STEP_DOWN_T = 60.0, 2.0


class RowDeadline:
    """The deadline of one run. It `applies` only to a row whose nodes may be probed."""

    def __init__(self, plan: Plan, system: SystemState, events: EventLog) -> None:
        self._system, self._events, self._has_chosen_wait = system, events, plan.full_final_wait
        self._limit_s = max(STEP_DOWN_S, STEP_DOWN_T * system.failover_s, plan.final_wait)
        self.applies = plan.load_style == ROW_LOAD and system.may_probe

    def find_end_of_failure(self) -> int | None:
        """Return its time in ns. Return None while a fault is active, which excuses all that happens."""
        active = self._system.active_faults
        if active.faults:
            return None
        return active.last_lift_ns or self._events.log.phase_starts.get("recover")

    def list_contenders(self) -> list[str]:
        """Return the nodes that compete for one role, according to the latest polls."""
        return Polls(self._events.log).list_contenders(self._system.primaries.claims.get_ranks())

    def measure_left_s(self, contenders: Collection[str], ended_ns: int) -> float:
        """Return how long these still have. A failover that came after the failure's end restarts the time."""
        promotions = [claim.term.start for claim in Polls(self._events.log).claims if claim.term.node in contenders]
        return self._limit_s - (self._events.now() - max([ended_ns, *promotions])) / SECOND

    def is_missed(self) -> bool:
        """Return whether several primaries remain although their time is up, so that the other waits are in vain."""
        if not self.applies or (ended_ns := self.find_end_of_failure()) is None:
            return False
        waited_s = (self._events.now() - ended_ns) / SECOND
        if waited_s < self._limit_s or not self._may_end_waits():
            return False
        if waited_s < scale_wait(self._events.log, ended_ns, self._limit_s):  # a busy machine may have delayed the step-down
            return False
        contenders = self.list_contenders()
        return bool(contenders) and self.measure_left_s(contenders, ended_ns) <= 0

    def _may_end_waits(self) -> bool:
        """The waits also serve the other shards or groups. And a wait that the user has chosen takes its full time."""
        is_divided = self._system.primaries.has_groups or bool(list_shards(self._system.running.target))
        return not is_divided and not self._has_chosen_wait
