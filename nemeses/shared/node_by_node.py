"""Restarts nodes one after the other, optionally changing each while it is down. Rolling restarts and upgrades use this.

Operators restart a node only once the previous one serves again, and a system must survive that. The fault backend stops, kills and starts
the nodes, and the target's readiness check (`View.running`) says when one serves. If a step is interrupted, the run's final heal completes
it.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.options import Option
from splitbrain.harness.core.protocols.fault import Outcome, View
from splitbrain.harness.core.protocols.fault_backend import Evidence, FaultPlane, NodeEvidence, PlaneDefaults
from splitbrain.harness.core.protocols.optional import with_defaults

TOTAL_TIMEOUT_S = 50.0  # for all nodes together, because an operation times out after a minute
MIN_STEP_TIMEOUT_S = 1.0
MECHANISMS = {"stop": "SIGTERM, start", "kill": "SIGKILL, start", "delete": "delete the pod"}
TURN_OPTIONS = {
    "limit": Option("20s", "how long a node may take to serve again", bounds=(0.1, 50), is_time=True),
    "pause": Option("0s", "time between turns", bounds=(0, 50), is_time=True),
}
PROMISED = Option(False, "the system promises to survive this change of its containers, so violations after it count")
NodeChange = Callable[[str], Awaitable[None]]


async def delete_pods(plane: FaultPlane, nodes: Sequence[str], grace_s: float) -> Evidence:
    """Delete the nodes' pods and wait for their replacements. Raise Unsupported unless the nodes are pods."""
    pods: PlaneDefaults = with_defaults(plane, PlaneDefaults)
    return await pods.delete(nodes, grace_s)


async def restart_in_turn(
    plane: FaultPlane, token: str, groups: Sequence[Sequence[str]], params: Mapping[str, Any], view: View, change: NodeChange | None = None
) -> Outcome:
    """Restart these groups of nodes one after the other. The fault counts as injected if every node that was up serves again.

    `params` has "by" (a key of MECHANISMS), "limit" (seconds that a node may take to serve again) and "pause" (seconds between groups).
    """
    reports: dict[str, NodeEvidence] = {}
    why, began = "", time.monotonic()
    for index, group in enumerate(groups):
        try:
            why = await _restart_group(plane, token, group, params, view, change, reports, began + TOTAL_TIMEOUT_S)
        except Unsupported as refusal:  # as when the run's final heal has begun
            why = f"{', '.join(group)}: {refusal}"
        remaining = [node for rest in groups[index + 1 :] for node in rest]
        if not why and remaining and time.monotonic() - began + float(params["pause"]) > TOTAL_TIMEOUT_S:
            why = f"the time limit of {TOTAL_TIMEOUT_S:g} s was reached"
        if why:
            why += f"; not restarted: {', '.join(remaining)}" if remaining else ""
            break
        if remaining and params["pause"]:
            await asyncio.sleep(float(params["pause"]))
    was_up = any(each.get("was_up") for each in reports.values())
    evidence: Evidence = {
        "mechanism": f"{MECHANISMS[params['by']]}, wait until it is serving",
        "in_place": not why and was_up,
        "exercised": not why and was_up,
        "nodes": reports,
        "took_ms": round((time.monotonic() - began) * 1e3, 1),
    }
    if why:
        return Outcome("failed", why, evidence)
    return Outcome("injected", evidence=evidence) if was_up else Outcome("skipped", "no node had a running process: already down", evidence)


async def _restart_group(
    plane: FaultPlane,
    token: str,
    group: Sequence[str],
    params: Mapping[str, Any],
    view: View,
    change: NodeChange | None,
    reports: dict[str, NodeEvidence],
    deadline: float,
) -> str:
    """Restart one group of nodes. Return the reason for a failure, or ""."""
    start = time.monotonic()

    def limit_s() -> float:
        return min(float(params["limit"]), max(MIN_STEP_TIMEOUT_S, deadline - time.monotonic()))

    if params["by"] == "delete":
        stop_evidence = await delete_pods(plane, group, limit_s())
        if not stop_evidence["in_place"]:
            return str(stop_evidence["why"])
    else:
        stop_evidence = await (plane.kill(token, group) if params["by"] == "kill" else plane.stop(token, group, limit_s()))
    for node in group:
        each = stop_evidence["nodes"][node]
        reports[node] = {"pids": each["pids"], "was_up": each["was_up"], "graceful": each.get("graceful", False), "in_place": False}
    try:
        for node in group if change is not None else ():
            assert change is not None
            await change(node)
    finally:
        start_evidence = await plane.undo(token)
    if not start_evidence["in_place"]:
        return f"{', '.join(group)} did not restart: {start_evidence.get('why', 'the reason is unknown')}"
    for node in group:
        start_report = start_evidence.get("nodes", {}).get(node)
        if node in start_evidence.get("killed", {}) and (start_report is None or "waits_for" in start_report):
            return f"{node} was not restarted, because another fault keeps it down"
        down_ms = (time.monotonic() - start) * 1e3
        allowed_s = limit_s()
        problem = await view.running.serves(node, allowed_s) if view.running is not None else ""
        reports[node] |= {
            "in_place": not problem,
            "started_after_ms": round(down_ms, 1),
            "served_after_s": round(time.monotonic() - start, 2),
        }
        if problem:
            return f"{node} was not serving {allowed_s:.3g} s after its restart: {problem}"
    return ""
