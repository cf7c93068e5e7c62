"""Timestamps from the wall clock: the naive order of writes, which most databases of this kind use.

It needs no message before a write, and is correct as long as all clocks are. A write is permanently lost if the clock of an earlier write's
coordinator was ahead.
"""

from __future__ import annotations

from collections.abc import Callable


class Stamps:
    """Timestamps for new writes, in microseconds since 1970."""

    def __init__(self, wall: Callable[[], float]) -> None:
        self.wall = wall

    def next(self) -> int:
        """Return the timestamp for a new write."""
        return int(self.wall() * 1_000_000)

    def observe(self, number: int) -> None:
        """Ignore other writes: only the clock counts."""
