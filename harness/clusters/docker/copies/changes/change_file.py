"""Reads and checks the override of `--apply`, before anything is started. It may be somebody else's, so its steps are only data."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any

import msgspec
import yaml
from msgspec.structs import replace

from splitbrain.harness.clusters.docker.compose.model import Model, unescape_dollars
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.util.text_encoding import decode_text
from splitbrain.harness.core.verdicts.fix_steps import STEPS_KEY, Step

NOT_STARTED = "nothing was started"
STEPS_HINT = f"correct it, or remove {STEPS_KEY} to rehearse a plain `up`"


def read_steps(file: str, services: Collection[str]) -> list[Step]:
    """Return the steps of an override that Compose has accepted. Raise UsageError for one that cannot be run on these services."""
    shown = os.path.relpath(file)
    try:
        written = _read_written_steps(file)
        steps = msgspec.convert(_unescape(written), list[Step], strict=False)
    except (OSError, yaml.YAMLError, msgspec.ValidationError) as error:
        raise UsageError(f"{STEPS_KEY} in {shown} cannot be read: {_describe_error(error)}", NOT_STARTED, STEPS_HINT) from error
    steps = [replace(step, folder=step.folder and posixpath.normpath(step.folder)) for step in steps]
    for index, step in enumerate(steps):
        if mistake := _find_unknown_key(written[index]) or _find_mistake(step, steps[:index], services):
            raise UsageError(f"step {index + 1} of {shown} {mistake}", NOT_STARTED, STEPS_HINT)
    return steps


def _read_written_steps(file: str) -> Any:
    content = Path(file).read_bytes()
    # PyYAML rejects some files that Compose accepts, so one without steps is not parsed.
    if STEPS_KEY not in decode_text(Path(file), content, "replace"):
        return []
    # This loader knows no types, and so passes over Compose's own tags, such as !reset.
    documents = list(yaml.load_all(content, Loader=yaml.BaseLoader))
    return next((each[STEPS_KEY] for each in documents if isinstance(each, dict) and STEPS_KEY in each), []) or []


def _describe_error(error: Exception) -> str:
    """PyYAML's own text quotes a part of the line, which may end within a password, and so escape the masking."""
    if isinstance(error, yaml.MarkedYAMLError) and error.problem_mark is not None:
        return f"line {error.problem_mark.line + 1}: {', '.join(filter(None, [error.context, error.problem]))}"
    return " ".join(str(error).split())


def _find_unknown_key(written: Collection[str]) -> str:
    unknown = [key for key in written if key not in Step.__struct_fields__]
    return f"has the key {unknown[0]}, which is none of {', '.join(Step.__struct_fields__)}" if unknown else ""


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
    if step.kind == "unlock":
        return "names services, but a lock is the project's" if step.services else ""
    if step.kind in ("stop", "remove", "create", "commit", "confirm"):
        return "" if step.services else "names no service"
    if len(step.services) != 1:
        return "must name exactly one service"
    if step.kind == "exec":
        return "" if step.arguments else "has no arguments"
    if not posixpath.isabs(step.folder) or not step.file:
        return "needs a file, and the absolute path of a folder"
    saved = next((other.folder for other in earlier if other.kind == "save" and other.file == step.file), "")
    if step.kind == "save":
        return f"would overwrite {step.file}" if saved else ""
    if not saved:
        return f"restores {step.file}, which no earlier step saves"
    if posixpath.basename(saved) != posixpath.basename(step.folder):  # the tar file has that name in it
        return f"restores {saved} as {step.folder}, but cannot give a folder another name"
    return ""


def check_change(file: str, before: Model, after: Model, steps: Sequence[Step]) -> None:
    """Raise UsageError if the override, by which the resolved projects differ, is no change to the running project."""
    shown = os.path.relpath(file)
    if after["name"] != before["name"]:
        problem = f"{shown} renames the project, so `up` would start a second one with empty volumes"
        raise UsageError(problem, NOT_STARTED, "remove `name` from it")
    if after == before and not steps:
        raise UsageError(f"{shown} changes nothing in the project", NOT_STARTED, "leave out --apply, or add the profile of its services")
    if volume := _find_redefined_volume(before, after):
        problem = f"{shown} changes the driver or options of the volume {volume}, which Compose cannot do without removing that volume"
        raise UsageError(problem, NOT_STARTED, "declare a volume with another name, and mount that")


def _find_redefined_volume(before: Model, after: Model) -> str:
    """Return the name of a volume that would have to be created anew, or "". A copy has neither drivers nor options to show that."""

    def describe(volume: Model) -> tuple[str, Model]:
        return volume.get("driver", "local"), volume.get("driver_opts", {})

    used = {mount.get("source") for service in before["services"].values() for mount in service.get("volumes", ())}
    existing = {volume["name"]: describe(volume) for key, volume in before["volumes"].items() if key in used}
    for volume in after["volumes"].values():
        if volume["name"] in existing and not volume.get("external") and describe(volume) != existing[volume["name"]]:
            return str(volume["name"])
    return ""
