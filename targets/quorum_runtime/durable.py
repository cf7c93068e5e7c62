"""An append-only log: an entry is applied and acknowledged only once it is on disk, so a crash loses no acknowledged write.

Entries that wait together share one line and one fdatasync (group commit). A line is a checksum and a JSON list of entries. The next line
is written only after the previous one is synced, so a crash can damage only the last line, which the next start removes. A damaged line
followed by an intact one must have another cause, and the node then refuses to start.

With fsync=never, Linux writes the data later, and a power failure (but not a kill) loses whatever it has not written yet.

Source: Gray: Notes on data base operating systems, 1978 (write-ahead log); DeWitt et al., SIGMOD 1984 (group commit).
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
import zlib
from collections.abc import Callable
from typing import Any

from .disk import Disk

Entry = list[Any]
LOG = "log"
MANIFEST = "manifest"


class CorruptData(Exception):
    """Raised if the stored data is damaged in a way that a crash does not explain, so acknowledged data may be lost."""


class Log:
    """The log of one node. `apply` gets every entry in order, during recovery and once it is durable."""

    def __init__(self, disk: Disk, apply: Callable[[Entry], None], fsync: str = "always") -> None:
        self.disk, self.apply, self.fsync = disk, apply, fsync
        self.name = LOG
        self.waiting: list[tuple[Entry, str, asyncio.Future[None]]] = []  # (entry, its JSON, its writer's future), not yet written
        self.flusher: asyncio.Future[None] | None = None  # the task that writes them; there is at most one

    def recover(self) -> tuple[int, int]:
        """Open the log and apply its entries. Return their number, and the bytes of a torn tail that were removed. Raise CorruptData."""
        if any(name == MANIFEST or name.startswith(f"{LOG}.") for name in self.disk.names()):
            raise CorruptData(f"{self.disk.folder} has more than one log: it was written with compaction, and needs compaction=on")
        # Appending nothing creates the file at the first start.
        self.disk.append(self.name, b"")
        counts = self.replay(self.name)
        self.disk.sync(self.name)
        self.disk.sync_names()  # otherwise a crash could lose the file itself
        return counts

    def replay(self, name: str) -> tuple[int, int]:
        """Apply the entries of one file and remove a torn tail. Return the number of entries and of bytes removed."""
        data = self.disk.read(name)
        entry_count = intact_bytes = 0
        # Apply lines up to the first one that is incomplete or fails its checksum.
        while True:
            end = data.find(b"\n", intact_bytes)
            batch = None if end < 0 else read_line(data[intact_bytes:end])
            if batch is None:
                break
            for entry in batch:
                self.apply(entry)
            entry_count += len(batch)
            intact_bytes = end + 1
        torn_bytes = len(data) - intact_bytes
        # A crash can damage only the last line. If an intact line follows, synced data was damaged.
        if torn_bytes:
            if any(read_line(line) is not None for line in data[intact_bytes:].split(b"\n")[1:]):
                raise CorruptData(f"{self.disk.folder}/{name}: the line at byte {intact_bytes} is damaged, but intact lines follow")
            self.disk.cut(name, intact_bytes)
            self.disk.sync(name)
        return entry_count, torn_bytes

    def append_now(self, entry: Entry) -> None:
        """Append one entry durably and apply it, before the node serves."""
        self._write(encode_line([entry]))
        self.apply(entry)

    async def append(self, *entries: Entry) -> None:
        """Return when the entries are on disk and applied, atomically. If the wait is cancelled, they stay in the log, as after a crash."""
        # Encode here, so that an invalid entry fails alone, not with all others in its line.
        texts = [encode_entries(entry) for entry in entries]
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        # The entries are queued without an await in between, so they land in one line, which makes them atomic.
        self.waiting += [(entry, text, future) for entry, text in zip(entries, texts)]
        if self.flusher is None or self.flusher.done():
            self.flusher = asyncio.ensure_future(self._flush())
        await future

    @property
    def busy(self) -> bool:
        """True while an entry is being written."""
        return self.flusher is not None and not self.flusher.done()

    async def _flush(self) -> None:
        while self.waiting:
            # Group commit: take all waiting entries. Those that arrive during this write form the next batch.
            batch, self.waiting = self.waiting, []
            try:
                await asyncio.get_running_loop().run_in_executor(
                    None, self._write, add_checksum(f"[{','.join(text for _, text, _ in batch)}]")
                )
            except OSError as error:  # after a failed sync the state on disk is unknown, so the node must stop
                print(f"the log {self.disk.folder}/{self.name} cannot be written: {error}", file=sys.stderr, flush=True)
                os._exit(1)
            # Apply only after the write, so that no reader sees what a crash could still undo.
            for entry, _, future in batch:
                self.apply(entry)
                if not future.done():
                    future.set_result(None)
            self.between_writes()

    def between_writes(self) -> None:
        """Do nothing. This hook is called between writes, with all entries applied, where a subclass can switch to another file."""

    def _write(self, line: bytes) -> None:
        self.disk.append(self.name, line)
        if self.fsync == "always":
            self.disk.sync(self.name)


def encode_entries(entries: Any) -> str:
    """Encode one or several entries as JSON. Raise ValueError, RecursionError or TypeError if that is impossible."""
    return json.dumps(entries, separators=(",", ":"))


def encode_line(entries: list[Entry]) -> bytes:
    """Encode entries as a log line."""
    return add_checksum(encode_entries(entries))


def add_checksum(text: str) -> bytes:
    """Return a log line: the text, prefixed with its checksum."""
    data = text.encode()
    return b"%08x %s\n" % (zlib.crc32(data), data)


def read_line(line: bytes) -> Any:
    """Return the entries of a line (given without its newline), or None if it is damaged."""
    crc, _, text = line.partition(b" ")
    try:
        return json.loads(text) if len(crc) == 8 and int(crc, 16) == zlib.crc32(text) else None
    except ValueError:
        return None
