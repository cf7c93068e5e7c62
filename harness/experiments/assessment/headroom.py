"""Decides whether the CPU has room for a further row or start, from the load that it has now.

Much of what a row costs comes before and after its failure, in bursts that are too short to be an overload. So it needs only a part of its
mean load to be free. The start of a copy fills the CPU for seconds, so it needs all of its own. If the machine is overloaded all the same,
`disturbance.py` has the row played again.
"""

from __future__ import annotations

from collections import deque

MAX_BUSY = 0.95  # of the CPU; only more than that can be an overload
RECENT_S = 2.0
STEADY_ROW_SHARE = 0.7  # of its mean load: what is not a burst
LEAST_ROW_SHARE = 0.4  # of its mean load, which a row keeps long after its failure: it may be waiting for a broken system
ENDING_S = 10.0  # after its failure, a sound row ends within this time: with its whole load, and then the final reads and the check
ATTACH_S = 1.5  # for so long, a row takes a whole core
SHOWN_AFTER_S = 3.0  # by then a row has attached and its load runs


class Headroom:
    """`row_busy` and `start_busy` are the shares of the CPU that the first rows and the first copy's start took.

    If the former is 0, everything has room.
    """

    def __init__(self, row_busy: float, start_busy: float) -> None:
        self._row_busy, self._start_busy = row_busy, max(row_busy, start_busy)
        self._recent: deque[tuple[float, float]] = deque()  # the seconds and the load of each sample

    def add(self, seconds: float, busy: float) -> None:
        """Note that this share of the CPU has been busy."""
        self._recent.append((seconds, busy))
        while self._sum_recent_s() - self._recent[0][0] >= RECENT_S:
            self._recent.popleft()

    def allows(self, starts: int, rows: int, playing: int = 0, starting: int = 0, failing: int = 0, ending: int = 0) -> bool:
        """Return whether so many fit beside the recent load, which is that of the rows that are `playing` and the copies `starting`.

        Of those rows, so many are still `failing`. They are nearly idle in their outage, but that can end at any moment.
        The failure of those that are `ending` has ended within the last ENDING_S.
        """
        if not self._row_busy:
            return True
        recent_busy = sum(seconds * busy for seconds, busy in self._recent) / self._sum_recent_s() if self._recent else 0.0
        kept_share = failing * STEADY_ROW_SHARE + ending + (playing - failing - ending) * LEAST_ROW_SHARE
        present_busy = max(recent_busy, kept_share * self._row_busy + starting * self._start_busy)
        return present_busy + starts * self._start_busy + rows * STEADY_ROW_SHARE * self._row_busy <= MAX_BUSY

    def is_copy_due(self, copies: int) -> bool:
        """Return whether one more is worth starting ahead of its rows. It is if the CPU could play a row on each of the present ones."""
        return copies * self._row_busy <= MAX_BUSY

    def _sum_recent_s(self) -> float:
        return sum(seconds for seconds, _ in self._recent)
