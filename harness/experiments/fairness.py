"""Checks that two runs are a fair comparison: the same faults on the same nodes at the same times, with the same proof of effect.

A system that survived fewer faults shows nothing. The same seed should give the same faults. This module verifies that from the histories,
which record what happened rather than what was planned.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from splitbrain.harness.check.timeline.intervals import describe_value, fault_intervals
from splitbrain.harness.history.history import History

TOLERANCE_S = 0.5  # runs differed by 0.05 s on two idle cores, but healing a kill waits for the node to start


class InjectedFault(msgspec.Struct, frozen=True):
    """A fault as it was injected. Times count from the run's first operation.

    `in_place` means that the fault was verified, and `exercised` that it affected the system's traffic.
    """

    fault: str
    where: str
    from_s: float
    for_s: float
    in_place: bool
    exercised: bool


def list_injected_faults(history: History, first_ns: int) -> list[InjectedFault]:
    """Return the faults of a run, in order."""
    faults = []
    for interval in fault_intervals(history):
        lasted_ns = interval.end - interval.start if interval.end is not None else 0
        times = (round((interval.start - first_ns) / 1e9, 2), round(lasted_ns / 1e9, 2))
        faults.append(InjectedFault(interval.kind, describe_value(interval.value), *times, interval.in_place, interval.exercised))
    return faults


def describe_fault_difference(first_run: Sequence[InjectedFault], second_run: Sequence[InjectedFault]) -> str:
    """Describe the first difference between the faults of two runs. Return "" if there is none."""
    if len(first_run) != len(second_run):
        return f"{len(first_run)} and {len(second_run)} faults"
    for a, b in zip(first_run, second_run, strict=True):
        if (a.fault, a.where) != (b.fault, b.where):
            return f"{a.fault} {a.where} and {b.fault} {b.where}"
        if max(abs(a.from_s - b.from_s), abs(a.for_s - b.for_s)) > TOLERANCE_S:
            return f"{a.fault} {a.where} at {a.from_s:g} s for {a.for_s:g} s, and at {b.from_s:g} s for {b.for_s:g} s"
        if (a.in_place, a.exercised) != (b.in_place, b.exercised):
            proofs = [("verified" if fault.in_place else "not verified") + (", exercised" if fault.exercised else "") for fault in (a, b)]
            return f"{a.fault} {a.where} {' and '.join(proofs)}"
    return ""
