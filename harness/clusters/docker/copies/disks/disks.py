"""Puts the writable volumes of a copy on loop disks, which can lose power, fill up and fail. The images stay as they are.

Each volume is one empty file system. Docker fills it with the image's files, owner and mode, as it does any new volume.

A Compose file cannot give an anonymous volume a device, and a name would make all replicas share it. But Compose hands a container's
anonymous volumes on to its replacement. So each replica gets a placeholder: a container that has the disks, and that `up` replaces.

The report (`Copy.disks`) is {"works": True, "owner": the copy's id, "devices": {volume: device}} or {"works": False, "why", "mend"}.
Both have "added": {service: {mount point: data folders}}, for the volumes that the original lacks, and "backings": {service: {mount point:
what backs it in the original}}.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatchcase
from functools import partial
from typing import Any, NamedTuple

from docker.types import Mount

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.disks.backings import add_borrowed, list_backings
from splitbrain.harness.clusters.docker.copies.disks.disks_folders import add_data_volumes, get_target
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.volumes import create_device_volume, create_disks
from splitbrain.harness.clusters.docker.facts.folders import NON_DATA_PATH
from splitbrain.harness.core.events.projects import Backing
from splitbrain.harness.core.protocols.copies import NO_VOLUME, DiskRequest

COMPOSE_LABEL = "com.docker.compose"
PLACEHOLDER_HASH = "placeholder"  # it differs from that of any service, so Compose replaces the container
THREADS = 8


class Replica(NamedTuple):
    """One container of a service. Numbers begin at 1."""

    service: str
    number: int


class Volume(NamedTuple):
    """A volume that is to get a disk, and where it is mounted. A named one has its `key` in the file, an anonymous one its `replica`."""

    name: str
    path: str
    key: str = ""
    replica: Replica | None = None


def provide_disks(engine: Engine, blueprint: Blueprint, is_legacy: bool, request: DiskRequest) -> dict[str, Any]:
    """Create the copy's disks and their volumes, and return the report."""
    added, backings = {}, {}
    with engine.translate_errors("creating the copy's disks"):
        for name, service in blueprint.model["services"].items():
            image = engine.api.inspect_image(service["image"])
            data = request.folders if any(fnmatchcase(name, pattern) for pattern in request.services or ["*"]) else ()
            backings[name] = list_backings(blueprint.model, name, image.get("Config") or {})
            added[name] = add_data_volumes(engine, blueprint, name, image.get("Config") or {}, data, request.found.get(name, ()))
            backings[name] |= dict.fromkeys(added[name], Backing.LAYER)
            if is_legacy and "ContainerConfig" not in image:  # Compose 1 fails to replace a container then, as on Engine 26 and later
                _name_anonymous_volumes(blueprint, name)
        backings = {name: add_borrowed(blueprint.model, backings, name) for name in backings}
        return _put_volumes_on_disks(engine, blueprint, is_legacy, request) | {"added": added, "backings": backings}


def can_have_more_disks(report: Mapping[str, Any]) -> bool:
    """Return False if the report shows that this Engine cannot create disks."""
    return bool(report.get("works")) or report.get("why") == NO_VOLUME


def _put_volumes_on_disks(engine: Engine, blueprint: Blueprint, is_legacy: bool, request: DiskRequest) -> dict[str, Any]:
    volumes = list_volumes(blueprint)
    if is_legacy:
        volumes = [volume for volume in volumes if _can_hand_on(engine, blueprint, volume)]
    if not volumes:
        return _go_without(blueprint, NO_VOLUME, "add one for each data directory")
    report = create_disks(engine, blueprint.id, 0, [str(number) for number in range(len(volumes))], request.effects, whole=True)
    if not report["works"]:
        return _go_without(blueprint, report["why"], report["mend"])
    devices = {volumes[int(number)]: device for number, device in report["devices"].items()}
    if len(devices) < len(volumes):
        blueprint.notes.append(f"only {len(devices)} of its {len(volumes)} volumes are on disks that can fail: {report['why']}")
    _create_volumes(engine, blueprint, {volumes[int(number)]: link for number, link in report["links"].items()}, is_legacy)
    return {"works": True, "owner": blueprint.id, "devices": {volume.name: device for volume, device in devices.items()}}


def is_placeholder(container: Mapping[str, Any]) -> bool:
    """Return whether a listed container only holds disks for its replacement. Compose may remove it at any moment."""
    return (container.get("Labels") or {}).get(f"{COMPOSE_LABEL}.config-hash") == PLACEHOLDER_HASH


def shorten_anonymous_volumes(model: Model) -> None:
    """Write anonymous volumes in the short syntax, for Compose 1. With the long one, it may hand one replica's volume to the others."""
    for service in model["services"].values():
        for index, mount in enumerate(service.get("volumes", ())):
            if mount["type"] == "volume" and not mount.get("source") and not mount.get("read_only"):
                service["volumes"][index] = posixpath.normpath(mount["target"])


