"""The linearizability search of search.py as numba kernels. It takes a second where Python takes a minute.

Read search.py first: it has the idea, the invariant, an example and the source. A configuration is the same here: a state, a mask of the
pending operations that were *applied*, a mask of those that are *satisfied*, and counters of the crashed operations used. So are the
reductions:

- A write is applied only right before an operation that observes its value (a read, a cas, a failed cas), or at its own return.
- Of two configurations with the same state, the one with more operations satisfied, fewer applied and no more crashed ones used subsumes
  the other.
- Of pending operations with equal function and arguments that are equally satisfied, the one that returns first is applied first.

Crashed operations are applied one at a time, and their counters are compared kind by kind.

A *kind* is a group of crashed operations with equal function and arguments (crashed.py). `beam`, unless 0, limits the configurations
kept per state. `now` is the position of the return being handled, and `bit` the returning operation's bit in the masks.

Values are numbered from 0. The extra state `len(last)` stands for all values that no later operation needs. compiled.py builds the input:

    events   one row per event: CALL, RETURN or CRASH; the op (for CRASH, the kind of crashed op); the position in the history
    ops      one row per completed op: F, A, B, SLOT (its bit in the masks), CLASS (shared by equal ops), RET (position of its return)
    last     value -> the last position at which an op may observe it
    crashed  one row per kind of crashed op: F, A, B
    shift    kind -> the bit of `used` at which its counter begins, and one more entry for the end; a kind with no bits is unlimited

The working arrays are:

    readers    state -> mask of the pending reads and failed cas that are legal in it
    cas_from   state -> mask of the pending cas that expect it
    writers    state -> mask of the pending writes of that value
    cas_source state -> whether some kind of crashed cas expects it
    pending    the first `count` entries are the pending writes and cas, in order of return
    available  kind -> how many crashed ops of it have been invoked so far
    tried      class of equal ops, satisfied or not -> the last expansion (`turn`) in which one of them was tried
    front      the frontier: the configurations after the previous return

A table of configurations is three arrays. `rows` holds the configurations, linked through NEXT into one list per state. `heads` has the
first row of each list, and `meta` has SIZE and TRUNCATED. There are two tables: `*_r` has the configurations *reached* while handling a
return, which are still to be expanded, and `*_a` those that have *arrived*, in which the returning operation is satisfied.

The compiled code is cached, as in kernels.py.
"""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.budget import OPS_PER_REFILL
from splitbrain.harness.compiled.kernels import njit

READ, WRITE, CAS, NOT = 0, 1, 2, 3  # NOT is a failed cas, which saw any value but A
CALL, RETURN, CRASH = 0, 1, 2
FOUND, STUCK, SPENT = 0, 1, 2  # results: there is a linearization, there is none, the budget ran out
MAX_PENDING = 62  # bits of a mask
STATE, APPLIED, SATISFIED, USED, NEXT, ALIVE = 0, 1, 2, 3, 4, 5  # columns of a configuration
F, A, B, SLOT, CLASS, RET = 0, 1, 2, 3, 4, 5  # columns of an op
SIZE, TRUNCATED = 0, 1  # entries of a table's `meta`: the number of rows, and whether the beam limit dropped a configuration
# The kernels pass plain numbers and whole arrays, because slicing a row out of an array costs as much as all the work on that row.


@njit(cache=True, nogil=True)
def _keep(heads, rows, meta, state, applied, satisfied, used, guard, beam):  # type: ignore[no-untyped-def]
    """Add a configuration to a table and unlink those that it subsumes, unless it is subsumed itself or the beam is full."""
    survivors, previous = 0, -1
    # Walk the list of this state once, testing subsumption in both directions. `a & ~b == 0`: mask a is a subset of mask b.
    row = heads[state]
    while row >= 0:
        following = rows[row, NEXT]
        row_satisfied, row_applied, row_used = rows[row, SATISFIED], rows[row, APPLIED], rows[row, USED]
        # `guard` has the top bit of each counter. All survive the subtraction exactly if no subtracted counter is larger.
        if satisfied & ~row_satisfied == 0 and row_applied & ~applied == 0 and ((used | guard) - row_used) & guard == guard:
            return
        if row_satisfied & ~satisfied == 0 and applied & ~row_applied == 0 and ((row_used | guard) - used) & guard == guard:
            # The row is only marked, not reused, because `explore` is iterating over the rows as its work queue.
            rows[row, ALIVE] = 0
            if previous < 0:
                heads[state] = following
            else:
                rows[previous, NEXT] = following
        else:
            survivors += 1
            previous = row
        row = following
    if beam > 0 and survivors >= beam:
        meta[TRUNCATED] = 1
        return
    size = meta[SIZE]
    # Append the row, and link it in at the head of its state's list. The caller has reserved room for it.
    rows[size, STATE], rows[size, APPLIED], rows[size, SATISFIED], rows[size, USED] = state, applied, satisfied, used
    rows[size, NEXT], rows[size, ALIVE] = heads[state], 1
    heads[state] = size
    meta[SIZE] = size + 1


