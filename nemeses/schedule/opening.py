"""The opening fault of a random schedule: it affects only the primary, for long enough that another node takes over.

Random durations and nodes often give a run without any failover, in which no stale leader or lost write can appear. Faults declare whether
they provoke a failover, and `failover_s` is roughly the time that the system needs for one.
"""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.harness.core.nemesis.fault import Fault
from splitbrain.harness.core.records.conditions import Failover

OPENING_SELECTOR = "primary-or-one"
ELECTIONS = 2  # allow for two, because the first may end without a winner
CLIENT_SWITCH_S = 2.0  # time for clients to give up on the old primary and use the new one
MIN_REMAINING_S = 10.0  # the minimum time left for the other faults


def opening_length(failover_s: float) -> float:
    """Return the duration of the opening fault, in seconds."""
    return ELECTIONS * failover_s + CLIENT_SWITCH_S


def min_time_limit(failover_s: float) -> float:
    """Return the shortest fault phase that gets an opening fault, which may take at most half of the time."""
    return opening_length(failover_s) + max(opening_length(failover_s), MIN_REMAINING_S)


def choose_opening(faults: Iterable[Fault]) -> Fault | None:
    """Return the fault to open the schedule with, or None if none provokes a failover. Instant faults are not considered.

    Prefer the first fault during which a failover is required to happen (`Failover.own`). Otherwise take the first that provokes one.
    """
    goals = [(goal.own, fault) for fault in faults for goal in fault.provokes if isinstance(goal, Failover)]
    lasting = [(own, fault) for own, fault in goals if not fault.instant]
    return max(lasting, key=lambda each: each[0])[1] if lasting else None
