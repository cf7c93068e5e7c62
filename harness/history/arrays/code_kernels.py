"""The kernels of codes.py: they parse a scalar into its code, intern strings, and number distinct codes.

`buf` is the file's bytes and `pos` a position in them (see scan.py). The flag `edn` says that the text is EDN instead of JSON.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.code_layout import (
    ESCAPED,
    FALSE,
    MAX_SHORT_BYTES,
    MAX_SPAN_BYTES,
    NULL,
    OFFSET_BITS,
    RECENT_SPANS,
    SHORT,
    SPAN,
    STRING,
    TAG_SHIFT,
    TRUE,
)
from splitbrain.harness.history.arrays.field_kernels import LETTER_E, null_at
from splitbrain.harness.history.arrays.scan import BACKSLASH, BLANK, DOT, QUOTE, as_bytes, integer_at, json_string_end, literal_at

_TRUE, _FALSE = as_bytes("true"), as_bytes("false")
LETTER_F, LETTER_N, LETTER_T = (ord(c) for c in "fnt")
LOW_HALF = (1 << 32) - 1


@njit(cache=True, nogil=True, _nrt=False)
def _parse_string(buf, pos):  # type: ignore[no-untyped-def]
    """Parse the JSON string at `pos`. Return (the position after it or -1, its code if it is short, else its SPAN)."""
    begin, end, flags = pos + 1, pos + 1, 0
    # Most strings are printable ASCII. At any other byte, validate the whole string and look for escapes.
    while end < len(buf) and BLANK <= buf[np.uint64(end)] < 128 and buf[np.uint64(end)] != QUOTE and buf[np.uint64(end)] != BACKSLASH:
        end += 1
    if end >= len(buf) or buf[end] != QUOTE:
        end = json_string_end(buf, pos) - 1
        for j in range(begin, end):
            if buf[j] == BACKSLASH:
                flags = ESCAPED
    if end < 0 or end - begin > MAX_SPAN_BYTES:
        return -1, 0
    if flags or end - begin > MAX_SHORT_BYTES:
        return end + 1, SPAN + flags + ((end - begin) << OFFSET_BITS) + begin
    packed = 0
    for j in range(end - begin):
        packed |= np.int64(buf[np.uint64(begin + j)]) << (8 * j)  # type: ignore[assignment]
    return end + 1, SHORT + packed


@njit(cache=True, nogil=True, _nrt=False)
def parse_scalar(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Parse a scalar that has a code. Return (the position after it or -1, the code, which may be a SPAN).

    Strings and keywords of EDN are rejected: whether "a" equals :a depends on the whole file (keyword_strings.py).
    """
    if pos < 0 or pos >= len(buf):
        return -1, 0
    first = buf[pos]
    if first == QUOTE and not edn:
        return _parse_string(buf, pos)
    if first == LETTER_N:
        return null_at(buf, pos, edn), NULL
    if first == LETTER_T:
        return literal_at(buf, pos, _TRUE), TRUE
    if first == LETTER_F:
        return literal_at(buf, pos, _FALSE), FALSE
    end, number = integer_at(buf, pos)
    if 0 <= end < len(buf) and (buf[end] == DOT or (buf[end] | 32) == LETTER_E):
        return -1, 0
    return end, number


@njit(cache=True, nogil=True, _nrt=False)
def reuse_span(buf, code, recent):  # type: ignore[no-untyped-def]
    """Return a recent SPAN of the same text if there is one, else the code itself. `recent` has RECENT_SPANS entries, at first 0.

    Threads can do this while the text is in their cache. `intern_spans`, which only one thread runs, then reads each string about once.
    """
    if code >> TAG_SHIFT != SPAN >> TAG_SHIFT or code & ESCAPED:
        return code
    begin, length = code & ((1 << OFFSET_BITS) - 1), (code >> OFFSET_BITS) & MAX_SPAN_BYTES
    slot = length
    for j in range(begin + length - 4, begin + length):  # keys and values usually differ at their end
        slot = slot * 11 + np.int64(buf[np.uint64(j)])
    slot &= RECENT_SPANS - 1
    other, differences = recent[slot] & ((1 << OFFSET_BITS) - 1), (recent[slot] ^ code) >> OFFSET_BITS
    for j in range(0 if differences else length):
        differences |= buf[np.uint64(begin + j)] ^ buf[np.uint64(other + j)]
    if differences:
        recent[slot] = code
    return recent[slot]


