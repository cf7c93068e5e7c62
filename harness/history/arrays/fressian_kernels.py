"""The kernels of the front end for Jepsen's test.jepsen (jepsen_run.py): they write a stream of Fressian objects as JSON lines.

Invariant: what is accepted means the same to fressian.py, which explains the codes. Floats, sets and other objects that it constructs are
unusual. An op with one is still read to its end, since later ops may refer to the objects and tags in it. These are remembered by their
position, and read again at each reference, except that the text of short ones, such as keywords, is kept.

`buf` is the file's bytes and `pos` a position in them (see scan.py). `out` is the output, and `size` the position at which to write.
`state` is (the position of each cached object, a row for each tag, scratch space for `is_new_key`, `counts`, `texts`). `texts`
has a row for each of the first cached objects: the length of its text or 0, and then that text.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.edn_scan import is_new_key
from splitbrain.harness.history.arrays.scan import (
    BACKSLASH,
    BLANK,
    BRACE,
    BRACE_END,
    CLOSE,
    COLON,
    COMMA,
    MINUS,
    NEWLINE,
    OPEN,
    QUOTE,
    ZERO,
    as_bytes,
    byte_at,
    json_string_end,
    literal_at,
)
from splitbrain.harness.history.jepsen.fressian import CONSTRUCTORS, OP, OP_FIELDS

CACHED, TAGS, KEYS, REPLAYS, IS_UNUSUAL = range(5)  # indices in `counts`; REPLAYS is the number of references that are being followed
NAME_AT, PARTS, KIND = range(3)  # the columns of the tags
_LEAF, _LIST, _MAP, _NAME, _OP, _WRAPPER, _ARRAY, _OTHER = range(8)  # the kinds of objects
_AS_VALUE, _AS_KEY, _AS_MEMBERS = range(3)  # how to write an object; the members of a map are a list
MAX_DEPTH, SLACK_BYTES, SLASH = 100, 512, ord("/")
_NULL, _TRUE, _FALSE, _VEC, _OP_TAG, _BRACKETS = (as_bytes(text) for text in ("null", "true", "false", "vec", OP, "[]"))
_ESCAPE, _HEX = as_bytes("\\u00"), as_bytes("0123456789abcdef")
_CONSTRUCTED = np.array([list(name.encode().ljust(32, b"\0")) for name in CONSTRUCTORS], np.uint8)
_FIELDS = as_bytes("".join(f',"{name}":' for name in OP_FIELDS))
_FIELD_BOUNDS = np.cumsum([0, *(len(name) + 4 for name in OP_FIELDS), 0])


@njit(cache=True, nogil=True, _nrt=False)
def _copy(text, begin, end, out, size):  # type: ignore[no-untyped-def]
    """Write text[begin:end], and return the new size."""
    for j in range(begin, end):
        out[np.uint64(size + j - begin)] = text[np.uint64(j)]
    return size + end - begin


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _integer_at(buf, pos):  # type: ignore[no-untyped-def]
    """Return (the position after an integer or -1, its value)."""
    code = np.int64(buf[pos]) if 0 <= pos < len(buf) else 0x80
    if code < 0x40 or code == 0xFF:
        return pos + 1, code if code < 0x40 else -1
    length = 8 if code == 0xF8 else 1 if code < 0x60 else 2 if code < 0x70 else 3 + (code - 0x70) // 4
    if (code >= 0x80 and code != 0xF8) or pos + length >= len(buf):
        return -1, 0
    number = 0 if code == 0xF8 else code - (0x50 if length == 1 else 0x68 if length == 2 else 0x72 + 4 * (length - 3))
    for j in range(pos + 1, pos + 1 + length):
        number = number << 8 | np.int64(buf[j])
    return pos + 1 + length, number


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _locate_bytes(buf, pos, first_code):  # type: ignore[no-untyped-def]
    """Return (the start, the end or -1) of a string or byte array in one chunk."""
    begin, length = pos + 1, np.int64(buf[pos]) - first_code if 0 <= pos < len(buf) else -1
    if length == 9:
        begin, length = _integer_at(buf, begin)
    elif length > 7:
        length = -1
    return begin, begin + length if begin > 0 and 0 <= length <= len(buf) - begin else -1


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _write_leaf(buf, pos, out, size, is_key, counts):  # type: ignore[no-untyped-def]
    """Write an object without parts. Return (the position after it or -1, the new size)."""
    code, start = buf[pos], size
    out[size] = QUOTE
    if 0xDA <= code <= 0xE3:
        begin, end = _locate_bytes(buf, pos, np.int64(0xDA))
        if end < 0 or size + 6 * (end - begin) + SLACK_BYTES > len(out):
            return -1, 0
        size += 1
        for byte in buf[begin:end]:
            if byte < BLANK or byte in (QUOTE, BACKSLASH):
                size = _copy(_ESCAPE, 0, 4, out, size)
                out[size], size, byte = _HEX[byte >> 4], size + 1, _HEX[byte & 15]
            out[np.uint64(size)], size = byte, size + 1
        out[size] = QUOTE
        counts[IS_UNUSUAL] |= json_string_end(out, start) != size + 1
        return end, size + 1
    if 0xF5 <= code <= 0xF7:
        word = _NULL if code == 0xF7 else _TRUE if code == 0xF5 else _FALSE
        return pos + 1, _copy(word, 0, len(word), out, size)
    end, number = _integer_at(buf, pos)
    if end < 0 or number == -(1 << 63):
        counts[IS_UNUSUAL] = 1
        end = pos + 9 if code in (0xF8, 0xFA) else pos + 5 if code == 0xF9 else pos + 1 if code in (0xFB, 0xFC) else -1
        return (_locate_bytes(buf, pos, np.int64(0xD0))[1] if end < 0 else end if end <= len(buf) else -1), size
    out[size + is_key] = MINUS
    size, rest = size + is_key + (number < 0) + 1, np.uint64(abs(number))
    while rest >= np.uint64(10):
        size, rest = size + 1, rest // np.uint64(10)
    rest = np.uint64(abs(number))
    for j in range(size - 1, start + is_key + (number < 0) - 1, -1):
        out[j], rest = np.uint64(ZERO) + rest % np.uint64(10), rest // np.uint64(10)
    out[size] = QUOTE
    return end, size + is_key


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _classify_tag(buf, begin, end, parts):  # type: ignore[no-untyped-def]
    """Return the kind of the objects whose tag is buf[begin:end]. One with an unknown tag is the list of its parts."""
    if literal_at(buf, begin, _OP_TAG) == end:
        return _OP
    if end - begin >= 2 and literal_at(buf, end - 2, _BRACKETS) == end:
        return _ARRAY
    if literal_at(buf, begin, _VEC) == end and parts == 1:
        return _WRAPPER
    for name in range(len(_CONSTRUCTED) if end - begin < 32 else 0):
        is_same = _CONSTRUCTED[name, end - begin] == 0
        for j in range(end - begin):
            is_same &= _CONSTRUCTED[name, j] == buf[begin + j]
        if is_same:
            return _OTHER
    return _LIST


@njit(cache=True, nogil=True, _nrt=False)
def _open_object(buf, pos, tags, counts):  # type: ignore[no-untyped-def]
    """Return (the position of an object's first part or -1, its kind, the number of its parts or -1 if an end mark follows them)."""
    code, kind, parts = np.int64(buf[pos]), _LIST, np.int64(-1)
    if code == 0xEF:
        begin, end = _locate_bytes(buf, pos + 1, np.int64(0xDA))
        name_at, (pos, parts) = pos + 1, _integer_at(buf, end)
        if pos < 0 or parts < 0 or counts[TAGS] == len(tags):
            return -1, kind, parts
        kind = _classify_tag(buf, begin, end, parts)
        tags[counts[TAGS], NAME_AT], tags[counts[TAGS], PARTS], tags[counts[TAGS], KIND] = name_at, parts, kind
        counts[TAGS] += counts[REPLAYS] == 0
    elif 0xA0 <= code < 0xB0 or code == 0xF0:
        pos, number = _integer_at(buf, pos + 1) if code == 0xF0 else (pos + 1, code - 0xA0)
        if not 0 <= number < counts[TAGS]:
            return -1, kind, parts
        kind, parts = tags[number, KIND], tags[number, PARTS]
    elif code in (0xC9, 0xCA, 0xC7):
        pos, kind, parts = pos + 1, _OTHER if code == 0xC7 else _NAME, 2  # type: ignore[assignment]
    elif 0xC0 <= code <= 0xC8 and code != 0xC2:
        pos, kind, parts = pos + 1, _MAP if code == 0xC0 else _OTHER, 1  # type: ignore[assignment]
    elif 0xB0 <= code <= 0xB5 or code == 0xEC:
        pos, kind = pos + 1, _ARRAY
    elif 0xE4 <= code <= 0xEE:
        pos, parts = pos + 1, code - 0xE4 if code < 0xEC else -1  # type: ignore[assignment]
    else:
        kind = _LEAF
    if kind == _ARRAY:
        kind, (pos, parts) = _LIST, _integer_at(buf, pos)
        pos = pos if parts >= 0 else -1
    return pos, kind, len(_FIELD_BOUNDS) - 1 if kind == _OP else parts


@njit(cache=True, nogil=True, _nrt=False)
def _join_part(kind, part, out, start, part_start, size, counts):  # type: ignore[no-untyped-def]
    """Merge the part at out[part_start:size] into the keyword or op that begins at `start`, and return the new size."""
    if kind == _NAME:  # a namespace or null, and a name
        if part == 0 and literal_at(out, start, _NULL) == size:
            return start
        counts[IS_UNUSUAL] |= size == part_start or out[part_start] != QUOTE
        if part_start > start:
            out[part_start] = SLASH
        return size - (part == 0 and size > start)
    if kind == _OP and part == len(_FIELD_BOUNDS) - 2:  # null, or a map with the other fields
        out[start] = BRACE
        if size - part_start > 2 and out[part_start] == BRACE:
            out[part_start] = COMMA
            return size
        counts[IS_UNUSUAL] |= literal_at(out, part_start, _NULL) != size
        out[part_start] = BRACE_END
        return part_start + 1
    return size


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _write_object(buf, pos, out, size, mode, depth, state):  # type: ignore[no-untyped-def]
    """Write any object. Return (the position after it or -1, the new size). If it is unusual, set IS_UNUSUAL; the output is then void."""
    cached, tags, key_hashes, counts, texts = state
    if not 0 <= pos < len(buf) or depth > MAX_DEPTH or size + SLACK_BYTES > len(out):
        return np.int64(-1), np.int64(0)
    code = np.int64(buf[pos])
    if 0x80 <= code < 0xA0 or code in (0xCC, 0xCD):  # a reference, or an object to be cached
        end, number = _integer_at(buf, pos + 1) if code == 0xCC else (pos + 1, code - 0x80)
        is_reference = code != 0xCD
        if is_reference and (end < 0 or not 0 <= number < counts[CACHED]):
            return np.int64(-1), size
        may_keep, start = is_reference and mode == _AS_VALUE and number < len(texts), size
        if may_keep and texts[number, 0]:
            return end, _copy(texts[number], 1, 1 + np.int64(texts[number, 0]), out, size)
        cached[counts[CACHED]] = end
        counts[CACHED] += not is_reference and counts[REPLAYS] == 0
        counts[REPLAYS] += is_reference
        pos, size = _write_object(buf, cached[number] if is_reference else end, out, size, mode, depth + 1, state)
        counts[REPLAYS] -= is_reference
        if may_keep and pos >= 0 and not counts[IS_UNUSUAL] and size - start < texts.shape[1]:
            texts[number, 0] = _copy(out, start, size, texts[number], 1) - 1
        return end if is_reference and pos >= 0 else pos, size
    pos, kind, parts = _open_object(buf, pos, tags, counts)
    counts[IS_UNUSUAL] |= kind == _OTHER or (mode == _AS_MEMBERS and kind != _LIST)
    if kind == _LEAF:
        return _write_leaf(buf, pos, out, size, mode == _AS_KEY, counts)
    start, first_key, part, is_map = size, counts[KEYS], 0, kind == _LIST and mode == _AS_MEMBERS
    while pos >= 0 and part != parts and not (parts < 0 and byte_at(buf, pos, 0xFD) >= 0):
        is_key = is_map and part & 1 == 0
        if kind == _OP:
            size = _copy(_FIELDS, _FIELD_BOUNDS[part], _FIELD_BOUNDS[part + 1], out, size)
        elif kind in (_LIST, _OTHER):
            out[size], size = COLON if is_map and not is_key else COMMA, size + 1
        part_start, part_mode = size, np.int64(_AS_KEY if is_key else _AS_MEMBERS if kind == _MAP else _AS_VALUE)
        pos, size = _write_object(buf, pos, out, size, part_mode, depth + 1, state)
        if pos < 0:
            return np.int64(-1), size
        if is_key:
            is_new = size > part_start and is_new_key(out, part_start, size, key_hashes, first_key, counts[KEYS])
            counts[KEYS] += is_new
            counts[IS_UNUSUAL] |= not is_new
        size, part = _join_part(kind, part, out, start, part_start, size, counts), part + 1
    if kind == _LIST:  # the opening bracket replaces the first comma
        size += part == 0
        out[start], out[size], size = BRACE if is_map else OPEN, BRACE_END if is_map else CLOSE, size + 1
        counts[KEYS] = first_key
        counts[IS_UNUSUAL] |= is_map and part & 1 == 1
    return pos + (pos >= 0 and parts < 0), size


@njit(cache=True, nogil=True, _nrt=False)
def rewrite_fressian_as_json(buf, pos, out, size, state):  # type: ignore[no-untyped-def]
    """Translate the objects from `pos` on, up to the first that is unusual. Return (its start, its end or -1, the new size)."""
    counts = state[3]
    while pos < len(buf):
        counts[IS_UNUSUAL] = 0
        end, new_size = _write_object(buf, pos, out, size, np.int64(_AS_VALUE), np.int64(0), state)
        if end < 0 or counts[IS_UNUSUAL] or out[size] != BRACE:
            return pos, end, size
        out[new_size], size, pos = NEWLINE, new_size + 1, end
    return pos, pos, size
