"""Finds the containers of a project that were running or healthy before a run, and are not afterwards.

A failover may break a service that got neither a fault nor a request, such as an application whose pool keeps dead connections. So this
covers the whole Compose project, and not only the selected containers. Only a container that seems broken is waited for.
"""

from __future__ import annotations

import contextlib
import copy
import threading
import time
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import ThreadPoolExecutor, wait

from docker.errors import NotFound

from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.attached.attach import list_running_with_siblings
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.health_checks import get_health_command, run_health_check
from splitbrain.harness.clusters.install.commands import TIMEOUT_EXIT_CODE
from splitbrain.harness.core.protocols.node_changes import CONTAINER_REMOVED
from splitbrain.harness.core.util.deadlines import Deadline

STARTUP_S = 60.0  # for which a container that is starting with the run may take to pass its first check
RECOVERY_S = 15.0  # for which a container may seem broken after the run
STABLE_AFTER_S = 5.0  # a container in a restart loop also runs, but only for a moment
RETRY_INTERVAL_S = 1.0


class ProjectHealth:
    """The state of the selected containers and their projects before a run. All methods block.

    The first health checks run in the background, and are repeated for `startup_s` while they fail.
    """

    def __init__(self, engine: Engine, selected: Collection[str], startup_s: float = STARTUP_S) -> None:
        self._engine = copy.copy(engine)
        self._engine.on_stall = lambda _: None  # no client waits for these commands, so a slow one must not excuse an outage
        self._run_ended = threading.Event()
        self._exits: dict[str, str] = {}
        with engine.translate_errors("inspecting the project's containers"):
            inspections = {name: self._inspect(name) for name in list_running_with_siblings(engine, selected)}
        self._before = {name: inspected for name, inspected in inspections.items() if inspected is not None}
        pool = self._make_pool()
        self._was_healthy = {name: pool.submit(self._await_first_pass, inspected, startup_s) for name, inspected in self._before.items()}
        pool.shutdown(wait=False)

    @property
    def before(self) -> Mapping[str, Inspected]:
        """The inspections of the containers, from before the run."""
        return self._before

    def wait_for_first_checks(self) -> None:
        """Wait until it is known which containers are healthy."""
        wait(self._was_healthy.values())

    def note_exit(self, name: str, code: int) -> None:
        """Remember that a container exited by itself. If Docker does not restart it, the final heal does, which must not hide that."""
        if name not in self._before:
            return
        policy = self._before[name]["HostConfig"].get("RestartPolicy") or {}
        if policy.get("Name") in (None, "", "no"):
            self._exits[name] = f"exited with code {code}, and had to be restarted"

    def find_broken(self, skipped: Collection[str] = (), is_hurried: Callable[[], bool] = lambda: False) -> dict[str, str]:
        """Return container -> what is wrong with it now. `skipped` are those that are meant to be down."""
        self._run_ended.set()
        names = [name for name in self._before if name not in skipped]
        with self._engine.translate_errors("checking the containers' health"), self._make_pool() as pool:
            problems = dict(zip(names, pool.map(lambda name: self._await_recovery(name, is_hurried), names), strict=True))
        return self._exits | {name: problem for name, problem in problems.items() if problem}

    def _make_pool(self) -> ThreadPoolExecutor:
        return ThreadPoolExecutor(len(self._before) or 1, "health")

    def _inspect(self, name: str) -> Inspected | None:
        with contextlib.suppress(NotFound):
            return dict(self._engine.api.inspect_container(name))
        return None

    def _await_first_pass(self, inspected: Inspected, startup_s: float) -> bool:
        if not get_health_command(inspected):
            return False
        is_known_to_fail = (inspected["State"].get("Health") or {}).get("Status") == "unhealthy"
        deadline = Deadline(0 if is_known_to_fail else startup_s, fixed=True)
        while code := run_health_check(self._engine, inspected, self._run_ended):
            if code == TIMEOUT_EXIT_CODE:  # a slow check may have run into the first fault
                return _has_passed_last_check(inspected)
            if not deadline.left() or self._run_ended.wait(RETRY_INTERVAL_S):
                return False
        return True

    def _await_recovery(self, name: str, is_hurried: Callable[[], bool]) -> str:
        """Return "" as soon as the container is as well as it was, or if there is no time to tell. Otherwise return its problem."""
        deadline = Deadline(RECOVERY_S, fixed=True)
        while not is_hurried():
            inspected = self._inspect(name)
            if inspected is None:
                return CONTAINER_REMOVED
            state = inspected["State"]
            if not state["Running"] and not state.get("Restarting"):  # nothing will start it
                return f"exited with code {state['ExitCode']}"
            problem = self._diagnose(name, inspected)
            if not problem or not deadline.left():
                return problem
            time.sleep(RETRY_INTERVAL_S)
        return ""

    def _diagnose(self, name: str, inspected: Inspected) -> str:
        """Return the present problem of a container that Docker keeps running, or ""."""
        state = inspected["State"]
        if state.get("Paused"):
            return "is paused"
        if state.get("Restarting"):
            return "keeps restarting"
        age_s = time.time() - self._engine.to_local_time(state["StartedAt"])
        is_restarted = state["StartedAt"] != self._before[name]["State"]["StartedAt"]
        if not self._was_healthy[name].result() or not get_health_command(inspected):
            is_unstable = is_restarted and inspected["RestartCount"] and age_s < STABLE_AFTER_S
            return "keeps restarting" if is_unstable else ""
        if run_health_check(self._engine, inspected, threading.Event()) == 0:
            return ""
        if is_restarted and age_s < inspected["Config"]["Healthcheck"].get("StartPeriod", 0) / 1e9:
            return "fails its health check, but is still in its start_period"
        return "fails its health check"


def _has_passed_last_check(inspected: Inspected) -> bool:
    health = inspected["State"].get("Health") or {}
    return health.get("Status") == "healthy" and not health.get("FailingStreak")
