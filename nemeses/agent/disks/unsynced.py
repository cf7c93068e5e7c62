"""Lets a part of the unsynced data survive a power loss: a torn write, or writes that reached the disk out of order.

Idea: with the node frozen, save the parts of its files that are dirty in the page cache. Then commit the journal and cut the power, so that
Linux itself decides on names and sizes. After the remount, the saved parts that differ from the files are exactly the unsynced data,
including what was written through mmap. Write some of them back: those of a state that `states.py` names, or a random choice.

Invariant: each byte is as it was on the disk, or as the program last saw it. So nothing synced is lost or changed. The one exception is the
gap that a lost block leaves in an append, which reads as zeros.

The unit that survives whole or not at all is a sector where a block is overwritten in place. It is a block where the file grows or a hole
is filled, since ext4 publishes those only after the whole block is written. For example, of 10,000 bytes appended to an empty file, "torn"
keeps 4,096 or 8,192. Source: Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014, table 1.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import struct
from collections.abc import Callable, Iterator, Sequence
from random import Random
from typing import Any, NamedTuple

from .files import list_files, open_file
from .states import Unit, find_state, list_states, split_into_writes

SECTOR, BLOCK, CHUNK = 512, 4096, 1 << 18
MAX_SAVED_BYTES = 256 << 20  # per node; further files lose all their unsynced data
MAX_LISTED_FILES, MAX_LISTED_WRITES = 20, 64
MAX_KEPT_OPEN = 512  # half of the usual limit of a process
WRITE_AND_WAIT = 7  # the flags of sync_file_range(2)
SYS_CACHESTAT = 451  # Linux 6.5; the same on x86-64 and arm64
_libc = ctypes.CDLL(None, use_errno=True)


class CachedFile(NamedTuple):
    """A file as the program saw it: its size, and offset -> content of the chunks that may be unsynced."""

    size: int
    chunks: dict[int, bytes]


class Choice(NamedTuple):
    """Which data survives: the state named `part`, or else a random one.

    `writes` are the unsynced (path, offset, size), oldest first, and `focus` is the file of the call at the crash point.
    """

    seed: str
    part: str = ""
    writes: Sequence[Sequence[Any]] = ()
    focus: str = ""


@contextlib.contextmanager
def postponing_close() -> Iterator[Callable[[int], None]]:
    """Yield a replacement for `os.close` that keeps files with unsynced data open until the end of the block.

    When any process closes a file that was truncated to nothing, ext4 writes its data out (auto_da_alloc). A look at a file before a power
    loss must not do that.
    """
    kept: list[int] = []

    def close(fd: int) -> None:
        if len(kept) < MAX_KEPT_OPEN and may_be_dirty(fd, 0, os.fstat(fd).st_size):
            kept.append(fd)
        else:
            os.close(fd)

    try:
        yield close
    finally:
        for fd in kept:
            os.close(fd)


def save_unsynced(folder: int, close: Callable[[int], None] = os.close) -> dict[str, CachedFile]:
    """Return the files below a folder that may have unsynced data. The processes that write them must be frozen."""
    saved, seen, budget = {}, set(), MAX_SAVED_BYTES
    for path in list_files(folder):
        fd = open_file(folder, path, os.O_RDONLY)
        try:
            status = os.fstat(fd)
            if status.st_ino in seen or not may_be_dirty(fd, 0, status.st_size):
                continue
            seen.add(status.st_ino)  # a hard link is the same file
            offsets = [offset for offset in range(0, status.st_size, CHUNK) if may_be_dirty(fd, offset, CHUNK)]
            if min(status.st_size, len(offsets) * CHUNK) <= budget:
                saved[path] = CachedFile(status.st_size, {offset: os.pread(fd, CHUNK, offset) for offset in offsets})
                budget -= sum(map(len, saved[path].chunks.values()))
        finally:
            close(fd)
    return saved


def list_dirty_chunks(fd: int) -> Iterator[tuple[int, bytes]]:
    """Yield the offset and content of the chunks of a file that may have unsynced data."""
    for offset in range(0, os.fstat(fd).st_size, CHUNK):
        if may_be_dirty(fd, offset, CHUNK):
            yield offset, os.pread(fd, CHUNK, offset)


def write_out_files(folder: int) -> None:
    """Write the dirty pages of all files below a folder to the disk, as Linux may at any time. Unlike fsync, this commits no journal."""
    for path in list_files(folder):
        write_out_file(folder, path)


def write_out_file(folder: int, path: str) -> None:
    """Write the dirty pages of one file to the disk."""
    with open(open_file(folder, path, os.O_RDONLY), "rb", buffering=0) as file:
        if _libc.sync_file_range(file.fileno(), ctypes.c_int64(0), ctypes.c_int64(0), WRITE_AND_WAIT) != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def may_be_dirty(fd: int, offset: int, length: int) -> bool:
    """Return False if the range has no page that is dirty or being written. Without cachestat(2), every range may have one."""
    counts = ctypes.create_string_buffer(40)
    if _libc.syscall(SYS_CACHESTAT, fd, struct.pack("2Q", offset, length), counts, 0) != 0:
        return length > 0
    _, dirty, being_written, _, _ = struct.unpack("5Q", counts.raw)
    return bool(dirty or being_written)


def restore_part(folder: int, saved: dict[str, CachedFile], state: str, choice: Choice) -> dict[str, Any]:
    """Write back what survives in this state, and sync it.

    Return {"files": the first of those with unsynced data, "file_count", "partial": whether the state has what it is named for,
    "gaps": whether an append has gaps, "parts": the named states that there were, "writes": what became of the last writes}.
    """
    units: dict[str, list[Unit]] = {}
    sizes: dict[str, int] = {}
    for path, cached in saved.items():
        with open(open_file(folder, path, os.O_RDONLY), "rb", buffering=0) as file:
            sizes[path] = os.fstat(file.fileno()).st_size
            units[path] = list(_list_units(file.fileno(), path, sizes[path], cached))
    writes, files = split_into_writes(units, choice.writes), []
    states, survivors = list_states(writes, sizes, choice.focus), set[Unit]()
    named = found.list_units(writes) if (found := find_state(choice.part, writes, sizes)) else set()
    for number, (path, own) in enumerate(units.items()):
        # The path is not part of the seed, since it may contain the run's id.
        chosen = [unit for unit in own if unit in named] if choice.part else choose_survivors(own, state, Random(f"{choice.seed} {number}"))
        survivors.update(kept := _close_last_sector(chosen, own, sizes[path]))
        write_units(folder, path, kept)
        files += [{"path": path, **_describe(own, kept, sizes[path])}] if own else []
    files.sort(key=lambda file: not 0 < file["kept_bytes"] < file["unsynced_bytes"])
    is_partial = any(file["kept_bytes"] < file["unsynced_bytes"] for file in files) and (
        state in ("metadata", "journal") or any(file["kept_bytes"] for file in files)
    )
    has_gaps = any(file["gaps"] for file in files)
    shares = [[each.number, len(survivors.intersection(each.units)) / len(each.units)] for each in writes if each.number >= 0]
    report = {"files": files[:MAX_LISTED_FILES], "file_count": len(files), "partial": is_partial, "gaps": has_gaps}
    return {**report, "parts": {name: each.is_optional for name, each in states.items()}, "writes": shares[-MAX_LISTED_WRITES:]}


def write_units(folder: int, path: str, kept: list[Unit]) -> None:
    """Write these units into a file and sync it, keeping its times."""
    if not kept:
        return
    fd = open_file(folder, path, os.O_RDWR)
    try:
        before = os.fstat(fd)
        for unit in kept:
            if os.pwrite(fd, unit.data, unit.offset) != len(unit.data):
                raise OSError(errno.ENOSPC, f"{path}: the disk is full")
        with contextlib.suppress(PermissionError):  # in a container, the agent may not do this to other users' files
            os.utime(fd, ns=(before.st_atime_ns, before.st_mtime_ns))
        os.fsync(fd)
    finally:
        os.close(fd)


def _list_units(fd: int, path: str, durable_size: int, cached: CachedFile) -> Iterator[Unit]:
    """Yield the units in which the file on disk differs from what the program saw, in order of offset."""
    if durable_size > cached.size:  # impossible after a commit of the journal, and nothing could be concluded
        return
    # Look for holes before any read: a preallocated block counts as data once it is in the page cache.
    written = {
        offset
        for start, chunk in cached.chunks.items()
        for offset in range(start, min(start + len(chunk), durable_size), BLOCK)
        if _has_data(fd, offset)
    }
    for start, chunk in cached.chunks.items():
        durable = os.pread(fd, len(chunk), start)
        for at in range(0, len(chunk), BLOCK):
            old, new = durable[at : at + BLOCK], chunk[at : at + BLOCK]
            if old == new:
                continue
            step = SECTOR if len(old) == len(new) and start + at in written else BLOCK
            for inside in range(0, len(new), step):
                if old[inside : inside + step] != new[inside : inside + step]:
                    yield Unit(path, start + at + inside, new[inside : inside + step])


def _has_data(fd: int, offset: int) -> bool:
    try:
        return os.lseek(fd, offset, os.SEEK_DATA) == offset
    except OSError:  # ENXIO: only holes follow
        return False


def choose_survivors(units: list[Unit], state: str, rng: Random) -> list[Unit]:
    """Choose the units of one file that survive. Of several, at least one does and one does not."""
    if state not in ("torn", "reordered") or not units:
        return units if state == "kept" else []
    if len(units) == 1:
        return units if rng.random() < 0.5 else []
    if state == "torn":
        return units[: rng.randrange(1, len(units))]
    # Out of order: some unit is lost although a later one survives.
    lost, kept = sorted(rng.sample(range(len(units)), 2))
    share = rng.choice((0.5, 1.0))  # of the others; a single lost unit passes more of a program's checks
    return [unit for at, unit in enumerate(units) if at == kept or (at != lost and rng.random() < share)]


def _close_last_sector(kept: list[Unit], units: list[Unit], durable_size: int) -> list[Unit]:
    """Add the unit that spans the end of the file on disk, if that end is inside a sector and later data survives.

    Linux may have written that sector without the new size. A gap that began there would then split it, which no disk does.
    """
    if not durable_size % SECTOR or not kept or kept[-1].offset < durable_size:
        return kept
    return sorted({*kept, *(unit for unit in units if unit.offset < durable_size < unit.offset + len(unit.data))})


def _describe(units: list[Unit], kept: list[Unit], durable_size: int) -> dict[str, Any]:
    offsets = {unit.offset for unit in kept}
    lost = [unit for unit in units if unit.offset not in offsets]
    last_kept = max(offsets, default=-1)
    return {
        "unsynced_bytes": sum(len(unit.data) for unit in units),
        "kept_bytes": sum(len(unit.data) for unit in kept),
        "first_lost": lost[0].offset if lost else None,
        "gaps": any(durable_size < unit.offset + len(unit.data) <= last_kept for unit in lost),
    }
