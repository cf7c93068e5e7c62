"""Recognizes the fault that takes away a host without which no failover may be possible."""

from __future__ import annotations

from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.core.records.hosts import WEAK_HOST_STEP

LOST_HOST = "lost-host"  # the name of the check that judges it


def is_on_weak_host(fault: FaultInterval) -> bool:
    """Return whether a fault is that step of a row."""
    return isinstance(fault.value, dict) and bool(fault.value.get("episode")) and str(fault.value.get("name")).endswith(WEAK_HOST_STEP)
