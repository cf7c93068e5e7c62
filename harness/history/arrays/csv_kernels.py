"""The kernels of the front end for CSV (csv_table.py): they write the simplest rows as JSON lines.

    3,0,ok,read,"['a', None]"   becomes   {"index":3,"process":0,"type":"ok","f":"read","value":["a",null]}

Invariant: what is accepted means the same to csv_table.py. Anything that a spreadsheet may have formatted is unusual: a whole number with a
decimal point, an exponent, separators of thousands, spaces around a cell. So are lists in EDN, and cells beyond the header.
Only times that are known to be seconds may have a decimal comma, or be whole among fractions.
The kernels note which *forms* of cells each column has, since some mixtures can be read only by comparing all cells (csv_columns.py).

`buf` is the file's bytes and `pos` a position in them (see scan.py). `out` is the output, and `size` the position at which to write.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.date_kernels import date_at
from splitbrain.harness.history.arrays.field_kernels import LETTER_E, json_value_end, scalar_end
from splitbrain.harness.history.arrays.scan import (
    BACKSLASH,
    BLANK,
    BRACE,
    BRACE_END,
    COMMA,
    DOT,
    NEWLINE,
    NINE,
    QUOTE,
    RETURN,
    ZERO,
    as_bytes,
    byte_at,
    integer_at,
    literal_at,
)

# The kinds of columns. Times are of the kind TIME unless they are known to be seconds, with a decimal point or comma. A key is a value, but
# null means that there is none.
IGNORED, INTEGER, TIME, POINT_SECONDS, COMMA_SECONDS, TEXT, VALUE, KEY = range(8)
# The forms of cells, as bits: plain text; a number in its usual spelling; a collection with a string; any other scalar except a certain
# null; a fraction that ends with a zero; a long integer that a spreadsheet may have rounded, and one that it has not.
PLAIN_TEXT, NUMBER, HAS_STRING, ODD, PADDED, ROUNDED, UNROUNDED = (1 << bit for bit in range(7))
_JSON_NULL_FORM, _SQL_NULL_FORM, _NIL_FORM, _NONE_FORM, OTHER_NULL = (1 << bit for bit in range(7, 12))
NULL_FORMS = {"null": _JSON_NULL_FORM, "NULL": _SQL_NULL_FORM, "nil": _NIL_FORM, "None": _NONE_FORM}
ANY_NULL = sum(NULL_FORMS.values()) | OTHER_NULL
DECIMALS, MAX_DECIMALS = 1 << 12, 50  # a fraction with n decimals has the bit DECIMALS << n
MAX_FLOAT_DIGITS = 17  # as in csv_numbers.py
SPREADSHEET_DIGITS = 15  # as in csv_columns.py
FULL_ROW, LONG_ROW = 1, 2  # the forms of rows: with as many cells as the header, or with further empty ones
APOSTROPHE, SEMICOLON = b"';"
# Cells that are no strings, in any case. The first three are JSON, the next three mean null, and the last is left to Python.
_WORDS = np.array([list(word.encode().ljust(9, b"\0")) for word in ("null", "true", "false", "nil", "none", "nan", "infinity")], np.uint8)
_NONE, _TRUE, _FALSE = (as_bytes(word) for word in ("None", "True", "False"))
_NULL, _SQL_NULL, _NIL = (as_bytes(word) for word in ("null", "NULL", "nil"))
_IS_LETTER = np.array([chr(byte).isalpha() and byte < 128 for byte in range(256)])
_IS_TEXT = np.array([(chr(byte).isalnum() and byte < 128) or chr(byte) in "_-:. " for byte in range(256)])


@njit(cache=True, nogil=True, _nrt=False)
def _read_cell(buf, pos, delimiter, cell):  # type: ignore[no-untyped-def]
    """Copy a cell without its quoting. Return (the position of the delimiter or line end after it or -1, its length)."""
    is_quoted, length = buf[pos] == QUOTE, 0
    pos += is_quoted
    while pos + is_quoted < len(buf) and length < len(cell) and buf[np.uint64(pos)] != RETURN:
        byte = buf[np.uint64(pos)]
        if is_quoted and byte == QUOTE:
            pos += 1
            if buf[pos] != QUOTE:
                return pos if buf[pos] == delimiter or buf[pos] == NEWLINE else -1, length
        elif not is_quoted and (byte == delimiter or byte == NEWLINE):  # noqa: SIM109
            return pos, length
        cell[np.uint64(length)], length, pos = byte, length + 1, pos + 1
    return -1, 0


@njit(cache=True, nogil=True, _nrt=False)
def _write_word(number, out, size):  # type: ignore[no-untyped-def]
    """Write one of the first three _WORDS, and return the new size."""
    for j in range(5):
        out[size + j] = _WORDS[number, j]
    return size + (5 if number == 2 else 4)


@njit(cache=True, nogil=True, _nrt=False)
def _write_text(cell, is_value, out, size):  # type: ignore[no-untyped-def]
    """Write a cell of plain text as a string, or a value's word as what it stands for. Return the new size, or -1."""
    for number in range(len(_WORDS) if len(cell) < 9 else 0):
        is_same = _WORDS[number, len(cell)] == 0 and _WORDS[number, 0] == cell[0] | 32
        for j in range(len(cell) if is_same else 0):
            is_same &= _WORDS[number, j] == cell[j] | 32
        if is_same:
            return _write_word(number if number < 3 else 0, out, size) if is_value and number < 6 else -1
    out[size] = out[size + len(cell) + 1] = QUOTE
    is_plain = cell[0] != BLANK and cell[len(cell) - 1] != BLANK
    for j in range(len(cell)):
        out[size + 1 + j] = cell[j]
        is_plain &= _IS_TEXT[cell[j]]
    return size + len(cell) + 2 if is_plain else -1


