"""The input and the results of the search of one key, shared by the Python version (search.py) and the compiled one (compiled.py).

Both process the same events, so callers need not know which one answered. Crashed operations that cannot matter are already dropped here.
A *kind* is a group of crashed operations with equal function and arguments. search.py defines the other terms.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from splitbrain.checkers.linearizable.operations import APPEND, CAS, FAILED_CAS, HELD, INFINITY, READ, WRITE, Operation

MAX_CRASHED_FOR_DIRECT_SEARCH = 6  # up to this many crashed ops the complete search is fast
BEAM_WIDTHS = (8, 32)  # configurations kept per state in the beam searches
# The completed ops, one example of each kind of crashed op, and the events in order. An event is (position, whether it is a return, index
# of the completed op); the call of a crashed op has -1 - kind as its index.
Prepared = tuple[list[Operation], list[Operation], list[tuple[int, bool, int]]]


class _UnneededValue:
    """The state that stands for every value that no later operation needs."""

    def __repr__(self) -> str:
        return "a value that no later operation needs"


UNNEEDED = _UnneededValue()


class Stuck(NamedTuple):
    """The point where the search fails: no order explains the return of `op`.

    `states` are the states that were possible before that return, and `pending` the other operations that were pending then.
    """

    op: Operation
    states: list[Any]
    pending: list[Operation]


def step(state: Any, op: Operation) -> tuple[bool, Any]:
    """Return (whether the operation is legal in the state, the state afterwards)."""
    if op.f == READ:
        return state == op.a, state
    if op.f in (WRITE, HELD):
        return True, op.a
    if op.f == CAS:
        return state == op.a, op.b
    if op.f == FAILED_CAS:
        return state != op.a, state
    assert op.f == APPEND
    return True, state if state is UNNEEDED else state + op.a


def prepare(operations: Sequence[Operation]) -> Prepared:
    """Return the completed operations, one example of each kind of crashed operation, and the events in order. See `Prepared`."""
    keep_all = any(op.f in (FAILED_CAS, APPEND) for op in operations)
    crashed = [op for op in operations if op.crashed and op.f not in (READ, FAILED_CAS) and not (op.f == CAS and op.a == op.b)]
    # Drop crashed ops whose value nothing reads or compares. Dropping a cas can make others useless, so repeat. Failed
    # cas and appends can observe any value, so with those all are kept.
    while not keep_all:
        needed = {op.a for op in operations if op.f in (READ, CAS) and not op.crashed} | {op.a for op in crashed if op.f == CAS}
        useful = [op for op in crashed if (op.b if op.f == CAS else op.a) in needed]
        if len(useful) == len(crashed):
            break
        crashed = useful
    completed: list[Operation] = []
    kinds: dict[tuple[str, Any, Any], int] = {}
    examples: list[Operation] = []
    events: list[tuple[int, bool, int]] = []
    for op in crashed:
        kind = kinds.setdefault((op.f, op.a, op.b), len(kinds))
        if kind == len(examples):
            examples.append(op)
        events.append((op.call, False, -1 - kind))
    for op in operations:
        if not op.crashed:
            events += [(op.call, False, len(completed)), (op.ret, True, len(completed))]
            completed.append(op)
    return completed, examples, sorted(events)


def find_last_needed(operations: Sequence[Operation]) -> dict[Any, int]:
    """Return for each value the last position at which an operation that needs it may take effect."""
    last: dict[Any, int] = {}
    for op in operations:
        if op.f in (READ, CAS, FAILED_CAS):
            last[op.a] = max(last.get(op.a, -1), INFINITY if op.crashed else op.ret)
    return last
