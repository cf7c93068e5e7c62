"""The kernels of table.py: they parse the lines of any history into arrays in one pass.

numpy cannot express a tokenizer; compiled, this reads a million ops in half a second. `_parse_line` parses one line into a scratch array,
and `parse_lines` copies that to the columns. So

    {"process":3,"type":"ok","f":"read","value":{"key":"a","value":5}}

gives kind 1, process 3, the number of the name `read`, the shape KEYED, and the codes (codes.py) of "a" and 5. `buf` is the file's bytes
and `pos` a position in them (see scan.py). The flag `edn` says that the text is EDN instead of JSON.

Invariant: every line that is accepted means the same to the general reader (the format's pure-Python reader). A line outside this grammar
is called unusual:

    line     a map with process, type and f, in any order, and optionally value, index, time, key, error, node, ext and other fields
    process  an integer that is not negative
    f        lower-case letters, digits, _ and -
    value    in JSON anything; in EDN A, [A A] or [A [A A]], where A is nil, true, false or an integer of at most 18 digits
    time     a number, or a string with a date (date_kernels.py)
    others   key: a scalar; node: null, an integer or a string; error: anything; ext: in JSON anything, in EDN nil

Index, time and key must be in all lines or in none. JSON may have spaces between tokens. EDN has maps or Jepsen's records, with keywords,
nil, and spaces in vectors. An unusual line, as the nemesis's are, gets the process -1 and is left to the caller.
"""

from __future__ import annotations

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.code_kernels import parse_scalar, reuse_span
from splitbrain.harness.history.arrays.codes import MISSING, NULL
from splitbrain.harness.history.arrays.field_kernels import (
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
    BRACE,
    BRACE_END,
    CLOSE,
    COLON,
    COMMA,
    NINE,
    OPEN,
    QUOTE,
    ZERO,
    as_bytes,
    byte_at,
    integer_at,
    intern_text,
    json_string_end,
    literal_at,
    plain_string_end,
    skip_spaces,
)
from splitbrain.harness.history.arrays.shapes import ATOM, KEYED, KEYED_OTHER, KEYED_PAIR, NESTED, PAIR
from splitbrain.harness.history.arrays.shapes import OTHER as OTHER_SHAPE

ALL_OR_NONE_FIELDS = (1 << INDEX) | (1 << TIME) | (1 << KEY)  # in all lines or in none
REQUIRED_FIELDS = (1 << PROCESS) | (1 << TYPE) | (1 << F)
NAMES, ERRORS, UNUSUAL, SHAPES, FIELDS = range(5)  # indices in `counts`; the last two are bit sets over the clients' lines
MAX_NAMES = 1024  # of ops and nodes together, in one piece
MAX_LINE_BYTES = 1 << 30
# The entries of the scratch array for one line. An entry that ends in _AT is a position in `buf`, and for names the next one is the end.
_INDEX, _PROCESS, _KIND, _TIME, _SHAPE, _FIRST, _SECOND, _THIRD, _KEY, _VALUE_AT, _EXT_AT, _F_AT = range(12)
_NODE_AT, _ERROR_AT, SCRATCH_SIZE = 13, 15, 17
_INVOKE, _OK, _FAIL, _INFO = as_bytes("invoke"), as_bytes("ok"), as_bytes("fail"), as_bytes("info")
KEY_NAME, VALUE_NAME = as_bytes('"key"'), as_bytes('"value"')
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
def _parse_type(buf, begin, end):  # type: ignore[no-untyped-def]
    """Return the code of the type buf[begin:end]: 0 invoke, 1 ok, 2 fail, 3 info, or -1 for any other."""
    if literal_at(buf, begin, _INVOKE) == end:
        return 0
    if literal_at(buf, begin, _OK) == end:
        return 1
    if literal_at(buf, begin, _FAIL) == end:
        return 2
    return 3 if literal_at(buf, begin, _INFO) == end else -1


@njit(cache=True, nogil=True, _nrt=False)
def member_value_at(buf, pos, name):  # type: ignore[no-untyped-def]
    """Return the position of the value if the object member `name` is at `pos`, else -1."""
    return skip_spaces(buf, byte_at(buf, skip_spaces(buf, literal_at(buf, skip_spaces(buf, pos), name)), COLON))


