"""Restarts nodes one after the other, optionally changing each while it is down. Rolling restarts and upgrades use this.

Operators restart a node only once the previous one serves again, and a system must survive that. The fault backend stops, kills and starts
the nodes, and the target's readiness check (`View.running`) says when one serves. If a step is interrupted, the run's final heal completes
it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import chain
from typing import Any

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Outcome, View
from splitbrain.harness.core.protocols.fault_backend import Evidence, FaultPlane, NodeEvidence, PlaneDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util import clock
from splitbrain.nemeses.schedule.node_selectors import MAX_PRIMARY_WAIT_S, NoNodesSelected, find_primaries

MAX_STEP_S = 300.0  # for a node to exit, or to serve again; the final heal must be able to wait for that
START_ALLOWANCE_S = 10.0  # for the cluster to start a node
PRIMARY_LAST = "primary-last"
MECHANISMS = {"stop": "SIGTERM, start", "kill": "SIGKILL, start", "delete": "delete the pod"}
TURN_OPTIONS = {
    "limit": Option("20s", "how long a node may take to serve again", bounds=(0.1, MAX_STEP_S), is_time=True),
    "pause": Option("0s", "time between turns", bounds=(0, MAX_STEP_S), is_time=True),
    "order": Option("name", "the order of the turns", ("name", PRIMARY_LAST)),
}
PROMISED = Option(False, "the system promises to survive this change of its containers, so violations after it count")
NodeChange = Callable[[str], Awaitable[None]]


async def delete_pods(plane: FaultPlane, nodes: Sequence[str], grace_s: float) -> Evidence:
    """Delete the nodes' pods and wait for their replacements. Raise Unsupported unless the nodes are pods."""
    pods: PlaneDefaults = with_defaults(plane, PlaneDefaults)
    return await pods.delete(nodes, grace_s)


def count_turn_seconds(params: Mapping[str, Any], view: View) -> float:
    """Return the longest that `restart_in_turn` can take, if every node has a turn."""
    turn_s = MAX_PRIMARY_WAIT_S + START_ALLOWANCE_S + float(params["limit"]) + float(params["pause"])
    return sum(turn_s + choose_grace_s(node, params, view) for node in view.nodes)


def choose_grace_s(node: str, params: Mapping[str, Any], view: View) -> float:
    """Return how long a node may take to exit before it is killed."""
    grace_s = view.cluster.get_stop_grace_s(node) if view.cluster is not None else None
    if grace_s is None:
        return float(params["limit"])
    return MAX_STEP_S if grace_s < 0 else min(grace_s, MAX_STEP_S)


async def restart_in_turn(
    plane: FaultPlane, token: str, groups: Sequence[Sequence[str]], params: Mapping[str, Any], view: View, change: NodeChange | None = None
) -> Outcome:
    """Restart these groups of nodes one after the other. The fault counts as injected if every node that was up serves again.

    `params` has "by" (a key of MECHANISMS), "limit" (seconds that a node may take to serve again) and "pause" (seconds between groups).
    It may have "order".
    """
    reports: dict[str, NodeEvidence] = {}
    why, began = "", clock.monotonic()
    waiting = list(groups)
    takes_primary_last = params.get("order") == PRIMARY_LAST and len(groups) > 1
    while waiting:
        try:
            primaries = set(await find_primaries(view)) if takes_primary_last else set()  # each turn may have moved them
        except NoNodesSelected:
            why = f"no node reports itself as primary, so it cannot be taken last; not restarted: {', '.join(chain(*waiting))}"
            break
        group = next(filter(primaries.isdisjoint, waiting), waiting[0])
        waiting.remove(group)
        turn_began_s = clock.monotonic() - began
        try:
            why = await _restart_group(plane, token, group, params, view, change, reports)
        except Unsupported as refusal:  # as when the run's final heal has begun
            why = f"{', '.join(group)}: {refusal}"
        for node in reports.keys() & group:
            reports[node] |= {"began_after_s": round(turn_began_s, 3), "ended_after_s": round(clock.monotonic() - began, 3)}
            if takes_primary_last:
                reports[node]["was_primary"] = node in primaries
        remaining = list(chain(*waiting))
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
        "took_ms": round((clock.monotonic() - began) * 1e3, 1),
    }
    if why:
        # The turns so far have happened, so the table shows them and a replay repeats them.
        return Outcome("failed", why, {**evidence, "ran": bool(reports), **_advise_on_limit(reports, float(params["limit"]))})
    return Outcome("injected", evidence=evidence) if was_up else Outcome("skipped", "no node had a running process: already down", evidence)


def _advise_on_limit(reports: Mapping[str, NodeEvidence], limit_s: float) -> dict[str, str]:
    """Return the evidence with a hint, if a node was started but did not serve in time."""
    late = [node for node, report in reports.items() if "served_after_s" in report and not report["in_place"]]
    if not late:
        return {}
    hint = f"see in logs/ what {late[0]} was waiting for"
    if limit_s < MAX_STEP_S:
        hint += f'; if it is only slow, give the line in your schedule a longer limit: limit = "{min(3 * limit_s, MAX_STEP_S):g}s"'
    return {"hint": hint}


async def _restart_group(
    plane: FaultPlane,
    token: str,
    group: Sequence[str],
    params: Mapping[str, Any],
    view: View,
    change: NodeChange | None,
    reports: dict[str, NodeEvidence],
) -> str:
    """Restart one group of nodes. Return the reason for a failure, or ""."""
    start = clock.monotonic()
    limit_s = float(params["limit"])
    grace_s = max(choose_grace_s(node, params, view) for node in group)
    if params["by"] == "delete":
        view.report_under_way(group)  # the deletion returns only with the replacements
        stop_evidence = await delete_pods(plane, group, grace_s)
        if not stop_evidence["in_place"]:
            return str(stop_evidence["why"])
    else:
        stop_evidence = await (plane.kill(token, group) if params["by"] == "kill" else plane.stop(token, group, grace_s))
        if stopped := [node for node in group if stop_evidence["nodes"][node]["was_up"]]:
            view.report_under_way(stopped)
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
        down_ms = (clock.monotonic() - start) * 1e3
        problem = await view.running.serves(node, limit_s) if view.running is not None else ""
        reports[node] |= {
            "in_place": not problem,
            "started_after_ms": round(down_ms, 1),
            "served_after_s": round(clock.monotonic() - start, 2),
        }
        if problem:
            return f"{node} was not serving {limit_s:.3g} s after its restart: {problem}"
    return ""
