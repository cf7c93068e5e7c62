"""The monitor for stacks: decides in O(n log n) whether a stack with unique values is linearizable. Peeks may cost extra passes.

The bottom value of a stack is pushed, seen and popped at moments at which nothing else is inside. So a value can be at the bottom if each
of its operations has a moment that no *other* value's critical interval covers (see table.py). Such a value is peeled off, which uncovers
more moments, and so on (peel.py). Peeling off a value never blocks another, so the order of peeling does not matter.

Invariant: the history has an order exactly if the remaining values have one. If all can be peeled off, each value is nested around those
peeled after it. Otherwise those that remain have no order. An "empty" answer needs a moment that no value covers.

Example: push 1, push 2, pop 1, pop 2, one after the other. 2 covers the pop of 1, and 1 covers the push of 2, so neither can be peeled off.

Source: the idea is from Lee & Mathur, OOPSLA 2025. The criterion and the extension to peeks are ours, and are checked against brute force.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from splitbrain.checkers.monitors.cover import build_cover_index, find_blocking_set, find_smallest_cover
from splitbrain.checkers.monitors.deadlines import Front, list_empty_fronts
from splitbrain.checkers.monitors.peel import number_segments, peel_values
from splitbrain.checkers.monitors.queue import check_empty_answers
from splitbrain.checkers.monitors.table import Conflict, Table, build_conflict

MAX_BLOCKING_STARTS = 8  # stuck values that are tried as the start of a small blocking set


def find_conflict(table: Table) -> Conflict | None:
    """Return a conflict, or None if there is an order."""
    rows = len(table.adds)
    segment, count = number_segments(table.inside, table.leaving, [0] * (table.end + 1))
    # Allocate the working arrays that peel.py describes. Its depth tree needs a power of two of leaves.
    size = 1
    while size < count:
        size *= 2
    looks = [(row, segment[call], segment[ret - 1] + 1) for row, call, ret, _ in table.looks]
    head, next_peek = [-1] * rows, [-1] * len(looks)
    for look, (row, _, _) in enumerate(looks):
        next_peek[look], head[row] = head[row], look
    peeled = [False] * rows
    depths, met, work = ([0] * (2 * size), [0] * (2 * size)), [False] * len(looks), ([0] * rows, [0] * rows)
    bounds = (table.called, table.inside, table.leaving, table.gone)
    max_windows = 2 * rows + 2 * len(looks)
    windows = ([0] * max_windows, [0] * max_windows, [0] * max_windows)
    froms, tos = [look[1] for look in looks], [look[2] for look in looks]
    remaining = peel_values(*bounds, segment, count, head, next_peek, froms, tos, *windows, *depths, met, *work, peeled)
    if not remaining:
        return check_empty_answers(table)
    # Many values may remain. As the witness, find a few that block each other.
    stuck = [row for row in range(rows) if not peeled[row]]

    cover_index = build_cover_index(stuck, table.inside, table.leaving)

    def cover(begin: int, end: int, row: int) -> list[int] | None:
        covering = find_smallest_cover(begin, end, cover_index)
        if covering is not None and row in covering:  # a peek within its own value's critical interval
            return find_smallest_cover(
                begin, end, build_cover_index((other for other in stuck if other != row), table.inside, table.leaving)
            )
        return covering

    blocking_rows = min((find_blocking_set(start, partial(iter_windows, table), cover) for start in stuck[:MAX_BLOCKING_STARTS]), key=len)
    return build_conflict(table, "order", "order", blocking_rows)


def list_fronts(table: Table) -> tuple[list[int], list[Front]]:
    """Return each row's key, the call of its push, and the fronts: all pops, peeks and "empty" answers. See deadlines.py."""
    removed = [
        Front(table.inside[row], table.leaving[row], table.gone[row], row) for row, act in enumerate(table.removes) if act is not None
    ]
    looked = [Front(table.inside[row], call, ret, row) for row, call, ret, _ in table.looks]
    return list(table.called), removed + looked + list_empty_fronts(table)


def iter_windows(table: Table, row: int) -> Iterator[tuple[int, int]]:
    """Yield the gaps [begin, end) in which each operation on a value must take effect."""
    yield table.called[row], table.inside[row]
    if table.leaving[row] < table.end:
        yield table.leaving[row], table.gone[row]
    for look_row, call, ret, _ in table.looks:
        if look_row == row:
            yield call, ret
