"""Finds when lost data disappeared: the fewest moments that explain all losses.

"2,042 adds are gone" leaves the cause open. Each lost item was present at one time (during its write, or a read that shows it) and missing
at a later one. The interval between the two is the item's *gap*. Usually many gaps share a moment, and the likely cause lies there. Such a
group is a *loss*. Times are positions of ops, which are in real-time order.

Example: the gaps [1, 5], [3, 8] and [6, 9] give two losses. The first two items disappeared between 3 and 5, the third between 6 and 9.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.core.verdicts.fault_costs import Burst
from splitbrain.harness.core.verdicts.verdict import Loss
from splitbrain.harness.history.history import History

MIN_BURST_PAUSE_NS = 500_000_000
MAX_INITIAL_POSITION = 200  # a write that comes later is not the first of the load


class ReadResult(NamedTuple):
    """A successful read: the positions of its invocation and completion, and the items that it returned."""

    call: int
    ret: int
    items: Collection[Hashable]


class Gap(NamedTuple):
    """A lost item, as three positions: its acknowledgement, when it was last known to exist (`there`), and when it was `missing`.

    `reads` are those of its key, in order of invocation. All from `first_miss` on lack it.
    """

    acknowledged: int
    there: int
    missing: int
    reads: Sequence[ReadResult] = ()
    first_miss: int = 0


def find_gaps(lost: Mapping[Hashable, tuple[int, int]], reads: Iterable[ReadResult]) -> list[Gap]:
    """Return a gap for each lost item that a later read misses.

    `lost` maps each item to the positions of its write's invocation and acknowledgement.
    """
    reads_by_call = sorted(reads, key=lambda read: read.call)
    last_read_of: dict[Hashable, ReadResult] = {}
    lost_items = frozenset(lost)
    # Find, for each lost item, the last read to complete that shows it.
    for read in sorted(reads_by_call, key=lambda read: read.ret):
        last_read_of.update(dict.fromkeys(lost_items.intersection(read.items), read))
    calls, gaps = [read.call for read in reads_by_call], []
    for item, (call, acknowledged) in lost.items():
        # Take the last operation that shows the item: its write, or a later read. It took effect at an unknown moment, so
        # the gap must begin at its invocation.
        last_present, last_present_end = call, acknowledged
        if item in last_read_of and last_read_of[item].ret > last_present_end:
            last_present, last_present_end = last_read_of[item].call, last_read_of[item].ret
        # The first read that begins after that operation completed cannot have the item. The gap ends at that read's completion.
        if (next_read := bisect_right(calls, last_present_end)) < len(reads_by_call):
            gaps.append(Gap(acknowledged, last_present, reads_by_call[next_read].ret, reads_by_call, next_read))
    return gaps


def group_into_losses(gaps: Iterable[Gap], history: History) -> list[Loss]:
    """Group gaps that share a moment into losses, using as few groups as possible. The largest loss comes first."""
    groups: list[list[Gap]] = []
    # Greedy interval stabbing: the earliest end is the best moment for all gaps that begin before it.
    for gap in sorted(gaps, key=lambda gap: gap.missing):
        if groups and gap.there < groups[-1][0].missing:
            groups[-1].append(gap)
        else:
            groups.append([gap])
    return sorted((make_loss(group, history) for group in groups), key=lambda loss: -loss.count)


def make_loss(group: list[Gap], history: History) -> Loss:
    """Return the record of items that disappeared together."""
    acknowledged = sorted(gap.acknowledged for gap in group)
    # The loss happened in the intersection of the gaps.
    last_present, missing = max(gap.there for gap in group), min(gap.missing for gap in group)
    seconds = [round(history.ops[position].time / 1e9, 3) for position in (acknowledged[0], acknowledged[-1], last_present, missing)]
    count_by_node = Counter(node for position in acknowledged if (node := history.ops[position].node))
    return Loss(
        len(group),
        (seconds[0], seconds[1]),
        (seconds[2], seconds[3]),
        dict(count_by_node.most_common()),
        [acknowledged[0], acknowledged[-1], last_present, missing],
        min(gap.there for gap in group) > acknowledged[-1],  # `seen`: reads showed every item after the last acknowledgement
    )


def split_into_series(gaps: Iterable[Gap], history: History, kept: Sequence[int] | None = None) -> list[list[Gap]]:
    """Split lost writes at each pause in which others were acknowledged that survived. Each series may have its own cause.

    If writes overwrite each other, `kept` has the sorted acknowledgements of those that are known to have survived.
    """

    def is_break(before: int, after: int) -> bool:
        if history.outline.time[after] - history.outline.time[before] <= MIN_BURST_PAUSE_NS:
            return False
        if kept is None:
            return _has_success(history, after, slice(before + 1, after))
        return bisect_left(kept, after) > bisect_right(kept, before)

    series: list[list[Gap]] = []
    for gap in sorted(gaps, key=lambda gap: gap.acknowledged):
        if not series or is_break(series[-1][-1].acknowledged, gap.acknowledged):
            series.append([])
        series[-1].append(gap)
    return series


def is_first_write(acknowledged: int, history: History) -> bool:
    """Return whether the load began with the write that was acknowledged at this position."""
    return acknowledged < MAX_INITIAL_POSITION and not _has_success(history, acknowledged, slice(acknowledged))


def _has_success(history: History, like: int, span: slice) -> bool:
    outline = history.outline
    return bool(((outline.kind[span] == outline.kind[like]) & (outline.f[span] == outline.f[like])).any())


def make_burst(series: Sequence[Gap], history: History) -> Burst:
    """Return the record of a series."""
    first_s, last_s = (round(int(history.outline.time[gap.acknowledged]) / 1e9, 3) for gap in (series[0], series[-1]))
    return Burst(len(series), first_s, last_s, is_first_write(series[0].acknowledged, history))
