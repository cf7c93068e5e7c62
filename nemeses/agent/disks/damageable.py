"""The set of a node's files that may be damaged, defined by open folder descriptors and a pattern.

The folders are kept open because files are selected while the node runs, but may be damaged after it has been killed and its mounts are
gone. Mounts nested in a folder are excluded. So are files with a hard link outside the folder, because someone else uses them too.
"""

from __future__ import annotations

import contextlib
import errno
import fnmatch
import math
import os
import stat
from collections import Counter
from typing import NamedTuple

from .files import check_file_count, open_file, walk

LINKED_ELSEWHERE = "{} has a hard link outside of the node's folder, and damage would reach that file too; replace it by a copy"


class DamageRoot(NamedTuple):
    """An open folder or single file in which damage is allowed. `name` is prefixed to its files' names; "" makes them relative."""

    name: str
    fd: int
    start: str = "."  # the subfolder to search
    excluded: frozenset[str] = frozenset()  # nested mounts, as relative paths

    def name_of(self, path: str) -> str:
        """Return the name of a file, given its path relative to the folder."""
        return f"{self.name.rstrip('/')}/{path}" if self.name else path


class DamageableFiles:
    """The files of one node that may be damaged: those under the roots (`parts`) that match the pattern.

    Files are named as in damage actions: by absolute path in a container, and otherwise relative to the data folder.
    """

    def __init__(self, parts: list[DamageRoot], pattern: str) -> None:
        self.parts, self.pattern = parts, pattern
        self.deadline = math.inf  # deadline for searching (time.monotonic)
        self._link_counts: dict[int, Counter[tuple[int, int]]] = {}  # folder fd -> (device, inode) -> hard links inside the folder

    def files(self) -> list[str]:
        """Return the sorted names of the matching regular files. Raise OSError if all matches have hard links elsewhere."""
        names: list[str] = []
        linked_file = ""
        self._link_counts.clear()
        for root in self.parts:
            if _is_file(root.fd):
                names.append(root.name)
                continue
            for path, status in walk(root.fd, root.start, root.excluded, self.deadline):
                name = root.name_of(path)
                if not matches_pattern(name, path, self.pattern) or not _is_valid_utf8(name):
                    continue
                if self._is_linked_elsewhere(root, status):
                    linked_file = name
                else:
                    names.append(name)
                    check_file_count(names)
        if linked_file and not names:
            raise OSError(errno.EMLINK, LINKED_ELSEWHERE.format(linked_file))
        return sorted(names)

    def open(self, name: str, flags: int) -> int:
        """Open a file by name without following symbolic links, and return its descriptor. Raise OSError if it may not be damaged."""
        root, path = self._find_root(name)
        if root is None or (self.pattern.startswith("/") and not matches_pattern(name, name, self.pattern)):
            raise OSError(errno.EPERM, f"{name} is not among the files that may be damaged")
        flags |= os.O_CLOEXEC | os.O_NONBLOCK
        file = open_file(root.fd, path, flags) if path else os.open(f"/proc/self/fd/{root.fd}", flags)
        if flags & os.O_ACCMODE != os.O_RDONLY and self._is_linked_elsewhere(root, os.fstat(file)):
            os.close(file)
            raise OSError(errno.EMLINK, LINKED_ELSEWHERE.format(name))
        return file

    def _find_root(self, name: str) -> tuple[DamageRoot | None, str]:
        """Return the root that contains a file, and the path within it ("" if the root is the file itself)."""
        for root in self.parts:
            if _is_file(root.fd):
                if name == root.name:
                    return root, ""
            elif not name.startswith("/"):  # on a node that the run created, or in an older schedule: relative to the first data folder
                return root, name
            elif root.name and name.startswith(root.name_of("")):
                path = name[len(root.name_of("")) :]
                if not any(path == each or path.startswith(f"{each}/") for each in root.excluded):
                    return root, path
        return None, ""

    def _is_linked_elsewhere(self, root: DamageRoot, status: os.stat_result) -> bool:
        """Return True if a file has hard links outside this folder."""
        if status.st_nlink < 2:
            return False
        # Count each inode's names inside the folder, once per folder. If there are fewer than the inode's link count, the
        # other names are outside.
        if root.fd not in self._link_counts:
            entries = () if _is_file(root.fd) else walk(root.fd, ".", root.excluded, self.deadline)
            self._link_counts[root.fd] = Counter((each.st_dev, each.st_ino) for _, each in entries if each.st_nlink > 1)
        return self._link_counts[root.fd][status.st_dev, status.st_ino] < status.st_nlink

    def full_name(self, name: str, data_folder: str) -> str:
        """Return a file's absolute path. `data_folder` is the data folder, for a node that the run created."""
        return name if name.startswith("/") else f"{(self.parts[0].name if self.parts else '') or data_folder}/{name}"

    def close(self) -> None:
        """Close the folders."""
        for root in self.parts:
            with contextlib.suppress(OSError):
                os.close(root.fd)
        self.parts = []


def matches_pattern(name: str, path: str, pattern: str) -> bool:
    """Return True if a file matches a pattern.

    /app/*.log     matches the absolute name component by component, as in a shell (** matches any number of folders)
    sub/*.log      matches the path relative to the folder
    *.log          matches the last component
    """
    if pattern.startswith("/"):
        return _match_components(name.split("/"), pattern.split("/"))
    return fnmatch.fnmatchcase(path if "/" in pattern else path.rpartition("/")[2], pattern)


def _match_components(components: list[str], pattern: list[str]) -> bool:
    if not pattern:
        return not components
    if pattern[0] == "**":
        return any(_match_components(components[skipped:], pattern[1:]) for skipped in range(len(components) + 1))
    return (
        bool(components)
        and (components[0] == pattern[0] or fnmatch.fnmatchcase(components[0], pattern[0]))
        and _match_components(components[1:], pattern[1:])
    )


def _is_valid_utf8(path: str) -> bool:
    """Return False for a name that is not valid UTF-8, which could be neither reported nor replayed."""
    try:
        path.encode()
    except UnicodeEncodeError:
        return False
    return True


def _is_file(fd: int) -> bool:
    return stat.S_ISREG(os.fstat(fd).st_mode)
