"""Tells whether a server's new container works on the files of its old one. Nothing here calls the Engine."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.clusters.attached.data_folders import is_within
from splitbrain.harness.core.events.projects import Backing

Inspection = Mapping[str, Any]


class DataFolders(NamedTuple):
    """A container, and the folders in which it was seen to keep data."""

    container: Inspection
    folders: Sequence[str]


def explain_emptying(old: DataFolders, new: DataFolders, backings: Mapping[str, str]) -> str:
    """Return why the new container has none of the old one's data, or "" if it may have. `backings` are those of the original."""
    new_folders = new.folders or old.folders  # a server that has had no write may have no file yet
    old_places = {_locate(old.container, folder) for folder in old.folders}
    if not old_places or old_places & {_locate(new.container, folder) for folder in new_folders}:
        return ""
    folder = old.folders[0]
    if _locate(new.container, folder) in old_places:
        return f"it now keeps its data in {new_folders[0]}, and no longer in {folder}"
    point = max((point for point in backings if is_within(folder, point)), key=len, default="")
    backing = Backing(backings.get(point, Backing.LAYER))
    if backing is Backing.LAYER:
        return f"{folder} was in no volume"
    if backing is Backing.TMPFS:
        return f"{folder} was in a tmpfs"
    if _find_mount(new.container, folder) is None:
        return f"the mount at {point} was not handed on"
    return f"{folder} is now in another volume or folder"


def list_kept_additions(old: Inspection, new: Inspection, added: Collection[str]) -> list[str]:
    """Return those mount points of volumes that only the copy has whose volumes the new container has got from the old one.

    Compose hands one on if the new image has a VOLUME there, or the file an anonymous volume. In the original, that would start empty.
    """
    held = {mount.get("Name") for mount in new["Mounts"]}
    return [mount["Destination"] for mount in old["Mounts"] if mount["Destination"] in added and mount["Name"] in held]


def _find_mount(container: Inspection, folder: str) -> Inspection | None:
    around = [mount for mount in container["Mounts"] if is_within(folder, mount["Destination"])]
    return max(around, key=lambda mount: len(mount["Destination"]), default=None)


def _locate(container: Inspection, folder: str) -> tuple[str, str]:
    """Return what holds a folder, and its path in that."""
    mount = _find_mount(container, folder)
    if mount is None or mount["Type"] == "tmpfs":
        return container["Id"], folder
    return mount.get("Name") or mount["Source"], posixpath.relpath(folder, mount["Destination"])
