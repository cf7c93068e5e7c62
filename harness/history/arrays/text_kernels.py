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
def _method_at(d, at, names, parts):  # type: ignore[no-untyped-def]
    """Parse a method name that a space follows. Return (the position of the space, the method's number), or (-1, 0)."""
    for number in range(len(parts) - 1):
        size = parts[number + 1] - parts[number]
        if at + size >= len(d) or d[at + size] != BLANK:
            continue
        same = True
        for j in range(size):
            same = same and d[at + j] == names[parts[number] + j]
        if same:
            return at + size, number
    return -1, 0


@njit(cache=True, nogil=True, _nrt=False)
def _number_at(d, at):  # type: ignore[no-untyped-def]
    """Parse an integer after one or more spaces. Return (the position after it, its value), or (-1, 0)."""
    return integer_at(d, skip_spaces(d, byte_at(d, at, BLANK)))


@njit(cache=True, nogil=True, _nrt=False)
def parse_text_lines(d, at, names, parts, method, value, start, end):  # type: ignore[no-untyped-def]
    """Fill `method`, `value`, `start` and `end` for each line. Return False if a line is unusual.

    The name of method i is names[name_bounds[i]:name_bounds[i + 1]].
    """
    for i in range(len(method)):
        at, method[i] = _method_at(d, at, names, parts)
        if at >= 0:
            at, value[i] = _number_at(d, at)
        if at >= 0:
            at, start[i] = _number_at(d, at)
        if at >= 0:
            at, end[i] = _number_at(d, at)
        at = line_end(d, at)
        if at < 0 or start[i] > end[i]:
            return False
    return at == len(d)


@njit(cache=True, nogil=True, _nrt=False)
def compute_sort_keys(start, end, rank):  # type: ignore[no-untyped-def]
    """Fill in the sort key of each event.

    At equal times the order is: ends (tie-breaker 0), the starts (1) and ends (2) of ops that take no time, and then other starts (3).
    """
    for i in range(len(start)):
        rank[i] = 4 * start[i] + (1 if start[i] == end[i] else 3)
        rank[len(start) + i] = 4 * end[i] + (2 if start[i] == end[i] else 0)


@njit(cache=True, nogil=True, _nrt=False)
def fill_rows(order, rank, method, value, of_method, adds, answers, kind, f, held, null, result, time):  # type: ignore[no-untyped-def]
    """Write one row for each event in `order`, and replace the event there by the number of its line.

    sort_key            per event
    method, value       per line
    f_of_method         per method: its f
    method_adds         per method: whether it adds its value to the object
    method_result       per method: the `result` of its completion, or 0
    kind, f, ..., time  the output columns (see `Columns`); `row_value` is the column `value`
    """
    for at in range(len(order)):
        # With n lines, the events from n on are ends. Multiplying by a boolean selects a term without a branch.
        is_end = order[at] >= len(method)
        i = order[at] - len(method) * is_end
        m = method[i]
        kind[at], f[at], time[at], result[at] = is_end, of_method[m], rank[order[at]] >> 2, answers[m] * is_end
        # A method that takes or peeks has no value when it is invoked, nor when it finds the object empty (-1). Set methods
        # always have one.
        null[at] = (not adds[m]) & ((not is_end) | (value[i] == -1)) & (answers[m] == 0)
        held[at], order[at] = value[i] * (not null[at]), i
