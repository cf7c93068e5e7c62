"""Adds random faults for the services that the user named with --service, but that do not run the target: web servers, workers, proxies.

These are lines of their own, so the target's nodes get the same faults as without them, and "a minority" stays a minority of those nodes.
One service is hit at a time, in turns. Faults that damage disks, change versions or need the target's clients are never used on them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random

from splitbrain.harness.core.nemesis.fault import Fault
from splitbrain.nemeses.schedule.expand import ACTIVE_FRACTION, FIRST_START_S, MIN_DURATION_S
from splitbrain.nemeses.schedule.line import Line
from splitbrain.nemeses.schedule.parameters import parse_parameters

SERVICE_EFFECTS = ("process", "pause", "links", "shape")
MIN_SLOT_S = MIN_DURATION_S / ACTIVE_FRACTION


def generate_service_lines(
    services: Mapping[str, bool], faults: Sequence[Fault], interval_s: float, seed: int, failover_s: float, time_limit_s: float
) -> list[Line]:
    """Return lines that hit one container of each service with each suitable fault, as far as time allows. The result is deterministic.

    `services` maps a name to whether the service may be stopped.
    """
    rng = Random(f"{seed} services")
    usable = [each for each in faults if each.effect.partition(":")[0] in SERVICE_EFFECTS and not each.instant]
    rng.shuffle(usable)
    suitable = {name: [each for each in usable if may_stop or each.effect != "process"] for name, may_stop in services.items()}
    if not (names := [name for name, kinds in suitable.items() if kinds]):
        return []
    rng.shuffle(names)
    first_s = min(FIRST_START_S, time_limit_s / 4)
    slot_s = max(MIN_SLOT_S, min(interval_s, (time_limit_s - first_s) / (len(names) * len(usable))))
    lines = []
    for slot in range(int((time_limit_s - first_s) / slot_s + 1e-9)):
        turn, position = divmod(slot, len(names))
        kinds = suitable[names[position]]
        fault, at_s = kinds[(turn + position) % len(kinds)], round(first_s + slot * slot_s, 3)
        params, lasts_s = parse_parameters(fault, {}, "drawn", failover_s), round(ACTIVE_FRACTION * slot_s, 3)
        lines.append(Line(fault.name, (at_s,), f"one of role:{names[position]}", params, lasts_s, loose=True))
    return lines
