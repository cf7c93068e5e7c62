"""The compiled part of write_edn.py: rewrites operations from JSON lines as EDN maps in one pass.

Why it exists  writing EDN value by value in Python takes several times as long as checking the history.
Relies on      lines as msgspec writes an op: all nine fields, in order, without blanks. Unusual lines (a process with a name, an escape
               that EDN does not have, micro-ops mixed with other values) are left to write_edn.py.
"""

from __future__ import annotations

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.scan import (
    BACKSLASH,
    BRACE,
    BRACE_END,
    CLOSE,
    COMMA,
    NEWLINE,
    NINE,
    OPEN,
    QUOTE,
    ZERO,
    as_bytes,
    integer_at,
    literal_at,
)

MOST_DEPTH = 60  # nested containers, one bit each
BLANK, COLON = ord(" "), ord(":")
_INDEX, _TIME, _PROCESS, _TYPE, _F, _VALUE = (
    as_bytes(text) for text in ('{"index":', ',"time":', ',"process":', ',"type":"', '","f":"', '","value":')
)
_ERROR, _NODE, _EXT, _NULL, _NIL = (as_bytes(text) for text in (',"error":', ',"node":', ',"ext":', "null", "nil"))
_TO_INDEX, _TO_TIME, _TO_TYPE, _TO_PROCESS, _TO_F, _TO_VALUE = (
    as_bytes(text) for text in ("{:index ", ", :time ", ", :type :", ", :process ", ", :f :", ", :value ")
)
_TO_ERROR, _TO_NODE, _TO_EXT = (as_bytes(text) for text in (", :error ", ", :node ", ", :ext "))
_KEYED, _HELD = as_bytes('{"key":'), as_bytes(',"value":')
_MICRO = as_bytes('append"r"w"send"poll"')
_SIGNS = as_bytes("*+!?<>=_.-")


@njit(cache=True, nogil=True, _nrt=False)
def _put(out, to, text):  # type: ignore[no-untyped-def]
    for j in range(len(text)):
        out[to + j] = text[j]
    return to + len(text)


@njit(cache=True, nogil=True, _nrt=False)
def _copy(d, begin, end, out, to):  # type: ignore[no-untyped-def]
    for j in range(begin, end):
        out[to + j - begin] = d[j]
    return to + end - begin


@njit(cache=True, nogil=True, _nrt=False)
def _string_end(d, at):  # type: ignore[no-untyped-def]
    """Position after a string whose escapes are also valid in EDN, or -1."""
    at += 1
    while at < len(d) and d[at] >= BLANK:
        if d[at] == QUOTE:
            return at + 1
        if d[at] == BACKSLASH:
            at += 1
            if not (d[at] == QUOTE or d[at] == BACKSLASH or d[at] == 110 or d[at] == 114 or d[at] == 116):  # n, r, t
                return -1
        at += 1
    return -1


@njit(cache=True, nogil=True, _nrt=False)
def _is_word(d, begin, end, dots):  # type: ignore[no-untyped-def]
    """Whether a text can be a keyword: it must begin with a letter, as a map key also with a sign."""
    for j in range(begin, end):
        if 97 <= (d[j] | 32) <= 122 or (j > begin and ZERO <= d[j] <= NINE):
            continue
        sign = False
        for known in _SIGNS:
            sign = sign or d[j] == known
        if not sign or (dots and j == begin) or (not dots and d[j] == 46):
            return False
    return end > begin


@njit(cache=True, nogil=True, _nrt=False)
def _micro_end(d, at):  # type: ignore[no-untyped-def]
    """Position after the closing quote of a micro-op's name at `at`, or -1."""
    begin = 0
    for j in range(len(_MICRO)):
        if _MICRO[j] == QUOTE:
            if literal_at(d, at, _MICRO[begin : j + 1]) >= 0:
                return at + j + 1 - begin
            begin = j + 1
    return -1


@njit(cache=True, nogil=True, _nrt=False)
def _key(d, at, out, to):  # type: ignore[no-untyped-def]
    """(position after a map's key and its colon, output position) for a keyword, integer or string; (-1, ..) if it is unusual."""
    end = _string_end(d, at)
    if end < 0 or end >= len(d) or d[end] != COLON:
        return -1, to
    past, _ = integer_at(d, at + 1)
    if past == end - 1:
        to = _copy(d, at + 1, past, out, to)
    elif _is_word(d, at + 1, end - 1, False):
        out[to] = COLON
        to = _copy(d, at + 1, end - 1, out, to + 1)
    else:
        to = _copy(d, at, end, out, to)
    out[to] = BLANK
    return end + 1, to + 1


@njit(cache=True, nogil=True, _nrt=False)
def _scalar(d, at, out, to):  # type: ignore[no-untyped-def]
    """(position after a string, number, null, true or false; output position), or (-1, ..)."""
    if d[at] == QUOTE:
        end = _string_end(d, at)
        return end, (_copy(d, at, end, out, to) if end >= 0 else to)
    if d[at] == 110:  # n
        return at + 4, _put(out, to, _NIL)
    end = at
    while d[end] != COMMA and d[end] != CLOSE and d[end] != BRACE_END:
        end += 1
    return end, _copy(d, at, end, out, to)


@njit(cache=True, nogil=True, _nrt=False)
def _open(d, at, out, to, micro):  # type: ignore[no-untyped-def]
    """(position of the first value of a non-empty container, output position), or (-1, ..)."""
    out[to] = d[at]
    at, to = at + 1, to + 1
    if d[at - 1] == BRACE:
        return _key(d, at, out, to)
    if not micro:
        return at, to
    end = _micro_end(d, at + 1) if d[at] == QUOTE else -1
    if end < 0 or d[end] != COMMA:
        return -1, to
    out[to] = COLON
    to = _copy(d, at + 1, end - 1, out, to + 1)
    out[to] = BLANK
    return end + 1, to + 1


