"""Reads the value of `--compose`, which is a running project, or the Compose files or folder of a copy."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Sequence
from pathlib import Path

from splitbrain.harness.core.errors import UsageError

PROJECT_NAME = re.compile(r"[a-z0-9][-_a-z0-9]*")
PROJECT_PREFIX = "project:"  # marks the name of a running project that a folder has too
FILE_SUFFIXES = (".yaml", ".yml", ".json")
# In Compose's order of preference.
DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_FILES = ("compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml")
MAX_SEARCHED_BYTES = 1 << 20


def split_compose_files(value: str) -> list[str]:
    """Return the files that the value lists, which need not exist, or its folder; or [] if it names a project."""
    if PROJECT_NAME.fullmatch(value):
        return []
    if os.path.isfile(value) or is_folder_path(value):  # its name may have a comma
        return [value]
    if os.path.isfile(value.removesuffix(",")):
        return [value.removesuffix(",")]
    files = [part.strip() for part in value.split(",") if part.strip()]
    if value.endswith(",") or any(file.lower().endswith(FILE_SUFFIXES) or os.path.isfile(file) or _is_path(file) for file in files):
        return files
    return []


def _is_path(value: str) -> bool:
    """Return whether the value is spelled as a path, which a project's name never is."""
    return "/" in value or value in (os.curdir, os.pardir)


def is_folder_path(value: str) -> bool:
    """Return whether the value is the path of a folder. A bare name such as `shop` is that of a project."""
    return _is_path(value) and os.path.isdir(value)


def read_project_name(value: str) -> str:
    """Return the value without the prefix that marks a running project. Raise UsageError if no name follows that."""
    name = value.removeprefix(PROJECT_PREFIX)
    if name != value and (not name or split_compose_files(name)):  # an unset variable must not select something else
        raise UsageError(f"--compose {value} names no project", "nothing was touched", "`docker compose ls` lists the running ones")
    return name


def format_project(name: str) -> str:
    """Return a running project's name in a form that is not taken for a folder."""
    return PROJECT_PREFIX + name if name and has_project(name) else name


def format_path(path: str) -> str:
    """Return a path in a form that is not taken for a project or an option."""
    is_ambiguous = not split_compose_files(path) or path.startswith("-")
    return f"./{path}" if is_ambiguous else path


def list_default_files(folder: str) -> list[str]:
    """Return the files in a folder that Compose finds by itself."""
    return list(filter(os.path.isfile, (os.path.join(folder, name) for name in DEFAULT_FILES)))


def may_set_variable(name: str, folder: str, env_files: Sequence[str] = ()) -> bool:
    """Return whether the shell or a project's variables mention a variable. Only Compose can tell its value."""
    return bool(os.environ.get(name)) or is_in_env_files(name, folder, env_files)


def is_in_env_files(name: str, folder: str, env_files: Sequence[str] = ()) -> bool:
    """Return whether these files, or else the folder's `.env`, mention a variable."""
    return any(_contains(file, name.encode()) for file in env_files or [os.path.join(folder, ".env")])


def has_project(folder: str) -> bool:
    """Return whether a folder looks like one in which `docker compose up` works."""
    return bool(list_default_files(folder)) or _contains(os.path.join(folder, ".env"), rb"COMPOSE_FILE")


def list_nearby_files(folder: Path) -> list[str]:
    """Return the Compose files that a user may have meant: those in this folder, or else just below it, or else above it."""
    for pattern in ("*.y*ml", "*/*compose*.y*ml"):
        found = sorted(str(folder / name) for name in glob.glob(pattern, root_dir=folder))
        usual = [file for file in found if os.path.basename(file) in DEFAULT_FILES and os.path.isfile(file)]
        if files := usual or [file for file in found if _contains(file, rb"(?m)^services:")]:
            return files
    return next(filter(None, (list_default_files(str(parent)) for parent in folder.parents)), [])


def _contains(file: str, pattern: bytes) -> bool:
    if not os.path.isfile(file):
        return False
    try:
        with open(file, "rb") as opened:
            return re.search(pattern, opened.read(MAX_SEARCHED_BYTES)) is not None
    except OSError:  # Compose reports that, if it needs the file
        return False


def find_override_file(file: str) -> str:
    """Return the file that a plain `docker compose up` would merge into this one, or ""."""
    folder, name = os.path.split(file)
    if name not in DEFAULT_FILES:
        return ""
    candidates = (os.path.join(folder, override) for override in OVERRIDE_FILES)
    return next(filter(os.path.isfile, candidates), "")


def add_override_file(file: str) -> list[str]:
    """Return the file, followed by its override file if it has one."""
    override = find_override_file(file)
    return [file, override] if override else [file]


def join_compose_files(files: list[str], is_whole: bool = False) -> str:
    """Return the value that means exactly these files. `is_whole` says that COMPOSE_FILE is known to add none."""
    value = ",".join(map(format_path, files))
    may_grow = len(files) == 1 and os.path.basename(files[0]) in DEFAULT_FILES and (not is_whole or find_override_file(files[0]))
    if may_grow or (files and not split_compose_files(value)):
        return f"{value},"  # a list gets no other file, and is never a project
    return value
