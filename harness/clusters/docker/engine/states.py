"""Classifies a container as running, a finished job, or a node that is down, and explains why.

Restarting a migration that exited with code 0 is useless; restarting a database that exited with code 137 is not. Docker calls both
"exited", and neither should prevent a test of the other containers. The exit code comes from the status text and the restart policy from
`docker inspect`. A container is not a job if the same service or program still runs in another one.
"""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from typing import Any, NamedTuple

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.labels import SERVICE

JUST_STARTED = re.compile(r"Up (Less than a second|\d seconds?)$")
EXIT_CODE = re.compile(r"\((-?\d+)\)")
STABLE_AFTER_S, POLL_INTERVAL_S = 10.0, 0.25  # Docker also counts a restart as successful after ten seconds
STATE_DESCRIPTIONS = {"created": "never started", "removing": "being removed", "dead": "dead: Docker could not remove it"}


class ContainerState(NamedTuple):
    """A container's state. `finished` means that it is probably a completed job; `says` is why it cannot be a node now."""

    runs: bool
    paused: bool = False
    finished: bool = False
    says: str = ""


def classify_container(engine: Engine, container: dict[str, Any], others: Sequence[dict[str, Any]]) -> ContainerState:
    """Classify a container from Docker's list, given the other containers. Docker's exceptions propagate."""
    state, status = container["State"], str(container.get("Status", ""))
    if state == "paused":
        return ContainerState(False, paused=True, says="paused")
    if state == "running" and not (JUST_STARTED.fullmatch(status) and _is_crash_looping(engine, container["Id"])):
        return ContainerState(True)
    if state in ("running", "restarting"):
        return ContainerState(False, says="it is in a restart loop")
    if state in STATE_DESCRIPTIONS:
        return ContainerState(False, says=STATE_DESCRIPTIONS[state])
    code = int(match[1]) if (match := EXIT_CODE.search(status)) else -1
    if code == 0 and not _runs_elsewhere(container, others) and not _always_restarts(engine, container["Id"]):
        return ContainerState(False, finished=True, says="exited with code 0, so it counts as a completed job")
    return ContainerState(False, says=f"down, exited with code {code}")


def _is_crash_looping(engine: Engine, container: str) -> bool:
    """Return True if a container that was just restarted exits again. Watch it until it has run long enough to count as stable."""
    first = engine.api.inspect_container(container)
    if not (restarts := first["RestartCount"]):
        return False
    age_s = max(0.0, time.time() - engine.to_local_time(first["State"]["StartedAt"]))
    deadline = time.monotonic() + STABLE_AFTER_S - age_s
    while time.monotonic() < deadline:
        inspection = engine.api.inspect_container(container)
        if inspection["State"]["Restarting"] or not inspection["State"]["Running"] or inspection["RestartCount"] != restarts:
            return True
        time.sleep(POLL_INTERVAL_S)
    return False


def _runs_elsewhere(container: dict[str, Any], others: Sequence[dict[str, Any]]) -> bool:
    """Return True if the same service or program runs in another container."""
    service, program = _service(container), _program(container)
    running = [each for each in others if each["State"] == "running"]
    return any((service and _service(each) == service) or (program and _program(each) == program) for each in running)


def _service(container: dict[str, Any]) -> str:
    return str((container.get("Labels") or {}).get(SERVICE, ""))


def _program(container: dict[str, Any]) -> str:
    """Return the command up to its first option (`redis-server`, `python manage.py migrate`), or the whole script of a shell."""
    words = str(container.get("Command", "")).split()
    if len(words) > 1 and words[1] == "-c":
        return " ".join(words)
    first_option = next((i for i, word in enumerate(words) if word.startswith("-")), len(words))
    return " ".join(words[:first_option])


def _always_restarts(engine: Engine, container: str) -> bool:
    """Return True if the restart policy would have restarted the container, which means that someone stopped it."""
    policy = engine.api.inspect_container(container)["HostConfig"].get("RestartPolicy") or {}
    return policy.get("Name") in ("always", "unless-stopped")