@njit(cache=True, nogil=True, _nrt=False)
def _parse_value(buf, start, edn, parsed, recent):  # type: ignore[no-untyped-def]
    """Parse an op's value: store its shape, and its scalars in the order of the text. Return the position after it, or -1."""
    pos, shape, scalars, member_at = start, ATOM, 1, -1
    if byte_at(buf, pos, BRACE) >= 0 and not edn:
        pos, shape, scalars = member_value_at(buf, pos + 1, KEY_NAME), KEYED, 2
    elif byte_at(buf, pos, OPEN) >= 0:
        pos, shape, scalars = skip_spaces(buf, pos + 1), PAIR, 2
    count = 0
    while pos >= 0:
        pos, code = parse_scalar(buf, pos, edn)
        parsed[_FIRST + count] = reuse_span(buf, code, recent)
        count += 1
        if count == scalars:
            break
        pos = skip_spaces(buf, byte_at(buf, pos, BLANK) if edn else byte_at(buf, skip_spaces(buf, pos), COMMA))
        if shape == KEYED:
            pos = member_at = member_value_at(buf, pos, VALUE_NAME)
        # The second element may be a pair itself.
        if count == 1 and byte_at(buf, pos, OPEN) >= 0:
            pos, shape, scalars = skip_spaces(buf, pos + 1), KEYED_PAIR if shape == KEYED else NESTED, 3
    if scalars == 3:
        pos = byte_at(buf, skip_spaces(buf, pos), CLOSE)
    if pos < 0 and member_at >= 0:
        pos, shape = json_value_end(buf, member_at), KEYED_OTHER
    if shape != ATOM:
        pos = byte_at(buf, skip_spaces(buf, pos), BRACE_END if member_at >= 0 else CLOSE)
    if pos < 0 and not edn:
        pos, shape = json_value_end(buf, start), OTHER_SHAPE
    parsed[_SHAPE] = shape
    return pos


@njit(cache=True, nogil=True, _nrt=False)
def _parse_optional_field(buf, pos, edn, field, parsed):  # type: ignore[no-untyped-def]
    """Skip an error, node, ext or unknown field, and store where it is unless it is null. Return the position after it, or -1."""
    end = null_at(buf, pos, edn) if field < OTHER else -1
    if end >= 0 or (edn and field == EXT):
        return end
    if field == NODE:
        quotes = byte_at(buf, pos, QUOTE) >= 0
        end = integer_at(buf, pos)[0] if not quotes else plain_string_end(buf, pos) if edn else json_string_end(buf, pos)
        parsed[_NODE_AT], parsed[_NODE_AT + 1] = pos + quotes, end - quotes
        return end
    end = any_value_end(buf, pos, edn)
    if field == EXT:
        parsed[_EXT_AT] = pos
    elif field == ERROR:
        parsed[_ERROR_AT], parsed[_ERROR_AT + 1] = pos, end
    return end


@njit(cache=True, nogil=True, _nrt=False)
def _parse_line(buf, pos, edn, parsed, line_time, recent):  # type: ignore[no-untyped-def]
    """Parse one line into `parsed`, and its time also into line_time[0].

    Return (the position after the line, the bit set of its fields), or (-1, 0) if it is unusual.
    """
    field_bits = unknown_count = 0
    # The scratch array is reused, so clear the optional fields of the previous line.
    parsed[_EXT_AT] = parsed[_NODE_AT] = parsed[_NODE_AT + 1] = parsed[_ERROR_AT] = 0
    parsed[_VALUE_AT], parsed[_SHAPE], parsed[_FIRST] = pos, ATOM, NULL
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
            pos, parsed[_INDEX] = integer_at(buf, pos)
        elif field == TIME:
            pos, line_time[0], parsed[_TIME], time_form = time_at(buf, pos)
            field_bits |= 1 << time_form
        elif field == PROCESS:
            pos, parsed[_PROCESS] = integer_at(buf, pos)
            if parsed[_PROCESS] < 0:
                return -1, 0
        elif field == TYPE:
            pos, begin, end = _parse_word(buf, pos, edn)
            parsed[_KIND] = _parse_type(buf, begin, end)
            if parsed[_KIND] < 0:
                return -1, 0
        elif field == F:
            pos, parsed[_F_AT], parsed[_F_AT + 1] = _parse_word(buf, pos, edn)
        elif field == VALUE:
            parsed[_VALUE_AT] = pos
            pos = _parse_value(buf, pos, edn, parsed, recent)
        elif field == KEY:
            pos, parsed[_KEY] = parse_scalar(buf, -1 if edn else pos, edn)
        else:
            field_bits |= classify_outcome(buf, pos, edn, field)
            pos = _parse_optional_field(buf, pos, edn, field, parsed)
            unknown_count += field == OTHER
        # After the field's value, either the map closes or a separator follows.
        pos = pos if edn else skip_spaces(buf, pos)
        if byte_at(buf, pos, BRACE_END) >= 0:
            return closing_end(buf, pos, edn, fields_start, unknown_count), field_bits
        if byte_at(buf, pos, COMMA) < 0 or (edn and byte_at(buf, pos + 1, BLANK) < 0):
            return -1, 0
        pos += edn  # skip the space after EDN's comma
    return -1, 0


