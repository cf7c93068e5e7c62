"""Divides each node's status samples into series within which they may be compared.

A value may go back for good reasons. A restart loses what was only in memory, such as a commit index or a term that was not synced yet. A
node that joins anew has an empty disk. So there are two kinds of series: the samples of one *process*, and those of one *disk*.

An *interruption* is a period in which a node may have restarted, or lost its disk. It ends a series, and samples that overlap it are
dropped, since either side may have answered them. Interruptions come from faults and from exits. Only the field `boot` shows a restart that
the run did not see, such as one by a supervisor inside the node.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from typing import Any, NamedTuple

from splitbrain.harness.check.rules.discarded_data import REPORT_DELAY_NS
from splitbrain.harness.check.timeline.intervals import FaultInterval, format_fault_phrase, get_affected_nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import DataDiscarded, ExitByOthers, UnexpectedExit
from splitbrain.harness.core.protocols.status import BOOT, StatusSample

Series = list[StatusSample]


class Interruption(NamedTuple):
    """A period in which nodes may have restarted. Empty `nodes` means all.

    loses_disk  they may also have lost their data
    breach      if the system's assumptions no longer hold from then on: what happened. A node that has forgotten its vote or its log, and
                is still a member, can make the other nodes disagree too.
    """

    nodes: frozenset[str]
    begin: float
    end: float
    loses_disk: bool = False
    breach: str = ""


class NodeSeries(NamedTuple):
    """The series of all nodes. Each sample in them has a status. `breach` is the first interruption that has one."""

    of_processes: list[Series]
    of_disks: list[Series]
    breach: Interruption | None


def divide_samples(samples: Iterable[StatusSample], faults: Sequence[FaultInterval], events: Events) -> NodeSeries:
    """Return the series of a run's samples."""
    interruptions = [*_iter_fault_interruptions(faults), *_iter_event_interruptions(events)]
    by_node: defaultdict[str, Series] = defaultdict(list)
    for sample in sorted(samples, key=lambda sample: (sample.asked, sample.answered)):
        by_node[sample.node].append(sample)
    of_processes: list[Series] = []
    of_disks: list[Series] = []
    for node, own_samples in sorted(by_node.items()):
        own = [each for each in interruptions if not each.nodes or node in each.nodes]
        for series in _split(own_samples, own):
            of_processes += _split_by_boot(series)
        for series in _split(own_samples, [each for each in own if each.loses_disk]):
            of_disks.append([sample for sample in series if sample.status is not None])
    breach = min((each for each in interruptions if each.breach), key=lambda each: each.begin, default=None)
    return NodeSeries(of_processes, of_disks, breach)


def _iter_fault_interruptions(faults: Sequence[FaultInterval]) -> Iterator[Interruption]:
    """Yield the interruptions by faults. One that was not verified may have had its effect all the same."""
    for fault in faults:
        if fault.skipped:
            continue
        impact, nodes, end = fault.impact, get_affected_nodes(fault.value), math.inf if fault.end is None else fault.end
        if impact.is_unknown:
            yield Interruption(frozenset(), fault.start, end, True, f"the {format_fault_phrase(fault)}")
        elif impact.disk == "damaged":  # the damage stays
            yield Interruption(nodes, fault.start, math.inf, True, f"the {format_fault_phrase(fault)}")
        elif impact.disk == "removed":
            yield Interruption(nodes, fault.start, end, loses_disk=True)
        elif impact.crashes or impact.may_crash or impact.state == "down":
            yield Interruption(nodes, fault.start, end)


def _iter_event_interruptions(events: Events) -> Iterator[Interruption]:
    """Yield the interruptions that no fault asked for. The run hears of them late."""
    for event in events.select(UnexpectedExit, ExitByOthers, DataDiscarded):
        breach = f"{event.node} lost its data at {event.time / 1e9:.1f} s" if isinstance(event, DataDiscarded) else ""
        loses_disk = not isinstance(event, UnexpectedExit)  # whoever stopped a container may replace it
        yield Interruption(frozenset({event.node}), event.time - REPORT_DELAY_NS, event.time, loses_disk, breach)


def _split(samples: Series, interruptions: Sequence[Interruption]) -> Iterator[Series]:
    """Split one node's samples at interruptions, and wherever two overlap: the node may have answered the later request first."""
    begins, ends = _merge_periods(interruptions)
    series: Series = []
    previous_count, latest_answer = 0, -1
    for sample in samples:
        past_count = bisect_left(ends, sample.asked)
        is_interrupted = past_count < len(begins) and begins[past_count] <= sample.answered
        is_overtaking = sample.asked < latest_answer
        if series and (is_interrupted or is_overtaking or past_count != previous_count):
            yield series
            series = []
        if not is_interrupted and not is_overtaking:
            series.append(sample)
        previous_count, latest_answer = past_count, max(latest_answer, sample.answered)
    if series:
        yield series


def _merge_periods(interruptions: Sequence[Interruption]) -> tuple[list[float], list[float]]:
    """Return the sorted beginnings and ends of the periods that the interruptions cover."""
    begins: list[float] = []
    ends: list[float] = []
    for interruption in sorted(interruptions, key=lambda each: each.begin):
        if ends and interruption.begin <= ends[-1]:
            ends[-1] = max(ends[-1], interruption.end)
        else:
            begins.append(interruption.begin)
            ends.append(interruption.end)
    return begins, ends


def _split_by_boot(samples: Series) -> Iterator[Series]:
    """Split a series at each restart that it shows: a change of `boot` or, without that field, a call that was not answered."""
    answered = [sample for sample in samples if sample.status is not None]
    if all(get_boot(sample) is None for sample in answered):
        yield from (list(series) for has_status, series in groupby(samples, lambda sample: sample.status is not None) if has_status)
        return
    # A hook may read `boot` from one process, and the other fields from the next. That is ruled out only for a sample whose two
    # neighbours have the same `boot`.
    for _, series in groupby(answered, get_boot):
        yield list(series)[1:-1]


def get_boot(sample: StatusSample) -> Any:
    """Return what identifies the process that answered, or None."""
    return (sample.status or {}).get(BOOT)
