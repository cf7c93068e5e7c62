"""Does to a copy what `down` and `up` would do to the original. All calls block, and Docker's exceptions propagate.

Compose stops and starts the containers, so their order, hooks and jobs are its own. But `down` itself would keep the networks and volumes
that only the copy has named. So the containers and those volumes are removed here, and `subnets.py` replaces the networks.
"""

from __future__ import annotations

import json
import threading
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.attached.restart_risks import DATA_PATH
from splitbrain.harness.clusters.docker.attached.roster import list_data_mounts
from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.compose.program import Compose, quote_last_words
from splitbrain.harness.clusters.docker.copies.faults.image_files import has_image_files
from splitbrain.harness.clusters.docker.copies.isolation.networks import count_replicas
from splitbrain.harness.clusters.docker.copies.start.starting import POLL_INTERVAL_S, start_services
from splitbrain.harness.clusters.docker.engine.anonymous_volumes import claim_volumes
from splitbrain.harness.clusters.docker.engine.engine import Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import remove_container
from splitbrain.harness.clusters.docker.engine.labels import ONEOFF, PROJECT, SERVICE
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.core.errors import SetupError, Unsupported
from splitbrain.harness.core.events.projects import Backing, ProjectStorage, ServiceStorage
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.site import Node

Inspection = Mapping[str, Any]
DISCARDED_VOLUMES = (Backing.ANONYMOUS_VOLUME, Backing.IMAGE_VOLUME, Backing.LAYER)