@njit(cache=True, nogil=True, _nrt=False)
def _store_value(parsed, has_key_field, i, shape, key, value, second):  # type: ignore[no-untyped-def]
    """Copy a line's shape and scalars to entry i of the columns. A key field beside the value makes it {"key": k, "value": v}."""
    form, first = parsed[_SHAPE], _FIRST + 1  # `first` is the entry of the first scalar after the key
    if has_key_field:
        key[i], first = parsed[_KEY], _FIRST
        form = KEYED if form == ATOM else KEYED_PAIR if form == PAIR else KEYED_OTHER
    elif form in (ATOM, OTHER_SHAPE):
        key[i], first = MISSING, _FIRST
    else:
        key[i] = parsed[_FIRST]
    shape[i], value[i] = form, MISSING if form in (KEYED_OTHER, OTHER_SHAPE) else parsed[first]
    if form in (NESTED, KEYED_PAIR):  # the column is otherwise not touched, so that it takes no memory
        second[i] = parsed[first + 1]


@njit(cache=True, nogil=True, _nrt=False)
def parse_lines(buf, edn, first_position, columns, line_start, errors, names, order, scratch, counts):  # type: ignore[no-untyped-def]
    """Parse one piece (a range of lines) into the columns. Return False if it gave up.

    first_position  the position in the history of the piece's first line
    columns         the piece's slices of the columns of `Table`, filled with zeros
    line_start      gets the start of each line in `buf`; the caller sets the first
    errors          gets (position in the history, start, end) of each error
    names           (table, starts, ends) of `intern_text` for the names of ops and nodes, and a flag for each name that an op has
    order           zeros; see `record_order`
    scratch         (SCRATCH_SIZE integers, one float, the cache of `reuse_span`)
    counts          zeros; gets the totals at NAMES, ERRORS and UNUSUAL, and the bit sets at SHAPES and FIELDS
    """
    kind, process, time, f, node, erred, shape, key, value, second, value_at, ext_at = columns
    name_table, name_starts, name_ends, is_f = names
    parsed, line_time, recent = scratch
    for i in range(len(kind)):
        begin, earlier_fields = line_start[i], counts[FIELDS]
        end, field_bits = _parse_line(buf, begin, edn, parsed, line_time, recent)
        has_value = parsed[_SHAPE] != ATOM or parsed[_FIRST] != NULL
        if end < 0 or field_bits & REQUIRED_FIELDS != REQUIRED_FIELDS or hides_outcome(field_bits, parsed[_KIND], has_value):
            end, is_nemesis = skip_line(buf, begin)
            counts[UNUSUAL] += not is_nemesis
            if are_too_many(counts[UNUSUAL], i, edn):
                return False
            process[i], shape[i], key[i], value[i], line_start[i + 1] = -1, OTHER_SHAPE, MISSING, MISSING, end
            continue
        # A client's line must agree with earlier lines on the optional fields.
        if (
            (earlier_fields and (field_bits ^ earlier_fields) & ALL_OR_NONE_FIELDS)
            or counts[NAMES] + 2 > MAX_NAMES
            or end - begin > MAX_LINE_BYTES
        ):
            return False
        kind[i], process[i], time[i], value_at[i] = parsed[_KIND], parsed[_PROCESS], parsed[_TIME], parsed[_VALUE_AT] - begin
        f[i] = intern_text(buf, parsed[_F_AT], parsed[_F_AT + 1], name_table, name_starts, name_ends, counts[NAMES])
        counts[NAMES] += f[i] == counts[NAMES]  # a name was new if it got the next free number
        node[i] = intern_text(buf, parsed[_NODE_AT], parsed[_NODE_AT + 1], name_table, name_starts, name_ends, counts[NAMES])
        counts[NAMES] += node[i] == counts[NAMES]
        is_f[f[i]] = True
        _store_value(parsed, field_bits & (1 << KEY), i, shape, key, value, second)
        field_bits = record_order(order, i, first_position + i, field_bits, parsed[_INDEX], line_time[0])
        if parsed[_EXT_AT]:
            ext_at[i] = parsed[_EXT_AT] - begin
        if parsed[_ERROR_AT]:
            row, erred[i] = counts[ERRORS], True
            errors[row, 0], errors[row, 1], errors[row, 2] = first_position + i, parsed[_ERROR_AT], parsed[_ERROR_AT + 1]
            counts[ERRORS] = row + 1
        counts[SHAPES] |= 1 << shape[i]
        counts[FIELDS], line_start[i + 1] = earlier_fields | field_bits, end
    return True


@njit(cache=True, nogil=True, _nrt=False)
def pair_lines(kind, process, pending, partner):  # type: ignore[no-untyped-def]
    """Pair the clients' invocations with completions: set partner[i] to the position of the other one, or -1 if there is none.

    pending[p] is the position of process p's pending invocation, and must be -1 at first. Return False if a process has two pending ops
    or completes one that it did not invoke; a completion then belongs to its process's latest invocation.
    """
    is_well_formed = True
    for i in range(len(kind)):
        p, partner[i] = process[i], -1
        if p < 0:
            continue
        # Kind 0 is an invocation; every other kind completes the pending one.
        if (kind[i] == 0) != (pending[p] < 0):
            is_well_formed = False
        if kind[i] != 0 and pending[p] >= 0:
            partner[i], partner[pending[p]] = pending[p], i
        pending[p] = i if kind[i] == 0 else -1
    return is_well_formed
