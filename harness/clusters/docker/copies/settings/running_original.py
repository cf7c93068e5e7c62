"""Finds the running containers of a copy's original, and tells which of them the project's files have left behind."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.copies.settings.settings_files import list_project_containers
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.labels import PROJECT, SERVICE
from splitbrain.harness.clusters.docker.facts.container_image import inspect_image_of
from splitbrain.harness.core.protocols.copies import Copy

Inspection = Mapping[str, Any]


class RunningOriginal(NamedTuple):
    """The names of the running containers whose services the copy has too.

    changed_services  those that the copy starts otherwise, so that a setting may differ because the user has edited or overridden it
    """

    containers: tuple[str, ...]
    changed_services: frozenset[str]


def find_running_original(copy: Copy) -> RunningOriginal | None:
    """Return None if nothing of the original runs."""
    if not copy.original_projects:
        return None
    with contextlib.closing(Engine()) as engine, engine.translate_errors("looking for the original"):
        running = [each for each in list_project_containers(engine, copy.original_projects) if each["State"] == "running"]
        own = {each["Labels"][SERVICE]: each["Id"] for each in list_project_containers(engine, [copy.project])} if running else {}
        names, changed = [], set()
        for container in running:
            service = container["Labels"][SERVICE]
            if service not in own or container["Labels"][PROJECT] != running[0]["Labels"][PROJECT]:
                continue
            with contextlib.suppress(NotFound):
                inspection = engine.api.inspect_container(container["Id"])
                names.append(inspection["Name"].lstrip("/"))
                is_same = _describe_launch(engine, inspection) == _describe_launch(engine, engine.api.inspect_container(own[service]))
                if not is_same or max(_list_edit_times(inspection), default=0) > engine.to_local_time(inspection["State"]["StartedAt"]):
                    changed.add(service)
    return RunningOriginal(tuple(names), frozenset(changed)) if names else None


def _describe_launch(engine: Engine, container: Inspection) -> tuple[object, ...]:
    """The copy's build of an image has other labels, but the same layers. Compose 1 adds a variable to a container that it replaces."""
    variables = {text for text in container["Config"]["Env"] or () if not text.startswith("affinity:")}
    shared = {mount["Destination"] for mount in container["Mounts"] if mount["Type"] == "bind" and not mount["RW"]}
    layers = inspect_image_of(engine.api, container)["RootFS"].get("Layers")
    return container["Path"], container["Args"], variables, shared, layers


def _list_edit_times(container: Inspection) -> Iterator[float]:
    """Yield when each mounted file was last changed, and each file directly in a folder that is mounted read-only."""
    for mount in container["Mounts"]:
        if mount["Type"] != "bind":
            continue
        with contextlib.suppress(OSError):  # the Engine may be on another machine
            if os.path.isfile(mount["Source"]):
                yield os.path.getmtime(mount["Source"])
            elif not mount["RW"]:
                with os.scandir(mount["Source"]) as entries:
                    yield from (entry.stat().st_mtime for entry in entries)
