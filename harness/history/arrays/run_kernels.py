"""The kernels of run_lines.py: they parse the lines of Splitbrain's own runs into the outline and the integer values.

The journal writes every op in one fixed form, with all fields in order and without spaces:

    {"index":7,"time":120,"process":2,"type":"ok","f":"add","value":5,"error":null,"node":"n1","ext":null}

So a line is parsed by a straight sequence of matches. This one gives kind 1, process 2, time 120, value 5, and the numbers of the names
"add" and "n1". Invariant: a line either matches completely or gets the kind UNPARSED and is left to the caller.

The outline holds every op's fields except its value (outline.py). `buf` is the file's bytes and `pos` a position in them (see scan.py).
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.field_kernels import json_value_end
from splitbrain.harness.history.arrays.scan import NEWLINE, as_bytes, integer_at, intern_text, json_string_end, literal_at

_INDEX, _END, _NULL = as_bytes('{"index":'), as_bytes("}\n"), as_bytes("null")
_TIME, _PROCESS, _TYPE, _F, _VALUE, _ERROR, _NODE, _EXT = (
    as_bytes(f',"{name}":') for name in ("time", "process", "type", "f", "value", "error", "node", "ext")
)
_INVOKE, _OK, _FAIL, _INFO = (as_bytes(f'"{name}"') for name in ("invoke", "ok", "fail", "info"))
MAX_NAMES = 1024
UNPARSED = -1  # the kind of a line that is left to the caller
NULL_VALUE, NON_INTEGER = -(1 << 62), 1 - (1 << 62)  # codes in the column `value`, outside the range of 18-digit integers


@njit(cache=True, nogil=True, _nrt=False)
def _parse_type(buf, pos):  # type: ignore[no-untyped-def]
    """Parse a type. Return (the position after it or -1, its code)."""
    next_pos, kind = literal_at(buf, pos, _INVOKE), 0
    if next_pos < 0:
        next_pos, kind = literal_at(buf, pos, _OK), 1
    if next_pos < 0:
        next_pos, kind = literal_at(buf, pos, _FAIL), 2
    if next_pos < 0:
        next_pos, kind = literal_at(buf, pos, _INFO), 3
    return next_pos, kind


@njit(cache=True, nogil=True, _nrt=False)
def _parse_value(buf, pos):  # type: ignore[no-untyped-def]
    """Parse any value. Return (the position after it or -1, the integer or NULL_VALUE or NON_INTEGER)."""
    next_pos = literal_at(buf, pos, _NULL)
    if next_pos >= 0:
        return next_pos, NULL_VALUE
    # The value is an integer only if the integer spans all of it, unlike in 1.5.
    next_pos, number = integer_at(buf, pos)
    end = json_value_end(buf, pos)
    return end, (number if next_pos == end else NON_INTEGER)


@njit(cache=True, nogil=True)
def parse_run_lines(buf, line_begin, first_index, kind, process, time, f, node, has_error, value, line_start):  # type: ignore[no-untyped-def]
    """Fill the columns from the lines at `line_begin`, whose indices count from `first_index`. The text must end with a newline.

    The columns are those of `Outline`, plus `value` and `line_start`. `f` and `node` share one numbering of names. Return (starts, ends):
    where in `buf` each of these names is, as JSON text.
    """
    table, name_starts, name_ends = np.full(4 * MAX_NAMES, -1, np.int64), np.empty(MAX_NAMES, np.int64), np.empty(MAX_NAMES, np.int64)
    name_count = np.int64(0)
    for i in range(len(kind)):
        line_start[i] = line_begin
        # A mismatch gives -1, which every later step passes on, so one test at the end suffices.
        pos, index = integer_at(buf, literal_at(buf, line_begin, _INDEX))
        pos, time[i] = integer_at(buf, literal_at(buf, pos, _TIME))
        pos, process[i] = integer_at(buf, literal_at(buf, pos, _PROCESS))
        pos, kind[i] = _parse_type(buf, literal_at(buf, pos, _TYPE))
        f_start = literal_at(buf, pos, _F)
        f_end = json_string_end(buf, f_start)
        pos, value[i] = _parse_value(buf, literal_at(buf, f_end, _VALUE))
        pos, error = _parse_value(buf, literal_at(buf, pos, _ERROR))
        node_start = literal_at(buf, pos, _NODE)
        # The node is a string or null. The alternative that does not match gives -1.
        node_end = max(json_string_end(buf, node_start), literal_at(buf, node_start, _NULL))
        pos, _ = _parse_value(buf, literal_at(buf, node_end, _EXT))
        pos = literal_at(buf, pos, _END)
        # Leave the line to the caller if it does not match, or if the table may lack room for its two names.
        if pos < 0 or index != first_index + i or process[i] < 0 or name_count + 2 > MAX_NAMES:
            kind[i], f[i], node[i] = UNPARSED, 0, 0
            while buf[line_begin] != NEWLINE:
                line_begin += 1
            line_begin += 1
            continue
        has_error[i] = error != NULL_VALUE
        f[i] = intern_text(buf, f_start, f_end, table, name_starts, name_ends, name_count)
        # A name was new if it got the next free number.
        name_count += f[i] == name_count
        node[i] = intern_text(buf, node_start, node_end, table, name_starts, name_ends, name_count)
        name_count += node[i] == name_count
        line_begin = pos
    return name_starts[:name_count].copy(), name_ends[:name_count].copy()
