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
    """How far one timeline is ahead of another, as measured at the monotonic time `at`."""

    between: Interval
    at: float

    def now(self) -> Interval:
        return self.between.wider((time.monotonic() - self.at) * DRIFT)


class Measurement(NamedTuple):
    """A measurement of another process: its timeline's offset from ours (`line`), and its wall clock's offset from that (`jumped`)."""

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

    def measure(self, told: dict[str, Any], sent: float, back: float, old: Measurement | None) -> Measurement:
        """Evaluate a reading taken between the monotonic times `sent` and `back`. For the same timeline, keep the more precise offset."""
        offset = Interval(told["line"] - self.start - back, told["line"] - self.start - sent)
        if old is not None and old.epoch == told["epoch"] and old.line.now().width() < offset.width():
            return old._replace(jumped=told["jumped"])
        return Measurement(told["epoch"], Offset(offset, back), told["jumped"])
