"""Timestamps from a Lamport clock: greater than every timestamp that this node has seen.

If a write's coordinator has seen an earlier write, the new one gets the greater timestamp, whatever the wall clocks say. Concurrent writes
are ordered arbitrarily. `observe` must be called for every timestamp in a request or answer; after a restart, the cells on disk supply
those seen before.

Source: Lamport: Time, clocks, and the ordering of events in a distributed system, CACM 1978.
"""

from __future__ import annotations

from collections.abc import Callable


class Stamps:
    """Timestamps for new writes, from a counter."""

    def __init__(self, wall: Callable[[], float]) -> None:
        self.seen = 0

    def next(self) -> int:
        """Return the timestamp for a new write."""
        self.seen += 1
        return self.seen

    def observe(self, number: int) -> None:
        """Make later timestamps greater than this one."""
        self.seen = max(self.seen, number)
