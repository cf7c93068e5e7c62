"""The kernels of guided.py: a depth-first search for one linearization of the operations on a counter or a deque.

A legal read-only operation takes effect at once, which forbids nothing. Otherwise the pending operations are tried in order of return, and
then the latest optional ones. A wrong order of two pushes would show only when they are popped, perhaps much later, so a push looks ahead.

Invariant: the state is the result of a legal order that respects real time. So whatever the search skips, by looking ahead or by a
collision of hashes, can only make it give up.

Example: push_back 1 and push_back 2 overlap. Later, pop_front returns 2, and then 1. Pushing 2 behind 1 is refused at once, since 1 would
have to leave first, and its pop is invoked only after that of 2 has returned.

`ops` has a row for each operation: object by object, the required ones and then the optional ones, each in order of invocation.

Source: Wing & Gong 1993, with Lowe's cache of visited configurations.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit

# The columns of `ops`. OPERAND is what is added or pushed, and EXPECTED the count before the operation, or the element that it returned.
# The last three describe the pop that returned a pushed element.
KIND, END, CALL, RET, OPERAND, EXPECTED, POP_END, POP_CALL, POP_RET = range(9)
COLUMNS = 9
ADD, PUSH, POP, PEEK = range(4)
FRONT, BACK, NOT_POPPED, UNSURE = range(4)  # values of END and POP_END; UNSURE is for a value that is pushed several times
ANYTHING, EMPTY = -(1 << 63), -(1 << 63) + 1  # values of EXPECTED
# The columns of a level of the search: its state, the operation that was applied to it, and the item that this overwrote.
COUNT, FIRST, LAST, HASH, CHOSEN, OVERWRITTEN, IS_FORCED = range(7)
NEVER = (1 << 63) - 1
MAX_OPTIONAL, MAX_NEIGHBORS = 30, 64  # how many of the latest optional operations are tried, and of the nearest elements compared
MAX_STEPS, ALLOWANCE = 300_000, 200  # the budget of an object, and what each further operation adds to it
VISITED_BITS = 20
_MULTIPLIER = 0x2545F4914F6CDD1D


@njit(cache=True, nogil=True, _nrt=False)
def _mix(number):  # type: ignore[no-untyped-def]
    """Return a hash of a number. Overflow is intended."""
    number = (number + 1) * _MULTIPLIER
    return (number ^ (number >> 32)) * _MULTIPLIER


@njit(cache=True, nogil=True, _nrt=False)
def _is_legal(ops, op, level, items):  # type: ignore[no-untyped-def]
    """Return whether the operation's result fits the state. items[FIRST : LAST + 1] are the pushes of the deque's elements."""
    if ops[op, EXPECTED] == ANYTHING:
        return True
    if ops[op, KIND] == ADD:
        return ops[op, EXPECTED] == level[COUNT]
    if level[FIRST] > level[LAST]:
        return ops[op, EXPECTED] == EMPTY
    return ops[op, EXPECTED] == ops[items[level[FIRST if ops[op, END] == FRONT else LAST]], OPERAND]


@njit(cache=True, nogil=True, _nrt=False)
def _has_crashed_pops(ops, wanted, end, before, optional, is_applied):  # type: ignore[no-untyped-def]
    """Return whether `wanted` unused crashed pops at this end are among the latest optional operations invoked before a position."""
    invoked = optional + np.searchsorted(ops[optional:, CALL], before)
    for crashed in range(max(optional, invoked - MAX_OPTIONAL), invoked):
        if ops[crashed, KIND] == POP and ops[crashed, END] == end and not is_applied[crashed]:
            wanted -= 1
    return wanted <= 0


@njit(cache=True, nogil=True, _nrt=False)
def _blocks(ops, outer, inner, end):  # type: ignore[no-untyped-def]
    """Return whether one element, which lies between another and this end, is popped too late for that one to be popped there."""
    if ops[inner, POP_END] != end or ops[outer, POP_END] >= NOT_POPPED:
        return False
    return ops[outer, POP_END] != end or ops[outer, POP_CALL] > ops[inner, POP_RET]


@njit(cache=True, nogil=True, _nrt=False)
def _is_promising(ops, op, level, items, optional, is_applied):  # type: ignore[no-untyped-def]
    """Return False if the operation would make a later pop impossible, or is a crashed pop that finds nothing to remove."""
    end, size = ops[op, END], level[LAST] + 1 - level[FIRST]
    if ops[op, KIND] == POP and ops[op, EXPECTED] == ANYTHING:
        return size > 0 and ops[items[level[FIRST if end == FRONT else LAST]], POP_END] >= NOT_POPPED
    if ops[op, KIND] != PUSH:
        return True
    # Each element that is never popped needs a crashed pop if it is in another's way.
    opposite, is_unpopped, unpopped = FRONT + BACK - end, ops[op, POP_END] == NOT_POPPED, np.int64(0)
    for distance in range(min(size, MAX_NEIGHBORS)):
        other = items[level[FIRST] + distance if end == FRONT else level[LAST] - distance]
        if _blocks(ops, op, other, end) or _blocks(ops, other, op, opposite):
            return False
        unpopped += ops[other, POP_END] == NOT_POPPED
        is_in_the_way = is_unpopped and ops[other, POP_END] == end
        if is_in_the_way and not _has_crashed_pops(ops, unpopped + 1, end, ops[other, POP_RET], optional, is_applied):
            return False
    return ops[op, POP_END] != opposite or _has_crashed_pops(ops, unpopped, opposite, ops[op, POP_RET], optional, is_applied)


@njit(cache=True, nogil=True, _nrt=False)
def _apply(ops, op, level, after, items):  # type: ignore[no-untyped-def]
    """Write the state after a legal operation into the level `after`."""
    # Equal optional operations can stand in for each other, so they have the same hash.
    identity = op if ops[op, RET] != NEVER else _mix(_mix(ops[op, OPERAND]) + 2 * ops[op, KIND] + ops[op, END])
    after[COUNT], after[FIRST], after[LAST], after[HASH] = level[COUNT], level[FIRST], level[LAST], level[HASH] + _mix(identity)
    side, outwards = (FIRST, -1) if ops[op, END] == FRONT else (LAST, 1)
    if ops[op, KIND] == ADD:
        after[COUNT] += ops[op, OPERAND]
        return
    if ops[op, KIND] == PUSH:
        after[side] += outwards
        place = after[side]
        level[OVERWRITTEN], items[place] = items[place], op
    elif ops[op, KIND] == POP and level[FIRST] <= level[LAST]:
        after[side] -= outwards
        place = level[side]
    else:
        return
    # Elements that are never popped count as equal, so that their orders are not all tried.
    if ops[items[place], POP_END] != NOT_POPPED:
        after[HASH] += (1 if ops[op, KIND] == PUSH else -1) * _mix(_mix(ops[items[place], OPERAND]) + place)


@njit(cache=True, nogil=True, _nrt=False)
def _restore_item(ops, op, level, items):  # type: ignore[no-untyped-def]
    """Undo what `_apply` has written into `items`."""
    if ops[op, KIND] == PUSH:
        items[level[FIRST] - 1 if ops[op, END] == FRONT else level[LAST] + 1] = level[OVERWRITTEN]


@njit(cache=True, nogil=True, _nrt=False)
def _choose(ops, level, items, following, optional, is_applied):  # type: ignore[no-untyped-def]
    """Return the operation to try after level[CHOSEN], or -1. `following` links the required ones that are left, from its last entry."""
    tried = level[CHOSEN]
    tried_ret, best, deadline = -1 if tried < 0 else ops[tried, RET], np.int64(-1), NEVER
    op = following[-1]
    while op < optional and ops[op, CALL] < deadline:
        deadline = min(deadline, ops[op, RET])
        if ops[op, RET] > tried_ret and _is_legal(ops, op, level, items):
            if ops[op, KIND] == PEEK or (ops[op, KIND] == ADD and ops[op, OPERAND] == 0):
                level[IS_FORCED] = True
                return op
            if (best < 0 or ops[op, RET] < ops[best, RET]) and _is_promising(ops, op, level, items, optional, is_applied):
                best = op
        op = following[op]
    if best >= 0:
        return best
    invoked = optional + np.searchsorted(ops[optional:, CALL], deadline)
    for crashed in range((tried if tried >= optional else invoked) - 1, max(optional, invoked - MAX_OPTIONAL) - 1, -1):
        if not is_applied[crashed] and _is_promising(ops, crashed, level, items, optional, is_applied):
            return crashed
    return best


@njit(cache=True, nogil=True)
def _find_order(ops, optional, initial, salt, visited):  # type: ignore[no-untyped-def]
    """Return whether an order of one object's operations is found. Those from row `optional` on need not take effect."""
    size = len(ops)
    levels, items = np.zeros((size + 1, IS_FORCED + 1), np.int64), np.zeros(2 * size + 2, np.int64)
    is_applied = np.zeros(size, np.bool_)
    following, preceding = np.arange(1, optional + 2), np.arange(-1, optional)
    following[-1] = 0
    levels[0, COUNT], levels[0, FIRST], levels[0, LAST], levels[0, HASH], levels[0, CHOSEN] = initial, size + 1, size, _mix(~salt), -1
    depth = furthest = np.int64(0)
    required, budget = optional, MAX_STEPS
    while required and depth >= 0 and budget:
        level, budget = levels[depth], budget - 1
        tried = level[CHOSEN]
        if tried >= 0:
            is_applied[tried] = False
            _restore_item(ops, tried, level, items)
            if tried < optional:
                following[preceding[tried]] = preceding[following[tried]] = tried
                required += 1
        op = -1 if level[IS_FORCED] else _choose(ops, level, items, following, optional, is_applied)
        if op < 0:
            depth -= 1
            continue
        after, level[CHOSEN], is_applied[op] = levels[depth + 1], op, True
        _apply(ops, op, level, after, items)
        if op < optional:
            following[preceding[op]], preceding[following[op]] = following[op], preceding[op]
            required -= 1
        entry = (after[HASH] >> (64 - VISITED_BITS)) & (len(visited) - 1)
        if visited[entry] != after[HASH]:
            visited[entry], after[CHOSEN], after[IS_FORCED], depth = after[HASH], -1, False, depth + 1
            if depth > furthest:
                furthest, budget = depth, min(MAX_STEPS, budget + ALLOWANCE)
    return required == 0


@njit(cache=True, nogil=True)
def find_orders(ops, starts, initial, has_order):  # type: ignore[no-untyped-def]
    """Set has_order[k] if an order is found for object k, whose required rows begin at starts[2k], and optional ones at starts[2k + 1]."""
    visited = np.zeros(1 << VISITED_BITS, np.int64)
    for number in range(len(has_order)):
        begin, optional, end = starts[2 * number], starts[2 * number + 1], starts[2 * number + 2]
        has_order[number] = _find_order(ops[begin:end], optional - begin, initial, begin, visited)
    return True
