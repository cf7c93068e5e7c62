"""The compiled part of txn_columns.py: parses the bytes of a history of transactions in one pass.

Why it exists  a million transactions are 300 MB of text; creating Python objects takes a minute and 10 GB, arrays a second.
Relies on      numba's cache. A list of integers that is a prefix of its key's longest list so far is compared as bytes and shares its
               elements: lists grow at their end, so most reads cost a comparison and no memory. The micro-ops of an ok take the place of
               its invocation's, which say nothing more.

Grammar        a line is a map of these fields, each once, in any order: index N (all lines or none), time I, process N, type, f "txn",
               value, any error, node S, ext null, any others. Value: null or micro-ops [f K V]: append (V integer or string), w
               (or null), r (null, integer, string, or a list of integers and strings). K: integer or string. Integers: at most 18 digits.
               Strings: of printable ASCII without quotes and backslashes. JSON, blanks where it allows them, or EDN with keywords as Elle
               and Jepsen write it. Another line that may be the nemesis's gets the process -1, and is left to the caller.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.columns import NULL, STRING
from splitbrain.harness.history.field_kernels import (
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
    any_end,
    closed_at,
    field_at,
    nemesis_end,
    null_at,
    opened_at,
    time_at,
)
from splitbrain.harness.history.scan import (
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
    literal_at,
    past_blanks,
    string_at,
    text_number,
)

UNUSUAL, FULL = -1, -2  # instead of a position: not in the grammar; a table must grow
READ, APPEND, WRITE = 0, 1, 2
NULL_LENGTH, SCALAR = -1, -2  # instead of a read's length
MOPS, ELEMENTS, KEYS, STRINGS, ERRORS, FIELDS = range(6)  # indices in `counts`
_INVOKE, _OK, _FAIL, _INFO = as_bytes("invoke"), as_bytes("ok"), as_bytes("fail"), as_bytes("info")
_TXN, _APPEND = as_bytes("txn"), as_bytes("append")
TEXT, TEXT_END, LENGTH = range(3)  # of a key's longest list
CALLS = 4096  # slots for the open invocations of processes; if two meet in one, an invocation's micro-ops stay in memory
NEEDED = (1 << PROCESS) | (1 << TYPE) | (1 << F) | (1 << VALUE)
ONCE = (1 << INDEX) | (1 << TIME)  # in all lines or in none


@njit(cache=True, nogil=True, _nrt=False)
def _word(d, at, edn, text):  # type: ignore[no-untyped-def]
    """Position after a word (a keyword in EDN, a string in JSON), or -1; the caller checks what follows."""
    if edn:
        return literal_at(d, byte_at(d, at, COLON), text)
    return byte_at(d, literal_at(d, byte_at(d, at, QUOTE), text), QUOTE)


@njit(cache=True, nogil=True, _nrt=False)
def _scalar(d, at, counts, table, starts, ends):  # type: ignore[no-untyped-def]
    """(position after an integer or string, its value)."""
    if at < 0 or at >= len(d):
        return -1, 0
    if d[at] != QUOTE:
        return integer_at(d, at)
    end = string_at(d, at)
    if end < 0:
        return -1, 0
    if counts[STRINGS] >= len(starts):
        return FULL, 0
    number = text_number(d, at, end, table, starts, ends, counts[STRINGS])
    if number == counts[STRINGS]:
        counts[STRINGS] += 1
    return end, STRING + number


@njit(cache=True, nogil=True, _nrt=False)
def _elements(d, at, separator, counts, elements, strings):  # type: ignore[no-untyped-def]
    """Store a list's elements, starting at the first one: (position after the closing bracket, their number, whether all are integers)."""
    first, plain = counts[ELEMENTS], True
    while True:
        if separator != BLANK:  # between blanks alone, two would count as two separators in `_list`
            at = past_blanks(d, at)
        plain = plain and at < len(d) and d[at] != QUOTE
        at, value = _scalar(d, at, counts, *strings)
        if separator != BLANK:
            at = past_blanks(d, at)
        if at < 0 or at >= len(d) or counts[ELEMENTS] >= len(elements):
            return min(at, -1), 0, False
        elements[counts[ELEMENTS]] = value
        counts[ELEMENTS] += 1
        if d[at] == CLOSE:
            return at + 1, counts[ELEMENTS] - first, plain
        if d[at] != separator:
            return -1, 0, False
        at += 1


