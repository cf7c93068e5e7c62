"""Waits until the services of a changed copy are ready, and finds those that do not come back. All calls block."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Sequence

from splitbrain.harness.clusters.docker.copies.changes.change_steps import Inspection, get_service, inspect_copy
from splitbrain.harness.clusters.docker.copies.start.waiting import FailedService, ReadinessWait, ServiceFailure
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.secrets.masking import mask_output


class ChangeWait:
    """`before` are the containers before the change. `failed` gets those that have not come back, by their ids."""

    def __init__(self, engine: Engine, copy: Copy, before: Sequence[Inspection], limit_s: float | None) -> None:
        self._engine, self._copy = engine, copy
        self._old = {container["Id"] for container in before}
        replaced = copy.change.replaced if copy.change is not None else ()
        # How a container ends that Compose replaces says nothing about the change, and neither does one that was broken before.
        self._irrelevant = {container["Id"] for container in before if get_service(container) in replaced or _is_broken(container)}
        self._is_replacing = False
        self._readiness = ReadinessWait(engine, copy.project, lambda _: None, limit_s, copy.workers, is_ignored=self._is_ignored)
        self.failed: dict[str, FailedService] = {}

    def _is_ignored(self, container_id: str) -> bool:
        if self._is_replacing and container_id in self._old:  # Compose may be stopping it
            return True
        return container_id in self._irrelevant or container_id in self.failed

    def wait(self, is_replacing: Callable[[], bool], needs_health: bool, cancel: threading.Event) -> None:
        """Return once all services are ready, one has failed, or the wait is cancelled. Raise SetupError if only the time is up."""

        def is_starting() -> bool:
            if cancel.is_set():
                raise InterruptedError
            self._is_replacing = is_replacing()
            return self._is_replacing

        try:
            with contextlib.suppress(InterruptedError):
                self._readiness.wait(is_starting, needs_health)
        except ServiceFailure as failure:
            self.failed[failure.service.container] = failure.service
        finally:
            self._is_replacing = False

    def collect_failures(self) -> None:
        """Add the containers that could not be started, and all others that have exited. Call this once Compose has ended."""
        for container in inspect_copy(self._engine, self._copy):
            state = container["State"]
            if state["Status"] == "created" and state.get("Error"):
                says = f"could not be started: {mask_output(state['Error'])}"
                self.failed[container["Id"]] = FailedService(container["Id"], get_service(container), says, is_running=False)
            elif state["Status"] == "exited" and state["ExitCode"] and not self._is_ignored(container["Id"]):
                self.failed[container["Id"]] = self._readiness.describe_failure(container, f"exited with code {state['ExitCode']}")

    def blame_health_checks(self) -> None:
        """Add an unhealthy container, if there is one. Compose does not say on which it has given up."""
        try:
            self._readiness.report_failed_service()
        except ServiceFailure as failure:
            self.failed[failure.service.container] = failure.service


def _is_broken(container: Inspection) -> bool:
    state = container["State"]
    if state["Status"] != "running":
        return bool(state["ExitCode"])
    return bool((state.get("Health") or {}).get("Status") == "unhealthy")
