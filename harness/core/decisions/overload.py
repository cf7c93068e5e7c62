"""The times in which a run's machine was overloaded. The nodes were then slow for lack of CPU or memory, which is no fault of theirs.

A run on a copy records them as events `Overloaded`.
"""

from __future__ import annotations

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.run import Overloaded

CPU, MEMORY = "CPU", "memory"  # the values of `lacks`
WINDOW_S = 4.0  # shorter bursts are usual, such as when a node starts
MAX_HARMLESS_SHARE = 0.25  # of a wait for recovery, whose limit is generous
OVERLOAD_HINT = "repeat the run on a less busy machine, or with a lower --rate"


def measure_overload_s(events: Events, start_ns: float = 0, end_ns: float = float("inf")) -> float:
    """Return for how many seconds the machine was overloaded between these times."""
    overlaps = (min(event.time, end_ns) - max(event.since, start_ns) for event in events.select(Overloaded))
    return float(sum(max(0, overlap) for overlap in overlaps) / 1e9)


def is_wait_spoiled(events: Events, start_ns: float, end_ns: float) -> bool:
    """Return whether overload took so much of a wait that the system may have needed only more time."""
    waited_s = (end_ns - start_ns) / 1e9
    return waited_s >= WINDOW_S and measure_overload_s(events, start_ns, end_ns) > MAX_HARMLESS_SHARE * waited_s


def describe_overload(events: Events) -> list[str]:
    """Return the verdict's warning, if the machine was overloaded."""
    overloads = events.select(Overloaded)
    if not overloads:
        return []
    lacks = " and ".join(sorted({event.lacks for event in overloads}))
    when = f"for {measure_overload_s(events):.0f} s between {overloads[0].since / 1e9:.0f} s and {overloads[-1].time / 1e9:.0f} s"
    return [f"the machine was overloaded ({lacks}) {when}: the outage figures of that time describe the machine, not the system"]
