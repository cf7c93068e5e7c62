"""Describes containers for the search for secrets."""

from __future__ import annotations

import contextlib
import json
import os
import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.compose.labelled_files import describe_origin
from splitbrain.harness.clusters.docker.compose.mounted_folders import SYSTEM_FOLDER, describe_files, describe_folder, is_settings_file
from splitbrain.harness.clusters.docker.compose.origins import Origins, describe_env_files, read_origins
from splitbrain.harness.clusters.docker.engine.container_files import open_files
from splitbrain.harness.clusters.docker.engine.engine import RUN, Engine, is_owner_alive
from splitbrain.harness.clusters.docker.engine.labels import CONFIG_FILES, PROJECT, SERVICE, WORKING_DIR
from splitbrain.harness.core.secrets.private_values import list_tokens
from splitbrain.harness.core.secrets.secret_search import MAX_FILE_BYTES, SECRETS_FOLDER, Settings, register_settings

MAX_FILES = 20  # of one container
MAX_FETCHED_BYTES = 2 << 20  # of a mount that is not on this machine, or that we may not read
LOCAL_HOST = "127.0.0.1"
Inspection = Mapping[str, Any]

_files_by_start: dict[tuple[str, str], dict[str, str]] = {}  # a project is inspected many times, and reading a file is slow
_fetched_mounts: dict[tuple[str, str], list[Settings]] = {}


def register_container_secrets(engine: Engine, containers: Collection[str]) -> None:
    """Mask the secrets of these containers from now on, and of all others in their Compose projects, running or not."""
    with engine.translate_errors("reading the containers' settings"):
        inspections = _inspect_existing(engine, containers)
        projects = {(each["Config"].get("Labels") or {}).get(PROJECT) for each in inspections.values()}
        for project in filter(None, projects):
            members = {each["Id"] for each in engine.api.containers(all=True, filters={"label": [f"{PROJECT}={project}"]})}
            inspections |= _inspect_existing(engine, members - inspections.keys())
        env_files = {file for inspection in inspections.values() for file in _find_origins(inspection).env_files}
        containers_settings = [_add_origins(engine, inspection, read_settings(engine, inspection)) for inspection in inspections.values()]
        mounted = [settings for inspection in inspections.values() for settings in _describe_mounts(engine, inspection)]
        register_settings([*containers_settings, *mounted, *describe_env_files(sorted(env_files))])


def _describe_mounts(engine: Engine, inspection: Inspection) -> Iterator[Settings]:
    """Describe the files of settings in a container's mounts, except in writable volumes, which hold data."""
    is_copy = _is_of_live_copy(inspection["Config"].get("Labels") or {})  # what it can write is a copy of what has been searched
    for mount in inspection.get("Mounts") or ():
        source, is_bind = mount.get("Source", ""), mount.get("Type") == "bind"
        if (mount.get("RW", True) and (is_copy or not is_bind)) or (is_bind and SYSTEM_FOLDER.fullmatch(source)):
            continue
        if is_bind and engine.host == LOCAL_HOST and os.access(source, os.R_OK):
            yield from describe_folder(source)
            continue
        if (place := (inspection["Id"], mount["Destination"])) not in _fetched_mounts:
            # The Engine hands out a folder only as a whole, so it must be small.
            files = open_files(engine, inspection["Id"], mount["Destination"], MAX_FETCHED_BYTES)
            texts = {path: file.read().decode("utf-8-sig", "replace") for path, file in files if is_settings_file(path)}
            _fetched_mounts[place] = describe_files(texts)
        yield from _fetched_mounts[place]


def _inspect_existing(engine: Engine, containers: Collection[str]) -> dict[str, Inspection]:
    inspections = {}
    for container in containers:
        with contextlib.suppress(NotFound):
            inspection = engine.api.inspect_container(container)
            inspections[inspection["Id"]] = inspection
    return inspections


def _find_origins(inspection: Inspection) -> Origins:
    """Read the files that a container's labels name. If they are not on this machine, any of its values may be from a private place."""
    labels = inspection["Config"].get("Labels") or {}
    if _is_of_live_copy(labels) or WORKING_DIR not in labels:
        return Origins(frozenset(), (), ())
    if RUN in labels:  # a kept copy, whose file spells out all values
        return Origins(frozenset(), (), (SECRETS_FOLDER,))
    origin, folder = describe_origin(labels), labels[WORKING_DIR]
    origins = read_origins(origin.files, [*origin.env_files, os.path.join(folder, ".env")], folder)
    return origins if origin.files else origins._replace(secret_paths=(SECRETS_FOLDER,))


def _is_of_live_copy(labels: Mapping[str, str]) -> bool:
    """Return whether a container belongs to a run in progress, which has found its secrets in the original's files."""
    return RUN in labels and is_owner_alive(labels)


def _add_origins(engine: Engine, inspection: Inspection, settings: Settings) -> Settings:
    """Return the settings with what is public about them: that which the Compose files or the image spell out."""
    config = inspection["Config"]
    labels = config.get("Labels") or {}
    if _is_of_live_copy(labels):
        return settings
    public = set(_find_origins(inspection).public)
    with contextlib.suppress(NotFound):
        public.update(list_tokens(json.dumps(engine.api.inspect_image(inspection["Image"]).get("Config"), ensure_ascii=False)))
    places = [config.get("Image"), config.get("User"), config.get("WorkingDir"), *map(labels.get, (PROJECT, WORKING_DIR, CONFIG_FILES))]
    places += [mount.get(key) for mount in inspection.get("Mounts") or () for key in ("Source", "Destination")]
    for name, network in ((inspection.get("NetworkSettings") or {}).get("Networks") or {}).items():
        places += [name, *(network.get("Aliases") or ())]
    return replace(settings, public=public, places=list(filter(None, places)))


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
    settings = replace(describe_container(inspection), secret_paths=_find_origins(inspection).secret_paths)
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
    # A secret from the environment is not mounted: Compose copies it into the container.
    paths = filter(settings.is_worth_reading, (*settings.variables.values(), *mounted, *named, *settings.secret_paths))
    folder = inspection["Config"].get("WorkingDir") or "/"
    return list(dict.fromkeys(posixpath.join(folder, path) for path in paths if path))
