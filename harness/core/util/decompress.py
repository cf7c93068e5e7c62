"""Reads compressed histories with the standard library: gzip, bzip2, xz, a zip of one file, and zstd if Python supports it.

An archive of several files is rejected, since it is unclear which one is meant.
"""

from __future__ import annotations

import bz2
import gzip
import lzma
import shlex
import zipfile
import zlib
from importlib import import_module
from io import BytesIO
from pathlib import Path
from typing import IO, Any, NoReturn

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.util import memory

CHUNK_BYTES = 64 << 20  # bytes unpacked at a time
MAX_UNPACKED_BYTES = 8 << 30  # a history of some fifty million operations
MAGIC_BYTES = {b"\x1f\x8b": "gzip", b"BZh": "bzip2", b"\xfd7z": "xz", b"\x28\xb5": "zstd", b"PK": "zip", b"7z\xbc": "7z", b"Rar": "rar"}
UNPACK_COMMANDS = {"zstd": "zstd -d", "7z": "7z x", "rar": "unrar x"}
_CORRUPTION_ERRORS = (EOFError, OSError, ValueError, RuntimeError, zlib.error, lzma.LZMAError, zipfile.BadZipFile)


def decompress_history(path: Path, data: bytes, limit: int | None = None) -> bytes:
    """Return the decompressed data. Raise HistoryError if it is damaged, too large, or not supported by this Python.

    With a `limit`, at most one byte more than that is returned.
    """
    kind = next(kind for magic, kind in MAGIC_BYTES.items() if data.startswith(magic))
    try:
        with _open_compressed(path, BytesIO(data), kind, limit or MAX_UNPACKED_BYTES) as file:
            content: bytes = read_bounded(path, file) if limit is None else file.read(limit + 1)
    except _CORRUPTION_ERRORS as error:
        message = f"{path} is compressed ({kind}) and damaged: {error}"
        raise HistoryError(message, way_out="copy it again, or unpack the intact part and use that") from error
    if len(content) > MAX_UNPACKED_BYTES:
        raise HistoryError(
            f"{path} is larger than {MAX_UNPACKED_BYTES >> 30} GB when unpacked", way_out="give a smaller part of the history"
        )
    if content[257:262] == b"ustar":  # a tar archive
        _reject_archive(path, "several files")
    return content


def read_bounded(path: Path, file: IO[bytes]) -> bytes:
    """Read up to one byte more than allowed. Free memory is checked after each chunk, since the size is not known in advance."""
    parts, size = list[bytes](), 0
    while size <= MAX_UNPACKED_BYTES and (part := file.read(min(CHUNK_BYTES, MAX_UNPACKED_BYTES + 1 - size))):
        parts.append(part)
        size += len(part)
        if size > CHUNK_BYTES:
            memory.check_fits(path, size, 1 + memory.ARRAY_FACTORS["objects"], parts[0][: memory.HEAD_BYTES], held=1.0)
    return b"".join(parts)


def _open_compressed(path: Path, file: IO[bytes], kind: str, limit: int) -> Any:
    if kind == "gzip":
        return gzip.GzipFile(fileobj=file)
    if kind == "bzip2":
        return bz2.BZ2File(file)
    if kind == "xz":
        return lzma.LZMAFile(file)
    if kind == "zip":
        return _open_only_member(path, zipfile.ZipFile(file), limit)
    if kind == "zstd":
        try:
            return import_module("compression.zstd").ZstdFile(file)  # since Python 3.14
        except ImportError:
            pass
    message = f"{path} is compressed ({kind}), which this Python cannot unpack"
    raise HistoryError(message, way_out=f"unpack it: {UNPACK_COMMANDS[kind]} {shlex.quote(str(path))}")


def _open_only_member(path: Path, archive: zipfile.ZipFile, limit: int) -> IO[bytes]:
    if any(name.startswith(("xl/", "content.xml")) for name in archive.namelist()):
        raise HistoryError(f"{path} is a spreadsheet", way_out="save it as CSV, with the columns index, time, process, type, f, value")
    members = [member for member in archive.infolist() if not member.is_dir()]
    if len(members) != 1:
        _reject_archive(path, f"{len(members)} files")
    [member] = members
    # With these methods, zipfile unpacks all that it has read, however little is asked for. So the declared size must decide.
    if member.compress_type in (zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA) and member.file_size > limit:
        message = f"{path} has {member.file_size:,} bytes when unpacked, and the limit is {limit:,}"
        raise HistoryError(message, way_out="check that it is the right file, or give a smaller part of it")
    return archive.open(member)


def _reject_archive(path: Path, contents: str) -> NoReturn:
    raise HistoryError(f"{path} is an archive of {contents}", way_out="unpack it, and use its folder or the history in it")
