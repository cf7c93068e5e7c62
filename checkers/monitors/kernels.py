"""The kernels of fast.py: they build the tables of containers and sets from columns. This module also compiles the objects' rules.

Each rule is compiled from the same function that small histories run as Python, so there is only one version of it. The kernels are
compiled once (`splitbrain prepare --kernels`), and then load from the cache in a tenth of a second.

These input arrays have one entry per line of the history:

    kind              0 invoke, 1 ok, 2 fail, 3 info
    role              ADDS, REMOVES or LOOKS
    key, value, null  the number of the key, the integer value, and whether the value is null
    result            a set's answer: 0 none, 1 true, 2 false, 3 [element, true], 4 [element, false]
    partner           the line of an invocation's completion, or -1

`table` is an empty hash table, which maps (key, value) to a row of `row_key` and `row_value`.
"""

from __future__ import annotations

from splitbrain.checkers.linearizable.kernels import find_slot
from splitbrain.checkers.monitors import cover, deadlines, peel, priority_queue, queue
from splitbrain.harness.compiled.kernels import njit

ADDS, REMOVES, LOOKS = range(3)  # roles of an f
FINE, BAD, NEEDS_PLAIN = range(3)  # status of a key: no value is wrong by itself; one is; the plain path must check the key

fill_next_free = njit(cache=True, nogil=True)(cover.fill_next_free)
find_overtaking = njit(cache=True, nogil=True)(queue.find_overtaking)
find_two_at_front = njit(cache=True, nogil=True)(queue.find_two_at_front)
find_blocked_op = njit(cache=True, nogil=True)(priority_queue.find_blocked_op)
fill_deadlines = njit(cache=True, nogil=True)(deadlines.fill_deadlines)
number_segments = njit(cache=True, nogil=True)(peel.number_segments)
peel_values = njit(cache=True, nogil=True)(peel.peel_values)


@njit(cache=True, nogil=True)
def sort_by_key(key, starts, order, local):  # type: ignore[no-untyped-def]
    """Counting-sort the lines by key into `order`. Key k begins at starts[k], and `local` has each line's number within its key."""
    for i in range(len(key)):
        starts[key[i] + 1] += 1
    for k in range(len(starts) - 1):
        starts[k + 1] += starts[k]
    cursor = starts[:-1].copy()
    for i in range(len(key)):
        k = key[i]
        order[cursor[k]] = i
        local[i] = cursor[k] - starts[k]
        cursor[k] += 1


@njit(cache=True, nogil=True)
def fill_tables(  # type: ignore[no-untyped-def]
    order, local, starts, kind, role, value, null, partner, table, row_key, row_value, called, inside, leaving, gone, first, look_row,
    look_call, look_ret, hole_at, hole_call, hole_ret, rows, looks, holes, status, bad_value,
):  # fmt: skip
    """Fill the tables of all keys, as table.py does for one. Ranks are the line numbers within a key (`local`).

    row_key ... first      one row per add; table.py explains the bounds
    look_*, hole_*         one entry per peek (row, from, to), and per "empty" answer (line, from, to)
    rows, looks, holes     key -> where its rows, peeks and "empty" answers begin
    status, bad_value      key -> its status, and the wrong value if that is BAD
    """
    next_row = next_look = next_hole = 0  # the next free row, peek and "empty" answer
    for k in range(len(starts) - 1):
        key_begin, key_end = starts[k], starts[k + 1]
        end = key_end - key_begin
        rows[k], looks[k], holes[k], status[k] = next_row, next_look, next_hole, FINE
        for at in range(key_begin, key_end):
            i = order[at]
            # First pass: each add that did not fail gets a row. `end` means "never", until a remove or peek gives a bound.
            if kind[i] != 0 or role[i] != ADDS:
                continue
            completion = partner[i]
            if completion >= 0 and kind[completion] == 2:
                continue
            slot = find_slot(table, k, value[i], row_key, row_value)
            if null[i] or table[slot] >= 0:
                status[k] = NEEDS_PLAIN
                break
            table[slot] = next_row
            row_key[next_row], row_value[next_row], called[next_row] = k, value[i], local[i]
            inside[next_row] = local[completion] if completion >= 0 and kind[completion] == 1 else end
            leaving[next_row], gone[next_row], first[next_row] = end, end, end
            next_row += 1
        if status[k] == NEEDS_PLAIN:
            continue
        for at in range(key_begin, key_end):
            i = order[at]
            # Second pass: each successful remove or peek narrows the bounds of its value, or is an "empty" answer.
            if kind[i] != 0 or role[i] == ADDS:
                continue
            completion = partner[i]
            if completion < 0 or kind[completion] != 1:
                continue
            if null[completion]:
                hole_at[next_hole], hole_call[next_hole], hole_ret[next_hole] = i, local[i], local[completion]
                next_hole += 1
                continue
            row = table[find_slot(table, k, value[completion], row_key, row_value)]
            # never added, seen too early, or removed twice
            if row < 0 or local[completion] < called[row] or (role[i] == REMOVES and gone[row] < end):
                if status[k] == FINE:
                    status[k], bad_value[k] = BAD, value[completion]
                continue
            if role[i] == REMOVES:
                leaving[row], gone[row] = max(local[i], called[row]), local[completion]
                first[row] = min(first[row], local[completion])
            else:
                look_row[next_look], look_call[next_look], look_ret[next_look] = row, local[i], local[completion]
                next_look += 1
        for look in range(looks[k], next_look):  # the peeks and the remove of a value narrow each other's bounds
            row = look_row[look]
            if gone[row] < look_call[look] and status[k] == FINE:
                status[k], bad_value[k] = BAD, row_value[row]
            look_call[look] = max(look_call[look], called[row])
            first[row] = min(first[row], look_ret[look])
            if gone[row] < end:
                leaving[row] = max(leaving[row], look_call[look])
                look_ret[look] = min(look_ret[look], gone[row])
        # A value is certainly inside once any op on it has returned, even if its add has not.
        for row in range(rows[k], next_row):
            inside[row] = min(inside[row], first[row])
    rows[-1], looks[-1], holes[-1] = next_row, next_look, next_hole


