"""Undoes compression, encodings and line-end conventions, so that the formats get plain UTF-8 with newlines.

Editors, spreadsheets, Windows and mail programs change the bytes of a text but not its content. Their changes are detected by magic bytes,
a byte-order mark, or the zeros in UTF-16. A legacy code page has no mark and is not guessed: the error names the line and how to convert
the file.
"""

from __future__ import annotations

import re
import shlex
from pathlib import Path

from splitbrain.harness.core.errors import HistoryError

HEAD_BYTES = 64  # binary files have a zero within this many bytes
FENCE = b"```"
_COMMENT = re.compile(rb"\s*(?://|# )[^\n]*\n")
_START_OF_DATA = re.compile(rb"\s*(?:[\[{]|#\S)")
FRESSIAN_MAP = b"\xc0"  # never valid in UTF-8; starts a Fressian map
UTF8_BOM = b"\xef\xbb\xbf"
_COMPRESSED = re.compile(rb"\x1f\x8b|BZh\d|\xfd7zXZ|\x28\xb5\x2f\xfd|PK[\x03\x05]|7z\xbc\xaf|Rar!")
_BOMS = {b"\xff\xfe\0\0": "utf-32", b"\0\0\xfe\xff": "utf-32", b"\xff\xfe": "utf-16", b"\xfe\xff": "utf-16"}
_UTF16_WITHOUT_BOM = {"utf-16-le": re.compile(rb"(?:[\t\n\r -~]\0){8}"), "utf-16-be": re.compile(rb"(?:\0[\t\n\r -~]){8}")}


def normalize_text(path: Path, data: bytes, limit: int | None = None) -> bytes:
    """Return a file's text as plain UTF-8, and a binary file unchanged. Raise HistoryError if it cannot be decoded.

    Data that exceeds `limit` bytes, packed or unpacked, is not converted. The result then exceeds it too, and the caller must refuse it.
    """
    if limit is not None and len(data) > limit:
        return data
    if _COMPRESSED.match(data) is not None:
        from splitbrain.harness.core.util.decompress import decompress_history  # imports four modules that are needed only here

        return normalize_text(path, decompress_history(path, data, limit), limit)
    data = _to_utf8(path, data)
    if b"\0" in data[:HEAD_BYTES] or data.startswith(FRESSIAN_MAP):
        return data
    if data.endswith(b"\0"):
        data = data.rstrip(b"\0")  # zeros that a crash may leave at the end of a file
    # The first line end decides the convention: CRLF, or bare CR if there is no newline at all.
    first_newline = data.find(b"\n")
    if first_newline > 0 and data[first_newline - 1] == ord("\r"):
        data = data.replace(b"\r\n", b"\n")
    elif first_newline < 0 and b"\r" in data:
        data = data.replace(b"\r", b"\n")
    return _strip_comments(_strip_fence(data))


def _strip_fence(data: bytes) -> bytes:
    """Remove a Markdown code fence around the text, preserving line numbers."""
    if not data.startswith(FENCE):
        return data
    lines = data.split(b"\n")
    end = next((i for i, line in enumerate(lines[1:], 1) if line.strip() == FENCE), len(lines))
    return b"\n".join([b"", *lines[1:end], b""])


def _strip_comments(data: bytes) -> bytes:
    """Remove the comments above JSON, preserving line numbers."""
    end = 0
    while comment := _COMMENT.match(data, end):  # a repeated group in the pattern would need memory for each line
        end = comment.end()
    if not end or not _START_OF_DATA.match(data, end):
        return data
    return b"\n" * data.count(b"\n", 0, end) + data[end:]


def _to_utf8(path: Path, data: bytes) -> bytes:
    encoding = next((name for mark, name in _BOMS.items() if data.startswith(mark)), "")
    encoding = encoding or next((name for name, pattern in _UTF16_WITHOUT_BOM.items() if pattern.match(data)), "")
    if not encoding:
        return data.removeprefix(UTF8_BOM)
    unit = 4 if encoding == "utf-32" else 2
    try:
        return data[: len(data) // unit * unit].decode(encoding).removeprefix("\ufeff").encode()
    except UnicodeError as error:
        raise HistoryError(f"{path} begins like {encoding.upper()} text, but is not valid", way_out="save it again as UTF-8") from error


def check_utf8(path: Path, data: bytes) -> None:
    """Raise HistoryError if the text has bytes that are not UTF-8, naming the first one."""
    if b"\0" in data[:HEAD_BYTES]:
        return
    try:
        data.decode()
    except UnicodeDecodeError as error:
        location, problem, hint = describe_encoding_error(path, data, error)
        raise HistoryError(f"{location}: not an operation: {problem}", way_out=hint) from error


def describe_encoding_error(path: Path, data: bytes, error: UnicodeDecodeError) -> tuple[str, str, str]:
    """Return (file and line, message, hint) for a text that is not UTF-8."""
    line = data.count(b"\n", 0, error.start) + 1
    problem = f"byte 0x{data[error.start]:02x} is not UTF-8, so the file is binary, or text in an old encoding"
    hint = f"save it as UTF-8; from Windows-1252: iconv -f WINDOWS-1252 -t UTF-8 {shlex.quote(str(path))} > NEW"
    return f"{path}, line {line}", problem, hint