@njit(cache=True, nogil=True, _nrt=False)
def _list(d, at, separator, counts, elements, longest, strings):  # type: ignore[no-untyped-def]
    """(position after a list, start of its elements, their number; start -1: shares those of its key's longest list of integers).
    `longest`: the place of that list's text, and its length; its elements are stored when it can grow no more."""
    if at < len(d) and d[at] == CLOSE:
        return at + 1, 0, 0
    base, size, same, before = longest[TEXT], longest[TEXT_END] - longest[TEXT], 0, 0
    most = min(size, len(d) - at)
    while same < most and d[np.uint64(at + same)] == d[np.uint64(base + same)]:
        before += d[np.uint64(at + same)] == separator
        same += 1
    if at + same == len(d):
        return -1, 0, 0
    if size > 0 and d[at + same] == CLOSE and (same == size or d[base + same] == separator):
        return at + same + 1, -1, before + 1
    start, grows = counts[ELEMENTS], size == 0 or (same == size and d[at + same] == separator)
    begin = at + size + 1 if grows and size > 0 else at
    while True:
        past, length, plain = _elements(d, begin, separator, counts, elements, strings)
        if past < 0 or not grows:
            return past, start, length
        counts[ELEMENTS] = start
        if plain:
            longest[TEXT], longest[TEXT_END] = at, past - 1
            longest[LENGTH] += length
            return past, -1, longest[LENGTH]
        begin, grows = at, False  # text with strings is not compared, so this list is stored separately


@njit(cache=True, nogil=True, _nrt=False)
def _next(d, at, edn):  # type: ignore[no-untyped-def]
    """Position of the next value of a vector, or -1."""
    return byte_at(d, at, BLANK) if edn else past_blanks(d, byte_at(d, past_blanks(d, at), COMMA))


