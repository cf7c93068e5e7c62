"""Stores that keep their data in memory, and compact their logs."""

import json
import os
from pathlib import Path

from store_io import exiting_on_errors, read_sealed, seal, sync_folder, write_all


class SplitRecord:
    """A record's length and its body are two writes. Recovery skips a length without a body, but leaves it there to hide later records.

    The next compaction, which comes soon, removes the evidence.
    """

    survives = "kill"
    truncates = False

    def __init__(self, folder):
        self.path, self.records, self.count = Path(folder, "log"), [], 0
        self.fd = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        data, at = self.path.read_bytes(), 0
        while data[at : at + 8] and (body := data[at + 8 : at + 8 + int(data[at : at + 8])]) == seal(body[8:-1].decode()):
            self.records.append(body[8:-1].decode())
            at += 8 + len(body)
        if self.truncates and at < len(data):
            os.ftruncate(self.fd, at)

    def append(self, value):
        self.count += 1
        if self.count % 6 == 0:
            (new := self.path.with_name("new")).write_bytes(b"".join(b"%08d" % len(body) + body for body in map(seal, self.records)))
            new.rename(self.path)
            os.close(self.fd)
            self.fd = os.open(self.path, os.O_RDWR | os.O_APPEND)
        write_all(self.fd, b"%08d" % len(seal(value)))
        write_all(self.fd, seal(value))
        self.records.append(value)

    def values(self):
        return self.records


class SplitRecordFixed(SplitRecord):
    truncates = True


class Segmented:
    """A merge writes the live keys to a new segment, and removes the old ones, newest first. A put then outlives its tombstone."""

    survives = "kill"
    removes_newest_first = True
    max_segments = 0  # above which it merges by itself

    def __init__(self, folder):
        self.folder, self.table, self.count = Path(folder), {}, 0
        for path in self.list_segments():
            self.table.update(map(json.loads, path.read_text().splitlines()))

    def list_segments(self):
        return sorted(self.folder.glob("*.log"))

    def name_next_segment(self):
        return self.folder / f"{max((int(path.stem) for path in self.list_segments()), default=0) + 1:08}.log"

    def put(self, key, value):
        if self.count % 3 == 0:
            if 0 < self.max_segments < len(self.list_segments()):
                self.merge()
            self.active = self.name_next_segment()
        with self.active.open("ab", buffering=0) as file:
            write_all(file.fileno(), json.dumps([key, value]).encode() + b"\n")
        self.table[key], self.count = value, self.count + 1

    def delete(self, key):
        self.put(key, None)

    def get(self, key):
        return self.table.get(key)

    def items(self):
        return [pair for pair in self.table.items() if pair[1] is not None]

    def merge(self):
        old, self.count = self.list_segments(), 0
        (self.folder / "new").write_text("".join(json.dumps(pair) + "\n" for pair in self.items()))
        (self.folder / "new").rename(self.name_next_segment())
        for path in sorted(old, reverse=self.removes_newest_first):
            path.unlink()


class NewestFirst(Segmented):
    maintenance = ("merge",)


class NewestFirstFixed(NewestFirst):
    removes_newest_first = False


class NewestFirstUnderLoad(Segmented):
    max_segments = 2


class NewestFirstUnderLoadFixed(NewestFirstUnderLoad):
    removes_newest_first = False


class Rewritten:
    """A compaction appends to its temporary file. If an earlier one has left a torn record there, all that follows is hidden."""

    survives = "power"
    flags = os.O_APPEND
    period = 0  # of the compactions that it starts by itself

    def __init__(self, folder):
        self.folder, self.count = folder, 0
        self.fd = os.open(f"{folder}/log", os.O_RDWR | os.O_CREAT | os.O_APPEND)
        self.lines = dict.fromkeys(lines := read_sealed(f"{folder}/log"))
        if (size := sum(map(len, lines))) < os.fstat(self.fd).st_size:
            os.ftruncate(self.fd, size)
        sync_folder(folder)

    def append(self, value):
        with exiting_on_errors():
            write_all(self.fd, seal(value))
            os.fsync(self.fd)
        self.lines[seal(value)], self.count = None, self.count + 1
        if self.period and self.count % self.period == 0:
            self.rewrite()

    def values(self):
        return [line[8:-1] for line in self.lines]

    def rewrite(self):
        with exiting_on_errors():
            fd = os.open(f"{self.folder}/new", os.O_RDWR | os.O_CREAT | self.flags)
            write_all(fd, b"".join(self.lines))
            os.fsync(fd)
            os.rename(f"{self.folder}/new", f"{self.folder}/log")
            sync_folder(self.folder)
        os.close(self.fd)
        self.fd = fd


class StaleTemporary(Rewritten):
    maintenance = ("rewrite",)


class StaleTemporaryFixed(StaleTemporary):
    flags = os.O_APPEND | os.O_TRUNC


class StaleTemporaryUnderLoad(Rewritten):
    period = 25


class StaleTemporaryUnderLoadFixed(StaleTemporaryUnderLoad):
    flags = os.O_APPEND | os.O_TRUNC
