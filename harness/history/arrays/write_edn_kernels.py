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
def _put(out, out_pos, text):  # type: ignore[no-untyped-def]
    """Write the constant `text` to `out`, and return the new output position."""
    for j in range(len(text)):
        out[out_pos + j] = text[j]
    return out_pos + len(text)


@njit(cache=True, nogil=True, _nrt=False)
def _copy(buf, begin, end, out, out_pos):  # type: ignore[no-untyped-def]
    """Copy buf[begin:end] to `out`, and return the new output position."""
    for j in range(begin, end):
        out[out_pos + j - begin] = buf[j]
    return out_pos + end - begin


@njit(cache=True, nogil=True, _nrt=False)
def _string_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after a string whose escapes are also valid in EDN, or -1."""
    pos += 1
    while pos < len(buf) and buf[pos] >= BLANK:
        if buf[pos] == QUOTE:
            return pos + 1
        if buf[pos] == BACKSLASH:
            pos += 1
            if not (buf[pos] == QUOTE or buf[pos] == BACKSLASH or buf[pos] == 110 or buf[pos] == 114 or buf[pos] == 116):  # n, r, t
                return -1
        pos += 1
    return -1


@njit(cache=True, nogil=True, _nrt=False)
def _is_keyword(buf, begin, end, is_op_name):  # type: ignore[no-untyped-def]
    """Return whether buf[begin:end] can be written as a keyword.

    The name of an op may contain dots and must begin with a letter. A map key may begin with punctuation, but has no dots.
    """
    for j in range(begin, end):
        if 97 <= (buf[j] | 32) <= 122 or (j > begin and ZERO <= buf[j] <= NINE):  # a letter (| 32 lower-cases it), or a digit
            continue
        is_punctuation = False
        for punctuation in _KEYWORD_PUNCTUATION:
            is_punctuation = is_punctuation or buf[j] == punctuation
        if not is_punctuation or (is_op_name and j == begin) or (not is_op_name and buf[j] == 46):  # 46 is a dot
            return False
    return end > begin


@njit(cache=True, nogil=True, _nrt=False)
def _micro_op_name_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after the closing quote if the name of a micro-op is at `pos`, or -1."""
    begin = 0
    for j in range(len(_MICRO_OP_NAMES)):
        if _MICRO_OP_NAMES[j] == QUOTE:
            if literal_at(buf, pos, _MICRO_OP_NAMES[begin : j + 1]) >= 0:
                return pos + j + 1 - begin
            begin = j + 1
    return -1


@njit(cache=True, nogil=True, _nrt=False)
def _write_key(buf, pos, out, out_pos):  # type: ignore[no-untyped-def]
    """Write a map key as an integer, a keyword or a string, and consume its colon."""
    end = _string_end(buf, pos)
    if end < 0 or end >= len(buf) or buf[end] != COLON:
        return -1, out_pos
    # JSON keys are always strings. One that is entirely an integer is written as a number again.
    next_pos, _ = integer_at(buf, pos + 1)
    if next_pos == end - 1:
        out_pos = _copy(buf, pos + 1, next_pos, out, out_pos)
    elif _is_keyword(buf, pos + 1, end - 1, False):
        out[out_pos] = COLON
        out_pos = _copy(buf, pos + 1, end - 1, out, out_pos + 1)
    else:
        out_pos = _copy(buf, pos, end, out, out_pos)
    out[out_pos] = BLANK
    return end + 1, out_pos + 1


@njit(cache=True, nogil=True, _nrt=False)
def _write_scalar(buf, pos, out, out_pos):  # type: ignore[no-untyped-def]
    """Write a string, number, null, true or false."""
    if buf[pos] == QUOTE:
        end = _string_end(buf, pos)
        return end, (_copy(buf, pos, end, out, out_pos) if end >= 0 else out_pos)
    if buf[pos] == 110:  # n
        return pos + 4, _put(out, out_pos, _NIL)
    end = pos
    while buf[end] != COMMA and buf[end] != CLOSE and buf[end] != BRACE_END:
        end += 1
    return end, _copy(buf, pos, end, out, out_pos)


