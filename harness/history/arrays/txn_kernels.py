"""The kernels of txn_columns.py: they parse a history of transactions into arrays in one pass.

A million transactions are 300 MB of text. As Python objects they take a minute and 10 GB; as arrays, a second. Two ideas save memory.
The first is that lists grow only at their end, so most reads of a key are prefixes of one another. Each read is compared, as bytes, with
its key's longest list so far. The read [1,2] after [1,2,3] stores only its length; [1,2,3,4] parses only the 4 and becomes the longest;
[1,9] is stored separately. The longest lists are stored once, at the end. Invariant: a read with start -1 is a prefix of its key's longest
list, which is only ever extended.

The second idea concerns micro-ops, the reads and writes of a transaction. An ok repeats those of its invocation with the reads filled in,
so it overwrites them instead of being stored too.

Every line that is accepted must mean the same to the general (pure-Python) reader, so the grammar is narrow:

    line      a map with process, type and f "txn", and optionally value, index and time (in all lines or none), any error,
              a node that is an integer or S, any ext (in EDN only nil) and other fields; each once, in any order
    value     null, or a list of micro-ops [append K V], [w K V-or-null], [r K V-or-null-or-list-of-V]
    K, V      an integer of at most 18 digits; S: a string of printable ASCII without quotes and backslashes; in JSON anything but null

JSON may have spaces between tokens; EDN has keywords as Elle and Jepsen write it. Any other line, such as the nemesis's, gets the process
-1 and is left to the caller. `buf` is the file's bytes and `pos` a position in them (see scan.py). A text table holds interned keys or
values (`intern_text`). A negative code is UNUSUAL or TABLE_FULL. `parse_txn_lines` describes the arrays that the kernels pass around.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.code_layout import MAX_SPAN_BYTES, OFFSET_BITS, SPAN
from splitbrain.harness.history.arrays.columns import NULL, STRING
from splitbrain.harness.history.arrays.field_kernels import (
    ERROR,
    INDEX,
    KEY,
    LETTER_E,
    NODE,
    OTHER,
    PROCESS,
    TIME,
    TOKENS,
    TYPE,
    VALUE,
    F,
    any_value_end,
    are_too_many,
    classify_outcome,
    closing_end,
    field_at,
    hides_outcome,
    json_value_end,
    null_at,
    opening_end,
    record_order,
    skip_line,
    time_at,
)
from splitbrain.harness.history.arrays.scan import (
    BLANK,
    BRACE_END,
    CLOSE,
    COLON,
    COMMA,
    DOT,
    OPEN,
    QUOTE,
    as_bytes,
    byte_at,
    grow_text_table,
    integer_at,
    intern_text,
    literal_at,
    plain_string_end,
    skip_spaces,
)

UNUSUAL, TABLE_FULL = -1, -2  # returned instead of a position: not in the grammar; a text table must grow
READ, APPEND, WRITE = 0, 1, 2
NULL_LENGTH, SCALAR = -1, -2  # in the column `length`: the value is null; it is not a list
MOPS, ELEMENTS, KEYS, STRINGS, ERRORS, SKIPPED, FIELDS = range(7)  # indices in `counts`
_INVOKE, _OK, _FAIL, _INFO = as_bytes("invoke"), as_bytes("ok"), as_bytes("fail"), as_bytes("info")
_TXN, _APPEND = as_bytes("txn"), as_bytes("append")
TEXT, TEXT_END, LENGTH = range(3)  # the columns of `longest`: start and end in `buf`, and number of elements
CALL_SLOTS = 4096  # for pending invocations, by process; a collision only keeps an invocation's micro-ops in memory
REQUIRED_FIELDS = (1 << PROCESS) | (1 << TYPE) | (1 << F)
ALL_OR_NONE_FIELDS = (1 << INDEX) | (1 << TIME)  # in all lines or in none


@njit(cache=True, nogil=True, _nrt=False)
def _word_end(buf, pos, edn, word):  # type: ignore[no-untyped-def]
    """Return the position after `word` as a keyword (EDN) or a string (JSON), or -1. The caller checks what follows."""
    if edn:
        return literal_at(buf, byte_at(buf, pos, COLON), word)
    return byte_at(buf, literal_at(buf, byte_at(buf, pos, QUOTE), word), QUOTE)


@njit(cache=True, nogil=True, _nrt=False)
def _token_end(buf, pos, edn, counts):  # type: ignore[no-untyped-def]
    """Return (the position after a key or value or -1, its value if it is an integer and else STRING)."""
    end, number = integer_at(buf, pos)
    if 0 <= end < len(buf) and buf[end] != DOT and (buf[end] | 32) != LETTER_E:
        return end, number
    end = plain_string_end(buf, pos)
    if end < 0 and not edn and 0 <= pos < len(buf) and buf[pos] != 110:  # n
        end = json_value_end(buf, pos)
        counts[FIELDS] |= 1 << TOKENS
    return end, STRING


@njit(cache=True, nogil=True, _nrt=False)
def _parse_scalar(buf, pos, edn, counts, table, starts, ends):  # type: ignore[no-untyped-def]
    """Parse an integer, or intern any other value. Return (the position after it or a negative code, the encoded value)."""
    end, number = _token_end(buf, pos, edn, counts)
    if end < 0 or number != STRING:
        return end, number
    if counts[STRINGS] >= len(starts):
        return TABLE_FULL, 0
    number = intern_text(buf, pos, end, table, starts, ends, counts[STRINGS])
    if number == counts[STRINGS]:
        counts[STRINGS] += 1
    return end, STRING + number


@njit(cache=True, nogil=True, _nrt=False)
def _parse_elements(buf, pos, separator, counts, elements, strings):  # type: ignore[no-untyped-def]
    """Append a list's elements to `elements`. Return (the position after the list, their number, whether all are integers)."""
    first_element, all_integers = counts[ELEMENTS], True
    while True:
        if separator != BLANK:  # not in EDN, where `_parse_list` counts each space as a separator
            pos = skip_spaces(buf, pos)
        pos, value = _parse_scalar(buf, pos, separator == BLANK, counts, *strings)
        all_integers = all_integers and value < STRING
        if separator != BLANK:
            pos = skip_spaces(buf, pos)
        if pos < 0 or pos >= len(buf) or counts[ELEMENTS] >= len(elements):
            return min(pos, -1), 0, False  # passes TABLE_FULL on; any other failure becomes -1
        elements[counts[ELEMENTS]] = value
        counts[ELEMENTS] += 1
        if buf[pos] == CLOSE:
            return pos + 1, counts[ELEMENTS] - first_element, all_integers
        if buf[pos] != separator:
            return -1, 0, False
        pos += 1


