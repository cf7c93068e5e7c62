"""The monitor for FIFO queues: decides whether a queue with unique values is linearizable, in O(n) after sorting.

table.py defines rows, ranks, gaps and the bounds `called`, `inside`, `leaving` and `first`.

Instead of searching for an order, it looks for a few patterns. A history has no order exactly if it contains one of them:

- fresh: a value is seen that was never added, or before its add was invoked (found by table.py).
- repeat: a value is removed twice, or seen after its remove (found by table.py).
- order: x was added before the add of y was invoked, yet y was at the front before x's last remove or peek was invoked, or x never left.
- front: two values were both certainly at the front at one moment. This needs peeks.
- empty: at every moment of an "empty" answer, some value was certainly inside.

Example of `order`: enqueue 1 returns, then enqueue 2 is invoked; a dequeue returns 2, and only then is the dequeue of 1 invoked.

Why pairs of values suffice: a peek is like a remove, except that the value stays. So "x before y" follows either from the adds (x's
returned before y's was invoked) or from the front (a remove or peek of x returned before one of y was invoked). In each of these two
relations, a < b and c < d imply a < d or c < b. So any cycle of such steps contains one of length two, which the patterns above find.

Sources: Henzinger, Sezgin & Vafeiadis, Aspect-oriented linearizability proofs, CONCUR 2013, for the theorem without peeks; Lee & Mathur,
OOPSLA 2025. The extensions to peeks and crashed removes are ours, and are checked against brute force.
"""

from __future__ import annotations

from collections.abc import MutableSequence, Sequence

from splitbrain.checkers.monitors.cover import build_cover_index, fill_next_free, find_smallest_cover
from splitbrain.checkers.monitors.deadlines import Front, list_empty_fronts
from splitbrain.checkers.monitors.table import Conflict, Table, build_conflict


def find_conflict(table: Table) -> Conflict | None:
    """Return a conflict, or None if there is an order."""
    size = table.end + 1
    pair = find_overtaking(table.called, table.inside, table.leaving, table.first, [-1] * size, [-1] * size)
    rule = "order"
    if pair[0] < 0 and table.looks:
        pair, rule = find_two_at_front(table.first, table.leaving, [-1] * size), "front"
    if pair[0] >= 0:
        return build_conflict(table, "order", rule, pair)
    return check_empty_answers(table)


def list_fronts(table: Table) -> tuple[list[int], list[Front]]:
    """Return each row's key, all equal, and the fronts: each value's first remove or peek, and the "empty" answers. See deadlines.py."""
    fronts = [Front(0, table.called[row], first, row) for row, first in enumerate(table.first) if first < table.end]
    return [1] * len(table.adds), fronts + list_empty_fronts(table)


def check_empty_answers(table: Table) -> Conflict | None:
    """Return a conflict for the first "empty" answer during which the object was never possibly empty, or None."""
    if not table.holes:
        return None
    free, rows = [0] * (table.end + 1), range(len(table.adds))
    fill_next_free(table.inside, table.leaving, free)
    for hole, (call, ret, _) in enumerate(table.holes):
        # The first uncovered gap after the call comes only after the return, so some value was inside all the time.
        if free[call] >= ret:
            covering_rows = find_smallest_cover(call, ret, build_cover_index(rows, table.inside, table.leaving))
            assert covering_rows is not None
            return build_conflict(table, "empty", "empty", covering_rows, [hole])
    return None


def find_overtaking(
    called: Sequence[int],
    inside: Sequence[int],
    leaving: Sequence[int],
    first: Sequence[int],
    called_at: MutableSequence[int],
    inside_at: MutableSequence[int],
) -> tuple[int, int]:
    """Find the pattern `order`, in O(gaps + values). Return the rows (x, y) of which y overtook x, or (-1, -1).

    `called_at` and `inside_at` are scratch arrays of -1 with one entry more than there are gaps. They map each rank to the row whose add
    is invoked there, and to the row that is certainly inside from there.
    """
    for row in range(len(called)):
        called_at[called[row]] = row
        inside_at[inside[row]] = row
    last_to_leave = -1  # of the values inside by this rank, the one that leaves last: the best candidate for x
    for rank in range(len(called_at)):
        row = inside_at[rank]
        if row >= 0 and (last_to_leave < 0 or leaving[row] > leaving[last_to_leave]):
            last_to_leave = row
        # The add of y is invoked here, so x is ahead of y. Then no remove or peek of y may return before x can have left.
        row = called_at[rank]
        if row >= 0 and last_to_leave >= 0 and first[row] < leaving[last_to_leave]:
            return last_to_leave, row
    return -1, -1


def find_two_at_front(first: Sequence[int], leaving: Sequence[int], owner: MutableSequence[int]) -> tuple[int, int]:
    """Find two values that were each at the front before the other's last remove or peek was invoked. Return their rows, or (-1, -1).

    `owner` is a scratch array of -1 with one entry more than there are gaps. It maps each gap to the row that is certainly at the front
    then. The cost is O(gaps + values).
    """
    never = len(owner) - 1
    for row in range(len(first)):  # a value is at the front from its first peek until it leaves
        for gap in range(first[row], leaving[row]):
            if owner[gap] >= 0:
                return owner[gap], row
            owner[gap] = row
    for row in range(len(first)):
        # A value with no such span was at the front at some moment in [begin, end). No other value's span may enclose that.
        begin, end = leaving[row], first[row]
        if 0 < begin <= end < never and 0 <= owner[begin - 1] == owner[end]:
            return owner[end], row
    return -1, -1
