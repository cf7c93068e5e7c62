"""Timestamps from a hybrid logical clock: close to the wall clock, and greater than every timestamp that this node has seen.

A Lamport clock is unrelated to time, and a wall clock to causality. This one keeps causal order whatever the clocks do, provided that
`observe` is called for every timestamp. It also stays within the clock skew of true time, so people can read its values and code can
compare them with leases. The low 16 bits count events within one tick.

Source: Kulkarni, Demirbas, Madappa, Avva, Leone: Logical physical clocks, OPODIS 2014.
"""

from __future__ import annotations

from collections.abc import Callable

COUNTER_BITS = 16


class Stamps:
    """Timestamps for new writes: (microseconds << 16) | counter."""

    def __init__(self, wall: Callable[[], float]) -> None:
        self.wall, self.last = wall, 0

    def next(self) -> int:
        """Return the timestamp for a new write."""
        self.last = max(self.last + 1, int(self.wall() * 1_000_000) << COUNTER_BITS)
        return self.last

    def observe(self, number: int) -> None:
        """Make later timestamps greater than this one."""
        self.last = max(self.last, number)
