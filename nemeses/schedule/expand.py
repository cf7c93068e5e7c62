"""Generates a random schedule from fault names, as in `--nemesis partition,kill,pause,clock`.

Most people name faults, not times, and the times that find bugs depend on the system's failover time T. Each fault's `draw` method chooses
its nodes and parameters. Durations are log-uniform between 0.3 T and 4 T, but long enough for an idle pair of nodes to send something.
Faults marked `long`, such as clock faults, last longer so that others overlap them.

`interval_s` is the mean time between two starts of the same fault. Different faults are staggered and may overlap. If the system has
elections and there is enough time, the schedule opens with one long fault on the primary (`opening.py`).
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from random import Random

import msgspec

from splitbrain.harness.core.nemesis.fault import Fault
from splitbrain.nemeses.schedule.line import Line
from splitbrain.nemeses.schedule.opening import OPENING_SELECTOR, choose_opening, min_time_limit, opening_length
from splitbrain.nemeses.schedule.parameters import parse_parameters

FIRST_START_S = 3.0  # the first fault starts by then, or by a quarter of the time limit if that is less
OPENING_AT_S = 0.5
MIN_DURATION_S = 1.0  # idle nodes' heartbeats are up to a second apart, so a shorter partition may drop nothing
PROCESS_ENDING_EFFECTS = ("process", "disk:power", "disk:damage", "version")  # effects that end the node's process
DURATION_FACTORS = (0.3, 4.0)  # range of durations, in multiples of the failover time
ACTIVE_FRACTION = 0.6  # on a single node, a fault lasts this fraction of its slot; the node recovers in the rest
MIN_OCCURRENCES = 2  # of each fault, if time allows


def generate_schedule(
    fault_names: Sequence[str],
    faults: Mapping[str, Fault],
    interval_s: float,
    seed: int,
    failover_s: float,
    time_limit_s: float,
    nodes: Sequence[str],
    opens_with: Sequence[str] = (),
) -> list[Line]:
    """Return the generated lines in order of time. The result is deterministic. `opens_with` lists faults that may open the schedule."""
    # With an opening fault, generate the rest for the time that remains, and shift it to begin when the opening ends.
    opening = choose_opening(faults[kind] for kind in opens_with)
    if opening is not None and time_limit_s >= min_time_limit(failover_s):
        duration = opening_length(failover_s)
        opening_line = Line(opening.name, (OPENING_AT_S,), OPENING_SELECTOR, parse_parameters(opening, {}, "drawn", failover_s), duration)
        end = OPENING_AT_S + duration
        rest = generate_schedule(fault_names, faults, interval_s, seed, failover_s, time_limit_s - end, nodes)
        return [opening_line, *(msgspec.structs.replace(line, at=(round(end + line.at[0], 3),)) for line in rest)]
    # Stagger the faults: of n faults, in random order, the k-th is shifted by k/n of its spacing.
    unique_names = list(dict.fromkeys(fault_names))
    order = Random(seed).sample(range(len(unique_names)), len(unique_names))
    lines = []
    for kind, position in zip(unique_names, order, strict=True):
        lines += _lines_for_fault(faults[kind], position / len(unique_names), interval_s, seed, failover_s, time_limit_s, nodes)
    return sorted(lines, key=lambda line: (line.at, line.fault))


def serialize_faults(lines: Sequence[Line], faults: Mapping[str, Fault], time_limit_s: float) -> list[Line]:
    """Rearrange generated lines for a single node so that they do not overlap: a node that is down cannot be paused or partitioned.

    Faults marked `long` are meant to overlap others, and stay as they are.
    """
    long_lines = [line for line in lines if faults[line.fault].long]
    short_lines = [line for line in lines if not faults[line.fault].long]
    if len({line.fault for line in short_lines}) < 2:
        return list(lines)
    occurrences: Counter[str] = Counter()
    order = []
    for index, line in enumerate(short_lines):  # in rounds; within each, the faults that end the process come last
        occurrences[line.fault] += 1
        order.append((occurrences[line.fault], faults[line.fault].effect in PROCESS_ENDING_EFFECTS, index))
    # Divide the remaining time into equal slots, one for each line, and shorten each fault to fit its slot.
    first_start_s = short_lines[0].at[0]
    slot_s = (time_limit_s - first_start_s) / len(short_lines)
    moved = []
    for position, (*_, index) in enumerate(sorted(order)):
        line = short_lines[index]
        duration = round(min(line.lasts, ACTIVE_FRACTION * slot_s), 3) if isinstance(line.lasts, float) else line.lasts
        moved.append(msgspec.structs.replace(line, at=(round(first_start_s + position * slot_s, 3),), lasts=duration))
    return sorted([*long_lines, *moved], key=lambda line: (line.at, line.fault))


def _lines_for_fault(
    fault: Fault, offset: float, interval_s: float, seed: int, failover_s: float, limit_s: float, nodes: Sequence[str]
) -> list[Line]:
    """Return the lines of one fault. They are shifted by `offset` times their spacing, to stagger different faults."""
    rng = Random(f"{seed} {fault.name}")
    first_s = min(FIRST_START_S, limit_s / 4)
    # Shorten the interval if the fault would otherwise not occur MIN_OCCURRENCES times.
    spacing = min(interval_s, (limit_s - first_s) / (MIN_OCCURRENCES + offset))
    start_s = rng.uniform(0.1, 1.0) * first_s + offset * spacing
    lines = []
    while start_s < limit_s - min(MIN_DURATION_S, limit_s / 4):
        target, params = fault.draw(rng, nodes, failover_s)
        # A fault must not overlap itself, so leave a gap before its next start.
        max_duration = min(0.75 * spacing, limit_s - start_s)
        length = max(MIN_DURATION_S, rng.uniform(0.5, 1.0) * max_duration) if fault.long else _sample_duration(rng, failover_s)
        duration = None if fault.instant else round(min(max_duration, length), 3)
        lines.append(Line(fault.name, (round(start_s, 3),), target, parse_parameters(fault, params, "drawn", failover_s), duration))
        start_s += spacing * rng.uniform(0.8, 1.2)
    return lines


def _sample_duration(rng: Random, failover_s: float) -> float:
    low, high = (max(MIN_DURATION_S, factor * failover_s) for factor in DURATION_FACTORS)
    return math.exp(rng.uniform(math.log(low), math.log(high)))
