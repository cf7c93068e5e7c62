"""Proves on arrays that most counters or deques of a large history are linearizable, by finding one order (guided_kernels.py).

The steps here mirror models/counter.py and models/deque.py. Nothing is refuted: an object is a *suspect* if no order is found for it, or if
one of its operations has a value that is not described here. Suspects are checked as usual.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from splitbrain.checkers.act_arrays import MAX_ADDEND, Ints, Mask, count, read_act_arrays
from splitbrain.checkers.keyed_arrays import KeyedActs, Suspects, number_pairs, read_keyed_acts
from splitbrain.checkers.objects import guided_kernels as kernels
from splitbrain.checkers.objects.guided_kernels import CALL, END, EXPECTED, KIND, OPERAND, POP_CALL, POP_END, POP_RET, RET
from splitbrain.checkers.objects.model import Model
from splitbrain.checkers.objects.models.counter import Counter
from splitbrain.checkers.objects.models.deque import Deque
from splitbrain.harness.history.arrays.codes import MISSING, NULL, is_integer, is_string
from splitbrain.harness.history.arrays.shapes import ATOM
from splitbrain.harness.history.history import History

MAX_SUSPECT_CALLS = 200_000  # more would take too much memory at once, so then all keys are checked in batches


class _Steps(NamedTuple):
    """The kernel's row for each call, the calls that have an unusual value, and those that need not be searched."""

    rows: Ints
    is_odd: Mask
    is_needless: Mask


def find_suspect_objects(history: History, model: Model) -> Suspects | None:
    """Return the suspects, or None unless the model is a counter or a deque, and all values are scalars or all name their key."""
    is_counter = type(model) is Counter and abs(model.initial) < MAX_ADDEND
    if not (is_counter or type(model) is Deque) or (keyed := _read_objects(history, model)) is None:
        return None
    acts = keyed.acts
    steps = _describe_counters(keyed, model) if is_counter else _describe_deques(keyed, model)
    # Sort the calls by object, and within one the required ones before the optional ones.
    kept = np.flatnonzero(~(acts.failed | steps.is_odd | steps.is_needless))
    section = 2 * keyed.key[kept].astype(np.int64) + (steps.rows[kept, RET] == kernels.NEVER)
    starts = np.append(0, np.cumsum(np.bincount(section, minlength=2 * len(keyed.codes))))
    has_order = np.zeros(len(keyed.codes), np.bool_)
    kernels.find_orders(steps.rows[kept[np.argsort(section, kind="stable")]], starts, model.initial if is_counter else 0, has_order)
    is_suspect = ~has_order | keyed.mark_keys(steps.is_odd & ~acts.failed)
    if count(is_suspect[keyed.key]) > MAX_SUSPECT_CALLS:
        return None
    observed = (acts.ok & ~_select(keyed, model, *model.silent)).any()
    return Suspects(keyed.excerpt(is_suspect), count(keyed.mark_keys(~acts.failed)), bool(observed))


def _read_objects(history: History, model: Model) -> KeyedActs | None:
    """Return the calls by key. Those of a history without keys all have the same."""
    fs = {*model.fs, *model.names}
    if history.table is not None and history.table.shapes <= {ATOM} and (acts := read_act_arrays(history, *fs)) is not None:
        return KeyedActs(acts, np.zeros(len(acts.call), np.int64), np.array([MISSING]))
    return read_keyed_acts(history, fs)


def _select(keyed: KeyedActs, model: Model, *fs: str) -> Mask:
    """Return the mask of the calls of these functions, under any of their names."""
    aliases = [alias for alias, f in model.names.items() if f in fs]
    mask: Mask = keyed.acts.table.named(*fs, *aliases)[keyed.acts.call]
    return mask


def _make_rows(keyed: KeyedActs) -> Ints:
    """Return the rows with their positions, which are doubled so that another return fits before each."""
    acts = keyed.acts
    rows = np.zeros((len(acts.call), kernels.COLUMNS), np.int64)
    rows[:, CALL] = 2 * acts.call.astype(np.int64)
    rows[:, RET] = np.where(acts.ok, 2 * acts.done.astype(np.int64), kernels.NEVER)
    return rows


def _describe_counters(keyed: KeyedActs, model: Model) -> _Steps:
    """Return the steps of counters. Each adds a number, which is 0 for a read, and may expect a count."""
    acts, rows, is_read = keyed.acts, _make_rows(keyed), _select(keyed, model, "read")
    amount = np.where(_select(keyed, model, "increment", "decrement") & (keyed.asked == NULL), 1, keyed.asked)
    amount[is_read] = 0
    result = np.where(is_read & (keyed.given == NULL), model.initial, keyed.given)
    has_result = acts.ok & ~_select(keyed, model, *model.silent)
    rows[:, KIND] = kernels.ADD
    rows[:, OPERAND] = np.where(_select(keyed, model, "decrement", "subtract"), -amount, amount)
    before = np.where(_select(keyed, model, "add-and-get"), result - amount, result)
    rows[:, EXPECTED] = np.where(has_result, before, kernels.ANYTHING)
    is_odd = (amount <= -MAX_ADDEND) | (amount >= MAX_ADDEND) | (has_result & ~is_integer(result))
    return _Steps(rows, is_odd, acts.crashed & (amount == 0))


def _describe_deques(keyed: KeyedActs, model: Model) -> _Steps:
    """Return the steps of deques. A pop that found nothing counts as a peek."""
    acts, rows, is_push = keyed.acts, _make_rows(keyed), _select(keyed, model, *Deque.puts)
    element, has_result = np.where(is_push, keyed.asked, keyed.given), acts.ok & ~is_push
    found_nothing = has_result & (element == NULL)
    is_peek, has_element = _select(keyed, model, *Deque.peeks) | found_nothing, is_push | (has_result & ~found_nothing)
    rows[:, KIND] = np.select([is_push, is_peek], [kernels.PUSH, kernels.PEEK], kernels.POP)
    rows[:, END] = np.where(_select(keyed, model, "push_front", "pop_front", "peek_front"), kernels.FRONT, kernels.BACK)
    rows[:, OPERAND] = np.where(is_push, element, 0)
    rows[:, EXPECTED] = np.select([found_nothing, has_result], [kernels.EMPTY, element], kernels.ANYTHING)
    item = number_pairs(keyed.key, element)
    _link_pops(rows, item, np.flatnonzero(is_push & ~acts.failed), np.flatnonzero(has_result & ~is_peek))
    is_seen = np.isin(item, item[has_result], kind="table")
    is_odd = has_element & ~(is_integer(element) | is_string(element))
    return _Steps(rows, is_odd, acts.crashed & (is_peek | (is_push & ~is_seen)))


def _link_pops(rows: Ints, item: Ints, pushes: Ints, pops: Ints) -> None:
    """Describe in each push's row the pop of its element, and require a crashed push before that pop returns. `item` numbers elements."""
    pop_of_item = np.full(len(rows), -1)
    pop_of_item[item[pops]] = pops
    is_unique = np.bincount(item[pushes])[item[pushes]] == 1
    rows[pushes, POP_END] = np.where(is_unique, kernels.NOT_POPPED, kernels.UNSURE)
    push = pushes[is_unique & (pop_of_item[item[pushes]] >= 0)]
    pop = pop_of_item[item[push]]
    rows[push, POP_END], rows[push, POP_CALL], rows[push, POP_RET] = rows[pop, END], rows[pop, CALL], rows[pop, RET]
    crashed = push[(rows[push, RET] == kernels.NEVER) & (rows[push, CALL] < rows[push, POP_RET])]
    rows[crashed, RET] = rows[crashed, POP_RET] - 1
