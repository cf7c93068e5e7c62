"""The distribution of staleness: how many reads were how far behind, on which node and during which fault.

One stale read only shows that a database can be stale. A decision needs how often, by how much, where and under which fault. A read counts
as behind only if it certainly was, whatever order overlapping writes took effect in.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import numpy as np

from splitbrain.checkers.act_arrays import Ints, Mask, count, reduce_by_group
from splitbrain.checkers.findings import MAX_REPORTED
from splitbrain.checkers.linearizable.operations import INFINITY, thaw
from splitbrain.checkers.staleness.measure import LEAST, MOST, Measurements
from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.errors import HistoryError

QUANTILES = (0, 0.5, 0.95, 0.99, 1)
VERSION_BUCKETS = (0, 1, 2, 4, 8, 16, 32, 64, 128)
MILLISECOND_BUCKETS = (0, 1, 3, 10, 30, 100, 300, 1000, 3000, 10_000)
NO_FAULT = "no fault"


def summarize_staleness(reads: Measurements, timeline: Timeline, is_run: bool) -> dict[str, Any]:
    """Return the facts of the staleness checker, except for the stalest reads."""
    history = timeline.history
    outline, intervals, has_times = history.outline, _intervals(timeline), bool(reads.time.any())
    rank = np.empty(len(reads), np.int64)
    rank[reads.ranked] = np.arange(len(reads))
    groups = {
        "nodes": _select_worst_groups(outline.node[reads.call], lambda node: outline.names[node] or None, rank),
        "keys": _select_worst_groups(reads.key, lambda key: thaw(reads.ops.get_key(key)), rank),
        "faults": _group_by_fault(reads.call, [interval for interval in intervals if interval.in_place], rank),
    }
    facts = {"unsure": len(reads.unsure), **compute_distribution(reads, slice(None), has_times)}
    for title, members in groups.items():
        facts[title] = {name: compute_distribution(reads, chosen, has_times) for name, chosen in members.items()}
    if is_run:
        first = min((interval.first for interval in intervals if not interval.skipped), default=len(history))
        facts["before"] = count(reads.is_behind & (reads.call < first))
    facts["histogram"] = {"versions": build_histogram(reads.versions[LEAST], VERSION_BUCKETS)}
    if has_times:
        facts["histogram"]["ms"] = build_histogram(reads.nanoseconds[LEAST] / 1e6, MILLISECOND_BUCKETS)
    return facts


def compute_distribution(reads: Measurements, chosen: Ints | slice, has_times: bool) -> dict[str, Any]:
    """Return {"reads", "behind": how many certainly were, "versions": {"least": quantiles, "most": quantiles}, "seconds": likewise}."""
    is_behind, estimates = reads.is_behind[chosen], {"least": LEAST, "most": MOST}
    if not len(is_behind):
        return {"reads": 0}
    distribution: dict[str, Any] = {"reads": len(is_behind), "behind": count(is_behind)}
    distribution["versions"] = {name: _quantiles(reads.versions[row][chosen]) for name, row in estimates.items()}
    if has_times:
        distribution["seconds"] = {name: _quantiles(reads.nanoseconds[row][chosen] / 1e9) for name, row in estimates.items()}
    return distribution


def _quantiles(values: Ints) -> dict[str, float]:
    ascending = np.sort(values)
    return {str(q): ascending[min(len(ascending) - 1, int(q * len(ascending)))].item() for q in QUANTILES}


def _select_worst_groups(group: Ints, get_name: Callable[[int], Any], rank: Ints) -> dict[str, Ints]:
    """Return the reads of each of the 8 groups with the stalest reads. Groups without a name are left out."""
    worst = reduce_by_group(np.minimum, group, rank, int(group.max(initial=-1)) + 1, INFINITY)
    numbers: dict[str, list[int]] = {}  # the keys 1 and "1" have the same name
    for number in np.argsort(worst)[: count(worst < INFINITY)].tolist():
        if (name := get_name(number)) is not None and (len(numbers) < MAX_REPORTED or str(name) in numbers):
            numbers.setdefault(str(name), []).append(number)
    return {name: np.flatnonzero(np.isin(group, members)) for name, members in numbers.items()}


def _group_by_fault(call: Ints, intervals: Sequence[FaultInterval], rank: Ints) -> dict[str, Ints]:
    """Return the reads that were invoked during each of the 8 kinds of fault with the stalest reads, or during NO_FAULT."""
    during: dict[str, Mask] = {}
    for interval in intervals:
        begin, end = np.searchsorted(call, (interval.first, INFINITY if interval.last is None else interval.last))
        during.setdefault(interval.kind, np.zeros(len(call), np.bool_))[begin:end] = True
    if during:
        during[NO_FAULT] = ~np.logical_or.reduce(list(during.values()))
    worst = sorted((rank[mask].min(), name) for name, mask in during.items() if mask.any())[:MAX_REPORTED]
    return {name: np.flatnonzero(during[name]) for _, name in worst}


def _intervals(timeline: Timeline) -> list[FaultInterval]:
    try:
        return timeline.faults
    except HistoryError:
        return []  # another tool's nemesis: Jepsen's records `info` twice


def build_histogram(values: Ints, bounds: Sequence[float]) -> list[list[Any]]:
    """Return [[bound, count], ...] without trailing empty buckets.

    A value counts at the first bound that it does not exceed. The bound None is for values beyond all.
    """
    counts = np.bincount(np.searchsorted(bounds, values)).tolist()
    return [[bound, number] for bound, number in zip([*bounds, None], counts, strict=False)]
