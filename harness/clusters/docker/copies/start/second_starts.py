"""Starts a replica once more if it has exited in a copy's first start, as its owner's second `up` would.

It may have lost a race with its primary or with another replica. Any other server gets no second start: that would skip
the rest of its initialization, and so test a system that nobody has.
"""

from __future__ import annotations

import time
from collections.abc import Collection

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.project.data_services import seem_same_store
from splitbrain.harness.clusters.docker.copies.start.evidence import quote_logs
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.labels import SERVICE
from splitbrain.harness.clusters.docker.facts.container_settings import Inspection

PATIENCE_S = 10.0  # for the other containers to become ready first; they may be waiting for this one


def list_followers(services: Model, data_services: Collection[str]) -> list[str]:
    """Return the data services that depend on another of the same store."""

    def follows(service: Model) -> bool:
        needed = [other for name, other in services.items() if name in data_services and name in service.get("depends_on", ())]
        return any(seem_same_store(service, other) for other in needed)

    return [name for name, service in services.items() if name in data_services and follows(service)]


class SecondStarts:
    """Gives each container of these services one second start. `notes` tell the user of them, by container."""

    def __init__(self, engine: Engine, services: Collection[str] = ()) -> None:
        self._engine, self._services = engine, services
        self._due_since: dict[str, float] = {}
        self.notes: dict[str, str] = {}

    def end(self) -> None:
        """Give no more. After the set-up command, a server would come back without what that has done."""
        self._services = ()

    def is_due(self, container: Inspection) -> bool:
        """Return whether this container has failed, and has its second start yet to come."""
        state = container["State"]
        has_failed = state["Status"] == "exited" and bool(state["ExitCode"])
        return has_failed and container["Config"]["Labels"][SERVICE] in self._services and container["Id"] not in self.notes

    def start_next(self, awaited: Collection[Inspection]) -> None:
        """Start one of these containers if that is due, and the others have had their time."""
        due = [container for container in awaited if self.is_due(container)]
        if not due:
            return
        container = due[0]
        waited_s = time.monotonic() - self._due_since.setdefault(container["Id"], time.monotonic())
        if len(due) < len(awaited) and waited_s < PATIENCE_S:
            return
        service, code = container["Config"]["Labels"][SERVICE], container["State"]["ExitCode"]
        says = f"{service} exited with code {code} at its first start, and was started again, as a second `up` would"
        self.notes[container["Id"]] = "; ".join([says, *quote_logs(self._engine, container)])
        self._engine.api.start(container["Id"])
