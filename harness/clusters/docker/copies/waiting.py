"""Waits until the containers of a copy are ready, and says which ones it waits for.

    it has exited                       ready with code 0; otherwise the start has failed
    it has a health check               ready once that passes
    it listens on a port, or only idles ready
    otherwise                           a server that is starting, a one-shot service or a worker; it gets a limited time

`docker compose up --wait` cannot do this: it fails when a one-shot service ends, and Compose 1 does not have it.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Mapping
from typing import Any, NoReturn

from splitbrain.harness.clusters.docker.attach import ONEOFF, PROJECT, SERVICE
from splitbrain.harness.clusters.docker.copies.disks import is_placeholder
from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.clusters.docker.facts import read_listening_ports
from splitbrain.harness.clusters.docker.watch import read_last_line
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.masking import mask
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit

READY_TIMEOUT_S = 300.0
JOB_PATIENCE_S = 60.0  # for a container that may be a one-shot service
GRACE_S = 10.0  # for a failed health check to pass again, and for a container that is always restarted to open a port
MAX_RESTARTS = 10  # Docker's delays before so many add up to nearly a minute
POLL_INTERVAL_S, FIRST_PROGRESS_S, PROGRESS_INTERVAL_S = 0.25, 2.0, 10.0
IDLE_COMMAND = re.compile(r"(.*[ /])?(sleep (inf\w*|\d{4,}|\d+[hd])|tail -[fF] /dev/null)")
Inspection = Mapping[str, Any]


class ReadinessWait:
    """The wait for one project. `limit_s` is the user's time limit, if any. `notes` has what was not waited for to its end."""

    def __init__(self, engine: Engine, project: str, say: Say, limit_s: float | None = None) -> None:
        self._engine, self._project, self._say, self._limit_s = engine, project, say, limit_s
        self._listening: set[tuple[str, int]] = set()  # (container, its count of restarts)
        self._unhealthy_since: dict[str, float] = {}
        self.notes: dict[str, str] = {}  # by service

    def wait(self, is_starting: Callable[[], bool] = lambda: False, needs_health: bool = True) -> None:
        """Return once all containers are ready and no more are being started. Raise SetupError if one fails, or the time is up.

        Without `needs_health`, a server need not pass its check, which may ask for a cluster that has yet to be formed.
        """
        deadline = Deadline(self._limit_s or READY_TIMEOUT_S, fixed=bool(self._limit_s))
        report_at = time.monotonic() + FIRST_PROGRESS_S
        self._unhealthy_since.clear()
        while True:
            may_grow = is_starting()  # asked first, or the last container could be missed
            reasons = [(container, self._explain_wait(container, needs_health)) for container in self._inspect_containers()]
            waiting = [(container, why) for container, why in reasons if why]
            if not waiting and not may_grow:
                return
            if not deadline.left():
                self._give_up(waiting, deadline.limit_s)
            if waiting and time.monotonic() >= report_at:
                self._say("waiting: " + "; ".join(dict.fromkeys(f"{_get_service(container)} {why}" for container, why in waiting)))
                report_at = time.monotonic() + PROGRESS_INTERVAL_S
            time.sleep(POLL_INTERVAL_S)

    def report_failed_service(self) -> None:
        """Raise SetupError if a container has failed. When Compose gives up on one, it does not say why."""
        for container in self._inspect_containers():
            self._check_exit(container)
            if _get_health(container) == "unhealthy":
                self._fail(container, "is unhealthy")

    def _inspect_containers(self) -> list[Inspection]:
        """Return those that have been started. The others wait for them."""
        listed = self._engine.api.containers(all=True, filters={"label": [f"{PROJECT}={self._project}", f"{ONEOFF}=False"]})
        started = [container for container in listed if container["State"] != "created" and not is_placeholder(container)]
        return sorted((self._engine.api.inspect_container(container["Id"]) for container in started), key=_get_service)

    def _explain_wait(self, container: Inspection, needs_health: bool) -> str:
        """Return why a container is not ready yet, or "". Raise SetupError if it never will be."""
        self._check_exit(container)
        self.notes.pop(_get_service(container), None)
        status, health = container["State"]["Status"], _get_health(container)
        if status == "exited":
            return ""
        if status != "running":
            return f"is {status}"
        if not health:
            return self._explain_silence(container)
        if health == "healthy":
            self._unhealthy_since.pop(container["Id"], None)
            return ""
        if not needs_health and (health == "unhealthy" or self._measure_age(container) > scale_limit(GRACE_S)):
            return self._explain_silence(container)
        if health == "unhealthy":
            since = self._unhealthy_since.setdefault(container["Id"], time.monotonic())
            if time.monotonic() - since > (self._limit_s or scale_limit(GRACE_S)):
                self._fail(container, "is unhealthy")
        return "has not passed its health check"

    def _explain_silence(self, container: Inspection) -> str:
        """Judge a running container by its ports."""
        if IDLE_COMMAND.fullmatch(" ".join([container["Path"], *container["Args"]]).strip()) and "-c" not in container["Args"]:
            return ""
        if self._is_listening(container):
            return ""
        is_permanent = container["HostConfig"]["RestartPolicy"]["Name"] in ("always", "unless-stopped")
        patience_s = scale_limit(GRACE_S) if is_permanent else self._limit_s or JOB_PATIENCE_S
        if self._measure_age(container) < patience_s:
            return "has neither finished nor opened a port"
        if not is_permanent:
            service = _get_service(container)
            self.notes[service] = (
                f"{service} neither finished nor opened a port within {patience_s:g} s, so it counts as a worker; "
                "give it a health check to save this wait, or -o ready_timeout=SECONDS to wait for its end"
            )
        return ""

    def _is_listening(self, container: Inspection) -> bool:
        start = container["Id"], container["RestartCount"]
        if start not in self._listening and read_listening_ports(self._engine, {"": container})[""]:
            self._listening.add(start)
        return start in self._listening

    def _measure_age(self, container: Inspection) -> float:
        return time.time() - self._engine.to_local_time(container["State"]["StartedAt"])

    def _check_exit(self, container: Inspection) -> None:
        state = container["State"]
        if state["Status"] in ("exited", "dead") and state["ExitCode"]:
            self._fail(container, f"exited with code {state['ExitCode']}")
        if state["Status"] == "restarting" and container["RestartCount"] >= MAX_RESTARTS:
            self._fail(container, f"keeps exiting with code {state['ExitCode']}")

    def _give_up(self, waiting: list[tuple[Inspection, str]], limit_s: float) -> NoReturn:
        if not waiting:
            raise SetupError(
                f"Compose has not started all services after {limit_s:g} s", way_out="allow more time: -o ready_timeout=SECONDS"
            )
        container, why = waiting[0]
        self._fail(container, f"{why} after {limit_s:g} s")

    def _fail(self, container: Inspection, problem: str) -> NoReturn:
        service = _get_service(container)
        parts = [f"the copy's service {service} {problem}"]
        checks = (container["State"].get("Health") or {}).get("Log")
        if checks and container["State"]["Running"] and (output := mask(checks[-1]["Output"]).strip()):
            parts.append(f'its health check says: "{output.splitlines()[-1][:200]}"')
        if last_line := read_last_line(self._engine, container):
            parts.append(f'its last log line: "{last_line}"')
        hints = ["--keep keeps the copy for inspection", f"--without {service} leaves the service out"]
        if container["State"]["Running"]:
            hints.append("-o ready_timeout=SECONDS waits longer")
        raise SetupError("; ".join(parts), way_out="; ".join([*hints, "note that a copy cannot reach the host or the internet"]))


def _get_service(container: Inspection) -> str:
    return str(container["Config"]["Labels"][SERVICE])


def _get_health(container: Inspection) -> str:
    return str((container["State"].get("Health") or {}).get("Status") or "")
