"""Runs a container's own health check now, as Docker would at its next interval.

Docker's status is too old for a verdict. It stays "healthy" until `retries` checks in a row have failed, by default for 90 s, and it stays
"unhealthy" or "starting" until the next check.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence

from docker.errors import APIError

from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.exec_command import exec_in_container
from splitbrain.harness.clusters.install.commands import POLL_INTERVAL_S, TIMEOUT_EXIT_CODE
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit

MAX_TIMEOUT_S = 30.0  # also Docker's default
EXEC_START_S = 1.0  # Docker does not count the start of the command towards its timeout
NOT_STARTED_CODES = (125, 126, 127)


def get_health_command(inspected: Inspected) -> list[str]:
    """Return the command of a container's health check, or [] if it has none."""
    config = inspected["Config"]
    form, *words = (config.get("Healthcheck") or {}).get("Test") or ["NONE"]
    if form == "CMD-SHELL":
        return [*(config.get("Shell") or ("/bin/sh", "-c")), *words]
    return words if form == "CMD" else []


def run_health_check(engine: Engine, inspected: Inspected, stop: threading.Event) -> int:
    """Return the exit code of a container's health check, or TIMEOUT_EXIT_CODE. Its output is dropped, since it may contain secrets."""
    command = get_health_command(inspected)
    timeout_s = inspected["Config"]["Healthcheck"].get("Timeout", 0) / 1e9 or MAX_TIMEOUT_S
    limit_s = min(timeout_s, MAX_TIMEOUT_S) + scale_limit(EXEC_START_S)
    try:
        code = exec_in_container(engine, inspected["Id"], command, {}, limit_s, stop).code
    except APIError:
        code = NOT_STARTED_CODES[0]
    if code not in NOT_STARTED_CODES:
        return code
    try:
        return _run_without_shell(engine, inspected["Id"], command, limit_s, stop)
    except APIError:  # the container has exited, or lacks the program
        return code


def _run_without_shell(engine: Engine, container: str, command: Sequence[str], limit_s: float, stop: threading.Event) -> int:
    """Run a command in an image that has no shell. Nothing can kill it there, so this is only the second choice."""
    exec_id = engine.api.exec_create(container, list(command))["Id"]
    engine.api.exec_start(exec_id, detach=True)
    deadline = Deadline(limit_s, fixed=True)
    while deadline.left() and not stop.wait(POLL_INTERVAL_S):
        state = engine.api.exec_inspect(exec_id)
        if not state["Running"] and state["ExitCode"] is not None:
            return int(state["ExitCode"])
    return TIMEOUT_EXIT_CODE
