"""Lets a file that was growing at a plain power loss end in its data, and not in zeros.

Say that a file has 100 bytes on the disk, and the program appends 5,000. The journal's next commit records a size of 4,096, the end of the
file's last block, but does not write that block. Many servers refuse to start on the zeros that result, so nobody could count what they
lost. That state is made on request (journal = "written"). A plain power loss chooses another one that ext4 allows, since Linux may write
any page at any time: the block was written, and the 1,004 bytes behind it are lost.

A file whose whole size was committed keeps its zeros. Otherwise, its newest write would survive.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from typing import NamedTuple

from .dropped import locate_block
from .files import list_files, open_file
from .states import Unit
from .unsynced import BLOCK, may_be_dirty, write_units


class Tail(NamedTuple):
    """The last block that a file has on the device, as the program saw it. `place` is its offset on the device."""

    file_size: int
    offset: int
    place: int
    data: bytes


def save_tails(folder: int, close: Callable[[int], None]) -> dict[str, Tail]:
    """Return the dirty tails of the files below a folder. The processes that write them must be frozen."""
    tails = {}
    for path in list_files(folder):
        with contextlib.suppress(FileNotFoundError):
            fd = open_file(folder, path, os.O_RDONLY)
            try:
                if tail := _read_tail(fd):
                    tails[path] = tail
            finally:
                close(fd)
    return tails


def _read_tail(fd: int) -> Tail | None:
    size = os.fstat(fd).st_size
    if not may_be_dirty(fd, 0, size):
        return None
    # Bisect: appended blocks have no place on the device yet, and the earlier ones do.
    low, high = 0, (size - 1) // BLOCK
    while low < high:
        middle = (low + high + 1) // 2
        if locate_block(fd, middle * BLOCK) is None:
            high = middle - 1
        else:
            low = middle
    offset = low * BLOCK
    place = locate_block(fd, offset)
    return None if place is None else Tail(size, offset, place, os.pread(fd, BLOCK, offset))


def restore_tails(folder: int, tails: dict[str, Tail]) -> None:
    """After the remount, replace the zeros at the end of each file by what was appended there. No size changes."""
    for path in tails.keys() & list_files(folder):
        with open(open_file(folder, path, os.O_RDONLY), "rb", buffering=0) as file:
            data = _find_replacement(file.fileno(), tails[path])
        if data:
            write_units(folder, path, [Unit(path, tails[path].offset, data)])


def _find_replacement(fd: int, tail: Tail) -> bytes:
    size = os.fstat(fd).st_size
    if size >= tail.file_size or not tail.offset < size <= tail.offset + BLOCK:
        return b""
    if locate_block(fd, tail.offset) != tail.place:  # a rename or a truncation was lost, so this is other data
        return b""
    durable = os.pread(fd, BLOCK, tail.offset)
    cached = tail.data[: len(durable)]
    if cached == durable or not cached.startswith(durable.rstrip(b"\0")):  # an overwrite stays lost
        return b""
    return cached
