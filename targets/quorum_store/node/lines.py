"""Timelines ("lines"), and the offsets between them. A timeline is the wall clock at a process's start plus its monotonic time since.

A wall clock may jump between two measurements, but a timeline does not, as long as monotonic clocks are correct. A measured offset between
timelines therefore stays valid, apart from drift, and the most precise one is kept. Each process compares its wall clock with its own
timeline. Nodes (skew.py) and clients measure by round trips: the other side read its timeline at some moment between the request and the
answer.

Source: Cristian: Probabilistic clock synchronization, 1989 (a round trip bounds an offset, and the shortest is the best).
"""

from __future__ import annotations

import time
from typing import Any, NamedTuple

from splitbrain.targets.quorum_runtime.intervals import Interval

DRIFT = 200e-6  # quartz clocks drift less than this; the uncertainty grows by it each second


class Offset(NamedTuple):
    """How far one timeline is ahead of another: `between` bounds the offset, as measured at the monotonic time `at`."""

    between: Interval
    at: float

    def now(self) -> Interval:
        """Return the bounds at this moment, widened by the possible drift since the measurement."""
        return self.between.wider((time.monotonic() - self.at) * DRIFT)


class Measurement(NamedTuple):
    """A measurement of another process.

    epoch   the number of that process's start; each start has its own timeline
    line    how far its timeline is ahead of ours
    jumped  how far its wall clock is ahead of its own timeline, in seconds
    """

    epoch: int
    line: Offset
    jumped: float

    def clock(self) -> Interval:
        """Return the offset of the other wall clock from our timeline."""
        return Interval(*(edge + self.jumped for edge in self.line.now()))


class Timeline:
    """This process's timeline."""

    def __init__(self) -> None:
        self.start = time.time() - time.monotonic()

    def jumped(self) -> tuple[float, Interval]:
        """Return the wall clock, and how far it is from our timeline now."""
        before = time.monotonic()
        wall = time.time()
        after = time.monotonic()
        return wall, Interval(wall - self.start - after, wall - self.start - before)

    def reading(self, epoch: int) -> dict[str, Any]:
        """Return the reading that others use to measure this node. Each start has a new `epoch` and a new timeline."""
        _, jumped = self.jumped()
        return {"line": self.start + time.monotonic(), "jumped": jumped.high, "epoch": epoch}

    def measure(self, reading: dict[str, Any], sent: float, received: float, previous: Measurement | None) -> Measurement:
        """Return the measurement from another process's `reading`, taken between our monotonic times `sent` and `received`.

        `previous` is the last measurement of that process. If it is of the same timeline and still more precise, its offset is kept.
        """
        # When the other side read its timeline, ours was between `start + sent` and `start + received`.
        offset = Interval(reading["line"] - self.start - received, reading["line"] - self.start - sent)
        if previous is not None and previous.epoch == reading["epoch"] and previous.line.now().width() < offset.width():
            return previous._replace(jumped=reading["jumped"])
        return Measurement(reading["epoch"], Offset(offset, received), reading["jumped"])