class CopyProject:
    """All containers of one copy, including those that are no nodes of the run."""

    def __init__(self, engine: Engine, copy: Copy, owner_pid: int) -> None:
        self._engine, self._api, self._copy, self._owner_pid = engine, engine.api, copy, owner_pid
        self._model: Model = json.loads(Path(copy.file).read_bytes())

    def explain_other_containers(self) -> str:
        """Return how the containers differ from those that `up` would create, or "". A job may have been removed."""
        counts = Counter(container["Labels"][SERVICE] for container in self._list_containers())
        services = self._model["services"]
        if unknown := sorted(counts.keys() - services.keys()):
            return f"{unknown[0]} was added after the start, which `up` would not repeat"
        for name, service in services.items():
            if name not in self._copy.jobs and counts[name] != count_replicas(service):
                return f"{name} was scaled after the start, which `up` would not repeat"
        return ""

    def describe_storage(self) -> ProjectStorage:
        """Return where the original keeps its files. Raise Unsupported if `up` would not bring back the same containers."""
        if why := self.explain_other_containers():
            raise Unsupported(why)
        containers = self._inspect_containers()
        running = [each for each in containers if each["State"]["Status"] == "running"]
        nodes = [Node(each["Id"], index, _get_service(each), each["Name"].lstrip("/")) for index, each in enumerate(running)]
        seen = inspect_containers(self._engine, nodes, with_data=True)
        services = {}
        for name, service in self._model["services"].items():
            own = [each for each in containers if _get_service(each) == name]
            storage = services[name] = describe_service(own, self._list_backings(name))
            storage.borrows_mounts = bool(service.get("volumes_from"))
            storage.empty_points = self._list_empty_points(own[0]["Image"], storage.mounts) if own else []
            storage.data_folders = sorted({folder for node in nodes if node.role == name for folder in seen[node.name].data_folders})
        return ProjectStorage(services)

    def stop(self, cancel: threading.Event) -> None:
        """Stop all containers, each before those that it depends on."""
        completed = Compose().run([f"--file={self._copy.file}", "stop"], self._copy.environment, cancel)
        if completed.code:
            raise SetupError(f"Compose could not stop the copy: {quote_last_words(completed)}")

    def remove(self) -> None:
        """Remove all containers, and discard each volume that the original would not get back."""
        containers = self._inspect_containers()
        for container in containers:  # Docker keeps an anonymous volume that another container has shared or taken over
            claim_volumes(self._engine, self._copy.id, self._owner_pid, container)
        with ThreadPoolExecutor() as pool:
            list(pool.map(partial(remove_container, self._engine), [container["Id"] for container in containers]))
        # `up` replaces the others anyway, since the file does not name them.
        declared = {volume["name"] for volume in self._model.get("volumes", {}).values()}
        for volume in declared.intersection(name for container in containers for name in self._list_discarded_volumes(container)):
            labels = self._api.inspect_volume(volume).get("Labels") or {}
            self._api.remove_volume(volume)
            self._api.create_volume(volume, labels=labels)

    def start(self, say: Say, cancel: threading.Event) -> str:
        """Create and start all containers. Return why Compose failed, or ""."""
        completed = start_services(self._engine, Compose(), self._copy, say, cancel)
        if completed.code:
            return "it did not finish in time" if cancel.is_set() else quote_last_words(completed)
        return ""

    def measure_jobs_s(self) -> float:
        """Return the longest time that a finished job has taken."""
        ended = [job["State"] for job in self._inspect_jobs() if job["State"]["Status"] == "exited"]
        to_time = self._engine.to_local_time
        return max((to_time(state["FinishedAt"]) - to_time(state["StartedAt"]) for state in ended), default=0.0)

    def await_jobs(self, cancel: threading.Event) -> list[str]:
        """Wait for the jobs, which may change the data. Return those that were still running at the cancellation."""
        while True:
            running = sorted({_get_service(job) for job in self._inspect_jobs() if job["State"]["Status"] == "running"})
            if not running or cancel.wait(POLL_INTERVAL_S):
                return running

    def list_running(self) -> set[str]:
        """Return the names of the containers that run, or that Docker is about to restart."""
        return {container["Name"].lstrip("/") for container in self._inspect_containers() if container["State"]["Running"]}

    def _inspect_jobs(self) -> list[Inspection]:
        return [container for container in self._inspect_containers() if _get_service(container) in self._copy.jobs]

    def _list_backings(self, service: str) -> dict[str, Backing]:
        return {point: Backing(backing) for point, backing in self._copy.disks["backings"][service].items()}

    def _list_empty_points(self, image: str, backings: Mapping[str, Backing]) -> list[str]:
        labels = run_labels(self._copy.id, self._owner_pid, "once")
        added = [point for point, backing in backings.items() if backing is Backing.LAYER]
        return [point for point in added if not has_image_files(self._engine, image, point, labels)]

    def _list_discarded_volumes(self, container: Inspection) -> list[str]:
        backings = self._list_backings(_get_service(container))
        volumes = [mount for mount in container["Mounts"] if mount["Type"] == "volume"]
        return [mount["Name"] for mount in volumes if backings.get(mount["Destination"]) in DISCARDED_VOLUMES]

    def _inspect_containers(self) -> list[Inspection]:
        return [self._api.inspect_container(container["Id"]) for container in self._list_containers()]

    def _list_containers(self) -> list[Mapping[str, Any]]:
        return list(self._api.containers(all=True, filters={"label": [f"{PROJECT}={self._copy.project}", f"{ONEOFF}=False"]}))


def describe_service(containers: Sequence[Inspection], backings: Mapping[str, Backing]) -> ServiceStorage:
    """Return what the settings of a service's containers say about its storage."""
    points = {mount["Destination"] for container in containers for mount in list_data_mounts(container)}
    data_mounts = sorted(point for point in points if _is_meant_for_data(point, backings.get(point)))
    policies = {container["HostConfig"]["RestartPolicy"]["Name"] for container in containers}
    storage = ServiceStorage(dict(backings), data_mounts, containers=len(containers), has_restart_policy=bool(policies - {"", "no"}))
    users = (str(container.get("Config", {}).get("User") or "") for container in containers)
    storage.user = next((user for user in users if user.partition(":")[0] not in ("", "0", "root")), "")
    return storage


def _is_meant_for_data(point: str, backing: Backing | None) -> bool:
    if backing is Backing.BIND_MOUNT:  # most of these have scripts or settings
        return DATA_PATH.search(point) is not None
    return backing is Backing.NAMED_VOLUME


def _get_service(container: Inspection) -> str:
    return str(container["Config"]["Labels"][SERVICE])