@njit(cache=True, nogil=True, _nrt=False)
def _is_fraction(cell, point):  # type: ignore[no-untyped-def]
    """Return whether a float holds the number whose decimal point is at `point`, and is then certainly not whole."""
    digits, pos = 0, point + 1
    for _ in range(4):
        is_digit = pos < len(cell) and ZERO <= cell[pos] <= NINE
        digits, pos = 10 * digits + (np.int64(cell[pos]) - ZERO if is_digit else 0), pos + is_digit  # type: ignore[assignment]
    pos = point
    while pos > 0 and ZERO <= cell[pos - 1] <= NINE:
        pos -= 1
    if not (0 < digits < 9999 and point - pos <= 9):
        return False
    significant = 0
    while pos < len(cell) and (pos == point or ZERO <= cell[pos] <= NINE):
        if pos != point and (significant or cell[pos] > ZERO):
            significant += 1
        pos += 1
    return significant <= MAX_FLOAT_DIGITS


@njit(cache=True, nogil=True, _nrt=False)
def _write_literal(cell, out, size):  # type: ignore[no-untyped-def]
    """Write a number, list or map that is spelled as in JSON or as in Python. Return the new size, or -1."""
    start, pos, quote = size, 0, 0  # `quote` is the byte that opened the current string
    is_json = is_python = is_escaped = False
    while pos < len(cell):
        byte = cell[np.uint64(pos)]
        out[np.uint64(size)], size, pos = byte, size + 1, pos + 1
        if quote:
            if byte == quote and not is_escaped:
                out[size - 1], quote = QUOTE, 0
            elif byte == QUOTE and not is_escaped:
                return -1
            is_escaped = byte == BACKSLASH and not is_escaped
            is_json |= is_escaped
        elif byte in (QUOTE, APOSTROPHE):
            out[size - 1], quote, is_python = QUOTE, np.int64(byte), is_python or byte == APOSTROPHE  # type: ignore[assignment]
        elif byte == DOT and not _is_fraction(cell, pos - 1):
            return -1
        elif _IS_LETTER[byte]:
            end = max(literal_at(cell, pos - 1, _NONE), literal_at(cell, pos - 1, _TRUE), literal_at(cell, pos - 1, _FALSE))
            if end >= 0:
                size, pos, is_python = _write_word(0 if byte == _NONE[0] else 1 if byte == _TRUE[0] else 2, out, size - 1), end, True
            elif (byte | 32) == LETTER_E and ZERO <= out[size - 2] <= NINE:
                return -1
            else:
                is_json = True
    out[size] = NEWLINE  # so that the validation ends here
    return size if not (is_json and is_python) and json_value_end(out, start) == size else -1


@njit(cache=True, nogil=True, _nrt=False)
def _write_date(cell, out, size):  # type: ignore[no-untyped-def]
    """Write a date as a string, and return the new size."""
    out[size] = out[size + len(cell) + 1] = QUOTE
    for j in range(len(cell)):
        out[size + 1 + j] = cell[j]
    return size + len(cell) + 2


@njit(cache=True, nogil=True, _nrt=False)
def _write_seconds(cell, mark, out, size):  # type: ignore[no-untyped-def]
    """Write seconds whose decimal mark is `mark` with a decimal point, even if they are whole. Return the new size, or -1."""
    point = integer_at(cell, np.int64(0))[0] if ZERO <= cell[0] <= NINE else -1
    if point != len(cell) and not 0 <= byte_at(cell, point, mark) < len(cell):
        return -1
    for j in range(len(cell)):
        if j > point and not ZERO <= cell[j] <= NINE:
            return -1
        out[size + j] = cell[j]
    out[size + point] = DOT
    if point < len(cell):
        return size + len(cell)
    out[size + point + 1] = ZERO
    return size + point + 2


