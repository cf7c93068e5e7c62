"""Keeps checkpoint 0 of a run on disk, in a private folder outside the run's, so that `splitbrain heal` can put it back.

The folder has one subfolder for each restorable part. The manifest is written last, and before anything is overwritten: a folder without
one holds nothing of value. A run keeps its folder locked while it lives.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

import msgspec

from splitbrain.harness.apps.recording.state.restorable import UNTOUCHED
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.util.state_folder import is_private, list_state_folders, prepare_state_folder

FOLDER = "snapshots"
MANIFEST = "manifest.json"


class Part(msgspec.Struct, frozen=True):
    """A database's target and container, or the kind "files" and no container. Its subfolder is named by its place in the manifest."""

    kind: str
    container: str = ""


class Manifest(msgspec.Struct, frozen=True):
    """What a journal holds. `containers` maps names to ids, `mounts` are those that the user named, and `started` is Unix time.

    `projects` are the containers' Compose projects, with "" for a container that has none, and `storage` has each container's volumes
    and mounted folders. Older versions recorded neither.
    """

    containers: dict[str, str]
    mounts: tuple[str, ...]
    parts: list[Part]
    started: float
    projects: tuple[str, ...] = ()
    storage: dict[str, list[str]] = {}


class Journal:
    """A run's folder, locked until `close`. Raises BlockingIOError if another process has it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._lock: int | None = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            self.close()
            raise

    def add_folder(self, index: int) -> Path:
        """Return an empty folder for a part."""
        shutil.rmtree(folder := self.folder / str(index), ignore_errors=True)
        folder.mkdir(mode=0o700)
        return folder

    def commit(self, manifest: Manifest) -> None:
        """Make all files private and durable, and then write the manifest."""
        with create_private(draft := self.folder / f"{MANIFEST}.new") as file:
            file.write(msgspec.json.encode(manifest))
        sync_folder(self.folder)
        draft.rename(self.folder / MANIFEST)
        sync_file(self.folder)
        sync_file(self.folder.parent)

    def remove(self) -> None:
        """Delete the folder, the manifest first."""
        (self.folder / MANIFEST).unlink(missing_ok=True)
        shutil.rmtree(self.folder, ignore_errors=True)
        self.close()

    def close(self) -> None:
        """Unlock the folder."""
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None


def create_folder(kind: str, name: str) -> Path:
    """Create a private folder in the user's state folder. Raise SetupError if there is no place for it."""
    for root in list_state_folders():
        with contextlib.suppress(OSError):
            if prepare_state_folder(root):
                (root / kind).mkdir(mode=0o700, exist_ok=True)
                (root / kind / name).mkdir(mode=0o700)
                return root / kind / name
    raise SetupError("there is no private folder for a copy of the data", UNTOUCHED, "set XDG_STATE_HOME to a folder that you can write")


def list_journals() -> Iterator[Path]:
    """Yield the folders of all runs, live or dead."""
    for root in filter(is_private, list_state_folders()):
        yield from sorted(filter(Path.is_dir, (root / FOLDER).glob("*")))


def read_manifest(folder: Path) -> Manifest | None:
    """Return a journal's manifest, or None if it has none. Raise msgspec.DecodeError if it is damaged."""
    try:
        return msgspec.json.decode((folder / MANIFEST).read_bytes(), type=Manifest)
    except FileNotFoundError:
        return None


def create_private(path: Path) -> BinaryIO:
    """Open a file for writing that only the user can read."""
    return open(path, "wb", opener=lambda name, flags: os.open(name, flags, 0o600))


def sync_folder(folder: Path) -> None:
    """Make the files in and below a folder private and durable."""
    for parent, _, names in os.walk(folder):
        for path in (Path(parent, name) for name in names):
            if path.is_file() and not path.is_symlink():
                path.chmod(0o600)
                sync_file(path)
        sync_file(Path(parent))


def sync_file(path: Path) -> None:
    """Make a file, or the entries of a folder, durable."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
