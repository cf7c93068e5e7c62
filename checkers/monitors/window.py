"""Shrinks a conflict to a small *window*: a few operations that still have no order, so that a person can check them by hand.

Nobody can check a violation among a million operations, but four are easy. Two things may be dropped from a history with an order so that
the rest still has one: all operations on one value, since the other values go in and out in the same order without it, and any operation
that changes nothing. verifier.py verifies every window.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence

from splitbrain.checkers.linearizable.operations import INFINITY
from splitbrain.checkers.monitors.operations import ADD, EMPTY, PEEK, REMOVE, Act
from splitbrain.checkers.monitors.table import Conflict
from splitbrain.harness.core.util.minimize import minimize

MAX_ATTEMPTS, MAX_EXAMINED_OPS = 600, 3_000_000  # attempts to drop something; operations that all attempts together may examine
Decide = Callable[[Sequence[Act]], Conflict | None]


def shrink_conflict(conflict: Conflict, acts: Sequence[Act], decide: Decide) -> list[Act]:
    """Return a container's conflict shrunk until, within the budget, no value, peek or "empty" answer can be dropped."""
    return (
        _add_ops_of_value(conflict, acts) if conflict.until >= 0 else _drop_units(conflict.acts, lambda subset: decide(subset) is not None)
    )


def _add_ops_of_value(conflict: Conflict, acts: Sequence[Act]) -> list[Act]:
    """Return the operations of a conflict about one value, with all adds and removes of that value that may matter."""
    values = {act.value for act in conflict.acts}
    conflict_indices = {act.index for act in conflict.acts}
    return [
        act
        for act in acts
        if act.index in conflict_indices or (act.value in values and act.kind in (ADD, REMOVE) and act.call < conflict.until)
    ]


def _drop_units(acts: Sequence[Act], fails: Callable[[Sequence[Act]], bool]) -> list[Act]:
    """Drop units (a whole value, a peek, an "empty" answer) while the conflict remains."""
    tries = min(MAX_ATTEMPTS, MAX_EXAMINED_OPS // len(acts))
    units = [(ADD, value) for value in dict.fromkeys(act.value for act in acts if act.kind == ADD)]
    units += [(PEEK, act.index) for act in acts if act.kind in (PEEK, EMPTY)]

    def select(kept: Sequence[Hashable]) -> list[Act]:
        dropped = set(units).difference(kept)
        of_kept_values = (act for act in acts if act.kind not in (ADD, REMOVE, PEEK) or (ADD, act.value) not in dropped)
        return [act for act in of_kept_values if (PEEK, act.index) not in dropped]

    def fails_with(kept: Sequence[Hashable]) -> bool:
        nonlocal tries
        tries -= 1
        return bool(rest := select(kept)) and fails(rest)

    acts = select(minimize(units, fails_with, lambda: tries > 0))
    last = max(act.ret for act in acts if act.ret < INFINITY)
    trimmed = [act for act in acts if act.call < last]  # if this drops a remove, a crashed one may take its value, so check again
    return trimmed if fails(trimmed) else acts


def shrink_element_conflict(conflict: Conflict, acts: Sequence[Act], decide: Decide, is_read_only: Callable[[Act], bool]) -> list[Act]:
    """Return the operations of a conflict on one element of a set, without the read-only ones that are not needed."""
    until = conflict.until if conflict.until >= 0 else max(act.ret for act in conflict.acts if act.ret < INFINITY)
    conflict_indices = {act.index for act in conflict.acts}
    # Every earlier op that may change the element has to stay. Then try to drop the read-only ops one by one.
    chosen = [act for act in acts if act.index in conflict_indices or (not is_read_only(act) and act.call < until)]
    for act in [act for act in chosen if is_read_only(act)][: min(MAX_ATTEMPTS, MAX_EXAMINED_OPS // len(chosen))]:
        rest = [other for other in chosen if other is not act]
        if decide(_truncate(rest, until, is_read_only)) is not None:
            chosen = rest
    return chosen


def _truncate(acts: Sequence[Act], until: int, is_read_only: Callable[[Act], bool]) -> list[Act]:
    """Return the operations as they were known at a position: those that returned later are still pending."""
    truncated = [act if act.ret <= until else act._replace(ret=INFINITY) for act in acts if act.call < until]
    return [act for act in truncated if act.ret <= until or not is_read_only(act)]
