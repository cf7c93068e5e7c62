"""The skew monitor: measures how far this machine's clock is from true time (true_time.py).

A wrong clock causes no error, only orders that are accepted too late. Beyond a bound, the monitor raises an alarm and refuses to use the
clock until it is right again. The clock is checked at every reading rather than periodically, since it may have just jumped.

Source: Marzullo: Maintaining the time in a distributed system, 1984; CockroachDB stops nodes beyond 80 % of its bound.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Node
from splitbrain.targets.quorum_runtime.quorum import Failure


def install(node: Node, settings: dict[str, Any]) -> None:
    """Monitor the clock against `settings["bound"]` seconds. `status` shows the certain part of its error as "skew"."""
    bound = float(settings["bound"])
    unchecked = node.wall
    alarmed = False

    def skew() -> float | None:
        """Return the certain part of the clock's error, negative if it is behind, or None if true time is unknown."""
        true_time, reading = node.shared["time"](), unchecked()
        # This is the reading's distance from the interval of true time: at most one term is not 0, and both are 0 inside it.
        return None if true_time is None else min(reading - true_time.low, 0.0) + max(reading - true_time.high, 0.0)

    def checked_wall() -> float:
        """Return the wall clock. Raise Failure if it is beyond the bound, or cannot be checked."""
        nonlocal alarmed
        wrong = skew()
        if wrong is None:
            raise Failure("too few databases have reported their time", definite=True)
        if (abs(wrong) > bound) != alarmed:
            alarmed = not alarmed
            node.count("skew alarms", int(alarmed))
            node.log(f"ALARM: this clock is wrong by {wrong:+.3f} s" if alarmed else "the clock is right again")
        if alarmed:
            raise Failure(f"this clock is wrong by {wrong:+.3f} s; the limit is {bound:g} s", definite=True)
        return unchecked()

    node.wall = checked_wall
    node.status["skew"] = skew
