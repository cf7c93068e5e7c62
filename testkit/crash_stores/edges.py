"""Stores that survive almost every torn write, but not one in a record's first or last bytes, or the first one after a start."""

import os
import struct
import zlib
from pathlib import Path

from store_io import SLOT, exiting_on_errors, seal, sync_folder, write_all, write_synced


class Records:
    """A log of records with a length and a checksum. Recovery cuts off a record whose body is short, but fails on a short header."""

    survives = "power"
    header, alignment, flags, checks_header = struct.Struct("II"), 1, 0, False

    def __init__(self, folder):
        self.path = Path(folder, "log")
        self.fd = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_APPEND | self.flags)
        os.ftruncate(self.fd, sum(len(self.pack(body)) for body in self.read()))
        sync_folder(folder)

    def pack(self, body):
        return self.header.pack(len(body), zlib.crc32(body)) + body + bytes(-len(body) % self.alignment)

    def read(self):
        data, at = self.path.read_bytes(), 0
        while len(data) - at >= (self.header.size if self.checks_header else 1):
            size, _ = self.header.unpack_from(data, at)
            record = self.pack(body := data[at + self.header.size : at + self.header.size + size])
            if not size or not data.startswith(record, at):
                return
            at += len(record)
            yield body

    def write(self, body):
        with exiting_on_errors():
            write_all(self.fd, self.pack(body))
            if not self.flags:
                os.fsync(self.fd)


class TornHeader(Records):
    def append(self, value):
        self.write(value.encode())

    def values(self):
        return list(self.read())


class TornHeaderFixed(TornHeader):
    checks_header = True


class TornTableHeader(Records):
    """The same bug with aligned records, synchronous writes, and deletes between the puts."""

    header, alignment, flags = struct.Struct("QQ"), 8, os.O_DSYNC

    def __init__(self, folder):
        super().__init__(folder)
        self.table = dict(body.decode().split("=", 1) for body in self.read())

    def put(self, key, value):
        self.write(f"{key}={value}".encode())
        self.table[key] = value

    def delete(self, key):
        self.put(key, "")

    def get(self, key):
        return self.table.get(key) or None

    def items(self):
        return [(key, value) for key, value in self.table.items() if value]


class TornTableHeaderFixed(TornTableHeader):
    checks_header = True


class TornTrailer:
    """Recovery accepts a line with the right checksum that lacks only its line break, so the next line is joined to it."""

    survives = "power"
    needs_line_break = False

    def __init__(self, folder):
        self.path = Path(folder, "log")
        self.fd = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        os.ftruncate(self.fd, sum(map(len, self.read())))
        sync_folder(folder)

    def read(self):
        for line in self.path.read_bytes().splitlines(keepends=True):
            if seal(line[8:].decode().rstrip("\n")) != (line if self.needs_line_break else line.rstrip(b"\n") + b"\n"):
                return
            yield line

    def append(self, value):
        with exiting_on_errors():
            write_all(self.fd, seal(value))
            os.fsync(self.fd)

    def values(self):
        return [line[8:].rstrip(b"\n") for line in self.read()]


class TornTrailerFixed(TornTrailer):
    needs_line_break = True


class ForgetsTurn:
    """Two copies of the whole table take turns. After a start, the first is overwritten, even if it is the newer one."""

    survives = "power"
    size, flags = 16 * SLOT, 0

    def __init__(self, folder):
        if not (path := Path(folder, "slots")).exists():
            write_synced(Path(folder, "new"), b" " * 2 * self.size)
            os.rename(Path(folder, "new"), path)
        sync_folder(folder)
        self.fd = os.open(path, os.O_RDWR | self.flags)
        self.copies = [os.pread(self.fd, self.size, turn * self.size).rstrip(b" ") for turn in (0, 1)]
        intact = [(int(copy[8:16]), turn) for turn, copy in enumerate(self.copies) if copy == seal(copy[8:-1].decode())]
        self.version, newest = max(intact, default=(0, 1))
        self.table = dict(pair.split("=") for pair in self.copies[newest][16:-1].decode().split()) if intact else {}
        self.turn = self.choose_turn(newest)

    def choose_turn(self, newest):
        return 0

    def put(self, key, value):
        self.table[key], self.version = value, self.version + 1
        copy = seal(f"{self.version:08}" + " ".join(map("=".join, self.table.items())))
        with exiting_on_errors():
            write_all(self.fd, copy.ljust(self.size), self.turn * self.size)
            if not self.flags:
                os.fsync(self.fd)
        self.turn = 1 - self.turn

    def get(self, key):
        return self.table.get(key)


class ForgetsTurnFixed(ForgetsTurn):
    def choose_turn(self, newest):
        return 1 - newest


class ForgetsSyncTurn(ForgetsTurn):
    flags = os.O_DSYNC


class ForgetsSyncTurnFixed(ForgetsTurnFixed):
    flags = os.O_DSYNC


class TrustsTornVersion(ForgetsTurn):
    """It overwrites the copy with the lower version, even if that is the only intact one."""

    def choose_turn(self, newest):
        return min((0, 1), key=lambda turn: self.copies[turn][8:16])


class TrustsTornVersionFixed(ForgetsTurnFixed):
    pass