@njit(cache=True, nogil=True, _nrt=False)
def _write_opening(buf, pos, out, out_pos, is_micro_op):  # type: ignore[no-untyped-def]
    """Write the opening of a non-empty container, and its first key if it is a map or its name if it is a micro-op."""
    out[out_pos] = buf[pos]
    pos, out_pos = pos + 1, out_pos + 1
    if buf[pos - 1] == BRACE:
        return _write_key(buf, pos, out, out_pos)
    if not is_micro_op:
        return pos, out_pos
    end = _micro_op_name_end(buf, pos + 1) if buf[pos] == QUOTE else -1
    if end < 0 or buf[end] != COMMA:
        return -1, out_pos
    out[out_pos] = COLON
    out_pos = _copy(buf, pos + 1, end - 1, out, out_pos + 1)
    out[out_pos] = BLANK
    return end + 1, out_pos + 1


@njit(cache=True, nogil=True, _nrt=False, inline="never")  # a copy for each of its six uses would take a minute to compile
def _write_value(buf, pos, out, out_pos, has_micro_ops):  # type: ignore[no-untyped-def]
    """Write any value. With `has_micro_ops` it is a list of micro-ops, whose names become keywords."""
    depth, is_map_bits = 0, 0  # a stack with one bit per open container: whether it is a map
    while True:
        # In a list of micro-ops, every item (depth 1) must be a non-empty list.
        if depth > MAX_DEPTH or (has_micro_ops and depth == 1 and (buf[pos] != OPEN or buf[pos + 1] == CLOSE)):
            return -1, out_pos
        # A non-empty container is pushed, and the loop continues at its first value.
        if (buf[pos] == OPEN and buf[pos + 1] != CLOSE) or (buf[pos] == BRACE and buf[pos + 1] != BRACE_END):
            is_map_bits = (is_map_bits << 1) | (buf[pos] == BRACE)
            pos, out_pos = _write_opening(buf, pos, out, out_pos, has_micro_ops and depth == 1)
            if pos < 0:
                return -1, out_pos
            depth += 1
            continue
        if buf[pos] == OPEN or buf[pos] == BRACE:  # empty
            pos, out_pos = pos + 2, _copy(buf, pos, pos + 2, out, out_pos)
        else:
            pos, out_pos = _write_scalar(buf, pos, out, out_pos)
            if pos < 0:
                return -1, out_pos
        # A value is complete. Close the containers that end here, then continue with the next item.
        while depth > 0 and (buf[pos] == CLOSE or buf[pos] == BRACE_END):
            out[out_pos] = buf[pos]
            pos, out_pos, depth, is_map_bits = pos + 1, out_pos + 1, depth - 1, is_map_bits >> 1
        if depth == 0:
            return pos, out_pos
        pos += 1  # a comma
        if is_map_bits & 1:
            out[out_pos] = COMMA
            out[out_pos + 1] = BLANK
            pos, out_pos = _write_key(buf, pos, out, out_pos + 2)
            if pos < 0:
                return -1, out_pos
        else:
            out[out_pos] = BLANK
            out_pos += 1


@njit(cache=True, nogil=True, _nrt=False)
def _write_optional_field(buf, pos, json_name, out, out_pos, edn_name):  # type: ignore[no-untyped-def]
    """Write the field `json_name` as `edn_name`, unless its value is null."""
    pos = literal_at(buf, pos, json_name)
    if pos < 0:
        return -1, out_pos
    next_pos = literal_at(buf, pos, _NULL)
    if next_pos >= 0:
        return next_pos, out_pos
    return _write_value(buf, pos, out, _put(out, out_pos, edn_name), False)


@njit(cache=True, nogil=True, _nrt=False)
def _write_keyed_value(buf, pos, out, out_pos):  # type: ignore[no-untyped-def]
    """Write {"key":K,"value":V} as [K V]."""
    pos = literal_at(buf, pos, _KEY_PREFIX)
    if pos < 0:
        return -1, out_pos
    out[out_pos] = OPEN
    pos, out_pos = _write_value(buf, pos, out, out_pos + 1, False)
    pos = literal_at(buf, pos, _VALUE_PREFIX)
    if pos < 0:
        return -1, out_pos
    out[out_pos] = BLANK
    pos, out_pos = _write_value(buf, pos, out, out_pos + 1, False)
    if pos < 0 or buf[pos] != BRACE_END:
        return -1, out_pos
    out[out_pos] = CLOSE
    return pos + 1, out_pos + 1


