"""Decides whether the CPU has room for a further row or start, from the load that it has now.

Rows and starts have short peaks, and otherwise wait. So each reserves a share of the CPU only until its own load has shown. If their peaks
meet all the same, `disturbance.py` has the row played again.
"""

from __future__ import annotations

from collections import deque

MAX_BUSY = 0.9  # of the CPU; an overload begins at 0.95
RECENT_S = 2.0
SHOWN_AFTER_S = 3.0  # by then a row has attached and its load runs, or the containers of a copy are starting
START_PEAK_S = 8.0  # a start is assumed to do all its work in this time


class Headroom:
    """`row_busy` is the share of the CPU that a row takes; with 0, everything has room.

    `start_work_s` is for how long the start of a copy would keep all cores busy. A row that restarts the project counts as a start.
    """

    def __init__(self, row_busy: float, start_work_s: float) -> None:
        self._row_busy, self._start_work_s = row_busy, start_work_s
        self._recent: deque[tuple[float, float]] = deque()  # the seconds and the load of each sample
        self.work_s = 0.0  # for how long all load so far would have kept all cores busy

    def add(self, seconds: float, busy: float) -> None:
        """Note that this share of the CPU has been busy."""
        self.work_s += seconds * busy
        self._recent.append((seconds, busy))
        while self._sum_recent_s() - self._recent[0][0] >= RECENT_S:
            self._recent.popleft()

    def note_start(self, work_s: float) -> None:
        """Note the machine's work during a start. That includes all that ran beside it, such as a build, so the least is the best guess."""
        self._start_work_s = min(self._start_work_s, work_s)

    def allows(self, starts: int, rows: int) -> bool:
        """Return whether so many fit beside the recent load."""
        if not self._row_busy:
            return True
        start_busy = max(self._row_busy, self._start_work_s / START_PEAK_S)
        recent_busy = sum(seconds * busy for seconds, busy in self._recent) / self._sum_recent_s() if self._recent else 0.0
        return recent_busy + starts * start_busy + rows * self._row_busy <= MAX_BUSY

    def is_copy_due(self, copies: int) -> bool:
        """Return whether one more is worth starting ahead of its rows. It is if the CPU could play a row on each of the present ones."""
        return copies * self._row_busy <= MAX_BUSY

    def _sum_recent_s(self) -> float:
        return sum(seconds for seconds, _ in self._recent)
