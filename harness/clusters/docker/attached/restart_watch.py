"""Watches a running project for containers that restart although no fault has stopped them.

A restart runs a container's start-up code again, which may erase data. So the run ends its faults, whether a restart policy has done it or
a watcher of health checks. This covers the whole Compose project, and not only the selected containers.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping

from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.nodes.stop_claims import is_claimed
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS, EventWatcher
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.cluster import RestartedUnasked

log = logging.getLogger(__name__)


class RestartWatch:
    """Emits `RestartedUnasked` from its own thread, once for each container.

    `before` has the containers' inspections from before the run. `is_in_command` says whether a command of the schedule is running.
    """

    def __init__(self, engine: Engine, run_id: str, before: Mapping[str, Inspected], is_in_command: Callable[[], bool], emit: Emit) -> None:
        self._engine, self._run_id, self._is_in_command, self._emit = engine, run_id, is_in_command, emit
        self._unclaimed: dict[str, Inspected] = {}  # container -> its inspection after an exit that no fault had claimed
        self._codes: dict[str, int] = {}
        self._reported: set[str] = set()
        # One that was in a restart loop already says nothing about the faults.
        names = {name: name for name, inspected in before.items() if not inspected["State"].get("Restarting")}
        self._events = EventWatcher(engine, names, self._on_start, self._on_exit, on_down=self._on_down)

    def start(self) -> None:
        """Start watching."""
        self._events.start()

    def finish(self) -> None:
        """Report the restarts until now, and stop watching. This blocks."""
        try:
            self._events.catch_up()
        finally:
            self._events.close()

    def _on_down(self, name: str) -> None:
        self._unclaimed.pop(name, None)
        self._codes.pop(name, None)
        try:
            inspected = self._engine.api.inspect_container(name)
            if not is_claimed(self._engine, self._run_id, name, inspected):
                self._unclaimed[name] = inspected
        except DOCKER_ERRORS:  # it was removed, or the Engine is gone; the check of the project's health reports either
            log.exception("the exit of %s could not be examined", name)

    def _on_exit(self, name: str, code: int, _is_expected: bool) -> None:
        self._codes[name] = code

    def _on_start(self, name: str) -> None:
        exited = self._unclaimed.pop(name, None)
        if exited is not None and name not in self._reported and not self._was_asked_meanwhile(name, exited):
            self._reported.add(name)
            self._emit(RestartedUnasked(name, self._codes.get(name)))

    def _was_asked_meanwhile(self, name: str, exited: Inspected) -> bool:
        """Return whether the run has claimed the exit afterwards, or the user's own command has restarted the container."""
        try:
            is_by_policy = bool(self._engine.api.inspect_container(name)["RestartCount"])  # any other start resets that count
            return is_claimed(self._engine, self._run_id, name, exited) or (self._is_in_command() and not is_by_policy)
        except DOCKER_ERRORS:
            return False
