"""Finds the SQLite databases that processes have open for writing. Their changes cause no message that the relay could see."""

from __future__ import annotations

import contextlib
import glob
import os
import stat

HEADER = b"SQLite format 3\0"


def list_sqlite_files(network: int) -> list[str]:
    """Return their paths inside the container, for all processes in the network namespace with this inode."""
    paths = set()
    for process in glob.glob("/proc/[0-9]*"):
        with contextlib.suppress(OSError):  # it has exited
            if os.stat(f"{process}/ns/net").st_ino == network:
                paths |= {_read_database_path(link) for link in glob.glob(f"{process}/fd/*")}
    return sorted(paths - {""})


def _read_database_path(link: str) -> str:
    """Return the path of an open file if it is a writable SQLite database, or else ""."""
    with contextlib.suppress(OSError):
        # The mode of the link shows how the file was opened. Only regular files are read: reading a pipe would take its data.
        if os.lstat(link).st_mode & stat.S_IWUSR and stat.S_ISREG((status := os.stat(link)).st_mode) and status.st_size >= 512:
            with open(os.open(link, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as file:
                return os.readlink(link) if file.read(len(HEADER)) == HEADER else ""
    return ""
