"""The steps of the failures that follow another: `restart-after-failover` and `restart-while-away`."""

from __future__ import annotations

from splitbrain.harness.core.failures.declaration import FIRST_FAILURE, SEQUEL, Step
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.failures.states import LONGEST_SEQUEL_S, await_writes
from splitbrain.harness.core.failures.steps import RESTART_S, hit_replica
from splitbrain.harness.core.records.absences import OTHERS, PROXIES

PROXY_S = 45.0  # to stop, to start and to serve; by default, a pooler may wait 15 s before it tries a server again
PROXY_REQUESTS = 10
CATCH_UP_S = 5.0  # after the failover time, for the replicas to find their primary again


def recreate_project(layout: Layout) -> list[Step]:
    """Return the step of `down` and `up`. The old primary returns only with `up`, so it has missed all writes of its successor."""
    return [{"name": SEQUEL, "fault": "compose_down", "with_stopped": True, "target": "all", "for": RESTART_S}]


def restart_each_kind(layout: Layout) -> list[Step]:
    """Return the steps that restart the other services. The proxies restart alone, at a time when the store can serve."""
    others = {"name": SEQUEL, "fault": "host_restart", "meanwhile": OTHERS, "target": "all"}
    steps: list[Step] = [{**others, "for": LONGEST_SEQUEL_S, "until": f"{FIRST_FAILURE} done"}]
    if not layout.proxies:
        return steps
    if not layout.explain_no_takeover():
        return [_restart_proxies(layout), {**steps[0], "when": f"{PROXIES} done"}]
    if not layout.has_replicas:
        return steps
    away = {**hit_replica(layout, LONGEST_SEQUEL_S, "stop", force=True), "name": "replica-away", "until": f"{PROXIES} done"}
    return [
        *steps,
        {**away, "after": f"{layout.failover_s + CATCH_UP_S:g}s or recovered"},
        {**_restart_proxies(layout), "when": "replica-away begins", "after": await_writes(layout)},
    ]


def _restart_proxies(layout: Layout) -> Step:
    return {
        "name": PROXIES,
        "fault": "host_restart",
        "meanwhile": PROXIES,
        "target": [proxy.name for proxy in layout.proxies],
        "for": PROXY_S * len(layout.proxies),
        "until": f"ops acknowledged >= {PROXY_REQUESTS} since {PROXIES} begins",
    }
