"""Describes a Compose file for the search for secrets, before it has any containers."""

from __future__ import annotations

import contextlib
import json
import posixpath
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.docker.compose.model import Model, unescape_dollars
from splitbrain.harness.clusters.docker.compose.mounted_folders import describe_folder
from splitbrain.harness.clusters.docker.compose.origins import describe_env_files, read_origins
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.secrets.secret_search import MAX_FILE_BYTES, SECRETS_FOLDER, Settings, register_settings
from splitbrain.harness.core.settings.set_up_values import describe_set_up

PLACE_KEYS = (
    "image", "container_name", "domainname", "user", "working_dir", "volumes", "networks", "network_mode", "extra_hosts", "profiles",
)  # fmt: skip


def register_file_secrets(model: Model, source: CopySource) -> None:
    """Mask the secrets of a resolved project, of its files with variables, its folders and its set-up command from now on."""
    origins = read_origins(source.files, source.variable_files, source.folder)
    services = [replace(_describe_service(model, name), public=origins.public) for name in model["services"]]
    secrets = {name: _read_file(definition).strip() for name, definition in model.get("secrets", {}).items()}
    places = [model.get("name", ""), source.folder, *source.files]
    places += [each["name"] for key in ("volumes", "networks") for each in model.get(key, {}).values() if each and "name" in each]
    project = [Settings(commands=[[source.set_up]], places=places), Settings(variables=secrets, public=frozenset())]
    project.append(replace(describe_set_up(source.set_up), public=origins.public))
    folders = [settings for path in dict.fromkeys(_list_folders(model)) for settings in describe_folder(path)]
    register_settings([*services, *project, *folders, *describe_env_files(origins.env_files)])


def _list_folders(model: Model) -> Iterator[str]:
    """Yield the paths that the services mount, and those from which their images are built."""
    for service in model["services"].values():
        binds = [mount for mount in service.get("volumes", ()) if mount["type"] == "bind"]
        yield from (unescape_dollars(mount["source"]) for mount in binds if mount.get("source"))  # a blank one is refused later
        if context := (service.get("build") or {}).get("context"):
            yield unescape_dollars(context)


def _describe_service(model: Model, name: str) -> Settings:
    service = model["services"][name]
    variables = {}
    for section in ((service.get("build") or {}).get("args"), service.get("labels"), service.get("environment")):
        variables.update(_read_variables(section or {}))
    commands = [service.get("entrypoint"), service.get("command"), (service.get("healthcheck") or {}).get("test")]
    commands += [hook.get("command") for key in ("pre_start", "post_start", "pre_stop") for hook in service.get(key) or ()]
    settings = Settings([name, service.get("hostname", "")], variables, [_read_command(command) for command in commands if command])
    places = [json.dumps(service[key], ensure_ascii=False, default=str) for key in PLACE_KEYS if key in service]
    secret_paths = [path for path, _ in _list_files(model, {"secrets": service.get("secrets")})]
    settings = replace(settings, places=places, secret_paths=secret_paths)
    files = {path: _read_file(source) for path, source in _list_files(model, service) if settings.is_worth_reading(path)}
    return replace(settings, files=files)


def _read_variables(section: Mapping[str, Any] | list[str]) -> dict[str, str]:
    pairs = section.items() if isinstance(section, Mapping) else [text.partition("=")[::2] for text in section]
    return {name: unescape_dollars(str(value)) for name, value in pairs if value}


def _read_command(command: str | list[str]) -> list[str]:
    words = [command] if isinstance(command, str) else command
    return [unescape_dollars(str(word)) for word in words]


def _list_files(model: Model, service: Model) -> Iterator[tuple[str, Model]]:
    """Yield the path in the container and the definition of each of a service's secrets and configs."""
    for section, folder in (("secrets", SECRETS_FOLDER), ("configs", "/")):
        for given in service.get(section) or ():
            use = {"source": given} if isinstance(given, str) else given
            yield posixpath.join(folder, use.get("target") or use["source"]), model.get(section, {}).get(use["source"], {})


def _read_file(definition: Model) -> str:
    if "content" in definition:
        return unescape_dollars(definition["content"])
    path = Path(unescape_dollars(definition.get("file", "")))
    with contextlib.suppress(OSError, UnicodeDecodeError):  # it is looked for again in the container
        if path.is_file() and path.stat().st_size <= MAX_FILE_BYTES:
            return path.read_text(encoding="utf-8")
    return ""
