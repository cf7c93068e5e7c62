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
def _copy(d, begin, end, out, to, quoted):  # type: ignore[no-untyped-def]
    """Copy buf[begin:end] to `out`, in quotes if `quoted` is 1. Return the new output position."""
    # Both quotes are always written, to avoid a branch. If `quoted` is 0 they are overwritten or lie past the end.
    out[to] = QUOTE
    to += quoted
    for j in range(begin, end):
        out[to + j - begin] = d[j]
    out[to + end - begin] = QUOTE
    return to + end - begin + quoted


@njit(cache=True, nogil=True, _nrt=False)
def _write_scalar(d, at, end, out, to, is_key):  # type: ignore[no-untyped-def]
    """Write the scalar buf[pos:end] as JSON. Return the new output position, or -1 if it is not supported."""
    if d[at] == COLON:
        return _copy(d, at + 1, end, out, to, 1)
    if d[at] == QUOTE or literal_at(d, at, _TRUE) == end or literal_at(d, at, _FALSE) == end:
        return _copy(d, at, end, out, to, 0)
    if integer_at(d, at)[0] == end:
        # JSON keys must be strings, so an integer key is quoted.
        return _copy(d, at, end, out, to, 1 if is_key else 0)
    return _copy(_NULL, 0, len(_NULL), out, to, 0) if literal_at(d, at, _NIL) == end else -1


@njit(cache=True, nogil=True, _nrt=False)
def _write_value(d, at, end, out, to):  # type: ignore[no-untyped-def]
    """Write the value buf[pos:end] as JSON. Return the new output position, or -1 if it is not supported."""
    # Two stacks with one bit per open collection, the innermost in the lowest bit. One says whether it is a map, the other whether its last
    # item was a key. Shifting left pushes, and shifting right pops.
    maps = after_key = 0
    first = True
    while at < end and to >= 0:
        byte, past = d[at], at + 1
        if byte in (CLOSE, PAREN_END, BRACE_END):
            out[to] = BRACE_END if maps & 1 else CLOSE
            to, maps, after_key, first = to + 1, maps >> 1, after_key >> 1, False
        elif byte == HASH:
            return -1
        elif byte != BLANK and byte != COMMA:
            # A new item. Its separator is always written, but the first item of a collection overwrites it. The XOR flips between key and
            # value, in maps only.
            out[to] = COLON if after_key & 1 else COMMA
            to, after_key = to + (0 if first else 1), after_key ^ (maps & 1)
            first = byte in (OPEN, PAREN, BRACE)
            if first:
                out[to] = BRACE if byte == BRACE else OPEN
                to, maps, after_key = to + 1, maps << 1 | (1 if byte == BRACE else 0), after_key << 1
            else:
                past = edn_end(d, at)
                to = _write_scalar(d, at, past, out, to, after_key & 1)
        at = past
    return to


@njit(cache=True, nogil=True)
def rewrite_edn_as_json(d, out, left):  # type: ignore[no-untyped-def]
    """Translate each supported line into `out`, which must hold twice the text. Return (bytes written, number of other lines).

    Each other line gets a row in `untranslated`: (number of translated lines before it, begin, end).
    """
    at = to = translated = others = 0
    while at < len(d):
        # Translate only a line that is exactly one well-formed map.
        end = edn_end(d, at) if d[at] == BRACE else -1
        past = line_end(d, end)
        written = _write_value(d, at, end, out, to) if past >= 0 else -1
        if written >= 0:
            out[written] = NEWLINE
            to, translated = written + 1, translated + 1
        else:
            # Leave this line to the caller. The output position has not moved, so any partial translation is overwritten.
            past = at
            while past < len(d) and d[past] != NEWLINE:
                past += 1
            left[others, 0], left[others, 1], left[others, 2] = translated, at, past
            others, past = others + 1, past + 1
        at = past
    return to, others
