"""Proves on arrays that most locks, and most elements of sets, in a large history are linearizable. The others are checked as usual.

Each such object is a *cell* with a small number: the holder of a lock, or whether an element is present. It starts as FREE. Every operation
is a *step*: a guard on the cell's value, a new value, and perhaps a token that must exceed all earlier ones. For example, process p's
release of a mutex is (IF_EQUAL p, FREE). The steps here mirror the models in models/ and monitors/set_object.py. An object is a *suspect*
if the kernel (cell_kernels.py) finds no order for it, or if one of its operations has a value that is not described here.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from splitbrain.checkers.act_arrays import ActArrays, Ints, Mask, count
from splitbrain.checkers.keyed_arrays import Suspects, number_pairs, read_keyed_acts
from splitbrain.checkers.linearizable.operations import INFINITY
from splitbrain.checkers.objects import cell_kernels as kernels
from splitbrain.checkers.objects.cell_kernels import ALWAYS, IF_DIFFERENT, IF_EQUAL, KEEP, NEXT_TOKEN, NO_EFFECT_UNLESS_EQUAL, NO_TOKEN
from splitbrain.checkers.objects.model import Model
from splitbrain.checkers.objects.models.fenced_mutex import FencedMutex
from splitbrain.checkers.objects.models.lease import Lease
from splitbrain.checkers.objects.models.mutex import Mutex
from splitbrain.harness.compiled.parallel import run_in_parts
from splitbrain.harness.history.arrays.codes import FALSE, NULL, TRUE, is_integer, is_string
from splitbrain.harness.history.history import History

FREE, TAKEN = 0, 1


class _Steps:
    """The step of each call. Calls without one, such as failed calls, are left out of the search."""

    def __init__(self, acts: ActArrays) -> None:
        self.acts, size = acts, len(acts.call)
        self.is_set, self.guard, self.token = np.zeros(size, np.bool_), np.zeros(size, np.int8), np.full(size, NO_TOKEN)
        self.wanted, self.new = np.zeros((2, size), np.int32)

    def set(self, calls: Mask, guard: int, wanted: Any = FREE, new: Any = KEEP) -> None:
        """Give these calls a step. `wanted` and `new` are numbers, or arrays with an entry for every call."""
        self.is_set |= calls
        for column, value in ((self.guard, guard), (self.wanted, wanted), (self.new, new)):
            np.copyto(column, value, where=calls)

    def excerpt_suspects(self, cell: Ints, is_odd: Mask) -> History:
        """Return all calls on the cells that have an odd call, or for which no order is found. `cell` numbers each call's cell."""
        acts, order = self.acts, np.flatnonzero(self.is_set)
        order = order[np.argsort(cell[order], kind="stable")]
        ret = np.where(acts.ok[order], acts.done[order], INFINITY)
        starts = np.append(0, np.cumsum(np.bincount(cell[order], minlength=cell.max() + 1)))
        is_sound = find_orders(
            starts, acts.call[order], ret, *(column[order] for column in (self.guard, self.wanted, self.new, self.token))
        )
        is_sound[cell[is_odd & ~acts.failed]] = False
        return acts.excerpt(np.flatnonzero(~is_sound[cell]))


def find_orders(starts: Ints, *columns: Ints) -> Mask:
    """Return the mask of the cells for which the kernel finds an order, searching on all cores."""
    has_order = np.zeros(len(starts) - 1, np.bool_)

    def search(begin: int, end: int) -> None:
        first, last = np.searchsorted(starts[:-1], (begin, end))
        scratch = np.empty(kernels.MAX_SLOTS, np.int64), np.empty((kernels.MAX_CONFIGURATIONS, 3), np.int64)
        kernels.find_orders(starts[first : last + 1], *columns, *scratch, has_order[first:last])

    run_in_parts(search, int(starts[-1]) + 1)
    return has_order


def find_suspect_locks(history: History, model: Model) -> Suspects | None:
    """Return the suspects, or None unless the model is a lease, a mutex or a fenced mutex, and all operations have a key."""
    if type(model) not in (Lease, Mutex, FencedMutex) or (keyed := read_keyed_acts(history, model.fs)) is None:
        return None
    acts, given, steps = keyed.acts, keyed.given, _Steps(keyed.acts)
    who = acts.process + TAKEN if model.by_process else TAKEN
    acquires, releases = (acts.named(f) & ~acts.failed for f in ("acquire", "release"))
    answered = acts.ok & (given != FALSE)
    refused, granted = acquires & acts.ok & ~answered, acquires & (answered | acts.crashed)
    steps.set(refused, IF_DIFFERENT, FREE)
    has_token = np.zeros(len(given), np.bool_)
    if type(model) is Lease:
        uses = acts.named("use") & acts.ok
        claims = (acts.named("holds") | uses) & answered
        steps.set(granted, ALWAYS, new=who)
        steps.set(releases, NO_EFFECT_UNLESS_EQUAL, who, FREE)
        steps.set(claims, IF_EQUAL, who)
        has_token, steps.token[uses] = uses, given[uses]
        observed = (refused | claims).any()
    else:
        steps.set(granted, IF_EQUAL, FREE, who)
        steps.set(releases, IF_EQUAL, who, FREE)
        observed = acts.ok.any()
    if type(model) is FencedMutex:
        has_token = granted & acts.ok
        in_ext = has_token & ((given == TRUE) | (given == NULL))
        steps.token[granted] = np.where(acts.ok, given, NEXT_TOKEN)[granted]
        steps.token[in_ext] = acts.table.parse(acts.done[in_ext], "ext").member("token").codes
    is_odd = (keyed.asked != NULL) | (has_token & ~is_integer(steps.token))
    return Suspects(steps.excerpt_suspects(keyed.key, is_odd), count(keyed.mark_keys(~acts.failed)), bool(observed))


def find_suspect_elements(history: History) -> Suspects | None:
    """Return the suspects among the elements of sets, or None unless all operations have a key, and an integer or string as element."""
    if (keyed := read_keyed_acts(history, ("add", "insert", "remove", "contains"))) is None:
        return None
    acts, element, given, steps = keyed.acts, keyed.asked, keyed.given, _Steps(keyed.acts)
    if not (is_integer(element) | is_string(element)).all():
        return None
    adds, removes, lookups = acts.named("add") | acts.named("insert"), acts.named("remove"), acts.named("contains")
    yes, no = acts.ok & (given == TRUE), acts.ok & (given == FALSE)
    silent = acts.crashed | (acts.ok & ~lookups & ((given == element) | (given == NULL)))
    steps.set(adds & silent, ALWAYS, new=TAKEN)
    steps.set(removes & silent, ALWAYS, new=FREE)
    steps.set(adds & yes, IF_EQUAL, FREE, TAKEN)
    steps.set(removes & yes, IF_EQUAL, TAKEN, FREE)
    steps.set((adds & no) | (lookups & yes), IF_EQUAL, TAKEN)
    steps.set(~adds & no, IF_EQUAL, FREE)
    suspects = steps.excerpt_suspects(number_pairs(keyed.key, element), ~(yes | no | silent))
    return Suspects(suspects, len(keyed.codes), bool((yes | no).any()))
