"""Finds the episodes that a run played.

An episode is a short schedule whose faults belong together: one may prepare a bug, and have ended before another triggers it. So a cause is
named as a whole episode. Each of its injections has the episode's name in its value, and episodes never overlap.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from math import inf
from typing import NamedTuple

from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.faults import EpisodeBegan


class Play(NamedTuple):
    """One time that an episode was played, with its verified faults in order. Times are in ns since the start of the run."""

    name: str
    faults: list[FaultInterval]

    @property
    def start(self) -> int:
        """When its first fault began."""
        return self.faults[0].start

    @property
    def end(self) -> float:
        """When its last fault was lifted; infinite if one never was."""
        return max(inf if fault.end is None else fault.end for fault in self.faults)


def get_episode(fault: FaultInterval) -> str:
    """Return the name of the episode to which a fault belongs, or ""."""
    return str(fault.value.get("episode") or "") if isinstance(fault.value, dict) else ""


def list_plays(intervals: Iterable[FaultInterval], events: Events) -> list[Play]:
    """Return the episodes that were played, in order. The run's events tell where one ends if the same comes again."""
    beginnings = [event.time for event in events.select(EpisodeBegan)]
    plays: dict[tuple[int, str], Play] = {}
    for fault in intervals:
        if fault.in_place and (name := get_episode(fault)):
            plays.setdefault((bisect_right(beginnings, fault.certain[0]), name), Play(name, [])).faults.append(fault)
    return list(plays.values())
