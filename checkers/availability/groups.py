"""Groups the faults that are judged together, and assigns each outage to its group.

A group answers for its *window*: the time from its first injection until the next group's, since a system may also stop when a node
returns. Faults are in one group if they overlap, or if one outage lasts from the window of one into that of the other.
`division.py` divides a group into the rows of the table.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from splitbrain.checkers.availability.outages import MIN_OUTAGE_NS, Measured
from splitbrain.checkers.availability.spans import NEVER, Span
from splitbrain.harness.check.timeline.intervals import FaultInterval, list_turns


@dataclass
class Group:
    """Faults in order of injection, with their window and its outages. The time before the first fault is a group without faults.

    In a row into which a group was divided, `others` are the outages of the other rows.
    """

    faults: list[FaultInterval]
    window: Span
    outages: list[Measured] = field(default_factory=list)
    others: list[Measured] = field(default_factory=list)


def get_end(fault: FaultInterval) -> int:
    """Return when a fault was lifted, or NEVER."""
    return NEVER if fault.end is None else fault.end


def get_onset(outage: Measured) -> int:
    """Return a time early in an outage. Its first request may have been sent just before the fault that caused it."""
    return outage.down[0].start + MIN_OUTAGE_NS


def split_into_turns(faults: Iterable[FaultInterval]) -> list[FaultInterval]:
    """Return the faults in order, with one for each node's turn in a rolling restart or upgrade."""
    return sorted((turn for fault in faults for turn in list_turns(fault) or [fault]), key=lambda turn: turn.start)


def group_overlapping(faults: Sequence[FaultInterval]) -> list[Group]:
    """Return the groups of overlapping faults, after the group without faults."""
    groups = [Group([], Span(0, NEVER))]
    lifted = -1
    for fault in faults:
        if fault.start >= lifted:
            groups[-1].window = Span(groups[-1].window.start, fault.start)
            groups.append(Group([], Span(fault.start, NEVER)))
        groups[-1].faults.append(fault)
        lifted = max(lifted, get_end(fault))
    return groups


def _find_groups(groups: Sequence[Group], outage: Measured) -> range:
    """Return the positions of the groups through whose windows an outage lasted."""
    first = bisect_right(groups, get_onset(outage), key=lambda group: group.window.start) - 1
    last = bisect_right(groups, outage.down[-1].end, key=lambda group: group.window.start) - 1
    if first == 0 and last > 0:
        first = 1
    return range(first, last + 1)


def assign_outages(groups: Sequence[Group], outages: Iterable[Measured]) -> list[Group]:
    """Return the groups with their outages, merging those that share one."""
    beginning_in: list[list[Measured]] = [[] for _ in groups]
    continued: set[int] = set()
    for outage in outages:
        first, *later = _find_groups(groups, outage)
        beginning_in[first].append(outage)
        continued.update(later)
    merged: list[Group] = []
    for position, group in enumerate(groups):
        if position not in continued:
            merged.append(Group([], group.window))
        merged[-1].faults += group.faults
        merged[-1].outages += beginning_in[position]
        merged[-1].window = Span(merged[-1].window.start, group.window.end)
    return merged
