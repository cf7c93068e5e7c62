"""Turns the fault backend's evidence (`fault_backend.py`) into a fault's outcome, with the same strictness for every fault.

A fault that could not be verified is undone at once, so that no partly injected fault continues unnoticed.
"""

from __future__ import annotations

from splitbrain.harness.core.nemesis.fault import Outcome
from splitbrain.harness.core.protocols.fault_backend import Evidence, FaultPlane


async def proved(plane: FaultPlane, token: str, evidence: Evidence) -> Outcome:
    """Return "injected" if the evidence verifies the whole fault. Otherwise undo the fault and return "failed" with the reason."""
    if evidence["in_place"]:
        return Outcome("injected", evidence=evidence)
    await plane.undo(token)
    return Outcome("failed", str(evidence.get("why") or "it could not be verified, for an unknown reason"), evidence)


async def verify_or_skip(plane: FaultPlane, token: str, evidence: Evidence) -> Outcome:
    """Like `proved`, but for effects that need a running node: return "skipped" if it failed and no selected node has a process."""
    reports = evidence.get("nodes", {})
    if reports and not evidence["in_place"] and not any(node.get("pids") for node in reports.values()):
        await plane.undo(token)
        return Outcome("skipped", str(evidence.get("why") or "no node had a running process: already down"), evidence)
    return await proved(plane, token, evidence)


async def undone(plane: FaultPlane, token: str) -> Outcome:
    """Undo the fault. Return "healed" if that is verified, otherwise "failed" with the reason."""
    evidence = await plane.undo(token)
    if evidence["in_place"]:
        return Outcome("healed", evidence=evidence)
    not_started = [
        report.get("why", f"{node} did not start")
        for node, report in evidence.get("nodes", {}).items()
        if "started" in report and not report["in_place"]
    ]
    return Outcome("failed", str(evidence.get("why") or "; ".join(not_started) or "it is still in effect"), evidence)
