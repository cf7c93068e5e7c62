"""The lines of our own runs, compiled: the outline of each, and its value if that is an integer.

Why it exists  see run_lines.py.
Relies on      the form in which the journal writes an op: all fields, in their order, without blanks.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.field_kernels import value_end
from splitbrain.harness.history.scan import NEWLINE, as_bytes, integer_at, literal_at, text_at, text_number

_INDEX, _END, _NULL = as_bytes('{"index":'), as_bytes("}\n"), as_bytes("null")
_TIME, _PROCESS, _TYPE, _F, _VALUE, _ERROR, _NODE, _EXT = (
    as_bytes(f',"{name}":') for name in ("time", "process", "type", "f", "value", "error", "node", "ext")
)
_INVOKE, _OK, _FAIL, _INFO = (as_bytes(f'"{name}"') for name in ("invoke", "ok", "fail", "info"))
MOST_NAMES = 1024
ODD = -1  # the kind of a line that is left to the caller
NOTHING, OTHER = -(1 << 62), 1 - (1 << 62)  # values: null; neither null nor an integer of at most 18 digits


@njit(cache=True, nogil=True, _nrt=False)
def _kind_at(d, at):  # type: ignore[no-untyped-def]
    """(position after a type, its number), or (-1, ..)."""
    past, kind = literal_at(d, at, _INVOKE), 0
    if past < 0:
        past, kind = literal_at(d, at, _OK), 1
    if past < 0:
        past, kind = literal_at(d, at, _FAIL), 2
    if past < 0:
        past, kind = literal_at(d, at, _INFO), 3
    return past, kind


@njit(cache=True, nogil=True, _nrt=False)
def _value_at(d, at):  # type: ignore[no-untyped-def]
    """(position after any value; the integer, NOTHING or OTHER), or (-1, ..)."""
    past = literal_at(d, at, _NULL)
    if past >= 0:
        return past, NOTHING
    past, number = integer_at(d, at)
    end = value_end(d, at)
    return end, (number if past == end else OTHER)


@njit(cache=True, nogil=True)
def parse(d, begin, first, kind, process, time, f, node, erred, value, line):  # type: ignore[no-untyped-def]
    """Fill the columns from the lines at `begin`, whose indices count from `first`. Returns (starts, ends) of the names' JSON texts."""
    table, starts, ends = np.full(4 * MOST_NAMES, -1, np.int64), np.empty(MOST_NAMES, np.int64), np.empty(MOST_NAMES, np.int64)
    names = np.int64(0)
    for i in range(len(kind)):
        line[i] = begin
        at, index = integer_at(d, literal_at(d, begin, _INDEX))
        at, time[i] = integer_at(d, literal_at(d, at, _TIME))
        at, process[i] = integer_at(d, literal_at(d, at, _PROCESS))
        at, kind[i] = _kind_at(d, literal_at(d, at, _TYPE))
        f_at = literal_at(d, at, _F)
        f_end = text_at(d, f_at)
        at, value[i] = _value_at(d, literal_at(d, f_end, _VALUE))
        at, error = _value_at(d, literal_at(d, at, _ERROR))
        node_at = literal_at(d, at, _NODE)
        node_end = max(text_at(d, node_at), literal_at(d, node_at, _NULL))
        at, _ = _value_at(d, literal_at(d, node_end, _EXT))
        at = literal_at(d, at, _END)
        if at < 0 or index != first + i or process[i] < 0 or names + 2 > MOST_NAMES:
            kind[i], f[i], node[i] = ODD, 0, 0
            while d[begin] != NEWLINE:
                begin += 1
            begin += 1
            continue
        erred[i] = error != NOTHING
        f[i] = text_number(d, f_at, f_end, table, starts, ends, names)
        names += f[i] == names
        node[i] = text_number(d, node_at, node_end, table, starts, ends, names)
        names += node[i] == names
        begin = at
    return starts[:names].copy(), ends[:names].copy()
