"""Stores that overwrite their values in place."""

import os
import zlib
from pathlib import Path

from store_io import SLOT, exiting_on_errors, read_sealed, seal, sync_folder, write_all, write_synced


class TornOverwrite:
    """ALICE: atomicity of an overwrite. A value has no checksum and no second copy."""

    survives = "power"
    flags = 0

    def __init__(self, folder):
        self.folder = Path(folder)
        if not (self.folder / "slots").exists():
            write_synced(self.folder / "new", b" " * 32 * SLOT)
            os.rename(self.folder / "new", self.folder / "slots")
        sync_folder(folder)
        self.fd = os.open(self.folder / "slots", os.O_RDWR | self.flags)

    def locate(self, key):
        return int(key.rpartition("-")[2]) * 2 * SLOT

    def overwrite(self, data, offset):
        with exiting_on_errors():
            write_all(self.fd, data.ljust(SLOT), offset)
            if not self.flags:
                os.fsync(self.fd)

    def put(self, key, value):
        self.overwrite(value.encode(), self.locate(key))

    def get(self, key):
        return os.pread(self.fd, SLOT, self.locate(key)).strip() or None


class TornOverwriteFixed(TornOverwrite):
    """Two copies with a version and a checksum; the older one is overwritten."""

    def is_intact(self, line):
        return line[:8] == b"%08x" % zlib.crc32(line[8:])

    def read_newest(self, key):
        lines = [os.pread(self.fd, SLOT, self.locate(key) + copy * SLOT).rstrip(b" ") for copy in (0, 1)]
        return max([(0, None), *((int(line[8:16]), line[16:-1]) for line in lines if self.is_intact(line))])

    def put(self, key, value):
        version = self.read_newest(key)[0] + 1
        self.overwrite(seal(f"{version:08}{value}"), self.locate(key) + version % 2 * SLOT)

    def get(self, key):
        return self.read_newest(key)[1]


class TornSyncWrite(TornOverwrite):
    flags = os.O_DSYNC


class TornSyncWriteFixed(TornOverwriteFixed):
    flags = os.O_DSYNC


class TornMiddle(TornOverwriteFixed):
    """It takes a copy for whole if its first and last bytes have the same version."""

    def is_intact(self, line):
        return len(line) == SLOT and line[:8] == line[-8:]

    def put(self, key, value):
        version = self.read_newest(key)[0] + 1
        self.overwrite(f"{version:08}{version:08}{value:{SLOT - 24}}{version:08}".encode(), self.locate(key) + version % 2 * SLOT)

    def get(self, key):
        return (value := super().get(key)) and value[:-7].strip()


class TornMiddleFixed(TornOverwriteFixed):
    pass


class UnsyncedUndoLog(TornOverwrite):
    """ALICE: ordering of a new file and an overwrite. The old value is saved, but not synced before it is overwritten."""

    has_barrier = False

    def __init__(self, folder):
        super().__init__(folder)
        if (self.folder / "undo").exists():
            self.roll_back()

    def roll_back(self):
        for line in read_sealed(self.folder / "undo"):
            self.overwrite(line[16:-1], int(line[8:16]))
        self.commit()

    def put(self, key, value):
        with exiting_on_errors():
            old = seal(f"{self.locate(key):08}{(self.get(key) or b'').decode()}")
            if self.has_barrier:
                write_synced(self.folder / "undo", old)
                sync_folder(self.folder)
            else:
                (self.folder / "undo").write_bytes(old)
            super().put(key, value)
            self.commit()

    def commit(self):
        (self.folder / "undo").unlink()
        sync_folder(self.folder)


class UnsyncedUndoLogFixed(UnsyncedUndoLog):
    has_barrier = True


class UnsyncedRollback(UnsyncedUndoLogFixed):
    """Recovery removes the undo log before the rollback is durable. That matters only after a torn write."""

    def roll_back(self):
        with exiting_on_errors():
            for line in read_sealed(self.folder / "undo"):
                write_all(self.fd, line[16:-1].ljust(SLOT), int(line[8:16]))
            self.commit()
            os.fsync(self.fd)


class UnsyncedRollbackFixed(UnsyncedUndoLogFixed):
    pass
