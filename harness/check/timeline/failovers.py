"""Finds the failovers of a run in the observations of its primaries.

Each event `primary-changed` lists all nodes that claimed to be primary at that time. Most of them are not failovers: the first observation,
an old primary that steps down late or wakes up after a pause, or the primary of one shard that is down for a while.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes

GROUPS_EVENT = "leader-groups"  # {"followed", "count"}: `primary-changed` is about this one of several groups
GROUP_FAILOVER_EVENT = "group-failover"  # {"leaders": group -> its new leader}, for the other groups


def find_all_failovers(events: Sequence[Mapping[str, Any]], intervals: Sequence[FaultInterval]) -> list[int]:
    """Return the times of `find_failovers` and of the failovers in groups that the run did not follow, ascending."""
    others = [event["time"] for event in events if event.get("event") == GROUP_FAILOVER_EVENT for _ in event["leaders"]]
    return sorted([*find_failovers(events, intervals), *others])


def may_hide_failovers(events: Sequence[Mapping[str, Any]]) -> bool:
    """Return whether the faults began with several primaries of unknown groups, so that one could take over from another unseen."""
    if any(event.get("event") in (GROUPS_EVENT, "shards") for event in events):
        return False
    primaries: Sequence[str] = ()
    have_faults_begun = False
    for event in events:
        have_faults_begun = have_faults_begun or event.get("phase") == "fault"
        if have_faults_begun and primaries:
            break
        if event.get("event") == "primary-changed":  # an earlier sample may show a system that was still starting
            primaries = event["primaries"]
    return len(primaries) > 1


def find_failovers(events: Sequence[Mapping[str, Any]], intervals: Sequence[FaultInterval]) -> list[int]:
    """Return, for each failover, when the new primary was first seen (ns since the start of the run)."""
    observations = [(event.get("time", 0), set(event["primaries"])) for event in events if event.get("event") == "primary-changed"]
    if not observations:
        return []
    # A sharded system has several primaries: as many as were last seen before the first fault.
    first_fault = min((interval.start for interval in intervals), default=observations[-1][0] + 1)
    usual_count = len(next((primaries for time, primaries in reversed(observations) if time < first_fault), observations[0][1]))
    # `settled` is the accepted set of primaries. `contested_since` is when an additional node began to claim the role.
    settled, contested_since, failover_times = observations[0][1], None, []
    for time, primaries in observations[1:]:
        # No new claimant. A primary that is missing stays accepted, since it may only be down for a while.
        if primaries <= settled:
            contested_since = None
        elif not primaries >= settled:  # a new primary, and an old one is gone
            failover_times.append(time if contested_since is None else contested_since)
            settled, contested_since = primaries, None
        elif len(primaries) <= usual_count:  # one more shard has its primary
            settled, contested_since = primaries, None
        elif contested_since is None:  # one primary too many: it is not yet clear which stays
            contested_since = time
    # The old and the new primary both still claim the role at the end. That is a failover if a fault had hit the old one.
    if contested_since is not None and any(
        fault.in_place and fault.start <= contested_since and get_affected_nodes(fault.value) & settled for fault in intervals
    ):
        failover_times.append(contested_since)
    return failover_times
