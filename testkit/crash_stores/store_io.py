"""What the stores in this folder share. A node imports it from the folder of its store."""

import contextlib
import os
import zlib
from pathlib import Path

SLOT = 16384


def write_all(fd, data, offset=None):
    while data:
        written = os.write(fd, data) if offset is None else os.pwrite(fd, data, offset)
        data, offset = data[written:], offset if offset is None else offset + written


def sync_folder(folder):
    fd = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def write_synced(path, data):
    with open(path, "wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


@contextlib.contextmanager
def exiting_on_errors():
    try:
        yield
    except OSError:
        os._exit(1)


def seal(value):
    """Return a line with its checksum."""
    line = f"{value}\n".encode()
    return b"%08x" % zlib.crc32(line) + line


def read_sealed(path):
    """Return the intact lines at the start of a file."""
    lines = Path(path).read_bytes().splitlines(keepends=True)
    return lines[: next((at for at, line in enumerate(lines) if line[:8] != b"%08x" % zlib.crc32(line[8:])), len(lines))]
