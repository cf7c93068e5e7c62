"""The scanning kernels that all array readers share: literals, integers, strings, and interning of texts.

Conventions of all parsing kernels: `buf` is the file's content as a uint8 array, and `pos` a position in it. A scanner returns the position
after what it matched, or -1. Bytes are compared by their ASCII codes, and `| 32` lower-cases a letter.

Invariant: the public scanners never read outside `buf`, and return -1 when given -1. So they can be chained like parser combinators, with
one test at the end. For example, on the text `[12]`:

    pos, number = integer_at(buf, byte_at(buf, 0, OPEN))    # (3, 12)
    pos = byte_at(buf, pos, CLOSE)                          # 4; -1 if any step failed

Strings are not copied but interned (`intern_text`): each distinct text gets a number, and is remembered by its place in `buf`.

Kernels with `_nrt=False` are compiled without numba's memory management: they cannot allocate, and most are inlined (compiler.py).
"""

from __future__ import annotations

from typing import Any

import numpy as np

from splitbrain.harness.compiled.kernels import njit

# ASCII codes. OPEN and CLOSE are the square brackets.
QUOTE, COMMA, MINUS, ZERO, NINE, BACKSLASH, OPEN, CLOSE, BRACE, BRACE_END, NEWLINE = (ord(c) for c in '",-09\\[]{}\n')
BLANK, COLON, DOT, PLUS, LETTER_U, RETURN = (ord(c) for c in " :.+u\r")
ESCAPES = np.frombuffer(b'"\\/bfnrt', np.uint8)  # the characters that may follow a backslash in JSON, besides u
_HEX_DIGITS = np.array(["0123456789abcdef".find(chr(byte).lower()) for byte in range(256)])


def as_bytes(text: str) -> Any:
    """Return ASCII text as a uint8 array, for use as a constant in kernels."""
    return np.frombuffer(text.encode(), np.uint8)


@njit(cache=True, nogil=True, _nrt=False)
def literal_at(buf, pos, literal):  # type: ignore[no-untyped-def]
    """Return the position after the bytes `literal`, or -1 if they are not at `pos`."""
    if pos < 0 or pos + len(literal) > len(buf):
        return -1
    for j in range(len(literal)):
        if buf[np.uint64(pos + j)] != literal[j]:
            return -1
    return pos + len(literal)


@njit(cache=True, nogil=True, _nrt=False)
def integer_at(buf, pos):  # type: ignore[no-untyped-def]
    """Parse an integer of at most 18 digits, which fits an int64. Return (the position after it, its value), or (-1, 0)."""
    if pos < 0 or pos >= len(buf):
        return -1, 0
    negative = buf[pos] == MINUS
    if negative:
        pos += 1
    start = pos
    number = np.int64(0)
    while pos < len(buf) and ZERO <= buf[np.uint64(pos)] <= NINE:  # an unsigned index avoids numba's test for negative ones
        if pos - start == 18:
            return -1, 0
        number = number * 10 + (np.int64(buf[np.uint64(pos)]) - ZERO)
        pos += 1
    # Rejecting leading zeros and -0 gives each integer one spelling, so equal texts mean equal values.
    if pos == start or (buf[start] == ZERO and (pos - start > 1 or negative)):
        return -1, 0
    return pos, (-number if negative else number)


@njit(cache=True, nogil=True, _nrt=False)
def plain_string_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after a quoted string of printable ASCII without escapes, or -1."""
    if pos < 0 or pos >= len(buf) or buf[pos] != QUOTE:
        return -1
    pos += 1
    while pos < len(buf) and 32 <= buf[pos] < 127 and buf[pos] != BACKSLASH:
        if buf[pos] == QUOTE:
            return pos + 1
        pos += 1
    return -1


@njit(cache=True, nogil=True, _nrt=False)
def skip_spaces(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position of the next byte that is not a space. -1 stays -1."""
    while 0 <= pos < len(buf) and buf[pos] == BLANK:
        pos += 1
    return pos


@njit(cache=True, nogil=True, _nrt=False)
def byte_at(buf, pos, byte):  # type: ignore[no-untyped-def]
    """Return the position after `byte`, or -1 if it is not at `pos`."""
    return pos + 1 if 0 <= pos < len(buf) and buf[pos] == byte else -1


@njit(cache=True, nogil=True, _nrt=False)
def line_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after the end of the line or text, or -1 if anything but spaces comes before it."""
    pos = skip_spaces(buf, pos)
    if 0 <= pos < len(buf) and buf[pos] == RETURN:
        pos += 1
    return pos if pos == len(buf) else byte_at(buf, pos, NEWLINE)


@njit(cache=True, nogil=True, _nrt=False)
def _utf8_character_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after a multi-byte UTF-8 character, or -1 if it is invalid."""
    first = buf[pos]
    # The first byte tells how many bytes follow; 0 means that it cannot begin a character.
    continuation_bytes = 1 if 0xC2 <= first < 0xE0 else 2 if 0xE0 <= first < 0xF0 else 3 if 0xF0 <= first < 0xF5 else 0
    if continuation_bytes == 0 or pos + continuation_bytes >= len(buf):
        return -1
    # The second byte rules out overlong encodings, surrogates, and code points above U+10FFFF.
    second = buf[pos + 1]
    if (first == 0xE0 and second < 0xA0) or (first == 0xED and second > 0x9F) or (first == 0xF0 and second < 0x90):
        return -1
    if first == 0xF4 and second > 0x8F:
        return -1
    for j in range(pos + 1, pos + 1 + continuation_bytes):
        if not 0x80 <= buf[j] < 0xC0:
            return -1
    return pos + 1 + continuation_bytes


