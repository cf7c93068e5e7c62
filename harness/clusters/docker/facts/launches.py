"""Records what a Compose override must know about each container, and what the project's files do not say. No secret is recorded."""

from __future__ import annotations

import contextlib
import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any

from docker.errors import APIError, NotFound

from splitbrain.harness.clusters.attached.facts import MAX_CONFIG_BYTES
from splitbrain.harness.clusters.docker.engine.container_files import read_small_file, stat_path
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts.container_image import inspect_image_of
from splitbrain.harness.clusters.docker.facts.facts import list_processes
from splitbrain.harness.clusters.docker.facts.storage import list_declared_mounts
from splitbrain.harness.core.events.projects import Launches, ServiceLaunch
from splitbrain.harness.core.protocols.containers import parse_start_time
from splitbrain.harness.core.protocols.server_programs import ServerProgram, list_server_programs
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.secrets.written_secrets import has_written_secret


@dataclass
class _RunningContainer:
    """Implements `RunningContainer` with Docker."""

    engine: Engine
    inspection: Mapping[str, Any]
    processes: Sequence[str]

    def has_file(self, path: str) -> bool:
        try:
            self._stat(path)
        except NotFound:
            return False
        return True

    def read_file(self, path: str) -> str | None:
        return read_small_file(self.engine, self.inspection["Id"], path, MAX_CONFIG_BYTES)

    def may_have_written(self, path: str) -> bool:
        mounts = self.inspection.get("Mounts") or ()
        if any(not mount["RW"] and PurePosixPath(path).is_relative_to(mount["Destination"]) for mount in mounts):
            return False
        return parse_start_time(self._stat(path)["mtime"]) > parse_start_time(self.inspection["Created"])

    def _stat(self, path: str) -> Mapping[str, Any]:
        return stat_path(self.engine, self.inspection["Id"], path)


def describe_launches(engine: Engine, nodes: Sequence[Node]) -> Launches:
    """Return how the nodes were started. A node whose container or image is gone is left out."""
    launches = {}
    for node in nodes:
        with contextlib.suppress(APIError):
            launches[node.name] = _inspect(engine, node)
    return Launches(launches)


def _inspect(engine: Engine, node: Node) -> ServiceLaunch:
    container = engine.api.inspect_container(node.label)
    config = container["Config"]
    inspected_image = inspect_image_of(engine.api, container)
    image = inspected_image.get("Config") or {}
    launch = ServiceLaunch(node.role, config["Image"], _keep_public(image.get("Entrypoint")), _keep_public(image.get("Cmd")))
    assignments = (text.partition("=") for text in config.get("Env") or ())
    launch.variables = [name for name, _, value in assignments if value]
    mounts = list_declared_mounts(engine, container)
    launch.mounts = {posixpath.normpath(point): bool(loss) for point, loss in mounts.items() if point != "/"}
    launch.image_volumes = sorted(map(posixpath.normpath, image.get("Volumes") or ()))
    listed = map(posixpath.normpath, (inspected_image.get("ContainerConfig") or {}).get("Volumes") or ())
    launch.unlisted_volumes = sorted(set(launch.image_volumes).difference(listed))
    running = _RunningContainer(engine, container, list_processes(engine, container))
    launch.has_shell = running.has_file("/bin/sh")
    main, path = _find_main_config(running.processes)
    if main and path:
        launch.program = main.name
        launch.config_path = posixpath.normpath(posixpath.join(config.get("WorkingDir") or "/", path))
    for program in sorted(list_server_programs(), key=lambda program: program is main):  # the main one has the last word
        program.complete_launch(launch, running)
    return launch


def _find_main_config(processes: Sequence[str]) -> tuple[ServerProgram | None, str]:
    """Return the program of the first process that can have a main configuration, and the path of that."""
    for argv in filter(None, map(str.split, processes)):
        for program in list_server_programs():
            if (path := program.find_config(argv)) is not None:
                return program, path
    return None, ""


def _keep_public(words: list[str] | None) -> list[str] | None:
    words = words or []
    return None if has_written_secret(" ".join(words)) else words
