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
from collections.abc import Collection, Iterator, Sized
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
            inside = os.open(part, flags | os.O_NOFOLLOW, dir_fd=folder)
        except OSError as error:
            raise OSError(error.errno, f"{path}: {part}: {error.strerror}") from None
        finally:
            os.close(folder)
        folder = inside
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
    """Return the sorted relative paths of the regular files below a folder."""
    found = []
    for path, _ in walk(fd):
        found.append(path)
        check_file_count(found)
    return sorted(found)


def check_file_count(found: Sized) -> None:
    """Raise OSError if there are too many files to examine one by one."""
    if len(found) > MAX_FILES:
        raise OSError(errno.EFBIG, f"more than {MAX_FILES} files: choose some by files = PATTERN")


def walk(fd: int, start: str = ".", excluded: Collection[str] = (), until: float = math.inf) -> Iterator[tuple[str, os.stat_result]]:
    """Yield (path relative to the folder `fd`, status) for the regular files below `start`, skipping symbolic links and `excluded`.

    Raise OSError after `deadline` (time.monotonic): the watchdog kills an agent that is busy for too long, which ends its other faults.
    """
    for here, folders, names, inside in os.fwalk(start, dir_fd=fd, follow_symlinks=False):
        if time.monotonic() > until:
            raise OSError(errno.ETIME, "it has too many folders and files to look at: name one of its folders, files = /PATH/IN/IT/*")
        if excluded:
            folders[:] = [name for name in folders if os.path.normpath(os.path.join(here, name)) not in excluded]
        for name in names:
            path = os.path.normpath(os.path.join(here, name))
            with contextlib.suppress(FileNotFoundError):
                status = os.stat(name, dir_fd=inside, follow_symlinks=False)
                if stat.S_ISREG(status.st_mode) and path not in excluded:
                    yield path, status


def open_file(fd: int, path: str, flags: int) -> int:
    """Open a regular file below a folder and return its descriptor. Raise OSError if the path contains a symbolic link."""
    *folders, name = path.split("/")
    if ".." in folders or name in ("", "..", ".") or path.startswith("/"):
        raise OSError(errno.EINVAL, f"{path} is not a file below the node's folder")
    here = os.dup(fd)
    try:
        for part in folders:
            inside = os.open(part, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=here)
            os.close(here)
            here = inside
        found = os.open(name, flags | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK, dir_fd=here)
    finally:
        os.close(here)
    if not stat.S_ISREG(os.fstat(found).st_mode):
        os.close(found)
        raise OSError(errno.EINVAL, f"{path} is not a regular file")
    return found


def snapshot_files(fd: int) -> dict[str, FileSnapshot]:
    """Return a snapshot of all files below a folder, with checksums for up to MAX_CHECKSUM_BYTES in total."""
    budget, found = MAX_CHECKSUM_BYTES, {}
    for path in list_files(fd):
        with contextlib.suppress(FileNotFoundError):
            file = open_file(fd, path, os.O_RDONLY)
            try:
                size = os.fstat(file).st_size
                crc = None
                if size <= budget:
                    budget -= size
                    crc, at = 0, 0
                    while data := os.pread(file, CHUNK, at):
                        crc, at = zlib.crc32(data, crc), at + len(data)
                found[path] = FileSnapshot(size, crc)
            finally:
                os.close(file)
    return found


def compare_snapshots(before: dict[str, FileSnapshot], after: dict[str, FileSnapshot]) -> dict[str, int]:
    """Compare two snapshots. Count missing files, lost bytes, and files with the same size but different content."""
    gone = [path for path in before if path not in after]
    both = [(was, after[path]) for path, was in before.items() if path in after]
    return {
        "files_lost": len(gone),
        "bytes_lost": sum(before[path].size for path in gone) + sum(max(0, was.size - now.size) for was, now in both),
        "files_changed": sum(was.size == now.size and None not in (was.crc, now.crc) and was.crc != now.crc for was, now in both),
    }