def _go_without(blueprint: Blueprint, why: str, mend: str) -> dict[str, Any]:
    blueprint.notes.append(f"its disks cannot lose power, fill up or fail: {why}; {mend}")
    return {"works": False, "attached": True, "why": why, "mend": mend}  # "attached": the Engine's own disk can still be slowed


def list_volumes(blueprint: Blueprint) -> list[Volume]:
    """Return the volumes that should get a disk. Those that look like data come first, in case the devices run out."""
    volumes: dict[str, Volume] = {}
    unfit = {key for key, declared in blueprint.model.get("volumes", {}).items() if declared.get("driver_opts")}  # such as a tmpfs
    for name, service in blueprint.model["services"].items():
        for index, mount in enumerate(service.get("volumes", ())):
            if mount["type"] != "volume" or mount.get("read_only"):
                continue
            if key := mount.get("source"):
                volume = Volume(blueprint.model["volumes"][key]["name"], get_target(mount), key)
                volumes.setdefault(volume.name, volume)
                if mount.get("volume", {}).get("subpath"):  # the agent must see the same files before and after a power cut
                    unfit.add(key)
                continue
            for number in range(1, _count_replicas(service) + 1):
                volume = Volume(f"{blueprint.project}-{name}-{number}-disk{index}", get_target(mount), replica=Replica(name, number))
                volumes[volume.name] = volume
    fit = [volume for volume in volumes.values() if volume.key not in unfit]
    return sorted(fit, key=lambda volume: NON_DATA_PATH.fullmatch(volume.path) is not None)


def _count_replicas(service: Mapping[str, Any]) -> int:
    return int(service.get("scale", (service.get("deploy") or {}).get("replicas", 1)))


def _name_anonymous_volumes(blueprint: Blueprint, name: str) -> None:
    """Make placeholders needless for a service with one container."""
    service = blueprint.model["services"][name]
    if _count_replicas(service) != 1:
        return
    for index, mount in enumerate(service.get("volumes", ())):
        if mount["type"] == "volume" and not mount.get("source"):
            key = mount["source"] = f"{blueprint.project}-{name}-disk{index}"
            blueprint.model.setdefault("volumes", {})[key] = {"name": key, "labels": blueprint.make_labels("volume")}
            service.setdefault("container_name", f"{blueprint.project}_{name}_1")  # forbids more replicas, which would share the volume


def _can_hand_on(engine: Engine, blueprint: Blueprint, volume: Volume) -> bool:
    """Return whether Compose 1 can give this volume to its container. If not, note that."""
    if volume.replica is None:
        return True
    name = volume.replica.service
    if "ContainerConfig" in engine.api.inspect_image(blueprint.model["services"][name]["image"]):
        return True
    if volume.replica.number == 1:
        blueprint.notes.append(f"{volume.path} of {name} is on no disk that can fail: on this Engine, replicas need Compose 2 for that")
    return False


def _create_volumes(engine: Engine, blueprint: Blueprint, links: Mapping[Volume, str], is_legacy: bool) -> None:
    """Create the volumes and placeholders. The file never names a device: a volume that is removed must not come back with its data."""
    anonymous: dict[Replica, list[Volume]] = {}
    for volume, link in links.items():
        labels = blueprint.make_labels("volume")
        if volume.replica is not None:
            anonymous.setdefault(volume.replica, []).append(volume)
        elif is_legacy:  # it rejects a volume of its own that has other options than the file
            blueprint.model["volumes"][volume.key] = {"name": volume.name, "external": True}
        else:
            labels |= {f"{COMPOSE_LABEL}.project": blueprint.project, f"{COMPOSE_LABEL}.volume": volume.key}
        create_device_volume(engine, volume.name, link, labels)
    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(partial(_create_placeholder, engine, blueprint, is_legacy), anonymous, anonymous.values()))


def _create_placeholder(engine: Engine, blueprint: Blueprint, is_legacy: bool, replica: Replica, volumes: Sequence[Volume]) -> None:
    service = blueprint.model["services"][replica.service]
    identity = {
        "project": blueprint.project,
        "service": replica.service,
        "container-number": str(replica.number),
        "oneoff": "False",
        "config-hash": PLACEHOLDER_HASH,
        "version": "1.29.0",  # Compose 1 fails without one
    }
    separator = "_" if is_legacy else "-"
    mounts = [Mount(volume.path, volume.name, no_copy=True) for volume in volumes]
    # Docker would make a volume for each other VOLUME of the image, and Compose would leave it behind.
    declared = (engine.api.inspect_image(service["image"]).get("Config") or {}).get("Volumes") or ()
    unused = {posixpath.normpath(path) for path in declared} - {volume.path for volume in volumes}
    engine.api.create_container(
        service["image"],
        entrypoint=["/placeholder-that-never-starts"],
        name=service.get("container_name") or separator.join([blueprint.project, replica.service, str(replica.number)]),
        labels=blueprint.make_labels("node") | {f"{COMPOSE_LABEL}.{key}": value for key, value in identity.items()},
        host_config=engine.api.create_host_config(mounts=mounts, tmpfs=dict.fromkeys(unused, ""), network_mode="none"),
    )
