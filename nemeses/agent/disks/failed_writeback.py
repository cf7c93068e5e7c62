"""Leaves a file as a failed writeback does: its unsynced blocks have their old content again.

When the disk rejects a write, Linux reports that to one fsync and marks the pages clean. A second fsync succeeds without writing them, and
the data is gone as soon as the pages are evicted. Source: Rebello et al., "Can Applications Recover from fsync Failures?", USENIX ATC 2020.

Making the device fail would also hit ext4's journal, and Linux may forbid writing to a mounted device. So this produces the state after
the eviction: it reads each block from the device, below the page cache, and writes it into the file. A block that has never been written
gets zeros. Synced data is on the device, and so never changes.
"""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
import struct

from .unsynced import BLOCK, CHUNK, MAX_SAVED_BYTES, list_dirty_chunks

FIEMAP, UNKNOWN_OR_UNWRITTEN = 0xC020660B, 0x2 | 0x800  # FS_IOC_FIEMAP; the flags of extents that have no data on the disk
REQUEST, EXTENT = struct.Struct("=QQIII4x"), struct.Struct("=QQQ16xI12x")  # struct fiemap; (offset, position on the device, length, flags)


def drop_dirty_pages(fd: int, device: str) -> int:
    """Revert the unsynced blocks of a file on this device, and return their size. Its writers must be frozen."""
    chunks, dropped = list_dirty_chunks(fd), 0
    if len(chunks) * CHUNK > MAX_SAVED_BYTES:
        raise OSError(errno.EFBIG, f"it may have more than {MAX_SAVED_BYTES >> 20} MiB of it")
    with open(os.open(device, os.O_RDONLY | os.O_DIRECT | os.O_CLOEXEC), "rb", buffering=0) as disk:
        for start in chunks:
            cached = os.pread(fd, CHUNK, start)
            durable = _read_from_device(fd, disk.fileno(), start)[: len(cached)]
            for at in range(0, len(cached), BLOCK):
                if cached[at : at + BLOCK] != durable[at : at + BLOCK]:
                    dropped += os.pwrite(fd, durable[at : at + BLOCK], start + at)
    return dropped


def _read_from_device(fd: int, disk: int, start: int) -> bytes:
    """Return the chunk of a file at this offset as the device has it. Reading the file with O_DIRECT would write it back first."""
    most = CHUNK // BLOCK
    reply = bytearray(REQUEST.pack(start, CHUNK, 0, 0, most) + bytes(most * EXTENT.size))
    fcntl.ioctl(fd, FIEMAP, reply)
    with mmap.mmap(-1, CHUNK) as chunk:  # zeros, and aligned as O_DIRECT requires
        for number in range(REQUEST.unpack_from(reply)[3]):
            offset, position, length, flags = EXTENT.unpack_from(reply, REQUEST.size + number * EXTENT.size)
            first, end = max(offset, start), min(offset + length, start + CHUNK)
            if not flags & UNKNOWN_OR_UNWRITTEN:
                with memoryview(chunk)[first - start : end - start] as part:
                    os.preadv(disk, [part], position + first - offset)
        return chunk[:]