@njit(cache=True, nogil=True)
def _reserve(rows, meta, more):  # type: ignore[no-untyped-def]
    """Return the rows, copied into a larger array if there is no room for `more` new ones."""
    size = meta[SIZE]
    if size + more <= len(rows):
        return rows
    larger = np.empty((2 * len(rows) + more, 6), np.int64)
    for row in range(size):
        for field in range(6):
            larger[row, field] = rows[row, field]
    return larger


@njit(cache=True, nogil=True)
def _clear(heads, rows, meta):  # type: ignore[no-untyped-def]
    """Empty a table. Only the heads of states that have rows are reset, so the cost does not depend on the number of values."""
    for row in range(meta[SIZE]):
        heads[rows[row, STATE]] = -1
    meta[SIZE] = 0


@njit(cache=True, nogil=True)
def _mark_pending(ops, op, bit, readers, cas_from, writers, pending, count):  # type: ignore[no-untyped-def]
    """Mark an operation as pending. Return the new number of pending writes and cas."""
    f, a = ops[op, F], ops[op, A]
    if f == READ:
        readers[a] |= bit
    elif f == NOT:
        for v in range(len(readers)):
            if v != a:
                readers[v] |= bit
    else:
        if f == CAS:
            cas_from[a] |= bit
        else:
            writers[a] |= bit
        # Insert it so that `pending` stays in order of return.
        place = count
        while place > 0 and ops[pending[place - 1], RET] > ops[op, RET]:
            pending[place] = pending[place - 1]
            place -= 1
        pending[place] = op
        count += 1
    return count


@njit(cache=True, nogil=True)
def _mark_returned(ops, op, bit, readers, cas_from, writers, pending, count):  # type: ignore[no-untyped-def]
    """Mark an operation as returned. Return the new number of pending writes and cas."""
    f, a = ops[op, F], ops[op, A]
    if f == READ:
        readers[a] &= ~bit
    elif f == NOT:
        for v in range(len(readers)):
            readers[v] &= ~bit
    else:
        cas_from[a] &= ~bit
        writers[a] &= ~bit
        place = 0
        while pending[place] != op:
            place += 1
        for p in range(place, count - 1):
            pending[p] = pending[p + 1]
        count -= 1
    return count


@njit(cache=True, nogil=True)
def _enter(state, applied, satisfied, used, was_satisfied, now, bit, guard, beam, last, readers, writers,  # type: ignore[no-untyped-def]
           heads_r, rows_r, meta_r, heads_a, rows_a, meta_a):  # fmt: skip
    """Mark every operation that the state satisfies, then add the configuration to the reached table, the arrived table, or both.

    It has arrived if the returning operation (`bit`) is satisfied. If that was already so before the last step (`was_satisfied`), arriving
    again gains nothing until the operation is applied. A satisfied write may still be applied, so such a configuration is also expanded
    further.
    """
    # Merge all values that no later op needs into one state.
    if state < len(last) and last[state] < now:
        state = len(last)
    # The state satisfies the reads that are legal in it, and the unapplied writes that would not change it.
    satisfied |= readers[state] | (writers[state] & ~applied)
    if satisfied & bit:
        if not was_satisfied or applied & bit:
            # The returning op stops being pending, so its bit is cleared for the next op that gets its slot.
            _keep(heads_a, rows_a, meta_a, state, applied & ~bit, satisfied & ~bit, used, guard, beam)
        if applied & bit:
            return
    _keep(heads_r, rows_r, meta_r, state, applied, satisfied, used, guard, beam)


