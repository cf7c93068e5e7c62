"""The steps and conditions of the failures of a whole host: `host-crash` and `host-isolation`."""

from __future__ import annotations

from collections.abc import Callable

from splitbrain.harness.core.failures.declaration import Step
from splitbrain.harness.core.failures.failover_waits import compute_usual_wait_s
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.failures.odd_members import RECOVERY_S
from splitbrain.harness.core.failures.steps import ABSENCE_S, RESTART_S, await_service, hit_primary
from splitbrain.harness.core.records.hosts import WEAK_HOST_STEP, SharedHost


def crash_hosts(layout: Layout) -> list[Step]:
    """Return the steps in which the primary's host loses power, and then the one that no failover may be possible without."""

    def crash(host: SharedHost) -> Step:
        if not host.servers:
            return {"fault": "kill", "target": list(host.nodes)}
        return {"fault": "power", "host": True, "only": ",".join(host.containers), "target": list(host.servers)}

    return _hit_hosts(layout, RESTART_S, crash) or [{"fault": "power", "target": "all"}]


def isolate_hosts(layout: Layout) -> list[Step]:
    """Return the steps in which the same hosts are cut off from all others."""
    steps = _hit_hosts(layout, ABSENCE_S, lambda host: {"fault": "partition", "target": list(host.nodes)})
    return steps or [{"fault": "partition", "target": "one"}]


def _hit_hosts(layout: Layout, least_s: float, hit: Callable[[SharedHost], Step]) -> list[Step]:
    """Return a step for each host. Without any, the row does not apply, but must still name its fault."""
    own, weak = layout.hosts.primary_host, None if layout.explain_no_takeover() else layout.hosts.weak_host
    steps: list[Step] = []
    if own is not None and (weak is None or weak.host != own):
        steps.append({**hit_primary(layout, least_s, ""), **hit(own)})
    if weak is not None:  # no timer of a manager makes up for a majority, so the usual wait is enough
        step = {**hit(weak.host), "name": WEAK_HOST_STEP, "for": compute_usual_wait_s(layout.failover_s)}
        if layout.primaries:
            step |= {"until": "primary-changed", "linger": await_service(layout)}
        steps.append({**step, "after": f"{RECOVERY_S + layout.failover_s:g}s or recovered"} if steps else step)
    return steps


def explain_no_host(layout: Layout) -> str:
    """Return why no host can fail, or ""."""
    hosts = layout.hosts
    if not hosts.no_host and hosts.primary_host is None and layout.explain_no_takeover():
        return f"{layout.name_primary()} is not tied to a host"
    return hosts.no_host


def explain_no_peer_host(layout: Layout) -> str:
    """Return why the system has no link between two hosts, or ""."""
    return "" if layout.hosts.is_spread else "it has no member on another host"
