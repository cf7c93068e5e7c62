"""Stores whose bug needs a longer tear, another shard or another first crash than those of edges.py, and one with encoded values."""

import base64
import json
import os
import re
import struct
import zlib
from pathlib import Path

from store_io import SLOT, exiting_on_errors, seal, sync_folder, write_all, write_synced

HEADER = struct.Struct("<IIQ")  # length, checksum, sequence number


class RecordFile:
    """A log whose recovery stops where fewer than `least` bytes are left. That is right only for the size of the header."""

    def __init__(self, path, least=HEADER.size):
        self.fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        data, at, self.bodies = path.read_bytes(), 0, []
        while len(data) - at >= least:
            size = HEADER.unpack_from(data, at)[0]
            record = self.pack(body := data[at + HEADER.size : at + HEADER.size + size])
            if not size or not data.startswith(record, at):
                break
            self.bodies.append(body)
            at += len(record)
        os.ftruncate(self.fd, at)
        sync_folder(path.parent)

    def pack(self, body):
        return HEADER.pack(len(body), zlib.crc32(body), len(self.bodies)) + body

    def add(self, body):
        with exiting_on_errors():
            write_all(self.fd, self.pack(body))
            os.fsync(self.fd)
        self.bodies.append(body)


class GrownHeader:
    """The header was once only a length, and recovery still checks for 4 bytes. It fails if 4 to 15 are left."""

    survives = "power"
    least = 4

    def __init__(self, folder):
        self.log = RecordFile(Path(folder, "log"), self.least)

    def append(self, value):
        self.log.add(value.encode())

    def values(self):
        return list(self.log.bodies)


class GrownHeaderFixed(GrownHeader):
    least = 16


class ShardedHeader:
    """The bug of TornHeader, in four numbered logs that take turns."""

    survives = "power"
    least = 1

    def __init__(self, folder):
        self.logs = [RecordFile(Path(folder, f"shard-{number}.log"), self.least) for number in range(4)]

    def append(self, value):
        min(self.logs, key=lambda log: len(log.bodies)).add(value.encode())

    def values(self):
        return [body for log in self.logs for body in log.bodies]


class ShardedHeaderFixed(ShardedHeader):
    least = 16


class TrustsFooter:
    """Two copies take turns, each with its version at its end. A start overwrites the lower version, even if only that copy is intact."""

    survives = "power"
    size = 16 * SLOT

    def __init__(self, folder):
        if not (path := Path(folder, "slots")).exists():
            write_synced(Path(folder, "new"), b" " * 2 * self.size)
            os.rename(Path(folder, "new"), path)
        sync_folder(folder)
        self.fd = os.open(path, os.O_RDWR)
        self.copies = [os.pread(self.fd, self.size, turn * self.size) for turn in (0, 1)]
        intact = [(int(copy[-9:-1]), turn) for turn, copy in enumerate(self.copies) if copy[:8] == b"%08x" % zlib.crc32(copy[8:])]
        self.version, newest = max(intact, default=(0, 1))
        self.table = json.loads(self.copies[newest][8:-9]) if intact else {}
        self.turn = self.choose_turn(newest)

    def choose_turn(self, newest):
        return min((0, 1), key=lambda turn: self.copies[turn][-9:-1])

    def put(self, key, value):
        self.table[key], self.version = value, self.version + 1
        copy = seal(json.dumps(self.table).ljust(self.size - 17) + f"{self.version:08}")
        with exiting_on_errors():
            write_all(self.fd, copy, self.turn * self.size)
            os.fsync(self.fd)
        self.turn = 1 - self.turn

    def get(self, key):
        return self.table.get(key)


class TrustsFooterFixed(TrustsFooter):
    def choose_turn(self, newest):
        return 1 - newest


class ForgetsCheckpoint:
    """A log, and two checkpoints that take turns. After a start, the first is overwritten, even if it is the newer one."""

    survives = "power"

    def __init__(self, folder):
        self.folder, self.paths = folder, [Path(folder, f"checkpoint-{turn}") for turn in (0, 1)]
        copies = [path.read_bytes() if path.exists() else b"" for path in self.paths]
        intact = [(int(copy[8:16]), turn) for turn, copy in enumerate(copies) if copy[:8] == b"%08x" % zlib.crc32(copy[8:]) and copy[16:]]
        self.version, newest = max(intact, default=(0, 1))
        self.table = json.loads(copies[newest][16:]) if intact else {}
        self.log = RecordFile(Path(folder, "log"))
        self.table.update(body.decode().split("=", 1) for body in self.log.bodies)
        self.turn = self.choose_turn(newest)

    def choose_turn(self, newest):
        return 0

    def put(self, key, value):
        self.log.add(f"{key}={value}".encode())
        self.table[key] = value

    def get(self, key):
        return self.table.get(key)

    def compact(self):
        self.version += 1
        with exiting_on_errors():
            write_synced(self.paths[self.turn], seal(f"{self.version:08}" + json.dumps(self.table)))
            sync_folder(self.folder)
            os.ftruncate(self.log.fd, 0)
            os.fsync(self.log.fd)
        self.log.bodies, self.turn = [], 1 - self.turn


class ForgetsCheckpointFixed(ForgetsCheckpoint):
    def choose_turn(self, newest):
        return 1 - newest


class Base64Log:
    """Correct. Frames delimit themselves, so a reader skips what is torn, and there is nothing to repair."""

    survives = "power"
    names = ("log",)

    def __init__(self, folder):
        self.paths = [Path(folder, name) for name in self.names]
        self.fds = [os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND) for path in self.paths]
        if not any(path.stat().st_size for path in self.paths):
            sync_folder(folder)

    def append(self, value):
        text = base64.b64encode(value.encode())
        with exiting_on_errors():
            for fd in self.fds:
                write_all(fd, b"<%08x%s>\n" % (zlib.crc32(text), text))
                os.fsync(fd)

    def values(self):
        frames = (frame for path in self.paths for frame in re.findall(rb"<([0-9a-f]{8})([A-Za-z0-9+/=]+)>", path.read_bytes()))
        return [base64.b64decode(text) for crc, text in dict.fromkeys(frames) if int(crc, 16) == zlib.crc32(text)]
