"""Completes the facts about a container from the files that it names."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from itertools import pairwise

import msgspec

from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.server_programs import list_server_programs
from splitbrain.harness.core.secrets.secret_search import MAX_FILE_BYTES, SECRETS_FOLDER, Settings
from splitbrain.harness.core.util.shell_words import SHELL_SCRIPT_FLAG, find_file_assignments, list_read_files

FILE_SUFFIX, MAX_SECRET_BYTES = "_FILE", 1000  # a larger file is not a user name or password
COMMENT_LINE = re.compile(r"^[ \t]*#.*\n?", re.MULTILINE)
CONFIG_ARGUMENT, MAX_CONFIG_BYTES = re.compile(r"(?:-[\w.-]+=)?(/.+\.(?:json|hcl))"), 1 << 16

ReadFile = Callable[[str, int], str | None]  # (path in a container, size limit) -> its text; None if it is missing, larger or not text


def add_named_files(container: Container, read: ReadFile, working_folder: str = "") -> Container:
    """Return the facts with the contents of the files that the container's variables and arguments name."""
    read = cache(read)
    env = {**container.env, **_read_file_variables(read, container.env)}
    container = _add_secrets(msgspec.structs.replace(container, env=env), read, working_folder)
    files = _read_config_files(read, container.processes, working_folder)
    return msgspec.structs.replace(container, files=_read_login_files(container, read, working_folder) | files)


def is_bitnami(env: Mapping[str, str]) -> bool:
    """Return whether a container with these variables has one of Bitnami's images, whose scripts read other variables than the official."""
    return bool(env.get("BITNAMI_APP_NAME"))


def _read_file_variables(read: ReadFile, env: Mapping[str, str]) -> dict[str, str]:
    """Read the variables that are passed as files, as images do for secrets: NAME_FILE is the path of the value of NAME."""
    values = {}
    for name, path in env.items():
        if not name.endswith(FILE_SUFFIX) or not path.startswith("/"):
            continue
        # Images treat an empty variable as unset. In Bitnami's, the file overrides one that is set.
        if env.get(name.removesuffix(FILE_SUFFIX)) and not is_bitnami(env):
            continue
        if (text := read(path, MAX_SECRET_BYTES)) is not None:
            values[name.removesuffix(FILE_SUFFIX)] = text.strip()
    return values


def _add_secrets(container: Container, read: ReadFile, working_folder: str) -> Container:
    """Return the facts with its `secrets`, and with the variables to which its command assigns one."""
    script = "\n".join(word for flag, word in pairwise(container.command) if SHELL_SCRIPT_FLAG.fullmatch(flag))
    mounted = [path for path in container.volumes if posixpath.dirname(path) == SECRETS_FOLDER]
    for given in (container.env.get(name, "") for program in list_server_programs() for name in program.secret_variables):
        if any(f"{given}/".startswith(f"{mount}/") for mount in container.volumes):  # a password must not be sent as a path
            mounted.append(given)
    secrets = {}
    for path in filter(None, (*mounted, *list_read_files(script, container.env))):
        if (text := read(posixpath.join(working_folder, path), MAX_SECRET_BYTES)) is not None:
            secrets[path] = text.rstrip("\n")  # as a shell does
    assigned = {name: secrets[path] for name, path in find_file_assignments(script, container.env).items() if path in secrets}
    return msgspec.structs.replace(container, env={**container.env, **assigned}, secrets=secrets)


def _read_login_files(container: Container, read: ReadFile, working_folder: str) -> dict[str, str]:
    """Return the files that define the accounts of its servers, each under the path by which it is named.

    One file may name another, so the configuration is parsed here already, and whatever that asks for is kept.
    """
    files: dict[str, str] = {}

    def fetch(path: str) -> str | None:
        if text := read(posixpath.join(working_folder, path), MAX_FILE_BYTES):
            files[path] = COMMENT_LINE.sub("", text)  # the hosts in a sample file's comments would count as peers
        return files.get(path)

    for argv in filter(None, container.processes):
        for program in list_server_programs():
            program.read_login_files(container, argv, fetch)
    return files


def _read_config_files(read: ReadFile, processes: Sequence[tuple[str, ...]], working_folder: str) -> dict[str, str]:
    """Return path -> content of the configuration files that the processes' arguments name, as `-config=/etc/s3.json` does."""
    paths = {match[1] for argv in processes for word in argv if (match := CONFIG_ARGUMENT.fullmatch(word))}
    for argv in filter(None, processes):
        for program in list_server_programs():
            paths.update(posixpath.join(working_folder, path) for path in program.list_config_files(argv))
    return {path: text for path in sorted(paths) if (text := read(path, MAX_CONFIG_BYTES))}


def describe_settings(container: Container, declared: Sequence[str] = ()) -> Settings:
    """Describe a container for the search for secrets. The `declared` values are known to be secret."""
    names = [container.name, container.service, *container.host_names]
    return Settings(names, container.env, [container.command, *container.processes], {**container.secrets, **container.files}, declared)