@njit(cache=True, nogil=True)
def _apply_crashed(state, applied, satisfied, used, k, writes, shift, crashed, available, readers, cas_from, cas_source):  # type: ignore[no-untyped-def]
    """Return the state after a crashed operation of kind `k`, or -1 if it cannot be applied or no operation could observe the result.

    A write of the current value is useful only because pending writes (`writes`) may go unobserved right before it.
    """
    if available[k] == 0 or (crashed[k, F] == CAS and crashed[k, A] != state):
        return np.int64(-1)
    # Has this configuration used up all that have been invoked?
    if shift[k + 1] > shift[k] and ((used >> shift[k]) & ((np.int64(1) << (shift[k + 1] - shift[k])) - 1)) >= available[k]:
        return np.int64(-1)
    next_state = crashed[k, B] if crashed[k, F] == CAS else crashed[k, A]
    if next_state == state and (crashed[k, F] == CAS or writes & ~satisfied == 0):
        return np.int64(-1)
    # The new state is useful only to an unsatisfied read, an unapplied pending cas or a crashed cas.
    if not (readers[next_state] & ~satisfied or cas_from[next_state] & ~applied or cas_source[next_state]):
        return np.int64(-1)
    return next_state


@njit(cache=True, nogil=True)
def _expand(row, turn, target, now, bit, writes, guard, beam, shift, last, readers, cas_from, writers,  # type: ignore[no-untyped-def]
            cas_source, ops, pending, count, tried, crashed, available, heads_r, rows_r, meta_r, heads_a, rows_a, meta_a):  # fmt: skip
    """Add all successors of reached row `row`: each applies one more pending or crashed operation.

    `target` is the returning operation. `writes` is the mask of all pending writes, which may take effect unobserved right before another
    write.
    """
    state, applied, satisfied, used = rows_r[row, STATE], rows_r[row, APPLIED], rows_r[row, SATISFIED], rows_r[row, USED]
    was_satisfied = satisfied & bit != 0
    for p in range(count):
        op = pending[p]
        op_bit, f = np.int64(1) << ops[op, SLOT], ops[op, F]
        # Of equal, equally satisfied ops only the first is tried. `pending` is sorted, so that is the one that returns first.
        op_class = 2 * ops[op, CLASS] + (f == WRITE and satisfied & op_bit != 0)
        if applied & op_bit or tried[op_class] == turn:
            continue
        tried[op_class] = turn
        # A cas can be applied only in the state that it expects.
        if f == CAS:
            if ops[op, A] == state:
                _enter(ops[op, B], applied | op_bit, satisfied | op_bit, used, was_satisfied, now, bit, guard, beam, last, readers, writers,
                       heads_r, rows_r, meta_r, heads_a, rows_a, meta_a)  # fmt: skip
            continue
        next_state = ops[op, A]
        # Apply a write only at its own return, or if another op needs its value.
        if op == target or readers[next_state] & ~satisfied or cas_from[next_state] & ~applied or cas_source[next_state]:
            _enter(next_state, applied | op_bit, satisfied | writes, used, was_satisfied, now, bit, guard, beam, last, readers, writers,
                   heads_r, rows_r, meta_r, heads_a, rows_a, meta_a)  # fmt: skip
    # Then try one crashed op of each kind, and add 1 to that kind's counter. A crashed write also hides the pending writes.
    for k in range(len(crashed)):
        next_state = _apply_crashed(state, applied, satisfied, used, k, writes, shift, crashed, available, readers, cas_from, cas_source)
        if next_state >= 0:
            new_used = used + (np.int64(1) << shift[k]) if shift[k + 1] > shift[k] else used
            new_satisfied = satisfied | writes if crashed[k, F] == WRITE else satisfied
            _enter(next_state, applied, new_satisfied, new_used, was_satisfied, now, bit, guard, beam, last, readers, writers,
                   heads_r, rows_r, meta_r, heads_a, rows_a, meta_a)  # fmt: skip


