"""Finds the Compose files and env files that a container's labels name."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from splitbrain.harness.clusters.docker.engine.labels import CONFIG_FILES, ENV_FILES, WORKING_DIR
from splitbrain.harness.core.events.projects import ComposeFiles


def describe_origin(labels: Mapping[str, str]) -> ComposeFiles:
    """Return what a container was started with."""
    folder, files = labels.get(WORKING_DIR, ""), find_compose_files(labels)
    # A file that is not found keeps its name, since a copy without it would silently have other settings.
    env_files = [_find_file(name, labels) or name for name in labels.get(ENV_FILES, "").split(",") if name]
    if env_files == [os.path.relpath(os.path.join(folder, ".env"))]:
        env_files = []
    has_own_folder = folder and files and os.path.realpath(os.path.dirname(files[0])) != os.path.realpath(folder)
    return ComposeFiles(files, env_files, os.path.relpath(folder) if has_own_folder else "")


def find_compose_files(labels: Mapping[str, str]) -> list[str]:
    """Return the files that a container was started from, relative to the current folder; [] if one is not on this machine."""
    files = [_find_file(name, labels) for name in labels.get(CONFIG_FILES, "").split(",")]
    return files if all(files) else []


def _find_file(name: str, labels: Mapping[str, str]) -> str:
    """Return the path of a file that a label names, or "". Compose 1 records it as it was typed, in a folder that it does not record."""
    folder, first = Path(labels.get(WORKING_DIR, "")), labels.get(CONFIG_FILES, "").split(",")[0]
    typed_in = next((base for base in (folder, *folder.parents[: first.count("/")]) if os.path.isfile(base / first)), folder)
    candidates = [typed_in / name]
    if os.path.dirname(name) == os.path.dirname(first):  # the project directory is usually that of the first file
        candidates.append(folder / os.path.basename(name))
    return next(map(os.path.relpath, filter(os.path.isfile, candidates)), "")
