"""Reduces the ways to name a Compose project to one: a file or folder as an argument, -f, and nothing at all become --compose."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.compose_option import (
    FILE_SUFFIXES,
    format_path,
    format_project,
    has_project,
    is_folder_path,
    join_compose_files,
    read_project_name,
    split_compose_files,
)
from splitbrain.harness.core.settings.registry import list_registered
from splitbrain.harness.core.settings.urls import is_url
from splitbrain.harness.store.kinds import is_stored_run

# With one of these, even an empty one, the user means something else than a copy of the current folder's project.
OTHER_PLACES = {"compose", "label", "containers", "context", "namespace", "ssh_hosts", "cluster", "nodes"}
OTHER_JOBS = {"record", "repeat", "crash_points"}


def select_project(options: Mapping[str, Any], explicit: set[str], starts_targets: bool = True) -> tuple[dict[str, Any], set[str]]:
    """Return a command's options, and the names of those that were typed, as if its project had been given with --compose.

    Raise UsageError if it is named in two ways, or ambiguously. A command that `starts_targets` needs no project if it has a target.
    """
    arguments = [word for word in (options["target"], *(options.get("urls") or ())) if word]
    paths = list(filter(_names_project, arguments))
    files = list(options.get("file") or ())
    ways = {"an argument": paths, "-f": files, "--compose": options.get("compose")}
    if len(used := [way for way, value in ways.items() if value]) > 1:
        raise UsageError(f"{used[0]} and {used[1]} both name the project", way_out="give one of them; to merge files: -f FILE -f FILE")
    if not all(files):
        raise UsageError("-f is empty", way_out="give a Compose file: -f compose.yaml")
    if options.get("compose"):
        return {**options, "compose": read_compose(options["compose"])}, explicit
    if len(paths) == 1:
        compose = format_path(paths[0])
    elif paths or files:
        compose = join_compose_files(paths or files)
    elif _means_current_folder(options, explicit, starts_targets):
        compose = os.curdir
    else:
        return dict(options), explicit
    target, *urls = [word for word in arguments if word not in paths] or [""]
    return {**options, "target": target, "urls": urls, "compose": compose, "file": []}, (explicit - {"file"}) | {"compose"}


def read_compose(value: str) -> str:
    """Return the project or the path that --compose names. Raise UsageError if it could be either: one of them gets real faults."""
    if not split_compose_files(value) and has_project(value):
        copy, running = shlex.quote(format_path(value)), shlex.quote(format_project(value))
        problem = f"--compose {shlex.quote(value)} could mean that folder, or a running project of that name"
        hint = f"--compose {copy} tests a disposable copy, and --compose {running} attaches to the running project"
        raise UsageError(problem, "nothing was touched", hint)
    return read_project_name(value)


def _names_project(argument: str) -> bool:
    """Return whether an argument is a Compose file or its folder. Anything else that it can mean comes first."""
    if is_url(argument):
        return False
    if not os.path.isdir(argument):
        return argument.lower().rstrip(",").endswith(FILE_SUFFIXES)
    if argument in list_registered("targets") or is_stored_run(Path(argument)):
        return False
    return is_folder_path(argument) or has_project(argument)


def _means_current_folder(options: Mapping[str, Any], explicit: set[str], starts_targets: bool) -> bool:
    if explicit & (OTHER_PLACES | OTHER_JOBS) or options.get("command") is not None:
        return False
    if options.get("urls") or is_url(options["target"]):
        return False
    return not starts_targets or "target" not in explicit
