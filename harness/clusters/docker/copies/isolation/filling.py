"""Runs `host_files.py` in a helper container, which sees the files of the Engine's host, whoever owns them and wherever that host is."""

from __future__ import annotations

import inspect
import json
import os
from collections.abc import Mapping, Sequence
from typing import Any

from docker.errors import APIError
from docker.types import Mount

from splitbrain.harness.clusters.docker.compose.model import escape_dollars
from splitbrain.harness.clusters.docker.copies.isolation import host_files
from splitbrain.harness.clusters.docker.copies.isolation.binds import STAGE, is_within, list_binds
from splitbrain.harness.clusters.docker.copies.isolation.host_files import MISSING, PathFacts
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import run_once
from splitbrain.harness.clusters.docker.engine.host_paths import find_host_path
from splitbrain.harness.core.errors import SetupError

COPY_CAPABILITIES = ("CHOWN", "FOWNER", "FSETID", "MKNOD")
# The services mount the staged copies by the volume's path. Under WSL 2, Docker Desktop may look that up in the user's distribution, and
# mount an empty folder. So the helper mounts it in that way too, and compares.
STAGE_BY_PATH = f"{STAGE}-by-path"
DESKTOP_PREFIX = "/host_mnt"  # where Docker Desktop's virtual machine has the user's files


def survey_engine_host(engine: Engine, copy_id: str, paths: Mapping[str, bool], project_folder: str) -> dict[str, PathFacts]:
    """Do what `host_files.survey_paths` does, on the Engine's host."""
    facts = dict.fromkeys(paths, PathFacts(MISSING))
    targets = {path: f"/source/{index}" for index, path in enumerate(paths)}
    with engine.translate_errors("examining the bind mounts"):
        absent = [path for path in paths if is_within(path, project_folder) and not os.path.lexists(path)]
        if absent and "Docker Desktop" in str(engine.api.info().get("OperatingSystem")):  # under WSL 2, a mount would create them
            targets = {path: target for path, target in targets.items() if path not in absent}
        while targets:
            mounts = [_mount_read_only(path, target) for path, target in targets.items()]
            request = {target: paths[path] for path, target in targets.items()}
            try:
                answer = json.loads(_run_helper(engine, copy_id, "survey", request, mounts))
            except APIError as error:  # the Engine names one missing path at a time
                named = str(error.explanation).partition("source path does not exist: ")[2]
                if not targets.pop(named.removeprefix(DESKTOP_PREFIX), None):
                    raise
            else:
                return facts | {path: PathFacts(*answer[target]) for path, target in targets.items()}
    return facts


def fill_private_copies(engine: Engine, blueprint: Blueprint) -> None:
    """Copy the sources of the writable bind mounts, and point the staged mounts at their copies."""
    if not blueprint.seeds and not blueprint.staged:
        return
    with engine.translate_errors("copying the bind mounts"):
        mounts = [Mount(f"/volume/{key}", _create_volume(engine, blueprint, key), no_copy=True) for key in blueprint.seeds]
        destinations = {f"/volume/{key}": path for key, path in blueprint.seeds.items()}
        destinations |= {STAGE + path: path for path, exists in blueprint.staged.items() if exists}
        staged = [bind for bind in list_binds(blueprint.model) if is_within(bind.path, STAGE)]
        if blueprint.staged:  # even if only a pending change mounts them
            stage = engine.api.create_volume(f"{blueprint.project}-files", labels=blueprint.make_labels("volume"))
            mounts += [Mount(STAGE, stage["Name"], no_copy=True), _mount_read_only(stage["Mountpoint"], STAGE_BY_PATH)]
            for bind in staged:
                bind.mount["source"] = escape_dollars(stage["Mountpoint"] + bind.path.removeprefix(STAGE))
        request: dict[str, Any] = {"empty": [], "copies": [], "needed": [bind.path for bind in staged], "stage": STAGE}
        request["stage_by_path"] = STAGE_BY_PATH
        for index, (destination, path) in enumerate(destinations.items()):
            source = f"/source/{index}{path}"  # one path may lie within another, and an error should show it
            mounts.append(_mount_read_only(path, source))
            request["empty" if path in blueprint.emptied else "copies"].append((source, destination))
        try:
            _run_helper(engine, blueprint.id, "copy", request, mounts)
        except APIError as error:
            if blueprint.staged and stage["Mountpoint"] in str(error.explanation):
                raise _explain_failure(f"{host_files.STAGE_NOT_FOUND} {', '.join(blueprint.staged)}") from error
            raise
        blueprint.notes += _describe_writers(engine, [path for path in destinations.values() if path not in blueprint.emptied])


def _mount_read_only(path: str, target: str) -> Mount:
    return Mount(target, path, type="bind", read_only=True)  # unlike an entry of `binds`, this creates no missing source


def _create_volume(engine: Engine, blueprint: Blueprint, key: str) -> str:
    """Create a volume of the model as Compose would, so that it adopts the volume. Return its name."""
    volume = blueprint.model["volumes"][key]
    labels = blueprint.make_labels("volume") | volume.get("labels", {})
    labels |= {"com.docker.compose.project": blueprint.project, "com.docker.compose.volume": key}
    engine.api.create_volume(volume["name"], driver="local", driver_opts=volume.get("driver_opts"), labels=labels)
    return str(volume["name"])


def _run_helper(engine: Engine, copy_id: str, action: str, request: object, mounts: Sequence[Mount]) -> str:
    command = ["python3", "-I", "-c", inspect.getsource(host_files), action, json.dumps(request)]
    result = run_once(engine, command, run_labels(copy_id, 0, "once"), {"mounts": list(mounts), "cap_add": COPY_CAPABILITIES})
    if result.code:
        raise _explain_failure(result.err.strip().rpartition("\n")[2])
    return result.out


def _explain_failure(reason: str) -> SetupError:
    hint = "mount it read-only or as a named volume, in the file or in an override file"
    return SetupError(f"a bind mount cannot be copied: {reason}", "nothing was started", hint)


def _describe_writers(engine: Engine, paths: Sequence[str]) -> list[str]:
    """Return a note if running containers can write to the copied paths."""
    writers, written = set(), set()
    for container in engine.api.containers():
        for mount in container.get("Mounts") or ():
            source = find_host_path(mount.get("Source", ""), mount.get("Destination", ""), container.get("Labels") or {}, paths)
            if not source or not mount.get("RW"):
                continue
            if shared := [path for path in paths if is_within(path, source) or is_within(source, path)]:
                writers.add(container["Names"][0].lstrip("/"))
                written.update(shared)
    if not writers:
        return []
    return [f"files from {', '.join(sorted(written))} may be torn: they were copied while {', '.join(sorted(writers))} could write there"]
