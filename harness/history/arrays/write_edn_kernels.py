"""The kernels of write_edn.py: they rewrite operations from JSON lines as EDN maps in one pass.

Writing EDN value by value in Python takes several times as long as checking the history. Instead, msgspec encodes the ops as JSON and these
kernels translate the bytes:

    {"index":0,"time":0,"process":0,"type":"invoke","f":"txn","value":[["r",1,null]],"error":null,"node":null,"ext":null}
    {:index 0, :time 0, :type :invoke, :process 0, :f :txn, :value [[:r 1 nil]]}

Invariant: the output equals what write_edn.py writes in Python. The input must be as msgspec writes an op: valid JSON with all nine fields
in order, without spaces, and a final newline. Unusual lines (a named process, an escape that EDN lacks, micro-ops mixed with other values)
are left to write_edn.py.

`buf` is the JSON and `pos` a position in it (see scan.py). `out` is the output buffer, and `out_pos` the position at which to write. The
`_write_*` kernels return the new (pos, out_pos), where `pos` is -1 if the line is unusual.
"""

from __future__ import annotations

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.scan import (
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

MAX_DEPTH = 60  # nested containers; each takes one bit of an int64
BLANK, COLON = ord(" "), ord(":")
_INDEX, _TIME, _PROCESS, _TYPE, _F, _VALUE = (
    as_bytes(text) for text in ('{"index":', ',"time":', ',"process":', ',"type":"', '","f":"', '","value":')
)
_ERROR, _NODE, _EXT, _NULL, _NIL = (as_bytes(text) for text in (',"error":', ',"node":', ',"ext":', "null", "nil"))
# The _TO_ constants are the EDN that replaces the JSON above.
_TO_INDEX, _TO_TIME, _TO_TYPE, _TO_PROCESS, _TO_F, _TO_VALUE = (
    as_bytes(text) for text in ("{:index ", ", :time ", ", :type :", ", :process ", ", :f :", ", :value ")
)
_TO_ERROR, _TO_NODE, _TO_EXT = (as_bytes(text) for text in (", :error ", ", :node ", ", :ext "))
_KEY_PREFIX, _VALUE_PREFIX = as_bytes('{"key":'), as_bytes(',"value":')
_MICRO_OP_NAMES = as_bytes('append"r"w"send"poll"')  # each name is followed by its closing quote
_KEYWORD_PUNCTUATION = as_bytes("*+!?<>=_.-")


@njit(cache=True, nogil=True, _nrt=False)
def _put(out, to, text):  # type: ignore[no-untyped-def]
    """Write the constant `text` to `out`, and return the new output position."""
    for j in range(len(text)):
        out[to + j] = text[j]
    return to + len(text)


@njit(cache=True, nogil=True, _nrt=False)
def _copy(d, begin, end, out, to):  # type: ignore[no-untyped-def]
    """Copy buf[begin:end] to `out`, and return the new output position."""
    for j in range(begin, end):
        out[to + j - begin] = d[j]
    return to + end - begin


@njit(cache=True, nogil=True, _nrt=False)
def _string_end(d, at):  # type: ignore[no-untyped-def]
    """Return the position after a string whose escapes are also valid in EDN, or -1."""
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
def _is_keyword(d, begin, end, dots):  # type: ignore[no-untyped-def]
    """Return whether buf[begin:end] can be written as a keyword.

    The name of an op may contain dots and must begin with a letter. A map key may begin with punctuation, but has no dots.
    """
    for j in range(begin, end):
        if 97 <= (d[j] | 32) <= 122 or (j > begin and ZERO <= d[j] <= NINE):  # a letter (| 32 lower-cases it), or a digit
            continue
        sign = False
        for known in _KEYWORD_PUNCTUATION:
            sign = sign or d[j] == known
        if not sign or (dots and j == begin) or (not dots and d[j] == 46):  # 46 is a dot
            return False
    return end > begin


@njit(cache=True, nogil=True, _nrt=False)
def _micro_op_name_end(d, at):  # type: ignore[no-untyped-def]
    """Return the position after the closing quote if the name of a micro-op is at `pos`, or -1."""
    begin = 0
    for j in range(len(_MICRO_OP_NAMES)):
        if _MICRO_OP_NAMES[j] == QUOTE:
            if literal_at(d, at, _MICRO_OP_NAMES[begin : j + 1]) >= 0:
                return at + j + 1 - begin
            begin = j + 1
    return -1


@njit(cache=True, nogil=True, _nrt=False)
def _write_key(d, at, out, to):  # type: ignore[no-untyped-def]
    """Write a map key as an integer, a keyword or a string, and consume its colon."""
    end = _string_end(d, at)
    if end < 0 or end >= len(d) or d[end] != COLON:
        return -1, to
    # JSON keys are always strings. One that is entirely an integer is written as a number again.
    past, _ = integer_at(d, at + 1)
    if past == end - 1:
        to = _copy(d, at + 1, past, out, to)
    elif _is_keyword(d, at + 1, end - 1, False):
        out[to] = COLON
        to = _copy(d, at + 1, end - 1, out, to + 1)
    else:
        to = _copy(d, at, end, out, to)
    out[to] = BLANK
    return end + 1, to + 1


@njit(cache=True, nogil=True, _nrt=False)
def _write_scalar(d, at, out, to):  # type: ignore[no-untyped-def]
    """Write a string, number, null, true or false."""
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
def _write_opening(d, at, out, to, micro):  # type: ignore[no-untyped-def]
    """Write the opening of a non-empty container, and its first key if it is a map or its name if it is a micro-op."""
    out[to] = d[at]
    at, to = at + 1, to + 1
    if d[at - 1] == BRACE:
        return _write_key(d, at, out, to)
    if not micro:
        return at, to
    end = _micro_op_name_end(d, at + 1) if d[at] == QUOTE else -1
    if end < 0 or d[end] != COMMA:
        return -1, to
    out[to] = COLON
    to = _copy(d, at + 1, end - 1, out, to + 1)
    out[to] = BLANK
    return end + 1, to + 1


@njit(cache=True, nogil=True, _nrt=False)
def _write_value(d, at, out, to, micro):  # type: ignore[no-untyped-def]
    """Write any value. With `has_micro_ops` it is a list of micro-ops, whose names become keywords."""
    depth, maps = 0, 0  # a stack with one bit per open container: whether it is a map
    while True:
        # In a list of micro-ops, every item (depth 1) must be a non-empty list.
        if depth > MAX_DEPTH or (micro and depth == 1 and (d[at] != OPEN or d[at + 1] == CLOSE)):
            return -1, to
        # A non-empty container is pushed, and the loop continues at its first value.
        if (d[at] == OPEN and d[at + 1] != CLOSE) or (d[at] == BRACE and d[at + 1] != BRACE_END):
            maps = (maps << 1) | (d[at] == BRACE)
            at, to = _write_opening(d, at, out, to, micro and depth == 1)
            if at < 0:
                return -1, to
            depth += 1
            continue
        if d[at] == OPEN or d[at] == BRACE:  # empty
            at, to = at + 2, _copy(d, at, at + 2, out, to)
        else:
            at, to = _write_scalar(d, at, out, to)
            if at < 0:
                return -1, to
        # A value is complete. Close the containers that end here, then continue with the next item.
        while depth > 0 and (d[at] == CLOSE or d[at] == BRACE_END):
            out[to] = d[at]
            at, to, depth, maps = at + 1, to + 1, depth - 1, maps >> 1
        if depth == 0:
            return at, to
        at += 1  # a comma
        if maps & 1:
            out[to] = COMMA
            out[to + 1] = BLANK
            at, to = _write_key(d, at, out, to + 2)
            if at < 0:
                return -1, to
        else:
            out[to] = BLANK
            to += 1


@njit(cache=True, nogil=True, _nrt=False)
def _write_optional_field(d, at, name, out, to, to_name):  # type: ignore[no-untyped-def]
    """Write the field `json_name` as `edn_name`, unless its value is null."""
    at = literal_at(d, at, name)
    if at < 0:
        return -1, to
    past = literal_at(d, at, _NULL)
    if past >= 0:
        return past, to
    return _write_value(d, at, out, _put(out, to, to_name), False)


@njit(cache=True, nogil=True, _nrt=False)
def _write_keyed_value(d, at, out, to):  # type: ignore[no-untyped-def]
    """Write {"key":K,"value":V} as [K V]."""
    at = literal_at(d, at, _KEY_PREFIX)
    if at < 0:
        return -1, to
    out[to] = OPEN
    at, to = _write_value(d, at, out, to + 1, False)
    at = literal_at(d, at, _VALUE_PREFIX)
    if at < 0:
        return -1, to
    out[to] = BLANK
    at, to = _write_value(d, at, out, to + 1, False)
    if at < 0 or d[at] != BRACE_END:
        return -1, to
    out[to] = CLOSE
    return at + 1, to + 1


@njit(cache=True, nogil=True, _nrt=False)
def _write_line(d, at, tuples, out, to):  # type: ignore[no-untyped-def]
    """Write one operation. With `tuples`, keyed values become Jepsen's [key value] tuples."""
    # Locate the fields before the value first, because EDN has them in another order.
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
    if at < 0 or (f_end > f and not _is_keyword(d, f, f_end, True)):
        return -1, to
    to = _copy(d, index, index_end, out, _put(out, to, _TO_INDEX))
    to = _copy(d, time, time_end, out, _put(out, to, _TO_TIME))
    to = _copy(d, type_, type_end, out, _put(out, to, _TO_TYPE))
    to = _copy(d, process, process_end, out, _put(out, to, _TO_PROCESS))
    if f_end > f:
        to = _copy(d, f, f_end, out, _put(out, to, _TO_F))
    to = _put(out, to, _TO_VALUE)
    if tuples:
        at, to = _write_keyed_value(d, at, out, to)
    else:
        # The value counts as a list of micro-ops if it begins with [[" and the name of one.
        micro = d[at] == OPEN and d[at + 1] == OPEN and d[at + 2] == QUOTE and _micro_op_name_end(d, at + 3) >= 0
        at, to = _write_value(d, at, out, to, micro)
    if at >= 0:
        at, to = _write_optional_field(d, at, _ERROR, out, to, _TO_ERROR)
    if at >= 0:
        at, to = _write_optional_field(d, at, _NODE, out, to, _TO_NODE)
    if at >= 0:
        at, to = _write_optional_field(d, at, _EXT, out, to, _TO_EXT)
    if at < 0 or d[at] != BRACE_END or d[at + 1] != NEWLINE:
        return -1, to
    out[to] = BRACE_END
    out[to + 1] = NEWLINE
    return at + 2, to + 2


@njit(cache=True, nogil=True, _nrt=False)
def rewrite_json_as_edn(d, tuples, out, ends):  # type: ignore[no-untyped-def]
    """Translate all lines into `out` and return their number.

    `line_ends[i]` is the output position after line i. A line that is left to write_edn.py has no output, so it ends where the previous one
    did.
    """
    at = to = i = 0
    while at < len(d):
        past, end = _write_line(d, at, tuples, out, to)
        if past < 0:
            # Discard the partial output and skip the line.
            past, end = at, to
            while d[past] != NEWLINE:
                past += 1
            past += 1
        ends[i] = to = end
        at = past
        i += 1
    return i
