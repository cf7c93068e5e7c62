"""The kernels of columns.py: they parse the lines of a history of objects into arrays in one pass.

numpy cannot express a tokenizer; compiled, this reads a million ops in half a second. `_parse_line` parses one line into a scratch array,
and `_parse_lines` copies that to the columns. Keys and op names are interned: each distinct text gets the next number. So

    {"process":3,"type":"ok","f":"read","value":{"key":"a","value":5}}

gives kind 1, process 3, value 5, and the numbers of `read` and `"a"`. `buf` is the file's bytes and `pos` a position in them (see scan.py).
The flag `edn` says that the text is EDN instead of JSON.

Invariant: every line that is accepted means the same to the general reader (the format's pure-Python reader). The grammar is therefore
narrow, and a line outside it is called unusual:

    line    a map with process, type, f and value, in any order, and optionally index, time, key, error, node, ext and other fields
    value   A, {"key":K,"value":A} or the pair [I,A]; the same shape in all lines
    A       null, true, false, I, [I,true] or [I,false]
    K       I or S
    I       an integer of at most 18 digits, without leading zeros
    S       a string of printable ASCII without quotes and backslashes
    time    a number; error: anything; node: null or S; ext: null

Index, time and key must be in all lines or in none. JSON may have spaces between tokens. EDN has maps or Jepsen's records, with keywords,
nil, and spaces in vectors. Any other line that may be the nemesis's gets the process -1 and is left to the caller.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.field_kernels import (  # fmt: skip
    ERROR,
    EXT,
    INDEX,
    KEY,
    NODE,
    OTHER,
    PROCESS,
    TIME,
    TYPE,
    VALUE,
    F,
    any_value_end,
    closing_end,
    field_at,
    nemesis_line_end,
    null_at,
    opening_end,
    time_at,
)
from splitbrain.harness.history.arrays.scan import (
    BLANK,
    BRACE,
    BRACE_END,
    CLOSE,
    COLON,
    COMMA,
    MINUS,
    NINE,
    OPEN,
    QUOTE,
    ZERO,
    as_bytes,
    byte_at,
    integer_at,
    intern_text,
    literal_at,
    plain_string_end,
    skip_spaces,
)

ALL_OR_NONE_FIELDS = (1 << INDEX) | (1 << TIME) | (1 << KEY)  # in all lines or in none
REQUIRED_FIELDS = (1 << PROCESS) | (1 << TYPE) | (1 << F) | (1 << VALUE)
NO_RESULT, IS_TRUE, IS_FALSE, PAIRED = range(4)  # the column `result`; [I,true] and [I,false] add PAIRED - 1 to IS_TRUE and IS_FALSE
KEYS, FS, ERRORS, SHAPES, FIELDS = range(5)  # indices in `counts`; the last two are bit sets over the clients' lines
PLAIN, KEYED, PAIR = 1 << 0, 1 << 2, 1 << 3  # shapes of values: without a key, with one, [key, value]
MAX_OP_NAMES = 16
_INVOKE, _OK, _FAIL, _INFO = as_bytes("invoke"), as_bytes("ok"), as_bytes("fail"), as_bytes("info")
_KEY, _VALUE, _TRUE, _FALSE = (as_bytes(text) for text in ('"key"', '"value"', "true", "false"))
HYPHEN, LETTER_A, LETTER_Z, UNDERSCORE = (ord(c) for c in "-az_")


@njit(cache=True, nogil=True, _nrt=False)
def _parse_word(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Parse `"word"` or `:word` (lower-case letters, digits, _ and -). Return (the position after it or -1, its start, its end)."""
    if pos < 0 or pos >= len(buf) or buf[pos] != (COLON if edn else QUOTE):
        return -1, 0, 0
    pos += 1
    begin = pos
    while pos < len(buf) and (LETTER_A <= buf[pos] <= LETTER_Z or ZERO <= buf[pos] <= NINE or buf[pos] == HYPHEN or buf[pos] == UNDERSCORE):
        pos += 1
    if pos == begin or pos >= len(buf) or (not edn and buf[pos] != QUOTE):
        return -1, 0, 0
    return (pos if edn else pos + 1), begin, pos


@njit(cache=True, nogil=True, _nrt=False)
def _equals(buf, begin, end, literal):  # type: ignore[no-untyped-def]
    """Return whether buf[begin:end] equals `literal`."""
    return end - begin == len(literal) and literal_at(buf, begin, literal) == end


@njit(cache=True, nogil=True, _nrt=False)
def _parse_type(buf, begin, end):  # type: ignore[no-untyped-def]
    """Return the code of the type buf[begin:end]: 0 invoke, 1 ok, 2 fail, 3 info, or -1 for any other."""
    if _equals(buf, begin, end, _INVOKE):
        return 0
    if _equals(buf, begin, end, _OK):
        return 1
    if _equals(buf, begin, end, _FAIL):
        return 2
    return 3 if _equals(buf, begin, end, _INFO) else -1


