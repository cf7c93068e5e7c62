"""The identity of keys and values: two are equal if they have the same type and the same canonical JSON text, however they are spelled."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.history.route import Declined

_CANONICAL = msgspec.json.Encoder(enc_hook=str, order="deterministic")


class JsonValue(NamedTuple):
    """A key or element that is neither a string nor a plain integer, represented by its type name and its JSON text."""

    type: str
    json: str


def encode_canonically(value: Any) -> bytes:
    """Return a value as JSON without spaces, and with the members of maps sorted."""
    return _CANONICAL.encode(value)


def normalize_spellings(texts: Sequence[bytes]) -> list[bytes]:
    """Return the canonical form of each valid JSON text. Raise Declined at -0, which the arrays would tell from 0."""
    if b"-0" in texts:
        raise Declined("it has the number -0")
    return _CANONICAL.encode_lines(msgspec.json.decode(b"[%s]" % b",".join(texts))).split(b"\n")[:-1]


def to_hashable(value: Any) -> Hashable:
    """Return a hashable form of a key or element that equals only values of the same type and value."""
    if type(value) is int or type(value) is str:
        return value
    return JsonValue(type(value).__name__, encode_canonically(value).decode())


def to_json_value(value: Hashable) -> Any:
    """Convert a result of `to_hashable` back to its JSON value."""
    return msgspec.json.decode(value.json) if isinstance(value, JsonValue) else value
