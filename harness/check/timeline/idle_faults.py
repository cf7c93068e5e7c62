"""Says why an injected fault tested nothing, and what would make it affect the system.

A fault is exercised only if its effect on the nodes was measured. The sentences report that measurement, so they say what was *seen*.
"""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.harness.check.timeline.intervals import FaultInterval


class IdleFault(NamedTuple):
    """What was observed of a fault that was injected without an effect, and the conditions under which it has one.

    `advice` replaces the usual one, which is to provide those conditions and to run for longer.
    """

    observed: str
    needs: str
    advice: str = ""


NOT_MEASURED = "injected, but its effect was not measured, because the run was killed before the heal"
_NETWORK = IdleFault("no traffic of the nodes was seen on the affected links", "a configuration in which those nodes exchange messages")
_DISK_USE = "a configuration that keeps its data on disk"
_IDLE_FAULTS = {
    "disk_full": IdleFault("no node was seen writing enough to run out of space", f"{_DISK_USE}, with enough writes to fill what is left"),
    "disk_eio": IdleFault("no node was seen with a file open on the failing disk", _DISK_USE),
    "power": IdleFault("no node was seen writing to the disks that lost power, so it acted only as a kill", _DISK_USE),
    "io_error": IdleFault("the node was killed before its call failed", "a longer `for`"),
    "disk_slow": IdleFault("no node was seen using the slow disk", _DISK_USE),
    "memory": IdleFault("no node was seen reaching the memory limit", "a lower limit or more data"),
    "dns": IdleFault("no node was seen looking up a name", "a configuration in which the nodes use host names"),
    "clients": IdleFault(
        "no traffic of the run's clients was seen on the affected links",
        "clients that connect to the addresses that they are given",
        "a client library that follows the addresses which servers advertise, as Kafka's do, bypasses it. "
        "Map those to the given ones, and aim the fault at nodes that the clients use",
    ),
    "partition": _NETWORK,
    "flap": _NETWORK,
    "hold": _NETWORK,
    "release": IdleFault("no message waited on its links", _NETWORK.needs),
}
_OTHER = IdleFault("no effect on the nodes was measured", "a configuration or workload that it can affect")


def describe_idle_fault(kind: str) -> IdleFault:
    """Return the description of a kind of fault that was verified but not exercised."""
    return _IDLE_FAULTS.get(kind, _OTHER)


def explain_untested(fault: FaultInterval) -> str:
    """Say why one injection does not count as a test, or return ""."""
    if fault.unverified or not fault.in_place:
        return fault.unverified or fault.why or "it was never verified to be in effect"
    return describe_idle_fault(fault.kind).observed if _was_idle(fault) else ""


def has_done_nothing(fault: FaultInterval) -> bool:
    """Return whether an injection was seen to cut no traffic. Other faults that test nothing may still stop or change their nodes."""
    return _was_idle(fault) and _IDLE_FAULTS.get(fault.kind) is _NETWORK


def _was_idle(fault: FaultInterval) -> bool:
    return fault.in_place and not fault.exercised and not fault.unverified and fault.end is not None
