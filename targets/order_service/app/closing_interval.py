"""Closing time under clock skew: an offer is open only while even the latest possible current time is before its end.

No two clocks agree. An application that models time as an interval (true_time.py) can still keep a promise about time. In return it stops
selling early, by the uncertainty of its clock.

Source: Corbett et al.: Spanner, OSDI 2012, section 3 (TrueTime); Sheehy: There is no now, ACM Queue 2015.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Node


def install(node: Node, settings: dict[str, Any]) -> None:
    """Close offers by the interval."""

    def closed(closes: float) -> str:
        """Return why an offer that ends at the time `closes` takes no more orders, or "" while it does."""
        true = node.shared["time"]()  # the interval that contains true time
        if true is None:
            return "too few databases have reported their time"
        latest = true.high
        return "" if latest < closes else f"it may be {latest - closes:.3f} s after its end"

    node.shared["closed"] = closed
