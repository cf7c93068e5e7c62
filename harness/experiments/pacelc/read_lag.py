"""Measures the staleness of each read, given that each key has one writer that writes 1, 2, 3, ... in sequence.

In general staleness is an interval, since overlapping writes may take effect in either order. With one writer, as in the workload
`visibility`, it is a number. A write with an unknown outcome is never acknowledged and is the last one to its key, so reading its value is
not stale.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from typing import NamedTuple

from splitbrain.harness.core.op import OK
from splitbrain.harness.history.history import Call


class ReadLag(NamedTuple):
    """The staleness of an ok read, relative to the writes that were acknowledged before it was invoked.

    since_ns   time from the newest such acknowledgement to the read; None if there was none
    missed     how many of those writes the read did not see
    behind_ns  time from the acknowledgement of the oldest missed write to the read; 0 if it missed none
    """

    read: Call
    since_ns: int | None
    missed: int
    behind_ns: int


class _Writes:
    """The acknowledged writes of a key, oldest first: their values, positions and times."""

    def __init__(self) -> None:
        self.values: list[int] = []
        self.positions: list[int] = []
        self.times: list[int] = []


def measure_read_lags(calls: Iterable[Call]) -> list[ReadLag]:
    """Return the staleness of every ok read."""
    writes: dict[str, _Writes] = {}
    reads = []
    for call in calls:
        completion = call.completion
        if completion is None or completion.type != OK:
            continue
        if completion.f == "read":
            reads.append(call)
            continue
        key_writes = writes.setdefault(completion.value["key"], _Writes())
        key_writes.values.append(completion.value["value"])
        key_writes.positions.append(completion.index)
        key_writes.times.append(completion.time)
    return [_measure_read(read, writes.get(read.invoke.value["key"], _Writes())) for read in reads]


def _measure_read(read: Call, writes: _Writes) -> ReadLag:
    assert read.completion is not None
    invocation = read.invoke
    # Count the writes acknowledged before the read began, and how many of them it saw. Values increase, so a read that
    # returns v has seen every write up to v.
    acknowledged_count = bisect_left(writes.positions, invocation.index)
    if not acknowledged_count:
        return ReadLag(read, None, 0, 0)
    seen_count = min(bisect_right(writes.values, read.completion.value["value"] or 0), acknowledged_count)
    behind_ns = invocation.time - writes.times[seen_count] if seen_count < acknowledged_count else 0
    return ReadLag(read, invocation.time - writes.times[acknowledged_count - 1], acknowledged_count - seen_count, behind_ns)
