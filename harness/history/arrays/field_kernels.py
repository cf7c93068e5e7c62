"""Kernels for the fields of an operation's line: they identify the next field, parse times, and skip values that are not needed.

Files of other tools have their fields in any order, spaces after `:` and `,`, and more fields than Splitbrain reads. So the line parsers
loop over `field_at` and dispatch on its result. In `{"type": "ok", "latency": 3}` it returns TYPE with the position of `"ok"`, then OTHER
with that of `3`, which `any_value_end` skips. The fields of a line are collected in a bit set: `1 << TYPE | 1 << OTHER`.

Invariant: a name that raw_ops.py interprets but that is not read here, or a known name in another spelling ("Type"), makes the line unusual
(outside the kernels' grammar), so that Python reads it. The exceptions are only noted and skipped here: `final?`, which is
read when a line is decoded, and the outcome fields, such as `success`, unless they may contradict an ok (`hides_outcome`).

`buf` is the file's bytes and `pos` a position in them (see scan.py). The flag `edn` says that the text is EDN instead of JSON.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.date_kernels import date_at
from splitbrain.harness.history.arrays.edn_scan import edn_end
from splitbrain.harness.history.arrays.scan import (
    BLANK,
    BRACE,
    BRACE_END,
    CLOSE,
    COLON,
    COMMA,
    DOT,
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
    line_end,
    literal_at,
    skip_spaces,
)
from splitbrain.harness.history.raw_ops import FIELD_NAMES

INDEX, TIME, PROCESS, TYPE, F, VALUE, ERROR, NODE, EXT, KEY, OTHER = range(11)
WHOLE_TIME, FLOAT_TIME, FRACTION = 11, 12, 13  # further bits in a line's field set: its time looks like 5, 5.0 or 5.5
RENUMBERED, TOKENS = 14, 15  # its index is not its position; it has a token that may have other spellings (tokens.py)
DENIED, ANSWERED = 16, 17  # an outcome field is false; the field `result` is neither null nor true
DATE = 18  # its time is a date
FINAL, RESULT = 19, 20  # the codes of the fields in _SKIPPED count from here
MIN_UNUSUAL_LINES, LINES_PER_UNUSUAL = 64, 8  # a kernel gives up at more unusual lines than the first, plus one in this many
_SKIPPED = ["final?", "result", "success", "succeeded", "applied"]
_KNOWN = [*_SKIPPED, *sorted(FIELD_NAMES.difference(_SKIPPED))]
_SKIPPED_COUNT = len(_SKIPPED)
_NAMES, _STARTS = as_bytes("".join(_KNOWN)), np.cumsum([0, *map(len, _KNOWN)])  # name i is _NAMES[_STARTS[i] : _STARTS[i + 1]]
_INDEX, _TIME, _PROCESS, _TYPE, _F, _VALUE, _ERROR, _NODE, _EXT, _KEY = (
    as_bytes(name) for name in ("index", "time", "process", "type", "f", "value", "error", "node", "ext", "key")
)
_NULL, _TRUE, _FALSE = as_bytes("null"), as_bytes("true"), as_bytes("false")
LETTER_E = ord("e")
_RECORD, _NEMESIS, _NIL = as_bytes("#jepsen.history.Op{"), as_bytes("nemesis"), as_bytes("nil")
MAX_DIGITS = 100  # with an exponent of at most two digits, no number overflows a float
_IS_NAME_BYTE = np.array([chr(byte).isalnum() or chr(byte) in "-_./?" for byte in range(128)] + [False] * 128)
MAX_DEPTH = 60  # nested containers; each takes one bit of an int64


def has_decimal_times(field_bits: int) -> bool:
    """Return whether some time of the lines with these fields has a decimal point."""
    return bool(field_bits & (1 << FLOAT_TIME | 1 << FRACTION))


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _other_name_at(buf, pos):  # type: ignore[no-untyped-def]
    """Parse a field name made of letters, digits and -_./?. Return (the position after it, OTHER or the code of a skipped field).

    The position is -1 for any other known name, and for one that is not in lower case.
    """
    begin = pos
    while pos < len(buf) and _IS_NAME_BYTE[buf[pos]]:
        pos += 1
    for number in range(len(_STARTS) - 1):
        start = _STARTS[number]
        same = _STARTS[number + 1] - start == pos - begin
        for j in range(pos - begin if same else 0):
            if _NAMES[start + j] != buf[begin + j] | 32:
                same = False
                break
        if same:
            is_skipped = number < _SKIPPED_COUNT and literal_at(buf, begin, _NAMES[start : start + pos - begin]) >= 0
            return pos if is_skipped else -1, FINAL + number
    return pos if pos > begin else -1, OTHER


@njit(cache=True, nogil=True, _nrt=False)
def field_at(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Parse a field's name. Return (the position of its value, the field's code), with position -1 if it is unusual."""
    pos = byte_at(buf, pos, COLON) if edn else byte_at(buf, skip_spaces(buf, pos), QUOTE)
    if pos < 0 or pos + 2 >= len(buf):
        return -1, 0
    # The first two letters select the only known name that could match.
    first, second = buf[pos], buf[pos + 1]
    field, next_pos = F, literal_at(buf, pos, _F)
    if first == 105:  # i
        field, next_pos = INDEX, literal_at(buf, pos, _INDEX)
    elif first == 116:  # t
        field, next_pos = (TIME, literal_at(buf, pos, _TIME)) if second == 105 else (TYPE, literal_at(buf, pos, _TYPE))
    elif first == 112:  # p
        field, next_pos = PROCESS, literal_at(buf, pos, _PROCESS)
    elif first == 118:  # v
        field, next_pos = VALUE, literal_at(buf, pos, _VALUE)
    elif first == 101:  # e
        field, next_pos = (ERROR, literal_at(buf, pos, _ERROR)) if second == 114 else (EXT, literal_at(buf, pos, _EXT))
    elif first == 110:  # n
        field, next_pos = NODE, literal_at(buf, pos, _NODE)
    elif first == 107:  # k
        field, next_pos = KEY, literal_at(buf, pos, _KEY)
    # The name must end there. Otherwise it is an unknown field, whose name may merely begin like a known one.
    if byte_at(buf, next_pos, BLANK if edn else QUOTE) < 0:
        next_pos, field = _other_name_at(buf, pos)
    if edn:
        return byte_at(buf, next_pos, BLANK), field
    return skip_spaces(buf, byte_at(buf, skip_spaces(buf, byte_at(buf, next_pos, QUOTE)), COLON)), field


