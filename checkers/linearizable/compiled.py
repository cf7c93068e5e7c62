"""Drives the two compiled searches: converts operations to arrays, and their results back.

Histories with many clients and few values need millions of configurations, which take Python a minute. search.py defines the terms, and
gives the same answers. The depth-first search (depth_first.py) comes first. If that does not decide a key, frontier.py runs the same passes
as search.py. Neither can be used for appends, or if its masks or counters do not fit into 62 bits.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.checkers.budget import OutOfBudget
from splitbrain.checkers.linearizable.operations import APPEND, CAS, FAILED_CAS, HELD, READ, WRITE, Operation
from splitbrain.checkers.linearizable.prepared import (
    BEAM_WIDTHS,
    MAX_CRASHED_FOR_DIRECT_SEARCH,
    UNNEEDED,
    Prepared,
    Stuck,
    find_last_needed,
)
from splitbrain.harness.compiled.parallel import MAX_PARTS, count_cores, run_in_threads

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

MAX_COUNTER_BITS = 62  # for the counters of all kinds of crashed ops together
MIN_OPS_PER_THREAD = 10_000
SPEEDUP = 30  # compiled code is this many times faster than Python
FUNCTION_CODES = {READ: 0, WRITE: 1, HELD: 1, CAS: 2, FAILED_CAS: 3}  # the function codes of frontier.py, and the roles of kernels.py


class Arrays(NamedTuple):
    """The arguments of `explore` in frontier.py. `values` maps the value numbers used in the arrays back to the values."""

    events: NDArray[np.int64]
    ops: NDArray[np.int64]
    last: NDArray[np.int64]
    crashed: NDArray[np.int64]
    initial: int
    values: list[Any]


def compiled_search(operations: Sequence[Operation], prepared: Prepared, initial: Any, budget: int) -> tuple[bool, Stuck | None]:
    """Return (whether the compiled search is usable, the result as in search.py). Raise OutOfBudget after SPEEDUP times the budget."""
    _, kinds, events = prepared
    crashed_kinds = [-op_number - 1 for _, _, op_number in events if op_number < 0]
    # The counters of all kinds of crashed ops share one integer. shift[kind] is the bit at which a kind's counter begins.
    shift = [0]
    for kind in range(len(kinds)):  # each count gets the bits it needs, plus a guard bit for comparisons
        shift.append(shift[-1] + crashed_kinds.count(kind).bit_length() + 1)
    if any(op.f == APPEND for op in operations) or shift[-1] > MAX_COUNTER_BITS:
        return False, None
    arrays = _build_arrays(operations, prepared, initial)
    if arrays is None:
        return False, None
    import numpy as np

    from splitbrain.checkers.linearizable.frontier import SPENT, STUCK, explore

    budget_left = SPEEDUP * budget

    def run(offsets: Sequence[int], beam: int) -> tuple[int, int, bool, Any]:
        nonlocal budget_left
        arguments = (arrays.events, arrays.ops, arrays.last, arrays.crashed, np.array(offsets, np.int64), beam, budget_left, arrays.initial)
        answer, event, spent, truncated, states = explore(*arguments)
        budget_left -= spent
        if answer == SPENT:
            raise OutOfBudget
        return answer, event, bool(truncated), states

    def stuck_at(event: int, states: Any) -> Stuck:
        return _build_stuck(prepared, event, [*arrays.values, UNNEEDED], states)

    if len(crashed_kinds) > MAX_CRASHED_FOR_DIRECT_SEARCH:
        # Without counter fields, crashed ops are never used up. If even that gets stuck, there is no linearization.
        answer, event, _, states = run([0] * len(shift), 0)
        if answer == STUCK:
            return True, stuck_at(event, states)
        for beam in BEAM_WIDTHS:
            answer, event, truncated, states = run(shift, beam)
            # A beam search is conclusive if it reaches the end, or if it never had to drop a configuration.
            if answer != STUCK or not truncated:
                return True, stuck_at(event, states) if answer == STUCK else None
    answer, event, _, states = run(shift, 0)
    return True, stuck_at(event, states) if answer == STUCK else None


def _build_stuck(prepared: Prepared, event: int, values: list[Any], states: Any) -> Stuck:
    """Return the `Stuck` record for an event. The pending operations are recovered by replaying the events before it."""
    completed, kinds, events = prepared
    pending: dict[int, Operation] = {}
    crashed_kinds: dict[int, Operation] = {}
    for _, is_return, op_number in events[:event]:
        if op_number < 0:
            crashed_kinds[-op_number - 1] = kinds[-op_number - 1]
        elif is_return:
            del pending[op_number]
        else:
            pending[op_number] = completed[op_number]
    op = pending.pop(events[event][2])
    possible = sorted((value for value, is_possible in zip(values, states, strict=True) if is_possible), key=repr)
    return Stuck(op, possible[:10], [*pending.values(), *(crashed_kinds[kind] for kind in sorted(crashed_kinds))])


def _build_arrays(operations: Sequence[Operation], prepared: Prepared, initial: Any) -> Arrays | None:
    """Convert the operations to arrays. Return None if more operations are pending at once than a mask has bits."""
    import numpy as np

    from splitbrain.checkers.linearizable.frontier import CALL, CRASH, MAX_PENDING, RETURN

    completed, kinds, events = prepared
    # Number the values, so that they can index arrays. The initial value is 0.
    value_numbers: dict[Any, int] = {initial: 0}
    for op in (*completed, *kinds):
        value_numbers.setdefault(op.a, len(value_numbers))
        if op.f == CAS:
            value_numbers.setdefault(op.b, len(value_numbers))
    last = np.full(len(value_numbers), -1, np.int64)
    for value, until in find_last_needed(operations).items():
        if value in value_numbers:
            last[value_numbers[value]] = until
    # Ops with equal function and arguments share a class, so that the search can treat them as interchangeable.
    classes: dict[tuple[str, Any, Any], int] = {}
    op_rows = np.zeros((len(completed), 6), np.int64)
    event_rows = np.zeros((len(events), 3), np.int64)
    # Each pending op holds a slot, its bit in the masks, from its call to its return.
    free_slots, slot = list(range(MAX_PENDING))[::-1], 0
    for event, (now, is_return, op_number) in enumerate(events):
        if op_number < 0:
            event_rows[event] = CRASH, -op_number - 1, now
            continue
        op = completed[op_number]
        event_rows[event] = RETURN if is_return else CALL, op_number, now
        if is_return:
            free_slots.append(int(op_rows[op_number, 3]))  # column 3 is SLOT
            continue
        if not free_slots:
            return None
        slot = free_slots.pop()
        b = value_numbers[op.b] if op.f == CAS else 0
        op_rows[op_number] = (
            FUNCTION_CODES[op.f],
            value_numbers[op.a],
            b,
            slot,
            classes.setdefault((op.f, op.a, op.b), len(classes)),
            op.ret,
        )
    crashed_rows = np.zeros((len(kinds), 3), np.int64)
    for kind, op in enumerate(kinds):
        crashed_rows[kind] = FUNCTION_CODES[op.f], value_numbers[op.a], value_numbers[op.b] if op.f == CAS else 0
    return Arrays(event_rows, op_rows, last, crashed_rows, 0, list(value_numbers))


class OpArrays(NamedTuple):
    """The operations of many keys, as depth_first.py takes them. Those of key k are starts[k]:starts[k + 1]."""

    role: NDArray[np.int8]
    call: NDArray[np.int32]
    ret: NDArray[np.int32]
    a: NDArray[np.int64]
    b: NDArray[np.int64]
    starts: NDArray[np.int64]

    @staticmethod
    def allocate(starts: NDArray[np.int64]) -> OpArrays:
        """Return arrays of zeros for keys with these starts."""
        import numpy as np

        role, call, ret, a, b = (np.zeros(starts[-1], dtype) for dtype in ("i1", "i4", "i4", "i8", "i8"))
        return OpArrays(role, call, ret, a, b, starts)


def make_scratch(op_count: int, work: int) -> tuple[tuple[Any, ...], tuple[Any, ...]]:
    """Allocate what `search_keys` needs for keys of up to this many ops. Only the parts that it touches take physical memory."""
    import numpy as np

    from splitbrain.checkers.linearizable.depth_first import CONFIGS_PER_OP, CRASHED_CAS, MAX_EXTRA_CONFIGS, NEXT, QUICK_WORK, SLOTS, TWIN

    value_count = 2 * op_count + 2
    rows, slots = np.empty((op_count, TWIN + 1), np.int64), np.empty(16 << op_count.bit_length(), np.int32)
    distinct = np.empty(value_count, np.int64)
    last, events, crashed = (np.empty(size, np.int32) for size in (value_count, 2 * op_count, op_count))
    configs = CONFIGS_PER_OP * op_count + QUICK_WORK + min(work, MAX_EXTRA_CONFIGS) if work >= 0 else 0
    masks = np.empty((value_count if work >= 0 else 0, CRASHED_CAS + 1), np.int64)
    pending, owner, buckets = np.empty(CRASHED_CAS, np.int64), np.empty(SLOTS, np.int64), np.empty(configs, np.int32)
    stack, visited = np.empty((configs, NEXT), np.int64), np.empty((configs, NEXT + 1), np.int64)
    return (rows, slots, distinct, last, events, crashed), (masks, pending, owner, stack, visited, buckets)


def search_in_threads(
    ops: OpArrays, keys: NDArray[np.int64], initial: int, work: int, results: NDArray[np.int8], is_unique: NDArray[np.bool_]
) -> None:
    """Run `search_keys` on these keys, shared among the cores."""
    import numpy as np

    from splitbrain.checkers.linearizable.depth_first import search_keys

    sizes = np.diff(ops.starts)[keys]
    count = max(1, min(count_cores(), MAX_PARTS, len(keys), (int(sizes.sum()) + max(0, work)) // MIN_OPS_PER_THREAD))

    def search_share(number: int) -> None:
        scratch = make_scratch(int(sizes[number::count].max()), work)
        search_keys(
            ops[:5], ops.starts, keys[number::count].copy(), np.int64(initial), work, results, is_unique, np.empty(0, np.int64), *scratch
        )

    run_in_threads(search_share, count if len(keys) else 0)


def is_search_missing() -> bool:
    """Return whether `search_depth_first` would have to compile its kernel."""
    from splitbrain.checkers.linearizable.depth_first import search_keys
    from splitbrain.harness.compiled.kernels import is_cold

    return is_cold(search_keys)


def search_depth_first(operations: Sequence[Operation], prepared: Prepared, initial: Any, work: int) -> tuple[bool, Stuck | None]:
    """Return (whether the depth-first search decides the key, the result as in search.py). `work` is as for `search_keys`."""
    if any(op.f == APPEND for op in operations):
        return False, None
    import numpy as np

    from splitbrain.checkers.linearizable.depth_first import INVALID, VALID, search_keys
    from splitbrain.checkers.linearizable.kernels import NEVER

    # The kernel numbers the values in this order too, so its states are these numbers.
    numbers: dict[Any, int] = {initial: 0}
    ops = OpArrays.allocate(np.array([0, len(operations)]))
    for row, op in enumerate(operations):
        ops.role[row], ops.call[row], ops.ret[row] = FUNCTION_CODES[op.f], op.call, NEVER if op.crashed else op.ret
        ops.a[row] = numbers.setdefault(op.a, len(numbers))
        ops.b[row] = numbers.setdefault(op.b, len(numbers)) if op.f == CAS else 0
    result, stuck = np.zeros(1, np.int8), np.zeros(len(numbers) + 2, np.int64)
    search_keys(
        ops[:5], ops.starts, np.zeros(1, np.int64), 0, work, result, np.zeros(1, np.bool_), stuck, *make_scratch(len(operations), work)
    )
    if result[0] != INVALID:
        return bool(result[0] == VALID), None
    event = next(number for number, (now, is_return, _) in enumerate(prepared[2]) if is_return and now == operations[stuck[0]].ret)
    return True, _build_stuck(prepared, event, [*numbers, UNNEEDED], stuck[1:])
