"""Reads the value of `--compose`, which is either a running project or the Compose files of a copy."""

from __future__ import annotations

import os
import re

PROJECT_NAME = re.compile(r"[a-z0-9][-_a-z0-9]*")
FILE_SUFFIXES = (".yaml", ".yml", ".json")
# In Compose's order of preference.
DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_FILES = ("compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml")


def split_compose_files(value: str) -> list[str]:
    """Return the files that the value lists, which need not exist; or [] if it names a project."""
    if PROJECT_NAME.fullmatch(value):
        return []
    if os.path.isfile(value):  # its name may have a comma
        return [value]
    files = [part.strip() for part in value.split(",") if part.strip()]
    if any(file.lower().endswith(FILE_SUFFIXES) or os.path.isfile(file) for file in files):
        return files
    return []


def find_override_file(file: str) -> str:
    """Return the file that a plain `docker compose up` would merge into this one, or ""."""
    folder, name = os.path.split(file)
    if name not in DEFAULT_FILES:
        return ""
    candidates = (os.path.join(folder, override) for override in OVERRIDE_FILES)
    return next(filter(os.path.isfile, candidates), "")


def join_compose_files(files: list[str]) -> str:
    """Return the value that means exactly these files."""
    if len(files) == 1 and find_override_file(files[0]):
        return f"{files[0]},"  # a list gets no override file
    return ",".join(f"./{file}" if PROJECT_NAME.fullmatch(file) else file for file in files)