@njit(cache=True, nogil=True, _nrt=False)
def _code_unit_at(buf, pos):  # type: ignore[no-untyped-def]
    """Return the number that the four hex digits after `pos` spell, or -1 unless they follow a u."""
    if pos + 4 >= len(buf) or buf[pos] != LETTER_U:
        return -1
    unit = 0
    for j in range(pos + 1, pos + 5):
        if _HEX_DIGITS[buf[j]] < 0:
            return -1
        unit = 16 * unit + _HEX_DIGITS[buf[j]]
    return unit


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _escape_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after the escape whose backslash is just before `pos`, or -1 if it is invalid."""
    if pos >= len(buf):
        return -1
    if buf[pos] == LETTER_U:
        unit = _code_unit_at(buf, pos)
        if 0xD800 <= unit < 0xE000:  # a surrogate: a high one must be followed by a low one
            return pos + 11 if unit < 0xDC00 <= _code_unit_at(buf, pos + 6) < 0xE000 and buf[pos + 5] == BACKSLASH else -1
        return pos + 5 if unit >= 0 else -1
    for letter in ESCAPES:
        if buf[pos] == letter:
            return pos + 1
    return -1


@njit(cache=True, nogil=True, _nrt=False)
def json_string_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after any JSON string, or -1."""
    if pos < 0 or pos >= len(buf) or buf[pos] != QUOTE:
        return -1
    pos += 1
    # The loop ends without a match at a control character (below BLANK), or after an invalid escape or character (-1).
    while 0 <= pos < len(buf) and buf[pos] >= BLANK:
        if buf[pos] == QUOTE:
            return pos + 1
        if buf[pos] == BACKSLASH:
            pos = _escape_end(buf, pos + 1)
        elif buf[pos] >= 128:
            pos = _utf8_character_end(buf, pos)
        else:
            pos += 1
    return -1


@njit(cache=True, nogil=True, _nrt=False)
def intern_text(buf, begin, end, table, starts, ends, count):  # type: ignore[no-untyped-def]
    """Return the number of the text buf[begin:end]. A new text is stored under the number `count`, which the caller then increments.

    Text i is buf[starts[i]:ends[i]]. `table` is a hash table of these numbers with linear probing, in which -1 marks a free slot. Its size
    must be a power of two, and the caller must keep it from filling up.
    """
    hashed = np.uint64(14695981039346656037)  # 64-bit FNV-1a
    for j in range(begin, end):
        hashed = (hashed ^ np.uint64(buf[np.uint64(j)])) * np.uint64(1099511628211)
    # The mask keeps only the low bits of the hash, so the high half is folded into them first.
    mask = len(table) - 1
    slot = np.int64((hashed ^ (hashed >> np.uint64(32))) & np.uint64(mask))
    # Probe the occupied slots for the same bytes. Nothing is ever deleted, so a free slot means that the text is new.
    while table[slot] >= 0:
        candidate = table[slot]
        if ends[candidate] - starts[candidate] == end - begin:
            same = True
            for j in range(end - begin):
                if buf[np.uint64(begin + j)] != buf[np.uint64(starts[candidate] + j)]:
                    same = False
                    break
            if same:
                return candidate
        slot = (slot + 1) & mask
    table[slot] = count
    starts[count], ends[count] = begin, end
    return count


@njit(cache=True, nogil=True)
def grow_text_table(buf, text_count, table, starts, ends):  # type: ignore[no-untyped-def]
    """Return (table, starts, ends) of twice the capacity, holding the same texts under the same numbers."""
    size = 2 * len(starts)
    starts, ends = np.concatenate((starts, starts)), np.concatenate((ends, ends))
    table = np.full(2 * size, -1, np.int64)
    for number in range(text_count):
        intern_text(buf, starts[number], ends[number], table, starts, ends, number)
    return table, starts, ends


@njit(cache=True, nogil=True)
def merge_interned_texts(buf, starts, ends, other_starts, other_ends):  # type: ignore[no-untyped-def]
    """Append to the distinct texts (starts, ends) those of a second list that are new.

    Return the merged (starts, ends), and for each text of the second list its number in the merged one. For example, merging [a, b] with
    [c, a] gives [a, b, c] and the numbers [2, 0].
    """
    count, total = len(starts), len(starts) + len(other_starts)
    # Size the table so that it stays at most half full, even if all texts are distinct.
    size = 16
    while size < 2 * total:
        size *= 2
    table = np.full(size, -1, np.int64)
    merged_starts, merged_ends, merged_number = (
        np.empty(total + 1, np.int64),
        np.empty(total + 1, np.int64),
        np.empty(len(other_starts), np.int64),
    )
    # The first list has no duplicates, so its texts keep their numbers.
    for i in range(count):
        intern_text(buf, starts[i], ends[i], table, merged_starts, merged_ends, i)
    # A text of the second list gets the number of its equal in the first, or else the next free number.
    for i in range(len(other_starts)):
        merged_number[i] = intern_text(buf, other_starts[i], other_ends[i], table, merged_starts, merged_ends, count)
        count += merged_number[i] == count
    return merged_starts[:count].copy(), merged_ends[:count].copy(), merged_number
