"""Ranks the faults that may have caused an anomaly, for extensions.

Dozens of faults may overlap the minute between a write and the read that misses it. Users need the few likely causes first, and only the
number of the others.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes, select_active
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.events.collection import GivenEvents
from splitbrain.harness.core.verdicts.verdict import Downtime
from splitbrain.harness.history.history import History


class RankedFaults(NamedTuple):
    """The faults active in a span of a history.

    `matter` has the relevant ones, likeliest cause first, and `others` the rest. `all_down` lists when all nodes were down.
    """

    matter: list[FaultInterval]
    others: list[FaultInterval]
    all_down: list[Downtime]


class RunFaults(Timeline):
    """The faults of a run. `roles` maps each node to its role, and `serving` lists the nodes that clients talk to."""

    def __init__(self, history: History, roles: Mapping[str, str], serving: Collection[str] = (), events: GivenEvents = ()) -> None:
        super().__init__(history, events)
        self.roles, self.serving = roles, serving
        self.intervals = self.faults

    def around(self, first: int, last: int, nodes: Collection[str] = ()) -> RankedFaults:
        """Rank the faults that were active between two op indices, for an anomaly on `nodes` (empty: on all).

        From the likeliest cause to the least likely, the ranks are:
        0. the fault helped to take all nodes down at once
        1. it can lose data, and affected these nodes
        2. it affected these nodes in another way
        3. it can lose data, but affected other nodes
        4. anything else; these are returned as `others`
        Within a rank the earlier fault comes first, except that in rank 1 those that hit a primary precede the others.
        """
        begin, end = self.history.ops[first].time, self.history.ops[last].time
        downtimes = self.list_all_down(begin, end)
        downtime_fault_ids = {index for downtime in downtimes for index in downtime.faults}

        def rank(fault: FaultInterval) -> int:
            affected = get_affected_nodes(fault.value)
            is_near = not nodes or not affected or not affected.isdisjoint(nodes)
            can_lose_data = fault.impact.may_lose_data
            return (
                0
                if fault.invoked in downtime_fault_ids
                else 1
                if can_lose_data and is_near
                else 2
                if is_near
                else 3
                if can_lose_data
                else 4
            )

        ranked = sorted(
            ((rank(fault), fault) for fault in select_active(self.intervals, first, last)),
            key=lambda pair: (pair[0], pair[0] == 1 and not self.list_hit_primaries(pair[1]), pair[1].first),
        )
        return RankedFaults(
            [fault for priority, fault in ranked if priority < 4], [fault for priority, fault in ranked if priority == 4], downtimes
        )
