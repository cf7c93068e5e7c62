"""Reads and checks the override of `--apply`, before anything is started. It may be somebody else's, so its steps are only data."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any

import msgspec
import yaml

from splitbrain.harness.clusters.docker.copies.blueprint import Model, unescape_dollars
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.fix_steps import STEPS_KEY, Step

NOT_STARTED = "nothing was started"
STEPS_HINT = f"correct it, or remove {STEPS_KEY} to rehearse a plain `up`"


def read_steps(file: str, services: Collection[str]) -> list[Step]:
    """Return the steps of an override that Compose has accepted. Raise UsageError for one that cannot be run on these services."""
    try:
        # This loader knows no types, and so passes over Compose's own tags, such as !reset.
        documents = list(yaml.load_all(Path(file).read_bytes(), Loader=yaml.BaseLoader))
        written: Any = next((each[STEPS_KEY] for each in documents if isinstance(each, dict) and STEPS_KEY in each), [])
        steps = msgspec.convert(_unescape(written), list[Step], strict=False)
    except (OSError, yaml.YAMLError, msgspec.ValidationError) as error:
        problem = f"{STEPS_KEY} in {os.path.relpath(file)} cannot be read: {' '.join(str(error).split())}"
        raise UsageError(problem, NOT_STARTED, STEPS_HINT) from error
    for index, step in enumerate(steps):
        if mistake := _find_mistake(step, steps[:index], services):
            raise UsageError(f"step {index + 1} of {os.path.relpath(file)} {mistake}", NOT_STARTED, STEPS_HINT)
    return steps


def _unescape(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _unescape(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_unescape(each) for each in value]
    return unescape_dollars(value)


def _find_mistake(step: Step, earlier: Sequence[Step], services: Collection[str]) -> str:
    if unknown := [name for name in step.services if name not in services]:
        return f"names the service {unknown[0]}, which the project lacks"
    if step.kind == "up":
        return "names services, but `up` starts all" if step.services else ""
    if step.kind in ("stop", "remove", "create"):
        return "" if step.services else "names no service"
    if len(step.services) != 1:
        return "must name exactly one service"
    if step.kind == "exec":
        return "" if step.arguments else "has no arguments"
    if not posixpath.isabs(step.folder) or not step.file:
        return "needs a file, and the absolute path of a folder"
    is_saved = any(other.kind == "save" and other.file == step.file for other in earlier)
    if step.kind == "restore" and not is_saved:
        return f"restores {step.file}, which no earlier step saves"
    return f"would overwrite {step.file}" if step.kind == "save" and is_saved else ""


def check_change(file: str, before: Model, after: Model, steps: Sequence[Step]) -> None:
    """Raise UsageError if the override, by which the resolved projects differ, is no change to the running project."""
    shown = os.path.relpath(file)
    if after["name"] != before["name"]:
        problem = f"{shown} renames the project, so `up` would start a second one with empty volumes"
        raise UsageError(problem, NOT_STARTED, "remove `name` from it")
    if after == before and not steps:
        raise UsageError(f"{shown} changes nothing in the project", NOT_STARTED, "leave out --apply, or add the profile of its services")
