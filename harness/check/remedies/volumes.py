"""Explains what `down` and `up` have erased: which data folder lies on what, and where a volume belongs."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import PurePosixPath

from splitbrain.harness.check.losses.mechanisms import LOSS_RULES
from splitbrain.harness.check.remedies.host_names import list_host_name_fixes
from splitbrain.harness.check.remedies.repairs import BROKEN_NODE_TYPES
from splitbrain.harness.clusters.attached.data_folders import SHARED_FOLDER
from splitbrain.harness.core.decisions.erasure import Erasure, Place, explains_loss, read_erasure
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.node_names import get_nodes
from splitbrain.harness.core.events.projects import Backing, ServiceStorage
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.store.results import Results

MECHANISM, PROGRAM = "recreation", "volume"
HOLDERS = {
    Backing.ANONYMOUS_VOLUME: "an anonymous volume",
    Backing.IMAGE_VOLUME: "the image's anonymous volume",
    Backing.TMPFS: "a tmpfs",
    Backing.LAYER: "the container's own layer",
}
RESCUE = "What `down` has left in an anonymous volume can still be rescued: `docker volume ls -f dangling=true` lists it until it is pruned"
COST = "the server is down once, while its data is moved"
UNKNOWN_FOLDER = Fix(
    "no named volume or bind mount holds the data, so `down` and `up` erase it",
    "Move the existing data first, and mount a named volume at the data folder",
    MECHANISM,
    cost=COST,
    change=Change(obstacle="the server did not tell where its data is"),
)


def add_volume_fixes(events: Events, results: Results) -> None:
    """Put the missing volumes and host names among the results' fixes."""
    erasure = read_erasure(events)
    if erasure is None or results.valid is not False:
        return
    host_names = list_host_name_fixes(erasure, MECHANISM)
    fixes = [*list_volume_fixes(erasure, events), *host_names]
    if explains_loss(erasure, results.at_end):
        # Whatever is lost also fits the settings about syncing and replication. Only a system that is set up as a cache needs them too.
        coincidental = LOSS_RULES.keys() - ({"crash"} if erasure.has_cache_settings else set())
        results.fixes = [*fixes, *(fix for fix in results.fixes if fix.mechanism not in coincidental)]
    elif not BROKEN_NODE_TYPES.isdisjoint(results.broken):
        results.fixes = [*host_names, *results.fixes] if results.fixes else fixes


def list_volume_fixes(erasure: Erasure, events: Events) -> list[Fix]:
    """Return a fix for each erased folder of the system. One that kept only its helper's data, or only its own, might not start."""
    services_by_flaw: dict[tuple[Place, str, str, str], list[str]] = {}
    for service in erasure.system:
        storage = erasure.services[service]
        for place in erasure.list_erased(service):
            flaw = (place, _describe_place(storage, place), _choose_mount_point(storage, place), _find_obstacle(storage, place))
            services_by_flaw.setdefault(flaw, []).append(service)
    if not services_by_flaw:
        return [UNKNOWN_FOLDER] if erasure.is_total and not erasure.left_behind else []
    roles = get_nodes(events).roles
    fixes = []
    for (place, where, point, obstacle), services in services_by_flaw.items():
        says = f"`down` and `up` erase {place.folder} of {format_name_list(services)}: {where}"
        nodes = [node for node, service in roles.items() if service in services]
        change = Change(PROGRAM, (point,), _write_caution(place), obstacle)
        fixes.append(Fix(says, _write_action(place, point, services), MECHANISM, cost=COST, nodes=nodes, change=change))
    return fixes


def _describe_place(storage: ServiceStorage, place: Place) -> str:
    """Say what holds the folder, and why a mount that was meant for it does not."""
    holder = HOLDERS[place.backing]
    if place.backing is not Backing.LAYER:
        holder += f" at {place.point}"
    lasting = [point for point, backing in storage.mounts.items() if backing.is_lasting]
    if above := [point for point in lasting if PurePosixPath(place.folder).is_relative_to(point)]:
        point = max(above, key=len)
        distance = "one folder too high" if str(PurePosixPath(place.point).parent) == point else "too high"
        return f"{_name_mount(storage, point)} is {distance}, since {holder} covers the data"
    unused = [point for point in storage.data_mounts if not _holds_any(point, storage.data_folders)]
    if unused:
        return f"it is in {holder}, and not in {_name_mount(storage, unused[0])}"
    return f"it is in {holder}"


def _holds_any(point: str, folders: Sequence[str]) -> bool:
    return any(PurePosixPath(folder).is_relative_to(point) for folder in folders)


def _name_mount(storage: ServiceStorage, point: str) -> str:
    noun = "bind mount" if storage.mounts[point] is Backing.BIND_MOUNT else "volume"
    return f"the {noun} at {point}"


def _choose_mount_point(storage: ServiceStorage, place: Place) -> str:
    """Return the point of the mount that holds the data, since that would cover any above it; or else the data folder itself.

    The server is known to start with a volume that the copy has added. But Docker fills a volume only once, so one that covers files of
    the image would hide those of each later image.
    """
    if place.backing is not Backing.LAYER or place.point in storage.empty_points:
        return place.point
    return place.folder


def _write_action(place: Place, point: str, services: Sequence[str]) -> str:
    volume = "a new named volume" if len(services) == 1 else "a new named volume for each"
    if point == "/":
        return f"Move the data of {format_name_list(services)} to a folder of its own, and mount {volume} there"
    if place.backing is Backing.TMPFS:
        return f"Replace the tmpfs at {point} in {format_name_list(services)} by {volume}, after saving the existing data"
    return f"Mount {volume} at {point} in {format_name_list(services)}, and first move the existing data into it"


def _write_caution(place: Place) -> str:
    is_in_volume = place.backing in (Backing.ANONYMOUS_VOLUME, Backing.IMAGE_VOLUME)
    return RESCUE if is_in_volume else ""


def _find_obstacle(storage: ServiceStorage, place: Place) -> str:
    """Return why no override can safely mount a volume there, or ""."""
    if storage.containers > 1:
        return "the containers of one service would share the volume, so each needs a service of its own"
    if place.backing is Backing.TMPFS:
        return "an override cannot remove a tmpfs"
    if storage.borrows_mounts:
        return "a volume of its own could hide one that the service shares through volumes_from"
    point = _choose_mount_point(storage, place)
    if place.backing is not Backing.LAYER or point in storage.empty_points:
        return ""
    if SHARED_FOLDER.fullmatch(point):
        return f"a volume at {point} would also cover the image's own files"
    if storage.user and point != place.point:
        return (
            f"a new volume at {point} belongs to root unless the image has that folder, so first let the image create it for {storage.user}"
        )
    return ""
