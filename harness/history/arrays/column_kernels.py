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
def _parse_word(d, at, edn):  # type: ignore[no-untyped-def]
    """Parse `"word"` or `:word` (lower-case letters, digits, _ and -). Return (the position after it or -1, its start, its end)."""
    if at < 0 or at >= len(d) or d[at] != (COLON if edn else QUOTE):
        return -1, 0, 0
    at += 1
    begin = at
    while at < len(d) and (LETTER_A <= d[at] <= LETTER_Z or ZERO <= d[at] <= NINE or d[at] == HYPHEN or d[at] == UNDERSCORE):
        at += 1
    if at == begin or at >= len(d) or (not edn and d[at] != QUOTE):
        return -1, 0, 0
    return (at if edn else at + 1), begin, at


@njit(cache=True, nogil=True, _nrt=False)
def _equals(d, begin, end, text):  # type: ignore[no-untyped-def]
    """Return whether buf[begin:end] equals `literal`."""
    return end - begin == len(text) and literal_at(d, begin, text) == end


@njit(cache=True, nogil=True, _nrt=False)
def _parse_type(d, begin, end):  # type: ignore[no-untyped-def]
    """Return the code of the type buf[begin:end]: 0 invoke, 1 ok, 2 fail, 3 info, or -1 for any other."""
    if _equals(d, begin, end, _INVOKE):
        return 0
    if _equals(d, begin, end, _OK):
        return 1
    if _equals(d, begin, end, _FAIL):
        return 2
    return 3 if _equals(d, begin, end, _INFO) else -1


@njit(cache=True, nogil=True, _nrt=False)
def _intern_op_name(d, begin, end, fs, count):  # type: ignore[no-untyped-def]
    """Return the number of the op name buf[begin:end], or -1 if there are too many names.

    op_names[i] holds the start and end in `buf` of name i, and `count` names are known. A new name is stored under the number `count`.
    """
    for known in range(count):
        if fs[known, 1] - fs[known, 0] == end - begin:
            same = True
            for j in range(end - begin):
                if d[begin + j] != d[fs[known, 0] + j]:
                    same = False
                    break
            if same:
                return known
    if count == len(fs):
        return -1
    fs[count, 0], fs[count, 1] = begin, end
    return count


@njit(cache=True, nogil=True, _nrt=False)
def _parse_atom(d, at, edn):  # type: ignore[no-untyped-def]
    """Parse null, true, false or an integer.

    Return (the position after it or -1, the integer, whether it is null, the result code: IS_TRUE, IS_FALSE or else NO_RESULT).
    """
    if at < 0 or at >= len(d):
        return -1, 0, False, 0
    if ZERO <= d[at] <= NINE or d[at] == MINUS:
        past, number = integer_at(d, at)
        return past, number, False, NO_RESULT
    past = null_at(d, at, edn)
    if past >= 0:
        return past, 0, True, NO_RESULT
    past = literal_at(d, at, _TRUE)
    if past >= 0:
        return past, 0, False, IS_TRUE
    return literal_at(d, at, _FALSE), 0, False, IS_FALSE


@njit(cache=True, nogil=True, _nrt=False)
def _parse_atom_or_pair(d, at, edn):  # type: ignore[no-untyped-def]
    """Parse A or the pair [I,A] of the module's grammar.

    Return what `_parse_atom` does, followed by `second_pos`. For a pair, the integer is I and `second_pos` is the position of its A.
    Otherwise `second_pos` is 0. [I,true] and [I,false] are not pairs, but a value with a result code.
    """
    if at < 0 or at >= len(d) or d[at] != OPEN:
        past, number, null, result = _parse_atom(d, at, edn)
        return past, number, null, result, 0
    past, number = integer_at(d, at + 1 if edn else skip_spaces(d, at + 1))
    second_at = byte_at(d, past, BLANK) if edn else skip_spaces(d, byte_at(d, skip_spaces(d, past), COMMA))
    past, _, _, result = _parse_atom(d, second_at, edn)
    past = past if edn else skip_spaces(d, past)
    if past < 0 or past >= len(d) or d[past] != CLOSE:
        return -1, 0, False, 0, 0
    if result == NO_RESULT:
        return past + 1, number, False, NO_RESULT, second_at
    return past + 1, number, False, result + PAIRED - 1, 0


@njit(cache=True, nogil=True, _nrt=False)
def _member_value_at(d, at, name):  # type: ignore[no-untyped-def]
    """Return the position of the value if the object member `name` is at `pos`, else -1."""
    return skip_spaces(d, byte_at(d, skip_spaces(d, literal_at(d, skip_spaces(d, at), name)), COLON))