@njit(cache=True, nogil=True, _nrt=False)
def _parse_list(buf, pos, separator, counts, elements, longest, strings):  # type: ignore[no-untyped-def]
    """Parse a list after its opening bracket. Return (the position after it, the start of its elements, their number).

    `longest` describes the longest list of integers that was read from this key so far (TEXT, TEXT_END, LENGTH). The returned start is -1
    if this list is a prefix of that one, or has just replaced it.
    """
    if pos < len(buf) and buf[pos] == CLOSE:
        return pos + 1, 0, 0
    # Find the common prefix with the longest list's text, counting the separators in it.
    longest_start, longest_bytes, common_bytes, separator_count = longest[TEXT], longest[TEXT_END] - longest[TEXT], 0, 0
    limit = min(longest_bytes, len(buf) - pos)
    while common_bytes < limit and buf[np.uint64(pos + common_bytes)] == buf[np.uint64(longest_start + common_bytes)]:
        separator_count += buf[np.uint64(pos + common_bytes)] == separator
        common_bytes += 1
    if pos + common_bytes == len(buf):
        return -1, 0, 0
    # A prefix must end at an element boundary: [1,2] is not a prefix of [1,23].
    if (
        longest_bytes > 0
        and buf[pos + common_bytes] == CLOSE
        and (common_bytes == longest_bytes or buf[longest_start + common_bytes] == separator)
    ):
        return pos + common_bytes + 1, -1, separator_count + 1
    # If the list extends the longest one, parse only the new elements. Otherwise store all of them.
    start, extends_longest = (
        counts[ELEMENTS],
        longest_bytes == 0 or (common_bytes == longest_bytes and buf[pos + common_bytes] == separator),
    )
    begin = pos + longest_bytes + 1 if extends_longest and longest_bytes > 0 else pos
    # This runs at most twice; the second round stores a list that turned out to contain strings.
    while True:
        next_pos, length, all_integers = _parse_elements(buf, begin, separator, counts, elements, strings)
        if next_pos < 0 or not extends_longest:
            return next_pos, start, length
        counts[ELEMENTS] = start  # discard them: `parse_txn_lines` stores the longest lists last
        if all_integers:
            longest[TEXT], longest[TEXT_END] = pos, next_pos - 1
            longest[LENGTH] += length
            return next_pos, -1, longest[LENGTH]
        begin, extends_longest = pos, False  # lists with strings are never shared, so parse it again and store it


