"""Decompresses a message of a known size. The packages for Snappy and Zstandard are compiled, so the relay cannot take them along."""

from __future__ import annotations

import ctypes
import zlib

from .framing import Unreadable

MAX_SNAPPY = 1 << 21  # more would stall the relay for over a second


def decompress_zlib(data: bytes, size: int) -> bytes:
    """Return the first `size` bytes."""
    return zlib.decompressobj().decompress(data, size)


def decompress_zstd(data: bytes, size: int) -> bytes:
    """Use the system's library, which Debian always has. Raise OSError without it."""
    decompress, output = ctypes.CDLL("libzstd.so.1").ZSTD_decompress, ctypes.create_string_buffer(size)
    decompress.restype = ctypes.c_size_t
    if decompress(output, ctypes.c_size_t(size), data, ctypes.c_size_t(len(data))) != size:
        raise Unreadable
    return output.raw


def decompress_snappy(data: bytes, size: int) -> bytes:
    """Read literals and copies of earlier output: https://github.com/google/snappy/blob/main/format_description.txt"""
    if size > MAX_SNAPPY:
        raise Unreadable
    output, at = bytearray(), next(at for at, byte in enumerate(data) if byte < 0x80) + 1  # after the size, a varint
    while len(output) < size:
        kind, length = data[at] & 3, (data[at] >> 2) + 1
        width = (max(length - 60, 0), 1, 2, 4)[kind]
        number, at = int.from_bytes(data[at + 1 : at + 1 + width], "little"), at + 1 + width
        if kind == 0:
            length = number + 1 if width else length
            output += data[at : at + length]
            at += length
            continue
        if kind == 1:  # the tag has three bits of the length, and three more of the distance
            length, number = ((length - 1) & 7) + 4, number | (length - 1) >> 3 << 8
        start = len(output) - number
        output += (output[start : start + length] * (length // number + 1))[:length]  # a copy that overlaps itself repeats
    return bytes(output)