@njit(cache=True, nogil=True)
def collect_elements(  # type: ignore[no-untyped-def]
    kind, role, key, value, null, result, partner, table, row_key, row_value, adds, removes, begun, entered, seen, left, removal,
    no_answer, element_of,
):  # fmt: skip
    """Collect the bounds of each element of a set. Return the number of elements, or -1 for an unusual op (a null, another element).

    adds, removes  element -> how many adds and removes may have changed it
    no_answer      element -> whether one of those succeeded without an answer
    begun          element -> the call of its add
    entered, seen  element -> the earliest return and the latest call of the operations that imply its presence
    left, removal  element -> the call and the return of its remove
    element_of     line of an invocation -> its element, or -1 if the operation does not count
    """
    count, never = 0, len(kind)
    for i in range(len(kind)):
        if kind[i] != 0:
            continue
        element_of[i] = -1
        completion = partner[i]
        outcome = kind[completion] if completion >= 0 else 3
        if null[i] or result[i] != 0:
            return -1
        if outcome == 2 or (outcome == 3 and role[i] == LOOKS):
            continue
        answer = result[completion] if outcome == 1 else 0
        # Unless the completion is a bare true or false, it must repeat the element of the invocation.
        if outcome == 1 and (answer == 0 or answer > 2) and (null[completion] or value[completion] != value[i]):
            return -1
        answer = answer - 2 if answer > 2 else answer  # now 0 is none, 1 true, 2 false
        if outcome == 1 and answer == 0 and role[i] == LOOKS:
            return -1
        slot = find_slot(table, key[i], value[i], row_key, row_value)
        element = table[slot]
        if element < 0:
            element = table[slot] = count
            row_key[count], row_value[count] = key[i], value[i]
            adds[count], removes[count], no_answer[count], begun[count] = 0, 0, False, never
            entered[count], seen[count], left[count], removal[count] = never, -1, never, never
            count += 1
        element_of[i] = element
        ret = completion if outcome == 1 else never
        # The element was present at some moment of an add or remove that may have changed the set, of a contains that
        # answered true, and of an add that answered false.
        implies_present = False
        if role[i] != LOOKS and answer != 2:
            no_answer[element] = no_answer[element] or (outcome == 1 and answer == 0)
            implies_present = True
            if role[i] == ADDS:
                adds[element] += 1
                begun[element] = i
            else:
                removes[element] += 1
                left[element], removal[element] = i, ret
        elif (role[i] == LOOKS and answer == 1) or (role[i] == ADDS and answer == 2):
            implies_present = True
        if implies_present:
            entered[element] = min(entered[element], ret)
            seen[element] = max(seen[element], i)
    return count


@njit(cache=True, nogil=True)
def check_elements(  # type: ignore[no-untyped-def]
    count, kind, role, result, partner, adds, removes, begun, entered, seen, left, removal, no_answer, element_of, bad,
):  # fmt: skip
    """Apply the rule of set_object.py to the elements that were added and removed at most once.

    The arrays are the output of `collect_elements`. Sets bad[element] to 1 for a violation, and to 2 if the plain path must check it.
    """
    never = len(kind)
    for element in range(count):
        # It is a violation if the element was present without an add, before its add was invoked, or after its remove returned.
        if no_answer[element] or adds[element] > 1 or removes[element] > 1:
            bad[element] = 2
        elif adds[element] == 0:
            if entered[element] < never:
                bad[element] = 1
        elif entered[element] < begun[element] or removal[element] < seen[element]:
            bad[element] = 1
    # A contains or remove that answered false must not lie wholly within the time when the element was certainly present.
    for i in range(len(kind)):
        if kind[i] != 0 or element_of[i] < 0 or role[i] == ADDS:
            continue
        element, completion = element_of[i], partner[i]
        if (
            completion < 0
            or kind[completion] != 1
            or (result[completion] != 2 and result[completion] != 4)
            or bad[element]
            or adds[element] == 0
        ):
            continue
        if i > entered[element] and (removes[element] == 0 or completion < max(left[element], seen[element])):
            bad[element] = 1
