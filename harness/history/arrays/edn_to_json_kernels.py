"""The kernels of edn_lines.py: they rewrite EDN lines as JSON lines in one pass.

msgspec decodes JSON ten times as fast as edn.py parses EDN, so translating first pays off:

    {:type :ok, :value [[:r 1 nil]]}   becomes   {"type":"ok","value":[["r",1,null]]}

Invariant: a line is translated only after edn_scan.py has found it to be one well-formed value, so the translation need not check brackets.
Lines with anything but maps, vectors, lists, keywords, strings, integers, nil, true and false are left to edn.py.

`buf` is the file's bytes and `pos` a position in them (see scan.py). `out` is the output buffer, and `out_pos` the position at which to
write.
"""

from __future__ import annotations

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.edn_scan import HASH, PAREN, PAREN_END, edn_end
from splitbrain.harness.history.arrays.scan import (
    BLANK,
    BRACE,
    BRACE_END,
    CLOSE,
    COLON,
    COMMA,
    NEWLINE,
    OPEN,
    QUOTE,
    as_bytes,
    integer_at,
    line_end,
    literal_at,
)

_NIL, _NULL, _TRUE, _FALSE = (as_bytes(text) for text in ("nil", "null", "true", "false"))


@njit(cache=True, nogil=True, _nrt=False)
def _copy(buf, begin, end, out, out_pos, quoted):  # type: ignore[no-untyped-def]
    """Copy buf[begin:end] to `out`, in quotes if `quoted` is 1. Return the new output position."""
    # Both quotes are always written, to avoid a branch. If `quoted` is 0 they are overwritten or lie past the end.
    out[out_pos] = QUOTE
    out_pos += quoted
    for j in range(begin, end):
        out[out_pos + j - begin] = buf[j]
    out[out_pos + end - begin] = QUOTE
    return out_pos + end - begin + quoted


@njit(cache=True, nogil=True, _nrt=False)
def _write_scalar(buf, pos, end, out, out_pos, is_key):  # type: ignore[no-untyped-def]
    """Write the scalar buf[pos:end] as JSON. Return the new output position, or -1 if it is not supported."""
    if buf[pos] == COLON:
        return _copy(buf, pos + 1, end, out, out_pos, 1)
    if buf[pos] == QUOTE or literal_at(buf, pos, _TRUE) == end or literal_at(buf, pos, _FALSE) == end:
        return _copy(buf, pos, end, out, out_pos, 0)
    if integer_at(buf, pos)[0] == end:
        # JSON keys must be strings, so an integer key is quoted.
        return _copy(buf, pos, end, out, out_pos, 1 if is_key else 0)
    return _copy(_NULL, 0, len(_NULL), out, out_pos, 0) if literal_at(buf, pos, _NIL) == end else -1


@njit(cache=True, nogil=True, _nrt=False)
def _write_value(buf, pos, end, out, out_pos):  # type: ignore[no-untyped-def]
    """Write the value buf[pos:end] as JSON. Return the new output position, or -1 if it is not supported."""
    # Two stacks with one bit per open collection, the innermost in the lowest bit. One says whether it is a map, the other whether its last
    # item was a key. Shifting left pushes, and shifting right pops.
    is_map_bits = after_key_bits = 0
    just_opened = True
    while pos < end and out_pos >= 0:
        byte, next_pos = buf[pos], pos + 1
        if byte in (CLOSE, PAREN_END, BRACE_END):
            out[out_pos] = BRACE_END if is_map_bits & 1 else CLOSE
            out_pos, is_map_bits, after_key_bits, just_opened = out_pos + 1, is_map_bits >> 1, after_key_bits >> 1, False
        elif byte == HASH:
            return -1
        elif byte != BLANK and byte != COMMA:
            # A new item. Its separator is always written, but the first item of a collection overwrites it. The XOR flips between key and
            # value, in maps only.
            out[out_pos] = COLON if after_key_bits & 1 else COMMA
            out_pos, after_key_bits = out_pos + (0 if just_opened else 1), after_key_bits ^ (is_map_bits & 1)
            just_opened = byte in (OPEN, PAREN, BRACE)
            if just_opened:
                out[out_pos] = BRACE if byte == BRACE else OPEN
                out_pos, is_map_bits, after_key_bits = out_pos + 1, is_map_bits << 1 | (1 if byte == BRACE else 0), after_key_bits << 1
            else:
                next_pos = edn_end(buf, pos)
                out_pos = _write_scalar(buf, pos, next_pos, out, out_pos, after_key_bits & 1)
        pos = next_pos
    return out_pos


@njit(cache=True, nogil=True)
def rewrite_edn_as_json(buf, out, untranslated):  # type: ignore[no-untyped-def]
    """Translate each supported line into `out`, which must hold twice the text. Return (bytes written, number of other lines).

    Each other line gets a row in `untranslated`: (number of translated lines before it, begin, end).
    """
    pos = out_pos = translated_count = untranslated_count = 0
    while pos < len(buf):
        # Translate only a line that is exactly one well-formed map.
        end = edn_end(buf, pos) if buf[pos] == BRACE else -1
        next_pos = line_end(buf, end)
        json_end = _write_value(buf, pos, end, out, out_pos) if next_pos >= 0 else -1
        if json_end >= 0:
            out[json_end] = NEWLINE
            out_pos, translated_count = json_end + 1, translated_count + 1
        else:
            # Leave this line to the caller. The output position has not moved, so any partial translation is overwritten.
            next_pos = pos
            while next_pos < len(buf) and buf[next_pos] != NEWLINE:
                next_pos += 1
            untranslated[untranslated_count, 0], untranslated[untranslated_count, 1], untranslated[untranslated_count, 2] = (
                translated_count,
                pos,
                next_pos,
            )
            untranslated_count, next_pos = untranslated_count + 1, next_pos + 1
        pos = next_pos
    return out_pos, untranslated_count
