"""Undoes compression, encodings and line-end conventions, so that the formats get plain UTF-8 with newlines.

Editors, spreadsheets, Windows and mail programs change the bytes of a text but not its content. Their changes are detected by magic bytes,
a byte-order mark, or the zeros in UTF-16. A legacy code page has no mark and is not guessed: the error names the line and how to convert
the file.
"""

from __future__ import annotations

import codecs
import json
import re
import shlex
from pathlib import Path

from splitbrain.harness.core.errors import HistoryError, UsageError

HEAD_BYTES = 64  # binary files have a zero within this many bytes
FENCE = b"```"
_COMMENT = re.compile(rb"\s*(?://|# )[^\n]*\n")
_START_OF_DATA = re.compile(rb"\s*(?:[\[{]|#\S)")
FRESSIAN_MAP = b"\xc0"  # never valid in UTF-8; starts a Fressian map
_COMPRESSED = re.compile(rb"\x1f\x8b|BZh\d|\xfd7zXZ|\x28\xb5\x2f\xfd|PK[\x03\x05]|7z\xbc\xaf|Rar!")
_ASCII_START = re.compile(r"[\t\n\r -~]{8}")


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


def decode_text(path: Path, data: bytes, errors: str = "strict") -> str:
    """Return the text of a user's file. Raise UsageError or HistoryError with the cause, unless `errors` is "replace"."""
    try:
        return _to_utf8(path, data, errors).decode(errors=errors)
    except UnicodeDecodeError as error:
        location, problem, hint = describe_encoding_error(path, error)
        raise UsageError(f"{location}: {problem}", way_out=hint) from error


def _to_utf8(path: Path, data: bytes, errors: str = "strict") -> bytes:
    """Convert UTF-16 and UTF-32. UTF-8 is not decoded, since a history may be large, and a binary format is left as it is."""
    encoding = json.detect_encoding(data)
    if encoding.startswith("utf-8"):
        return data.removeprefix(codecs.BOM_UTF8)
    is_guessed = encoding.endswith(("-le", "-be"))  # from zeros, which binary formats have too
    if is_guessed and not _ASCII_START.match(data[:HEAD_BYTES].decode(encoding, "replace")):
        return data
    try:
        text = codecs.getincrementaldecoder(encoding)(errors).decode(data)  # it passes over a last character that is cut off
    except UnicodeError as error:
        raise HistoryError(f"{path} begins like {encoding.upper()} text, but is not valid", way_out="save it again as UTF-8") from error
    return text.removeprefix("\ufeff").encode()


def check_utf8(path: Path, data: bytes) -> None:
    """Raise HistoryError if the text has bytes that are not UTF-8, naming the first one."""
    if b"\0" in data[:HEAD_BYTES]:
        return
    try:
        data.decode()
    except UnicodeDecodeError as error:
        location, problem, hint = describe_encoding_error(path, error)
        raise HistoryError(f"{location}: not an operation: {problem}", way_out=hint) from error


def describe_encoding_error(path: Path, error: UnicodeDecodeError) -> tuple[str, str, str]:
    """Return (file and line, message, hint) for a text that is not UTF-8."""
    line = error.object.count(b"\n", 0, error.start) + 1
    problem = f"byte 0x{error.object[error.start]:02x} is not UTF-8, so the file is binary, or text in an old encoding"
    hint = f"save it as UTF-8; from Windows-1252: iconv -f WINDOWS-1252 -t UTF-8 {shlex.quote(str(path))} > NEW"
    return f"{path}, line {line}", problem, hint
