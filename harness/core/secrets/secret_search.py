"""The search for a project's secrets, which feeds `masking.py`. Compose files, containers and pods are each described as `Settings`."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from itertools import pairwise

from splitbrain.harness.core.secrets.masking import find_url_passwords, register_names, register_secrets
from splitbrain.harness.core.secrets.password_syntax import find_stated_passwords, is_harmless, is_secret_name, split_name
from splitbrain.harness.core.secrets.private_values import find_opaque_tokens, find_private_parts, list_tokens

MIN_SECRET_LENGTH = 4
MAX_FILE_BYTES = 1 << 18
SECRETS_FOLDER = "/run/secrets"
SETTINGS_FILE = re.compile(
    r"[\w./-]*\.(?:conf|cnf|cfg|ini|ya?ml|json|toml|hcl|properties|env|acl|sh|sql|xml|pgpass)|/docker-entrypoint-initdb\.d/[\w.-]+\.js"
)
NAME_ENDINGS = ("user", "username", "name", "db", "database", "host", "hostname", "scope")
_NAME = re.compile(r"[\w.-]+")
_COMMENT = re.compile(r"^[ \t]*#.*", re.MULTILINE)


@dataclass(frozen=True)
class Settings:
    """What one service is started with.

    names      those of its container, service, host and project
    variables  its environment, labels and build arguments
    commands   the arguments of each
    files      path in the container -> text
    declared   values that are known to be secret, whatever they are called
    places     its image, paths, volumes and networks. They stay readable even if they come from a private place
    public     the tokens of its definition. All else in its variables and commands is from a private place; None if that is not so
    secret_paths  where it has mounted secrets outside SECRETS_FOLDER
    """

    names: Sequence[str] = ()
    variables: Mapping[str, str] = field(default_factory=dict)
    commands: Sequence[Sequence[str]] = ()
    files: Mapping[str, str] = field(default_factory=dict)
    declared: Sequence[str] = ()
    places: Sequence[str] = ()
    public: Set[str] | None = None
    secret_paths: Sequence[str] = ()

    def is_mounted_secret(self, path: str) -> bool:
        """Return whether Compose or Kubernetes has put a secret at this path."""
        return any(path == place or path.startswith(f"{place}/") for place in (SECRETS_FOLDER, *self.secret_paths))

    def list_naming_variables(self, path: str) -> list[str]:
        """Return each NAME for which NAME_FILE has this path."""
        return [name.removesuffix("_FILE") for name, value in self.variables.items() if value == path and name.endswith("_FILE")]

    def has_secret_in(self, path: str) -> bool:
        """Return whether the file at this path is a secret as a whole."""
        if naming := self.list_naming_variables(path):
            return any(map(is_secret_name, naming))
        return self.is_mounted_secret(path) and not holds_name(posixpath.basename(path))

    def is_worth_reading(self, path: str) -> bool:
        """Return whether the file at this path may have secrets."""
        return self.is_mounted_secret(path) or self.has_secret_in(path) or SETTINGS_FILE.fullmatch(path) is not None


def register_settings(services: Iterable[Settings]) -> None:
    """Mask the secrets of these services from now on, and keep their names readable."""
    services = list(services)
    names = [name for settings in services for name in _list_names(settings)]
    readable = "\n".join([*names, *(place for settings in services for place in settings.places)])
    known = set(list_tokens(readable))
    private = {part for settings in services for part in _list_private_parts(settings, known)}
    register_names(names)
    register_secrets({part for part in private if part not in readable}.union(*map(find_secrets, services)))


def _list_names(settings: Settings) -> list[str]:
    values = [value for name, value in settings.variables.items() if holds_name(name)]
    return [*settings.names, *filter(_NAME.fullmatch, values)]


def _list_private_parts(settings: Settings, known: Set[str]) -> Iterator[str]:
    """Yield what is secret because of where it came from."""
    for path, text in settings.files.items():
        name, *_ = settings.list_naming_variables(path) or [posixpath.basename(path)]
        if settings.is_mounted_secret(path) and not holds_name(name):
            yield from find_private_parts(name, _COMMENT.sub("", text), known)
    if settings.public is None:
        return
    known = known | settings.public
    for name, value in settings.variables.items():
        yield from find_private_parts(name, value, known)
    for command in settings.commands:
        yield from find_opaque_tokens(" ".join(command), known)


def find_secrets(settings: Settings) -> set[str]:
    """Return the secrets among a service's settings."""
    return {value for value in _list_candidates(settings) if len(value) >= MIN_SECRET_LENGTH and _may_be_secret(value)}


def _may_be_secret(value: str) -> bool:
    only_looks_like_variable = re.match(r"\$+[a-z]", value) is not None  # those of scripts are no candidates
    return only_looks_like_variable or not is_harmless(value)


def _list_candidates(settings: Settings) -> Iterator[str]:
    yield from settings.declared
    for name, value in settings.variables.items():
        if is_secret_name(name):
            yield value
            yield value.strip("\"'")  # Compose keeps the quotes of `- NAME="x"`, and a script may drop them
        if name.endswith("_PASSWORDS"):
            yield from value.split(",")
        if name.endswith(("_AUTH", "_CREDENTIALS")):
            yield from re.split("[:/]", value, maxsplit=1)[1:]  # after the user's name
        yield from _search_text(value)
    for command in settings.commands:
        yield from _search_command(command)
    for path, text in settings.files.items():
        is_one_value = "\n" not in text.strip() or "PRIVATE KEY" in text
        if is_one_value and settings.has_secret_in(path):
            yield text.strip()
        yield from _search_text(_COMMENT.sub("", text))


def _search_command(words: Sequence[str]) -> Iterator[str]:
    yield from _search_text(" ".join(words))
    # An argument may have spaces and quotes, at which a value in a text ends.
    for word, following in pairwise([*words, ""]):
        option, has_value, value = word.partition("=")
        if not option.startswith("--") or not is_secret_name(option):
            continue
        if has_value:
            yield value
        elif not following.startswith("-"):
            yield following


def _search_text(text: str) -> Iterator[str]:
    yield from find_stated_passwords(text)
    yield from find_url_passwords(text)


def holds_name(variable: str) -> bool:
    """Return whether a variable or file of this name holds the name of a user, database or host."""
    words = split_name(variable)
    return bool(words) and words[-1] in NAME_ENDINGS and not is_secret_name(variable)
