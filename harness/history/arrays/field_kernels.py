"""Kernels for the fields of an operation's line: they identify the next field, parse times, and skip values that are not needed.

Files of other tools have their fields in any order, spaces after `:` and `,`, and more fields than Splitbrain reads. So the line parsers
loop over `field_at` and dispatch on its result. In `{"type": "ok", "latency": 3}` it returns TYPE with the position of `"ok"`, then OTHER
with that of `3`, which `any_value_end` skips. The fields of a line are collected in a bit set: `1 << TYPE | 1 << OTHER`.

Invariant: a name that raw_ops.py interprets but that is not read here, or a known name in another spelling ("Type"), makes the line unusual
(outside the kernels' grammar), so that the format's pure-Python reader takes the file. The one exception is `final?`, which is skipped here
and read when a line is decoded.

`buf` is the file's bytes and `pos` a position in them (see scan.py). The flag `edn` says that the text is EDN instead of JSON.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.edn_scan import edn_end
from splitbrain.harness.history.arrays.scan import (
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
    QUOTE,
    ZERO,
    as_bytes,
    byte_at,
    integer_at,
    json_string_end,
    line_end,
    literal_at,
    skip_spaces,
)

INDEX, TIME, PROCESS, TYPE, F, VALUE, ERROR, NODE, EXT, KEY, OTHER = range(11)
WHOLE_TIME, FLOAT_TIME, FRACTION = 11, 12, 13  # further bits in a line's field set: its time looks like 5, 5.0 or 5.5
_KNOWN = ["index", "time", "process", "type", "f", "value", "error", "node", "ext", "key", "position", "link", "rebalance-log"]
_KNOWN += ["seek-to-beginning?"]
_NAMES, _STARTS = as_bytes("".join(_KNOWN)), np.cumsum([0, *map(len, _KNOWN)])  # name i is _NAMES[_STARTS[i] : _STARTS[i + 1]]
_INDEX, _TIME, _PROCESS, _TYPE, _F, _VALUE, _ERROR, _NODE, _EXT, _KEY = (
    as_bytes(name) for name in ("index", "time", "process", "type", "f", "value", "error", "node", "ext", "key")
)
_NULL, _TRUE, _FALSE = as_bytes("null"), as_bytes("true"), as_bytes("false")
DOT, LETTER_E, PLUS = (ord(c) for c in ".e+")
_RECORD, _NEMESIS, _NIL = as_bytes("#jepsen.history.Op{"), as_bytes("nemesis"), as_bytes("nil")
MAX_DIGITS = 100  # with an exponent of at most two digits, no number overflows a float
_IS_NAME_BYTE = np.array([chr(byte).isalnum() or chr(byte) in "-_./?" for byte in range(128)] + [False] * 128)
MAX_DEPTH = 60  # nested containers; each takes one bit of an int64


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _unknown_name_end(d, at):  # type: ignore[no-untyped-def]
    """Return the position after a field name made of letters, digits and -_./?. Return -1 if it is a known name, ignoring case."""
    begin = at
    while at < len(d) and _IS_NAME_BYTE[d[at]]:
        at += 1
    for number in range(len(_STARTS) - 1):
        start = _STARTS[number]
        same = _STARTS[number + 1] - start == at - begin
        for j in range(at - begin if same else 0):
            if _NAMES[start + j] != d[begin + j] | 32:
                same = False
                break
        if same:
            return -1
    return at if at > begin else -1


@njit(cache=True, nogil=True, _nrt=False)
def field_at(d, at, edn):  # type: ignore[no-untyped-def]
    """Parse a field's name. Return (the position of its value, the field's code), with position -1 if it is unusual."""
    at = byte_at(d, at, COLON) if edn else byte_at(d, skip_spaces(d, at), QUOTE)
    if at < 0 or at + 2 >= len(d):
        return -1, 0
    # The first two letters select the only known name that could match.
    first, second = d[at], d[at + 1]
    field, past = F, literal_at(d, at, _F)
    if first == 105:  # i
        field, past = INDEX, literal_at(d, at, _INDEX)
    elif first == 116:  # t
        field, past = (TIME, literal_at(d, at, _TIME)) if second == 105 else (TYPE, literal_at(d, at, _TYPE))
    elif first == 112:  # p
        field, past = PROCESS, literal_at(d, at, _PROCESS)
    elif first == 118:  # v
        field, past = VALUE, literal_at(d, at, _VALUE)
    elif first == 101:  # e
        field, past = (ERROR, literal_at(d, at, _ERROR)) if second == 114 else (EXT, literal_at(d, at, _EXT))
    elif first == 110:  # n
        field, past = NODE, literal_at(d, at, _NODE)
    elif first == 107:  # k
        field, past = KEY, literal_at(d, at, _KEY)
    # The name must end there. Otherwise it is an unknown field, whose name may merely begin like a known one.
    if byte_at(d, past, BLANK if edn else QUOTE) < 0:
        field, past = OTHER, _unknown_name_end(d, at)
    if edn:
        return byte_at(d, past, BLANK), field
    return skip_spaces(d, byte_at(d, skip_spaces(d, byte_at(d, past, QUOTE)), COLON)), field


@njit(cache=True, nogil=True, _nrt=False)
def _digits_end(d, at):  # type: ignore[no-untyped-def]
    """Return the position after 1 to MAX_DIGITS digits, or -1."""
    begin = at
    while 0 <= at < len(d) and ZERO <= d[at] <= NINE:
        at += 1
    return at if begin < at <= begin + MAX_DIGITS else -1


@njit(cache=True, nogil=True, _nrt=False)
def time_at(d, at):  # type: ignore[no-untyped-def]
    """Parse a time. Return (the position after it or -1, its value, its form: WHOLE_TIME, FLOAT_TIME or FRACTION)."""
    past, number = integer_at(d, at)
    if past < 0 or past >= len(d) or d[past] != DOT:
        return past, float(number), WHOLE_TIME
    end = _digits_end(d, past + 1)
    fraction, part = 0.0, 0.1
    for j in range(past + 1, end):
        fraction += part * (np.int64(d[j]) - ZERO)
        part /= 10
    return end, (number - fraction if d[at] == MINUS else number + fraction), (FRACTION if fraction > 0 else FLOAT_TIME)


@njit(cache=True, nogil=True)
def is_reversed(kind, process, time, opened, latest):  # type: ignore[no-untyped-def]
    """Return whether the times of two ops contradict their order in the file. This is `_reversed_by_time` of raw_ops.py.

    `pending_row` and `newest_at_invoke` are scratch arrays indexed by process; `pending_row` must be filled with -1.
    """
    first_time, last_time = time[0], time[0]
    for one in time:
        first_time, last_time = min(first_time, one), max(last_time, one)
    # `newest` is the invocation with the latest time among the ops completed so far. pending_row[p] is the pending invocation of process p,
    # and newest_at_invoke[p] is what `newest` was when it began.
    newest = -1
    for i in range(len(kind)):
        p = process[i]
        if p < 0:
            continue
        if kind[i] == 0:
            opened[p], latest[p] = i, newest
        elif opened[p] >= 0:
            begun, before = opened[p], latest[p]
            opened[p] = -1
            # By file order, the op invoked at `earlier_row` ended before this op began. That is a contradiction if, by time, it began after
            # this op ended, by more than a tenth of the history's duration.
            if before >= 0 and time[before] - time[i] > (last_time - first_time) / 10:
                return True
            if newest < 0 or time[begun] > time[newest]:
                newest = begun
    return False


@njit(cache=True, nogil=True, _nrt=False)
def _scalar_end(d, at):  # type: ignore[no-untyped-def]
    """Return the position after a JSON string, number, null, true or false, or -1."""
    if at < 0 or at >= len(d) or d[at] == QUOTE:
        return json_string_end(d, at)
    if d[at] == 110:  # n
        return literal_at(d, at, _NULL)
    if d[at] == 116:  # t
        return literal_at(d, at, _TRUE)
    if d[at] == 102:  # f
        return literal_at(d, at, _FALSE)
    # A number: an optional sign, an integer part without leading zeros, then an optional fraction and exponent.
    if d[at] == MINUS:
        at += 1
    at = at + 1 if at < len(d) and d[at] == ZERO else _digits_end(d, at)
    if 0 <= at < len(d) and d[at] == DOT:
        at = _digits_end(d, at + 1)
    if 0 <= at < len(d) and (d[at] | 32) == LETTER_E:
        at += 1
        if at < len(d) and d[at] in (PLUS, MINUS):
            at += 1
        begin, at = at, _digits_end(d, at)
        # A positive exponent of three digits could overflow a float.
        if at > begin + 2 and d[begin - 1] != MINUS:
            return -1
    return at


@njit(cache=True, nogil=True, _nrt=False)
def _object_key_end(d, at):  # type: ignore[no-untyped-def]
    """Return the position after an object's key and its colon, or -1."""
    return skip_spaces(d, byte_at(d, skip_spaces(d, json_string_end(d, skip_spaces(d, at))), COLON))


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def json_value_end(d, at):  # type: ignore[no-untyped-def]
    """Return the position after any JSON value on one line, or -1."""
    depth, maps = 0, 0  # a stack with one bit per open container: whether it is an object
    while True:
        if at < 0 or at >= len(d):
            return -1
        if d[at] == OPEN or d[at] == BRACE:
            is_map = d[at] == BRACE
            at = skip_spaces(d, at + 1)
            # A non-empty container is pushed, and the loop continues at its first value. An empty one is a complete value.
            if byte_at(d, at, BRACE_END if is_map else CLOSE) < 0:
                depth, maps = depth + 1, (maps << 1) | is_map
                at = _object_key_end(d, at) if is_map else at
                if depth > MAX_DEPTH:
                    return -1
                continue
            at += 1
        else:
            at = _scalar_end(d, at)
        # A value is complete. Close containers until a comma announces the next one.
        while depth > 0:
            at = skip_spaces(d, at)
            if at < 0 or at >= len(d):
                return -1
            if d[at] == COMMA:
                at = _object_key_end(d, at + 1) if maps & 1 else skip_spaces(d, at + 1)
                break
            if d[at] != (BRACE_END if maps & 1 else CLOSE):
                return -1
            at, depth, maps = at + 1, depth - 1, maps >> 1
        if depth == 0:
            return at


