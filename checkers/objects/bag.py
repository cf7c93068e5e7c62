"""Decides whether an unordered queue with unique values is linearizable, without a search, and selects the operations that show it if not.

Each value is a history of its own: it needs an enqueue that was called before its dequeue returned, and it has at most one dequeue. Only a
dequeue that finds the queue empty concerns all values. A value is *certainly present* from the return of its enqueue to the call of its
dequeue, and at any other moment it can be absent: let the enqueue take effect as late, and the dequeue as early, as they can. That one
choice suits all empty dequeues at once.

A value that no known dequeue returned is an *orphan*, and stays unless a crashed dequeue takes it. It is best if the k-th crashed dequeue
takes the k-th orphan, since the queue can then be empty whenever at least as many of the former were called as of the latter had returned.
A crashed enqueue of an orphan need not have happened.

Invariant: the history is linearizable exactly if each value is, and each empty dequeue has a moment at which no value is certainly present.

    enqueue 1  |--|
    dequeue 1        .  .  .  |--|        1 is certainly present along the dots
    dequeue null       |---|              and so during all of this: not linearizable

Source: the condition for an empty result is that of Henzinger et al., Aspect-oriented linearizability proofs, CONCUR 2013. The matching of
crashed dequeues is our own, and is checked against brute force.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, chain, repeat
from typing import Any, NamedTuple

from splitbrain.checkers.linearizable.operations import INFINITY
from splitbrain.checkers.objects.operations import UNKNOWN, Operation


class _Presence(NamedTuple):
    """The positions between which a value is certainly present."""

    begin: int
    end: int
    value: Any


def select_violation(operations: Sequence[Operation]) -> list[Operation] | None:
    """Return [] if the operations have a linearization, and else some that have none. Return None if a value is enqueued twice.

    Those are all operations on a few values, all crashed dequeues, and perhaps one empty dequeue. They stay in order of invocation.
    """
    enqueues: dict[Any, Operation] = {}
    for op in operations:
        if op.f == "enqueue" and enqueues.setdefault(op.argument, op) is not op:
            return None
    dequeues: dict[Any, Operation] = {}
    empty: list[Operation] = []
    crashed: list[Operation] = []
    for op in operations:
        if op.f == "enqueue":
            continue
        if op.result is UNKNOWN:
            crashed.append(op)
        elif op.result is None:
            empty.append(op)
        elif op.result not in enqueues or enqueues[op.result].call > op.ret or dequeues.setdefault(op.result, op) is not op:
            return _select(operations, {op.result})
    if not empty:
        return []
    orphans = sorted((op for value, op in enqueues.items() if value not in dequeues and not op.crashed), key=lambda op: op.ret)
    takers = chain((op.call for op in crashed), repeat(INFINITY))
    presences = [_Presence(enqueues[value].ret, op.call, value) for value, op in dequeues.items()]
    presences += [_Presence(op.ret, call, op.argument) for op, call in zip(orphans, takers, strict=False)]
    covered = _find_covered(empty, presences)
    if covered is None:
        return []
    dequeue, values = covered
    # An orphan is present only because those before it have used up the crashed dequeues.
    orphan_count = max((count for count, op in enumerate(orphans, 1) if op.argument in values), default=0)
    return _select(operations, values | {op.argument for op in orphans[:orphan_count]}, dequeue)


def _find_covered(empty: Sequence[Operation], presences: Sequence[_Presence]) -> tuple[Operation, set[Any]] | None:
    """Return the first empty dequeue during all of which some value is certainly present, with the fewest such values; or else None."""
    presences = sorted((presence for presence in presences if presence.begin < presence.end), key=lambda presence: presence.begin)
    begins = [presence.begin for presence in presences]
    longest = list(accumulate(presences, _choose_later_end))
    for dequeue in empty:
        # Walk through the dequeue. Of the presences that have begun, the one that ends last leads furthest.
        moment, values = dequeue.call, set[Any]()
        while (begun := bisect_left(begins, moment)) and longest[begun - 1].end > moment:
            _, moment, value = longest[begun - 1]
            values.add(value)
            if moment > dequeue.ret:
                return dequeue, values
    return None


def _choose_later_end(one: _Presence, other: _Presence) -> _Presence:
    return other if other.end > one.end else one


def _select(operations: Sequence[Operation], values: set[Any], empty: Operation | None = None) -> list[Operation]:
    """Return the operations on these values, the crashed dequeues, and the given empty one."""
    wanted = values | {UNKNOWN}
    return [op for op in operations if (op.argument if op.f == "enqueue" else op.result) in wanted or op is empty]
