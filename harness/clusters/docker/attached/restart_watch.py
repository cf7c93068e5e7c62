"""Watches a running project for containers that restart although no fault has stopped them.

A restart runs a container's start-up code again, which may erase data. So the run ends its faults, whether a restart policy has done it or
a watcher of health checks. This covers the whole Compose project, and not only the selected containers.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import NamedTuple

from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.nodes.stop_claims import is_claimed
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS, EventWatcher
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.cluster import RestartedUnasked

log = logging.getLogger(__name__)


class _Exit(NamedTuple):
    inspected: Inspected
    was_in_command: bool


class RestartWatch:
    """Emits `RestartedUnasked` from its own thread, once for each container.

    `before` has the containers' inspections from before the run. `is_in_command` says whether a command of the schedule is running.
    """

    def __init__(self, engine: Engine, run_id: str, before: Mapping[str, Inspected], is_in_command: Callable[[], bool], emit: Emit) -> None:
        self._engine, self._run_id, self._before, self._is_in_command, self._emit = engine, run_id, before, is_in_command, emit
        self._lives = {name: inspected["State"]["StartedAt"] for name, inspected in before.items()}
        self._exits: dict[str, _Exit] = {}  # those that no fault had claimed
        self._codes: dict[str, int] = {}
        self._reported: set[str] = set()
        # One that was in a restart loop already says nothing about the faults.
        names = {name: name for name, inspected in before.items() if not inspected["State"].get("Restarting")}
        self._events = EventWatcher(engine, names, self._on_start, self._on_exit, on_down=self._on_down)

    def start(self, since: float = 0.0) -> None:
        """Start watching. If an earlier run of the command ended at the Unix time `since`, report the restarts after that. This blocks."""
        self._events.start()
        for name, inspected in self._before.items() if since else ():
            state = inspected["State"]
            if self._engine.to_local_time(state["FinishedAt" if state.get("Restarting") else "StartedAt"]) > since:
                self._report(name)

    def finish(self) -> None:
        """Report the restarts until now, and stop watching. This blocks."""
        try:
            self._events.catch_up()
        finally:
            self._events.close()

    def _report(self, name: str) -> None:
        if name not in self._reported:
            self._reported.add(name)
            self._emit(RestartedUnasked(name, self._codes.get(name)))

    def _on_down(self, name: str) -> None:
        self._codes.pop(name, None)
        was_in_command = self._is_in_command()
        try:
            inspected = self._engine.api.inspect_container(name)
            inspected["State"]["StartedAt"] = self._lives[name]  # Docker may have started it again already
            if not is_claimed(self._engine, self._run_id, name, inspected):
                self._exits[name] = _Exit(inspected, was_in_command)
        except DOCKER_ERRORS:  # it was removed, or the Engine is gone; the check of the project's health reports either
            log.exception("the exit of %s could not be examined", name)

    def _on_exit(self, name: str, code: int, _is_expected: bool) -> None:
        self._codes[name] = code

    def _on_start(self, name: str) -> None:
        exited, is_asked = self._exits.pop(name, None), False
        try:
            inspected = self._engine.api.inspect_container(name)
            self._lives[name] = inspected["State"]["StartedAt"]
            is_asked = exited is not None and self._was_asked(name, exited, is_by_policy=bool(inspected["RestartCount"]))
        except DOCKER_ERRORS:
            log.exception("the start of %s could not be examined", name)
        if exited is not None and not is_asked:
            self._report(name)

    def _was_asked(self, name: str, exited: _Exit, is_by_policy: bool) -> bool:
        """Return whether the user's own command has restarted the container, or the run has claimed its exit afterwards."""
        is_by_command = not is_by_policy and (exited.was_in_command or self._is_in_command())
        return is_by_command or is_claimed(self._engine, self._run_id, name, exited.inspected)
