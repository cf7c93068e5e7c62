"""Starts a container, and waits for as long as Swarm would before it calls a task running."""

from __future__ import annotations

import time

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.nodes.watch import read_last_line
from splitbrain.harness.core.util.deadlines import Deadline

POLL_INTERVAL_S = 0.2


def start_until_healthy(engine: Engine, container: str, limit_s: float) -> str:
    """Return "" once it has passed its health check, or at once if it has none. Otherwise return what it did, as a predicate."""
    engine.api.start(container)
    deadline = Deadline(limit_s)
    while deadline.left():
        if (problem := judge_start(engine, container)) is not None:
            return problem
        time.sleep(POLL_INTERVAL_S)
    return f"did not pass its health check within {deadline.limit_s:.0f} s"


def judge_start(engine: Engine, container: str) -> str | None:
    """Return the same for a new container that has been started, or None while its health check has not decided."""
    inspection = engine.api.inspect_container(container)
    state = inspection["State"]
    health = (state.get("Health") or {}).get("Status", "healthy")
    if health == "healthy":
        return ""
    if inspection["RestartCount"] or state["Status"] != "running":
        return f'exited; it logged "{read_last_line(engine, inspection)}"'
    return "failed its health check" if health == "unhealthy" else None
