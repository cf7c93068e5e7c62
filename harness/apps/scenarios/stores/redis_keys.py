"""Turns Redis keys into tables and rows.

A key's table is its pattern. A string or a hash is one row, and each member of a list, set, sorted set or stream is a row of its own.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

from splitbrain.harness.apps.scenarios.queries import convert_value
from splitbrain.harness.apps.scenarios.stores.changes import Row

RowKey = tuple[Any, ...]
MAX_PATTERN_CHARS = 200
# These give the patterns that the relay uses in the names of messages (nemeses/intercept/protocols/names.py), which cannot be imported.
UUID_OR_EMAIL = re.compile(r"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}|[\w.+-]+@[\w.-]+")
SEGMENT = re.compile(r"[^:/.{}|,#]+")
PREFIX = re.compile(r"_*(?:[a-z]{3,20}[-_]+)*")
STARS = re.compile(r"\*(?:[-_.:/]?\*)+")
WORD = re.compile(
    r"(?![a-f]{8,}$|[A-F]{8,}$|.{33})"
    r"(?:[a-z]*|[A-Z]+|(?:[a-z]{2,})?(?:[A-Z][a-z]{2,})+(?:Id|ID)?|v\d{1,2}(?:(?:alpha|beta)\d?)?|oauth2|s3|2fa|i18n)"
)
NUMBER = re.compile(rb"-?(?:0|[1-9]\d{0,18})(\.\d{1,20})?(e[-+]\d{1,2})?")


def name_table(database: int, key: bytes) -> str:
    """Return a key with its ids as `*`, after its logical database unless that is 0: `price:17` is `price:*`, or `2/price:*`."""

    def is_words(text: str) -> bool:
        return all(map(WORD.fullmatch, re.split("[-_]", text)))

    def mask(segment: re.Match[str]) -> str:
        prefix = PREFIX.match(segment[0])
        return segment[0] if is_words(segment[0]) else f"{prefix[0] if prefix and is_words(prefix[0]) else ''}*"

    pattern = STARS.sub("*", SEGMENT.sub(mask, UUID_OR_EMAIL.sub("*", key[:MAX_PATTERN_CHARS].decode(errors="replace"))))
    return f"{database}/{pattern}" if database else pattern or '""'


def compare_values(before: tuple[bytes, Any], after: tuple[bytes, Any]) -> Iterator[tuple[RowKey, Row | None, Row | None]]:
    """Yield the rows that differ between two values of a key, each given as its type and the reply that holds all of it."""
    old, new = _split(*before), _split(*after)
    for place in {**old, **new}:
        if old.get(place) != new.get(place):  # only these are decoded
            first, second = (_build_row(*parts[place]) if place in parts else None for parts in (old, new))
            if first != second:
                yield tuple(map(convert_value, place)), first, second


def _split(kind: bytes, reply: Any) -> dict[RowKey, tuple[bytes, Any]]:
    """Return the place of each row within its key -> the type and the row's part of the reply."""
    if kind in (b"string", b"hash"):
        return {(): (kind, reply)}
    if kind == b"zset":
        return {(member,): (kind, (member, score)) for member, score in zip(reply[::2], reply[1::2], strict=True)}
    if kind == b"stream":
        return {(entry,): (kind, fields) for entry, fields in reply}
    if kind == b"list":  # equal members are numbered; a position would change with each pop
        return {(member, number): (kind, member) for member, count in Counter(reply).items() for number in range(count)}
    return {(member,): (kind, member) for member in reply or ()}


def _build_row(kind: bytes, part: Any) -> Row:
    if kind in (b"hash", b"stream"):
        return {convert_value(field): _decode(value) for field, value in zip(part[::2], part[1::2], strict=True)}
    if kind == b"zset":
        return {**_build_row(b"string", part[0]), "score": _decode(part[1])}
    value = _decode(part)
    return value if isinstance(value, dict) and value else {"value": value}


def _decode(value: bytes) -> Any:
    """Return a number as a number, a JSON object or array as such, and anything else as text."""
    if number := NUMBER.fullmatch(value):
        return float(value) if number.lastindex else int(value)
    if value[:1] in (b"{", b"["):
        with contextlib.suppress(ValueError, RecursionError):
            return json.loads(value, parse_constant=str)
    return convert_value(value)
