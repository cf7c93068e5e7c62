"""Handles crashed removes. Each may have removed, at any later time, any value that no other operation removed, or may have done nothing.

An *assignment* says which crashed remove took which value. Parameters named `missing` are crashed removes, in order of invocation.

A monitor must know which remove took which value, so `decide_with_crashes` tries these steps in turn:

1. If there is an order without the crashed removes, the history has one: they need not have taken effect.
2. Let every value without a known remove leave at any time after the first crashed remove was invoked. That allows more than the crashed
   removes do, so if there is still no order, the history has none.
3. If more values must have left by some moment than crashed removes were invoked before it (deadlines.py), there is no order.
4. If assigning the crashed removes to the values that must have left, in order of their deadlines, gives an order, there is one.
5. Assign them one by one to the values that are in a conflict.
6. Try all assignments, if there are few. Otherwise the complete search must decide.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Protocol

from splitbrain.checkers.linearizable.operations import INFINITY
from splitbrain.checkers.monitors.deadlines import Front, assign_by_deadline, find_binding_fronts
from splitbrain.checkers.monitors.operations import ADD, EMPTY, PEEK, REMOVE, Act
from splitbrain.checkers.monitors.table import Conflict, Table, build_conflict, build_table

MAX_ASSIGNMENTS = 3000  # all assignments of values to crashed removes are tried only up to this many
GREEDY_BUDGET = 3_000_000  # budget for step 5, in operations examined


class Rule(Protocol):
    """The rule of one kind of object. Calling it with a table returns a conflict, or None if there is an order."""

    def __call__(self, table: Table, /) -> Conflict | None: ...

    def fronts(self, table: Table, /) -> tuple[list[int], list[Front]]:
        """Return a key for each row, and the events that set deadlines for values; see deadlines.py."""
        ...


class Undecided(Exception):
    """The monitor cannot decide which values the crashed removes took, or a search ran out of budget."""


def decide_with_crashes(acts: Sequence[Act], rule: Rule) -> Conflict | None:
    """Return a conflict, or None if the operations have an order. The values must be unique. Raises Undecided."""
    table = build_table(acts)
    # Step 1. No crashed remove can repair a conflict within a single value, which `build_table` returns instead of a table.
    conflict = table if isinstance(table, Conflict) else rule(table)
    if conflict is None or isinstance(table, Conflict) or not table.missing:
        return conflict
    # Step 2. The earliest crashed remove stands in for all of them, and may take any number of values.
    missing, unremoved = [act for _, act in table.missing], _list_unremoved(table)
    relaxed = find_relaxed_conflict(acts, missing[0], rule)
    if relaxed is not None:
        return relaxed
    # Step 3: compare the deadlines with the invocations of the crashed removes.
    keys, fronts = rule.fronts(table)
    remove_of_row, late_rows = assign_by_deadline(table, keys, fronts)
    if late_rows:
        return _build_deadline_conflict(table, late_rows, find_binding_fronts(table, keys, fronts, late_rows))
    # Steps 4 and 5 try likely assignments. One that works proves that there is an order; one that fails proves nothing.
    if _check_assignment(acts, {table.adds[row].value: missing[number] for row, number in remove_of_row.items()}, rule) is None:
        return None
    if _assign_greedily(acts, missing, rule):
        return None
    # Step 6. Each crashed remove takes one of the unremoved values or none, which bounds the number of assignments.
    if (len(unremoved) + 1) ** len(missing) > MAX_ASSIGNMENTS:
        raise Undecided
    if any(_check_assignment(acts, assignment, rule) is None for assignment in _iter_assignments(unremoved, missing)):
        return None
    return Conflict("order", "choices", list(acts))


def _build_deadline_conflict(table: Table, late_rows: Sequence[int], binding_fronts: Sequence[Front]) -> Conflict:
    """Build the conflict for values that must share too few crashed removes, with the operations that set their deadlines."""
    due = []
    for row, front in zip(late_rows, binding_fronts, strict=True):
        pair = build_conflict(table, "", "", [row] if front.row < 0 else [row, front.row], [front.hole] if front.hole >= 0 else [])
        due.append((table.adds[row].value, pair.acts, table.points[front.until]))
    acts = {act.index: act for _, pair_acts, _ in due for act in pair_acts}
    until = max(at for _, _, at in due)
    acts |= {act.index: act for _, act in table.missing if act.call < until}
    ordered = sorted(acts.values(), key=lambda act: act.call)
    return Conflict("order", "crowded", ordered, [value for value, _, _ in due], due, until)


def find_relaxed_conflict(acts: Sequence[Act], missing: Act | None, rule: Rule) -> Conflict | None:
    """Return a conflict that remains even if any value may vanish once the crashed remove `missing` is invoked, or None.

    If `missing` is None, no value may vanish.
    """
    table = build_table(acts)
    if isinstance(table, Conflict) or missing is None:
        return table if isinstance(table, Conflict) else rule(table)
    conflict = _check_assignment(acts, dict.fromkeys(_list_unremoved(table), missing), rule)
    return conflict and _restore_ops(conflict, acts)


def _list_unremoved(table: Table) -> list[Any]:
    """Return the values without a known remove."""
    return [add.value for add, remove in zip(table.adds, table.removes, strict=True) if remove is None]


def _check_assignment(acts: Sequence[Act], assignment: dict[Any, Act], rule: Rule) -> Conflict | None:
    """Apply the rule, assuming that each value in `chosen` was taken by the given crashed remove."""
    removed = {value: act._replace(kind=REMOVE, value=value) for value, act in assignment.items()}
    table = build_table(acts, removed)
    return table if isinstance(table, Conflict) else rule(table)


def _restore_ops(conflict: Conflict, acts: Sequence[Act]) -> Conflict:
    """Return the conflict with its operations as they are in the history, without the assumed removes."""
    values = {act.value for act in conflict.acts if act.kind == ADD}
    holes = {act.index for act in conflict.acts if act.kind == EMPTY}
    kinds = (ADD, REMOVE, PEEK)
    return conflict._replace(acts=[act for act in acts if act.index in holes or (act.kind in kinds and act.value in values)])


def _assign_greedily(acts: Sequence[Act], missing: Sequence[Act], rule: Rule) -> bool:
    """Return whether a greedy assignment finds an order: it gives a value in each conflict the latest free remove that is early enough."""
    assignment: dict[Any, Act] = {}
    for _ in range(min(4 * len(missing), GREEDY_BUDGET // len(acts))):
        conflict = _check_assignment(acts, assignment, rule)
        if conflict is None:
            return True
        until = max(act.ret for act in conflict.acts if act.ret < INFINITY)
        removed = {act.value for act in acts if act.kind == REMOVE}
        used = {act.index for act in assignment.values()}
        for value in dict.fromkeys(act.value for act in conflict.acts if act.kind == ADD and act.value not in removed):
            # A value that has a remove and is still in a conflict needs an earlier one.
            deadline = assignment[value].call if value in assignment else until
            candidates = [act for act in missing if act.call < deadline and act.index not in used]
            if candidates:
                assignment[value] = candidates[-1]
                break
        else:
            return False
    return False


def _iter_assignments(values: Sequence[Any], missing: Sequence[Act]) -> Iterator[dict[Any, Act]]:
    """Yield every assignment of a value, or none, to each crashed remove, with no value assigned twice."""
    if not missing:
        yield {}
        return
    for rest in _iter_assignments(values, missing[1:]):
        yield rest
        for value in values:
            if value not in rest:
                yield {**rest, value: missing[0]}
