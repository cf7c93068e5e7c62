"""The steps and conditions of which failures are composed. Each adapts to a system's layout."""

from __future__ import annotations

from splitbrain.harness.core.failures.declaration import Step
from splitbrain.harness.core.failures.failover_waits import compute_longest_wait_s, compute_usual_wait_s
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.records.coordination import ROW_DECIDED

RESTART_S = 1.0  # how long a node stays down if no takeover is awaited
ABSENCE_S = 5.0  # longer than a request may wait, so that clients notice it
UNSEEN_TAKEOVER_T = 2.0  # the wait if the target cannot name a primary
AFTER_TAKEOVER_S = 5.0
PROXY_DELAY_S = 20.0  # a proxy's health checks must pass first, and by default PgBouncer tries a server again only after 15 s


def hit_primary(layout: Layout, least_s: float, fault: str, **options: object) -> Step:
    """Return the step that keeps the primary away until another node has had the time to take over. If none can, it lasts `least_s`."""
    step = {"fault": fault, **options, "target": layout.select_primary()}
    if layout.explain_no_takeover():
        return {**step, "for": least_s}
    if not layout.primaries:
        return {**step, "for": ABSENCE_S + UNSEEN_TAKEOVER_T * layout.failover_s}
    step = {**step, "for": compute_usual_wait_s(layout.failover_s), "until": "primary-changed", "linger": await_service(layout)}
    if not layout.coordination.manager:
        return step
    # The run asks the manager, and ends the wait at the usual time unless the manager's timers need more.
    longest_s = compute_longest_wait_s(layout.failover_s) if layout.may_wait_long else step["for"]
    return {**step, "for": longest_s, "until": ["primary-changed", ROW_DECIDED]}


def await_service(layout: Layout) -> str:
    """Return how long a failure lasts after a takeover. If it ended too soon, the old primary's return would seem to end the outage."""
    proxy_delay_s = PROXY_DELAY_S if layout.has_front and layout.proxies else 0.0
    return f"{max(AFTER_TAKEOVER_S, layout.coordination.handover_s) + proxy_delay_s:g}s or served"


def hit_replica(layout: Layout, seconds: float, fault: str, **options: object) -> Step:
    """Return the step that keeps one replica away."""
    target = f"one of others of primary and {' and '.join(layout.without_data)}" if layout.without_data else "one-replica"
    return {"fault": fault, **options, "target": target, "for": seconds}


def hit_controller(layout: Layout, fault: str) -> Step:
    """Return the step that keeps the active controller away until another has had the time to take over."""
    return {"fault": fault, "target": layout.controller or "primary-or-one", "for": ABSENCE_S + layout.failover_s}


def isolate_primary(layout: Layout) -> Step:
    """Return the step that isolates the primary. One that needs no peers notices only that it is cut off from those who use it."""
    has_peers = layout.data_nodes > 1 or bool(layout.without_data)  # they may forward requests to it
    if layout.is_unreplicated and has_peers:
        return hit_primary(layout, ABSENCE_S, "partition", clients_with="others")
    if layout.has_front:
        return hit_primary(layout, ABSENCE_S, "partition")
    return hit_primary(layout, ABSENCE_S, "clients" if layout.data_nodes == 1 else "partition")


def explain_no_replica(layout: Layout) -> str:
    """Return why no replica can be selected, or ""."""
    if layout.has_replicas:
        return ""
    if layout.data_nodes == 1 or layout.primaries:
        return "it has no replica"
    return "no node is known as the primary, so the other rows take any node; if there is a leader, its failure may cost more"


def explain_no_controller(layout: Layout) -> str:
    """Return why no controller can be selected, or ""."""
    return "" if layout.controller else "no separate controller was found"
