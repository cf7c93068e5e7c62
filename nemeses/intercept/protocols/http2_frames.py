"""Reads the frames of HTTP/2 (RFC 9113), and holds back those of one stream."""

from __future__ import annotations

import struct
from typing import NamedTuple

import hpack

from .framing import MAX_KEPT, Reading, Stream, Unreadable

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEAD = struct.Struct("!3sBBI")  # length, type, flags, stream
DATA, HEADERS, RST_STREAM, PUSH_PROMISE, GOAWAY, CONTINUATION = 0, 1, 3, 5, 7, 9
END_STREAM, END_HEADERS, PADDED, PRIORITY = 1, 4, 8, 0x20
STREAM_BITS, MAX_TABLE = 0x7FFFFFFF, 1 << 24


class Frame(NamedTuple):
    """A frame without its padding, or a whole block of headers."""

    kind: int
    stream: int
    is_last: bool  # it ends its sender's half of the stream
    data: bytes
    headers: dict[bytes, bytes]
    fields: tuple[tuple[bytes, bytes], ...] = ()  # the headers in their order, with repeated ones


class FrameReader:
    """Reads one direction. Every block of headers is decoded, because later ones refer to it."""

    def __init__(self, stream: Stream) -> None:
        self._stream, self._decoder = stream, hpack.Decoder(MAX_KEPT)
        self._decoder.max_allowed_table_size = MAX_TABLE  # the receiver enforces its own limit

    def read(self) -> Reading[Frame]:
        """Return the next frame."""
        yield from self._stream.wait()
        kind, flags, number, data = yield from self._read_raw()
        if kind in (DATA, HEADERS, PUSH_PROMISE) and flags & PADDED:
            data = data[1 : len(data) - data[0]]
        is_last = kind in (DATA, HEADERS) and bool(flags & END_STREAM)
        if kind not in (HEADERS, PUSH_PROMISE):
            return Frame(kind, number, is_last, data, {})
        block = data[4 if kind == PUSH_PROMISE else 5 if flags & PRIORITY else 0 :]
        while not flags & END_HEADERS:
            following, flags, _, data = yield from self._read_raw()
            if following != CONTINUATION or len(block := block + data) > MAX_KEPT:
                raise Unreadable
        fields = tuple((header[0], header[1]) for header in self._decoder.decode(block, raw=True))
        return Frame(kind, number, is_last, b"", dict(fields), fields)

    def _read_raw(self) -> Reading[tuple[int, int, int, bytes]]:
        size, kind, flags, number = FRAME_HEAD.unpack((yield from self._stream.read(FRAME_HEAD.size)))
        return kind, flags, number & STREAM_BITS, (yield from self._stream.read_whole(int.from_bytes(size)))


class StreamHold:
    """Holds back the body of one request, and lets the client's other calls overtake it. The first bytes must begin a frame.

    Headers cannot be reordered, since each block is compressed with the help of those before it. So the request's own headers go
    on, and nothing overtakes its trailers, or headers that end it.
    """

    def __init__(self, stream: int) -> None:
        self._stream = stream
        self._held, self._rest = bytearray(), bytearray()  # frames of the stream; bytes that were not sorted yet

    def pass_others(self, data: bytes) -> bytes:
        """Take the client's next bytes, and return the frames that may go on."""
        self._rest += data
        passed = bytearray(PREFACE if self._rest.startswith(PREFACE) else b"")
        del self._rest[: len(passed)]
        while len(self._rest) >= FRAME_HEAD.size:
            size, kind, flags, number = FRAME_HEAD.unpack_from(self._rest)
            end, is_own = FRAME_HEAD.size + int.from_bytes(size), number & STREAM_BITS == self._stream
            # The held frames must not be released into the middle of a block of headers either.
            if end > len(self._rest) or (kind == HEADERS and (not flags & END_HEADERS or (is_own and flags & END_STREAM))):
                break
            (self._held if is_own and kind in (DATA, RST_STREAM) else passed).extend(self._rest[:end])
            del self._rest[:end]
        return bytes(passed)

    def release(self) -> bytes:
        """Return all that has not gone on."""
        return bytes(self._held + self._rest)
