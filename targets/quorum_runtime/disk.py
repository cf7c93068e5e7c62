"""The node's disk operations, and what each guarantees in a power failure.

As in POSIX, data is safe after `sync`; a new, renamed or removed name is safe after `sync_names`; and a rename is atomic. What survives a
crash depends on the order of these calls, so tests replace this class with a disk that stops at any call and loses unsynced data
(`faulty_disk.py`).
"""

from __future__ import annotations

import os


class Disk:
    """One folder of files."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.open: dict[str, int] = {}  # name -> descriptor of a file open for appending

    def names(self) -> list[str]:
        """Return the names of the existing files."""
        return sorted(os.listdir(self.folder))

    def read(self, name: str) -> bytes:
        """Return a file's content. Raise FileNotFoundError if it does not exist."""
        with open(self._path(name), "rb") as file:
            return file.read()

    def append(self, name: str, data: bytes) -> None:
        """Append to a file, creating it if necessary."""
        fd, view = self._fd(name), memoryview(data)
        while view:
            view = view[os.write(fd, view) :]

    def cut(self, name: str, size: int) -> None:
        """Truncate a file to `size` bytes."""
        os.ftruncate(self._fd(name), size)

    def sync(self, name: str) -> None:
        """Return when the file's content is on disk."""
        os.fdatasync(self._fd(name))

    def sync_names(self) -> None:
        """Return when the folder's entries are on disk."""
        fd = os.open(self.folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)

    def rename(self, old: str, new: str) -> None:
        """Rename a file, replacing an existing one."""
        self._close(old)
        self._close(new)
        os.replace(self._path(old), self._path(new))

    def remove(self, name: str) -> None:
        """Remove a file."""
        self._close(name)
        os.remove(self._path(name))

    def _path(self, name: str) -> str:
        return os.path.join(self.folder, name)

    def _fd(self, name: str) -> int:
        if name not in self.open:
            self.open[name] = os.open(self._path(name), os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o644)
        return self.open[name]

    def _close(self, name: str) -> None:
        if name in self.open:
            os.close(self.open.pop(name))
