"""Searches an archive of files for references to some subnets (`address_patterns.py`), also within the archives that it holds."""

from __future__ import annotations

import gzip
import io
import tarfile
import time
import zipfile
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import IO, NamedTuple

from splitbrain.harness.clusters.docker.copies.isolation.address_patterns import AddressPatterns

CHUNK_BYTES = 1 << 20
OVERLAP_BYTES = 64  # more than the longest match
MAX_PACKED_BYTES = 256 << 20  # an archive is unpacked from memory
MAX_NESTING = 4  # such as a jar in a jar in a compressed tar file
ZIP, GZIP, TAR, TAR_AT = b"PK\x03\x04", b"\x1f\x8b\x08", b"ustar", 257
LIBRARY_FOLDERS = ("lib", "usr/lib", "usr/lib64", "usr/share", "usr/include", "usr/local/lib", "usr/local/share", "var/lib/dpkg")


class SearchAbandoned(Exception):
    """Not everything could be searched. The message says why, as a clause."""


class Mention(NamedTuple):
    """Text that refers to a subnet, and the file that has it."""

    text: str
    file: str


class AddressSearch:
    """Searches binary files and libraries with `find_address`, and other files with `find_reference`.

    It gives up when time.monotonic() has passed `deadline`.
    """

    def __init__(self, patterns: AddressPatterns, deadline: float) -> None:
        self.patterns, self._deadline = patterns, deadline

    def search_tar(self, stream: IO[bytes]) -> Mention | None:
        """Return the first mention in the files of a tar stream. Raise SearchAbandoned if they are too many, too large or unreadable."""
        for name, file in _read_tar(stream):
            if text := self._search_file(name, file):
                return Mention(text, name)
        return None

    def _search_file(self, name: str, file: IO[bytes], depth: int = 0) -> str:
        """`name` is that of the outermost file."""
        data = file.read(CHUNK_BYTES)
        if not _is_packed(data):
            return self._search_plain_file(name, data, file)
        data += file.read(MAX_PACKED_BYTES)
        if len(data) > MAX_PACKED_BYTES or depth >= MAX_NESTING:
            raise SearchAbandoned(f"{PurePosixPath(name).name} is too large or too deeply packed")
        try:
            return next(filter(None, (self._search_file(name, part, depth + 1) for part in _unpack(data))), "")
        except SearchAbandoned:
            raise
        except Exception:  # each method of compression has errors of its own
            raise SearchAbandoned(f"{PurePosixPath(name).name} cannot be unpacked") from None

    def _search_plain_file(self, name: str, data: bytes, file: IO[bytes]) -> str:
        """Search `data`, and then what is left of the file."""
        is_code = b"\0" in data or name.startswith(tuple(f"{folder}/" for folder in LIBRARY_FOLDERS))
        find = self.patterns.find_address if is_code else self.patterns.find_reference
        while True:
            if time.monotonic() > self._deadline:
                raise SearchAbandoned("they are too many")
            if text := find(data):
                return text
            if not (chunk := file.read(CHUNK_BYTES)):
                return ""
            data = data[-OVERLAP_BYTES:] + chunk


def _is_packed(start: bytes) -> bool:
    is_executable_jar = start.startswith(b"#!") and ZIP in start
    return start.startswith((ZIP, GZIP)) or start.startswith(TAR, TAR_AT) or is_executable_jar


def _unpack(data: bytes) -> Iterator[IO[bytes]]:
    packed = io.BytesIO(data)
    if data.startswith(GZIP):
        yield io.BufferedReader(gzip.GzipFile(fileobj=packed))
    elif data.startswith(TAR, TAR_AT):
        yield from (file for _, file in _read_tar(packed))
    else:
        with zipfile.ZipFile(packed) as archive:
            for member in archive.infolist():
                with archive.open(member) as file:
                    yield file


def _read_tar(stream: IO[bytes]) -> Iterator[tuple[str, IO[bytes]]]:
    with tarfile.open(fileobj=stream, mode="r|", bufsize=64 << 10) as archive:
        for member in archive:
            if member.isfile() and (file := archive.extractfile(member)):
                yield member.name, file