@njit(cache=True, nogil=True, _nrt=False)
def _key_end(d, at):  # type: ignore[no-untyped-def]
    """Return the position after a key (a string or an integer), or -1."""
    return plain_string_end(d, at) if 0 <= at < len(d) and d[at] == QUOTE else integer_at(d, at)[0]


@njit(cache=True, nogil=True, _nrt=False)
def _parse_value(d, at, edn):  # type: ignore[no-untyped-def]
    """Parse an op's value, in any of its three shapes.

    Return (the position after it or -1, the key's start, the key's end, the integer, whether it is null, the result code, 1 if it is a
    pair). Without a key, the key's start equals its end.
    """
    unusual = (-1, 0, 0, 0, False, 0, 0)
    if at >= len(d):
        return unusual
    begin = end = at
    # For {"key":K,"value":A}, note where K is and move on to A.
    keyed = d[at] == BRACE and not edn
    if keyed:
        begin = _member_value_at(d, at + 1, _KEY)
        end = _key_end(d, begin)
        at = _member_value_at(d, byte_at(d, skip_spaces(d, end), COMMA), _VALUE)
    past, number, null, result, second_at = _parse_atom_or_pair(d, at, edn)
    if past < 0:
        return unusual
    if keyed:
        # The object must close here, and its value must not be a pair, which would be a second key.
        return (-1 if second_at > 0 else byte_at(d, skip_spaces(d, past), BRACE_END)), begin, end, number, null, result, 0
    if second_at == 0:
        return past, at, at, number, null, result, 0
    # A pair [I,A]: I is stored as the key, and A as the value.
    _, number, null, _ = _parse_atom(d, second_at, edn)
    begin = at + 1 if edn else skip_spaces(d, at + 1)
    return past, begin, integer_at(d, begin)[0], number, null, NO_RESULT, 1


@njit(cache=True, nogil=True, _nrt=False)
def _parse_optional_field(d, at, edn, code):  # type: ignore[no-untyped-def]
    """Parse an error, node or ext. Return (the position after it or -1, the start of a non-null error or else 0)."""
    past = null_at(d, at, edn)
    if past >= 0 or code == EXT:
        return past, 0
    if code == NODE:
        return plain_string_end(d, at), 0
    return any_value_end(d, at, edn), at


@njit(cache=True, nogil=True)
def _grow_key_table(d, table, starts, ends, keys):  # type: ignore[no-untyped-def]
    """Return (table, starts, ends) of twice the capacity, holding the same keys under the same numbers."""
    starts, ends = np.concatenate((starts, starts)), np.concatenate((ends, ends))
    table = np.full(2 * len(starts), -1, np.int64)
    for k in range(keys):
        intern_text(d, starts[k], ends[k], table, starts, ends, k)
    return table, starts, ends


@njit(cache=True, nogil=True, _nrt=False)
def _parse_line(d, at, edn, row, clock):  # type: ignore[no-untyped-def]
    """Parse one line into `parsed`, and its time into line_time[0].

    Return (the position after the line, the bit set of its fields), or (-1, 0) if it is unusual. The entries of `parsed` are:

        0  index      3, 4  start and end of f           9       result code
        1  process    5, 6  start and end of the key     10      1 if the value is a pair
        2  type       7, 8  value, whether it is null    11, 12  start (0: none) and end of the error
    """
    seen = others = 0
    # The scratch array is reused, so clear the key and the error of the previous line.
    row[5] = row[6] = row[11] = 0
    opened = opening_end(d, at, edn)
    # At the top of the loop, `pos` is at the byte before a field: the opening brace or the separator.
    at = opened - 1
    while at >= 0:
        at, code = field_at(d, at + 1, edn)
        # A known field may occur only once. All unknown fields share the bit OTHER, so that one may repeat.
        if at < 0 or (seen & (1 << code) and code != OTHER):
            return -1, 0
        seen |= 1 << code
        if code == INDEX:
            at, row[0] = integer_at(d, at)
        elif code == TIME:
            at, clock[0], time_form = time_at(d, at)
            seen |= 1 << time_form
        elif code == PROCESS:
            at, row[1] = integer_at(d, at)
            if row[1] < 0:
                return -1, 0
        elif code == TYPE:
            at, begin, end = _parse_word(d, at, edn)
            row[2] = _parse_type(d, begin, end)
            if row[2] < 0:
                return -1, 0
        elif code == F:
            at, row[3], row[4] = _parse_word(d, at, edn)
        elif code == VALUE:
            at, begin, end, row[7], null, row[9], row[10] = _parse_value(d, at, edn)
            row[8] = null
            if begin < end:
                if row[5] < row[6]:
                    return -1, 0  # the line already has a key field
                row[5], row[6] = begin, end
        elif code == KEY and not edn and row[5] == row[6]:
            row[5], at = at, _key_end(d, at)
            row[6] = at
        elif code == OTHER:
            at, others = any_value_end(d, at, edn), others + 1
        elif code in (EXT, NODE, ERROR):
            at, begin = _parse_optional_field(d, at, edn, code)
            if begin:
                row[11], row[12] = begin, at
        else:
            return -1, 0
        # After the field's value, either the map closes or a separator follows.
        at = at if edn else skip_spaces(d, at)
        if byte_at(d, at, BRACE_END) >= 0:
            return closing_end(d, at, edn, opened, others), seen
        if byte_at(d, at, COMMA) < 0 or (edn and byte_at(d, at + 1, BLANK) < 0):
            return -1, 0
        at += edn  # skip the space after EDN's comma
    return -1, 0


