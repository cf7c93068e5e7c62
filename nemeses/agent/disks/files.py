"""Opens a node's files one path component at a time, so that no symbolic link can lead outside its folder.

The agent runs as root and reaches the nodes' files through /proc/PID/root, where an absolute link would lead to the agent's own files. An
open folder stays usable after the node's last process has exited and its container has been unmounted.
"""

from __future__ import annotations

import contextlib
import errno
import math
import os
import stat
import time
import zlib
from collections.abc import Callable, Collection, Iterator, Sized
from typing import Any, NamedTuple

MAX_FILES = 20_000
MAX_CHECKSUM_BYTES = 16 << 20  # bytes per node that are checksummed to see what a power loss changed
CHUNK = 1 << 20


class FileSnapshot(NamedTuple):
    """A snapshot of a file: its size and, if it was read, its checksum."""

    size: int
    crc: int | None


def open_folder(place: dict[str, Any], which: str = "data") -> int:
    """Open the node's data folder, or with which="disk" its volume, and return the descriptor. Raise OSError on failure."""
    path, root = str(place.get(which) or ""), str(place.get("root") or "")
    if not path:
        raise OSError(errno.ENOENT, "it has no volume for its data")
    flags = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
    if not root:
        return os.open(path, flags)
    folder = os.open(root, flags)
    for part in (part for part in path.split("/") if part):
        try:
            subfolder = os.open(part, flags | os.O_NOFOLLOW, dir_fd=folder)
        except OSError as error:
            raise OSError(error.errno, f"{path}: {part}: {error.strerror}") from None
        finally:
            os.close(folder)
        folder = subfolder
    return folder


@contextlib.contextmanager
def opened_folder(place: dict[str, Any], which: str = "data") -> Iterator[int]:
    """Like `open_folder`, but as a context manager that closes the descriptor."""
    fd = open_folder(place, which)
    try:
        yield fd
    finally:
        os.close(fd)


def list_files(fd: int) -> list[str]:
    """Return the sorted relative paths of the regular files below a folder, without those of other mounts."""
    paths = []
    device = os.fstat(fd).st_dev
    for path, status in walk(fd):
        if status.st_dev == device:
            paths.append(path)
        check_file_count(paths)
    return sorted(paths)


def check_file_count(paths: Sized) -> None:
    """Raise OSError if there are too many files to examine one by one."""
    if len(paths) > MAX_FILES:
        raise OSError(errno.EFBIG, f"more than {MAX_FILES} files: select fewer with files = PATTERN")


def walk(fd: int, start: str = ".", excluded: Collection[str] = (), deadline: float = math.inf) -> Iterator[tuple[str, os.stat_result]]:
    """Yield (path relative to the folder `fd`, status) for the regular files below `start`, skipping symbolic links and `excluded`.

    Raise OSError after `deadline` (time.monotonic): the watchdog kills an agent that is busy for too long, which ends its other faults.
    """
    for folder, folders, names, folder_fd in os.fwalk(start, dir_fd=fd, follow_symlinks=False):
        if time.monotonic() > deadline:
            raise OSError(errno.ETIME, "it has too many folders and files to scan: select one folder with files = /PATH/IN/NODE/*")
        if excluded:
            folders[:] = [name for name in folders if os.path.normpath(os.path.join(folder, name)) not in excluded]
        for name in names:
            path = os.path.normpath(os.path.join(folder, name))
            with contextlib.suppress(FileNotFoundError):
                status = os.stat(name, dir_fd=folder_fd, follow_symlinks=False)
                if stat.S_ISREG(status.st_mode) and path not in excluded:
                    yield path, status


def open_file(fd: int, path: str, flags: int) -> int:
    """Open a regular file below a folder and return its descriptor. Raise OSError if the path contains a symbolic link."""
    *folders, name = path.split("/")
    if ".." in folders or name in ("", "..", ".") or path.startswith("/"):
        raise OSError(errno.EINVAL, f"{path} is not a file below the node's folder")
    folder_fd = os.dup(fd)
    try:
        for part in folders:
            subfolder_fd = os.open(part, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=folder_fd)
            os.close(folder_fd)
            folder_fd = subfolder_fd
        file_fd = os.open(name, flags | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK, dir_fd=folder_fd)
    finally:
        os.close(folder_fd)
    if not stat.S_ISREG(os.fstat(file_fd).st_mode):
        os.close(file_fd)
        raise OSError(errno.EINVAL, f"{path} is not a regular file")
    return file_fd


def snapshot_files(fd: int, close: Callable[[int], None] = os.close) -> dict[str, FileSnapshot]:
    """Return a snapshot of all files below a folder, with checksums for up to MAX_CHECKSUM_BYTES in total."""
    budget, snapshots = MAX_CHECKSUM_BYTES, {}
    for path in list_files(fd):
        with contextlib.suppress(FileNotFoundError):
            file = open_file(fd, path, os.O_RDONLY)
            try:
                size = os.fstat(file).st_size
                crc = None
                if size <= budget:
                    budget -= size
                    crc, offset = 0, 0
                    while data := os.pread(file, CHUNK, offset):
                        crc, offset = zlib.crc32(data, crc), offset + len(data)
                snapshots[path] = FileSnapshot(size, crc)
            finally:
                close(file)
    return snapshots


def compare_snapshots(before: dict[str, FileSnapshot], after: dict[str, FileSnapshot]) -> dict[str, int]:
    """Compare two snapshots. Count missing files, lost bytes, and files with the same size but different content."""
    gone = [path for path in before if path not in after]
    both = [(old, after[path]) for path, old in before.items() if path in after]
    return {
        "files_lost": len(gone),
        "bytes_lost": sum(before[path].size for path in gone) + sum(max(0, old.size - new.size) for old, new in both),
        "files_changed": sum(old.size == new.size and None not in (old.crc, new.crc) and old.crc != new.crc for old, new in both),
    }
