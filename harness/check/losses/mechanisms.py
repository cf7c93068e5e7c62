"""The evidence that each mechanism needs: one rule for each way in which a setting loses a write or makes a read stale.

A rule takes one lost write or stale read. It returns the nodes whose settings would be to blame, or none if the mechanism does not fit.
Times are in ns since the start of the run.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from math import inf
from typing import NamedTuple

from splitbrain.harness.check.losses.write_fates import Fates, Write
from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes, get_struck_nodes
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.full_disk import MET_FIELD
from splitbrain.harness.core.verdicts.fixes import Mechanism

SECOND = 1_000_000_000
LAG_NS = 2 * SECOND  # how far a replica may lag without a fault, and how long a deposed primary may serve between two polls
NOTICE_NS = 5 * SECOND  # how long a new primary may serve before a poll sees it
AFTERMATH_NS = 10 * SECOND  # a fault that ended this long before a failover may still have caused it


class Takeover(NamedTuple):
    """A period in which a primary that was replaced may have acknowledged writes.

    unrivaled_until  up to this time no other node acknowledged any, so a lost write cannot be older than one that survived
    deposed          the nodes that may be that primary
    successors       the nodes that took over
    """

    start: float
    end: float
    unrivaled_until: float
    deposed: frozenset[str]
    successors: frozenset[str]


class Evidence:
    """What the rules know about a run. `serving` are the nodes that hold data."""

    def __init__(self, timeline: Timeline, fates: Fates, serving: Collection[str]) -> None:
        self.fates, self.serving, self.timeline = fates, frozenset(serving), timeline
        self.faults = [fault for fault in timeline.faults if fault.in_place]
        self.crashes = [fault for fault in self.faults if fault.impact.crashes or _has_met_full_disk(fault)]
        self.cuts = [fault for fault in self.faults if fault.impact.disconnects]
        self.struck = {fault.invoked: get_affected_nodes(fault.value) & self.serving for fault in self.faults}
        # A primary that has just restarted has the role before a poll sees it again.
        self.hit_primaries = {
            fault.invoked: self.struck[fault.invoked] & timeline.polls.find_last_primaries(fault.start) for fault in self.crashes
        }
        # The faults that, alone or together, had all these nodes down at once.
        self.total_crashes = {index for down in timeline.all_down if self.serving <= set(down.nodes) for index in down.faults}
        self.takeovers = list(_find_takeovers(timeline, self.faults))
        self.loses_without_crashes = _loses_writes_to_the_end(self)


def _has_met_full_disk(fault: FaultInterval) -> bool:
    """Return whether a server was seen to run out of space. That ends most servers, or makes them drop what they have only in memory."""
    return bool(fault.evidence.get(MET_FIELD))


def _find_takeovers(timeline: Timeline, faults: Sequence[FaultInterval]) -> Iterator[Takeover]:
    polls = {poll.time: poll.primaries for poll in timeline.polls.seen}
    for seen in (failover.time for failover in timeline.failovers):
        causes = [fault for fault in faults if fault.start <= seen <= _get_end(fault) + AFTERMATH_NS]
        began = min((fault.start for fault in causes), default=seen - AFTERMATH_NS)
        earlier = [primaries for time, primaries in polls.items() if time < seen]
        later = {time: primaries for time, primaries in polls.items() if time >= seen}
        successors = next(iter(later.values())) - earlier[-1]
        # In a sharded system, the poll before may already lack the primary that was down.
        deposed = earlier[-1] | max(reversed(earlier), key=lambda primaries: len(primaries) >= timeline.polls.usual_count)
        # An isolated primary goes on until it learns of its successor.
        stepped_down = next((time for time, primaries in later.items() if not deposed <= primaries), inf)
        yield Takeover(began - LAG_NS, stepped_down, max(began, seen - NOTICE_NS), deposed, successors)
        yield from _find_comebacks(later, causes, deposed, successors)


def _find_comebacks(
    polls: Mapping[int, frozenset[str]], causes: Sequence[FaultInterval], deposed: frozenset[str], successors: frozenset[str]
) -> Iterator[Takeover]:
    """Yield the periods in which a replaced primary woke up or restarted, and still believed that it had the role."""
    for fault in causes:
        was_away = fault.impact.crashes or fault.impact.state == "paused"
        if fault.end is not None and was_away and get_affected_nodes(fault.value) & deposed:
            yield Takeover(fault.certain[1] or fault.end, fault.end + LAG_NS, 0, deposed, successors)
    times = list(polls)
    for time, next_time in zip(times, [*times[1:], inf], strict=True):
        if polls[time] >= deposed | successors:
            yield Takeover(time - LAG_NS, next_time, 0, deposed, successors)


def _get_end(fault: FaultInterval) -> float:
    return inf if fault.end is None else fault.end


def _may_have_vanished(write: Write, start: float, end: float) -> bool:
    """Return False if a read missed the write before this period, or still showed it afterwards."""
    return start <= write.missed_at and write.shown_at <= end


def _loses_writes_to_the_end(evidence: Evidence) -> bool:
    """Return whether the last writes were lost too, long after all crashes. Then nothing shows that the system stores any."""
    calm_from = max(map(_get_end, evidence.crashes), default=0) + LAG_NS
    late = (write for write in evidence.fates.lost if write.call.time > calm_from and not write.lacking)
    return any(not evidence.fates.is_outlived(write, inf) and not blame_failover(write, evidence) for write in late)


def is_last_before(write: Write, crash: FaultInterval, fates: Fates) -> bool:
    """Return whether a write was sent before a crash, and no write that came between them survived."""
    if not _may_have_vanished(write, crash.start, _get_end(crash) + NOTICE_NS):  # replicas may show it until they resynchronize
        return False
    down_by = _get_end(crash) if crash.over or crash.impact.may_crash else crash.certain[0]
    return write.call.time <= down_by and not fates.is_outlived(write, crash.start)


def blame_failover(write: Write, evidence: Evidence) -> set[str]:
    """Fit a write that is among the last that a primary acknowledged before it was replaced."""
    blamed: set[str] = set()
    for takeover in evidence.takeovers:
        if write.ack.time < takeover.start or write.call.time > takeover.end:
            continue
        if not _may_have_vanished(write, takeover.start, takeover.end + LAG_NS):
            continue
        if write.lacking and write.lacking.isdisjoint(takeover.successors):  # it did reach the new primary
            continue
        if not evidence.fates.is_outlived(write, takeover.unrivaled_until):
            blamed |= takeover.deposed
    return blamed


def blame_lone_primary(write: Write, evidence: Evidence) -> set[str]:
    """Fit a write that a failover lost, and that was acknowledged while faults kept every replica down or cut off."""
    unavailable: set[str] = set()
    for fault in (*evidence.crashes, *evidence.cuts):
        if fault.start <= write.ack.time <= _get_end(fault):
            unavailable |= evidence.struck[fault.invoked]
    return {primary for primary in blame_failover(write, evidence) if evidence.serving - {primary} <= unavailable}


def blame_lone_copy(write: Write, evidence: Evidence) -> set[str]:
    """Fit a write that was acknowledged while one node was apart from all others, and that a failover or a power cut took from it."""
    active = [fault for fault in evidence.faults if fault.certain[0] <= write.call.time and write.ack.time <= _get_end(fault)]
    losers = blame_failover(write, evidence) | blame_power_cut(write, evidence)
    primaries = set(evidence.timeline.list_primaries_at(write.ack.time))
    alone = {node for node in losers if evidence.serving - {node} <= find_separated({node}, active)}
    return {node for node in alone if primaries <= {node}}  # otherwise the other side may have acknowledged it


def find_separated(nodes: Collection[str], faults: Sequence[FaultInterval]) -> set[str]:
    """Return the nodes that these faults keep down, or cut off from the given ones."""
    separated: set[str] = set()
    for fault in faults:
        if fault.impact.crashes or fault.impact.disconnects:
            struck = get_struck_nodes(fault.value)
            other_side = get_affected_nodes(fault.value) - struck
            separated |= other_side if other_side and not struck.isdisjoint(nodes) else struck
    return separated


def blame_crash(write: Write, evidence: Evidence) -> set[str]:
    """Fit a write that is among the last before a crash of all nodes, or of a primary that kept its role."""
    blamed: set[str] = set()
    for crash in _list_crashes_after(write, evidence):
        if crash.invoked in evidence.total_crashes:
            # The replicas take over their primary's state, so only its settings count, if there is one.
            blamed.update(evidence.hit_primaries[crash.invoked] or evidence.struck[crash.invoked])
        elif not blame_failover(write, evidence):  # what a replaced primary has on its disk is discarded anyway
            blamed.update(evidence.hit_primaries[crash.invoked])
    return blamed


def blame_power_cut(write: Write, evidence: Evidence) -> set[str]:
    """Fit a write that is among the last before a power cut."""
    cuts = [crash for crash in _list_crashes_after(write, evidence) if crash.impact.cuts_power]
    return {node for cut in cuts if write.lacking or _can_spread(cut, evidence) for node in evidence.struck[cut.invoked]}


def _can_spread(crash: FaultInterval, evidence: Evidence) -> bool:
    """Return whether what a crash destroys can disappear from every node. It cannot while an untouched primary keeps its role."""
    if crash.invoked in evidence.total_crashes or evidence.hit_primaries[crash.invoked]:
        return True
    if 2 * len(evidence.struck[crash.invoked]) > len(evidence.serving):
        return True
    # A node that has forgotten the write can help to elect one that never had it.
    return any(crash.start <= takeover.end and takeover.start <= _get_end(crash) + AFTERMATH_NS for takeover in evidence.takeovers)


def is_last_before_total_crash(write: Write, evidence: Evidence) -> bool:
    """Return whether a write is among the last before all nodes were down at once."""
    return any(crash.invoked in evidence.total_crashes for crash in _list_crashes_after(write, evidence))


def is_last_before_total_power_cut(write: Write, evidence: Evidence) -> bool:
    """Return whether a write is among the last before a power cut during which all nodes were down."""
    return any(crash.impact.cuts_power and crash.invoked in evidence.total_crashes for crash in _list_crashes_after(write, evidence))


def _list_crashes_after(write: Write, evidence: Evidence) -> list[FaultInterval]:
    if evidence.loses_without_crashes:
        return []
    crashes = [crash for crash in evidence.crashes if is_last_before(write, crash, evidence.fates)]
    return [crash for crash in crashes if not write.lacking or write.lacking & evidence.struck[crash.invoked]]


def blame_replica_crash(write: Write, evidence: Evidence) -> set[str]:
    """Fit a write that only some nodes lack, each of which crashed around the time of the write."""
    crashed: set[str] = set()
    for crash in evidence.crashes:
        if crash.start - LAG_NS <= write.ack.time <= _get_end(crash) + LAG_NS:
            crashed |= evidence.struck[crash.invoked]
    return set(write.lacking) if write.lacking <= crashed else set()


def blame_partition(write: Write, evidence: Evidence) -> set[str]:
    """Fit a write that was acknowledged during a partition, or later while the nodes had not yet reunited."""
    if is_last_before_total_crash(write, evidence):
        return set()
    blamed: set[str] = set()
    for cut in evidence.cuts:
        reunited = inf if write.lacking else _get_end(cut) + AFTERMATH_NS  # nodes that end with different data never did
        if cut.start <= write.ack.time <= reunited and _may_have_vanished(write, cut.start, reunited):
            blamed |= evidence.struck[cut.invoked]
    return blamed


def blame_replica_read(read: Op, evidence: Evidence) -> set[str]:
    """Fit a stale read on a node that was not the primary, or was one that had been cut off. A proxy does not say which node answered."""
    if read.node is None or read.node not in evidence.serving:
        return set()
    if evidence.timeline.list_primaries_at(read.time) != [read.node]:
        return {read.node}
    active = [cut for cut in evidence.cuts if cut.start <= read.time <= _get_end(cut) + LAG_NS]
    return {read.node} if any(read.node in evidence.struck[cut.invoked] for cut in active) else set()


def blame_paused_read(read: Op, evidence: Evidence) -> set[str]:
    """Fit a stale read that ended as a paused node resumed. Another node may have relied on that one's answer."""
    blamed: set[str] = set()
    for cut in evidence.cuts:
        if cut.impact.state == "paused" and cut.start <= read.time and abs(read.time - _get_end(cut)) <= LAG_NS:
            blamed |= evidence.struck[cut.invoked]
    return blamed


def blame_stale_read(read: Op, evidence: Evidence) -> set[str]:
    """Fit any stale read, for settings with which every node may give one."""
    return set(evidence.serving & {read.node} or evidence.serving)


LOSS_RULES: Mapping[Mechanism, Callable[[Write, Evidence], set[str]]] = {
    "failover": blame_failover,
    "lone-primary": blame_lone_primary,
    "lone-copy": blame_lone_copy,
    "crash": blame_crash,
    "power-cut": blame_power_cut,
    "replica-crash": blame_replica_crash,
    "partition": blame_partition,
}
READ_RULES: Mapping[Mechanism, Callable[[Op, Evidence], set[str]]] = {
    "replica-read": blame_replica_read,
    "paused-read": blame_paused_read,
    "stale-read": blame_stale_read,
}
