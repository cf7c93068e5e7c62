"""Sets of time, as sorted lists of disjoint spans. Times are in ns since the start of the run."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from typing import NamedTuple

SECOND = 1_000_000_000
NEVER = 1 << 62


class Span(NamedTuple):
    """The time from `start` until `end`."""

    start: int
    end: int


def join_spans(spans: Iterable[tuple[int, int]], max_pause: int = 0) -> list[Span]:
    """Return the union of the spans, and of the pauses between them that are at most this long."""
    joined: list[Span] = []
    for start, end in sorted(spans):
        if not joined or start - joined[-1].end > max_pause:
            joined.append(Span(start, end))
        elif end > joined[-1].end:
            joined[-1] = Span(joined[-1].start, end)
    return joined


def subtract_spans(spans: Iterable[Span], holes: Sequence[Span]) -> list[Span]:
    """Return what is left of the spans without the holes."""
    left = []
    for start, end in spans:
        position = bisect_right(holes, start, key=lambda hole: hole.end)
        while position < len(holes) and holes[position].start < end:
            left.append(Span(start, holes[position].start))
            start = holes[position].end
            position += 1
        left.append(Span(start, end))
    return [span for span in left if span.start < span.end]


def intersect_spans(spans: Sequence[Span], others: Sequence[Span]) -> list[Span]:
    """Return the time that lies in both."""
    return subtract_spans(spans, subtract_spans(spans, others))


def measure_within(spans: Iterable[Span], start: int = 0, end: int = NEVER) -> int:
    """Return how much of the spans lies between two times."""
    return sum(max(0, min(end, span.end) - max(start, span.start)) for span in spans)


def to_seconds(ns: float) -> float:
    """Convert a time to seconds, as results.json has them."""
    return round(ns / SECOND, 3)
