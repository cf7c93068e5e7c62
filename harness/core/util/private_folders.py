"""Creates folders and files for logs and data of the user's system. Only their owner can read them, and git ignores the folders."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

PRIVATE_MODE, PRIVATE_FILE_MODE = 0o700, 0o600


def create_private_folder(folder: Path) -> None:
    """Create a private folder, and any missing parents as ordinary ones. Raise OSError if that fails.

    A folder that exists is left as it is, since it may be the user's project or shared with others.
    """
    if folder.is_dir():
        return
    owner = _find_user_behind_root(folder)
    folder.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
    hide_from_git(folder)
    _hand_over(folder, owner)


def create_private_file(path: Path) -> None:
    """Create an empty private file. One that exists is left as it is, since it may be a device or shared. Raise OSError if that fails."""
    with contextlib.suppress(FileExistsError):
        path.touch(PRIVATE_FILE_MODE, exist_ok=False)
        _hand_over(path, _find_user_behind_root(path))


def _hand_over(path: Path, owner: tuple[int, int] | None) -> None:
    if owner is not None:
        with contextlib.suppress(OSError):  # some file systems have no owners
            os.chown(path, *owner, follow_symlinks=False)


def create_in_store(folder: Path) -> None:
    """Create a private folder, and the store that it lies in. Raise OSError if that fails."""
    create_private_folder(folder.parent)
    create_private_folder(folder)


def hide_from_git(folder: Path) -> None:
    """Let git ignore a folder that holds only Splitbrain's files. Raise OSError if that fails."""
    with contextlib.suppress(FileExistsError), (folder / ".gitignore").open("x") as file:
        file.write("*\n")


def _find_user_behind_root(folder: Path) -> tuple[int, int] | None:
    """Return the user and group for whom root creates a folder, under `sudo` or in a container. They must be able to read the report."""
    if os.geteuid() != 0:
        return None
    with contextlib.suppress(KeyError, ValueError):
        return int(os.environ["SUDO_UID"]), int(os.environ["SUDO_GID"])
    parents = folder.resolve().parents
    nearest = next(parent for parent in parents if parent.exists())
    # A store that root has created earlier tells nothing, but the project around it does.
    places = [nearest, *(parent for parent in parents if parent == Path.cwd())]
    return next(((status.st_uid, status.st_gid) for status in map(os.stat, places) if status.st_uid != 0), None)
