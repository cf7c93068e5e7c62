"""Deadlines for values without a known remove: by when each must have left, if the history has an order at all.

Crashed removes may have taken these values. Comparing their invocations with the deadlines decides most histories with crashes: if more
values have a deadline up to some moment than crashed removes were invoked before it, there is no order.

Only necessary conditions are used. If x was certainly inside and ahead of y when y was removed or seen, x must have left before:

- Queue: y was added after x was inside. Then x left before the first remove or peek of y returned.
- Priority queue: y ranks after x, and a remove or peek of y began after x was inside. Then x left before that operation returned.
- Stack: y was inside before x was pushed, and a pop or peek of y began after x was inside. Then x left before that operation returned.
- Any object: an operation that found it empty began after x was inside. Then x left before that operation returned.

All four have one form, a `Front`: an event that shows y at the front of the object, or the object empty. Each object gives its values
integer sort keys (unrelated to the keys of a history), so that "x is ahead of y" is a comparison. table.py defines ranks, gaps and rows.

Example: 1, 2 and 3 are enqueued in turn, and a dequeue returns 3. Its return is the deadline of both 1 and 2, so two crashed dequeues must
have been invoked before it.
"""

from __future__ import annotations

from collections.abc import MutableSequence, Sequence
from typing import NamedTuple

from splitbrain.checkers.monitors.table import Table


def fill_deadlines(
    keys: Sequence[int],
    inside: Sequence[int],
    front_before: Sequence[int],
    front_at: Sequence[int],
    front_until: Sequence[int],
    tree: MutableSequence[int],
    deadlines: MutableSequence[int],
) -> None:
    """Fill `deadlines` with the deadline of each value x, in O((values + fronts) log gaps).

    keys, inside       one entry per value, sorted by key; `inside` is the rank from which it is certainly inside
    front_*            the fields of `Front`, one entry per front y, sorted by `front_before`
    tree, deadlines    both filled with the rank that means "never"; `tree` has one entry more than there are gaps
    """
    # Sweep the values by key, inserting each front once its `before` is below the key. `tree` is a Fenwick tree of the
    # smallest `until`, indexed by `at` in reverse, so that a prefix query covers the fronts with at >= inside[x].
    size, y = len(tree), 0
    for x in range(len(keys)):
        while y < len(front_before) and front_before[y] < keys[x]:
            node = size - front_at[y]
            while node < size:
                tree[node] = min(tree[node], front_until[y])
                node += node & -node
            y += 1
        # The deadline of x is the earliest `until` of the inserted fronts that began once x was inside.
        node = size - inside[x]
        while node > 0:
            deadlines[x] = min(deadlines[x], tree[node])
            node -= node & -node


def match_deadlines(deadlines: Sequence[int], calls: Sequence[int]) -> tuple[list[int], int]:
    """Match values to crashed removes. Return (the values in order of deadline, how many of them get a remove in time).

    `calls` are the invocations of the crashed removes, sorted. The k-th value to leave gets the k-th remove. If that one was invoked too
    late, the first k values must share k - 1 removes.
    """
    order = sorted(range(len(deadlines)), key=lambda x: (deadlines[x], x))
    for served, x in enumerate(order):
        if served == len(calls) or calls[served] >= deadlines[x]:
            return order, served
    return order, len(order)


class Front(NamedTuple):
    """An event that sets deadlines: every value with a key above `before` that was inside by rank `at` must have left before `until`.

    The event is a remove or peek of the value in `row` or, if `row` is -1, the "empty" answer with the number `hole`.
    """

    before: int
    at: int
    until: int
    row: int
    hole: int = -1


def assign_by_deadline(table: Table, keys: Sequence[int], fronts: Sequence[Front]) -> tuple[dict[int, int], list[int]]:
    """Match the crashed removes to the values that have no known remove but must have left.

    Return ({row: number of its crashed remove}, []) on success, else ({}, the rows that must share too few removes).
    """
    rows = sorted((row for row, remove in enumerate(table.removes) if remove is None), key=lambda row: (keys[row], row))
    fronts = sorted(fronts)
    deadlines, never = [table.end] * len(rows), table.end
    columns = ([front.before for front in fronts], [front.at for front in fronts], [front.until for front in fronts])
    fill_deadlines([keys[row] for row in rows], [table.inside[row] for row in rows], *columns, [never] * (never + 1), deadlines)
    # Only values with a deadline need a crashed remove. The others may stay forever.
    due = [i for i, deadline in enumerate(deadlines) if deadline < never]
    order, served = match_deadlines([deadlines[i] for i in due], [call for call, _ in table.missing])
    rows_by_deadline = [rows[due[i]] for i in order]
    return (dict(zip(rows_by_deadline, range(served), strict=False)), []) if served == len(order) else ({}, rows_by_deadline[: served + 1])


def find_binding_fronts(table: Table, keys: Sequence[int], fronts: Sequence[Front], rows: Sequence[int]) -> list[Front]:
    """Return for each row the front that sets its deadline."""
    binding = []
    for row in rows:
        applicable = [front for front in fronts if front.before < keys[row] and front.at >= table.inside[row]]
        binding.append(min(applicable, key=lambda front: (front.until, front)))
    return binding


def list_empty_fronts(table: Table) -> list[Front]:
    """Return a front for each "empty" answer. These apply to values of every key."""
    return [Front(-1, call, ret, -1, hole) for hole, (call, ret, _) in enumerate(table.holes)]