@njit(cache=True, nogil=True)
def explore(events, ops, last, crashed, shift, beam, budget, initial):  # type: ignore[no-untyped-def]
    """Search for a linearization of the events. The module's docstring describes the arguments.

    Return (FOUND, STUCK or SPENT; the event; how much of the budget is used; whether the beam dropped any; if STUCK, the states possible
    before it).
    """
    value_count, kinds = len(last), len(crashed)
    guard = np.int64(0)
    cas_source, states = np.zeros(value_count + 1, np.bool_), np.zeros(value_count + 1, np.bool_)
    # Collect the top bit of each counter (see `_keep`), and mark the values that a crashed cas expects.
    for k in range(kinds):
        guard |= (np.int64(1) << (shift[k + 1] - 1)) if shift[k + 1] > shift[k] else np.int64(0)
        cas_source[crashed[k, A]] |= crashed[k, F] == CAS
    available, tried = np.zeros(kinds, np.int64), np.full(2 * len(ops) + 2, -1, np.int64)
    readers, cas_from, writers = (
        np.zeros(value_count + 1, np.int64),
        np.zeros(value_count + 1, np.int64),
        np.zeros(value_count + 1, np.int64),
    )
    pending, count = np.empty(64, np.int64), 0
    heads_r, rows_r, meta_r = np.full(value_count + 1, -1, np.int64), np.empty((256, 6), np.int64), np.zeros(2, np.int64)
    heads_a, rows_a, meta_a = np.full(value_count + 1, -1, np.int64), np.empty((256, 6), np.int64), np.zeros(2, np.int64)
    # The first frontier is the initial state, with nothing applied, satisfied or used.
    front, front_size = np.zeros((1, 6), np.int64), 1
    front[0, STATE], front[0, ALIVE] = initial, 1
    spent = refilled = 0  # as in checkers/budget.py; `spent` only grows, since it also numbers the expansions
    for e in range(len(events)):
        op, now = events[e, 1], events[e, 2]
        # Invocations only update the bookkeeping. No op is applied until a return requires it.
        if events[e, 0] == CRASH:
            available[op] += 1
            continue
        bit = np.int64(1) << ops[op, SLOT]
        if events[e, 0] == CALL:
            count = _mark_pending(ops, op, bit, readers, cas_from, writers, pending, count)
            continue
        # An op returns. Collect the pending writes: applying any write satisfies them all, as they may have come right
        # before it.
        writes = np.int64(0)
        for p in range(count):
            if ops[pending[p], F] == WRITE:
                writes |= np.int64(1) << ops[pending[p], SLOT]
        # Seed both tables with the frontier. Ops invoked since the last return may be satisfied without any step.
        rows_r, rows_a = _reserve(rows_r, meta_r, front_size), _reserve(rows_a, meta_a, front_size)
        for i in range(front_size):
            if front[i, ALIVE] == 1:
                _enter(front[i, STATE], front[i, APPLIED], front[i, SATISFIED], front[i, USED], False, now, bit, guard, beam,
                       last, readers, writers, heads_r, rows_r, meta_r, heads_a, rows_a, meta_a)  # fmt: skip
        # The reached table is also the work queue: expanding a row appends its successors.
        row = 0
        while row < meta_r[SIZE]:
            # A returning read that is satisfied needs no further step. Any other op can still be applied at a later return.
            read_is_done = (ops[op, F] == READ or ops[op, F] == NOT) and rows_r[row, SATISFIED] & bit
            if rows_r[row, ALIVE] == 1 and not read_is_done:
                rows_r, rows_a = _reserve(rows_r, meta_r, count + kinds), _reserve(rows_a, meta_a, count + kinds)
                spent += 1
                if spent - refilled > budget:
                    return SPENT, e, spent - refilled, meta_r[TRUNCATED] + meta_a[TRUNCATED], states
                _expand(row, spent, op, now, bit, writes, guard, beam, shift, last, readers, cas_from, writers, cas_source, ops, pending,
                    count,
                        tried, crashed, available, heads_r, rows_r, meta_r, heads_a, rows_a, meta_a)  # fmt: skip
            row += 1
        # No order satisfies the returning op. Report the states that were possible before it.
        if meta_a[SIZE] == 0:
            for i in range(front_size):
                states[front[i, STATE]] |= front[i, ALIVE] == 1
            return STUCK, e, spent - refilled, meta_r[TRUNCATED] + meta_a[TRUNCATED], states
        # The arrived configurations are the new frontier.
        front_size, refilled = meta_a[SIZE], min(spent, refilled + budget // OPS_PER_REFILL)
        front = rows_a[:front_size].copy()
        _clear(heads_r, rows_r, meta_r)
        _clear(heads_a, rows_a, meta_a)
        count = _mark_returned(ops, op, bit, readers, cas_from, writers, pending, count)
    return FOUND, len(events), spent - refilled, meta_r[TRUNCATED] + meta_a[TRUNCATED], states
