"""Kernels that skip over an EDN value which is not stored in an array: an error, or a field that Splitbrain does not read.

Jepsen's clients put anything into `:error` and `:exception`, and one such line must not force a large file through the slow reader. So the
value is validated and skipped. For example, at `{:cause [1 "x"]}, :f ...` the kernel returns the position of the comma.

Invariant: this accepts less than edn.py does, never more. It rejects comments, characters and metadata. Map keys must be keywords, plain
strings or integers, and no two may have the same letters, since they would be the same JSON key.

A form is a collection or a tagged value. `buf` is the file's bytes and `pos` a position in them (see scan.py).
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.scan import (
    BLANK,
    BRACE,
    BRACE_END,
    CLOSE,
    COLON,
    COMMA,
    OPEN,
    QUOTE,
    byte_at,
    integer_at,
    json_string_end,
    plain_string_end,
)

HASH, PAREN, PAREN_END = (ord(c) for c in "#()")
MAX_DEPTH, MAX_KEYS, MAX_ATOM_BYTES = 60, 256, 300  # MAX_KEYS counts the keys of all open maps together
CLOSER, ITEMS, FIRST_KEY = range(3)  # the columns of `stack` in `_form_end`
IS_TAG_BYTE = np.array([chr(byte).isalnum() or chr(byte) in "_./-" for byte in range(128)] + [False] * 128)
IS_ATOM_BYTE = np.array([IS_TAG_BYTE[byte] or chr(byte) in "*+!?<>=$%&:'" for byte in range(256)])
_IS_DELIMITER = np.array([chr(byte) in " ,[](){}" for byte in range(256)])


@njit(cache=True, nogil=True, _nrt=False)
def _word_end(buf, pos, is_allowed):  # type: ignore[no-untyped-def]
    """Return the position after a word of the bytes that the table `is_allowed` marks, or -1. A delimiter must follow it."""
    begin = pos
    while pos < len(buf) and is_allowed[buf[pos]]:
        pos += 1
    return pos if begin < pos < len(buf) and pos - begin <= MAX_ATOM_BYTES and _IS_DELIMITER[buf[pos]] else -1


@njit(cache=True, nogil=True, _nrt=False)
def is_new_key(buf, begin, end, key_hashes, map_first_key, key_count):  # type: ignore[no-untyped-def]
    """Return whether buf[begin:end] is an allowed map key that the innermost open map does not have yet.

    That map's keys are key_hashes[map_first_key:key_count], and a new key is stored after them. A hash collision only rejects the line,
    which is safe.
    """
    # Strip the quotes or the colon, so that "a" and :a count as the same key.
    if buf[begin] == QUOTE and plain_string_end(buf, begin) == end:
        begin, end = begin + 1, end - 1
    elif buf[begin] == COLON:
        begin += 1
    elif integer_at(buf, begin)[0] != end:
        return False
    # A polynomial hash, cut to 55 bits so that multiplying by 131 cannot overflow.
    hashed = np.int64(0)
    for j in range(begin, end):
        hashed = (hashed * 131 + np.int64(buf[j])) & ((1 << 55) - 1)
    for j in range(map_first_key, key_count):
        if key_hashes[j] == hashed:
            return False
    if key_count < len(key_hashes):
        key_hashes[key_count] = hashed
    return key_count < len(key_hashes)


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def edn_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after an EDN value on one line, or -1."""
    if pos < 0 or pos >= len(buf):
        return -1
    if buf[pos] == QUOTE:
        return json_string_end(buf, pos)
    return _word_end(buf, pos, IS_ATOM_BYTE) if IS_ATOM_BYTE[buf[pos]] else _form_end(buf, pos)


@njit(cache=True, nogil=True, _nrt=True)
def _form_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after a collection or tagged value, or -1."""
    # `stack` has a row for each open collection: the byte that closes it, its number of items so far (-1 unless it is a map), and where its
    # keys begin in `key_hashes`. key_hashes[:key_count] holds the keys of all open maps.
    stack, key_hashes = np.empty((MAX_DEPTH, 3), np.int64), np.empty(MAX_KEYS, np.int64)
    depth = key_count = 0
    is_tagged = False
    while 0 <= pos < len(buf):
        begin, byte = pos, buf[pos]
        # Keys and values alternate, so a map with an even number of items expects a key.
        is_key = depth > 0 and stack[depth - 1, ITEMS] >= 0 and stack[depth - 1, ITEMS] % 2 == 0
        if byte in (BLANK, COMMA):
            pos += 1
            continue
        if depth > 0 and byte == stack[depth - 1, CLOSER]:
            # A map may close only where a key is expected, and a tag needs its value.
            if is_tagged or (stack[depth - 1, ITEMS] >= 0 and not is_key):
                return -1
            pos, depth = pos + 1, depth - 1
            key_count = stack[depth, FIRST_KEY]  # forget the keys of the collection that just closed
        elif (
            byte == HASH and pos + 1 < len(buf) and 97 <= (buf[pos + 1] | 32) <= 122
        ):  # a tag such as #inst, which belongs to the next value
            pos, is_tagged = -1 if is_key or is_tagged else _word_end(buf, pos + 1, IS_TAG_BYTE), True
            continue
        elif byte in (OPEN, PAREN, BRACE) or (byte == HASH and byte_at(buf, pos + 1, BRACE) >= 0):
            # A vector, list, map or set opens. It is not accepted as a map key.
            if is_key or depth == MAX_DEPTH:
                return -1
            stack[depth, CLOSER] = CLOSE if byte == OPEN else PAREN_END if byte == PAREN else BRACE_END
            stack[depth, ITEMS], stack[depth, FIRST_KEY] = 0 if byte == BRACE else -1, key_count
            pos, depth, is_tagged = pos + (2 if byte == HASH else 1), depth + 1, False
            continue
        else:
            pos = json_string_end(buf, pos) if byte == QUOTE else _word_end(buf, pos, IS_ATOM_BYTE)
            if pos < 0 or (is_key and not is_new_key(buf, begin, pos, key_hashes, stack[depth - 1, FIRST_KEY], key_count)):
                return -1
            key_count, is_tagged = key_count + is_key, False
        # A value is complete: it is the whole result, or one more item of the enclosing form.
        if depth == 0:
            return pos
        if stack[depth - 1, ITEMS] >= 0:
            stack[depth - 1, ITEMS] += 1
    return -1
