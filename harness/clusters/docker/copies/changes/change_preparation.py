"""Prepares a copy for the override of `--apply`. The changed project is admitted and isolated like any other, before anything starts."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.changes.change_design import align_volume_keys, list_changed_services, merge_change
from splitbrain.harness.clusters.docker.copies.changes.change_file import NOT_STARTED, check_change, read_steps
from splitbrain.harness.clusters.docker.copies.isolation.binds import Bind, list_binds, list_folder_volumes
from splitbrain.harness.clusters.docker.copies.isolation.change_lock import Locks, add_locks, list_locks
from splitbrain.harness.clusters.docker.copies.isolation.filling import fill_private_copies
from splitbrain.harness.clusters.docker.copies.isolation.ulimits import lower_open_file_limits
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import Copy, CopySource, PendingChange
from splitbrain.harness.core.verdicts.fix_steps import Step

Isolate = Callable[[Model, Sequence[Bind]], Blueprint]  # as `isolate_model`, given a project and its related binds


class DesignedChange(NamedTuple):
    """The blueprint of the changed project, and the locks that the override adds. The other fields are those of `PendingChange`."""

    blueprint: Blueprint
    name: str
    replaced: Sequence[str]
    steps: Sequence[Step]
    locks: Locks


def design_change(
    compose: Compose, source: CopySource, model: Model, isolate: Isolate, adapt: Callable[[Model], object]
) -> tuple[Blueprint, DesignedChange]:
    """Return the blueprint of the resolved project, and its change. Raise UsageError if either is refused.

    `adapt` does to the changed project what has been done to `model`.
    """
    name = os.path.basename(source.change)
    resolved = resolve_model(compose, replace(source, files=(*source.files, source.change)))
    adapt(resolved)
    steps = read_steps(source.change, resolved["services"])
    check_change(source.change, model, resolved, steps)
    changed_model = align_volume_keys(model, resolved)
    blueprint = isolate(model, ())
    try:
        changed = isolate(changed_model, ())
    except UsageError as error:
        raise UsageError(f"with {name}, {error.seen}", error.left, error.way_out) from error
    # Only now is it known which services are admitted, and so whose files may be copied.
    binds, changed_binds = _list_admitted_binds(model, blueprint), _list_admitted_binds(changed_model, changed)
    if binds != changed_binds:
        blueprint, changed = isolate(model, changed_binds), isolate(changed_model, binds)
    replaced = list_changed_services(model, resolved, compose)
    services, earlier_locks = changed.model["services"], list_locks(model)
    locks = {
        service: mounts for service, mounts in list_locks(resolved).items() if service in services and mounts != earlier_locks.get(service)
    }
    change = DesignedChange(changed, name, replaced, _narrow_steps(steps, services), locks)
    _check_copy_is_concerned(model, resolved, change, steps)
    _forget_outdated_builds(model, resolved, blueprint, changed)
    return blueprint, change


def _check_copy_is_concerned(before: Model, after: Model, change: DesignedChange, steps: Sequence[Step]) -> None:
    """Raise UsageError if the override concerns only services that the copy leaves out. Its row could not fail."""
    edited = [name for name, service in after["services"].items() if service != before["services"].get(name)]
    concerned = sorted({*edited, *change.replaced, *(name for step in steps for name in step.services)})
    if concerned and change.blueprint.model["services"].keys().isdisjoint(concerned):
        problem = f"{change.name} concerns only {', '.join(concerned)}, which the copy leaves out"
        reasons = [note for note in change.blueprint.notes if note.partition(" ")[0] in concerned]
        raise UsageError("; ".join([problem, *reasons]), NOT_STARTED, "leave out --apply")


def _forget_outdated_builds(before: Model, after: Model, running: Blueprint, changed: Blueprint) -> None:
    """Keep --offline from taking the original's present image for a build that the override changes."""
    for name, tags in running.original_tags.items():
        if changed.original_tags.get(name) == tags and before["services"][name]["build"] != after["services"][name]["build"]:
            del changed.original_tags[name]


def _list_admitted_binds(model: Model, blueprint: Blueprint) -> list[Bind]:
    return [bind for bind in (*list_binds(model), *list_folder_volumes(model)) if bind.service in blueprint.model["services"]]


def _narrow_steps(steps: Sequence[Step], services: Model) -> list[Step]:
    """Return the steps without the services that the copy leaves out."""
    narrowed = [replace(step, services=tuple(name for name in step.services if name in services)) for step in steps]
    return [step for step in narrowed if step.services or step.kind in ("up", "unlock")]


def prepare_change(engine: Engine, copy: Copy, running: Blueprint, change: DesignedChange, is_legacy: bool) -> Copy:
    """Write the copy's next Compose file, and return the copy with its pending change. Both blueprints must have their images."""
    changed = change.blueprint
    # The first blueprint has had the files of both copied. This one only has to lead to them.
    changed.seeds, changed.staged = {}, dict.fromkeys(changed.staged, False)
    fill_private_copies(engine, changed)
    lower_open_file_limits(engine, changed)
    model = merge_change(running, changed, change.replaced, is_legacy)
    file = _write_beside(copy, "changed.json", model)
    locked_file = _write_beside(copy, "locked.json", add_locks(model, change.locks, copy.project)) if change.locks else ""
    return replace(
        copy,
        notes=(*copy.notes, *(f"with {change.name}: {note}" for note in changed.notes if note not in copy.notes)),
        advertised=tuple(dict.fromkeys([*copy.advertised, *changed.advertised])),
        change=PendingChange(change.name, file, tuple(change.replaced), tuple(change.steps), locked_file),
    )


def _write_beside(copy: Copy, name: str, model: Model) -> str:
    file = Path(copy.file).with_name(name)
    file.write_text(json.dumps(model, indent=2, ensure_ascii=False), encoding="utf-8")
    return str(file)
