"""Finds text that refers to addresses of some IPv4 subnets, in settings and in archives of files.

It errs towards finding one: any address that begins with a subnet's whole octets counts, and so does one that a script completes.
"""

from __future__ import annotations

import contextlib
import gzip
import io
import re
import tarfile
import time
import zipfile
import zlib
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Network
from typing import IO, NamedTuple

CHUNK_BYTES = 1 << 20
OVERLAP_BYTES = 64  # more than the longest match
MAX_PACKED_BYTES = 256 << 20  # a compressed file is unpacked from memory
MAX_NESTING = 3  # such as a jar in a jar in a zip file
ZIP, GZIP = b"PK\x03\x04", b"\x1f\x8b\x08"
PLACEHOLDER = r"""[$%*{"']"""  # where a variable, a wildcard or the end of a string stands for the rest of an address
RANGE = re.compile(rb"(?<![\d.])(\d{1,3}(?:\.\d{1,3}){3})(?:/(\d{1,2})\b(?!\.)|[/ \t]+(255(?:\.\d{1,3}){3}))")
DAMAGED = (zipfile.BadZipFile, gzip.BadGzipFile, zlib.error, EOFError)


class SearchAbandoned(Exception):
    """Not everything could be searched. The message says why, as a clause."""


class Mention(NamedTuple):
    """Text that refers to a subnet, and the file that has it."""

    text: str
    file: str


class AddressSearch:
    """With `finds_ranges`, wider ranges such as 10.0.0.0/8 or 10.% count too. A search of files ends at `deadline`, a time.monotonic()."""

    def __init__(self, subnets: Sequence[str], finds_ranges: bool, deadline: float = float("inf")) -> None:
        self._subnets = [IPv4Network(subnet, strict=False) for subnet in subnets]
        self._patterns = [pattern for subnet in self._subnets for pattern in _compile_patterns(subnet, finds_ranges)]
        self._finds_ranges, self._deadline = finds_ranges, deadline

    def search_text(self, data: bytes) -> str:
        """Return the first reference, or ""."""
        for pattern in self._patterns:
            if found := pattern.search(data):
                return found[0].decode()
        if self._finds_ranges:
            return next((found[0].decode() for found in RANGE.finditer(data) if self._is_partial_cover(found)), "")
        return ""

    def search_tar(self, stream: IO[bytes]) -> Mention | None:
        """Return the first reference in the files of a tar stream. Raise SearchAbandoned if they are too many, too large or unreadable."""
        with tarfile.open(fileobj=stream, mode="r|", bufsize=CHUNK_BYTES // 16) as archive:
            for member in archive:
                if member.isfile() and (file := archive.extractfile(member)) and (text := self._search_file(member.name, file)):
                    return Mention(text, member.name)
        return None

    def _is_partial_cover(self, found: re.Match[bytes]) -> bool:
        """Return whether a range has addresses of the subnets. One that has all addresses suits any other subnet too."""
        try:
            wide = IPv4Network(f"{found[1].decode()}/{(found[2] or found[3]).decode()}", strict=False)
        except ValueError:
            return False
        return wide.prefixlen > 0 and any(wide.overlaps(subnet) for subnet in self._subnets)

    def _search_file(self, name: str, file: IO[bytes], depth: int = 0) -> str:
        data = file.read(CHUNK_BYTES)
        if not data.startswith((ZIP, GZIP)):
            return self._search_rest(data, file)
        data += file.read(MAX_PACKED_BYTES)
        if len(data) > MAX_PACKED_BYTES or depth >= MAX_NESTING:
            raise SearchAbandoned(f"/{name} is too large or too deeply packed")
        try:
            with contextlib.suppress(*DAMAGED):  # it only begins like a compressed file
                return next(filter(None, (self._search_file(name, part, depth + 1) for part in _unpack(data))), "")
        except (NotImplementedError, RuntimeError) as error:  # an unknown method, or a password
            raise SearchAbandoned(f"/{name} cannot be unpacked") from error
        return self.search_text(data)

    def _search_rest(self, data: bytes, file: IO[bytes]) -> str:
        """Search `data`, and then what is left of the file."""
        while True:
            if time.monotonic() > self._deadline:
                raise SearchAbandoned("they are too many")
            if text := self.search_text(data):
                return text
            if not (chunk := file.read(CHUNK_BYTES)):
                return ""
            data = data[-OVERLAP_BYTES:] + chunk


def _unpack(data: bytes) -> Iterator[IO[bytes]]:
    if data.startswith(GZIP):
        yield io.BufferedReader(gzip.GzipFile(fileobj=io.BytesIO(data)))
        return
    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        for member in archive.infolist():
            with archive.open(member) as file:
                yield file


def _compile_patterns(subnet: IPv4Network, finds_wildcards: bool) -> Iterator[re.Pattern[bytes]]:
    """Each pattern begins with plain text, since `re` finds that far sooner."""
    octets = str(subnet.network_address).split(".")
    fixed = min(3, max(1, subnet.prefixlen // 8))
    free = 3 - fixed  # the octets between the fixed ones and the last
    rests = {fixed: rf"(?:(?:\d{{1,3}}\.){{{free}}}\d{{0,3}}|(?:\d{{1,3}}\.){{0,{free}}}{PLACEHOLDER})"}
    if finds_wildcards:
        rests |= dict.fromkeys(range(1, fixed), "[$%*]")
    for count, rest in rests.items():
        start = re.escape(".".join(octets[:count]) + ".")
        yield re.compile(rf"{start}(?<![\d.]{start}){rest}".encode())
