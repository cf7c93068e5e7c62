"""Reads and writes whole SQLite databases in a helper container, through SQLite and its locks. This script uses only the standard library.

Messages and keys are those of files_agent.py. A database's image is sent as the blocks in which it differs from the one that was last sent
in either direction. No connection outlasts a request, so no lock outlasts this process.
"""

from __future__ import annotations

import contextlib
import json
import os
import sqlite3
import sys
import time
from collections.abc import Iterator
from typing import Any

HEADER = b"SQLite format 3\0"
BLOCK_BYTES = 1 << 14
BUSY_S = 5.0
RECENT_NS = 2 * 10**9  # a file may change again within this time and keep its status
Message = dict[str, Any]


def split_blocks(image: bytes) -> list[bytes]:
    """Return an image in blocks."""
    return [image[start : start + BLOCK_BYTES] for start in range(0, len(image), BLOCK_BYTES)]


def make_patch(old: list[bytes], new: list[bytes]) -> tuple[Message, bytes]:
    """Return the fields and the data of a message that turns one image into another."""
    changed = [number for number, block in enumerate(new) if number >= len(old) or old[number] != block]
    return {"blocks": len(new), "changed": changed}, b"".join(new[number] for number in changed)


def apply_patch(old: list[bytes], message: Message, data: bytes) -> list[bytes]:
    """Return the new image. It shares its unchanged blocks with the old one."""
    changed = dict(zip(message["changed"], split_blocks(data), strict=True))
    return [changed[number] if number in changed else old[number] for number in range(message["blocks"])]


def send(message: Message, data: bytes = b"") -> None:
    """Write a message."""
    sys.stdout.buffer.write(json.dumps({**message, "size": len(data)}).encode() + b"\n" + data)
    sys.stdout.flush()


@contextlib.contextmanager
def enter(roots: list[list[str]], key: str) -> Iterator[str]:
    """Yield a key's path. SQLite resolves links itself, and so cannot pass through /proc/PID/root: that must become our own root."""
    number, _, path = key.partition("/")
    base, container, _ = roots[int(number)]
    if not base:
        raise ConnectionError("its container is not running")
    if not container:
        yield f"{base}/{path}"
        return
    with open(f"{os.path.dirname(base)}/cgroup") as groups:
        if container not in groups.read():  # its pid was reused
            raise ConnectionError("its container is not running")
    own_root = os.open("/", os.O_RDONLY)
    try:
        os.chroot(base)
        yield f"/{path}"
    finally:
        os.fchdir(own_root)
        os.chroot(".")
        os.close(own_root)


def connect(path: str) -> contextlib.closing[sqlite3.Connection]:
    """Open a database, and never create one."""
    escaped = path.replace("%", "%25").replace("?", "%3f").replace("#", "%23")
    return contextlib.closing(sqlite3.connect(f"file:{escaped}?mode=rw", timeout=BUSY_S, isolation_level=None, uri=True))


def is_database(path: str) -> bool:
    """Return True if a file begins like an unencrypted database."""
    with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        return file.read(len(HEADER)) == HEADER


def sign(path: str) -> object:
    """Return what changes with every write, or None if the last write is too recent for that."""
    statuses = [os.stat(name) for name in (path, f"{path}-wal") if name == path or os.path.exists(name)]
    if any(time.time_ns() - status.st_ctime_ns < RECENT_NS for status in statuses):
        return None
    return [(status.st_ino, status.st_size, status.st_ctime_ns) for status in statuses]


def read_image(path: str) -> bytes:
    """Return the committed state of a database, as a file without a write-ahead log would have it."""
    with connect(path) as database:
        database.execute("BEGIN")
        database.execute("SELECT 1 FROM sqlite_master").fetchone()  # this waits for the lock
        image = bytearray(database.serialize())
    image[18:20] = b"\1\1"  # otherwise a copy in memory would look for that log
    return bytes(image)


def write_image(path: str, image: bytes) -> None:
    """Replace all of a database in one transaction. Open connections see that like any other commit, and the journal mode stays."""

    def give_up_if_busy(status: int, *_: int) -> None:
        if status in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED):
            raise TimeoutError("a transaction of the application keeps it locked")

    with contextlib.closing(sqlite3.connect(":memory:")) as copy, connect(path) as database:
        copy.deserialize(image)
        database.execute("SELECT 1 FROM sqlite_master").fetchone()  # it learns its journal mode from this
        copy.backup(database, progress=give_up_if_busy)


class Agent:
    """Remembers the last image and status of each database."""

    def __init__(self) -> None:
        self._images: dict[str, list[bytes]] = {}
        self._signatures: dict[str, object] = {}

    def answer(self, request: Message, data: bytes, path: str) -> None:
        """Carry out a request, and send its answer."""
        key = request["key"]
        known = self._images.get(request["key"], [])
        if request["do"] == "identify":
            send({"is_database": is_database(path)})
        elif request["do"] == "read":
            signature = sign(path)
            if signature is None or signature != self._signatures.get(key):
                self._images[key] = split_blocks(read_image(path))
                self._signatures[key] = signature
            send(*make_patch(known, self._images[key]))
        elif request["do"] == "write":
            write_image(path, b"".join(image := apply_patch(known, request, data)))
            self._images[key] = image
            self._signatures[key] = None
            send({})
        else:
            with connect(path) as database:
                database.execute("BEGIN IMMEDIATE")
                send({})
                time.sleep(request["seconds"])


def serve() -> None:
    """Answer requests until the input ends."""
    agent = Agent()
    while (line := sys.stdin.buffer.readline()).endswith(b"\n"):
        request = json.loads(line)
        if len(data := sys.stdin.buffer.read(request["size"])) < request["size"]:
            return
        try:
            with enter(request["roots"], request["key"]) as path:
                agent.answer(request, data, path)
        except (OSError, sqlite3.Error) as error:
            is_busy = getattr(error, "sqlite_errorcode", 0) & 0xFF in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED)
            may_pass = is_busy or isinstance(error, ConnectionError | TimeoutError)
            send({"error": getattr(error, "strerror", None) or str(error), "may_pass": may_pass})


if __name__ == "__main__":
    serve()
