"""Keeps a random schedule from spending every turn of a fault while all nodes are down.

A pause then finds no process and a partition no traffic, so the run would end UNKNOWN for a fault that it did not test. The first line
of such a fault is moved before the first outage. No duration changes.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec

from splitbrain.harness.core.nemesis.fault import Fault
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.nemeses.schedule.blackout import RESTART_S
from splitbrain.nemeses.schedule.line import Line

LEAD_S = 1.0  # the time that a fault needs to be verified and to meet traffic


def avoid_total_outages(lines: Sequence[Line], faults: Mapping[str, Fault], limit_s: float) -> list[Line]:
    """Return generated lines in order of time, so that each fault begins at least once while nodes run."""
    crashes = {name for name, fault in faults.items() if Consequence.ENDS_PROCESS in fault.consequences}
    outages = [line for line in lines if line.fault in crashes and line.target == "all"]
    hidden: dict[str, Line] = {}
    for name in sorted({line.fault for line in lines} - crashes):
        turns = [line for line in lines if line.fault == name]
        if all(any(_falls_into(turn, outage) for outage in outages) for turn in turns):
            hidden[name] = turns[0]
    if not hidden:
        return list(lines)
    lead_s = min(LEAD_S, limit_s / 2 / len(hidden))
    outage_s = max(outages[0].at[0], lead_s * len(hidden))
    moved = [_move(line, outage_s - lead_s * turn) for turn, line in enumerate(hidden.values(), 1)]
    moved += [_move(line, max(outage_s, line.at[0])) for line in outages]
    unmoved = [line for line in lines if (line.fault not in crashes or line.target != "all") and line is not hidden.get(line.fault)]
    return sorted([*moved, *unmoved], key=lambda line: (line.at, line.fault))


def _falls_into(line: Line, outage: Line) -> bool:
    down_s = outage.lasts if isinstance(outage.lasts, float) else 0.0
    return outage.at[0] - LEAD_S < line.at[0] < outage.at[0] + down_s + RESTART_S


def _move(line: Line, at_s: float) -> Line:
    return msgspec.structs.replace(line, at=(round(at_s, 3),))
