"""Joins what a run was told by a failover manager with the faults during which it asked."""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.check.timeline.weak_hosts import is_on_weak_host
from splitbrain.harness.core.events.primaries import FailoverAwaited, Inquiry
from splitbrain.harness.core.events.run import Interrupted, RunLost

ABSENT_STATES = ("down", "paused", "isolated")


class AnsweredFault(NamedTuple):
    """A verified fault, the times between which it was certainly in effect, and the last inquiry of that time."""

    fault: FaultInterval
    began: int
    healed: int
    inquiry: Inquiry


def list_missed_takeovers(timeline: Timeline) -> list[AnsweredFault]:
    """Return the faults that took the primary away for the whole wait, while no other node was seen to take its role."""
    if timeline.log.has(Interrupted, RunLost):  # the wait may have been cut short
        return []
    inquiries = [answered for answered in _list_last_inquiries(timeline) if not is_on_weak_host(answered.fault)]  # see `lost_host.py`
    return [answered for answered in inquiries if _lacks_primary(answered, timeline)]


def _list_last_inquiries(timeline: Timeline) -> list[AnsweredFault]:
    faults = {fault.invoked: fault for fault in timeline.faults if fault.in_place and not fault.unverified}
    last = {}
    for event in timeline.log.select(FailoverAwaited):
        inquiry = event.inquiry
        if (fault := faults.get(inquiry.of)) is None:
            continue
        began, healed = fault.certain
        if healed is not None and event.time <= healed:  # a later answer may describe the healed system
            last[inquiry.of] = AnsweredFault(fault, began, healed, inquiry)
    return list(last.values())


def _lacks_primary(answered: AnsweredFault, timeline: Timeline) -> bool:
    # A primary that still serves needs no successor. It may well reach its coordinators, or have them in its container.
    if answered.inquiry.keeps_role or answered.fault.impact.state not in ABSENT_STATES:
        return False
    polls = [poll for poll in timeline.polls.seen if answered.fault.start <= poll.time <= answered.healed]
    return not any(poll.primaries - {answered.inquiry.node} for poll in polls)
