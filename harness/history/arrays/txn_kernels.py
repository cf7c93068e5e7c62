"""The kernels of txn_columns.py: they parse a history of transactions into arrays in one pass.

A million transactions are 300 MB of text. As Python objects they take a minute and 10 GB; as arrays, a second. Two ideas save memory.

The first is that lists grow only at their end, so most reads of a key are prefixes of one another. Each read is compared, as bytes, with
its key's longest list so far. The read [1,2] after [1,2,3] stores only its length; [1,2,3,4] parses only the 4 and becomes the longest;
[1,9] is stored separately. The longest lists are stored once, at the end. Invariant: a read with start -1 is a prefix of its key's longest
list, which is only ever extended.

The second idea concerns micro-ops, the reads and writes of a transaction. An ok repeats those of its invocation with the reads filled in,
so it overwrites them instead of being stored too.

Every line that is accepted must mean the same to the general (pure-Python) reader, so the grammar is narrow:

    line      a map with process, type, f "txn" and value, and optionally index and time (in all lines or none), any error,
              node S, ext null and other fields; each once, in any order
    value     null, or a list of micro-ops [append K V], [w K V-or-null], [r K V-or-null-or-list-of-V]
    K, V      an integer of at most 18 digits, or S: a string of printable ASCII without quotes and backslashes

JSON may have spaces between tokens; EDN has keywords as Elle and Jepsen write it. Any other line that may be the nemesis's gets the process
-1 and is left to the caller. `buf` is the file's bytes and `pos` a position in them (see scan.py). A text table holds interned keys or
strings (`intern_text`). A negative code is UNUSUAL or TABLE_FULL. `parse_txn_lines` describes the arrays that the kernels pass around.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.columns import NULL, STRING
from splitbrain.harness.history.arrays.field_kernels import (
    ERROR,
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
    BRACE_END,
    CLOSE,
    COLON,
    COMMA,
    OPEN,
    QUOTE,
    as_bytes,
    byte_at,
    integer_at,
    intern_text,
    literal_at,
    plain_string_end,
    skip_spaces,
)

UNUSUAL, TABLE_FULL = -1, -2  # returned instead of a position: not in the grammar; a text table must grow
READ, APPEND, WRITE = 0, 1, 2
NULL_LENGTH, SCALAR = -1, -2  # in the column `length`: the value is null; it is not a list
MOPS, ELEMENTS, KEYS, STRINGS, ERRORS, FIELDS = range(6)  # indices in `counts`
_INVOKE, _OK, _FAIL, _INFO = as_bytes("invoke"), as_bytes("ok"), as_bytes("fail"), as_bytes("info")
_TXN, _APPEND = as_bytes("txn"), as_bytes("append")
TEXT, TEXT_END, LENGTH = range(3)  # the columns of `longest`: start and end in `buf`, and number of elements
CALL_SLOTS = 4096  # for pending invocations, by process; a collision only keeps an invocation's micro-ops in memory
REQUIRED_FIELDS = (1 << PROCESS) | (1 << TYPE) | (1 << F) | (1 << VALUE)
ALL_OR_NONE_FIELDS = (1 << INDEX) | (1 << TIME)  # in all lines or in none


@njit(cache=True, nogil=True, _nrt=False)
def _word_end(d, at, edn, text):  # type: ignore[no-untyped-def]
    """Return the position after `word` as a keyword (EDN) or a string (JSON), or -1. The caller checks what follows."""
    if edn:
        return literal_at(d, byte_at(d, at, COLON), text)
    return byte_at(d, literal_at(d, byte_at(d, at, QUOTE), text), QUOTE)


@njit(cache=True, nogil=True, _nrt=False)
def _parse_scalar(d, at, counts, table, starts, ends):  # type: ignore[no-untyped-def]
    """Parse an integer, or intern a string. Return (the position after it or a negative code, the encoded value)."""
    if at < 0 or at >= len(d):
        return -1, 0
    if d[at] != QUOTE:
        return integer_at(d, at)
    end = plain_string_end(d, at)
    if end < 0:
        return -1, 0
    if counts[STRINGS] >= len(starts):
        return TABLE_FULL, 0
    number = intern_text(d, at, end, table, starts, ends, counts[STRINGS])
    if number == counts[STRINGS]:
        counts[STRINGS] += 1
    return end, STRING + number


@njit(cache=True, nogil=True, _nrt=False)
def _parse_elements(d, at, separator, counts, elements, strings):  # type: ignore[no-untyped-def]
    """Append a list's elements to `elements`. Return (the position after the list, their number, whether all are integers)."""
    first, all_integers = counts[ELEMENTS], True
    while True:
        if separator != BLANK:  # not in EDN, where `_parse_list` counts each space as a separator
            at = skip_spaces(d, at)
        all_integers = all_integers and at < len(d) and d[at] != QUOTE
        at, value = _parse_scalar(d, at, counts, *strings)
        if separator != BLANK:
            at = skip_spaces(d, at)
        if at < 0 or at >= len(d) or counts[ELEMENTS] >= len(elements):
            return min(at, -1), 0, False  # passes TABLE_FULL on; any other failure becomes -1
        elements[counts[ELEMENTS]] = value
        counts[ELEMENTS] += 1
        if d[at] == CLOSE:
            return at + 1, counts[ELEMENTS] - first, all_integers
        if d[at] != separator:
            return -1, 0, False
        at += 1