@njit(cache=True, nogil=True, _nrt=False)
def _digits_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after 1 to MAX_DIGITS digits, or -1."""
    begin = pos
    while 0 <= pos < len(buf) and ZERO <= buf[pos] <= NINE:
        pos += 1
    return pos if begin < pos <= begin + MAX_DIGITS else -1


@njit(cache=True, nogil=True, _nrt=False)
def whole_time_at(buf, pos):  # type: ignore[no-untyped-def]
    """Parse an integer as `integer_at` does, but also one of 19 digits below 9e18: the nanoseconds since 1970."""
    end, number = integer_at(buf, pos)
    if end >= 0 or _digits_end(buf, pos) != pos + 19 or not ZERO < buf[pos] < NINE:
        return end, number
    for j in range(pos, pos + 19):
        number = number * 10 + (np.int64(buf[j]) - ZERO)
    return pos + 19, number


@njit(cache=True, nogil=True, _nrt=False)
def time_at(buf, pos):  # type: ignore[no-untyped-def]
    """Parse a time. Return (the position after it or -1, its value, its stamp, its form: WHOLE_TIME, FLOAT_TIME, FRACTION or DATE).

    The value is a float; that of a date counts microseconds, so that it is exact. The *stamp* is an integer that compares as the time
    does: the nanoseconds of a date or a whole time, and else the bits of the float.
    """
    if byte_at(buf, pos, QUOTE) >= 0:
        end, microseconds = date_at(buf, pos + 1)
        return byte_at(buf, end, QUOTE), float(microseconds), 1000 * microseconds, DATE
    next_pos, number = whole_time_at(buf, pos)
    if byte_at(buf, next_pos, DOT) < 0:
        return next_pos, float(number), number, WHOLE_TIME
    end = _digits_end(buf, next_pos + 1)
    fraction, digit_weight = 0.0, 0.1
    for j in range(next_pos + 1, end):
        fraction += digit_weight * (np.int64(buf[j]) - ZERO)
        digit_weight /= 10
    time = number - fraction if buf[pos] == MINUS else number + fraction
    bits = np.float64(abs(time)).view(np.int64)
    return end, time, (-bits if time < 0 else bits), (FRACTION if fraction > 0 else FLOAT_TIME)


@njit(cache=True, nogil=True)
def is_reversed(kind, process, time, pending_row, newest_at_invoke):  # type: ignore[no-untyped-def]
    """Return whether the times of two ops contradict their order in the file. This is `_reversed_by_time` of raw_ops.py.

    `pending_row` and `newest_at_invoke` are scratch arrays indexed by process; `pending_row` must be filled with -1.
    """
    first_time, last_time = time[0], time[0]
    for moment in time:
        first_time, last_time = min(first_time, moment), max(last_time, moment)
    # `newest` is the invocation with the latest time among the ops completed so far. pending_row[p] is the pending invocation of process p,
    # and newest_at_invoke[p] is what `newest` was when it began.
    newest = -1
    for i in range(len(kind)):
        p = process[i]
        if p < 0:
            continue
        if kind[i] == 0:
            pending_row[p], newest_at_invoke[p] = i, newest
        elif pending_row[p] >= 0:
            invoke_row, earlier_row = pending_row[p], newest_at_invoke[p]
            pending_row[p] = -1
            # By file order, the op invoked at `earlier_row` ended before this op began. That is a contradiction if, by time, it began after
            # this op ended, by more than a tenth of the history's duration.
            if earlier_row >= 0 and time[earlier_row] - time[i] > (last_time - first_time) / 10:
                return True
            if newest < 0 or time[invoke_row] > time[newest]:
                newest = invoke_row
    return False


@njit(cache=True, nogil=True, _nrt=False)
def scalar_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after a JSON string, number, null, true or false, or -1."""
    if pos < 0 or pos >= len(buf) or buf[pos] == QUOTE:
        return json_string_end(buf, pos)
    if buf[pos] == 110:  # n
        return literal_at(buf, pos, _NULL)
    if buf[pos] == 116:  # t
        return literal_at(buf, pos, _TRUE)
    if buf[pos] == 102:  # f
        return literal_at(buf, pos, _FALSE)
    # A number: an optional sign, an integer part without leading zeros, then an optional fraction and exponent.
    if buf[pos] == MINUS:
        pos += 1
    pos = pos + 1 if pos < len(buf) and buf[pos] == ZERO else _digits_end(buf, pos)
    if 0 <= pos < len(buf) and buf[pos] == DOT:
        pos = _digits_end(buf, pos + 1)
    if 0 <= pos < len(buf) and (buf[pos] | 32) == LETTER_E:
        pos += 1
        if pos < len(buf) and buf[pos] in (PLUS, MINUS):
            pos += 1
        begin, pos = pos, _digits_end(buf, pos)
        # A positive exponent of three digits could overflow a float.
        if pos > begin + 2 and buf[begin - 1] != MINUS:
            return -1
    return pos


