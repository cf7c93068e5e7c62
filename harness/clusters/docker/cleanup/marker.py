"""The first object of a copy: an empty volume whose labels tell `splitbrain heal` what was copied, and where its private folder is."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path

from splitbrain.harness.clusters.docker.compose.scratch import choose_scratch_folder
from splitbrain.harness.clusters.docker.engine.engine import LABEL, ROLE, RUN, Engine, run_labels

COPY_ROLE = "copy"
FILE_LABEL, FOLDER_LABEL = f"{LABEL}.compose-file", f"{LABEL}.folder"
FOLDER_PREFIX = "splitbrain-copy-"


def mark_copy(engine: Engine, copy_id: str, file: str) -> Path:
    """Create the marker, and then the folder, which only this user can read. Return the folder."""
    folder = choose_scratch_folder() / f"{FOLDER_PREFIX}{copy_id}"
    labels = run_labels(copy_id, 0, COPY_ROLE) | {FILE_LABEL: os.path.realpath(file), FOLDER_LABEL: str(folder)}
    engine.api.create_volume(_name_marker(copy_id), labels=labels)
    folder.mkdir(mode=0o700)
    return folder


def read_copy_labels(engine: Engine, copy_id: str, role: str) -> dict[str, str]:
    """Return the labels for an object that another process adds to a copy. It has the copy's owner, since it outlives that process."""
    return {**engine.api.inspect_volume(_name_marker(copy_id))["Labels"], ROLE: role}


def _name_marker(copy_id: str) -> str:
    return f"sb-{copy_id}-{COPY_ROLE}"


def list_copies(engine: Engine) -> dict[str, Mapping[str, str]]:
    """Return the id of each copy on the Engine -> its marker's labels. FILE_LABEL has the first of the user's Compose files."""
    markers = engine.api.volumes(filters={"label": [f"{ROLE}={COPY_ROLE}"]})["Volumes"] or ()
    return {marker["Labels"][RUN]: marker["Labels"] for marker in markers}


def remove_private_folder(copy_id: str, label_sets: Iterable[Mapping[str, str]]) -> list[str]:
    """Remove the folder that a marker among these objects names, or else the one in the usual place. Return a message if it stays.

    Anyone can write a label, so no other kind of folder is removed.
    """
    name = f"{FOLDER_PREFIX}{copy_id}"
    marked = [Path(labels[FOLDER_LABEL]) for labels in label_sets if FOLDER_LABEL in labels]
    folders = [folder for folder in marked or [choose_scratch_folder() / name] if folder.name == name]
    for folder in folders:
        shutil.rmtree(folder, ignore_errors=True)  # it may be on another machine
    return [f"the folder {folder} could not be removed; remove it as its owner" for folder in folders if os.path.lexists(folder)]
