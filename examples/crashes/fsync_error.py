"""An fsync error is ignored: the write is acknowledged although its data is not on disk, and a power loss takes it."""

import contextlib
import os
from pathlib import Path


class Broken:
    survives = "power"

    def __init__(self, folder):
        self.folder = Path(folder)

    def put(self, key, value):
        with open(self.folder / "tmp", "w") as file:
            file.write(value)
            file.flush()
            self.sync(file.fileno())
        os.rename(self.folder / "tmp", self.folder / key)
        folder = os.open(self.folder, os.O_RDONLY)
        try:
            self.sync(folder)
        finally:
            os.close(folder)

    def sync(self, fd):
        with contextlib.suppress(OSError):
            os.fsync(fd)

    def items(self):
        return [(path.name, path.read_bytes()) for path in self.folder.iterdir() if path.name != "tmp"]


class Fixed(Broken):
    def sync(self, fd):
        try:
            os.fsync(fd)
        except OSError as error:  # Linux may have dropped the data, and a second fsync would report success
            raise SystemExit(error) from error
