"""Tells where a project's values come from, for the search for secrets.

Compose does not say that. But a value that the Compose files do not spell out has come from `.env`, an `env_file` or the shell. The files
with variables are read as well, since an application may load one by itself.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import yaml

from splitbrain.harness.clusters.docker.compose.model import escape_dollars, unescape_dollars
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.compose.scratch import choose_scratch_options
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.secrets.private_values import list_tokens
from splitbrain.harness.core.secrets.secret_search import SECRETS_FOLDER, Settings
from splitbrain.harness.core.secrets.settings_files import list_variables

MAX_FILE_BYTES = 1 << 22
SECTIONS = ("include", "extends", "env_file", "secrets")  # the keys below which a Compose file names other files


class Origins(NamedTuple):
    """What a project's files say about its values.

    public        the tokens that its Compose files spell out
    env_files     its files with variables
    secret_paths  where its containers may have Compose's secrets
    """

    public: frozenset[str]
    env_files: tuple[str, ...]
    secret_paths: tuple[str, ...]


class _Scalar(NamedTuple):
    """A key or value of a Compose file. `section` is the innermost of the SECTIONS above it, and `key` the innermost key."""

    text: str
    section: str
    key: str


def read_origins(files: Sequence[str], variable_files: Sequence[str], project_folder: str) -> Origins:
    """Read Compose files, and those that they include or extend. One that cannot be read makes nothing public."""
    public: set[str] = set()
    env_files, secret_paths = list(variable_files), []
    for file, folder in list_compose_files(files, project_folder):
        for text, section, key in _list_scalars(_read_text(file)):
            public.update(list_tokens(text))
            path = os.path.join(folder, text)
            if section == "env_file":
                env_files.append(path)
            elif section == "secrets":
                secret_paths.append(text if key == "target" and text.startswith("/") else SECRETS_FOLDER)
            elif section and os.path.isfile(path):
                env_files.append(os.path.join(os.path.dirname(path), ".env"))
    existing = (os.path.abspath(file) for file in env_files if os.path.isfile(file))
    return Origins(frozenset(public), tuple(dict.fromkeys(existing)), tuple(dict.fromkeys(secret_paths)))


def list_compose_files(files: Sequence[str], project_folder: str) -> Iterator[tuple[str, str]]:
    """Yield these files and those that they include or extend, each with the folder of its relative paths, and before it is parsed."""
    pending, seen = [(file, project_folder) for file in files], set()
    while pending:
        file, folder = pending.pop()
        if os.path.realpath(file) in seen:
            continue
        seen.add(os.path.realpath(file))
        yield file, folder
        for text, section, _ in _list_scalars(_read_text(file)):
            if section in ("include", "extends") and os.path.isfile(path := os.path.join(folder, text)):
                pending.append((path, os.path.dirname(path)))


def _read_text(file: str) -> str:
    with contextlib.suppress(OSError):
        if os.path.isfile(file):  # reading a pipe would take its content from Compose
            with open(file, encoding="utf-8-sig", errors="replace") as stream:
                return stream.read(MAX_FILE_BYTES)
    return ""


@functools.cache
def _list_scalars(content: str) -> list[_Scalar]:
    """Return the scalars of a YAML file. An alias is followed once for each section, so that nested ones cost nothing."""
    try:
        pending = [(document, "", "") for document in yaml.compose_all(content)]
    except (yaml.YAMLError, RecursionError):
        return []
    scalars, seen = [], set()
    while pending:
        node, section, key = entry = pending.pop()
        if entry in seen:
            continue
        seen.add(entry)
        if isinstance(node, yaml.ScalarNode):
            scalars.append(_Scalar(node.value, section, key))
        elif isinstance(node, yaml.SequenceNode):
            pending += [(item, section, key) for item in node.value]
        else:
            for name, value in node.value:
                pending += [(name, "", ""), (value, name.value if name.value in SECTIONS else section, str(name.value))]
    return scalars


def describe_env_files(files: Iterable[str]) -> list[Settings]:
    """Describe files with variables for the search for secrets. Their paths stay readable, since the command for a replay has them."""
    contents = tuple((file, _read_text(file)) for file in files)
    paths = Settings(places=[file for file, _ in contents])
    return [paths, *(Settings(variables=variables, public=frozenset()) for variables in _read_variables(contents))]


@functools.cache
def _read_variables(contents: tuple[tuple[str, str], ...]) -> list[Mapping[str, str]]:
    """Return the variables of each (file, its text). If Compose is missing or rejects a file, any line may have a secret."""
    if not contents:
        return []
    with contextlib.suppress(SetupError, yaml.YAMLError):
        if answer := _ask_compose([file for file, _ in contents]):
            return answer
    return [variable for _, text in contents for variable in list_variables(text)]


def _ask_compose(files: Sequence[str]) -> list[Mapping[str, str]]:
    """Return the variables of each file as Compose reads them, or [] if it fails."""
    services = {f"file{number}": {"image": "none", "env_file": [escape_dollars(file)]} for number, file in enumerate(files)}
    with tempfile.TemporaryDirectory(**choose_scratch_options()) as folder:
        question = os.path.join(folder, "question.json")
        with open(question, "w", encoding="utf-8") as stream:
            json.dump({"services": services}, stream, ensure_ascii=False)
        completed = Compose().run([f"--file={question}", "--project-name=question", "config"], folder=folder)
    if completed.code:
        return []
    answer = yaml.load(completed.stdout, yaml.BaseLoader)["services"].values()  # this loader reads every value as a string
    return [{name: unescape_dollars(value) for name, value in (service.get("environment") or {}).items()} for service in answer]
