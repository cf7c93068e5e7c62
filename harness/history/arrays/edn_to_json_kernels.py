"""The kernels of edn_lines.py: they validate EDN maps and write them as JSON lines, in one pass.

    #jepsen.history.Op{:type :ok, :value [[:r 1 nil]]}   becomes   {"type":"ok","value":[["r",1,null]]}

Invariant: what is accepted means the same to edn.py. Comments, characters, metadata, ratios and decimals are unusual, and so are tags
other than #uuid, #inst and an op's own, and sets unless they have only integers or only plain words. So are keys other than keywords, plain
strings and integers, and an op's own keys unless they are keywords in lower case. The value of `:exception`, which nothing reads, is
validated and dropped, so it may have any set, number or tag.

`buf` is the file's bytes and `pos` a position in them (see scan.py). `out` is the output, and `size` the position at which to write. The
output has at most three bytes for each byte read, and needs as much again as scratch space.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.code_kernels import reuse_span
from splitbrain.harness.history.arrays.code_layout import MAX_SPAN_BYTES, OFFSET_BITS, SPAN
from splitbrain.harness.history.arrays.edn_scan import HASH, IS_ATOM_BYTE, IS_TAG_BYTE, MAX_ATOM_BYTES, PAREN, PAREN_END, is_new_key
from splitbrain.harness.history.arrays.field_kernels import scalar_end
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
    NINE,
    OPEN,
    PLUS,
    QUOTE,
    ZERO,
    as_bytes,
    byte_at,
    integer_at,
    json_string_end,
    literal_at,
    plain_string_end,
)

_OTHER, _SPACE, _OPENER, _CLOSER = range(4)
_CLASS = np.array(
    [_SPACE if c in " ,\n\r\t" else _OPENER if c in "[({" else _CLOSER if c in "])}" else _OTHER for c in map(chr, range(256))], np.uint8
)
_IS_PLAIN = np.array([BLANK <= byte < 128 and byte not in (QUOTE, BACKSLASH) for byte in range(256)])
_IS_DIGIT = np.array([ZERO <= byte <= NINE for byte in range(256)])
_IS_NAME_BYTE = IS_ATOM_BYTE & np.array([not chr(byte).isupper() and byte != COLON for byte in range(256)])
_NIL, _NULL, _TRUE, _FALSE = (as_bytes(text) for text in ("nil", "null", "true", "false"))
LETTER_N, _HEX = ord("N"), as_bytes("0x")
_UUID, _INST = as_bytes("#uuid"), as_bytes("#inst")
_EXCEPTION, _NEMESIS = as_bytes(":exception"), as_bytes(":process :nemesis")
_STANDARD_KEYS = np.array([int.from_bytes(name) for name in (b"value", b"key", b"index", b"time", b"type", b"process", b"f", b"node")])
_IN_OTHER, _IN_VALUE, _IN_EXCEPTION = range(3)  # which of the op's fields is being read


@njit(cache=True, nogil=True, _nrt=False)
def _copy_while(buf, pos, is_allowed, out, size):  # type: ignore[no-untyped-def]
    """Copy the bytes that the table `is_allowed` marks. Return (the position after them, the new size)."""
    while pos < len(buf) and is_allowed[buf[np.uint64(pos)]]:
        out[np.uint64(size)] = buf[np.uint64(pos)]
        pos, size = pos + 1, size + 1
    return pos, size


@njit(cache=True, nogil=True, _nrt=False)
def _write_name(buf, begin, out, size):  # type: ignore[no-untyped-def]
    """Write the name at `begin` in quotes. Return (the position after it, the new size)."""
    out[np.uint64(size)] = QUOTE
    end, size = _copy_while(buf, begin, IS_ATOM_BYTE, out, size + 1)
    out[np.uint64(size)] = QUOTE
    return end, size + 1


@njit(cache=True, nogil=True, _nrt=False)
def _write_scalar(buf, pos, out, size, is_key, is_dropped):  # type: ignore[no-untyped-def]
    """Write the string or atom at `pos`. Return (the position after it or -1, the new size)."""
    first = buf[np.uint64(pos)]
    if _IS_DIGIT[first] and not is_key:  # most numbers are plain integers
        end, stop = _copy_while(buf, pos, _IS_DIGIT, out, size)
        if end < len(buf) and _CLASS[buf[np.uint64(end)]] != _OTHER and end - pos <= (1 if first == ZERO else 19):
            return end, stop
    out[np.uint64(size)] = QUOTE
    if first == QUOTE:
        end, size = _copy_while(buf, pos + 1, _IS_PLAIN, out, size + 1)
        stop = end + 1 if byte_at(buf, end, QUOTE) >= 0 else json_string_end(buf, pos)
        for j in range(end, stop):
            out[size], size = buf[j], size + 1
        return stop, size
    is_number = ZERO <= first <= NINE or (first in (MINUS, PLUS) and pos + 1 < len(buf) and ZERO <= buf[pos + 1] <= NINE)
    is_quoted = is_key or not is_number
    end, stop = _copy_while(buf, pos + (first == COLON), IS_ATOM_BYTE, out, size + is_quoted)
    if end == pos or end == len(buf) or _CLASS[buf[np.uint64(end)]] == _OTHER or end - pos > MAX_ATOM_BYTES:
        return -1, 0
    if is_number:
        number_end = scalar_end(buf, pos)
        if (
            number_end == end - 1
            and buf[number_end] == LETTER_N
            and _IS_DIGIT[first]
            and _copy_while(buf, pos, _IS_DIGIT, out, size)[0] == number_end
        ):
            return (end, stop - 1) if not is_key else (-1, 0)  # a BigInt
        if literal_at(buf, pos, _HEX) >= 0:  # the address in #object[...], which is text to edn.py
            out[size], is_quoted, stop = QUOTE, True, _copy_while(buf, pos, IS_ATOM_BYTE, out, size + 1)[1]
        elif not is_dropped and number_end != end:
            return -1, 0
    elif first != COLON:
        if literal_at(buf, pos, _NIL) == end:
            return end, _copy_while(_NULL, np.int64(0), _IS_PLAIN, out, size)[1]
        if end in (literal_at(buf, pos, _NULL), literal_at(buf, pos, _TRUE), literal_at(buf, pos, _FALSE)):
            return _copy_while(buf, pos, IS_ATOM_BYTE, out, size)
    out[np.uint64(stop)] = QUOTE
    return end, stop + is_quoted


@njit(cache=True, nogil=True, _nrt=False)
def _note_word(buf, begin, end, recent, words):  # type: ignore[no-untyped-def]
    """Append a string without its closing quote, a keyword or a symbol to `words`, unless it was seen recently."""
    if ZERO <= buf[begin] <= NINE or end in (literal_at(buf, begin, _NIL), literal_at(buf, begin, _NULL)):
        return
    end -= buf[begin] == QUOTE
    span = SPAN + (min(end - begin, MAX_SPAN_BYTES) << OFFSET_BITS) + begin
    if reuse_span(buf, span, recent) == span:
        words[words[0]] = span
        words[0] += 1


@njit(cache=True, nogil=True, _nrt=False)
def _find_standard_key(buf, pos):  # type: ignore[no-untyped-def]
    """Return the index in _STANDARD_KEYS of the keyword at `pos`, or -1."""
    packed, end = np.int64(0), pos + 1
    while end < min(len(buf) - 1, pos + 8) and IS_ATOM_BYTE[buf[np.uint64(end)]]:
        packed, end = packed << 8 | np.int64(buf[np.uint64(end)]), end + 1
    for number in range(len(_STANDARD_KEYS) if end < len(buf) and _CLASS[buf[np.uint64(end)]] != _OTHER else 0):
        if _STANDARD_KEYS[number] == packed:
            return number
    return -1


@njit(cache=True, nogil=True, _nrt=False)
def _identify_field(buf, begin, end):  # type: ignore[no-untyped-def]
    """Return which field the op's key buf[begin:end] begins, or -1 if it may be another spelling of a standard one."""
    if literal_at(buf, begin, _EXCEPTION) == end:
        return _IN_EXCEPTION
    is_standard = buf[begin] == COLON
    for j in range(begin + 1, end):
        is_standard &= _IS_NAME_BYTE[buf[np.uint64(j)]]
    return _IN_OTHER if is_standard else -1


