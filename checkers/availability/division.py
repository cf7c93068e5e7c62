"""Divides a group of overlapping faults into the rows of the table, so that each fault has its own if the history allows that.

Limits are judged on whole groups (groups.py), since any fault in effect may excuse an outage. A row says what a fault *added*. An outage
belongs to the faults that were injected during it, since they may have prolonged it, and to the first of these that there are:

1. the faults that were injected as it began
2. the faults that were lifted as it began, with those that still kept a node away
3. of the faults that were in effect or had just ended: those that took away the primary, or else another node, or else all
4. the fault that was lifted last

Faults share a row if they share an outage. Example: a clock is skewed from 1 to 30 s, the primary is isolated at 2 s and its successor is
killed at 20 s. Writes are down from 2 to 7 s and from 20 to 26 s. That gives three rows, of which the clock's has no outage.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations

from splitbrain.checkers.availability.groups import Group, get_end, get_onset
from splitbrain.checkers.availability.outages import MIN_OUTAGE_NS, Measured
from splitbrain.checkers.availability.run import Run
from splitbrain.checkers.availability.spans import SECOND, Span
from splitbrain.harness.check.timeline.episodes import get_episode
from splitbrain.harness.check.timeline.idle_faults import has_done_nothing
from splitbrain.harness.check.timeline.intervals import FaultInterval, get_struck_nodes
from splitbrain.harness.core.verdicts.fault_costs import FaultCost


def divide_group(run: Run, group: Group) -> list[Group]:
    """Return the rows of a group, in order. The faults of an episode are one failure, and stay together."""
    if len(group.faults) < 2 or any(map(get_episode, group.faults)):
        return [group]
    row_of = list(range(len(group.faults)))  # a row is known by the position of its first fault
    owners = [_find_owners(run, group.faults, outage) for outage in group.outages]
    for positions in owners:
        joined = {row_of[position] for position in positions}
        row_of = [min(joined) if row in joined else row for row in row_of]
    rows = {row: Group([], group.window) for row in row_of}
    for row, fault in zip(row_of, group.faults, strict=True):
        rows[row].faults.append(fault)
    for positions, outage in zip(owners, group.outages, strict=True):
        for row, each in rows.items():
            (each.outages if row == row_of[positions[0]] else each.others).append(outage)
    harmful = {fault.invoked for each in rows.values() if each.outages for fault in each.faults}
    for each in rows.values():
        each.window = _find_window(run, each, group, harmful)
    return list(rows.values())


def drop_repeated_failovers(rows: Sequence[Group], costs: list[FaultCost]) -> list[FaultCost]:
    """Return the rows' costs. Where windows overlap, a failover stays only with the earlier row, whose fault is its likelier cause."""
    for (earlier, earlier_cost), (later, cost) in combinations(zip(rows, costs, strict=True), 2):
        if later.window.start < earlier.window.end and cost.new_primary == earlier_cost.new_primary:
            cost.new_primary, cost.new_primary_s = "", None
    return costs


def _find_owners(run: Run, faults: Sequence[FaultInterval], outage: Measured) -> list[int]:
    """Return the positions of the faults to which an outage belongs."""
    effective = [fault for fault in faults if not has_done_nothing(fault)] or faults
    onset, last_served = get_onset(outage), outage.gap.start - MIN_OUTAGE_NS  # answers that were under way may still arrive
    earlier = [fault for fault in effective if fault.start <= onset]
    injected = [fault for fault in earlier if _get_injection_end(fault) >= last_served]
    lifted = [fault for fault in earlier if (fault.certain[1] or get_end(fault)) <= onset and get_end(fault) >= last_served]
    acting = [fault for fault in earlier if _find_recovery_end(run, fault) >= last_served]
    ranks = [_rank(run, fault, outage.gap.start) for fault in acting]
    likeliest = [fault for fault, rank in zip(acting, ranks, strict=True) if rank == max(ranks)]
    if lifted:  # a heal may only have uncovered what another fault had done
        lifted += [fault for fault, rank in zip(acting, ranks, strict=True) if rank and _find_return(run, fault) >= last_served]
    causes = injected or lifted or likeliest or sorted(earlier, key=get_end)[-1:]
    if not causes:  # it began before all faults that did something
        causes = [fault for fault in faults if fault.start <= onset][-1:] or [faults[0]]
    meanwhile = [fault for fault in effective if onset < fault.start <= outage.down[-1].end]
    return [faults.index(fault) for fault in (*causes, *meanwhile)]


def _get_injection_end(fault: FaultInterval) -> int:
    return get_end(fault) if fault.over else fault.certain[0]


def _find_return(run: Run, fault: FaultInterval) -> int:
    """Return when a fault was lifted and its nodes were back."""
    return max([get_end(fault), *run.find_own_rejoin_times(fault).values()])


def _find_recovery_end(run: Run, fault: FaultInterval) -> int:
    """Return until when a fault may cause an outage. A node that returns may set off an election."""
    return _find_return(run, fault) + round(run.failover_s * SECOND)


def _rank(run: Run, fault: FaultInterval, time: int) -> int:
    """Return 2 if a fault may take away a node that is primary at this time, 1 for another node, and 0 if it only slows or skews nodes."""
    impact = fault.impact
    if has_done_nothing(fault) or not (impact.may_lose_data or impact.may_crash or impact.disconnects or impact.is_unknown):
        return 0
    return 1 if get_struck_nodes(fault.value).isdisjoint(run.list_primaries(time)) else 2


def _find_window(run: Run, row: Group, group: Group, harmful: set[int]) -> Span:
    """Return the time until another row's fault is injected. A lesser one does not end it early, unless it is among the `harmful`."""
    rank = max(_rank(run, fault, fault.start) for fault in row.faults)
    lifted = max(map(get_end, row.faults))
    later = (fault for fault in group.faults if fault.start > row.faults[-1].start)
    ends = (fault.start for fault in later if fault.start >= lifted or fault.invoked in harmful or _rank(run, fault, fault.start) >= rank)
    return Span(row.faults[0].start, next(ends, group.window.end))
