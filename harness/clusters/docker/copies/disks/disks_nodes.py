"""Finds the disks of a copy's node from its container's current mounts, since containers are recreated and added during a run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.docker.copies.disks.disks import COMPOSE_LABEL
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.protocols.cluster import NodeLocation
from splitbrain.harness.core.protocols.copies import Copy

NO_DISK = "that mount got no disk when the copy started"


class CopyDisks:
    """The disks of a running copy.

    A disk belongs to a node only if no other container uses it. That one would keep it from being remounted, and would see it fail. A
    service that had ended before the run, such as one that prepares the files, does not count.
    """

    def __init__(self, engine: Engine, copy: Copy) -> None:
        self._engine, self._copy = engine, copy
        self._seen_running: set[str] = set()  # ids of containers; one that a fault has stopped will use its volumes again
        self._devices: dict[tuple[str, str], str] = {}  # (container id, volume) -> its device, or ""

    def add_disks(self, location: NodeLocation, container_id: str) -> NodeLocation:
        """Return the location with the disks of this container."""
        disks: dict[str, str] = {}
        no_disk: dict[str, str] = {}
        with self._engine.translate_errors("inspecting the copy's disks"):
            containers = self._engine.api.containers(all=True, filters={"label": [f"{COMPOSE_LABEL}.project={self._copy.project}"]})
            self._seen_running.update([container["Id"] for container in containers if container["State"] not in ("created", "exited")])
            mounts = [mount for container in containers if container["Id"] == container_id for mount in container["Mounts"] if mount["RW"]]
            for mount in sorted(mounts, key=lambda mount: str(mount["Destination"])):
                path, volume = mount["Destination"], mount.get("Name", "")
                device = self._find_device(container_id, volume)
                if not device:
                    no_disk[path] = NO_DISK
                elif others := self._list_other_users(containers, container_id, volume):
                    no_disk[path] = (
                        f"{', '.join(others)} uses that volume too; give each container its own, or leave a service out with --without"
                    )
                elif device not in disks.values():
                    disks[path] = device
        return location._replace(disks=disks, no_disk=no_disk)

    def _find_device(self, container_id: str, volume: str) -> str:
        """Return the volume's device, or "". A user's command may have replaced the volume by an ordinary one of the same name."""
        if volume not in self._copy.disks["devices"]:
            return ""
        if (container_id, volume) not in self._devices:
            options = self._engine.api.inspect_volume(volume).get("Options") or {}
            self._devices[container_id, volume] = self._copy.disks["devices"][volume] if options.get("device") else ""
        return self._devices[container_id, volume]

    def _list_other_users(self, containers: Sequence[Mapping[str, Any]], container_id: str, volume: str) -> list[str]:
        others = [container for container in containers if container["Id"] != container_id and container["Id"] in self._seen_running]
        users = [container for container in others if any(mount.get("Name") == volume for mount in container["Mounts"])]
        return sorted({container["Labels"][f"{COMPOSE_LABEL}.service"] for container in users})
