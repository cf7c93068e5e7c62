"""Waits until the containers of a copy are ready, and says which ones it waits for.

    it has exited                       ready with code 0; otherwise the start has failed (but see second_starts.py)
    its entry point prepares a database not ready: the server that answers now is a temporary one
    it has a health check               ready once that passes
    it listens on a port, or only idles ready
    otherwise                           a server that is starting, a one-shot service or a worker; it gets a limited time,
                                        which ends early if it has stalled (see stalls.py)

`docker compose up --wait` cannot do this: it fails when a one-shot service ends, and Compose 1 does not have it.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, NamedTuple, NoReturn

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.copies.disks.disks import is_placeholder
from splitbrain.harness.clusters.docker.copies.start.evidence import quote_logs
from splitbrain.harness.clusters.docker.copies.start.second_starts import SecondStarts
from splitbrain.harness.clusters.docker.copies.start.stalls import STALLED, StallWatch
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.labels import ONEOFF, PROJECT, SERVICE
from splitbrain.harness.clusters.docker.facts.facts import list_processes, read_listening_ports
from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.copies import BrokenService
from splitbrain.harness.core.protocols.server_programs import list_server_programs
from splitbrain.harness.core.secrets.masking import mask_output
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit
from splitbrain.harness.core.util.launchers import is_idle

READY_TIMEOUT_S = 300.0
JOB_PATIENCE_S = 60.0  # for a container that may be a one-shot service, or a server that is slow to start
GRACE_S = 10.0  # for a health check before the set-up command, and for what is probably a worker to open a port
DEFAULT_CHECK_INTERVAL_S = 30.0  # Docker's
MAX_RESTARTS = 9  # Docker's delays before one more add up to nearly a minute
LOOP_RESTARTS = 5  # after so many, a container is in a loop
POLL_INTERVAL_S, FIRST_PROGRESS_S = 0.25, 2.0
ENDLESS_LOOP = re.compile(r"\s*while (true|:|sleep \w+)\s*[;\n](?!.*\b(break|exit|exec)\b).*\bdone[;\s]*", re.DOTALL)
BARE_SHELL = re.compile(r"(\S*/)?(ba|da|a)?sh")
# The official images run this script until the real server replaces it. Their temporary server listens only inside the container.
ENTRY_SCRIPT = re.compile(r"\S*sh \S*entrypoint\.sh (?:\S*/)?(\S+)( .*)?")
# If the command has only options, the server's name appears only when root starts the script again as another user.
SCRIPT_WITH_OPTIONS = re.compile(r"\S*sh \S*entrypoint\.sh -.*")
BITNAMI_SET_UP = re.compile(r"\S*sh /opt/bitnami/scripts/[\w-]+/setup\.sh")  # its temporary server may listen on the network
JMX_OPTION, JMX_PORT = "-Dcom.sun.management.jmxremote", re.compile(r"jmxremote(?:\.rmi)?\.port=(\d+)")
FIRST_RANDOM_PORT = 32768  # Linux's default
LONGER_TIMEOUT = "-o ready_timeout=SECONDS waits longer"
LONGER_START_PERIOD = "if it is only slow, give its health check a longer `start_period`, since Compose does not wait for it otherwise"
RESTARTING, SILENT = "is restarting", "has neither finished nor opened a port"
Inspection = Mapping[str, Any]


class FailedService(NamedTuple):
    """A container, by its id, that will not become ready. `says` continues a sentence that begins with its service."""

    container: str
    service: str
    says: str
    is_running: bool


class ServiceFailure(BrokenService):
    """A service of a copy has failed."""

    service: FailedService


class ReadinessWait:
    """The wait for one project. `limit_s` is the user's time limit, if any. `notes` has what was not waited for to its end.

    `workers` are the services that `list_workers` has returned for an earlier copy. No hint suggests leaving out one of the
    `data_services`. `is_ignored` selects containers by their ids. `stalled` has what the logs of each service that has stalled say.
    The `followers` get a second start.
    """

    def __init__(
        self,
        engine: Engine,
        project: str,
        say: Say,
        limit_s: float | None = None,
        workers: Collection[str] = (),
        data_services: Collection[str] = (),
        is_ignored: Callable[[str], bool] = lambda _: False,
        followers: Collection[str] = (),
    ) -> None:
        self.second_starts = SecondStarts(engine, followers)
        self._workers, self._data_services, self._is_ignored = workers, data_services, is_ignored
        self._engine, self._project, self._say, self._limit_s = engine, project, say, limit_s
        self._listening: set[tuple[str, str]] = set()  # this and the next have results of `_identify_start`
        self._prepared: set[tuple[str, str]] = set()
        self._unhealthy_since: dict[str, float] = {}
        self._restarts_when_alone: dict[str, int] = {}
        self._announced: set[str] = set()
        self.notes: dict[str, str] = {}  # by service
        self.stalled: dict[str, str] = {}

    def wait(self, is_starting: Callable[[], bool] = lambda: False, needs_health: bool = True) -> None:
        """Return once all containers are ready and no more are being started. Raise SetupError if one fails, or the time is up.

        Without `needs_health`, a server need not pass its check, which may ask for a cluster that has yet to be formed.
        """
        deadline = Deadline(self._limit_s or READY_TIMEOUT_S, fixed=bool(self._limit_s))
        report_at = time.monotonic() + FIRST_PROGRESS_S
        self._unhealthy_since.clear()
        self.stalled.clear()
        stalls = StallWatch(self._engine)
        while True:
            may_grow = is_starting()  # asked first, or the last container could be missed
            self.notes.clear()
            reasons = [(container, self._explain_wait(container, needs_health)) for container in self._inspect_containers()]
            waiting = [(container, why) for container, why in reasons if why]
            if not waiting and not may_grow:
                return
            awaited = [container for container, _ in waiting]
            if may_grow or self._limit_s or any(why != SILENT for _, why in waiting):
                stalls.note_progress()
            elif stalls.have_stalled(awaited):
                self._note_stalls(awaited)
                return
            self._check_restarts(awaited)
            self.second_starts.start_next(awaited)
            if not deadline.left():
                self._give_up(waiting, deadline.limit_s)
            if time.monotonic() >= report_at:
                self._announce(waiting, deadline.limit_s)
            time.sleep(POLL_INTERVAL_S)

    def _note_stalls(self, containers: list[Inspection]) -> None:
        for container in containers:
            failed = self.describe_failure(container, STALLED)
            self.stalled[failed.service] = failed.says
            self.notes[failed.service] = f"{failed.service} {failed.says}; {LONGER_TIMEOUT}"

    def _announce(self, waiting: list[tuple[Inspection, str]], limit_s: float) -> None:
        """Say what is awaited, as far as that is news."""
        clauses = dict.fromkeys(f"{_get_service(container)} {why}" for container, why in waiting)
        if news := [clause for clause in clauses if clause not in self._announced]:
            self._say(f"waiting up to {limit_s:.0f} s: {'; '.join(news)}")
            self._announced.update(news)

    def report_failed_service(self) -> None:
        """Raise SetupError if a container has failed. When Compose gives up on one, it does not say why."""
        for container in self._inspect_containers():
            self._check_exit(container)
            if _get_health(container) == "unhealthy":
                self._fail(container, "is unhealthy", LONGER_START_PERIOD)

    def list_jobs(self) -> tuple[str, ...]:
        """Return the one-shot services that have ended. A server that has failed since the wait is none."""
        ended = [container for container in self._inspect_containers() if container["State"]["Status"] in ("exited", "restarting")]
        succeeded = [container for container in ended if not container["State"]["ExitCode"]]
        return tuple(dict.fromkeys(map(_get_service, succeeded)))

    def list_workers(self) -> set[str]:
        """Return the services that were waited for in vain, and have still neither finished nor opened a port."""
        if not self.notes:
            return set()
        noted = [container for container in self._inspect_containers() if _get_service(container) in self.notes]
        others = [container for container in noted if container["State"]["Status"] != "running" or self._is_listening(container)]
        return set(map(_get_service, noted)) - set(map(_get_service, others))

    def _inspect_containers(self) -> list[Inspection]:
        """Return those that have been started. The others wait for them."""
        listed = self._engine.api.containers(all=True, filters={"label": [f"{PROJECT}={self._project}", f"{ONEOFF}=False"]})
        started = [container for container in listed if container["State"] != "created" and not is_placeholder(container)]
        inspections = []
        for container in started:
            if self._is_ignored(container["Id"]):
                continue
            with contextlib.suppress(NotFound):  # Compose has just replaced it
                inspections.append(self._engine.api.inspect_container(container["Id"]))
        return sorted(inspections, key=_get_service)

    def _explain_wait(self, container: Inspection, needs_health: bool) -> str:
        """Return why a container is not ready yet, or "". Raise SetupError if it never will be."""
        if self.second_starts.is_due(container):
            return "has exited, and gets a second start"
        self._check_exit(container)
        status, health = container["State"]["Status"], _get_health(container)
        if status == "exited":
            return ""
        if status == "restarting":
            return self._explain_restart(container, needs_health)
        if status != "running":
            return f"is {status}"
        if self._is_preparing(container):
            return "is still preparing its database"
        if not health:
            return self._explain_silence(container)
        if health == "healthy":
            self._unhealthy_since.pop(container["Id"], None)
            return ""
        if not needs_health and (health == "unhealthy" or self._measure_age(container) > scale_limit(GRACE_S)):
            return self._explain_silence(container)
        if health == "unhealthy":
            since = self._unhealthy_since.setdefault(container["Id"], time.monotonic())
            if time.monotonic() - since > (self._limit_s or self._choose_health_grace(container)):
                self._fail(container, "is unhealthy")
        return "has not passed its health check"

    def _explain_restart(self, container: Inspection, needs_health: bool) -> str:
        if container["RestartCount"] < LOOP_RESTARTS:
            return RESTARTING
        if container["State"]["ExitCode"]:
            return RESTARTING if needs_health else ""  # it may need what the set-up command does
        service = _get_service(container)
        self.notes[service] = f"{service} keeps exiting with code 0 and being restarted, so it counts as a one-shot service that has ended"
        return ""

    def _is_preparing(self, container: Inspection) -> bool:
        """Return whether a database's entry point is still at work. Its temporary server passes the usual health checks."""
        if _identify_start(container) in self._prepared:
            return False
        processes = list_processes(self._engine, container)
        if any(map(BITNAMI_SET_UP.fullmatch, processes)):
            return True
        if _runs_entry_script(processes, container["Config"].get("ExposedPorts") or {}):
            return not self._is_listening(container)
        if _get_health(container) == "healthy" or _identify_start(container) in self._listening:
            self._prepared.add(_identify_start(container))
        return False

    def _choose_health_grace(self, container: Inspection) -> float:
        """Return how long a container may be unhealthy. Without a `start_period`, a slow first start often is for a while."""
        interval_ns = (container["Config"].get("Healthcheck") or {}).get("Interval")
        interval_s = interval_ns / 1e9 if interval_ns else DEFAULT_CHECK_INTERVAL_S
        return interval_s + scale_limit(JOB_PATIENCE_S)

    def _explain_silence(self, container: Inspection) -> str:
        """Judge a running container by its ports."""
        host = container["HostConfig"]
        is_permanent = host["RestartPolicy"]["Name"] in ("always", "unless-stopped")
        if self._is_listening(container):
            # A one-shot service may share its server's network, to log in from localhost.
            may_be_job = host["NetworkMode"].startswith("container:") and not is_permanent
            is_early = may_be_job and self._measure_age(container) < scale_limit(GRACE_S)
            return "has not finished, and its ports may be another container's" if is_early else ""
        if self._is_idle(container):
            return ""
        never_ends = any(map(ENDLESS_LOOP.fullmatch, container.get("Args") or ()))  # a client, perhaps with its server's image
        is_worker = never_ends or (is_permanent and not container["Config"].get("ExposedPorts"))
        is_worker = is_worker or _get_service(container) in self._workers
        patience_s = scale_limit(GRACE_S) if is_worker else self._limit_s or JOB_PATIENCE_S
        if self._measure_age(container) < patience_s:
            return SILENT
        if not is_worker:
            service = _get_service(container)
            self.notes[service] = (
                f"{service} neither finished nor opened a port within {patience_s:g} s; "
                "if it is a worker, a health check saves this wait, and otherwise -o ready_timeout=SECONDS waits longer"
            )
        return ""

    def _is_idle(self, container: Inspection) -> bool:
        """Return whether it does nothing but stay alive, perhaps at the end of a script."""
        processes = list_processes(self._engine, container)
        awaits_input = len(processes) == 1 and BARE_SHELL.fullmatch(processes[0]) is not None
        return awaits_input or is_idle(processes)

    def _is_listening(self, container: Inspection) -> bool:
        start = _identify_start(container)
        if start not in self._listening and self._list_service_ports(container):
            self._listening.add(start)
        return start in self._listening

    def _list_service_ports(self, container: Inspection) -> set[int]:
        """Return its open ports, except those for JMX. A JVM opens them, one at random, before its program has begun."""
        ports = set(read_listening_ports(self._engine, {"": container})[""])
        commands = " ".join(list_processes(self._engine, container)) if ports else ""
        if JMX_OPTION not in commands:
            return ports
        exposed = container["Config"].get("ExposedPorts") or {}
        chosen = {port for port in ports if port < FIRST_RANDOM_PORT or f"{port}/tcp" in exposed}
        return chosen.difference(map(int, JMX_PORT.findall(commands)))

    def _measure_age(self, container: Inspection) -> float:
        return time.time() - self._engine.to_local_time(container["State"]["StartedAt"])

    def _check_exit(self, container: Inspection) -> None:
        state = container["State"]
        if state["Status"] in ("exited", "dead") and state["ExitCode"]:
            self._fail(container, f"exited with code {state['ExitCode']}")

    def _check_restarts(self, waiting: list[Inspection]) -> None:
        """Give up on a restart loop only when nothing else is starting: a client often exits until its database is there."""
        if any(container["RestartCount"] < MAX_RESTARTS for container in waiting):
            self._restarts_when_alone.clear()
            return
        for container in waiting:
            earlier = self._restarts_when_alone.setdefault(container["Id"], container["RestartCount"])
            if container["State"]["Status"] == "restarting" and container["RestartCount"] > earlier:
                self._fail(container, f"keeps exiting with code {container['State']['ExitCode']}")

    def _give_up(self, waiting: list[tuple[Inspection, str]], limit_s: float) -> NoReturn:
        if not waiting:
            self.report_failed_service()
            raise SetupError(
                f"Compose has not started all services after {limit_s:g} s", way_out="allow more time: -o ready_timeout=SECONDS"
            )
        container, why = waiting[0]
        self._fail(container, f"{why} after {limit_s:g} s")

    def describe_failure(self, container: Inspection, problem: str) -> FailedService:
        """Return a container's problem, with what its health check and its logs say."""
        quotes = quote_logs(self._engine, container)  # first, since it finds the secrets that the health check may print
        parts = [problem]
        checks = (container["State"].get("Health") or {}).get("Log")
        if checks and container["State"]["Running"] and (output := strip_colours(mask_output(checks[-1]["Output"])).strip()):
            parts.append(f'its health check says: "{output.splitlines()[-1][:200]}"')
        is_running = container["State"]["Status"] == "running" and container["RestartCount"] < LOOP_RESTARTS
        return FailedService(container["Id"], _get_service(container), "; ".join([*parts, *quotes]), is_running)

    def _fail(self, container: Inspection, problem: str, how_to_wait: str = LONGER_TIMEOUT) -> NoReturn:
        failed, service = self.describe_failure(container, problem), _get_service(container)
        hints = ["--keep keeps the copy for inspection"]
        if service not in self._data_services:
            hints.append(f"--without {service} leaves the service out")
        if container["State"]["Running"]:
            hints.append(how_to_wait)
        hints.append("note that a copy cannot reach the host or the internet")
        failure = ServiceFailure(f"the copy's service {service} {failed.says}", way_out="; ".join(hints))
        failure.service = failed
        raise failure


def _identify_start(container: Inspection) -> tuple[str, str]:
    return container["Id"], container["State"]["StartedAt"]


def _get_service(container: Inspection) -> str:
    return str(container["Config"]["Labels"][SERVICE])


def _get_health(container: Inspection) -> str:
    return str((container["State"].get("Health") or {}).get("Status") or "")


def _runs_entry_script(processes: Sequence[str], exposed: Collection[str]) -> bool:
    """Return whether an image's script runs that is known to start a temporary server."""
    ports = {name: port for program in list_server_programs() for name, port in program.temporary_servers.items()}
    if exposed and any(call[1] in ports for call in map(ENTRY_SCRIPT.fullmatch, processes) if call):
        return True
    return any(f"{port}/tcp" in exposed for port in ports.values()) and any(map(SCRIPT_WITH_OPTIONS.fullmatch, processes))