@njit(cache=True, nogil=True, _nrt=False)
def _parse_list(d, at, separator, counts, elements, longest, strings):  # type: ignore[no-untyped-def]
    """Parse a list after its opening bracket. Return (the position after it, the start of its elements, their number).

    `longest` describes the longest list of integers that was read from this key so far (TEXT, TEXT_END, LENGTH). The returned start is -1
    if this list is a prefix of that one, or has just replaced it.
    """
    if at < len(d) and d[at] == CLOSE:
        return at + 1, 0, 0
    # Find the common prefix with the longest list's text, counting the separators in it.
    base, size, same, separators = longest[TEXT], longest[TEXT_END] - longest[TEXT], 0, 0
    limit = min(size, len(d) - at)
    while same < limit and d[np.uint64(at + same)] == d[np.uint64(base + same)]:
        separators += d[np.uint64(at + same)] == separator
        same += 1
    if at + same == len(d):
        return -1, 0, 0
    # A prefix must end at an element boundary: [1,2] is not a prefix of [1,23].
    if size > 0 and d[at + same] == CLOSE and (same == size or d[base + same] == separator):
        return at + same + 1, -1, separators + 1
    # If the list extends the longest one, parse only the new elements. Otherwise store all of them.
    start, grows = counts[ELEMENTS], size == 0 or (same == size and d[at + same] == separator)
    begin = at + size + 1 if grows and size > 0 else at
    # This runs at most twice; the second round stores a list that turned out to contain strings.
    while True:
        past, length, all_integers = _parse_elements(d, begin, separator, counts, elements, strings)
        if past < 0 or not grows:
            return past, start, length
        counts[ELEMENTS] = start  # discard them: `parse_txn_lines` stores the longest lists last
        if all_integers:
            longest[TEXT], longest[TEXT_END] = at, past - 1
            longest[LENGTH] += length
            return past, -1, longest[LENGTH]
        begin, grows = at, False  # lists with strings are never shared, so parse it again and store it


@njit(cache=True, nogil=True, _nrt=False)
def _skip_separator(d, at, edn):  # type: ignore[no-untyped-def]
    """Return the position of the next value of a vector, or -1."""
    return byte_at(d, at, BLANK) if edn else skip_spaces(d, byte_at(d, skip_spaces(d, at), COMMA))