@njit(cache=True, nogil=True, _nrt=False)
def _value(d, at, out, to, micro):  # type: ignore[no-untyped-def]
    """(position after a value, output position), or (-1, ..). micro: a list of lists whose first values become keywords."""
    depth, maps = 0, 0
    while True:
        if depth > MOST_DEPTH or (micro and depth == 1 and (d[at] != OPEN or d[at + 1] == CLOSE)):
            return -1, to
        if (d[at] == OPEN and d[at + 1] != CLOSE) or (d[at] == BRACE and d[at + 1] != BRACE_END):
            maps = (maps << 1) | (d[at] == BRACE)
            at, to = _open(d, at, out, to, micro and depth == 1)
            if at < 0:
                return -1, to
            depth += 1
            continue
        if d[at] == OPEN or d[at] == BRACE:  # empty
            at, to = at + 2, _copy(d, at, at + 2, out, to)
        else:
            at, to = _scalar(d, at, out, to)
            if at < 0:
                return -1, to
        while depth > 0 and (d[at] == CLOSE or d[at] == BRACE_END):
            out[to] = d[at]
            at, to, depth, maps = at + 1, to + 1, depth - 1, maps >> 1
        if depth == 0:
            return at, to
        at += 1  # a comma
        if maps & 1:
            out[to] = COMMA
            out[to + 1] = BLANK
            at, to = _key(d, at, out, to + 2)
            if at < 0:
                return -1, to
        else:
            out[to] = BLANK
            to += 1


@njit(cache=True, nogil=True, _nrt=False)
def _more(d, at, name, out, to, to_name):  # type: ignore[no-untyped-def]
    """(position after a field that is omitted if null, output position), or (-1, ..)."""
    at = literal_at(d, at, name)
    if at < 0:
        return -1, to
    past = literal_at(d, at, _NULL)
    if past >= 0:
        return past, to
    return _value(d, at, out, _put(out, to, to_name), False)


@njit(cache=True, nogil=True, _nrt=False)
def _keyed(d, at, out, to):  # type: ignore[no-untyped-def]
    """The same for {"key":K,"value":V}, written as [K V]."""
    at = literal_at(d, at, _KEYED)
    if at < 0:
        return -1, to
    out[to] = OPEN
    at, to = _value(d, at, out, to + 1, False)
    at = literal_at(d, at, _HELD)
    if at < 0:
        return -1, to
    out[to] = BLANK
    at, to = _value(d, at, out, to + 1, False)
    if at < 0 or d[at] != BRACE_END:
        return -1, to
    out[to] = CLOSE
    return at + 1, to + 1


@njit(cache=True, nogil=True, _nrt=False)
def _line(d, at, tuples, out, to):  # type: ignore[no-untyped-def]
    """(position after the line, output position), or (-1, ..)."""
    index = literal_at(d, at, _INDEX)
    index_end = integer_at(d, index)[0]
    time = literal_at(d, index_end, _TIME)
    time_end = integer_at(d, time)[0]
    process = literal_at(d, time_end, _PROCESS)
    process_end = integer_at(d, process)[0]
    type_ = type_end = literal_at(d, process_end, _TYPE)
    if type_ < 0:
        return -1, to
    while d[type_end] != QUOTE:
        type_end += 1
    f = f_end = literal_at(d, type_end, _F)
    if f < 0:
        return -1, to
    while d[f_end] != QUOTE and d[f_end] != BACKSLASH:
        f_end += 1
    at = literal_at(d, f_end, _VALUE)
    if at < 0 or (f_end > f and not _is_word(d, f, f_end, True)):
        return -1, to
    to = _copy(d, index, index_end, out, _put(out, to, _TO_INDEX))
    to = _copy(d, time, time_end, out, _put(out, to, _TO_TIME))
    to = _copy(d, type_, type_end, out, _put(out, to, _TO_TYPE))
    to = _copy(d, process, process_end, out, _put(out, to, _TO_PROCESS))
    if f_end > f:
        to = _copy(d, f, f_end, out, _put(out, to, _TO_F))
    to = _put(out, to, _TO_VALUE)
    if tuples:
        at, to = _keyed(d, at, out, to)
    else:
        micro = d[at] == OPEN and d[at + 1] == OPEN and d[at + 2] == QUOTE and _micro_end(d, at + 3) >= 0
        at, to = _value(d, at, out, to, micro)
    if at >= 0:
        at, to = _more(d, at, _ERROR, out, to, _TO_ERROR)
    if at >= 0:
        at, to = _more(d, at, _NODE, out, to, _TO_NODE)
    if at >= 0:
        at, to = _more(d, at, _EXT, out, to, _TO_EXT)
    if at < 0 or d[at] != BRACE_END or d[at + 1] != NEWLINE:
        return -1, to
    out[to] = BRACE_END
    out[to + 1] = NEWLINE
    return at + 2, to + 2


@njit(cache=True, nogil=True, _nrt=False)
def rewrite(d, tuples, out, ends):  # type: ignore[no-untyped-def]
    """Write each line's map to `out`; `ends`: its end there, equal to its start if the line is left to write_edn.py."""
    at = to = i = 0
    while at < len(d):
        past, end = _line(d, at, tuples, out, to)
        if past < 0:
            past, end = at, to
            while d[past] != NEWLINE:
                past += 1
            past += 1
        ends[i] = to = end
        at = past
        i += 1
    return i
