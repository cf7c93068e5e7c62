"""Prefilters a long run's set on arrays, so that the rules see only the elements about which something may be wrong.

A run of ten minutes adds millions of elements, for which the rules would need minutes and gigabytes. An element is dropped as *sound* if it
was added once, was acknowledged before any successful read began, and is in every such read exactly once. No rule has a finding about it,
and since all reads have it, it distinguishes no two of them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.act_arrays import mark_changes
from splitbrain.checkers.set_full.operations import INFINITY, Change, Read, SetOperations
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import FAIL, INFO, OK
from splitbrain.harness.history.arrays.codes import NULL, is_integer
from splitbrain.harness.history.arrays.outline import KINDS
from splitbrain.harness.history.arrays.shapes import ATOM
from splitbrain.harness.history.arrays.table import Table

Ints = NDArray[np.int64]


def prefilter_set_run(lines: Table) -> SetOperations | None:
    """Return the set's operations without its sound elements, or None unless the run only adds integers to one set and reads them."""
    outline = lines.outline
    try:
        call, done = outline.calls()
        outcome = np.where(done < 0, KINDS[INFO], outline.kind[done])
        # From here on, arrays have one entry per call. `call` and `done` are the lines of its invocation and its completion.
        adds, reads = (
            (outline.named("add") & (lines.shape == ATOM) & is_integer(lines.value))[call],
            (outline.named("read") & (lines.shape == ATOM) & (lines.value == NULL))[call],
        )
        if not (adds | reads).all():
            return None
        reads &= outcome == KINDS[OK]
    except HistoryError:
        return None
    read_contents = []
    for at in done[reads].tolist():
        result = lines.parse([at])
        read_contents.append(result.items()[1].codes)
        if not result.is_list[0] or not is_integer(read_contents[-1]).all():
            return None
    element = lines.value[call]
    # Start with the adds acknowledged before the first read began. Keep those that occur once among the adds, and once in
    # each read.
    sound = adds & (outcome == KINDS[OK]) & (done < (call[reads][0] if read_contents else 0))
    for elements in (element[adds], *read_contents):
        sound[sound] = _occurs_once(element[sound], elements)
    set_ops = SetOperations()
    set_ops.prefiltered, set_ops.last_left_out = int(sound.sum()), np.sort(done[sound])[-1:].tolist()
    set_ops.outcomes = {type_: int((adds & (outcome == KINDS[type_])).sum()) for type_ in set_ops.outcomes}
    # Only the remaining elements become Python objects, in the adds and in the reads.
    suspects = (column[adds & ~sound].tolist() for column in (element, call, done, outcome, outline.process[call]))
    for added_element, invocation, completion, kind, process in zip(*suspects, strict=True):
        if kind == KINDS[FAIL]:
            set_ops.failed.setdefault(added_element, invocation)
        else:
            set_ops.adds.setdefault(added_element, []).append(Change(invocation, completion if kind == KINDS[OK] else INFINITY, process))
    shown = _list_remaining(read_contents, element[sound])
    for invocation, completion, remaining in zip(call[reads].tolist(), done[reads].tolist(), shown, strict=True):
        node = outline.names[outline.node[completion]] or outline.names[outline.node[invocation]] or None
        set_ops.reads.append(Read(invocation, completion, node, remaining, int(outline.process[invocation])))
    set_ops.reads.sort(key=lambda read: read.ret)
    return set_ops


def _list_remaining(reads: Sequence[Ints], sound: Ints) -> Iterator[list[int]]:
    """Yield each read's other elements. The reads share one object for each, which takes a fifth of the memory."""
    values = np.sort(np.concatenate([sound, *reads]))
    values = values[mark_changes(values)]
    objects = values.astype(object)
    for elements in reads:
        yield objects[np.searchsorted(values, elements[~np.isin(elements, sound)])].tolist()


def _occurs_once(wanted: Ints, elements: Ints) -> NDArray[np.bool_]:
    """Return for each wanted value whether it occurs exactly once among the elements."""
    ordered = np.sort(elements)
    return np.isin(wanted, ordered) & ~np.isin(wanted, ordered[1:][ordered[1:] == ordered[:-1]])
