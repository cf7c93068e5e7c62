"""Counts the rows of an assessment as they begin, and estimates how long the others take.

The estimate is the time per row so far, with fresh copies and parallel rows. A guess counts as the first few rows.
"""

from __future__ import annotations

from collections.abc import Collection

from splitbrain.harness.core.util import clock
from splitbrain.harness.run.preparation.survey import SystemReport
from splitbrain.harness.store.assessment import Part

ROW_S, NODE_S = 6.0, 4.0  # the guess for a row, beside one failover; each node prolongs its restarts and the start of a fresh copy
GUESS_WEIGHT = 2  # in rows
MAX_SECONDS_SHOWN = 55


def guess_row_s(system: SystemReport | None) -> float:
    """Return how long a row of this system may take, before any has been played."""
    if system is None:
        return ROW_S + NODE_S
    failover_s = (system.failover_s or 0.0) if len(system.list_data_nodes()) > 1 else 0.0
    return ROW_S + NODE_S * len(system.nodes) + failover_s


class Countdown:
    """The progress of the rows. `guess_s` is the expected time of one."""

    def __init__(self, guess_s: float = ROW_S) -> None:
        self._guess_s = guess_s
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