@njit(cache=True, nogil=True, _nrt=False)
def _intern_op_name(buf, begin, end, op_names, count):  # type: ignore[no-untyped-def]
    """Return the number of the op name buf[begin:end], or -1 if there are too many names.

    op_names[i] holds the start and end in `buf` of name i, and `count` names are known. A new name is stored under the number `count`.
    """
    for number in range(count):
        if op_names[number, 1] - op_names[number, 0] == end - begin:
            same = True
            for j in range(end - begin):
                if buf[begin + j] != buf[op_names[number, 0] + j]:
                    same = False
                    break
            if same:
                return number
    if count == len(op_names):
        return -1
    op_names[count, 0], op_names[count, 1] = begin, end
    return count


@njit(cache=True, nogil=True, _nrt=False)
def _parse_atom(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Parse null, true, false or an integer.

    Return (the position after it or -1, the integer, whether it is null, the result code: IS_TRUE, IS_FALSE or else NO_RESULT).
    """
    if pos < 0 or pos >= len(buf):
        return -1, 0, False, 0
    if ZERO <= buf[pos] <= NINE or buf[pos] == MINUS:
        next_pos, number = integer_at(buf, pos)
        return next_pos, number, False, NO_RESULT
    next_pos = null_at(buf, pos, edn)
    if next_pos >= 0:
        return next_pos, 0, True, NO_RESULT
    next_pos = literal_at(buf, pos, _TRUE)
    if next_pos >= 0:
        return next_pos, 0, False, IS_TRUE
    return literal_at(buf, pos, _FALSE), 0, False, IS_FALSE


@njit(cache=True, nogil=True, _nrt=False)
def _parse_atom_or_pair(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Parse A or the pair [I,A] of the module's grammar.

    Return what `_parse_atom` does, followed by `second_pos`. For a pair, the integer is I and `second_pos` is the position of its A.
    Otherwise `second_pos` is 0. [I,true] and [I,false] are not pairs, but a value with a result code.
    """
    if pos < 0 or pos >= len(buf) or buf[pos] != OPEN:
        next_pos, number, null, result = _parse_atom(buf, pos, edn)
        return next_pos, number, null, result, 0
    next_pos, number = integer_at(buf, pos + 1 if edn else skip_spaces(buf, pos + 1))
    second_pos = byte_at(buf, next_pos, BLANK) if edn else skip_spaces(buf, byte_at(buf, skip_spaces(buf, next_pos), COMMA))
    next_pos, _, _, result = _parse_atom(buf, second_pos, edn)
    next_pos = next_pos if edn else skip_spaces(buf, next_pos)
    if next_pos < 0 or next_pos >= len(buf) or buf[next_pos] != CLOSE:
        return -1, 0, False, 0, 0
    if result == NO_RESULT:
        return next_pos + 1, number, False, NO_RESULT, second_pos
    return next_pos + 1, number, False, result + PAIRED - 1, 0


@njit(cache=True, nogil=True, _nrt=False)
def _member_value_at(buf, pos, name):  # type: ignore[no-untyped-def]
    """Return the position of the value if the object member `name` is at `pos`, else -1."""
    return skip_spaces(buf, byte_at(buf, skip_spaces(buf, literal_at(buf, skip_spaces(buf, pos), name)), COLON))


@njit(cache=True, nogil=True, _nrt=False)
def _key_end(buf, pos):  # type: ignore[no-untyped-def]
    """Return the position after a key (a string or an integer), or -1."""
    return plain_string_end(buf, pos) if 0 <= pos < len(buf) and buf[pos] == QUOTE else integer_at(buf, pos)[0]


@njit(cache=True, nogil=True, _nrt=False)
def _parse_value(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Parse an op's value, in any of its three shapes.

    Return (the position after it or -1, the key's start, the key's end, the integer, whether it is null, the result code, 1 if it is a
    pair). Without a key, the key's start equals its end.
    """
    rejected = (-1, 0, 0, 0, False, 0, 0)
    if pos >= len(buf):
        return rejected
    begin = end = pos
    # For {"key":K,"value":A}, note where K is and move on to A.
    keyed = buf[pos] == BRACE and not edn
    if keyed:
        begin = _member_value_at(buf, pos + 1, _KEY)
        end = _key_end(buf, begin)
        pos = _member_value_at(buf, byte_at(buf, skip_spaces(buf, end), COMMA), _VALUE)
    next_pos, number, null, result, second_pos = _parse_atom_or_pair(buf, pos, edn)
    if next_pos < 0:
        return rejected
    if keyed:
        # The object must close here, and its value must not be a pair, which would be a second key.
        return (-1 if second_pos > 0 else byte_at(buf, skip_spaces(buf, next_pos), BRACE_END)), begin, end, number, null, result, 0
    if second_pos == 0:
        return next_pos, pos, pos, number, null, result, 0
    # A pair [I,A]: I is stored as the key, and A as the value.
    _, number, null, _ = _parse_atom(buf, second_pos, edn)
    begin = pos + 1 if edn else skip_spaces(buf, pos + 1)
    return next_pos, begin, integer_at(buf, begin)[0], number, null, NO_RESULT, 1


@njit(cache=True, nogil=True, _nrt=False)
def _parse_optional_field(buf, pos, edn, field):  # type: ignore[no-untyped-def]
    """Parse an error, node or ext. Return (the position after it or -1, the start of a non-null error or else 0)."""
    next_pos = null_at(buf, pos, edn)
    if next_pos >= 0 or field == EXT:
        return next_pos, 0
    if field == NODE:
        return plain_string_end(buf, pos), 0
    return any_value_end(buf, pos, edn), pos


@njit(cache=True, nogil=True)
def _grow_key_table(buf, table, starts, ends, key_count):  # type: ignore[no-untyped-def]
    """Return (table, starts, ends) of twice the capacity, holding the same keys under the same numbers."""
    starts, ends = np.concatenate((starts, starts)), np.concatenate((ends, ends))
    table = np.full(2 * len(starts), -1, np.int64)
    for k in range(key_count):
        intern_text(buf, starts[k], ends[k], table, starts, ends, k)
    return table, starts, ends


@njit(cache=True, nogil=True, _nrt=False)
def _parse_line(buf, pos, edn, parsed, line_time):  # type: ignore[no-untyped-def]
    """Parse one line into `parsed`, and its time into line_time[0].

    Return (the position after the line, the bit set of its fields), or (-1, 0) if it is unusual. The entries of `parsed` are:

        0  index      3, 4  start and end of f           9       result code
        1  process    5, 6  start and end of the key     10      1 if the value is a pair
        2  type       7, 8  value, whether it is null    11, 12  start (0: none) and end of the error
    """
    field_bits = unknown_count = 0
    # The scratch array is reused, so clear the key and the error of the previous line.
    parsed[5] = parsed[6] = parsed[11] = 0
    fields_start = opening_end(buf, pos, edn)
    # At the top of the loop, `pos` is at the byte before a field: the opening brace or the separator.
    pos = fields_start - 1
    while pos >= 0:
        pos, field = field_at(buf, pos + 1, edn)
        # A known field may occur only once. All unknown fields share the bit OTHER, so that one may repeat.
        if pos < 0 or (field_bits & (1 << field) and field != OTHER):
            return -1, 0
        field_bits |= 1 << field
        if field == INDEX:
            pos, parsed[0] = integer_at(buf, pos)
        elif field == TIME:
            pos, line_time[0], time_form = time_at(buf, pos)
            field_bits |= 1 << time_form
        elif field == PROCESS:
            pos, parsed[1] = integer_at(buf, pos)
            if parsed[1] < 0:
                return -1, 0
        elif field == TYPE:
            pos, begin, end = _parse_word(buf, pos, edn)
            parsed[2] = _parse_type(buf, begin, end)
            if parsed[2] < 0:
                return -1, 0
        elif field == F:
            pos, parsed[3], parsed[4] = _parse_word(buf, pos, edn)
        elif field == VALUE:
            pos, begin, end, parsed[7], null, parsed[9], parsed[10] = _parse_value(buf, pos, edn)
            parsed[8] = null
            if begin < end:
                if parsed[5] < parsed[6]:
                    return -1, 0  # the line already has a key field
                parsed[5], parsed[6] = begin, end
        elif field == KEY and not edn and parsed[5] == parsed[6]:
            parsed[5], pos = pos, _key_end(buf, pos)
            parsed[6] = pos
        elif field == OTHER:
            pos, unknown_count = any_value_end(buf, pos, edn), unknown_count + 1
        elif field in (EXT, NODE, ERROR):
            pos, begin = _parse_optional_field(buf, pos, edn, field)
            if begin:
                parsed[11], parsed[12] = begin, pos
        else:
            return -1, 0
        # After the field's value, either the map closes or a separator follows.
        pos = pos if edn else skip_spaces(buf, pos)
        if byte_at(buf, pos, BRACE_END) >= 0:
            return closing_end(buf, pos, edn, fields_start, unknown_count), field_bits
        if byte_at(buf, pos, COMMA) < 0 or (edn and byte_at(buf, pos + 1, BLANK) < 0):
            return -1, 0
        pos += edn  # skip the space after EDN's comma
    return -1, 0


@njit(cache=True, nogil=True, _nrt=False)
def _parse_lines(buf, i, edn, first_position, columns, line_start, errors, op_names, time, parsed, line_time, counts, table, starts, ends):  # type: ignore[no-untyped-def]
    """Parse lines from i on, until the end or until the key table is full. Return the next line to parse, or -1 if one is unusual."""
    kind, f, process, key, value, null, result = columns
    while i < len(kind) and counts[KEYS] < len(starts):
        next_pos, field_bits = _parse_line(buf, line_start[i], edn, parsed, line_time)
        earlier_fields = counts[FIELDS]
        if next_pos < 0:
            # The line is outside the grammar. If it may be the nemesis's, mark it with process -1 for the caller to decode.
            next_pos = nemesis_line_end(buf, line_start[i])
            if next_pos < 0:
                return -1
            process[i], key[i], f[i] = -1, 0, 0
        # A client's line must have the required fields, agree with earlier lines on the optional ones, and have its
        # position as its index.
        elif (
            field_bits & REQUIRED_FIELDS != REQUIRED_FIELDS
            or (earlier_fields and (field_bits ^ earlier_fields) & ALL_OR_NONE_FIELDS)
            or (field_bits & (1 << INDEX) and parsed[0] != first_position + i)
        ):
            return -1
        else:
            f_number = _intern_op_name(buf, parsed[3], parsed[4], op_names, counts[FS])
            if f_number < 0:
                return -1
            kind[i], process[i], f[i] = parsed[2], parsed[1], f_number
            value[i], null[i], result[i] = parsed[7], parsed[8] != 0, parsed[9]
            key[i] = intern_text(buf, parsed[5], parsed[6], table, starts, ends, counts[KEYS])
            if len(time):
                time[i] = line_time[0]
            if parsed[11]:
                error_count = counts[ERRORS]
                errors[error_count, 0], errors[error_count, 1], errors[error_count, 2], counts[ERRORS] = (
                    first_position + i,
                    parsed[11],
                    parsed[12],
                    error_count + 1,
                )
            # A text was new if it got the next free number.
            counts[KEYS] += key[i] == counts[KEYS]
            counts[FS] += f_number == counts[FS]
            # This gives PLAIN, KEYED or PAIR; a pair always has a key.
            counts[SHAPES] |= 1 << (parsed[10] + 2 * (parsed[5] < parsed[6]))
            counts[FIELDS] = earlier_fields | field_bits
        i += 1
        line_start[i] = next_pos
    return i


@njit(cache=True, nogil=True)
def parse_object_lines(buf, edn, first_position, columns, line_start, errors, op_names, time, counts):  # type: ignore[no-untyped-def]
    """Parse one piece (a range of lines) into the columns.

    Return (whether all lines are in the grammar, the starts in `buf` of the distinct keys, their ends).

    first_position  the position in the history of the piece's first line
    columns         the piece's slices of the columns kind, f, process, key, value, null and result (see `Columns`)
    line_start      gets the start of each line in `buf`; the caller sets the first
    errors          gets (position in the history, start, end) of each error
    op_names        gets the start and end of each distinct op name
    time            gets the times, unless it is empty
    counts          zeros; gets the totals at KEYS, FS (op names) and ERRORS, and the bit sets at SHAPES and FIELDS
    """
    table = np.full(2048, -1, np.int64)
    starts, ends = np.empty(1024, np.int64), np.empty(1024, np.int64)
    parsed, line_time = np.zeros(13, np.int64), np.zeros(1, np.float64)
    i = np.int64(0)
    # `_parse_lines` is compiled without allocation, so it returns here whenever the key table must grow.
    while True:
        i = _parse_lines(
            buf, i, edn, first_position, columns, line_start, errors, op_names, time, parsed, line_time, counts, table, starts, ends
        )
        if i < 0 or i == len(line_start) - 1:
            return i >= 0, starts[: counts[KEYS]].copy(), ends[: counts[KEYS]].copy()
        table, starts, ends = _grow_key_table(buf, table, starts, ends, counts[KEYS])


@njit(cache=True, nogil=True, _nrt=False)
def pair_rows(kind, process, key, pending_row, partner):  # type: ignore[no-untyped-def]
    """Pair invocations with completions: set partner[i] to the row of the other one, or -1 for an op pending at the end.

    pending_row[p] is the row of process p's pending invocation, and must be -1 at first. Return the number of invocations, or -1 if a
    process has two pending ops, completes one that it did not invoke, or completes it on another key.
    """
    invocation_count = 0
    for i in range(len(kind)):
        p = process[i]
        partner[i] = -1
        # Kind 0 is an invocation; every other kind completes the pending one.
        if kind[i] == 0:
            if pending_row[p] >= 0:
                return -1
            pending_row[p] = i
            invocation_count += 1
            continue
        invoke_row = pending_row[p]
        if invoke_row < 0 or key[invoke_row] != key[i]:
            return -1
        pending_row[p] = -1
        partner[i], partner[invoke_row] = invoke_row, i
    return invocation_count
