"""Counts the rows of an assessment as they begin, and estimates how long the others take.

The estimate is the time per row so far, with fresh copies and parallel rows. A guess counts as the first few rows.
"""

from __future__ import annotations

from collections.abc import Collection

from splitbrain.harness.core.util import clock
from splitbrain.harness.store.assessment import Part

ROW_S, ROW_FAILOVERS = 6.0, 1.7  # the guess for a row: seconds, and multiples of the failover time
GUESS_WEIGHT = 3  # in rows
MAX_SECONDS_SHOWN = 55


class Countdown:
    """The progress of the rows. `failover_s` is the usual time of a failover, or 0 if there is none."""

    def __init__(self, failover_s: float) -> None:
        self._guess_s = ROW_S + ROW_FAILOVERS * failover_s
        self._began = clock.monotonic()
        self._begun: list[tuple[str, str]] = []

    def begin(self, row: Part, waiting: Collection[Part]) -> str:
        """Note that a row begins, and return its place and the time left. `waiting` are all rows that have not ended, with this one."""
        name = row.service, row.failure
        is_repeated = name in self._begun
        if not is_repeated:
            self._begun.append(name)
        total = len({*self._begun, *((part.service, part.failure) for part in waiting)})
        ended = total - len(waiting)
        row_s = (GUESS_WEIGHT * self._guess_s + clock.monotonic() - self._began) / (GUESS_WEIGHT + ended)
        place = f"row {self._begun.index(name) + 1} of {total}{' again' if is_repeated else ''}"
        return f"{place}, about {_format_roughly(row_s * len(waiting))} left"


def _format_roughly(seconds: float) -> str:
    if seconds <= MAX_SECONDS_SHOWN:
        return f"{max(5, 5 * round(seconds / 5))} s"
    return f"{round(seconds / 60)} min"
