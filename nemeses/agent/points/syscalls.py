"""The system calls that the tracer can watch, their numbers on each architecture, and the seccomp filter that selects them.

The table has every call that can change a file or a directory, or make a change durable. tests/nemeses/agent/test_syscall_table.py lists
all the others, and fails for a call in Linux's headers that is in neither list.
"""

from __future__ import annotations

import os
import platform
import struct
from collections.abc import Collection, Mapping
from typing import NamedTuple

MACHINE = {"amd64": "x86_64", "arm64": "aarch64"}.get(platform.machine().lower(), platform.machine().lower())
AUDIT_ARCHES = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}
LOAD, JUMP_IF_EQUAL, JUMP_IF_GREATER, JUMP_IF_SET, RETURN = 0x20, 0x15, 0x25, 0x45, 0x06  # classic BPF
ALLOW, NOTIFY = 0x7FFF0000, 0x7FC00000
NUMBER_OFFSET, ARCH_OFFSET, ARGUMENTS_OFFSET = 0, 4, 16  # in struct seccomp_data
LAST_KNOWN = 472  # later calls were added to Linux after this table was made
CHANGING_OPEN, MAP_SHARED, IOCTL_WRITES, ANY = os.O_CREAT | os.O_TRUNC, 1, 1 << 30, 0xFFFFFFFF
ALWAYS_FILTERED = ("fsync", "fdatasync", "msync", "rename", "unlink", "truncate")


class Syscall(NamedTuple):
    """A system call. `call` names its family, and `layout` the arguments that say what it acts on (see `calls.py`).

    With `only`, which is (the index of an argument, a mask), it is watched only if that argument has one of these bits.
    """

    call: str
    layout: str
    x86_64: int
    aarch64: int = -1  # -1: it does not exist there
    only: tuple[int, int] | None = None


SYSCALLS = {
    "write": Syscall("write", "buffer", 1, 64),
    "pwrite64": Syscall("write", "buffer at", 18, 68),
    "writev": Syscall("write", "vector", 20, 66),
    "pwritev": Syscall("write", "vector at", 296, 70),
    "pwritev2": Syscall("write", "vector at", 328, 287),
    "sendfile": Syscall("write", "fd", 40, 71),
    "splice": Syscall("write", "third fd", 275, 76),
    "copy_file_range": Syscall("write", "third fd", 326, 285),
    "sendto": Syscall("send", "none", 44, 206),
    "sendmsg": Syscall("send", "none", 46, 211),
    "sendmmsg": Syscall("send", "none", 307, 269),
    "fsync": Syscall("fsync", "fd", 74, 82),
    "fdatasync": Syscall("fdatasync", "fd", 75, 83),
    "msync": Syscall("msync", "address", 26, 227),
    "rename": Syscall("rename", "path", 82),
    "renameat": Syscall("rename", "path at", 264, 38),
    "renameat2": Syscall("rename", "path at", 316, 276),
    "unlink": Syscall("unlink", "path", 87),
    "rmdir": Syscall("unlink", "path", 84),
    "unlinkat": Syscall("unlink", "path at", 263, 35),
    "truncate": Syscall("truncate", "path", 76, 45),
    "ftruncate": Syscall("truncate", "fd", 77, 46),
    # An open is "create" if its file is new, and "open" if it empties one.
    "open": Syscall("open", "path", 2, only=(1, CHANGING_OPEN)),
    "openat": Syscall("open", "path at", 257, 56, only=(2, CHANGING_OPEN)),
    "openat2": Syscall("open", "path at", 437, 437),
    "creat": Syscall("open", "path", 85),
    "mknod": Syscall("create", "path", 133),
    "mknodat": Syscall("create", "path at", 259, 33),
    "mkdir": Syscall("mkdir", "path", 83),
    "mkdirat": Syscall("mkdir", "path at", 258, 34),
    "link": Syscall("link", "path", 86),
    "linkat": Syscall("link", "path at", 265, 37),
    "symlink": Syscall("symlink", "second path", 88),
    "symlinkat": Syscall("symlink", "second path at", 266, 36),
    "fallocate": Syscall("fallocate", "fd", 285, 47),
    "ioctl": Syscall("ioctl", "fd", 16, 29, only=(1, IOCTL_WRITES)),
    "sync": Syscall("syncfs", "all", 162, 81),
    "syncfs": Syscall("syncfs", "fd", 306, 267),
    "sync_file_range": Syscall("writeback", "fd", 277, 84),
    "chmod": Syscall("setattr", "path", 90),
    "fchmod": Syscall("setattr", "fd", 91, 52),
    "fchmodat": Syscall("setattr", "path at", 268, 53),
    "fchmodat2": Syscall("setattr", "path at", 452, 452),
    "chown": Syscall("setattr", "path", 92),
    "fchown": Syscall("setattr", "fd", 93, 55),
    "lchown": Syscall("setattr", "path", 94),
    "fchownat": Syscall("setattr", "path at", 260, 54),
    "utime": Syscall("setattr", "path", 132),
    "utimes": Syscall("setattr", "path", 235),
    "futimesat": Syscall("setattr", "path at", 261),
    "utimensat": Syscall("setattr", "path at", 280, 88),
    "setxattr": Syscall("setattr", "path", 188, 5),
    "lsetxattr": Syscall("setattr", "path", 189, 6),
    "fsetxattr": Syscall("setattr", "fd", 190, 7),
    "setxattrat": Syscall("setattr", "path at", 463, 463),
    "removexattr": Syscall("setattr", "path", 197, 14),
    "lremovexattr": Syscall("setattr", "path", 198, 15),
    "fremovexattr": Syscall("setattr", "fd", 199, 16),
    "removexattrat": Syscall("setattr", "path at", 466, 466),
    "file_setattr": Syscall("setattr", "path at", 469, 469),
    # Ways to change a file without a call for each change. They are no points, but are reported (`untraced.py`).
    "mmap": Syscall("untraced", "mmap", 9, 222, only=(3, MAP_SHARED)),
    "io_uring_setup": Syscall("untraced", "ring setup", 425, 425),
    "io_uring_enter": Syscall("untraced", "ring", 426, 426, only=(1, ANY)),
    "io_submit": Syscall("untraced", "aio", 209, 2),
    "open_by_handle_at": Syscall("untraced", "handle", 304, 265, only=(2, os.O_TRUNC)),
}