@njit(cache=True, nogil=True, _nrt=False)
def _write_cell(cell, kind, delimiter, out, size):  # type: ignore[no-untyped-def]
    """Write a cell that is not empty as a JSON value. Return the new size, or -1."""
    if kind == TEXT or (kind >= VALUE and _IS_LETTER[cell[0]]):
        return _write_text(cell, kind == VALUE, out, size)
    if kind in (POINT_SECONDS, COMMA_SECONDS):
        return _write_seconds(cell, DOT if kind == POINT_SECONDS else COMMA, out, size)
    is_simple = ZERO <= cell[0] <= NINE and integer_at(cell, np.int64(0))[0] == len(cell)
    if kind == TIME and not is_simple and date_at(cell, np.int64(0))[0] == len(cell):
        return _write_date(cell, out, size)
    if kind == TIME and not is_simple:  # it may have 19 digits, or a fraction
        is_simple = ZERO <= cell[0] <= NINE and scalar_end(cell, np.int64(0)) == len(cell)
        for byte in cell:
            is_simple &= not _IS_LETTER[byte]
    if is_simple:
        for j in range(len(cell)):
            out[size + j] = cell[j]
        return size + len(cell)
    # Where semicolons separate the cells, a point in a number may separate thousands.
    is_literal = (cell[0] | 32) == BRACE or (delimiter != SEMICOLON and scalar_end(cell, np.int64(0)) == len(cell) and cell[0] != QUOTE)
    return _write_literal(cell, out, size) if kind >= VALUE and is_literal else -1


@njit(cache=True, nogil=True, _nrt=False)
def _find_null_form(cell):  # type: ignore[no-untyped-def]
    """Return the form of a word for null."""
    start = np.int64(0)
    if literal_at(cell, start, _NULL) >= 0:
        return _JSON_NULL_FORM
    if literal_at(cell, start, _SQL_NULL) >= 0:
        return _SQL_NULL_FORM
    if literal_at(cell, start, _NIL) >= 0:
        return _NIL_FORM
    return _NONE_FORM if literal_at(cell, start, _NONE) >= 0 else OTHER_NULL | ODD


@njit(cache=True, nogil=True, _nrt=False)
def _classify_written(cell, written):  # type: ignore[no-untyped-def]
    """Return the form of a cell that was written as this JSON."""
    if written[0] == QUOTE:
        return PLAIN_TEXT
    if _IS_LETTER[written[0]]:
        return _find_null_form(cell) if written[0] == _NULL[0] else ODD
    if (written[0] | 32) == BRACE:
        for byte in written:
            if byte == QUOTE:
                return HAS_STRING
        return 0
    digits = decimals = last_nonzero = 0
    for pos in range(len(cell)):
        if cell[pos] == DOT:
            decimals = len(cell) - pos - 1
        elif digits or cell[pos] > ZERO:
            digits += 1
            last_nonzero = digits if cell[pos] > ZERO else last_nonzero
    if not decimals and digits > SPREADSHEET_DIGITS:
        return NUMBER | (UNROUNDED if last_nonzero > SPREADSHEET_DIGITS else ROUNDED)
    if not decimals:
        return NUMBER if digits or len(cell) == 1 else ODD  # -0 is another spelling of 0
    return DECIMALS << min(decimals, MAX_DECIMALS) | (PADDED | ODD if cell[len(cell) - 1] == ZERO else NUMBER)


@njit(cache=True, nogil=True, _nrt=False)
def rewrite_csv_as_json(buf, pos, delimiter, columns, cell, forms, out, size):  # type: ignore[no-untyped-def]
    """Translate the rows from `pos` on. Return (the start of the first that is unusual or the end of the text, the new size).

    `columns` is (the kind of each column, the text `,"name":` of all in a row, the bounds of each in that text). `cell` is scratch space.
    `forms` collects the forms of each column's cells, and in its last entry those of the rows.
    """
    kinds, names, bounds = columns
    while pos < len(buf):
        end, new_size, column = pos, size, 0
        while 0 <= end < len(buf) and new_size >= 0:
            end, length = _read_cell(buf, end, delimiter, cell)
            if length and column >= len(kinds):
                return pos, size
            if length and kinds[column] != IGNORED:
                for j in range(bounds[column], bounds[column + 1]):
                    out[np.uint64(new_size)], new_size = names[np.uint64(j)], new_size + 1
                start, new_size = new_size, _write_cell(cell[:length], kinds[column], delimiter, out, new_size)
                if new_size >= 0 and kinds[column] >= VALUE:
                    forms[column] |= _classify_written(cell[:length], out[start:new_size])
            if byte_at(buf, end, delimiter) < 0:
                break
            end, column = end + 1, column + 1
        if new_size <= size or byte_at(buf, end, NEWLINE) < 0:
            break
        out[size], out[new_size], out[new_size + 1] = BRACE, BRACE_END, NEWLINE  # the brace replaces the first comma
        if column + 1 >= len(kinds):
            forms[len(kinds)] |= FULL_ROW if column + 1 == len(kinds) else LONG_ROW
        pos, size = end + 1, new_size + 2
    return pos, size
