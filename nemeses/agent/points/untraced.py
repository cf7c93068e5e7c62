"""Recognises the calls with which a program prepares to change files in a way that the tracer cannot see, so that a verdict can say so."""

from __future__ import annotations

import os
import re
import struct
from collections.abc import Sequence

from .calls import make_relative, read_memory
from .syscalls import Syscall

PROT_WRITE, MAP_ANONYMOUS, RING_POLLED_BY_KERNEL, MAX_REQUESTS = 2, 0x20, 2, 1024
AIO_READS = (0, 5, 7)  # IOCB_CMD_PREAD, POLL and PREADV
# Operations of io_uring that change no file. libuv, and so Node.js, uses a ring for epoll_ctl alone.
_HARMLESS_OPERATION = re.compile(
    r"NOP|READ.*|RECV.*|SEND.*|POLL_.*|EPOLL.*|.*TIMEOUT.*|ACCEPT|CONNECT|SOCKET|BIND|LISTEN|SHUTDOWN|CLOSE|STATX|ASYNC_CANCEL|.*_BUFFERS"
)


def decode_untraced(syscall: Syscall, tid: int, arguments: Sequence[int], data: str) -> tuple[str, str] | None:
    """Return (the mechanism, the file if it is known), or None if this call cannot lead to a change in the folder `data`."""
    if syscall.layout == "mmap":
        path = _find_file(tid, arguments[4], data) if arguments[2] & PROT_WRITE and not arguments[3] & MAP_ANONYMOUS else ""
        return ("mmap", path) if path else None
    if syscall.layout == "ring setup":  # with IORING_SETUP_SQPOLL, no call submits the operations
        flags = int.from_bytes(read_memory(tid, arguments[1] + 8, 4), "little")
        return ("io_uring", "") if flags & RING_POLLED_BY_KERNEL else None
    if syscall.layout == "ring":
        return None if _is_ring_harmless(tid, arguments[0]) else ("io_uring", "")
    if syscall.layout == "aio":
        pointers = read_memory(tid, arguments[2], 8 * min(arguments[1], MAX_REQUESTS))
        for (address,) in struct.iter_unpack("<Q", pointers[: len(pointers) // 8 * 8]):
            operation, fd = struct.unpack("<16xH2xI", read_memory(tid, address, 24).ljust(24, b"\0"))  # struct iocb
            if operation not in AIO_READS and (path := _find_file(tid, fd, data)):
                return "Linux AIO", path
        return None
    return "open_by_handle_at", ""


def _find_file(tid: int, fd: int, data: str) -> str:
    return make_relative(os.readlink(f"/proc/{tid}/fd/{fd & 0xFFFFFFFF}"), data)


def _is_ring_harmless(tid: int, fd: int) -> bool:
    """Return whether Linux shows the operations that wait in a ring, and none of them can change a file."""
    try:
        with open(f"/proc/{tid}/fdinfo/{fd & 0xFFFFFFFF}", errors="replace") as file:
            text = file.read()
    except FileNotFoundError:  # a registered ring has no descriptor
        return False
    operations = re.findall(r"opcode:(\w+)", text)
    return all(map(_HARMLESS_OPERATION.fullmatch, operations)) if operations else bool(re.search(r"^SQEs:\s*0$", text, re.MULTILINE))