def select_syscalls(calls: Collection[str], machine: str = MACHINE) -> dict[int, Syscall]:
    """Return number -> system call for what must be filtered to see these calls.

    A filter cannot tell a file from a socket or a pipe, so `write`, `send` and `log` each need all writes.
    """
    wanted = {*ALWAYS_FILTERED, *calls, *(["write"] if {"send", "log"} & set(calls) else []), *(["open"] if "create" in calls else [])}
    return {getattr(each, machine): each for each in SYSCALLS.values() if each.call in wanted and getattr(each, machine) >= 0}


def build_filter(syscalls: Mapping[int, Syscall], machine: str = MACHINE) -> bytes:
    """Return a seccomp program that notifies the listener of these calls, and allows all others.

    If "untraced" is among them, it also notifies of calls that the table cannot know: newer ones, and those of 32-bit programs.
    """
    unknown = NOTIFY if any(each.call == "untraced" for each in syscalls.values()) else ALLOW
    # An instruction is (code, jump if true, jump if false, operand). A jump counts the instructions that it skips.
    program = [(LOAD, 0, 0, ARCH_OFFSET), (JUMP_IF_EQUAL, 1, 0, AUDIT_ARCHES[machine]), (RETURN, 0, 0, unknown)]
    program += [(LOAD, 0, 0, NUMBER_OFFSET), (JUMP_IF_GREATER, 0, 1, LAST_KNOWN), (RETURN, 0, 0, unknown)]
    for number, syscall in syscalls.items():
        action = [(RETURN, 0, 0, NOTIFY)]
        if syscall.only is not None:
            argument, mask = syscall.only
            action = [(LOAD, 0, 0, ARGUMENTS_OFFSET + 8 * argument), (JUMP_IF_SET, 0, 1, mask), *action, (RETURN, 0, 0, ALLOW)]
        program += [(JUMP_IF_EQUAL, 0, len(action), number), *action]
    return b"".join(struct.pack("<HBBI", *instruction) for instruction in [*program, (RETURN, 0, 0, ALLOW)])
