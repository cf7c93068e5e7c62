"""Examines the write that a thread is waiting in, and carries out a part of it for the thread.

These functions raise OSError for a thread that has died, or for arguments that Linux will reject too.
"""

from __future__ import annotations

import contextlib
import os
import struct
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from .calls import get_descriptor, read_memory
from .launcher import SYS_PIDFD_GETFD, SYS_PIDFD_OPEN, call_linux
from .syscalls import SYSCALLS, Syscall

MAX_TEXT_BYTES, MAX_VECTOR, BLOCK = 1 << 16, 1024, 4096
NO_OFFSET = (1 << 64) - 1  # pwritev2 with -1 writes at the file's position
RWF_SYNCHRONOUS, RWF_APPEND = 2 | 4, 16  # flags of pwritev2


class Write(NamedTuple):
    """A write to a file. Offset and size are -1 for one that copies from another descriptor.

    mode   "sync" if it is durable when it returns, else "direct" if it bypasses the page cache, else ""
    grows  whether it needs a new block, so that a full ext4 refuses it
    short  how many bytes a nearly full ext4 takes, if that can be a part of them; otherwise 0
    """

    offset: int = -1
    size: int = -1
    mode: str = ""
    grows: bool = False
    short: int = 0


def _list_buffers(syscall: Syscall, tid: int, arguments: Sequence[int]) -> list[tuple[int, int]]:
    """Return (address, length) of what a write takes from memory."""
    if syscall.layout.startswith("vector"):
        vector = read_memory(tid, arguments[1], 16 * min(arguments[2], MAX_VECTOR))
        return list(struct.iter_unpack("<QQ", vector[: len(vector) // 16 * 16]))
    return [(arguments[1], arguments[2])] if syscall.layout.startswith("buffer") else []


def _read_data(syscall: Syscall, tid: int, arguments: Sequence[int], limit: int) -> bytes:
    data = b""
    for address, length in _list_buffers(syscall, tid, arguments):
        data += read_memory(tid, address, min(length, limit - len(data))) if length else b""
    return data


def read_text(syscall: Syscall, tid: int, arguments: Sequence[int]) -> str:
    """Return the beginning of what a write is about to write."""
    return _read_data(syscall, tid, arguments, MAX_TEXT_BYTES).decode(errors="replace")


def _has_own_offset(syscall: Syscall, arguments: Sequence[int]) -> bool:
    return syscall.layout.endswith(" at") and arguments[3] != NO_OFFSET


def locate_write(syscall: Syscall, tid: int, arguments: Sequence[int]) -> Write:
    """Describe a write to a file."""
    if not (buffers := _list_buffers(syscall, tid, arguments)):
        return Write()
    fd, size = get_descriptor(syscall, arguments), sum(length for _, length in buffers)
    with open(f"/proc/{tid}/fdinfo/{fd}", "rb", buffering=0) as file:
        words = file.read(64).split()
    offset, flags, own_flags = int(words[1]), int(words[3], 8), arguments[5] if syscall is SYSCALLS["pwritev2"] else 0
    status = os.stat(link := f"/proc/{tid}/fd/{fd}")
    if flags & os.O_APPEND or own_flags & RWF_APPEND:  # on Linux this overrides an explicit offset too
        offset = status.st_size
    elif _has_own_offset(syscall, arguments):
        offset = arguments[3]
    mode = "sync" if flags & os.O_DSYNC or own_flags & RWF_SYNCHRONOUS else "direct" if flags & os.O_DIRECT else ""
    # A write stops at the first block that cannot be allocated. If that is its first one, the disk may have room for just that one.
    missing = _find_missing_block(link, status, offset, offset + size)
    cut = max(missing, offset // BLOCK * BLOCK + BLOCK)
    can_be_short = cut < offset + size and not flags & os.O_DIRECT
    return Write(offset, size, mode, missing < offset + size, cut - offset if can_be_short else 0)


def _find_missing_block(link: str, status: os.stat_result, start: int, end: int) -> int:
    """Return the offset of the first block in this range that a file does not have yet; at least `end` if it has all."""
    allocated, after_last = status.st_blocks * 512, -(-status.st_size // BLOCK) * BLOCK
    if allocated >= after_last:  # no holes; a file may have more blocks than its size needs
        return max(after_last, end if allocated >= after_last + 2 * BLOCK and allocated >= end else 0)
    with contextlib.suppress(OSError), open(link, "rb", buffering=0) as file:
        return -(-os.lseek(file.fileno(), start, os.SEEK_HOLE) // BLOCK) * BLOCK
    return after_last


@contextlib.contextmanager
def _borrow_descriptor(pid: int, fd: int) -> Iterator[int]:
    pidfd = call_linux(SYS_PIDFD_OPEN, pid, 0)
    try:
        copy = call_linux(SYS_PIDFD_GETFD, pidfd, fd, 0)
    finally:
        os.close(pidfd)
    try:
        yield copy
    finally:
        os.close(copy)


def write_short(syscall: Syscall, pid: int, tid: int, arguments: Sequence[int]) -> tuple[int, int]:
    """Write as much as a nearly full disk would take, through the thread's own descriptor. Return the bytes written and those left."""
    write = locate_write(syscall, tid, arguments)
    if not write.short:
        return 0, write.size
    data, flags = _read_data(syscall, tid, arguments, write.short), arguments[5] if syscall is SYSCALLS["pwritev2"] else 0
    with _borrow_descriptor(pid, get_descriptor(syscall, arguments)) as fd:
        written = os.pwritev(fd, [data], write.offset if _has_own_offset(syscall, arguments) else -1, flags)
    return written, write.size - written


def begin_write(syscall: Syscall, tid: int, arguments: Sequence[int]) -> None:
    """Put a write's data into the page cache, as Linux does first for a synchronous write. A power cut can then tear it."""
    write = locate_write(syscall, tid, arguments)
    with open(f"/proc/{tid}/fd/{get_descriptor(syscall, arguments)}", "r+b") as file:
        file.seek(write.offset)
        file.write(_read_data(syscall, tid, arguments, write.size))
