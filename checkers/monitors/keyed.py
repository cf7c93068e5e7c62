"""Proves on arrays that most of a large history's many small containers are linearizable. The others are checked as usual.

fast.py spends some hundred microseconds on each key, which suits a few large containers. A run has ten thousand small ones, and one call
of a kernel (keyed_kernels.py) finds an order for nearly all of them. Positions are doubled here, so that an add can return just before
its remove does.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from splitbrain.checkers.act_arrays import Ints, Mask, reduce_by_group
from splitbrain.checkers.keyed_arrays import KeyedActs, Suspects, number_pairs, read_keyed_acts
from splitbrain.checkers.linearizable.operations import INFINITY
from splitbrain.checkers.monitors import keyed_kernels as kernels
from splitbrain.checkers.monitors.operations import ADD, OPERATION_KINDS, PEEK
from splitbrain.harness.history.arrays.codes import NULL, is_integer
from splitbrain.harness.history.history import History

MAX_CALLS_PER_KEY = 2000
OBJECTS = {"queue": kernels.QUEUE, "stack": kernels.STACK, "priority-queue": kernels.PRIORITY_QUEUE}


def find_suspect_containers(history: History, object_: str, smallest_first: bool) -> Suspects | None:
    """Return the containers for which no order is found, or None unless all are small, have a key, and are never peeked at."""
    kinds = OPERATION_KINDS[object_]
    keyed = read_keyed_acts(history, [f for f, kind in kinds.items() if kind != PEEK])
    if keyed is None or np.bincount(keyed.key).max() > MAX_CALLS_PER_KEY:
        return None
    acts, key = keyed.acts, keyed.key
    is_add = acts.table.named(*(f for f, kind in kinds.items() if kind == ADD))[acts.call]
    value, adds, removes = np.where(is_add, keyed.asked, keyed.given), is_add & ~acts.failed, ~is_add & acts.ok
    pair = number_pairs(key, value)
    is_odd = adds & ((np.bincount(pair[adds], minlength=len(pair))[pair] > 1) | (value == NULL))
    is_odd |= adds & ~is_integer(value) & (object_ == "priority-queue")
    # A crashed add that no remove shows need not have happened.
    was_removed = np.bincount(pair[removes], minlength=len(pair))[pair] > 0
    ops, crashed = (_sort_by_key(key, calls) for calls in (removes | (adds & (acts.ok | was_removed)), ~is_add & acts.crashed))
    rank = value[ops] * (0 if object_ != "priority-queue" else -1 if smallest_first else 1)
    columns = _describe_ops(keyed, ops, crashed, is_add[ops], pair[ops], value[ops] == NULL)
    del value, pair
    starts = [np.append(0, np.cumsum(np.bincount(key[calls], minlength=len(keyed.codes)))) for calls in (ops, crashed)]
    found = _find_orders(OBJECTS[object_], *starts, 2 * acts.call[crashed].astype(np.int64), *columns, rank)
    return Suspects(keyed.excerpt(~found | keyed.mark_keys(is_odd)), len(keyed.codes), bool(removes.any()))


def _sort_by_key(key: Ints, calls: Mask) -> Ints:
    numbers = np.flatnonzero(calls)
    return numbers[np.argsort(key[numbers], kind="stable")]


def _describe_ops(keyed: KeyedActs, ops: Ints, crashed: Ints, is_add: Mask, pair: Ints, is_null: Mask) -> list[Ints]:
    """Return the kernel's arrays call, ret, source, leaving and gone for the calls `ops`."""
    acts = keyed.acts
    call, ret = 2 * acts.call[ops].astype(np.int64), np.where(acts.ok[ops], 2 * acts.done[ops].astype(np.int64), INFINITY)
    add_of_pair = np.full(len(keyed.key), kernels.UNKNOWN_VALUE)
    add_of_pair[pair[is_add]] = np.flatnonzero(is_add)
    source = np.where(is_add, kernels.IS_ADD, np.where(is_null, kernels.FOUND_EMPTY, add_of_pair[pair]))
    first_crashed = reduce_by_group(np.minimum, keyed.key[crashed], 2 * acts.call[crashed], len(keyed.codes), INFINITY)
    leaving, gone, known = first_crashed[keyed.key[ops]], np.full(len(ops), INFINITY), source >= 0
    leaving[source[known]], gone[source[known]] = call[known], ret[known]
    return [call, np.minimum(ret, gone - 1), source, leaving, gone]


def _find_orders(object_: int, starts: Ints, *columns: Any) -> Mask:
    found, applied = np.zeros(len(starts) - 1, np.bool_), np.zeros(starts[-1], np.bool_)
    inside, steps = np.zeros(MAX_CALLS_PER_KEY + 1, np.int64), np.zeros((MAX_CALLS_PER_KEY + 1, 3), np.int64)
    kernels.find_orders(object_, starts, *columns, applied, inside, steps, found)
    return found
