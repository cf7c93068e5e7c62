"""The compiled part of edn_lines.py: rewrites lines of EDN as lines of JSON in one pass.

Why it exists  C code decodes JSON ten times as fast as edn.py reads EDN.
Relies on      edn_scan.py having found the line to be one value. Lines with anything but maps, vectors, lists, keywords, strings, integers,
               nil, true and false are left to edn.py.
"""

from __future__ import annotations

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.edn_scan import HASH, PAREN, PAREN_END, edn_end
from splitbrain.harness.history.scan import (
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
    """Position in `out` after a copy of d[begin:end]."""
    out[to] = QUOTE
    to += quoted
    for j in range(begin, end):
        out[to + j - begin] = d[j]
    out[to + end - begin] = QUOTE
    return to + end - begin + quoted


@njit(cache=True, nogil=True, _nrt=False)
def _scalar(d, at, end, out, to, is_key):  # type: ignore[no-untyped-def]
    """Position in `out` after the value at d[at:end], or -1."""
    if d[at] == COLON:
        return _copy(d, at + 1, end, out, to, 1)
    if d[at] == QUOTE or literal_at(d, at, _TRUE) == end or literal_at(d, at, _FALSE) == end:
        return _copy(d, at, end, out, to, 0)
    if integer_at(d, at)[0] == end:
        return _copy(d, at, end, out, to, 1 if is_key else 0)
    return _copy(_NULL, 0, len(_NULL), out, to, 0) if literal_at(d, at, _NIL) == end else -1


@njit(cache=True, nogil=True, _nrt=False)
def _value(d, at, end, out, to):  # type: ignore[no-untyped-def]
    """The same for any value. maps, keyed: a bit for each open form: it is a map; its last item was a key."""
    maps = keyed = 0
    first = True
    while at < end and to >= 0:
        byte, past = d[at], at + 1
        if byte in (CLOSE, PAREN_END, BRACE_END):
            out[to] = BRACE_END if maps & 1 else CLOSE
            to, maps, keyed, first = to + 1, maps >> 1, keyed >> 1, False
        elif byte == HASH:
            return -1
        elif byte != BLANK and byte != COMMA:
            out[to] = COLON if keyed & 1 else COMMA
            to, keyed = to + (0 if first else 1), keyed ^ (maps & 1)
            first = byte in (OPEN, PAREN, BRACE)
            if first:
                out[to] = BRACE if byte == BRACE else OPEN
                to, maps, keyed = to + 1, maps << 1 | (1 if byte == BRACE else 0), keyed << 1
            else:
                past = edn_end(d, at)
                to = _scalar(d, at, past, out, to, keyed & 1)
        at = past
    return to


@njit(cache=True, nogil=True)
def rewrite(d, out, left):  # type: ignore[no-untyped-def]
    """Write each line that is a usual map to `out`, which has room for twice the text; (number of usual lines before it, begin, end) of the
    others to `left`. Returns (bytes written, lines left)."""
    at = to = usual = others = 0
    while at < len(d):
        end = edn_end(d, at) if d[at] == BRACE else -1
        past = line_end(d, end)
        written = _value(d, at, end, out, to) if past >= 0 else -1
        if written >= 0:
            out[written] = NEWLINE
            to, usual = written + 1, usual + 1
        else:
            past = at
            while past < len(d) and d[past] != NEWLINE:
                past += 1
            left[others, 0], left[others, 1], left[others, 2] = usual, at, past
            others, past = others + 1, past + 1
        at = past
    return to, others
