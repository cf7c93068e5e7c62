"""Removes services from a copy: those that the user names, and the side services that cannot be made private."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Sequence
from fnmatch import fnmatchcase

from splitbrain.harness.clusters.docker.compose.model import Model, list_needed_services
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint, Obstacle
from splitbrain.harness.clusters.docker.copies.project.data_services import (
    describe_common_data_mounts,
    list_data_services,
    may_be_store,
    owns_server_folder,
)
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.records.hosts import HOST_LABEL

ALL_SERVICES = ("*",)
ENGINE_SOCKETS = ("docker.sock", "podman.sock")
CHANGE_HINT = "change that in the file or in an override file"
PER_HOST_HINT = (
    "if each host of a cluster runs such a file, a copy would reach their real addresses: put the services of all hosts into one file, "
    f"let them call each other by service name, and give each the label {HOST_LABEL}: NAME"
)


class Omissions:
    """Leaves services out of a blueprint. `required` has patterns for those that the run needs, apart from the data services."""

    def __init__(self, blueprint: Blueprint, required: Collection[str]) -> None:
        self._blueprint, self._required = blueprint, required
        self._services: Model = blueprint.model["services"]
        blueprint.data_services = list_data_services(self._services)
        blueprint.folder_owners = [name for name in self._services if owns_server_folder(self._services, name)]
        blueprint.gaps += describe_common_data_mounts(self._services, blueprint.data_services)
        self._holders = [name for name in self._services if may_be_store(self._services, name, blueprint.data_services)]

    def leave_out_named(self, without: Collection[str]) -> None:
        """Leave out the services of --without. Raise UsageError for an unknown one, or if none would remain."""
        hint = f"the services are {', '.join(self._services)}"
        if unknown := sorted(set(without) - set(self._services)):
            raise UsageError(f"--without names no service of the project: {', '.join(unknown)}", "nothing was started", hint)
        if set(without) == set(self._services):
            raise UsageError("--without leaves no service", "nothing was started", hint)
        self._remove(without, "--without leaves it out")

    def can_leave_out(self, name: str) -> bool:
        """Return whether the run can do without this service, and without those that cannot run without it."""
        names = self._add_borrowers([name])
        if len(names) == len(self._services):
            return False
        if any(each in self._blueprint.data_services for each in names):
            return False
        return not any(fnmatchcase(each, pattern) for each in names for pattern in self._required)

    def leave_out_obstructed(self, obstacles: Sequence[Obstacle]) -> None:
        """Leave out the services with these obstacles, and note why. Raise UsageError if the run needs one of them."""
        if blocking := [obstacle for obstacle in obstacles if not self.can_leave_out(obstacle.service)]:
            raise self._explain_refusal(blocking)
        names = self._add_borrowers([obstacle.service for obstacle in obstacles])
        if len(names) == len(self._services):
            raise self._explain_refusal(obstacles)
        for name in names:
            self._blueprint.notes.append(self._describe_omission(name, obstacles, names))
            self._blueprint.gaps.append(f"{name} is left out")
        self._remove(names, "it cannot be copied safely, so it was left out")

    def _describe_omission(self, name: str, obstacles: Sequence[Obstacle], omitted: Collection[str]) -> str:
        service = self._services[name]
        reasons = [f"`{obstacle.setting}` {obstacle.reason}" for obstacle in obstacles if obstacle.service == name]
        reasons += [f"`{key}` needs {other}" for key, other in list_needed_services(service) if other in omitted]
        note = f"{name} is left out of the copy, since {reasons[0]}"
        if _can_control_engine(service):
            note += "; if it restarts or replaces containers, your project may react otherwise to a failure"
        return note

    def _remove(self, names: Collection[str], why: str) -> None:
        for name in dict.fromkeys(names):
            del self._services[name]
            if name in self._holders:
                self._blueprint.absent_stores[name] = why
        for name, service in self._services.items():
            if "links" in service:
                service["links"] = [link for link in service["links"] if link.partition(":")[0] not in names]
            if absent := sorted(set(names).intersection(service.get("depends_on", ()))):
                service["depends_on"] = {other: how for other, how in service["depends_on"].items() if other not in absent}
                self._blueprint.notes.append(f"{name} starts without {', '.join(absent)}, on which it depends")

    def _add_borrowers(self, names: Sequence[str]) -> list[str]:
        """Return these services, and those that use their namespaces or volumes."""
        found = list(dict.fromkeys(names))
        for needed in found:  # the list grows meanwhile
            for name, service in self._services.items():
                if name not in found and any(other == needed for _, other in list_needed_services(service)):
                    found.append(name)
        return found

    def _explain_refusal(self, obstacles: Sequence[Obstacle]) -> UsageError:
        services_by_cause: dict[tuple[str, str], list[str]] = {}
        for obstacle in dict.fromkeys(obstacles):
            services_by_cause.setdefault((obstacle.setting, obstacle.reason), []).append(obstacle.service)
        clauses = [f"in {', '.join(names)}, `{setting}` {reason}" for (setting, reason), names in services_by_cause.items()]
        hint = self._suggest_way_out(self._add_borrowers([obstacle.service for obstacle in obstacles]))
        if any(each.setting == "network_mode: host" and each.service in self._blueprint.data_services for each in obstacles):
            hint += f"; {PER_HOST_HINT}"
        return UsageError(f"the project cannot be copied: {'; '.join(clauses)}", "nothing was started", hint)

    def _suggest_way_out(self, refused: Sequence[str]) -> str:
        if stores := [name for name in refused if name in self._blueprint.data_services]:
            return f"{CHANGE_HINT}; the copy needs {', '.join(stores)}, which may hold data"
        is_selected = any(name in self._required for name in refused)
        if is_selected or len(refused) == len(self._services):
            return CHANGE_HINT
        return f"{CHANGE_HINT}, or add {' '.join(f'--without {name}' for name in refused)}"


def _can_control_engine(service: Model) -> bool:
    paths = [mount.get(end, "") for mount in service.get("volumes", ()) for end in ("source", "target")]
    return bool(service.get("use_api_socket")) or any(posixpath.basename(path) in ENGINE_SOCKETS for path in paths)
