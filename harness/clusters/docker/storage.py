"""Adds to the facts about containers where they write data, and which of their mounts a restart empties."""

from __future__ import annotations

import inspect
import json
import os
from collections.abc import Mapping
from typing import Any

import msgspec

from splitbrain.harness.clusters.attached.data_folders import derive_data_folders, has_data_named_by_host
from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.engine import Engine, run_labels
from splitbrain.harness.clusters.docker.helper import run_once
from splitbrain.harness.clusters.docker.images import helper_tag
from splitbrain.harness.core.protocols.containers import Container, parse_start_time
from splitbrain.harness.core.util import file_probe

MEMORY_KINDS = ("tmpfs", "ramfs")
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
    done = run_once(engine, command, run_labels(f"once{os.getpid()}", 0, "once"))
    return probed if done.code else dict(json.loads(done.out))


def add_storage(engine: Engine, container: Container, inspection: Inspected, probed: Mapping[str, Any]) -> Container:
    """Return the facts with the container's `mounts`, and with what its files show about its data."""
    mounts = parse_mounts(probed["mountinfo"], inspection) or list_declared_mounts(engine, inspection)
    container = msgspec.structs.replace(container, mounts=mounts, hides_files=not probed["is_complete"])
    opened, changed = ([path.encode(errors="replace").decode() for path in probed[key]] for key in ("opened", "changed"))
    is_named = has_data_named_by_host(inspection.get("Config", {}).get("Hostname", ""), opened)
    return msgspec.structs.replace(container, data_folders=derive_data_folders(container, opened, changed), names_data_by_host=is_named)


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