@njit(cache=True, nogil=True, _nrt=False)
def _object_key_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after an object's key and its colon, or -1."""
    return skip_spaces(buf, byte_at(buf, skip_spaces(buf, json_string_end(buf, skip_spaces(buf, pos))), COLON))


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def json_value_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after any JSON value on one line, or -1."""
    depth, is_map_bits = 0, 0  # a stack with one bit per open container: whether it is an object
    while True:
        if pos < 0 or pos >= len(buf):
            return -1
        if buf[pos] == OPEN or buf[pos] == BRACE:
            is_map = buf[pos] == BRACE
            pos = skip_spaces(buf, pos + 1)
            # A non-empty container is pushed, and the loop continues at its first value. An empty one is a complete value.
            if byte_at(buf, pos, BRACE_END if is_map else CLOSE) < 0:
                depth, is_map_bits = depth + 1, (is_map_bits << 1) | is_map
                pos = _object_key_end(buf, pos) if is_map else pos
                if depth > MAX_DEPTH:
                    return -1
                continue
            pos += 1
        else:
            pos = scalar_end(buf, pos)
        # A value is complete. Close containers until a comma announces the next one.
        while depth > 0:
            pos = skip_spaces(buf, pos)
            if pos < 0 or pos >= len(buf):
                return -1
            if buf[pos] == COMMA:
                pos = _object_key_end(buf, pos + 1) if is_map_bits & 1 else skip_spaces(buf, pos + 1)
                break
            if buf[pos] != (BRACE_END if is_map_bits & 1 else CLOSE):
                return -1
            pos, depth, is_map_bits = pos + 1, depth - 1, is_map_bits >> 1
        if depth == 0:
            return pos


@njit(cache=True, nogil=True, _nrt=False)
def opening_end(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Return the position after the brace that opens a line's operation, or -1."""
    next_pos = byte_at(buf, pos, BRACE)
    return literal_at(buf, pos, _RECORD) if next_pos < 0 and edn else next_pos


