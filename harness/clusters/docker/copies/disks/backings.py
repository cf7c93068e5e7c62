"""Notes what backs each mount in the original project. The copy's own mounts do not tell, since nearly all become volumes on disks."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Mapping
from typing import Any

from splitbrain.harness.clusters.docker.compose.model import Model, list_needed_services
from splitbrain.harness.clusters.docker.copies.disks.disks_folders import get_target, list_tmpfs_points
from splitbrain.harness.clusters.docker.copies.isolation.binds import BIND_KEY_PREFIX
from splitbrain.harness.core.events.projects import Backing

SHARED_MEMORY = "/dev/shm"  # every container has a tmpfs there


def list_backings(model: Model, name: str, image: Mapping[str, Any]) -> dict[str, Backing]:
    """Return mount point -> backing, for a service's own writable mounts. Call this before the copy adds volumes to it."""
    service = model["services"][name]
    backings = {posixpath.normpath(path): Backing.IMAGE_VOLUME for path in image.get("Volumes") or ()}
    backings |= dict.fromkeys([SHARED_MEMORY, *list_tmpfs_points(service)], Backing.TMPFS)
    for mount in service.get("volumes", ()):
        if mount.get("read_only") or mount["type"] == "image":
            backings.pop(get_target(mount), None)
        else:
            backings[get_target(mount)] = _classify(model, mount)
    return backings


def add_borrowed(model: Model, own: Mapping[str, Mapping[str, str]], name: str, borrowers: Collection[str] = ()) -> dict[str, Backing]:
    """Return a service's backings together with those that it takes by `volumes_from`. `own` has those of each service."""
    backings = {point: Backing(backing) for point, backing in own[name].items()}
    for key, lender in list_needed_services(model["services"][name]):
        if key != "volumes_from" or lender in borrowers:
            continue
        for point, backing in add_borrowed(model, own, lender, [*borrowers, name]).items():
            is_free = backings.get(point, Backing.IMAGE_VOLUME) is Backing.IMAGE_VOLUME  # the file's own mounts take precedence
            if is_free and backing is not Backing.TMPFS:
                backings[point] = backing
    return backings


def _classify(model: Model, mount: Model) -> Backing:
    key = mount.get("source", "")
    if mount["type"] == "tmpfs":
        return Backing.TMPFS
    if mount["type"] == "bind" or key.startswith(BIND_KEY_PREFIX):
        return Backing.BIND_MOUNT
    if not key:
        return Backing.ANONYMOUS_VOLUME
    is_in_memory = model["volumes"][key].get("driver_opts", {}).get("type") == "tmpfs"
    return Backing.TMPFS if is_in_memory else Backing.NAMED_VOLUME