@njit(cache=True, nogil=True, _nrt=False)
def _parse_lines(d, i, edn, base, rows, line, errors, fs, time, row, clock, counts, table, starts, ends):  # type: ignore[no-untyped-def]
    """Parse lines from i on, until the end or until the key table is full. Return the next line to parse, or -1 if one is unusual."""
    kind, f, process, key, value, null, result = rows
    while i < len(kind) and counts[KEYS] < len(starts):
        past, seen = _parse_line(d, line[i], edn, row, clock)
        fields = counts[FIELDS]
        if past < 0:
            # The line is outside the grammar. If it may be the nemesis's, mark it with process -1 for the caller to decode.
            past = nemesis_line_end(d, line[i])
            if past < 0:
                return -1
            process[i], key[i], f[i] = -1, 0, 0
        # A client's line must have the required fields, agree with earlier lines on the optional ones, and have its
        # position as its index.
        elif (
            seen & REQUIRED_FIELDS != REQUIRED_FIELDS
            or (fields and (seen ^ fields) & ALL_OR_NONE_FIELDS)
            or (seen & (1 << INDEX) and row[0] != base + i)
        ):
            return -1
        else:
            number = _intern_op_name(d, row[3], row[4], fs, counts[FS])
            if number < 0:
                return -1
            kind[i], process[i], f[i] = row[2], row[1], number
            value[i], null[i], result[i] = row[7], row[8] != 0, row[9]
            key[i] = intern_text(d, row[5], row[6], table, starts, ends, counts[KEYS])
            if len(time):
                time[i] = clock[0]
            if row[11]:
                error_count = counts[ERRORS]
                errors[error_count, 0], errors[error_count, 1], errors[error_count, 2], counts[ERRORS] = (
                    base + i,
                    row[11],
                    row[12],
                    error_count + 1,
                )
            # A text was new if it got the next free number.
            counts[KEYS] += key[i] == counts[KEYS]
            counts[FS] += number == counts[FS]
            # This gives PLAIN, KEYED or PAIR; a pair always has a key.
            counts[SHAPES] |= 1 << (row[10] + 2 * (row[5] < row[6]))
            counts[FIELDS] = fields | seen
        i += 1
        line[i] = past
    return i


@njit(cache=True, nogil=True)
def parse_object_lines(d, edn, base, rows, line, errors, fs, time, counts):  # type: ignore[no-untyped-def]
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
    row, clock = np.zeros(13, np.int64), np.zeros(1, np.float64)
    i = np.int64(0)
    # `_parse_lines` is compiled without allocation, so it returns here whenever the key table must grow.
    while True:
        i = _parse_lines(d, i, edn, base, rows, line, errors, fs, time, row, clock, counts, table, starts, ends)
        if i < 0 or i == len(line) - 1:
            return i >= 0, starts[: counts[KEYS]].copy(), ends[: counts[KEYS]].copy()
        table, starts, ends = _grow_key_table(d, table, starts, ends, counts[KEYS])


@njit(cache=True, nogil=True, _nrt=False)
def pair_rows(kind, process, key, open_, partner):  # type: ignore[no-untyped-def]
    """Pair invocations with completions: set partner[i] to the row of the other one, or -1 for an op pending at the end.

    pending_row[p] is the row of process p's pending invocation, and must be -1 at first. Return the number of invocations, or -1 if a
    process has two pending ops, completes one that it did not invoke, or completes it on another key.
    """
    count = 0
    for i in range(len(kind)):
        p = process[i]
        partner[i] = -1
        # Kind 0 is an invocation; every other kind completes the pending one.
        if kind[i] == 0:
            if open_[p] >= 0:
                return -1
            open_[p] = i
            count += 1
            continue
        at = open_[p]
        if at < 0 or key[at] != key[i]:
            return -1
        open_[p] = -1
        partner[i], partner[at] = at, i
    return count
