"""The distribution of staleness: how many reads were how far behind, on which node and during which fault.

One stale read only shows that a database can be stale. A decision needs how often, by how much, where and under which fault. A read counts
as behind only if it certainly was, whatever order overlapping writes took effect in.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import Any, NamedTuple

from splitbrain.checkers.linearizable.operations import Operation
from splitbrain.harness.check.intervals import FaultInterval, fault_intervals
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.history import History

QUANTILES = (0, 0.5, 0.95, 0.99, 1)
MAX_REPORTED = 8
NO_FAULT = "no fault"


class ReadStaleness(NamedTuple):
    """The staleness of one read.

    seen                   the write that it saw; None for the initial value
    versions, nanoseconds  the least and the greatest amount by which it was behind
    """

    key: Hashable
    read: Operation
    seen: Operation | None
    versions: tuple[int, int]
    nanoseconds: tuple[int, int]


def rank_by_staleness(measured: ReadStaleness) -> tuple[int, int, int, int, int]:
    """Return a sort key that puts the stalest read first, by certain values before possible ones."""
    return (-measured.versions[0], -measured.nanoseconds[0], -measured.versions[1], -measured.nanoseconds[1], measured.read.call)


def compute_distribution(measurements: Sequence[ReadStaleness], has_times: bool) -> dict[str, Any]:
    """Return {"reads", "behind": how many certainly were, "versions": {"least": quantiles, "most": quantiles}, "seconds": likewise}."""
    distribution: dict[str, Any] = {"reads": len(measurements)}
    if not measurements:
        return distribution
    distribution["behind"] = sum(measured.versions[0] > 0 for measured in measurements)
    distribution["versions"] = {
        name: _quantiles(measured.versions[estimate] for measured in measurements) for estimate, name in enumerate(("least", "most"))
    }
    if has_times:
        distribution["seconds"] = {
            name: _quantiles(measured.nanoseconds[estimate] / 1e9 for measured in measurements)
            for estimate, name in enumerate(("least", "most"))
        }
    return distribution


def _quantiles(values: Iterable[float]) -> dict[str, float]:
    ascending = sorted(values)
    return {str(q): ascending[min(len(ascending) - 1, int(q * len(ascending)))] for q in QUANTILES}


def compute_group_distributions(pairs: Iterable[tuple[Any, ReadStaleness]], has_times: bool) -> dict[str, Any]:
    """Return the distribution for each of the 8 named groups with the stalest reads."""
    groups: dict[str, list[ReadStaleness]] = {}
    for name, measured in pairs:
        if name is not None:
            groups.setdefault(str(name), []).append(measured)
    worst = sorted(groups, key=lambda name: (min(map(rank_by_staleness, groups[name])), name))[:MAX_REPORTED]
    return {name: compute_distribution(groups[name], has_times) for name in worst}


def pair_with_faults(measurements: Iterable[ReadStaleness], history: History) -> list[tuple[str, ReadStaleness]]:
    """Pair each read with each kind of fault that was in effect when it was invoked, or with NO_FAULT."""
    intervals = [interval for interval in _intervals(history) if interval.in_place]
    return (
        [(kind, measured) for measured in measurements for kind in _find_active_kinds(intervals, measured.read.call)] if intervals else []
    )


def count_stale_before_faults(measurements: Iterable[ReadStaleness], history: History) -> int:
    """Count the reads that were behind before the first fault."""
    first = min((interval.first for interval in _intervals(history) if not interval.skipped), default=len(history))
    return sum(measured.versions[0] > 0 and measured.read.call < first for measured in measurements)


def _intervals(history: History) -> list[FaultInterval]:
    try:
        return fault_intervals(history)
    except HistoryError:
        return []  # another tool's nemesis: Jepsen's records `info` twice


def _find_active_kinds(intervals: Sequence[FaultInterval], position: int) -> Iterable[str]:
    return {i.kind for i in intervals if i.first <= position and (i.last is None or position <= i.last)} or (NO_FAULT,)


def build_histogram(values: Iterable[float], bounds: Sequence[float]) -> list[list[Any]]:
    """Return [[bound, count], ...] without trailing empty buckets.

    A value counts at the first bound that it does not exceed. The bound None is for values beyond all.
    """
    counts = [0] * (len(bounds) + 1)
    for value in values:
        counts[next((bucket for bucket, bound in enumerate(bounds) if value <= bound), len(bounds))] += 1
    while counts and not counts[-1]:
        counts.pop()
    return [[bound, count] for bound, count in zip([*bounds, None], counts, strict=False)]
