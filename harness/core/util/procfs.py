"""Parses the files of Linux's /proc that describe processes and sockets. Elsewhere, `read_stat` and `read_sockets` find nothing.

It also runs on nodes, so it needs only the standard library of Python 3.9, and gets there in the same ways as `json_lines.py`.
"""

from __future__ import annotations

import contextlib
import os
import socket
import struct
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import NamedTuple

ESTABLISHED, UNCONNECTED, LISTENING = "01", "07", "0A"  # states of sockets
IPV4_MAPPED = bytes(10) + b"\xff\xff"
SocketAddress = tuple[str, int]


class ProcessStat(NamedTuple):
    """The state letter of a process, its parent's pid, its start time in clock ticks since boot, its flags and its program's name."""

    state: str
    parent: int
    started: int
    flags: int
    name: bytes

    @property
    def is_alive(self) -> bool:
        return self.state not in "ZX"  # zombie, dead


class SocketEntry(NamedTuple):
    """A line of a socket table. An IPv4 address on an IPv6 socket, as Java has them, is given as IPv4."""

    own: SocketAddress
    peer: SocketAddress
    state: str
    inode: str
    unread: int  # bytes, or unaccepted connections if it listens


def all_pids() -> list[int]:
    """Return the pids of all visible processes."""
    return [int(name) for name in os.listdir("/proc") if name.isdigit()]


def read_stat(pid: int, tid: int | None = None) -> ProcessStat | None:
    """Return the status of a process or of one of its threads, or None if it is gone. Raise OSError if this user may not see it."""
    try:
        text = _read(pid, "stat" if tid is None else f"task/{tid}/stat")
    except (FileNotFoundError, ProcessLookupError):
        return None
    head, _, tail = text.rpartition(b")")  # the program's name, in parentheses, may itself contain spaces and parentheses
    fields = tail.split()
    return ProcessStat(fields[0].decode(), int(fields[1]), int(fields[19]), int(fields[6]), head.partition(b"(")[2])


def read_processes() -> dict[int, ProcessStat]:
    """Return pid -> status for all processes that this user may see, including zombies."""
    processes = {}
    for pid in all_pids():
        with contextlib.suppress(PermissionError):
            if (stat := read_stat(pid)) is not None:
                processes[pid] = stat
    return processes


def descendants(seeds: Iterable[int], processes: Mapping[int, ProcessStat] | None = None) -> set[int]:
    """Return the pids of all descendants of the seeds, among these processes or else the current ones."""
    pending, result = list(seeds), set()
    children: dict[int, list[int]] = {}
    for pid, stat in (processes or read_processes()).items() if pending else ():
        children.setdefault(stat.parent, []).append(pid)
    while pending:
        found = children.pop(pending.pop(), [])
        result.update(found)
        pending += found
    return result


def read_command(pid: int) -> list[str]:
    """Return the command line of a process; [""] for a zombie or a thread of the Linux kernel. Raise OSError if it cannot be read."""
    return _read(pid, "cmdline").rstrip(b"\0").decode(errors="replace").split("\0")


def read_environment(pid: int) -> dict[str, str]:
    """Return the environment with which a process was started. Raise OSError if it cannot be read."""
    pairs = (item.partition("=") for item in _read(pid, "environ").decode(errors="replace").split("\0"))
    return {key: value for key, _, value in pairs}


def list_open_files(pid: int) -> Iterator[str]:
    """Yield what each descriptor of a process refers to: a path, or a text like "socket:[INODE]". Raise OSError if they cannot be read."""
    for fd in os.listdir(f"/proc/{pid}/fd"):
        try:
            yield os.readlink(f"/proc/{pid}/fd/{fd}")
        except PermissionError:
            raise
        except OSError:
            continue  # it has just been closed, or its path is too long


def read_sockets(tables: Iterable[str], pid: int | None = None) -> Iterator[SocketEntry]:
    """Yield the sockets from tables such as "tcp" and "udp6", in the network namespace of a process or else of this thread."""
    # A kernel may lack IPv6, and another process may exit at any step.
    ignored = (FileNotFoundError, PermissionError) if pid is None else (OSError,)
    for table in tables:
        with contextlib.suppress(*ignored):
            yield from parse_sockets(_read(pid or "thread-self", f"net/{table}").decode())


def parse_sockets(text: str) -> Iterator[SocketEntry]:
    """Yield the sockets in the text of one or more tables, without their headings."""
    for fields in map(str.split, text.splitlines()):
        if len(fields) > 3 and ":" in fields[1]:
            unread = int("".join(fields[4:5]).partition(":")[2] or "0", 16)  # the column is tx_queue:rx_queue
            yield SocketEntry(_parse_address(fields[1]), _parse_address(fields[2]), fields[3], "".join(fields[9:10]), unread)


def _read(process: int | str, name: str) -> bytes:
    with open(f"/proc/{process}/{name}", "rb") as file:
        return file.read()


def _parse_address(text: str) -> SocketAddress:
    """Parse an address such as 0100007F:1F90."""
    words, _, port = text.partition(":")
    return _parse_host(words), int(port, 16)


@lru_cache(maxsize=256)  # a table can have many thousands of sockets, but has few hosts
def _parse_host(words: str) -> str:
    """Parse an IP address, which is written as 32-bit words in the machine's byte order."""
    raw = b"".join(struct.pack("=I", int(words[at : at + 8], 16)) for at in range(0, len(words), 8)).removeprefix(IPV4_MAPPED)
    return socket.inet_ntop(socket.AF_INET6 if len(raw) == 16 else socket.AF_INET, raw)
