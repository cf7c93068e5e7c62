"""How the user's files start a service, with variables unexpanded, and what the override changes about it."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from splitbrain.harness.clusters.docker.compose.model import Model, escape_dollars, unescape_dollars
from splitbrain.harness.core.events.projects import ServiceLaunch
from splitbrain.harness.core.secrets.written_secrets import has_written_secret
from splitbrain.harness.run.overrides.definitions import ComposeFiles, Definition
from splitbrain.harness.run.overrides.documents import Replacement
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.lock import Lock
from splitbrain.harness.run.overrides.project import Project

Command = str | list[str]
COMMAND_KEYS = ("entrypoint", "command")
OWN_VARIABLES = "has variables of an included file, which may have other values in an override"


class Insertion(NamedTuple):
    """A text that the override puts into an entry point or a command, in place of `replaces`."""

    text: str
    replaces: str = ""


@dataclass
class Service:
    """A service, and its part of the override. All texts are in Compose's syntax, where `$$` is a dollar sign.

    written     the entry point, command, environment, volumes and profiles in the user's files
    scoped      the keys and environment variables among these that are from a file with variables of its own
    changed     the keys of the override, except mounts
    configs     path in the container -> the content of a file that Compose puts there
    volumes     path in the container -> the key of a new named volume
    lock        that of the override, if it has one
    insertions, variable_edits  what the changes to its commands and its environment are meant to do
    """

    name: str
    project: Project
    launch: ServiceLaunch
    written: dict[str, Any]
    scoped: set[str]
    changed: dict[str, Any] = field(default_factory=dict)
    configs: dict[str, str] = field(default_factory=dict)
    volumes: dict[str, str] = field(default_factory=dict)
    lock: Lock | None = None
    insertions: list[Insertion] = field(default_factory=list)
    variable_edits: list[tuple[str, Callable[[str], str]]] = field(default_factory=list)

    @property
    def settings(self) -> Model:
        """The resolved settings, without the override. They may have secrets."""
        return dict(self.project.model["services"].get(self.name, {}))

    def get_command(self, key: str) -> Command:
        """Return the effective "entrypoint" or "command"."""
        command = select_command(self.written | self.changed, key, self.launch)
        if command is None:
            raise Unwritable(f"the image of {self.name} has a password in its {key}")
        return command

    def has_own_variables(self, key: str, text: str) -> bool:
        """Return whether the text of a key or an environment variable could mean something else in the override."""
        return key in self.scoped and "$" in text.replace("$$", "")

    def get_variable(self, name: str) -> str:
        """Return the value of an environment variable, or "" if the container has none."""
        variables = self.written.get("environment", {}) | self.changed.get("environment", {})
        if name in variables:
            return f"${{{name}:-}}" if variables[name] is None else str(variables[name])
        if name in self.launch.variables:
            raise Unwritable(f"{self.name} takes {name} from an env_file or its image, so it must be changed there")
        return ""

    def resolve_variable(self, name: str) -> str:
        """Return the value that Compose gives an environment variable, or "". It may be a secret."""
        variables = self.settings.get("environment", {})
        return unescape_dollars(str(variables.get(name) or ""))

    def set_variable(self, name: str, value: str) -> None:
        """Set an environment variable in the override, whatever value it has."""
        self.changed.setdefault("environment", {})[name] = value
        self.variable_edits.append((name, lambda _: value))

    def edit_variable(self, name: str, edit: Callable[[str], str]) -> None:
        """Repeat an environment variable in the override, with a change."""
        value = self.get_variable(name)
        if has_written_secret(value):
            raise Unwritable(f"{name} of {self.name} has a password, which the file would repeat; move that into a variable")
        if self.has_own_variables(name, value):
            raise Unwritable(f"{name} of {self.name} {OWN_VARIABLES}")
        self.changed.setdefault("environment", {})[name] = edit(value)
        self.variable_edits.append((name, edit))

    def list_mounts(self) -> list[dict[str, Any]]:
        """Return the new mounts, as Compose should resolve them."""
        mounts = [{"type": "volume", "source": key, "target": escape_dollars(target)} for target, key in self.volumes.items()]
        return [*mounts, self.lock.mount] if self.lock else mounts

    def list_configs(self) -> list[dict[str, str]]:
        """Return the new entries of the key `configs`."""
        return [{"source": name_config(content), "target": escape_dollars(target)} for target, content in self.configs.items()]


def select_command(keys: dict[str, Any], key: str, launch: ServiceLaunch) -> Command | None:
    """Return the "entrypoint" or "command" that Docker gives a service with these keys; None if it is the image's, and has a secret."""
    value: Command | None = keys.get(key)
    if value is not None:
        return value
    if keys.get("entrypoint") is not None:  # Docker then drops the image's command
        return []
    from_image = launch.entrypoint if key == "entrypoint" else launch.command
    if from_image is None or has_written_secret(" ".join(from_image)):
        return None
    return list(map(escape_dollars, from_image))


def make_digest(content: str) -> str:
    """Return a part of a name that no other content has, so that an override does not replace what an earlier one has added."""
    return hashlib.sha256(content.encode()).hexdigest()[:8]


def name_config(content: str) -> str:
    """Return the key of a file under the top-level `configs`."""
    return f"fix-{make_digest(content)}"


def read_service(name: str, project: Project, files: ComposeFiles, launch: ServiceLaunch) -> Service:
    """Return a service as all the project's files together define it."""
    return Service(name, project, launch, *_merge(files.list_definitions(name)))


def _merge(definitions: Sequence[Definition]) -> tuple[dict[str, Any], set[str]]:
    """Return `Service.written` and `Service.scoped`."""
    merged: dict[str, Any] = {}
    is_scoped: dict[str, bool] = {}
    for keys, has_own_variables in definitions:
        if isinstance(keys, Replacement):
            merged = {}
        replacing = {key: keys[key] for key in (*COMMAND_KEYS, "profiles") if key in keys}
        merged |= replacing
        merged.setdefault("volumes", []).extend(keys.get("volumes") or ())
        variables = keys.get("environment", {})
        if variables is None or isinstance(variables, Replacement):
            merged.pop("environment", None)
        if isinstance(variables, list):
            assignments = (text.partition("=") for text in variables)
            variables = {name: value if equals else None for name, equals, value in assignments}
        merged.setdefault("environment", {}).update(variables or {})
        is_scoped |= dict.fromkeys([*replacing, *(variables or ())], has_own_variables)
    return merged, {key for key in is_scoped if is_scoped[key]}
