"""Decodes the arguments of a system call that a thread is waiting in: which file it acts on, and what it writes.

Everything is read from /proc. These functions raise OSError for a thread that has died, or for arguments that Linux will reject too.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Sequence

from .syscalls import Syscall

AT_FDCWD, MS_SYNC = -100, 4
PATH_MAX, MAX_TEXT_BYTES, MAX_VECTOR = 4096, 1 << 16, 1024
NO_OFFSET = (1 << 64) - 1  # pwritev2 with -1 writes at the file's position
DELETED = " (deleted)"


def decode_call(syscall: Syscall, tid: int, arguments: Sequence[int], data: str, output: Sequence[str]) -> tuple[str, str, str] | None:
    """Return (call, path, destination of a rename), or None for a call outside the folder `data`, which ends with a slash.

    Paths are relative to that folder, and those of folders end with a slash. A write becomes `send` on a socket, and `log` on the standard
    output or error: descriptors 1 and 2, or any that refers to one of `output`.
    """
    call, layout = syscall.call, syscall.layout
    if layout == "none":
        return call, "", ""
    if layout in ("path", "path at"):
        return _decode_paths(call, tid, arguments if layout == "path at" else (AT_FDCWD, arguments[0], AT_FDCWD, arguments[1]), data)
    if layout == "address":  # without MS_SYNC, msync does nothing on Linux
        path = _make_relative(_find_mapped_file(tid, arguments[0]), data) if arguments[2] & MS_SYNC else ""
        return (call, path, "") if path else None
    fd = _get_descriptor(syscall, arguments)
    link = f"/proc/{tid}/fd/{fd}"
    target = os.readlink(link)
    if path := _make_relative(target, data):
        return call, f"{path}/" if call != "write" and os.path.isdir(link) else path, ""
    if call != "write":
        return None
    if fd in (1, 2) or target in output:
        return "log", "", ""
    return ("send", "", "") if target.startswith("socket:") else None


def _get_descriptor(syscall: Syscall, arguments: Sequence[int]) -> int:
    return arguments[2 if syscall.layout == "third fd" else 0] & 0xFFFFFFFF


def _make_relative(path: str, data: str) -> str:
    """Return a path relative to the data folder, in valid Unicode, or "" if it is outside."""
    if not path.startswith(data):
        return "." if path == data[:-1] else ""
    relative = path[len(data) :].removesuffix(DELETED)
    return relative if relative.isascii() else os.fsencode(relative).decode(errors="replace")


def _decode_paths(call: str, tid: int, arguments: Sequence[int], data: str) -> tuple[str, str, str] | None:
    """Decode a call whose arguments are (folder, path) and, for a rename, a second such pair."""
    paths = [_read_path(tid, arguments[at], arguments[at + 1]) for at in ((0, 2) if call == "rename" else (0,))]
    relative = [_make_relative(path, data) for path in paths]
    if not any(relative):
        return None
    slash = "/" if os.path.isdir(f"/proc/{tid}/root{paths[0]}") else ""
    # A rename into or out of the data folder keeps the absolute form of its other path.
    shown = [(inside or os.fsencode(path).decode(errors="replace")) + slash for inside, path in zip(relative, paths)]
    return call, shown[0], shown[1] if call == "rename" else ""


def _read_path(tid: int, folder_fd: int, address: int) -> str:
    path = os.fsdecode(_read_memory(tid, address, PATH_MAX).partition(b"\0")[0])
    if not path.startswith("/"):
        is_cwd = folder_fd & 0xFFFFFFFF == AT_FDCWD & 0xFFFFFFFF
        path = os.path.join(os.readlink(f"/proc/{tid}/cwd" if is_cwd else f"/proc/{tid}/fd/{folder_fd & 0xFFFFFFFF}"), path)
    return os.path.normpath(path)


def _find_mapped_file(tid: int, address: int) -> str:
    with open(f"/proc/{tid}/maps", "rb") as maps:
        for line in maps:
            fields = line.rstrip(b"\n").split(None, 5)
            start, end = (int(number, 16) for number in fields[0].split(b"-"))
            if start <= address < end:
                return os.fsdecode(fields[5]) if len(fields) > 5 else ""
    return ""


def _read_memory(tid: int, address: int, size: int) -> bytes:
    """Return up to `size` bytes of the thread's memory; fewer if the mapping ends."""
    fd = os.open(f"/proc/{tid}/mem", os.O_RDONLY)
    try:
        return os.pread(fd, size, address & ((1 << 56) - 1))  # AArch64 ignores the top byte
    finally:
        os.close(fd)


def _list_buffers(syscall: Syscall, tid: int, arguments: Sequence[int]) -> list[tuple[int, int]]:
    """Return (address, length) of what a write takes from memory."""
    if syscall.layout.startswith("vector"):
        vector = _read_memory(tid, arguments[1], 16 * min(arguments[2], MAX_VECTOR))
        return list(struct.iter_unpack("<QQ", vector[: len(vector) // 16 * 16]))
    return [(arguments[1], arguments[2])] if syscall.layout.startswith("buffer") else []


def read_text(syscall: Syscall, tid: int, arguments: Sequence[int]) -> str:
    """Return the beginning of what a write is about to write."""
    text = b""
    for address, length in _list_buffers(syscall, tid, arguments):
        text += _read_memory(tid, address, min(length, MAX_TEXT_BYTES - len(text)))
    return text.decode(errors="replace")


def locate_write(syscall: Syscall, tid: int, arguments: Sequence[int]) -> tuple[int, int]:
    """Return the offset and size of a write to a file, or (-1, -1) for one that copies from another descriptor."""
    if not (buffers := _list_buffers(syscall, tid, arguments)):
        return -1, -1
    fd = _get_descriptor(syscall, arguments)
    with open(f"/proc/{tid}/fdinfo/{fd}") as file:
        position, flags = int(file.readline().split()[1]), int(file.readline().split()[1], 8)
    if flags & os.O_APPEND:  # on Linux this overrides an explicit offset too
        position = os.stat(f"/proc/{tid}/fd/{fd}").st_size
    elif syscall.layout.endswith(" at") and arguments[3] != NO_OFFSET:
        position = arguments[3]
    return position, sum(length for _, length in buffers)


def read_status(tid: int, field: str) -> int:
    """Return a number from a thread's status, such as its process ("Tgid") or its tracer ("TracerPid")."""
    with open(f"/proc/{tid}/status", errors="replace") as file:
        return next(int(line.split()[1]) for line in file if line.startswith(f"{field}:"))