@njit(cache=True, nogil=True, _nrt=False)
def _micro_op(d, at, edn, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Store a micro-op in `mops`; returns the position before its closing bracket, or a negative number."""
    fs, key, value, start, length = mops
    table, starts, ends, longest = keys
    separator = BLANK if edn else COMMA
    m = counts[MOPS]
    if m >= len(fs) or at + 3 >= len(d):
        return -1
    if d[at + 1] == 114:  # r
        f, at = READ, at + (2 if edn else 3)
        if not edn and d[at - 1] != QUOTE:
            return -1
    elif d[at + 1] == 119:  # w
        f, at = WRITE, at + (2 if edn else 3)
        if not edn and d[at - 1] != QUOTE:
            return -1
    else:
        f, at = APPEND, _word(d, at, edn, _APPEND)
    begin = at = _next(d, at, edn)
    if at < 0 or at >= len(d):
        return -1
    at = string_at(d, at) if d[at] == QUOTE else integer_at(d, at)[0]
    end, at = at, _next(d, at, edn)
    if at < 0 or at >= len(d):
        return -1
    if counts[KEYS] >= len(starts):
        return FULL
    number = text_number(d, begin, end, table, starts, ends, counts[KEYS])
    if number == counts[KEYS]:
        counts[KEYS] += 1
    fs[m], key[m], value[m], start[m], length[m] = f, number, NULL, 0, NULL_LENGTH
    if d[at] == OPEN and f == READ:
        at, start[m], length[m] = _list(d, at + 1, separator, counts, elements, longest[number], strings)
    elif d[at] == 110 and f != APPEND:  # n
        at = null_at(d, at, edn)
    else:
        length[m] = SCALAR
        at, value[m] = _scalar(d, at, counts, *strings)
    counts[MOPS] += 1
    return at


@njit(cache=True, nogil=True, _nrt=False)
def _value(d, at, edn, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Position after the list of micro-ops, or a negative number."""
    mark = COLON if edn else QUOTE
    at = at if edn else past_blanks(d, at)
    if at < len(d) and d[at] == CLOSE:
        return at + 1
    while True:
        at = byte_at(d, at, OPEN)
        at = at if edn else past_blanks(d, at)
        if at < 0 or at >= len(d) or d[at] != mark:
            return -1
        at = _micro_op(d, at, edn, counts, mops, keys, strings, elements)
        if at == FULL:
            return FULL
        at = byte_at(d, at, CLOSE) if edn else past_blanks(d, byte_at(d, past_blanks(d, at), CLOSE))
        if at < 0 or at >= len(d):
            return -1
        if d[at] == CLOSE:
            return at + 1
        at = _next(d, at, edn)


@njit(cache=True, nogil=True, _nrt=False)
def _kind(d, at, edn):  # type: ignore[no-untyped-def]
    """(position after a type, its number), or (-1, ..)."""
    past = _word(d, at, edn, _INVOKE)
    if past >= 0:
        return past, 0
    past = _word(d, at, edn, _OK)
    if past >= 0:
        return past, 1
    past = _word(d, at, edn, _FAIL)
    if past >= 0:
        return past, 2
    return _word(d, at, edn, _INFO), 3


@njit(cache=True, nogil=True, _nrt=False)
def _line(d, at, edn, row, clock, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Position after a line, or a negative number. `row` gets kind, process, first micro-op, their number (-1: null), start and end of the
    error, its fields as bits, the index; clock: the time."""
    seen = others = 0
    row[5] = 0
    opened = opened_at(d, at, edn)
    at = opened - 1
    while at >= 0:
        at, field = field_at(d, at + 1, edn)
        if at < 0 or at >= len(d) or (seen & (1 << field) and field != OTHER):
            return -1
        seen |= 1 << field
        if field == TIME:
            at, clock[0], clocked = time_at(d, at)
            seen |= 1 << clocked
        elif field == INDEX:
            at, row[7] = integer_at(d, at)
        elif field == PROCESS:
            at, row[1] = integer_at(d, at)
            if row[1] < 0:
                return -1
        elif field == TYPE:
            at, row[0] = _kind(d, at, edn)
        elif field == F:
            at = _word(d, at, edn, _TXN)
        elif field == VALUE:
            row[2], row[3] = counts[MOPS], -1
            if d[at] == OPEN:
                at = _value(d, at + 1, edn, counts, mops, keys, strings, elements)
                row[3] = counts[MOPS] - row[2]
            else:
                at = null_at(d, at, edn)
        elif field == OTHER:
            at, others = any_end(d, at, edn), others + 1
        elif field == KEY:
            return -1
        else:
            past = null_at(d, at, edn)
            if past < 0 and field == ERROR:
                past = any_end(d, at, edn)
                row[4], row[5] = at, past
            elif past < 0 and field == NODE:
                past = string_at(d, at)
            at = past
        if at < 0:
            return FULL if at == FULL else -1
        at = at if edn else past_blanks(d, at)
        if byte_at(d, at, BRACE_END) >= 0:
            row[6] = seen
            return closed_at(d, at, edn, opened, others) if seen & NEEDED == NEEDED else -1
        if byte_at(d, at, COMMA) < 0 or (edn and byte_at(d, at + 1, BLANK) < 0):
            return -1
        at += edn
    return -1


@njit(cache=True, nogil=True)
def _grown(d, count, table, starts, ends):  # type: ignore[no-untyped-def]
    """A text table of twice the size."""
    size = 2 * len(starts)
    starts, ends = np.concatenate((starts, starts)), np.concatenate((ends, ends))
    table = np.full(2 * size, -1, np.int64)
    for number in range(count):
        text_number(d, starts[number], ends[number], table, starts, ends, number)
    return table, starts, ends


@njit(cache=True, nogil=True, _nrt=False)
def _repeats_writes(asked, told, size, f, key, value):  # type: ignore[no-untyped-def]
    """Whether each write among `size` micro-ops from `asked` on is at the same place from `told` on; null is known only afterwards."""
    for j in range(size):
        a, b = asked + j, told + j
        if (f[a] != READ) & (value[a] != NULL) & ((f[a] != f[b]) | (key[a] != key[b]) | (value[a] != value[b])):
            return False
    return True


@njit(cache=True, nogil=True, _nrt=False)
def _replace_call(i, calls, kind, process, first, count, counts, mops):  # type: ignore[no-untyped-def]
    """Note an invocation; move the micro-ops of an ok, the last that were stored, onto those of its invocation if they answer them."""
    f, key, value, start, length = mops
    slot = process[i] & (len(calls) - 1)
    call, calls[slot] = calls[slot], i if kind[i] == 0 else -1
    if kind[i] != 1 or call < 0 or process[call] != process[i] or count[call] != count[i] or count[i] <= 0:
        return
    to, m = first[call], first[i]
    if _repeats_writes(to, m, count[i], f, key, value):
        for j in range(count[i]):
            a, b = np.uint64(to + j), np.uint64(m + j)
            f[a], key[a], value[a], start[a], length[a] = f[b], key[b], value[b], start[b], length[b]
        first[i], counts[MOPS] = to, m


@njit(cache=True, nogil=True, _nrt=False)
def _lines(d, i, edn, base, rows, errors, row, clock, calls, counts, mops, keys, strings, elements):  # type: ignore[no-untyped-def]
    """Parse from line i on; (the first line that is not done, why: UNUSUAL, FULL, or 0 at the end)."""
    kind, process, first, count, line, time = rows
    while i < len(kind):
        mops_before = counts[MOPS]
        past = _line(d, line[i], edn, row, clock, counts, mops, keys, strings, elements)
        if past < 0:
            counts[MOPS] = mops_before
            if past == FULL:
                return i, FULL
            past = nemesis_end(d, line[i])
            if past < 0:
                return i, UNUSUAL
            kind[i], process[i], first[i], count[i] = 0, -1, mops_before, 0
        elif (row[6] & (1 << INDEX) and row[7] != base + i) or (counts[FIELDS] and (row[6] ^ counts[FIELDS]) & ONCE):
            return i, UNUSUAL
        else:
            counts[FIELDS] |= row[6]
            if len(time):
                time[i] = clock[0]
            kind[i], process[i], first[i], count[i] = row[0], row[1], row[2], row[3]
            if row[5]:
                failed = counts[ERRORS]
                errors[failed, 0], errors[failed, 1], errors[failed, 2], counts[ERRORS] = base + i, row[4], row[5], failed + 1
            _replace_call(i, calls, kind, process, first, count, counts, mops)
        i += 1
        line[i] = past
    return i, 0


@njit(cache=True, nogil=True)
def parse(d, edn, base, stored, rows, errors, counts, mops, elements, size):  # type: ignore[no-untyped-def]
    """Fill the arrays. rows: kind, process, first micro-op, their number, start (given for the first line), time (filled if it has room).
    base: the first line's index; stored: the place of `elements` among those of all pieces; size: of the tables at first, a power of two.

    Returns (whether all lines are in the grammar; key texts: starts, ends; string texts: starts, ends).
    """
    keys = (np.full(2 * size, -1, np.int64), np.empty(size, np.int64), np.empty(size, np.int64), np.zeros((size, 3), np.int64))
    strings = (np.full(2 * size, -1, np.int64), np.empty(size, np.int64), np.empty(size, np.int64))
    row, clock, calls = np.zeros(8, np.int64), np.zeros(1, np.float64), np.full(CALLS, -1, np.int64)
    i = np.int64(0)
    while True:
        i, why = _lines(d, i, edn, base, rows, errors, row, clock, calls, counts, mops, keys, strings, elements)
        if why != FULL:
            break
        if counts[KEYS] >= len(keys[1]):
            table, starts, ends = _grown(d, counts[KEYS], keys[0], keys[1], keys[2])
            keys = (table, starts, ends, np.concatenate((keys[3], np.zeros_like(keys[3]))))
        else:
            strings = _grown(d, counts[STRINGS], strings[0], strings[1], strings[2])
    longest, shared = keys[3], np.empty(counts[KEYS], np.int64)
    for k in range(counts[KEYS]):
        shared[k] = counts[ELEMENTS]
        if longest[k, LENGTH] and _elements(d, longest[k, TEXT], BLANK if edn else COMMA, counts, elements, strings)[0] < 0:
            why = UNUSUAL
    _, key, _, start, _ = mops
    for m in range(counts[MOPS]):
        start[m] = stored + (shared[key[m]] if start[m] < 0 else start[m])
    return why == 0, keys[1], keys[2], strings[1], strings[2]


@njit(cache=True, nogil=True)
def pair(kind, process, count, open_, call, ret, done, outcome, source, never):  # type: ignore[no-untyped-def]
    """Transactions from lines: positions of call, return (`never` if unknown) and completion (-1: none), outcome, and the line whose value
    counts. Returns their number, or -1 if lines do not pair or a value that counts is null."""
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
            call[n], ret[n], done[n], outcome[n], source[n] = i, never, -1, 3, i
            n += 1
            continue
        if t < 0:
            return -1
        open_[p] = -1
        done[t], outcome[t] = i, kind[i]
        if kind[i] != 3:
            ret[t] = i
        if kind[i] == 1 or (kind[i] == 3 and count[i] >= 0):
            source[t] = i
    for t in range(n):
        if count[source[t]] < 0:
            return -1
    return n


@njit(cache=True, nogil=True)
def answered(call, done, outcome, first, count, f, key, value):  # type: ignore[no-untyped-def]
    """Whether every write of an invocation (null: its value is known only afterwards) is at the same position in its completion, and
    failures have the same micro-ops as their invocations."""
    for t in range(len(call)):
        if done[t] < 0 or count[done[t]] < 0:
            continue
        if outcome[t] == 2:
            if count[call[t]] == 0 and count[done[t]] > 0:
                return False
            continue
        asked, told, size = first[call[t]], first[done[t]], max(0, count[call[t]])
        both = min(size, count[done[t]])
        if asked != told and not _repeats_writes(asked, told, both, f, key, value):
            return False
        for a in range(asked + both, asked + size):
            if f[a] != READ and value[a] != NULL:
                return False
    return True
