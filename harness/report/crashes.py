"""Writes the parts of a verdict that only a crash has, from the witness of an `unexpected-exit`."""

from __future__ import annotations

from splitbrain.harness.core.verdicts.verdict import Anomaly

CRASH = "unexpected-exit"
LAST_FAULT_LABEL = "last fault"


def describe_last_fault(anomaly: Anomaly | None) -> str:
    """Name the last fault on a crashed node. Return "" for other anomalies, and for a crash that an earlier release stored."""
    if anomaly is None or anomaly.type != CRASH or "last_fault" not in anomaly.witness:
        return ""
    return str(anomaly.witness["last_fault"] or f"none on {anomaly.witness['node']} before its exit")


def advise_on_crash(anomaly: Anomaly) -> str:
    """Return what to do, or "" unless the anomaly is a crash with a known reason."""
    if anomaly.type == CRASH and anomaly.witness.get("lost_database"):
        return "make the application reconnect to its database, or have it restarted until that succeeds (`restart: unless-stopped`)"
    if anomaly.type != CRASH or "line" not in anomaly.witness:
        return ""
    return "read the log around that line, fix the configuration or the code, and run again"