@njit(cache=True, nogil=True, _nrt=False)
def _write_line(buf, pos, tuples, out, out_pos):  # type: ignore[no-untyped-def]
    """Write one operation. With `tuples`, keyed values become Jepsen's [key value] tuples."""
    # Locate the fields before the value first, because EDN has them in another order.
    index_start = literal_at(buf, pos, _INDEX)
    index_end = integer_at(buf, index_start)[0]
    time_start = literal_at(buf, index_end, _TIME)
    time_end = integer_at(buf, time_start)[0]
    process_start = literal_at(buf, time_end, _PROCESS)
    process_end = integer_at(buf, process_start)[0]
    type_start = type_end = literal_at(buf, process_end, _TYPE)
    if type_start < 0:
        return -1, out_pos
    while buf[type_end] != QUOTE:
        type_end += 1
    f_start = f_end = literal_at(buf, type_end, _F)
    if f_start < 0:
        return -1, out_pos
    while buf[f_end] != QUOTE and buf[f_end] != BACKSLASH:
        f_end += 1
    pos = literal_at(buf, f_end, _VALUE)
    if pos < 0 or (f_end > f_start and not _is_keyword(buf, f_start, f_end, True)):
        return -1, out_pos
    out_pos = _copy(buf, index_start, index_end, out, _put(out, out_pos, _TO_INDEX))
    out_pos = _copy(buf, time_start, time_end, out, _put(out, out_pos, _TO_TIME))
    out_pos = _copy(buf, type_start, type_end, out, _put(out, out_pos, _TO_TYPE))
    out_pos = _copy(buf, process_start, process_end, out, _put(out, out_pos, _TO_PROCESS))
    if f_end > f_start:
        out_pos = _copy(buf, f_start, f_end, out, _put(out, out_pos, _TO_F))
    out_pos = _put(out, out_pos, _TO_VALUE)
    if tuples:
        pos, out_pos = _write_keyed_value(buf, pos, out, out_pos)
    else:
        # The value counts as a list of micro-ops if it begins with [[" and the name of one.
        has_micro_ops = buf[pos] == OPEN and buf[pos + 1] == OPEN and buf[pos + 2] == QUOTE and _micro_op_name_end(buf, pos + 3) >= 0
        pos, out_pos = _write_value(buf, pos, out, out_pos, has_micro_ops)
    if pos >= 0:
        pos, out_pos = _write_optional_field(buf, pos, _ERROR, out, out_pos, _TO_ERROR)
    if pos >= 0:
        pos, out_pos = _write_optional_field(buf, pos, _NODE, out, out_pos, _TO_NODE)
    if pos >= 0:
        pos, out_pos = _write_optional_field(buf, pos, _EXT, out, out_pos, _TO_EXT)
    if pos < 0 or buf[pos] != BRACE_END or buf[pos + 1] != NEWLINE:
        return -1, out_pos
    out[out_pos] = BRACE_END
    out[out_pos + 1] = NEWLINE
    return pos + 2, out_pos + 2


@njit(cache=True, nogil=True, _nrt=False)
def rewrite_json_as_edn(buf, tuples, out, line_ends):  # type: ignore[no-untyped-def]
    """Translate all lines into `out` and return their number.

    `line_ends[i]` is the output position after line i. A line that is left to write_edn.py has no output, so it ends where the previous one
    did.
    """
    pos = out_pos = i = 0
    while pos < len(buf):
        next_pos, out_end = _write_line(buf, pos, tuples, out, out_pos)
        if next_pos < 0:
            # Discard the partial output and skip the line.
            next_pos, out_end = pos, out_pos
            while buf[next_pos] != NEWLINE:
                next_pos += 1
            next_pos += 1
        line_ends[i] = out_pos = out_end
        pos = next_pos
        i += 1
    return i