@njit(cache=True, nogil=True, _nrt=False)
def intern_spans(buf, codes, first, slots, bounds, text, count, recent):  # type: ignore[no-untyped-def]
    """Replace the SPANs without escapes in codes[first:] by the codes of their strings, until a new string does not fit.

    Return (the index at which it stopped, the number of strings, whether a span with escapes was skipped). `text`, `bounds` and `count`
    are as in `Strings`. `slots` is a hash table with linear probing: 0 is free, and an entry is 31 bits of hash, then the number plus 1.
    `recent` is a cache with RECENT_SPANS rows (span, code).
    """
    mask, skipped = len(slots) - 1, False
    for i in range(first, len(codes)):
        code = codes[i]
        if code >> TAG_SHIFT != SPAN >> TAG_SHIFT:
            continue
        if code & ESCAPED:
            skipped = True
            continue
        cached = recent[(code >> 3) & (RECENT_SPANS - 1)]
        if cached[0] == code:
            codes[i] = cached[1]
            continue
        begin, length = code & ((1 << OFFSET_BITS) - 1), (code >> OFFSET_BITS) & MAX_SPAN_BYTES
        mixed = np.uint64(14695981039346656037)  # 64-bit FNV-1a
        for j in range(begin, begin + length):
            mixed = (mixed ^ np.uint64(buf[np.uint64(j)])) * np.uint64(1099511628211)
        hashed = np.int64((mixed * np.uint64(0x9E3779B97F4A7C15)) >> np.uint64(33))
        slot, number = hashed & mask, -1
        while number < 0 and slots[slot] != 0:
            if slots[slot] >> 32 == hashed:
                number = (slots[slot] & LOW_HALF) - 1
                start, differences = bounds[number], np.int64(bounds[number + 1] - bounds[number] != length)
                for j in range(0 if differences else length):
                    differences |= buf[np.uint64(begin + j)] ^ text[np.uint64(start + j)]
                if differences:
                    number = -1
            slot = (slot + 1) & mask
        if number < 0:
            if count + 1 == len(bounds) or bounds[count] + length > len(text):
                return i, count, skipped
            for j in range(length):
                text[np.uint64(bounds[count] + j)] = buf[np.uint64(begin + j)]
            bounds[count + 1], slots[slot] = bounds[count] + length, (hashed << 32) + count + 1
            number, count = count, count + 1
        cached[0], cached[1], codes[i] = code, STRING + number, STRING + number
    return len(codes), count, skipped


@njit(cache=True, nogil=True, _nrt=False)
def rehash_strings(old_slots, slots):  # type: ignore[no-untyped-def]
    """Copy the entries of a hash table of `intern_spans` into a larger, empty one."""
    mask = len(slots) - 1
    for entry in old_slots:
        if entry != 0:
            slot = (entry >> 32) & mask
            while slots[slot] != 0:
                slot = (slot + 1) & mask
            slots[slot] = entry


@njit(cache=True, nogil=True, _nrt=False)
def find_code(slots, mask, distinct, code):  # type: ignore[no-untyped-def]
    """Return the slot of a code in the hash table slots[:mask + 1], or the free slot where it belongs.

    An entry is an index into `distinct` plus 1, and 0 is free. The low three bits of the code are added after hashing, so that
    consecutive codes share a cache line.
    """
    slot = (np.int64((np.uint64(code >> 3) * np.uint64(0x9E3779B97F4A7C15)) >> np.uint64(32)) + (code & 7)) & mask
    while slots[slot] != 0 and distinct[slots[slot] - 1] != code:
        slot = (slot + 1) & mask
    return slot


@njit(cache=True, nogil=True)
def assign_numbers(codes, numbers):  # type: ignore[no-untyped-def]
    """Set numbers[i] to the number of codes[i], in order of first appearance, and return the distinct codes."""
    distinct, slots, count = np.empty(len(codes), np.int64), np.zeros(1024, np.int32), np.int64(0)
    for i in range(len(codes)):
        slot = find_code(slots, len(slots) - 1, distinct, codes[i])
        if slots[slot] != 0:
            numbers[i] = slots[slot] - 1
            continue
        distinct[count], numbers[i], slots[slot] = codes[i], count, count + 1
        count += 1
        if 2 * count > len(slots):
            slots = np.zeros(4 * len(slots), np.int32)
            for number in range(count):
                slots[find_code(slots, len(slots) - 1, distinct, distinct[number])] = number + 1
    return distinct[:count]