@njit(cache=True, nogil=True, _nrt=False)
def null_at(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Return the position after a null (in EDN: nil), or -1."""
    return literal_at(buf, pos, _NIL) if edn else literal_at(buf, pos, _NULL)


@njit(cache=True, nogil=True, _nrt=False)
def classify_outcome(buf, pos, edn, field):  # type: ignore[no-untyped-def]
    """Return the bit DENIED or ANSWERED if the field whose value is at `pos` is such an outcome field, else 0."""
    if field < RESULT:
        return 0
    if literal_at(buf, pos, _FALSE) >= 0:
        return 1 << DENIED
    end = max(null_at(buf, pos, edn), literal_at(buf, pos, _TRUE))
    return 1 << ANSWERED if field == RESULT and byte_at(buf, end, COMMA) < 0 and byte_at(buf, end, BRACE_END) < 0 else 0


@njit(cache=True, nogil=True, _nrt=False)
def hides_outcome(field_bits, kind, has_value):  # type: ignore[no-untyped-def]
    """Return whether a line is an ok whose real outcome may be in a skipped field, so that the general reader must decide."""
    return kind == 1 and field_bits & (1 << DENIED if has_value else 1 << DENIED | 1 << ANSWERED) != 0


@njit(cache=True, nogil=True, _nrt=False)
def any_value_end(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Return the position after any JSON or EDN value, or -1."""
    # Fast path for a plain integer.
    next_pos, _ = integer_at(buf, pos)
    if 0 <= next_pos < len(buf) and buf[next_pos] in (COMMA, BRACE_END):
        return next_pos
    return edn_end(buf, pos) if edn else json_value_end(buf, pos)


@njit(cache=True, nogil=True, _nrt=False)
def closing_end(buf, pos, edn, fields_start, unknown_count):  # type: ignore[no-untyped-def]
    """Return the position after the line whose closing brace is at `pos`, or -1.

    `fields_start` is the position after its opening brace, and `unknown_count` the number of its unknown fields.
    """
    # EDN forbids duplicate keys. The caller has checked the known fields; rescanning the map checks the unknown ones.
    if edn and unknown_count > 1 and edn_end(buf, fields_start - 1) != pos + 1:
        return -1
    return line_end(buf, pos + 1)


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def skip_line(buf, pos):  # type: ignore[no-untyped-def]
    """Return (the position after this line, whether it contains the word "nemesis", ignoring case)."""
    matched_letters, has_word = 0, False
    while pos < len(buf) and buf[pos] != NEWLINE:
        letter = buf[pos] | 32
        # The word has only one n, so after a mismatch a new match can begin only at the current letter.
        matched_letters = matched_letters + 1 if letter == _NEMESIS[matched_letters] else 1 if letter == _NEMESIS[0] else 0
        if matched_letters == len(_NEMESIS):
            matched_letters, has_word = 0, True
        pos += 1
    return min(pos + 1, len(buf)), has_word


@njit(cache=True, nogil=True, _nrt=False)
def are_too_many(unusual_count, line_count, edn):  # type: ignore[no-untyped-def]
    """Return whether to give up at this many unusual lines. In EDN one is enough, since its front end reads far more."""
    return unusual_count > (0 if edn else MIN_UNUSUAL_LINES + line_count // LINES_PER_UNUSUAL)


@njit(cache=True, nogil=True, _nrt=False)
def record_order(order, i, position, field_bits, index, time):  # type: ignore[no-untyped-def]
    """Set order[i] to what shows a line's place (line_order.py), and return its field bits. `order` is zero at first."""
    if not field_bits & (1 << INDEX):
        order[i] = time
    elif index != position:  # the array is otherwise not touched, so that it takes no memory
        order[i] = index - position
        return field_bits | 1 << RENUMBERED
    return field_bits
