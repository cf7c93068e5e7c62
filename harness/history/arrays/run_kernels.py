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
def _parse_type(d, at):  # type: ignore[no-untyped-def]
    """Parse a type. Return (the position after it or -1, its code)."""
    past, kind = literal_at(d, at, _INVOKE), 0
    if past < 0:
        past, kind = literal_at(d, at, _OK), 1
    if past < 0:
        past, kind = literal_at(d, at, _FAIL), 2
    if past < 0:
        past, kind = literal_at(d, at, _INFO), 3
    return past, kind


@njit(cache=True, nogil=True, _nrt=False)
def _parse_value(d, at):  # type: ignore[no-untyped-def]
    """Parse any value. Return (the position after it or -1, the integer or NULL_VALUE or NON_INTEGER)."""
    past = literal_at(d, at, _NULL)
    if past >= 0:
        return past, NULL_VALUE
    # The value is an integer only if the integer spans all of it, unlike in 1.5.
    past, number = integer_at(d, at)
    end = json_value_end(d, at)
    return end, (number if past == end else NON_INTEGER)


@njit(cache=True, nogil=True)
def parse_run_lines(d, begin, first, kind, process, time, f, node, erred, value, line):  # type: ignore[no-untyped-def]
    """Fill the columns from the lines at `line_begin`, whose indices count from `first_index`. The text must end with a newline.

    The columns are those of `Outline`, plus `value` and `line_start`. `f` and `node` share one numbering of names. Return (starts, ends):
    where in `buf` each of these names is, as JSON text.
    """
    table, starts, ends = np.full(4 * MAX_NAMES, -1, np.int64), np.empty(MAX_NAMES, np.int64), np.empty(MAX_NAMES, np.int64)
    names = np.int64(0)
    for i in range(len(kind)):
        line[i] = begin
        # A mismatch gives -1, which every later step passes on, so one test at the end suffices.
        at, index = integer_at(d, literal_at(d, begin, _INDEX))
        at, time[i] = integer_at(d, literal_at(d, at, _TIME))
        at, process[i] = integer_at(d, literal_at(d, at, _PROCESS))
        at, kind[i] = _parse_type(d, literal_at(d, at, _TYPE))
        f_at = literal_at(d, at, _F)
        f_end = json_string_end(d, f_at)
        at, value[i] = _parse_value(d, literal_at(d, f_end, _VALUE))
        at, error = _parse_value(d, literal_at(d, at, _ERROR))
        node_at = literal_at(d, at, _NODE)
        # The node is a string or null. The alternative that does not match gives -1.
        node_end = max(json_string_end(d, node_at), literal_at(d, node_at, _NULL))
        at, _ = _parse_value(d, literal_at(d, node_end, _EXT))
        at = literal_at(d, at, _END)
        # Leave the line to the caller if it does not match, or if the table may lack room for its two names.
        if at < 0 or index != first + i or process[i] < 0 or names + 2 > MAX_NAMES:
            kind[i], f[i], node[i] = UNPARSED, 0, 0
            while d[begin] != NEWLINE:
                begin += 1
            begin += 1
            continue
        erred[i] = error != NULL_VALUE
        f[i] = intern_text(d, f_at, f_end, table, starts, ends, names)
        # A name was new if it got the next free number.
        names += f[i] == names
        node[i] = intern_text(d, node_at, node_end, table, starts, ends, names)
        names += node[i] == names
        begin = at
    return starts[:names].copy(), ends[:names].copy()