@njit(cache=True, nogil=True, _nrt=False)
def _precedes(out, items, one, other):  # type: ignore[no-untyped-def]
    """Return whether one item of a set sorts before another. Each has the row (its integer or 0, its start, its end) in `items`."""
    if out[items[one, 1]] != QUOTE:
        return items[one, 0] < items[other, 0]
    length, other_length = items[one, 2] - items[one, 1], items[other, 2] - items[other, 1]
    for j in range(min(length, other_length) - 1):
        if out[items[one, 1] + j] != out[items[other, 1] + j]:
            return out[items[one, 1] + j] < out[items[other, 1] + j]
    return length < other_length


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _sort_set(out, begin, end, items):  # type: ignore[no-untyped-def]
    """Sort the list that ends with out[begin:end], as `make_set` does. Return False unless it has only integers or only plain strings."""
    count, pos = 0, begin
    while pos < end - 1:
        stop, number = (plain_string_end(out, pos), 0) if out[begin] == QUOTE else integer_at(out, pos)
        if stop < 0 or out[stop] not in (COMMA, CLOSE) or count == len(items):
            return False
        items[count, 0], items[count, 1], items[count, 2], items[count, 3] = number, pos, stop, count
        count, pos = count + 1, stop + 1
    # A Shell sort of the items' numbers in the last column.
    gap = count
    while gap > 1:
        gap = max(1, gap * 4 // 9) | 1
        for i in range(gap, count):
            item, j = items[i, 3], i
            while j >= gap and _precedes(out, items, item, items[j - gap, 3]):
                items[j, 3], j = items[j - gap, 3], j - gap
            items[j, 3] = item
    # Write them in order after the list, each with a comma, and copy that back without the last comma.
    pos = end
    for i in range(count):
        for j in range(items[items[i, 3], 1], items[items[i, 3], 2]):
            out[pos], pos = out[j], pos + 1
        out[pos], pos = COMMA, pos + 1
    for j in range(pos - end - 1):
        out[begin + j] = out[end + j]
    return True


@njit(cache=True, nogil=True, _nrt=False)
def _skip_tag(buf, pos, is_dropped):  # type: ignore[no-untyped-def]
    """Return the position of the value after the tag at `pos`, or -1 if the tag is part of that value (`apply_tag`) or has none."""
    end = pos + 1
    while end < len(buf) and IS_TAG_BYTE[buf[np.uint64(end)]]:
        end += 1
    is_plain = end in (literal_at(buf, pos, _UUID), literal_at(buf, pos, _INST))
    if end == len(buf) or _CLASS[buf[end]] == _OTHER or not (is_plain or is_dropped):
        return -1
    while end < len(buf) and _CLASS[buf[end]] == _SPACE:
        end += 1
    return end if end < len(buf) and _CLASS[buf[end]] != _CLOSER and buf[end] != HASH else -1


@njit(cache=True, nogil=True, _nrt=False)
def _write_value(buf, pos, out, size, scratch):  # type: ignore[no-untyped-def]
    """Write the map at `pos`, which may have a tag. Return (the position after it or -1, the new size, whether it is the nemesis's)."""
    stack, key_hashes, recent, words, items = scratch
    # The innermost open collection has `count` items so far, and its keys are key_hashes[first_key:key_count]. `stack` has the outer ones.
    depth = count = first_key = key_count = closer = field_start = names = 0
    field, is_map, is_nemesis = _IN_OTHER, False, False
    while 0 <= pos < len(buf):
        byte = buf[np.uint64(pos)]
        if _CLASS[byte] == _SPACE:
            pos += 1
            continue
        if byte == HASH and pos + 1 < len(buf) and 97 <= (buf[pos + 1] | 32) <= 122:
            pos = _skip_tag(buf, pos, depth == 0 or field == _IN_EXCEPTION)
            continue
        is_key = is_map and count & 1 == 0
        if _CLASS[byte] == _CLOSER:
            if byte != closer or is_map != is_key:
                break
            out[size], size, pos, depth, key_count = BRACE_END if is_map else CLOSE, size + 1, pos + 1, depth - 1, first_key
            if depth == 0:
                return pos, size, is_nemesis
            if stack[depth, 3] >= 0 and not _sort_set(out, stack[depth, 3] + 1, size, items):
                break
            closer, count, first_key, is_map = stack[depth, 0] >> 1, stack[depth, 1], stack[depth, 2], stack[depth, 0] & 1 == 1
        else:
            if depth == 0 and byte != BRACE:
                break
            # The separator is always written, but the first item of a collection overwrites it.
            out[np.uint64(size)] = COLON if is_map and not is_key else COMMA
            size, count = size + (count > 0), count + 1
            # The op's standard keys are most of the text, and a bit set finds one that is repeated.
            name = _find_standard_key(buf, pos) if is_key and depth == 1 and byte == COLON else -1
            if name >= 0:
                is_nemesis |= literal_at(buf, pos, _NEMESIS) >= 0
                pos, size = _write_name(buf, pos + 1, out, size)
                pos, field, names = -1 if names & 1 << name else pos, _IN_VALUE if name < 2 else _IN_OTHER, names | 1 << name
                continue
            is_set = byte == HASH and byte_at(buf, pos + 1, BRACE) >= 0
            if _CLASS[byte] == _OPENER or is_set:
                if is_key or depth == len(stack):
                    break
                stack[depth, 0], stack[depth, 1], stack[depth, 2] = closer << 1 | is_map, count, first_key
                stack[depth, 3] = size if is_set and field != _IN_EXCEPTION else -1  # where a set begins that must be sorted
                closer = CLOSE if byte == OPEN else PAREN_END if byte == PAREN else BRACE_END
                depth, count, first_key, is_map = depth + 1, 0, key_count, byte == BRACE
                out[size], size, pos = BRACE if is_map else OPEN, size + 1, pos + 1 + is_set
                continue
            begin = pos
            pos, size = _write_scalar(buf, pos, out, size, is_key, field == _IN_EXCEPTION)
            if pos < 0 or (is_key and not is_new_key(buf, begin, pos, key_hashes, first_key, key_count)):
                break
            if field == _IN_VALUE and not is_key:
                _note_word(buf, begin, pos, recent, words)
            key_count += is_key
            if is_key and depth == 1:
                field, field_start = _identify_field(buf, begin, pos), size
                pos = pos if field >= 0 else -1
                continue
        if depth == 1 and field == _IN_EXCEPTION:  # its value is complete
            out[field_start + 1], size, field = ZERO, field_start + 2, _IN_OTHER
    return -1, 0, False


@njit(cache=True, nogil=True, _nrt=False)
def rewrite_edn_as_json(buf, pos, out, size, scratch):  # type: ignore[no-untyped-def]
    """Translate the maps from `pos` on. Return (the start of the first that is unusual or the end of the text, the new size).

    `scratch` is (rows for the open collections, the hashes of their keys, the cache of `reuse_span`, `words`, rows for a set's items).
    `words` gets the SPANs of
    the words in the clients' keys and values (keyword_strings.py), and words[0] is the first free entry.
    """
    recent, words = scratch[2], scratch[3]
    while pos < len(buf):
        if _CLASS[buf[pos]] == _SPACE:
            pos += 1
            continue
        word_count = words[0]
        end, new_size, is_nemesis = _write_value(buf, pos, out, size, scratch)
        if (end < 0 or is_nemesis) and words[0] > word_count:  # forget its words
            words[0] = word_count
            for j in range(len(recent)):
                recent[j] = 0
        if end < 0:
            break
        out[new_size], size, pos = NEWLINE, new_size + 1, end
    return pos, size
