"""Does to a file what Linux does when it fails to write the file's dirty pages: it marks them clean, although the disk lacks their data.

A second fsync then succeeds without writing them, and only what the program writes again reaches the disk. Clean pages may leave the cache
at any time, and here they do so at once. Source: Rebello et al., "Can Applications Recover from fsync Failures?", USENIX ATC 2020.

Idea: with the node frozen, read what the device has for each dirty block, and write that over the block. A block that has no data yet
gets zeros, which is how ext4 reads it. The file keeps its size.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import mmap
import os
import struct

from .files import open_file
from .unsynced import BLOCK, list_dirty_chunks

FIEMAP, HAS_NO_DATA = 0xC020660B, 0x2 | 0x4 | 0x800  # FS_IOC_FIEMAP; an extent that is unknown, delayed or unwritten
REQUEST, EXTENT = struct.Struct("=QQIII4x"), struct.Struct("=QQQ16xI12x")  # struct fiemap and struct fiemap_extent


def drop_dirty_pages(folder: int, path: str, device: str) -> int:
    """Drop the unsynced data of a file on this device, and return the size of the blocks that changed. Its writers must be frozen."""
    with contextlib.ExitStack() as stack:
        stack.callback(os.close, fd := open_file(folder, path, os.O_RDWR))
        stack.callback(os.close, disk := os.open(device, os.O_RDONLY | os.O_DIRECT | os.O_CLOEXEC))
        buffer, old = stack.enter_context(mmap.mmap(-1, BLOCK)), dict[int, bytes]()  # O_DIRECT needs aligned memory
        for start, chunk in list_dirty_chunks(fd):
            for at in range(0, len(chunk), BLOCK):
                buffer[:], cached = bytes(BLOCK), chunk[at : at + BLOCK]
                if (place := locate_block(fd, start + at)) is not None:
                    os.preadv(disk, [buffer], place)
                if buffer[: len(cached)] != cached:
                    old[start + at] = buffer[: len(cached)]
        return sum(os.pwrite(fd, content, offset) for offset, content in old.items())


def locate_block(fd: int, offset: int) -> int | None:
    """Return where on the device a block of a file has its data, or None if it has none there."""
    answer = ctypes.create_string_buffer(REQUEST.pack(offset, BLOCK, 0, 0, 1), REQUEST.size + EXTENT.size)
    fcntl.ioctl(fd, FIEMAP, answer)
    logical, physical, _, flags = EXTENT.unpack_from(answer.raw, REQUEST.size)
    return int(physical + offset - logical) if REQUEST.unpack_from(answer.raw)[3] and not flags & HAS_NO_DATA else None
