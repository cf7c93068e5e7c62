"""Names gRPC calls and reads their messages: https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md

There is no schema, so the values of a message are guessed from Protobuf's wire format, and what a call does from its name.
"""

from __future__ import annotations

import contextlib
import re
import zlib

from .exchange import MAX_TEXT, Exchange
from .framing import Text
from .names import build_name, mask_path

METHOD = re.compile(r"/[\w.]+/(\w+)")
HOUSEKEEPING = ("/grpc.health.", "/grpc.reflection.", "/grpc.channelz.")
READS = re.compile(r"(?:Get|BatchGet|List|Search|Describe|Count|Lookup)(?![a-z])(?!.*(?:And|Or)[A-Z])")  # not GetOrCreateUser
POLLS = re.compile(r"Poll(?![a-z])")
STATUSES = (
    *("OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS", "PERMISSION_DENIED"),
    *("RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS"),
    "UNAUTHENTICATED",
)
ERRORS = {b"%d" % code: f"error {status}" for code, status in enumerate(STATUSES) if code}
PREFIX_SIZE, MAX_DEPTH = 5, 16
VARINT, FIXED64, SIZED, FIXED32 = 0, 1, 2, 5


class Messages:
    """Splits one direction of a call into messages, each of which follows a flag and its size."""

    def __init__(self) -> None:
        self._start, self._count = b"", 0  # of the message that is arriving: its first bytes, and the number of all

    @property
    def incomplete(self) -> bool:
        """True if only part of a message has arrived."""
        return bool(self._count)

    def feed(self, data: bytes) -> list[str]:
        """Take the next bytes, and return the values of each message that they complete."""
        texts, at = [], 0
        while at < len(data):
            part = data[at : at + self._count_missing()]
            self._start, self._count, at = self._start + part[: MAX_TEXT - len(self._start)], self._count + len(part), at + len(part)
            if not self._count_missing():
                texts.append(_format_message(self._start[PREFIX_SIZE:], is_compressed=bool(self._start[0] & 1)))
                self._start, self._count = b"", 0
        return texts

    def _count_missing(self) -> int:
        size = int.from_bytes(self._start[1:PREFIX_SIZE]) if self._count >= PREFIX_SIZE else 0
        return PREFIX_SIZE + size - self._count


def describe_call(path: str, text: str) -> Exchange:
    """Return the exchange of a message to a method. Even one that is named like a read may write."""
    match = METHOD.fullmatch(path)
    name, method = build_name("gRPC", path if match else mask_path(path)), match[1] if match else ""
    if READS.match(method):
        return Exchange(name, text, ("read",))
    if POLLS.match(method):
        return Exchange(name, text, effect=True, waits=True)
    return Exchange(name, text, ("write",), effect=True)


def describe_status(status: bytes | None) -> str:
    """Return `OK`, or a refusal such as `error NOT_FOUND`."""
    return "OK" if status == b"0" else ERRORS.get(status or b"", "error UNKNOWN")


def _format_message(message: bytes, is_compressed: bool) -> str:
    if is_compressed:
        with contextlib.suppress(zlib.error):
            message = zlib.decompressobj(zlib.MAX_WBITS | 32).decompress(message, MAX_TEXT)
    _add_values(message, text := Text(), 0)
    return str(text)


def _add_values(data: bytes, text: Text, depth: int) -> None:
    """Add bytes as a string, and as the fields of a message, since they may be either. A wrong guess adds a word that matches nothing."""
    if (string := data.decode(errors="replace")).isprintable():
        text.add(string)
        return
    at = 0
    with contextlib.suppress(IndexError):
        while at < len(data) and depth < MAX_DEPTH:
            tag, at = _read_varint(data, at)
            if (kind := tag & 7) not in (VARINT, FIXED64, SIZED, FIXED32) or tag < 8:
                break
            size = 8 if kind == FIXED64 else 4
            value, at = _read_varint(data, at) if kind in (VARINT, SIZED) else (int.from_bytes(data[at : at + size], "little"), at + size)
            if kind == SIZED:
                _add_values(data[at : at + value], text, depth + 1)
                at += value
            else:
                text.add(str(value))
    if at != len(data):
        text.add(string)


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    value = 0
    for count in range(10):
        value |= (data[at + count] & 0x7F) << 7 * count
        if data[at + count] < 0x80:
            return value, at + count + 1
    raise IndexError