@njit(cache=True, nogil=True, _nrt=False)
def _parse_micro_op(d, at, edn, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Append a micro-op to `mops`. Return the position before its closing bracket, or a negative code."""
    fs, key, value, start, length = mops
    table, starts, ends, longest = keys
    separator = BLANK if edn else COMMA
    m = counts[MOPS]
    if m >= len(fs) or at + 3 >= len(d):
        return -1
    # The name. The position is at its opening quote or colon, so the next byte tells r, w and append apart.
    if d[at + 1] == 114:  # r
        f, at = READ, at + (2 if edn else 3)
        if not edn and d[at - 1] != QUOTE:
            return -1
    elif d[at + 1] == 119:  # w
        f, at = WRITE, at + (2 if edn else 3)
        if not edn and d[at - 1] != QUOTE:
            return -1
    else:
        f, at = APPEND, _word_end(d, at, edn, _APPEND)
    # The key, which is interned by its text.
    begin = at = _skip_separator(d, at, edn)
    if at < 0 or at >= len(d):
        return -1
    at = plain_string_end(d, at) if d[at] == QUOTE else integer_at(d, at)[0]
    end, at = at, _skip_separator(d, at, edn)
    if at < 0 or at >= len(d):
        return -1
    if counts[KEYS] >= len(starts):
        return TABLE_FULL
    number = intern_text(d, begin, end, table, starts, ends, counts[KEYS])
    if number == counts[KEYS]:
        counts[KEYS] += 1
    # The value: a list (reads only), null (not for appends), or else an integer or string.
    fs[m], key[m], value[m], start[m], length[m] = f, number, NULL, 0, NULL_LENGTH
    if d[at] == OPEN and f == READ:
        at, start[m], length[m] = _parse_list(d, at + 1, separator, counts, elements, longest[number], strings)
    elif d[at] == 110 and f != APPEND:  # n
        at = null_at(d, at, edn)
    else:
        length[m] = SCALAR
        at, value[m] = _parse_scalar(d, at, counts, *strings)
    counts[MOPS] += 1
    return at


@njit(cache=True, nogil=True, _nrt=False)
def _parse_micro_ops(d, at, edn, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Append a list of micro-ops to `mops`. Return the position after it, or a negative code."""
    mark = COLON if edn else QUOTE
    at = at if edn else skip_spaces(d, at)
    if at < len(d) and d[at] == CLOSE:
        return at + 1
    while True:
        at = byte_at(d, at, OPEN)
        at = at if edn else skip_spaces(d, at)
        if at < 0 or at >= len(d) or d[at] != mark:
            return -1
        at = _parse_micro_op(d, at, edn, counts, mops, keys, strings, elements)
        if at == TABLE_FULL:
            return TABLE_FULL
        at = byte_at(d, at, CLOSE) if edn else skip_spaces(d, byte_at(d, skip_spaces(d, at), CLOSE))
        if at < 0 or at >= len(d):
            return -1
        if d[at] == CLOSE:
            return at + 1
        at = _skip_separator(d, at, edn)


@njit(cache=True, nogil=True, _nrt=False)
def _parse_type(d, at, edn):  # type: ignore[no-untyped-def]
    """Parse a type. Return (the position after it or -1, its index in TYPES)."""
    past = _word_end(d, at, edn, _INVOKE)
    if past >= 0:
        return past, 0
    past = _word_end(d, at, edn, _OK)
    if past >= 0:
        return past, 1
    past = _word_end(d, at, edn, _FAIL)
    if past >= 0:
        return past, 2
    return _word_end(d, at, edn, _INFO), 3


@njit(cache=True, nogil=True, _nrt=False)
def _parse_line(d, at, edn, row, clock, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Parse one line into `parsed`, and its time into line_time[0]. Return the position after it, or a negative code.

    The entries of `parsed` are:

        0  type       2  first micro-op             4, 5  start and end (0: none) of the error    7  index
        1  process    3  their number (-1: null)    6     bit set of the line's fields
    """
    seen = others = 0
    row[5] = 0
    opened = opening_end(d, at, edn)
    # At the top of the loop, `pos` is at the byte before a field: the opening brace or the separator.
    at = opened - 1
    while at >= 0:
        at, field = field_at(d, at + 1, edn)
        # A known field may occur only once. All unknown fields share the bit OTHER, so that one may repeat.
        if at < 0 or at >= len(d) or (seen & (1 << field) and field != OTHER):
            return -1
        seen |= 1 << field
        if field == TIME:
            at, clock[0], time_form = time_at(d, at)
            seen |= 1 << time_form
        elif field == INDEX:
            at, row[7] = integer_at(d, at)
        elif field == PROCESS:
            at, row[1] = integer_at(d, at)
            if row[1] < 0:
                return -1
        elif field == TYPE:
            at, row[0] = _parse_type(d, at, edn)
        elif field == F:
            at = _word_end(d, at, edn, _TXN)
        elif field == VALUE:
            row[2], row[3] = counts[MOPS], -1
            if d[at] == OPEN:
                at = _parse_micro_ops(d, at + 1, edn, counts, mops, keys, strings, elements)
                row[3] = counts[MOPS] - row[2]
            else:
                at = null_at(d, at, edn)
        elif field == OTHER:
            at, others = any_value_end(d, at, edn), others + 1
        elif field == KEY:
            return -1
        else:
            # Error, node or ext. All may be null; an error may be any value, and a node a plain string.
            past = null_at(d, at, edn)
            if past < 0 and field == ERROR:
                past = any_value_end(d, at, edn)
                row[4], row[5] = at, past
            elif past < 0 and field == NODE:
                past = plain_string_end(d, at)
            at = past
        if at < 0:
            return TABLE_FULL if at == TABLE_FULL else -1
        # After the field's value, either the map closes or a separator follows.
        at = at if edn else skip_spaces(d, at)
        if byte_at(d, at, BRACE_END) >= 0:
            row[6] = seen
            return closing_end(d, at, edn, opened, others) if seen & REQUIRED_FIELDS == REQUIRED_FIELDS else -1
        if byte_at(d, at, COMMA) < 0 or (edn and byte_at(d, at + 1, BLANK) < 0):
            return -1
        at += edn  # skip the space after EDN's comma
    return -1


@njit(cache=True, nogil=True)
def _grow_text_table(d, count, table, starts, ends):  # type: ignore[no-untyped-def]
    """Return (table, starts, ends) of twice the capacity, holding the same texts under the same numbers."""
    size = 2 * len(starts)
    starts, ends = np.concatenate((starts, starts)), np.concatenate((ends, ends))
    table = np.full(2 * size, -1, np.int64)
    for number in range(count):
        intern_text(d, starts[number], ends[number], table, starts, ends, number)
    return table, starts, ends


@njit(cache=True, nogil=True, _nrt=False)
def _repeats_writes(invoked_at, completed_at, size, f, key, value):  # type: ignore[no-untyped-def]
    """Return whether the completion repeats each write among the invocation's first `size` micro-ops, at the same place.

    A write invoked with null gets its value only on completion, so it matches anything.
    """
    for j in range(size):
        a, b = invoked_at + j, completed_at + j
        if (f[a] != READ) & (value[a] != NULL) & ((f[a] != f[b]) | (key[a] != key[b]) | (value[a] != value[b])):
            return False
    return True


@njit(cache=True, nogil=True, _nrt=False)
def _replace_call(i, calls, kind, process, first, count, counts, mops):  # type: ignore[no-untyped-def]
    """Remember line i if it is an invocation. If it is an ok that matches its invocation, move its micro-ops over those."""
    f, key, value, start, length = mops
    # Take the process's pending invocation from its slot. Processes can share a slot, so the process is compared below.
    slot = process[i] & (len(calls) - 1)
    call, calls[slot] = calls[slot], i if kind[i] == 0 else -1
    if kind[i] != 1 or call < 0 or process[call] != process[i] or count[call] != count[i] or count[i] <= 0:
        return
    to, m = first[call], first[i]
    if _repeats_writes(to, m, count[i], f, key, value):
        for j in range(count[i]):
            a, b = np.uint64(to + j), np.uint64(m + j)
            f[a], key[a], value[a], start[a], length[a] = f[b], key[b], value[b], start[b], length[b]
        # The ok's micro-ops were the last ones stored, so their space can be reused.
        first[i], counts[MOPS] = to, m


@njit(cache=True, nogil=True, _nrt=False)
def _parse_lines(d, i, edn, base, rows, errors, row, clock, calls, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Parse lines from i on. Return (the next line to parse, why it stopped: UNUSUAL, TABLE_FULL, or 0 at the end)."""
    kind, process, first, count, line, time = rows
    while i < len(kind):
        mops_before = counts[MOPS]
        past = _parse_line(d, line[i], edn, row, clock, counts, mops, keys, strings, elements)
        if past < 0:
            counts[MOPS] = mops_before  # undo the partly parsed line
            if past == TABLE_FULL:
                return i, TABLE_FULL
            # The line is outside the grammar. If it may be the nemesis's, mark it with process -1 for the caller to decode.
            past = nemesis_line_end(d, line[i])
            if past < 0:
                return i, UNUSUAL
            kind[i], process[i], first[i], count[i] = 0, -1, mops_before, 0
        # An index must equal the line's position, and index and time must be in all lines or in none.
        elif (row[6] & (1 << INDEX) and row[7] != base + i) or (counts[FIELDS] and (row[6] ^ counts[FIELDS]) & ALL_OR_NONE_FIELDS):
            return i, UNUSUAL
        else:
            counts[FIELDS] |= row[6]
            if len(time):
                time[i] = clock[0]
            kind[i], process[i], first[i], count[i] = row[0], row[1], row[2], row[3]
            if row[5]:
                error_count = counts[ERRORS]
                errors[error_count, 0], errors[error_count, 1], errors[error_count, 2], counts[ERRORS] = (
                    base + i,
                    row[4],
                    row[5],
                    error_count + 1,
                )
            _replace_call(i, calls, kind, process, first, count, counts, mops)
        i += 1
        line[i] = past
    return i, 0


@njit(cache=True, nogil=True)
def parse_txn_lines(d, edn, base, stored, rows, errors, counts, mops, elements, size):  # type: ignore[no-untyped-def]
    """Parse one piece (a range of lines).

    Return (whether all lines are in the grammar, starts and ends in `buf` of the keys, starts and ends of the strings).

    first_line     the position of the piece's first line in the whole history
    first_element  where the piece's `elements` begin in the array of all pieces
    columns        per line: kind, process, first micro-op, their number, start in `buf` (the caller sets the first), time (unless empty)
    errors         gets (line, start, end) of each error
    counts         zeros; gets the totals at MOPS, ELEMENTS, KEYS, STRINGS and ERRORS, and the bit set of FIELDS
    mops           per micro-op: f, key, value, start, length, as in TxnColumns
    elements       gets the elements of lists
    capacity       the initial capacity of the text tables, a power of two
    """
    # Two tables for `intern_text`: (table, starts, ends). `keys` also has each key's longest list.
    keys = (np.full(2 * size, -1, np.int64), np.empty(size, np.int64), np.empty(size, np.int64), np.zeros((size, 3), np.int64))
    strings = (np.full(2 * size, -1, np.int64), np.empty(size, np.int64), np.empty(size, np.int64))
    row, clock, calls = np.zeros(8, np.int64), np.zeros(1, np.float64), np.full(CALL_SLOTS, -1, np.int64)
    i = np.int64(0)
    # `_parse_lines` is compiled without allocation, so it returns here whenever a text table must grow.
    while True:
        i, why = _parse_lines(d, i, edn, base, rows, errors, row, clock, calls, counts, mops, keys, strings, elements)
        if why != TABLE_FULL:
            break
        if counts[KEYS] >= len(keys[1]):
            table, starts, ends = _grow_text_table(d, counts[KEYS], keys[0], keys[1], keys[2])
            keys = (table, starts, ends, np.concatenate((keys[3], np.zeros_like(keys[3]))))
        else:
            strings = _grow_text_table(d, counts[STRINGS], strings[0], strings[1], strings[2])
    # Store each key's longest list, and point the reads that are its prefixes at it.
    longest, shared = keys[3], np.empty(counts[KEYS], np.int64)
    for k in range(counts[KEYS]):
        shared[k] = counts[ELEMENTS]
        if longest[k, LENGTH] and _parse_elements(d, longest[k, TEXT], BLANK if edn else COMMA, counts, elements, strings)[0] < 0:
            why = UNUSUAL
    _, key, _, start, _ = mops
    for m in range(counts[MOPS]):
        start[m] = stored + (shared[key[m]] if start[m] < 0 else start[m])
    return why == 0, keys[1], keys[2], strings[1], strings[2]


@njit(cache=True, nogil=True)
def pair_txn_lines(kind, process, count, open_, call, ret, done, outcome, source, never):  # type: ignore[no-untyped-def]
    """Pair lines into transactions. Return their number, or -1 if the lines do not pair up or a needed value is null.

    kind, process                 per line; kinds are 0 invoke, 1 ok, 2 fail, 3 info
    line_mop_count                per line: the number of its micro-ops; -1 if its value is null
    pending_txn                   per process: its pending transaction; -1 at first
    invoke_line, completion_line  per transaction: get its two lines; -1 without a completion
    ended_by                      per transaction: gets the line of its ok or fail, or else the value `never`
    outcome                       per transaction: gets the kind of its completion
    source_line                   per transaction: gets the line whose micro-ops represent it
    """
    n = 0
    for i in range(len(kind)):
        p = process[i]
        if p < 0:
            continue
        t = open_[p]
        if kind[i] == 0:
            if t >= 0:
                return -1
            open_[p] = n
            # Until it completes, a transaction counts as info and has the micro-ops of its invocation.
            call[n], ret[n], done[n], outcome[n], source[n] = i, never, -1, 3, i
            n += 1
            continue
        if t < 0:
            return -1
        open_[p] = -1
        done[t], outcome[t] = i, kind[i]
        # After an info the transaction may still take effect, so only an ok or a fail ends it.
        if kind[i] != 3:
            ret[t] = i
        # An ok, or an info with a value, supplies the micro-ops.
        if kind[i] == 1 or (kind[i] == 3 and count[i] >= 0):
            source[t] = i
    for t in range(n):
        if count[source[t]] < 0:
            return -1
    return n


@njit(cache=True, nogil=True)
def completions_match(call, done, outcome, first, count, f, key, value):  # type: ignore[no-untyped-def]
    """Return whether the completions match their invocations.

    An ok or info must repeat each write of its invocation at the same place. A fail must not have micro-ops if its invocation has none.
    """
    for t in range(len(call)):
        if done[t] < 0 or count[done[t]] < 0:
            continue
        if outcome[t] == 2:
            if count[call[t]] == 0 and count[done[t]] > 0:
                return False
            continue
        invoked_at, completed_at, size = first[call[t]], first[done[t]], max(0, count[call[t]])
        both = min(size, count[done[t]])
        # If both share their micro-ops, `_replace_call` has compared them already.
        if invoked_at != completed_at and not _repeats_writes(invoked_at, completed_at, both, f, key, value):
            return False
        # A shorter completion may lack only reads, and writes without a value.
        for a in range(invoked_at + both, invoked_at + size):
            if f[a] != READ and value[a] != NULL:
                return False
    return True
