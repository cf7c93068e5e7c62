"""Decodes the arguments of a system call that a thread is waiting in: which file it acts on.

Everything is read from /proc. These functions raise OSError for a thread that has died, or for arguments that Linux will reject too.
"""

from __future__ import annotations

import os
import re
import struct
from collections.abc import Sequence

from .syscalls import CHANGING_OPEN, SYSCALLS, Syscall

AT_FDCWD, MS_SYNC = -100, 4
PATH_MAX = 4096
DELETED = " (deleted)"
_OWN_DESCRIPTOR = re.compile(r"/proc/(?:self|thread-self)/fd/(\d+)")  # a file from O_TMPFILE is linked by this name


def decode_call(syscall: Syscall, tid: int, arguments: Sequence[int], data: str, output: Sequence[str]) -> tuple[str, str, str] | None:
    """Return (call, path, destination of a rename or link), or None for a call outside the folder `data`, which ends with a slash.

    Paths are relative to that folder, and those of folders end with a slash. A write becomes `send` on a socket, and `log` on the standard
    output or error: descriptors 1 and 2, or any that refers to one of `output`.
    """
    call, layout = syscall.call, syscall.layout
    if layout == "none":
        return call, "", ""
    if layout == "all":
        return call, "./", ""
    if "path" in layout:
        return _decode_paths(syscall, tid, arguments, data)
    if layout == "address":  # without MS_SYNC, msync does nothing on Linux
        path = make_relative(_find_mapped_file(tid, arguments[0]), data) if arguments[2] & MS_SYNC else ""
        return (call, path, "") if path else None
    fd = get_descriptor(syscall, arguments)
    link = f"/proc/{tid}/fd/{fd}"
    target = os.readlink(link)
    if path := make_relative(target, data):
        return call, f"{path}/" if call != "write" and os.path.isdir(link) else path, ""
    if call != "write":
        return None
    if fd in (1, 2) or target in output:
        return "log", "", ""
    return ("send", "", "") if target.startswith("socket:") else None


def get_descriptor(syscall: Syscall, arguments: Sequence[int]) -> int:
    """Return the descriptor that a call acts on."""
    return arguments[2 if syscall.layout == "third fd" else 0] & 0xFFFFFFFF


def make_relative(path: str, data: str) -> str:
    """Return a path relative to the data folder, in valid Unicode, or "" if it is outside."""
    if not path.startswith(data):
        return "." if path == data[:-1] else ""
    relative = path[len(data) :].removesuffix(DELETED)
    return relative if relative.isascii() else os.fsencode(relative).decode(errors="replace")


def _decode_paths(syscall: Syscall, tid: int, arguments: Sequence[int], data: str) -> tuple[str, str, str] | None:
    """Decode a call that names a path, or for a rename or link two. With "at" in its layout, a folder's descriptor precedes each."""
    call, rest = syscall.call, arguments[syscall.layout.startswith("second") :]
    pairs = rest if syscall.layout.endswith(" at") else (AT_FDCWD, rest[0], AT_FDCWD, rest[1])
    paths = [_read_path(tid, pairs[at], pairs[at + 1]) for at in ((0, 2) if call in ("rename", "link") else (0,))]
    relative = [make_relative(path, data) for path in paths]
    if not any(relative):
        return None
    reachable = f"/proc/{tid}/root{paths[0]}"
    if call == "open":
        flags = _read_open_flags(syscall, tid, arguments)
        if not os.path.lexists(reachable):
            call = "create" if flags & os.O_CREAT else ""
        elif not flags & os.O_TRUNC or flags & os.O_EXCL:
            call = ""
    if not call or (call == "mkdir" and os.path.lexists(reachable)):  # it changes nothing
        return None
    slash = "/" if call == "mkdir" or os.path.isdir(reachable) else ""
    # A rename into or out of the data folder keeps the absolute form of its other path.
    shown = [(inside or os.fsencode(path).decode(errors="replace")) + slash for inside, path in zip(relative, paths)]
    return call, shown[0], shown[1] if len(shown) > 1 else ""


def _read_open_flags(syscall: Syscall, tid: int, arguments: Sequence[int]) -> int:
    if syscall is SYSCALLS["openat2"]:  # they begin its struct open_how
        return int(struct.unpack("<Q", read_memory(tid, arguments[2], 8).ljust(8, b"\0"))[0])
    return arguments[syscall.only[0]] if syscall.only else CHANGING_OPEN


def _read_path(tid: int, folder_fd: int, address: int) -> str:
    """Return an absolute path. Without a name, a call acts on the descriptor itself."""
    path = os.fsdecode(read_memory(tid, address, PATH_MAX).partition(b"\0")[0]) if address else ""
    if own := _OWN_DESCRIPTOR.fullmatch(path):
        folder_fd, path = int(own[1]), ""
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


def read_memory(tid: int, address: int, size: int) -> bytes:
    """Return up to `size` bytes of the thread's memory; fewer if the mapping ends."""
    fd = os.open(f"/proc/{tid}/mem", os.O_RDONLY)
    try:
        return os.pread(fd, size, address & ((1 << 56) - 1))  # AArch64 ignores the top byte
    finally:
        os.close(fd)


def read_status(tid: int, field: str) -> int:
    """Return a number from a thread's status, such as its process ("Tgid") or its tracer ("TracerPid")."""
    with open(f"/proc/{tid}/status", errors="replace") as file:
        return next(int(line.split()[1]) for line in file if line.startswith(f"{field}:"))
