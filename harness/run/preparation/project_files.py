"""Settles which files a plan's copy is made of, before it is started or stored. If one is missing, names the command that would work."""

from __future__ import annotations

import os
import shlex
from pathlib import Path

from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.compose_option import format_path, list_nearby_files
from splitbrain.harness.store.plan import Plan, check_attach, locate_compose_files

NOT_STARTED = "nothing was started"
MAX_SUGGESTIONS = 3


def settle_project_files(plan: Plan, command: str = "run") -> None:
    """Give the plan the files that Compose reads for what the user has named. Raise UsageError if one does not exist.

    `command` is the one to suggest. This may run Compose, so someone else's plan needs consent first.
    """
    locate_compose_files(plan)
    if not plan.compose_files:
        return
    from splitbrain.harness.clusters.docker.copies.project.discovery import discover_source

    check_attach(plan)
    _check_context(plan)
    source = discover_source(plan.copy_source, plan.named_path, lambda line: print_notices([line]))
    if not source.files:
        raise _explain_missing_project(plan, command)
    for file in source.files:
        if os.path.isdir(file):
            hint = f"name only files, or the folder alone: {_format_command(plan, command, file)}"
            raise UsageError(f"{os.path.relpath(file)} is a folder, not a Compose file", NOT_STARTED, hint)
        if not os.path.isfile(file):
            hint = _suggest_files(plan, command, os.path.dirname(file)) if plan.named_path or len(source.files) == 1 else ""
            problem = f"the Compose file {os.path.relpath(file)} does not exist"
            raise UsageError(problem, NOT_STARTED, hint or "give its path, or the name of a running project: --compose PROJECT")
    plan.compose_files, plan.env_file = list(source.files), list(source.env_files)
    if plan.apply:
        plan.apply = _locate_override(plan)


def _locate_override(plan: Plan) -> str:
    """Return the path of --apply without links to folders, since store/latest is about to lead to the new run."""
    shown = os.path.relpath(plan.apply)
    if not os.path.isfile(plan.apply):
        raise UsageError(f"--apply {shown} is not a file", NOT_STARTED, "give the path of a Compose override, such as a run's fix.yaml")
    others = [file for file in plan.compose_files if not os.path.samefile(file, plan.apply)]
    if others != plan.compose_files:
        files = shlex.join(word for file in others for word in ("-f", os.path.relpath(file)))
        hint = f"name the project without it: {files}" if others else "put only the changed settings into a second file, and apply that"
        raise UsageError(f"{shown} is already a part of the project, so it cannot be applied", NOT_STARTED, hint)
    folder, name = os.path.split(plan.apply)
    return os.path.join(os.path.realpath(folder), name)


def _check_context(plan: Plan) -> None:
    hint = "give its path from the current folder"
    if plan.project_directory and not os.path.isdir(plan.project_directory):
        raise UsageError(f"--project-directory {os.path.relpath(plan.project_directory)} is not a folder", NOT_STARTED, hint)
    for file in plan.env_file:
        if not os.path.isfile(file) and file != os.devnull:  # a pipe would not do, since it is read for each copy
            raise UsageError(f"--env-file {os.path.relpath(file)} is not a file", NOT_STARTED, hint)


def _explain_missing_project(plan: Plan, command: str) -> UsageError:
    is_here = plan.named_path == os.getcwd()
    problem = f"{'this folder' if is_here else os.path.relpath(plan.named_path)} has no compose.yaml or docker-compose.yml"
    hint = "name a Compose file or a running project: --compose FILE, --compose PROJECT"
    if is_here and not plan.target and command in ("run", "search"):
        problem = f"no target is given, and {problem}"
        hint = "name a target from `splitbrain list targets`, or a Compose file or a running project: --compose FILE, --compose PROJECT"
    return UsageError(problem, NOT_STARTED, _suggest_files(plan, command, plan.named_path) or hint)


def _suggest_files(plan: Plan, command: str, folder: str) -> str:
    files = list_nearby_files(Path(folder))[:MAX_SUGGESTIONS]
    return " or ".join(_format_command(plan, command, file) for file in files)


def _format_command(plan: Plan, command: str, path: str) -> str:
    target = os.path.relpath(plan.target) if os.path.isabs(plan.target) else plan.target
    words = ["splitbrain", command, target, "--compose", format_path(os.path.relpath(path))]
    return f"`{shlex.join(filter(None, words))}`"
