"""Adds to the facts about containers where they write data, and which of their mounts a restart empties."""

from __future__ import annotations

import inspect
import json
import posixpath
from collections.abc import Mapping
from typing import Any

import msgspec

from splitbrain.harness.clusters.attached.data_folders import derive_data_folders, select_data_files, select_database_files
from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.engine.engine import Engine, make_once_labels
from splitbrain.harness.clusters.docker.engine.helper import run_once
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.engine.labels import SERVICE
from splitbrain.harness.core.protocols.containers import Container, parse_start_time
from splitbrain.harness.core.util import file_probe

MEMORY_KINDS = ("tmpfs", "ramfs")
SHORT_ID_LENGTH = 12
NOTHING_PROBED: Mapping[str, Any] = {"mountinfo": "", "opened": (), "changed": (), "is_complete": False}


def probe_files(
    engine: Engine, inspections: Mapping[str, Inspected], pids: Mapping[str, list[int]], is_local: bool
) -> dict[str, Mapping[str, Any]]:
    """Return node -> the result of `probe_container`. With `is_local`, the pids are those of this machine."""
    requests = {}
    for node, inspection in inspections.items():
        state = inspection["State"]
        # The main process comes first, because one that `exec` is just starting still has the host's mounts.
        own = dict.fromkeys(filter(None, [state.get("Pid"), *pids[node]]))
        requests[node] = (list(own), parse_start_time(state.get("StartedAt")))
    probed = {node: file_probe.probe_container(*request) if is_local else NOTHING_PROBED for node, request in requests.items()}
    if all(each["is_complete"] for each in probed.values()) or not engine.image_id(helper_tag()):
        return probed
    if not is_local and engine.probe_files is not None:  # the forwarder is running already
        return engine.probe_files(requests)
    command = ["python3", "-I", "-c", inspect.getsource(file_probe), json.dumps(requests)]
    done = run_once(engine, command, make_once_labels())
    return probed if done.code else dict(json.loads(done.out))


def add_storage(engine: Engine, container: Container, inspection: Inspected, probed: Mapping[str, Any]) -> Container:
    """Return the facts with the container's `mounts`, and with what its files show about its data."""
    mounts = parse_mounts(probed["mountinfo"], inspection) or list_declared_mounts(engine, inspection)
    container = msgspec.structs.replace(container, mounts=mounts, hides_files=not probed["is_complete"])
    opened, changed = ([path.encode(errors="replace").decode() for path in probed[key]] for key in ("opened", "changed"))
    files, host_name = select_data_files(opened), _find_generated_host_name(inspection)
    return msgspec.structs.replace(
        container,
        data_folders=derive_data_folders(container, opened, changed),
        open_data_files=files,
        database_files=select_database_files([*opened, *changed]),
        generated_host_name=host_name,
        names_data_by_host=bool(host_name) and any(host_name in path for path in files),
        host_places=_locate_mounts(probed["mountinfo"], inspection),
    )


def _find_generated_host_name(inspection: Inspected) -> str:
    """Docker takes the beginning of the container's id, or that of the container whose network it uses."""
    name = str(inspection.get("Config", {}).get("Hostname", ""))
    network_owner = (inspection.get("HostConfig") or {}).get("NetworkMode", "").partition("container:")[2]
    return name if name in (inspection.get("Id", "")[:SHORT_ID_LENGTH], network_owner[:SHORT_ID_LENGTH]) else ""


def _locate_mounts(mountinfo: str, inspection: Inspected) -> dict[str, str]:
    """Return `Container.host_places`. The mount table also sees through links, and through volumes that stand for a host folder."""
    requested = (inspection.get("HostConfig") or {}).get("Mounts") or ()
    subpaths = {mount["Target"]: (mount.get("VolumeOptions") or {}).get("Subpath", "") for mount in requested}
    places = {
        mount["Destination"]: posixpath.normpath(posixpath.join(mount["Source"], subpaths.get(mount["Destination"], "")))
        for mount in inspection.get("Mounts") or ()
        if mount.get("RW") and mount.get("Source")
    }
    for line in mountinfo.splitlines():
        device, root, point = map(file_probe.unescape_path, line.split(" ")[2:5])
        if point in places:
            places[point] = device + root
    return places


def find_uninspected_sharers(engine: Engine, inspections: Mapping[str, Inspected]) -> dict[str, dict[str, dict[str, str]]]:
    """Return node -> its `Container.uninspected_sharers`."""
    inspected = {inspection["Id"] for inspection in inspections.values()}
    others = [other for other in engine.api.containers() if other["Id"] not in inspected]
    sharers: dict[str, dict[str, dict[str, str]]] = {node: {} for node in inspections}
    for node, inspection in inspections.items():
        own_points = _map_writable_sources(inspection)
        for other in others:
            if other.get("ImageID") != inspection.get("Image"):
                continue
            name = (other.get("Labels") or {}).get(SERVICE) or other["Names"][0].lstrip("/")
            for source, point in _map_writable_sources(other).items():
                if source in own_points:
                    sharers[node].setdefault(own_points[source], {})[name] = point
    return sharers


def _map_writable_sources(container: Inspected) -> dict[str, str]:
    """Return a volume's name, or a path on the host -> its mount point."""
    mounts = [mount for mount in container.get("Mounts") or () if mount.get("RW") and mount.get("Type") in ("volume", "bind")]
    return {mount.get("Name") or mount["Source"]: mount["Destination"] for mount in mounts}


def parse_mounts(mountinfo: str, inspection: Inspected) -> dict[str, str]:
    """Return `Container.mounts`, given the container's mount table."""
    binds = {mount["Destination"] for mount in inspection.get("Mounts") or () if mount.get("Type") == "bind"}
    mounts = {}
    for line in mountinfo.splitlines():
        # A line is "ID PARENT DEVICE ROOT POINT OPTIONS ... - TYPE SOURCE OPTIONS" (see proc(5)).
        root, point = map(file_probe.unescape_path, line.split(" ")[3:5])
        kind = line.partition(" - ")[2].partition(" ")[0]
        # A tmpfs of the host outlives the container. The Engine's own folder, with its ordinary volumes, can be on one.
        is_hosts = point == "/" or point in binds or root.endswith("/_data")
        if not file_probe.KERNEL_MOUNT.fullmatch(point) or point == "/dev":
            mounts[point] = "" if is_hosts else _describe_loss(kind)
    return mounts


def list_declared_mounts(engine: Engine, inspection: Inspected) -> dict[str, str]:
    """Return `Container.mounts` from the Engine's records, for a container whose mount table cannot be read."""
    kinds = dict.fromkeys(["/dev", *((inspection.get("HostConfig") or {}).get("Tmpfs") or ())], "tmpfs")
    for mount in inspection.get("Mounts") or ():
        kind = mount.get("Type", "")
        if kind == "volume":
            kind = (engine.api.inspect_volume(mount["Name"]).get("Options") or {}).get("type", "")
        kinds[mount["Destination"]] = kind
    return {"/": ""} | {point: _describe_loss(kind) for point, kind in kinds.items()}


def _describe_loss(kind: str) -> str:
    return f"a {kind}, which a restart empties" if kind in MEMORY_KINDS else ""
