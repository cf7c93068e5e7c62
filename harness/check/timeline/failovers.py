"""Finds the failovers of a run in the polls for its primaries.

Most changes of the claimants are not failovers: an old primary steps down late or wakes up after a pause, or the primary of one shard is
down for a while.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes, get_struck_nodes
from splitbrain.harness.check.timeline.primary_polls import Polls
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.primaries import GroupFailover


class Failover(NamedTuple):
    """The nodes `new` took over from `old`, and were first seen at `time` (ns since the start of the run).

    If the old primary never stepped down, `old` are the primaries that a fault had hit.
    """

    time: int
    old: frozenset[str]
    new: frozenset[str]


def find_failovers(polls: Polls, faults: Sequence[FaultInterval]) -> list[Failover]:
    """Return the failovers that the polls saw, in order."""
    if not polls.seen:
        return []
    # `settled` is the accepted set of primaries. `contested_since` is when an additional node began to claim the role.
    settled, contested_since, failovers = polls.seen[0].primaries, None, []
    for poll in polls.seen[1:]:
        if poll.is_before_faults and poll.primaries == polls.usual < settled:  # the system was still starting
            settled, contested_since = poll.primaries, None
        elif poll.primaries <= settled:  # a primary that is missing stays accepted, since it may only be down for a while
            contested_since = None
        elif not poll.primaries >= settled:  # a new primary, and an old one is gone
            time = poll.time if contested_since is None else contested_since
            failovers.append(Failover(time, settled - poll.primaries, poll.primaries - settled))
            settled, contested_since = poll.primaries, None
        elif not polls.is_overlap(poll):  # one more shard has its primary
            settled, contested_since = poll.primaries, None
        elif contested_since is None:  # one primary too many: it is not yet clear which stays
            contested_since = poll.time
    if contested_since is None:
        return failovers
    # The old and the new primary both still claim the role at the end. That is a failover if a fault had hit the old one.
    earlier = [fault for fault in faults if fault.in_place and fault.start <= contested_since]
    if hit := settled & {node for fault in earlier for node in get_affected_nodes(fault.value)}:
        struck = hit & {node for fault in earlier for node in get_struck_nodes(fault.value)}  # a partition affects both sides
        failovers.append(Failover(contested_since, struck or hit, polls.seen[-1].primaries - settled))
    return failovers


def iter_deposed(polls: Polls, failovers: Sequence[Failover]) -> Iterator[frozenset[str]]:
    """Yield, for each poll, the nodes that had lost the role by then, and not regained it."""
    by_time = {failover.time: failover for failover in failovers}
    deposed = frozenset[str]()
    for poll in polls.seen:
        if not polls.is_overlap(poll):  # a shard's primary may only have been away while another one was replaced
            deposed -= poll.primaries
        if (failover := by_time.get(poll.time)) is not None:
            deposed = (deposed | failover.old) - failover.new
        yield deposed


def read_group_failovers(events: Events) -> list[int]:
    """Return the time of each failover in the groups that the polls do not follow."""
    return [event.time for event in events.select(GroupFailover) for _ in event.leaders]
