"""The kernels of text_columns.py: they parse lines of `method value start end`, and turn them into invocations and completions.

A million lines are 25 MB of text, which takes Python several seconds. The grammar is that of text_objects.py, restricted to lower-case
methods and spaces between the words. `buf` is the file's bytes and `pos` a position in them (see scan.py).

With n lines, event i is the start of line i and event n + i its end. An event's sort key is 4 * time + a tie-breaker, so that `key >> 2` is
the time again. For `enq 7 0 5` the keys are 3 and 20.
"""

from __future__ import annotations

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.scan import BLANK, byte_at, integer_at, line_end, skip_spaces


@njit(cache=True, nogil=True, _nrt=False)
def _method_at(buf, pos, names, name_bounds):  # type: ignore[no-untyped-def]
    """Parse a method name that a space follows. Return (the position of the space, the method's number), or (-1, 0)."""
    for number in range(len(name_bounds) - 1):
        size = name_bounds[number + 1] - name_bounds[number]
        if pos + size >= len(buf) or buf[pos + size] != BLANK:
            continue
        same = True
        for j in range(size):
            same = same and buf[pos + j] == names[name_bounds[number] + j]
        if same:
            return pos + size, number
    return -1, 0


@njit(cache=True, nogil=True, _nrt=False)
def _number_at(buf, pos):  # type: ignore[no-untyped-def]
    """Parse an integer after one or more spaces. Return (the position after it, its value), or (-1, 0)."""
    return integer_at(buf, skip_spaces(buf, byte_at(buf, pos, BLANK)))


@njit(cache=True, nogil=True, _nrt=False)
def parse_text_lines(buf, pos, names, name_bounds, method, value, start, end):  # type: ignore[no-untyped-def]
    """Fill `method`, `value`, `start` and `end` for each line. Return False if a line is unusual.

    The name of method i is names[name_bounds[i]:name_bounds[i + 1]].
    """
    for i in range(len(method)):
        pos, method[i] = _method_at(buf, pos, names, name_bounds)
        if pos >= 0:
            pos, value[i] = _number_at(buf, pos)
        if pos >= 0:
            pos, start[i] = _number_at(buf, pos)
        if pos >= 0:
            pos, end[i] = _number_at(buf, pos)
        pos = line_end(buf, pos)
        if pos < 0 or start[i] > end[i]:
            return False
    return pos == len(buf)


@njit(cache=True, nogil=True, _nrt=False)
def compute_sort_keys(start, end, sort_key):  # type: ignore[no-untyped-def]
    """Fill in the sort key of each event.

    At equal times the order is: ends (tie-breaker 0), the starts (1) and ends (2) of ops that take no time, and then other starts (3).
    """
    for i in range(len(start)):
        sort_key[i] = 4 * start[i] + (1 if start[i] == end[i] else 3)
        sort_key[len(start) + i] = 4 * end[i] + (2 if start[i] == end[i] else 0)


@njit(cache=True, nogil=True, _nrt=False)
def fill_rows(order, sort_key, method, value, f_of_method, method_adds, method_result, kind, f, row_value, null, result, time):  # type: ignore[no-untyped-def]
    """Write one row for each event in `order`, and replace the event there by the number of its line.

    sort_key            per event
    method, value       per line
    f_of_method         per method: its f
    method_adds         per method: whether it adds its value to the object
    method_result       per method: the `result` of its completion, or 0
    kind, f, ..., time  the output columns (see `Columns`); `row_value` is the column `value`
    """
    for row in range(len(order)):
        # With n lines, the events from n on are ends. Multiplying by a boolean selects a term without a branch.
        is_end = order[row] >= len(method)
        line = order[row] - len(method) * is_end
        m = method[line]
        kind[row], f[row], time[row], result[row] = is_end, f_of_method[m], sort_key[order[row]] >> 2, method_result[m] * is_end
        # A method that takes or peeks has no value when it is invoked, nor when it finds the object empty (-1). Set methods
        # always have one.
        null[row] = (not method_adds[m]) & ((not is_end) | (value[line] == -1)) & (method_result[m] == 0)
        row_value[row], order[row] = value[line] * (not null[row]), line
