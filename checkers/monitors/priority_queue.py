"""The monitor for priority queues: decides in O(n log n) whether a priority queue of unique numbers is linearizable.

A remove or peek of x is legal at a moment at which no larger value is certainly inside. So sweep the values from the largest down, and mark
the gaps that their critical intervals cover (see table.py). Invariant: all larger values already have an order, and at each unmarked gap
they can all be outside, whatever the smaller ones do. Each remove and peek of x therefore needs an unmarked gap. An "empty" answer needs a
gap that no value covers.

Example: insert 5 returns, insert 3 returns, and then poll returns 3. 5 is never removed, so it covers every gap of the poll: a violation.

Source: Lee & Mathur, OOPSLA 2025, for the sweep by priority. The extension to peeks is ours, and is checked against brute force.
"""

from __future__ import annotations

from collections.abc import MutableSequence, Sequence
from typing import Any

from splitbrain.checkers.monitors.cover import build_cover_index, find_smallest_cover
from splitbrain.checkers.monitors.deadlines import Front, list_empty_fronts
from splitbrain.checkers.monitors.queue import check_empty_answers
from splitbrain.checkers.monitors.table import Conflict, Table, build_conflict


def get_priority(value: Any) -> float | int | None:
    """Return the number that a frozen value stands for, or None if it is not a number."""
    if isinstance(value, tuple):
        return value[1] if value[0] == "float" else None
    return value if isinstance(value, int) else None


def are_distinct_numbers(values: Sequence[Any]) -> bool:
    """Return whether all values are numbers and no two are equal. 1 and 1.0 count as equal."""
    numbers = [get_priority(value) for value in values]
    return None not in numbers and len(set(numbers)) == len(numbers)


def find_conflict(table: Table, *, smallest: bool = False) -> Conflict | None:
    """Return a conflict, or None if there is an order. With `smallest`, the smallest value comes first."""
    numbers: list[Any] = [get_priority(act.value) for act in table.adds]
    order = sorted(range(len(numbers)), key=lambda row: numbers[row], reverse=not smallest)
    first_peek, next_peek = [-1] * len(order), [-1] * len(table.looks)
    for look, (row, _, _, _) in enumerate(table.looks):
        next_peek[look], first_peek[row] = first_peek[row], look
    calls, rets = [look[1] for look in table.looks], [look[2] for look in table.looks]
    free = list(range(table.end + 1))
    row, look = find_blocked_op(order, table.inside, table.leaving, table.gone, first_peek, next_peek, calls, rets, free)
    if row < 0:
        return check_empty_answers(table)
    # The witness is the blocked op's value, and the fewest values of higher priority that cover its gaps.
    begin, end = (calls[look], rets[look]) if look >= 0 else (table.leaving[row], table.gone[row])
    higher_rows = order[: order.index(row)]
    covering_rows = find_smallest_cover(begin, end, build_cover_index(higher_rows, table.inside, table.leaving))
    assert covering_rows is not None
    return build_conflict(table, "order", "look" if look >= 0 else "order", [row, *covering_rows])


def list_fronts(table: Table, *, smallest: bool = False) -> tuple[list[int], list[Front]]:
    """Return each row's key, its rank by priority, and the fronts: all removes, peeks and "empty" answers. See deadlines.py."""
    numbers: list[Any] = [get_priority(act.value) for act in table.adds]
    keys = [0] * len(numbers)
    for rank, row in enumerate(sorted(range(len(numbers)), key=lambda row: numbers[row], reverse=smallest)):
        keys[row] = rank
    removed = [Front(keys[row], table.leaving[row], table.gone[row], row) for row, act in enumerate(table.removes) if act is not None]
    looked = [Front(keys[row], call, ret, row) for row, call, ret, _ in table.looks]
    return keys, removed + looked + list_empty_fronts(table)


def find_blocked_op(
    order: Sequence[int],
    inside: Sequence[int],
    leaving: Sequence[int],
    gone: Sequence[int],
    first_peek: Sequence[int],
    next_peek: Sequence[int],
    calls: Sequence[int],
    rets: Sequence[int],
    free: MutableSequence[int],
) -> tuple[int, int]:
    """Find a remove or peek whose gaps are all covered by values of higher priority.

    Return (row, peek) for a peek, (row, -1) for a remove, or (-1, -1) if there is none. The cost is nearly linear in gaps + values.

    order          the rows, highest priority first
    first_peek     row -> one of its peeks, or -1
    next_peek      peek -> the next peek of the same row, or -1
    calls, rets    peek -> its range of gaps
    free           a union-find structure that leads from each gap to the next uncovered one; it starts as 0, 1, 2, ..., the number of gaps
    """
    never = len(free) - 1
    for row in order:
        # Only values of higher priority are marked so far. The remove, and each peek, needs one unmarked gap in its range.
        if leaving[row] < never and find_free_gap(free, leaving[row]) >= gone[row]:
            return row, -1
        look = first_peek[row]
        while look >= 0:
            if find_free_gap(free, calls[look]) >= rets[look]:
                return row, look
            look = next_peek[look]
        # Mark this value's critical interval, skipping what is already marked.
        gap = find_free_gap(free, inside[row])
        while gap < leaving[row]:
            free[gap] = gap + 1
            gap = find_free_gap(free, gap)
    return -1, -1


def find_free_gap(free: MutableSequence[int], gap: int) -> int:
    """Return the first uncovered gap from `gap` on, with path halving."""
    while free[gap] != gap:
        free[gap] = free[free[gap]]
        gap = free[gap]
    return gap
