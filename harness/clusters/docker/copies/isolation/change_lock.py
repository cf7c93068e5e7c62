"""Handles the lock of an override in a copy. That has no data to protect, so it has the lock only to rehearse Compose's refusal."""

from __future__ import annotations

import json

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.core.verdicts.fix_steps import LOCK_KEY

Locks = dict[str, list[Model]]  # service -> its mounts of locks


def list_locks(model: Model) -> Locks:
    """Return the locks of a resolved project."""
    keys = {key for key, volume in model["volumes"].items() if key.startswith(LOCK_KEY) and volume.get("external")}
    locks = {
        name: [each for each in service.get("volumes", ()) if each.get("source") in keys] for name, service in model["services"].items()
    }
    return {name: mounts for name, mounts in locks.items() if mounts}


def remove_locks(model: Model) -> None:
    """Take the locks out of a resolved project's services."""
    for name, mounts in list_locks(model).items():
        service = model["services"][name]
        service["volumes"] = [mount for mount in service["volumes"] if mount not in mounts]


def add_locks(model: Model, locks: Locks, project: str) -> Model:
    """Return a copy's Compose file with these locks, under names that only this copy uses."""
    locked: Model = json.loads(json.dumps(model))
    for name, mounts in locks.items():
        locked["services"][name].setdefault("volumes", []).extend(mounts)
        locked["volumes"] |= {mount["source"]: {"external": True, "name": f"{project}_{mount['source']}"} for mount in mounts}
    return locked