@njit(cache=True, nogil=True, _nrt=False)
def opening_end(d, at, edn):  # type: ignore[no-untyped-def]
    """Return the position after the brace that opens a line's operation, or -1."""
    past = byte_at(d, at, BRACE)
    return literal_at(d, at, _RECORD) if past < 0 and edn else past


@njit(cache=True, nogil=True, _nrt=False)
def null_at(d, at, edn):  # type: ignore[no-untyped-def]
    """Return the position after a null (in EDN: nil), or -1."""
    return literal_at(d, at, _NIL) if edn else literal_at(d, at, _NULL)


@njit(cache=True, nogil=True, _nrt=False)
def any_value_end(d, at, edn):  # type: ignore[no-untyped-def]
    """Return the position after any JSON or EDN value, or -1."""
    # Fast path for a plain integer.
    past, _ = integer_at(d, at)
    if 0 <= past < len(d) and d[past] in (COMMA, BRACE_END):
        return past
    return edn_end(d, at) if edn else json_value_end(d, at)


@njit(cache=True, nogil=True, _nrt=False)
def closing_end(d, at, edn, opened, others):  # type: ignore[no-untyped-def]
    """Return the position after the line whose closing brace is at `pos`, or -1.

    `fields_start` is the position after its opening brace, and `unknown_count` the number of its unknown fields.
    """
    # EDN forbids duplicate keys. The caller has checked the known fields; rescanning the map checks the unknown ones.
    if edn and others > 1 and edn_end(d, opened - 1) != at + 1:
        return -1
    return line_end(d, at + 1)


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def nemesis_line_end(d, at):  # type: ignore[no-untyped-def]
    """Return the position after this line if it contains the word "nemesis" (ignoring case), else -1."""
    matched, found = 0, False
    while at < len(d) and d[at] != NEWLINE:
        letter = d[at] | 32
        # The word has only one n, so after a mismatch a new match can begin only at the current letter.
        matched = matched + 1 if letter == _NEMESIS[matched] else 1 if letter == _NEMESIS[0] else 0
        if matched == len(_NEMESIS):
            matched, found = 0, True
        at += 1
    return min(at + 1, len(d)) if found else -1
