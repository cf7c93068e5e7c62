"""Describes containers for the search for secrets."""

from __future__ import annotations

import contextlib
import posixpath
import re
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.attach import PROJECT, SERVICE
from splitbrain.harness.clusters.docker.container_files import open_files
from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.core.secret_search import MAX_FILE_BYTES, SECRETS_FOLDER, Settings, register_settings

MAX_FILES = 20  # of one container
Inspection = Mapping[str, Any]

_files_by_start: dict[tuple[str, str], dict[str, str]] = {}  # a project is inspected many times, and reading a file is slow


def register_container_secrets(engine: Engine, containers: Collection[str]) -> None:
    """Mask the secrets of these containers from now on, and of all others in their Compose projects, running or not."""
    with engine.translate_errors("reading the containers' settings"):
        inspections = _inspect_existing(engine, containers)
        projects = {(each["Config"].get("Labels") or {}).get(PROJECT) for each in inspections.values()}
        for project in filter(None, projects):
            members = {each["Id"] for each in engine.api.containers(all=True, filters={"label": [f"{PROJECT}={project}"]})}
            inspections |= _inspect_existing(engine, members - inspections.keys())
        register_settings(read_settings(engine, inspection) for inspection in inspections.values())


def _inspect_existing(engine: Engine, containers: Collection[str]) -> dict[str, Inspection]:
    inspections = {}
    for container in containers:
        with contextlib.suppress(NotFound):
            inspection = engine.api.inspect_container(container)
            inspections[inspection["Id"]] = inspection
    return inspections


def describe_container(inspection: Inspection) -> Settings:
    """Return a container's settings without its files, given its `docker inspect` output."""
    config = inspection["Config"]
    labels = config.get("Labels") or {}
    return Settings(
        names=[inspection.get("Name", "").lstrip("/"), config.get("Hostname", ""), labels.get(SERVICE, "")],
        variables=dict(text.partition("=")[::2] for text in config.get("Env") or ()),
        commands=[[inspection.get("Path", ""), *(inspection.get("Args") or ())], (config.get("Healthcheck") or {}).get("Test") or ()],
    )


def read_settings(engine: Engine, inspection: Inspection) -> Settings:
    """Return a container's settings with the files that it names or mounts. Docker's exceptions propagate."""
    settings = describe_container(inspection)
    start = inspection["Id"], inspection["State"].get("StartedAt", "")
    if start not in _files_by_start:
        files = {}
        for wanted in _list_paths(settings, inspection)[:MAX_FILES]:
            for path, file in open_files(engine, inspection["Id"], wanted, MAX_FILE_BYTES):
                with contextlib.suppress(UnicodeDecodeError):
                    files[path] = file.read().decode()
        _files_by_start[start] = files
    return replace(settings, files=_files_by_start[start])


def _list_paths(settings: Settings, inspection: Inspection) -> list[str]:
    mounted = [mount["Destination"] for mount in inspection.get("Mounts") or ()]
    words = [word for command in settings.commands for word in re.findall(r"[\w./-]+", " ".join(command))]
    named = [word for word in words if not word.endswith(".sh")]  # an image's own scripts have none of the user's passwords
    paths = [path for path in (*settings.variables.values(), *mounted, *named) if path == SECRETS_FOLDER or settings.is_worth_reading(path)]
    folder = inspection["Config"].get("WorkingDir") or "/"
    return list(dict.fromkeys(posixpath.join(folder, path) for path in paths if path))
