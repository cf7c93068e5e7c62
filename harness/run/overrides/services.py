"""Reads how the user's files start a service, with variables unexpanded, and collects what the override changes about it.

Compose cannot be asked: `config --no-interpolate` of version 1 rejects valid files, and copies the values of each `env_file`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from splitbrain.harness.clusters.docker.copies.blueprint import escape_dollars
from splitbrain.harness.clusters.docker.launches import ServiceLaunch
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.written_secrets import has_written_secret

Command = str | list[str]
MAX_DEPTH = 20  # of `extends` and `include`
RESET, OVERRIDE = "!reset", "!override"


class Unwritable(Exception):
    """A change cannot be written safely. The message says why, as a clause."""


@dataclass
class Service:
    """A service, and its part of the override. All texts are in Compose's syntax, where `$$` is a dollar sign.

    written  the entry point, command, environment and volumes in the user's files
    changed  the keys of the override, except mounts
    files    path in the container -> the content of a new file
    binds    path in the container -> a file of the user's
    volumes  path in the container -> the key of a new named volume
    """

    name: str
    source: CopySource
    launch: ServiceLaunch
    written: dict[str, Any]
    changed: dict[str, Any] = field(default_factory=dict)
    files: dict[str, str] = field(default_factory=dict)
    binds: dict[str, str] = field(default_factory=dict)
    volumes: dict[str, str] = field(default_factory=dict)

    def get_command(self, key: str) -> Command:
        """Return the effective "entrypoint" or "command"."""
        keys = self.written | self.changed
        value: Command | None = keys.get(key)
        if value is not None:
            return value
        if keys.get("entrypoint") is not None:  # Docker then drops the image's command
            return []
        from_image = self.launch.entrypoint if key == "entrypoint" else self.launch.command
        if from_image is None or has_written_secret(" ".join(from_image)):
            raise Unwritable(f"the image of {self.name} has a password in its {key}")
        return list(map(escape_dollars, from_image))

    def get_variable(self, name: str) -> str:
        """Return the value of an environment variable, or "" if the container has none."""
        variables = self.written.get("environment", {}) | self.changed.get("environment", {})
        if name in variables:
            return f"${{{name}:-}}" if variables[name] is None else str(variables[name])
        if name in self.launch.variables:
            raise Unwritable(f"{self.name} takes {name} from an env_file or its image, so it must be changed there")
        return ""

    def set_variable(self, name: str, value: str) -> None:
        """Set an environment variable in the override."""
        self.changed.setdefault("environment", {})[name] = value


def name_file(content: str, suffix: str) -> str:
    """Return a name that no other content has, so that services share equal files, and those of an earlier override stay mounted."""
    return f"fix-{hashlib.sha256(content.encode()).hexdigest()[:8]}{suffix}"


class _Replacement(dict[str, Any]):
    """A mapping that replaces that of earlier files, and is not merged with it."""


class _Loader(yaml.SafeLoader):  # type: ignore[misc]
    """Knows Compose's tags, and keeps words such as `no` and `010` as they are written."""

    def construct_override(self, node: yaml.Node) -> Any:
        if isinstance(node, yaml.MappingNode):
            return _Replacement({str(key): value for key, value in self.construct_mapping(node, deep=True).items()})
        if isinstance(node, yaml.SequenceNode):
            return self.construct_sequence(node, deep=True)
        return node.value


_Loader.add_constructor(RESET, lambda loader, node: None)
_Loader.add_constructor(OVERRIDE, _Loader.construct_override)
for _type in ("bool", "int", "float", "timestamp"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_type}", lambda loader, node: node.value)


def read_document(file: Path) -> dict[str, Any]:
    """Return the contents of a Compose file."""
    try:
        document = yaml.load(file.read_bytes(), _Loader) or {}
    except (OSError, yaml.YAMLError) as error:  # YAML's message quotes the file, which may have secrets
        raise Unwritable(f"{file.name} cannot be read as one YAML document") from error
    if not isinstance(document, dict):
        raise Unwritable(f"{file.name} is not a Compose file")
    return document


def list_included(document: dict[str, Any], folder: Path) -> list[Path]:
    """Return the files that a Compose file names under `include`. Their paths are relative to `folder`."""
    files = []
    for entry in document.get("include") or ():
        paths = entry["path"] if isinstance(entry, dict) else entry
        files += [folder / path for path in ([paths] if isinstance(paths, str) else paths)]
    return files


def read_service(name: str, source: CopySource, launch: ServiceLaunch) -> Service:
    """Return a service as all the project's files together define it."""
    definitions = [found for file in source.files for found in _list_definitions(name, Path(file), Path(source.folder), 0)]
    if not definitions:
        raise Unwritable(f"the Compose files have no service {name}")
    return Service(name, source, launch, _merge(definitions))


def _list_definitions(name: str, file: Path, folder: Path, depth: int) -> list[dict[str, Any]]:
    """Return what a file, and those to which it refers, say about a service. Later definitions override earlier ones."""
    if depth > MAX_DEPTH:
        raise Unwritable(f"the definition of {name} refers to itself")
    document = read_document(file)
    definitions = []
    for included in list_included(document, folder):
        definitions += _list_definitions(name, included, included.parent, depth + 1)
    own = (document.get("services") or {}).get(name)
    if own is None:
        return definitions
    base = own.get("extends") or {}
    if isinstance(base, str):
        base = {"service": base}
    if "file" in base:
        other = folder / base["file"]
        definitions += _list_definitions(base["service"], other, other.parent, depth + 1)
    elif base:
        definitions += _list_definitions(base["service"], file, folder, depth + 1)
    return [*definitions, own]


def _merge(definitions: Sequence[dict[str, Any]]) -> dict[str, Any]:
    merged: dict[str, Any] = {}
    for definition in definitions:
        if isinstance(definition, _Replacement):
            merged = {}
        merged |= {key: definition[key] for key in ("entrypoint", "command") if key in definition}
        merged.setdefault("volumes", []).extend(definition.get("volumes") or ())
        variables = definition.get("environment", {})
        if variables is None or isinstance(variables, _Replacement):
            merged.pop("environment", None)
        if isinstance(variables, list):
            assignments = (text.partition("=") for text in variables)
            variables = {name: value if equals else None for name, equals, value in assignments}
        merged.setdefault("environment", {}).update(variables or {})
    return merged
