"""Stores that append to a log."""

import mmap
import os
import struct
import threading
import zlib
from pathlib import Path

from store_io import SLOT, exiting_on_errors, read_sealed, seal, sync_folder, write_all


class Log:
    survives = "power"

    def __init__(self, folder):
        self.path = f"{folder}/log"
        self.fd = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        os.ftruncate(self.fd, sum(map(len, read_sealed(self.path))))
        sync_folder(folder)

    def append(self, value):
        with exiting_on_errors():
            write_all(self.fd, seal(value))
            os.fsync(self.fd)

    def values(self):
        return [line[8:-1] for line in read_sealed(self.path)]


class TornAppend(Log):
    """ALICE: atomicity of an append. Recovery leaves a torn record, which hides all later ones."""

    def __init__(self, folder):
        self.path = f"{folder}/log"
        self.fd = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        sync_folder(folder)


class TornAppendFixed(Log):
    pass


class KeepsPartialRecord(Log):
    """It reports a full disk, but goes on behind the part that was written, as LevelDB 1.22 does."""

    def append(self, value):
        size = os.fstat(self.fd).st_size
        try:
            write_all(self.fd, seal(value))
        except OSError:
            self.take_back(size)
            raise
        with exiting_on_errors():
            os.fsync(self.fd)

    def take_back(self, size):
        pass


class KeepsPartialRecordFixed(KeepsPartialRecord):
    def take_back(self, size):
        os.ftruncate(self.fd, size)


class IgnoresExitCode(Log):
    def append(self, value):
        if (child := os.fork()) == 0:
            super().append(value)
            os._exit(0)
        self.check(os.waitpid(child, 0)[1])

    def check(self, status):
        pass


class IgnoresExitCodeFixed(IgnoresExitCode):
    def check(self, status):
        if status:
            os._exit(1)


class EarlyAnswer(Log):
    """Group commit with an off-by-one: a writer waits for the sync of the record before its own."""

    lag = 1

    def __init__(self, folder):
        super().__init__(folder)
        self.changed, self.written, self.synced = threading.Condition(), 0, 0
        threading.Thread(target=self.flush, daemon=True).start()

    def flush(self):
        while True:
            with self.changed:
                self.changed.wait_for(lambda: self.written > self.synced)
                written = self.written
            with exiting_on_errors():
                os.fsync(self.fd)
            with self.changed:
                self.synced = written
                self.changed.notify_all()

    def append(self, value):
        with exiting_on_errors():
            write_all(self.fd, seal(value))
        with self.changed:
            self.written += 1
            self.changed.notify_all()
            self.changed.wait_for(lambda: self.synced >= self.written - self.lag)


class EarlyAnswerFixed(EarlyAnswer):
    lag = 0


class UnsyncedRecovery:
    """A log and a table. The checkpoint is right, but the recovery, which makes the same calls, forgets the table's fsync."""

    survives = "power"
    syncs_in_recovery = False

    def __init__(self, folder):
        self.folder, self.count = folder, 0
        self.wal, self.table = (os.open(f"{folder}/{name}", os.O_RDWR | os.O_CREAT | os.O_APPEND) for name in ("wal", "table"))
        sync_folder(folder)
        if (size := sum(map(len, read_sealed(f"{folder}/table")))) < os.fstat(self.table).st_size:
            os.ftruncate(self.table, size)
        if os.fstat(self.wal).st_size:
            self.checkpoint(self.syncs_in_recovery)

    def checkpoint(self, syncs):
        write_all(self.table, b"".join(read_sealed(f"{self.folder}/wal")))
        if syncs:
            os.fsync(self.table)
        os.ftruncate(self.wal, 0)
        os.fsync(self.wal)

    def append(self, value):
        with exiting_on_errors():
            write_all(self.wal, seal(value))
            os.fsync(self.wal)
            self.count += 1
            if self.count % 20 == 0:
                self.checkpoint(True)

    def values(self):
        return list({line[8:-1] for name in ("table", "wal") for line in read_sealed(f"{self.folder}/{name}")})


class UnsyncedRecoveryFixed(UnsyncedRecovery):
    syncs_in_recovery = True


class Direct:
    """ALICE: durability of data. It believes that O_DIRECT makes a write durable."""

    survives = "power"
    flags = os.O_DIRECT

    def __init__(self, folder):
        self.path, self.buffer = f"{folder}/log", mmap.mmap(-1, SLOT)
        self.fd = os.open(self.path, os.O_RDWR | os.O_CREAT | self.flags)
        sync_folder(folder)

    def append(self, value):
        self.buffer[:] = seal(value).ljust(SLOT)
        with exiting_on_errors():
            if os.pwrite(self.fd, self.buffer, os.fstat(self.fd).st_size // SLOT * SLOT) < SLOT:
                raise OSError

    def values(self):
        data = Path(self.path).read_bytes()
        lines = [data[at : at + SLOT].rstrip(b" ") for at in range(0, len(data) - SLOT + 1, SLOT)]
        return [line[8:-1] for line in lines if line[:8] == b"%08x" % zlib.crc32(line[8:])]


class DirectFixed(Direct):
    flags = os.O_DIRECT | os.O_DSYNC


# Data, and a record that commits it


class Head:
    """ALICE: ordering of an append and an overwrite. No barrier lies between the data and its length."""

    survives = "power"
    has_barrier = False

    def __init__(self, folder):
        self.data, self.head = (os.open(f"{folder}/{name}", os.O_RDWR | os.O_CREAT) for name in ("data", "head"))
        sync_folder(folder)

    def read_length(self):
        return int.from_bytes(os.pread(self.head, 8, 0), "little")

    def append(self, value):
        line, length = f"{value}\n".encode(), self.read_length()
        with exiting_on_errors():
            write_all(self.data, line, length)
            if self.has_barrier:
                os.fsync(self.data)
            self.commit(length + len(line))
            os.fsync(self.data)
            os.fsync(self.head)

    def commit(self, length):
        write_all(self.head, length.to_bytes(8, "little"), 0)

    def values(self):
        return os.pread(self.data, self.read_length(), 0).ljust(self.read_length(), b"?").splitlines()


class HeadFixed(Head):
    has_barrier = True


class Index(Head):
    """ALICE: ordering of appends to two files."""

    def read_length(self):
        entries = os.pread(self.head, 1 << 24, 0)
        return max((length for (length,) in struct.iter_unpack("Q", entries)), default=0)

    def commit(self, length):
        write_all(self.head, struct.pack("Q", length), os.fstat(self.head).st_size)


class IndexFixed(Index):
    has_barrier = True


class Mapped:
    """A record and then its length in one mapped file, with one msync."""

    survives = "power"
    has_barrier = False

    def __init__(self, folder):
        fd = os.open(f"{folder}/log", os.O_RDWR | os.O_CREAT)
        if not os.fstat(fd).st_size:
            os.ftruncate(fd, 64 << 20)
        os.fsync(fd)
        sync_folder(folder)
        self.map = mmap.mmap(fd, 0)

    def append(self, value):
        line, end = f"{value}\n".encode(), 4096 + struct.unpack("Q", self.map[:8])[0]
        self.map[end : end + len(line)] = line
        with exiting_on_errors():
            if self.has_barrier:
                self.map.flush()
            self.map[:8] = struct.pack("Q", end + len(line) - 4096)
            self.map.flush()

    def values(self):
        return self.map[4096 : 4096 + struct.unpack("Q", self.map[:8])[0]].splitlines()


class MappedFixed(Mapped):
    has_barrier = True
