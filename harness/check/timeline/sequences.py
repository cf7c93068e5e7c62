"""Finds the faults that began while another kept a node stopped, and what the clients achieved around them. Times are in ns."""

from __future__ import annotations

from collections.abc import Collection
from math import inf
from typing import NamedTuple

from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.op import OK


class Sequel(NamedTuple):
    """A fault, and the stop during which it began."""

    stop: FaultInterval
    fault: FaultInterval

    def count_writes_between(self, timeline: Timeline, read_only: Collection[str]) -> int:
        """Return how many writes the system took without the stopped node, before the second fault."""
        return count_successes(timeline, self.stop.certain[0], self.fault.start, read_only)


def list_sequels(timeline: Timeline) -> list[Sequel]:
    """Return them in the order of their second faults."""
    faults = [fault for fault in timeline.faults if fault.in_place]
    stops = [fault for fault in faults if fault.kind == "stop"]
    return [Sequel(stop, fault) for fault in faults for stop in stops if stop.invoked < fault.invoked < (stop.last or inf)]


def count_successes(timeline: Timeline, start: int, end: int, except_for: Collection[str] = ()) -> int:
    """Return how many requests were sent and acknowledged within a period, except for these kinds."""
    return sum(
        done is not None and done.type == OK and start <= call.time and done.time <= end and call.f not in except_for
        for call, done in timeline.history.calls()
    )
