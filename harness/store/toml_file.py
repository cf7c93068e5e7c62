"""Reads a user's TOML file: a plan, a schedule, or a spec's table.

Notepad saves a byte-order mark or UTF-16, which the TOML parser would report as an invalid first line, so the text is decoded first.
"""

from __future__ import annotations

import re
import tomllib
import unicodedata
from pathlib import Path
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.util.nesting import reaches_depth
from splitbrain.harness.core.util.text_encoding import decode_text, normalize_text

MAX_NESTING = 64  # of tables and arrays, because code that walks through data is recursive
MAX_MEGABYTES = 16  # a recorded schedule of that size has tens of thousands of faults
# The parser needs quadratic time and memory for the parts of a dotted key, so a key with too many of them must not reach it.
DEEP_KEY = re.compile(rb"""(?:^|[{,])[ \t\[]*+(?:(?:[\w-]++|"[^"\n]*+"|'[^'\n]*+')[ \t]*+\.[ \t]*+){100}""", re.MULTILINE)
_POSITION = re.compile(r"\(at line (\d+), column (\d+)\)$")  # only Python 3.14 has it as attributes of the error
_LOOKALIKES = frozenset("\u00a0\u202f\u200b\u2018\u2019\u201c\u201d\u201e")


def is_too_deep(value: Any) -> bool:
    """Return whether lists and mappings are nested more than MAX_NESTING levels deep."""
    return reaches_depth([value], MAX_NESTING)


def load_toml(path: Path) -> dict[str, Any]:
    """Return the file's tables. Raise OSError, tomllib.TOMLDecodeError, or UsageError for its encoding, size or depth."""
    data = _read_within_limit(path)
    text = decode_text(path, data)
    try:
        tables = None if DEEP_KEY.search(data) else tomllib.loads(text)
    except RecursionError:
        tables = None
    except tomllib.TOMLDecodeError as error:
        _reject_lookalike(path, text, error)
        raise
    except ValueError as error:  # a number with thousands of digits
        raise UsageError(f"{path} has a number that is too long", way_out="shorten it") from error
    if tables is None or is_too_deep(tables):  # dotted keys nest without recursion in the parser
        raise UsageError(f"{path} is nested too deeply", way_out=f"use at most {MAX_NESTING} levels of tables and arrays")
    return tables


def _reject_lookalike(path: Path, text: str, error: tomllib.TOMLDecodeError) -> None:
    """Raise UsageError if the parser stopped at a character that only looks right, as pasting from a web page or a document leaves it."""
    if position := _POSITION.search(str(error)):
        line, column = map(int, position.groups())
        character = text.split("\n")[line - 1][column - 1 : column]
        if character in _LOOKALIKES:
            problem = f"{path}, line {line}, column {column} has a {unicodedata.name(character).lower()}, which is not valid TOML"
            raise UsageError(problem, way_out="replace it by a plain space or a straight quote") from error


def _read_within_limit(path: Path) -> bytes:
    limit = MAX_MEGABYTES * 1_000_000
    with path.open("rb") as file:
        data = normalize_text(path, file.read(limit + 1), limit)
    if len(data) > limit:
        hint = 'check that it is the right file; in a schedule, one line with every = "10s" repeats a fault'
        raise UsageError(f"{path} is larger than {MAX_MEGABYTES} MB, the limit for a TOML file", way_out=hint)
    return data
