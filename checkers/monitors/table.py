"""A container's history as a table, with one row of time bounds per value.

With unique values each remove and peek belongs to one add, and the rules for queues, stacks and priority queues need only these bounds. A
crashed add whose value was never seen is left out, because it may not have happened.

Time is measured in *ranks*: the relevant calls and returns, numbered in order. *Gap* g is the moment between ranks g and g + 1, and the
last gap lies after the end. Each value has four bounds:

    add     |------|                         called   the call of the add
    peek              |---|                  inside   the earliest return of any operation on the value
    remove                    |------|       leaving  the latest call of any operation on the value; "never" if it has no remove
            ^      ^          ^      ^       gone     the return of the remove
       called   inside    leaving   gone

The add takes effect between `called` and `inside`, and the remove between `leaving` and `gone`. In the gaps from `inside` up to `leaving`,
if there are any, the value is certainly in the container. That is its *critical interval*, and the value is said to *cover* those gaps.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from splitbrain.checkers.monitors.operations import ADD, CRASHED_REMOVE, EMPTY, PEEK, REMOVE, Act


class Conflict(NamedTuple):
    """A conflict: a few operations that have no order.

    kind   the kind of anomaly: fresh, repeat, order, empty or lost
    rule   the rule that found it:
             nobody, early       a value was seen that was never added, or before its add was invoked
             twice, after        a value was removed twice, or seen after its remove
             order, look         values left, or were peeked, in an order that the object forbids
             front               two values were at the front of a queue at once
             empty, inside       an answer of "empty", or a set's answer of "absent", while a value was certainly there
             crowded, choices    there are too few crashed removes, or no assignment of values to them works (crashed.py)
             search              the search of set_object.py found no order
    acts   the operations
    names  the values that the message is about
    due    for the rule "crowded": (a value that must have left, the operations that show it, its deadline)
    until  the position by which the violation is certain: later calls do not matter, and later returns may be ignored; -1 for all returns
    """

    kind: str
    rule: str
    acts: list[Act]
    names: Sequence[Any] = ()
    due: Sequence[tuple[Any, list[Act], int]] = ()
    until: int = -1


class Table(NamedTuple):
    """The bounds of each value, one row per value; see the module's docstring.

    end      the rank after all others, which means "never"
    first    the earliest return of a remove or peek of the value, or `end`
    adds     the add of each value; `removes` has its remove, or None
    looks    (row, from, to, operation) for each peek
    holes    (from, to, operation) for each "empty" answer
    missing  (call, operation) for each crashed remove
    points   rank -> position in the history
    """

    end: int
    called: list[int]
    inside: list[int]
    leaving: list[int]
    gone: list[int]
    first: list[int]
    adds: list[Act]
    removes: list[Act | None]
    looks: list[tuple[int, int, int, Act]]
    holes: list[tuple[int, int, Act]]
    missing: list[tuple[int, Act]]
    points: list[int]


def has_unique_adds(acts: Sequence[Act]) -> bool:
    """Return whether no value is added twice."""
    seen = set()
    for act in acts:
        if act.kind == ADD:
            if act.value in seen:
                return False
            seen.add(act.value)
    return True


def build_table(acts: Sequence[Act], assumed_removes: dict[Any, Act] | None = None) -> Table | Conflict:
    """Return the table of operations with unique values, or a conflict if the operations on a single value already have no order.

    `removed` maps values to the crashed removes that are assumed to have taken them.
    """
    adds = {act.value: act for act in acts if act.kind == ADD}
    removes: dict[Any, Act] = dict(assumed_removes or {})
    used = {act.index for act in removes.values()}
    seen = {act.value for act in acts if act.kind in (REMOVE, PEEK)}
    for act in acts:
        # Match each remove and peek with the add of its value, and check what needs no other value.
        if act.kind not in (REMOVE, PEEK):
            continue
        add = adds.get(act.value)
        if add is None:
            return Conflict("fresh", "nobody", [act], until=act.ret)
        if act.ret < add.call:
            return Conflict("fresh", "early", [add, act], until=act.ret)
        if act.kind == REMOVE:
            if (other := removes.get(act.value)) is not None:
                return Conflict("repeat", "twice", [add, other, act], until=max(other.ret, act.ret))
            removes[act.value] = act
    for act in acts:
        if act.kind == PEEK and (remove := removes.get(act.value)) is not None and remove.ret < act.call:
            return Conflict("repeat", "after", [adds[act.value], remove, act], until=act.ret)
    rows = [act for act in adds.values() if not act.crashed or act.value in seen]
    looks = [act for act in acts if act.kind == PEEK]
    holes = [act for act in acts if act.kind == EMPTY and not act.crashed]
    missing = [act for act in acts if act.kind == CRASHED_REMOVE and act.index not in used]
    return _compute_bounds(rows, [removes.get(act.value) for act in rows], looks, holes, missing)


def _compute_bounds(rows: list[Act], removes: list[Act | None], looks: list[Act], holes: list[Act], missing: list[Act]) -> Table:
    # Number the calls and returns. A crashed op has no return, so its bound becomes `end`.
    everything = [*rows, *(act for act in removes if act is not None), *looks, *holes, *missing]
    points = sorted({position for act in everything for position in ((act.call,) if act.crashed else (act.call, act.ret))})
    rank = {position: number for number, position in enumerate(points)}
    end = len(points)
    row_of = {act.value: row for row, act in enumerate(rows)}
    called = [rank[act.call] for act in rows]
    inside = [rank.get(act.ret, end) for act in rows]
    leaving, gone, first = [end] * len(rows), [end] * len(rows), [end] * len(rows)
    for row, act in enumerate(removes):
        if act is not None:
            leaving[row], gone[row] = max(rank[act.call], called[row]), rank.get(act.ret, end)
            first[row] = gone[row]
    peeks = []
    for act in looks:
        row = row_of[act.value]
        # A peek can take effect only after the add was invoked and before the remove returned.
        call, ret = max(rank[act.call], called[row]), min(rank[act.ret], gone[row])
        peeks.append((row, call, ret, act))
        first[row] = min(first[row], rank[act.ret])
        if removes[row] is not None:
            leaving[row] = max(leaving[row], call)
    # A value is certainly inside once any op on it has returned, even if its add has not.
    inside = [min(pair) for pair in zip(inside, first, strict=True)]
    empty = [(rank[act.call], rank[act.ret], act) for act in holes]
    crashed_removes = [(rank[act.call], act) for act in missing]
    return Table(end, called, inside, leaving, gone, first, rows, removes, peeks, empty, crashed_removes, points)


def build_conflict(table: Table, kind: str, rule: str, rows: Sequence[int], holes: Sequence[int] = ()) -> Conflict:
    """Build the conflict of these rows and "empty" answers, with all operations on their values in order of invocation."""
    chosen = set(rows)
    removes = [table.removes[row] for row in rows]
    involved = [*(table.adds[row] for row in rows), *(act for act in removes if act is not None)]
    involved += [look[3] for look in table.looks if look[0] in chosen]
    involved += [table.holes[hole][2] for hole in holes]
    acts = sorted({act.index: act for act in involved}.values(), key=lambda act: act.call)
    return Conflict(kind, rule, acts, [table.adds[row].value for row in rows])