@njit(cache=True, nogil=True, _nrt=False)
def _skip_separator(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Return the position of the next value of a vector, or -1."""
    return byte_at(buf, pos, BLANK) if edn else skip_spaces(buf, byte_at(buf, skip_spaces(buf, pos), COMMA))


@njit(cache=True, nogil=True, _nrt=False)
def _parse_micro_op(buf, pos, edn, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Append a micro-op to `mops`. Return the position before its closing bracket, or a negative code."""
    mop_f, key, value, start, length = mops
    table, starts, ends, longest = keys
    separator = BLANK if edn else COMMA
    mop = counts[MOPS]
    if mop >= len(mop_f) or pos + 3 >= len(buf):
        return -1
    # The name. The position is at its opening quote or colon, so the next byte tells r, w and append apart.
    if buf[pos + 1] == 114:  # r
        f, pos = READ, pos + (2 if edn else 3)
        if not edn and buf[pos - 1] != QUOTE:
            return -1
    elif buf[pos + 1] == 119:  # w
        f, pos = WRITE, pos + (2 if edn else 3)
        if not edn and buf[pos - 1] != QUOTE:
            return -1
    else:
        f, pos = APPEND, _word_end(buf, pos, edn, _APPEND)
    # The key, which is interned by its text.
    begin = pos = _skip_separator(buf, pos, edn)
    if pos < 0 or pos >= len(buf):
        return -1
    pos = _token_end(buf, pos, edn, counts)[0]
    end, pos = pos, _skip_separator(buf, pos, edn)
    if pos < 0 or pos >= len(buf):
        return -1
    if counts[KEYS] >= len(starts):
        return TABLE_FULL
    key_number = intern_text(buf, begin, end, table, starts, ends, counts[KEYS])
    if key_number == counts[KEYS]:
        counts[KEYS] += 1
    # The value: a list (reads only), null (not for appends), or else any other.
    mop_f[mop], key[mop], value[mop], start[mop], length[mop] = f, key_number, NULL, 0, NULL_LENGTH
    if buf[pos] == OPEN and f == READ:
        pos, start[mop], length[mop] = _parse_list(buf, pos + 1, separator, counts, elements, longest[key_number], strings)
    elif buf[pos] == 110 and f != APPEND:  # n
        pos = null_at(buf, pos, edn)
    else:
        length[mop] = SCALAR
        pos, value[mop] = _parse_scalar(buf, pos, edn, counts, *strings)
    counts[MOPS] += 1
    return pos


@njit(cache=True, nogil=True, _nrt=False)
def _parse_micro_ops(buf, pos, edn, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Append a list of micro-ops to `mops`. Return the position after it, or a negative code."""
    name_prefix = COLON if edn else QUOTE
    pos = pos if edn else skip_spaces(buf, pos)
    if pos < len(buf) and buf[pos] == CLOSE:
        return pos + 1
    while True:
        pos = byte_at(buf, pos, OPEN)
        pos = pos if edn else skip_spaces(buf, pos)
        if pos < 0 or pos >= len(buf) or buf[pos] != name_prefix:
            return -1
        pos = _parse_micro_op(buf, pos, edn, counts, mops, keys, strings, elements)
        if pos == TABLE_FULL:
            return TABLE_FULL
        pos = byte_at(buf, pos, CLOSE) if edn else skip_spaces(buf, byte_at(buf, skip_spaces(buf, pos), CLOSE))
        if pos < 0 or pos >= len(buf):
            return -1
        if buf[pos] == CLOSE:
            return pos + 1
        pos = _skip_separator(buf, pos, edn)


@njit(cache=True, nogil=True, _nrt=False)
def _parse_type(buf, pos, edn):  # type: ignore[no-untyped-def]
    """Parse a type. Return (the position after it or -1, its index in TYPES)."""
    next_pos = _word_end(buf, pos, edn, _INVOKE)
    if next_pos >= 0:
        return next_pos, 0
    next_pos = _word_end(buf, pos, edn, _OK)
    if next_pos >= 0:
        return next_pos, 1
    next_pos = _word_end(buf, pos, edn, _FAIL)
    if next_pos >= 0:
        return next_pos, 2
    return _word_end(buf, pos, edn, _INFO), 3


@njit(cache=True, nogil=True, _nrt=False)
def _parse_node(buf, pos):  # type: ignore[no-untyped-def]
    """Parse a plain string or an integer. Return (the position after it or -1, the SPAN of its text without quotes: see codes.py)."""
    end, quotes = max(plain_string_end(buf, pos), integer_at(buf, pos)[0]), np.int64(buf[pos] == QUOTE)
    length = end - pos - 2 * quotes
    return (end if length <= MAX_SPAN_BYTES else -1), SPAN + (length << OFFSET_BITS) + pos + quotes


@njit(cache=True, nogil=True, _nrt=False)
def _parse_line(buf, pos, edn, parsed, line_time, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Parse one line into `parsed`, and its time into line_time[0]. Return the position after it, or a negative code.

    The entries of `parsed` are:

        0  type       2  first micro-op             4, 5  start and end (0: none) of the error    7  index
        1  process    3  their number (-1: null)    6     bit set of the line's fields            8  stamp
                                                                                                  9  node
    """
    field_bits = unknown_count = 0
    parsed[2], parsed[3], parsed[5], parsed[9] = counts[MOPS], -1, 0, 0
    fields_start = opening_end(buf, pos, edn)
    # At the top of the loop, `pos` is at the byte before a field: the opening brace or the separator.
    pos = fields_start - 1
    while pos >= 0:
        pos, field = field_at(buf, pos + 1, edn)
        # A known field may occur only once. All unknown fields share the bit OTHER, so that one may repeat.
        if pos < 0 or pos >= len(buf) or (field_bits & (1 << field) and field != OTHER):
            return -1
        field_bits |= 1 << field
        if field == TIME:
            pos, line_time[0], parsed[8], time_form = time_at(buf, pos)
            field_bits |= 1 << time_form
        elif field == INDEX:
            pos, parsed[7] = integer_at(buf, pos)
        elif field == PROCESS:
            pos, parsed[1] = integer_at(buf, pos)
            if parsed[1] < 0:
                return -1
        elif field == TYPE:
            pos, parsed[0] = _parse_type(buf, pos, edn)
        elif field == F:
            pos = _word_end(buf, pos, edn, _TXN)
        elif field == VALUE:
            if buf[pos] == OPEN:
                pos = _parse_micro_ops(buf, pos + 1, edn, counts, mops, keys, strings, elements)
                parsed[3] = counts[MOPS] - parsed[2]
            else:
                pos = null_at(buf, pos, edn)
        elif field >= OTHER:
            field_bits |= classify_outcome(buf, pos, edn, field)
            pos, unknown_count = any_value_end(buf, pos, edn), unknown_count + (field == OTHER)
        elif field == KEY:
            return -1
        else:
            # Error, node or ext. All may be null; a node may be a plain string or an integer, and an error or, in JSON, an ext any value.
            next_pos = null_at(buf, pos, edn)
            if next_pos < 0 and field == NODE:
                next_pos, parsed[9] = _parse_node(buf, pos)
            elif next_pos < 0 and (field == ERROR or not edn):
                next_pos = any_value_end(buf, pos, edn)
                if field == ERROR:
                    parsed[4], parsed[5] = pos, next_pos
            pos = next_pos
        if pos < 0:
            return TABLE_FULL if pos == TABLE_FULL else -1
        # After the field's value, either the map closes or a separator follows.
        pos = pos if edn else skip_spaces(buf, pos)
        if byte_at(buf, pos, BRACE_END) >= 0:
            parsed[6] = field_bits
            is_usual = field_bits & REQUIRED_FIELDS == REQUIRED_FIELDS and not hides_outcome(field_bits, parsed[0], parsed[3] >= 0)
            return closing_end(buf, pos, edn, fields_start, unknown_count) if is_usual else -1
        if byte_at(buf, pos, COMMA) < 0 or (edn and byte_at(buf, pos + 1, BLANK) < 0):
            return -1
        pos += edn  # skip the space after EDN's comma
    return -1


@njit(cache=True, nogil=True, _nrt=False)
def _repeats_mops(invoke_first_mop, completion_first_mop, size, f, key, value, length):  # type: ignore[no-untyped-def]
    """Return whether the completion repeats each of the invocation's first `size` micro-ops, at the same place.

    One that is invoked with null gets its value only on completion. Of a read that is invoked with elements, only their number is compared.
    """
    for j in range(size):
        invoked, completed = invoke_first_mop + j, completion_first_mop + j
        has_other_value = (value[invoked] != NULL) & (value[invoked] != value[completed])
        has_other_length = (length[invoked] > 0) & (length[invoked] != length[completed])
        if (f[invoked] != f[completed]) | (key[invoked] != key[completed]) | has_other_value | has_other_length:
            return False
    return True


@njit(cache=True, nogil=True, _nrt=False)
def _replace_call(i, pending_lines, kind, process, line_first_mop, line_mop_count, counts, mops):  # type: ignore[no-untyped-def]
    """Remember line i if it is an invocation. If it is an ok that matches its invocation, move its micro-ops over those."""
    f, key, value, start, length = mops
    # Take the process's pending invocation from its slot. Processes can share a slot, so the process is compared below.
    slot = process[i] & (len(pending_lines) - 1)
    invoke_line, pending_lines[slot] = pending_lines[slot], i if kind[i] == 0 else -1
    if (
        kind[i] != 1
        or invoke_line < 0
        or process[invoke_line] != process[i]
        or line_mop_count[invoke_line] != line_mop_count[i]
        or line_mop_count[i] <= 0
    ):
        return
    invoke_first_mop, ok_first_mop = line_first_mop[invoke_line], line_first_mop[i]
    if _repeats_mops(invoke_first_mop, ok_first_mop, line_mop_count[i], f, key, value, length):
        for j in range(line_mop_count[i]):
            dest, src = np.uint64(invoke_first_mop + j), np.uint64(ok_first_mop + j)
            f[dest], key[dest], value[dest], start[dest], length[dest] = f[src], key[src], value[src], start[src], length[src]
        # The ok's micro-ops were the last ones stored, so their space can be reused.
        line_first_mop[i], counts[MOPS] = invoke_first_mop, ok_first_mop


@njit(cache=True, nogil=True, _nrt=False)
def _parse_lines(buf, i, edn, first_line, columns, errors, parsed, line_time, pending_lines, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Parse lines from i on. Return (the next line to parse, why it stopped: UNUSUAL, TABLE_FULL, or 0 at the end)."""
    kind, process, line_first_mop, line_mop_count, line_start, order, stamp, node = columns
    while i < len(kind):
        mops_before = counts[MOPS]
        next_pos = _parse_line(buf, line_start[i], edn, parsed, line_time, counts, mops, keys, strings, elements)
        if next_pos < 0:
            counts[MOPS] = mops_before  # undo the partly parsed line
            if next_pos == TABLE_FULL:
                return i, TABLE_FULL
            next_pos, is_nemesis = skip_line(buf, line_start[i])
            counts[SKIPPED] += not is_nemesis
            if are_too_many(counts[SKIPPED], i, edn):
                return i, UNUSUAL
            kind[i], process[i], line_first_mop[i], line_mop_count[i] = 0, -1, mops_before, 0
        elif counts[FIELDS] & REQUIRED_FIELDS and (parsed[6] ^ counts[FIELDS]) & ALL_OR_NONE_FIELDS:
            return i, UNUSUAL
        else:
            counts[FIELDS] |= record_order(order, i, first_line + i, parsed[6], parsed[7], line_time[0])
            kind[i], process[i], line_first_mop[i], line_mop_count[i], stamp[i] = parsed[0], parsed[1], parsed[2], parsed[3], parsed[8]
            if parsed[9]:  # the column is otherwise not touched, so that it takes no memory
                node[i] = parsed[9]
            if parsed[5]:
                error_count = counts[ERRORS]
                errors[error_count, 0], errors[error_count, 1], errors[error_count, 2], counts[ERRORS] = (
                    first_line + i, parsed[4], parsed[5], error_count + 1,
                )  # fmt: skip
            _replace_call(i, pending_lines, kind, process, line_first_mop, line_mop_count, counts, mops)
        i += 1
        line_start[i] = next_pos
    return i, 0


@njit(cache=True, nogil=True)
def parse_txn_lines(buf, edn, first_line, first_element, columns, errors, counts, mops, elements, capacity):  # type: ignore[no-untyped-def]
    """Parse one piece (a range of lines).

    Return (False if it gave up, starts and ends in `buf` of the keys, starts and ends of the strings).

    first_line     the position of the piece's first line in the whole history
    first_element  where the piece's `elements` begin in the array of all pieces
    columns        per line: kind, process, first micro-op, their number, start in `buf` (the caller sets the first), order, stamp, node
    errors         gets (line, start, end) of each error
    counts         zeros; gets the totals at MOPS, ELEMENTS, KEYS, STRINGS, ERRORS and SKIPPED, and the bit set of FIELDS
    mops           per micro-op: f, key, value, start, length, as in TxnColumns
    elements       gets the elements of lists
    capacity       the initial capacity of the text tables, a power of two
    """
    # Two tables for `intern_text`: (table, starts, ends). `keys` also has each key's longest list.
    keys = (
        np.full(2 * capacity, -1, np.int64), np.empty(capacity, np.int64), np.empty(capacity, np.int64), np.zeros((capacity, 3), np.int64),
    )  # fmt: skip
    strings = (np.full(2 * capacity, -1, np.int64), np.empty(capacity, np.int64), np.empty(capacity, np.int64))
    parsed, line_time, pending_lines = np.zeros(10, np.int64), np.zeros(1, np.float64), np.full(CALL_SLOTS, -1, np.int64)
    i = np.int64(0)
    # `_parse_lines` is compiled without allocation, so it returns here whenever a text table must grow.
    while True:
        i, stop_reason = _parse_lines(
            buf, i, edn, first_line, columns, errors, parsed, line_time, pending_lines, counts, mops, keys, strings, elements
        )
        if stop_reason != TABLE_FULL:
            break
        if counts[KEYS] >= len(keys[1]):
            table, starts, ends = grow_text_table(buf, counts[KEYS], keys[0], keys[1], keys[2])
            keys = (table, starts, ends, np.concatenate((keys[3], np.zeros_like(keys[3]))))
        else:
            strings = grow_text_table(buf, counts[STRINGS], strings[0], strings[1], strings[2])
    # Store each key's longest list, and point the reads that are its prefixes at it.
    longest, longest_first_element = keys[3], np.empty(counts[KEYS], np.int64)
    for k in range(counts[KEYS]):
        longest_first_element[k] = counts[ELEMENTS]
        if longest[k, LENGTH] and _parse_elements(buf, longest[k, TEXT], BLANK if edn else COMMA, counts, elements, strings)[0] < 0:
            stop_reason = UNUSUAL
    _, key, _, start, _ = mops
    for m in range(counts[MOPS]):
        start[m] = first_element + (longest_first_element[key[m]] if start[m] < 0 else start[m])
    return stop_reason == 0, keys[1], keys[2], strings[1], strings[2]


@njit(cache=True, nogil=True)
def pair_txn_lines(kind, process, line_mop_count, pending_txn, invoke_line, ended_by, completion_line, outcome, source_line, never):  # type: ignore[no-untyped-def]
    """Pair lines into transactions. Return their number, or -1 if the lines do not pair up or a needed value is null.

    kind, process                 per line; kinds are 0 invoke, 1 ok, 2 fail, 3 info
    line_mop_count                per line: the number of its micro-ops; -1 if its value is null
    pending_txn                   per process: its pending transaction; -1 at first
    invoke_line, completion_line  per transaction: get its two lines; -1 without a completion
    ended_by                      per transaction: gets the line of its ok or fail, or else the value `never`
    outcome                       per transaction: gets the kind of its completion
    source_line                   per transaction: gets the line whose micro-ops represent it
    """
    txn_count = 0
    for i in range(len(kind)):
        p = process[i]
        if p < 0:
            continue
        txn = pending_txn[p]
        if kind[i] == 0:
            if txn >= 0:
                return -1
            pending_txn[p] = txn_count
            # Until it completes, a transaction counts as info and has the micro-ops of its invocation.
            invoke_line[txn_count], ended_by[txn_count], completion_line[txn_count], outcome[txn_count], source_line[txn_count] = (
                i,
                never,
                -1,
                3,
                i,
            )
            txn_count += 1
            continue
        if txn < 0:
            return -1
        pending_txn[p] = -1
        completion_line[txn], outcome[txn] = i, kind[i]
        # After an info the transaction may still take effect, so only an ok or a fail ends it.
        if kind[i] != 3:
            ended_by[txn] = i
        # An ok, or an info with a value, supplies the micro-ops.
        if kind[i] == 1 or (kind[i] == 3 and line_mop_count[i] >= 0):
            source_line[txn] = i
    for txn in range(txn_count):
        if line_mop_count[source_line[txn]] < 0:
            return -1
    return txn_count


@njit(cache=True, nogil=True)
def completions_match(invoke_line, completion_line, outcome, line_first_mop, line_mop_count, f, key, value, length):  # type: ignore[no-untyped-def]
    """Return whether the completions match their invocations.

    An ok or info must repeat each micro-op of its invocation at the same place. A fail must not have micro-ops if its invocation has none.
    """
    for txn in range(len(invoke_line)):
        if completion_line[txn] < 0 or line_mop_count[completion_line[txn]] < 0:
            continue
        if outcome[txn] == 2:
            if line_mop_count[invoke_line[txn]] == 0 and line_mop_count[completion_line[txn]] > 0:
                return False
            continue
        invoke_first_mop, completion_first_mop, invoked_count = (
            line_first_mop[invoke_line[txn]],
            line_first_mop[completion_line[txn]],
            max(0, line_mop_count[invoke_line[txn]]),
        )
        common_count = min(invoked_count, line_mop_count[completion_line[txn]])
        # If both share their micro-ops, `_replace_call` has compared them already.
        if invoke_first_mop != completion_first_mop and not _repeats_mops(
            invoke_first_mop, completion_first_mop, common_count, f, key, value, length
        ):
            return False
        # A shorter completion may lack only reads, and writes without a value.
        for mop in range(invoke_first_mop + common_count, invoke_first_mop + invoked_count):
            if f[mop] != READ and value[mop] != NULL:
                return False
    return True
