"""Select the sample (checkers/samples.py) of a large monotonic history: the first ops of each class, and those that they contradict."""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.act_arrays import (
    Ints,
    Mask,
    count,
    find_first,
    find_greatest_before,
    find_greatest_completed,
    mark_changes,
    read_act_arrays,
)
from splitbrain.checkers.findings import MAX_REPORTED
from splitbrain.checkers.monotonic import DUPLICATE_VALUE, NONMONOTONIC_TIMESTAMP, NONMONOTONIC_VALUE
from splitbrain.checkers.samples import Sample
from splitbrain.harness.history.arrays.codes import MISSING, NULL, is_integer
from splitbrain.harness.history.history import History


def select_sample(history: History) -> Sample | None:
    """Return the sample, or None unless the history has no keys, and all values and timestamps are integers."""
    if (acts := read_act_arrays(history, "read", "inc")) is None or acts.get_scalars(acts.call) is None:
        return None
    if (given := acts.get_scalars(acts.done[acts.ok])) is None:
        return None
    # From here on, arrays have one entry per observation.
    numbers, value = np.flatnonzero(acts.ok)[given != NULL], given[given != NULL]
    stamp = np.concatenate([acts.table.parse(acts.done[batch], "ext").member("ts").codes for batch in acts.split_into_batches(numbers)])
    stamped = np.flatnonzero(is_integer(stamp))
    if len(value) < 2 or not is_integer(value).all() or len(stamped) + count((stamp == MISSING) | (stamp == NULL)) < len(value):
        return None
    is_inc, process = acts.named("inc")[numbers], acts.process[numbers]

    def is_too_low(earlier: Ints, later: Ints | slice = slice(None)) -> Mask:
        mask: Mask = (earlier >= 0) & (value[later] < value[earlier] + is_inc[later])
        return mask

    chosen = [np.array([0, 1, value.argmin(), value.argmax()])]
    # Within a process: against its greatest read and its greatest inc.
    by_process, decreases, in_process = np.argsort(process, kind="stable"), 0, np.zeros(len(value), np.bool_)
    for among in (~is_inc, is_inc):
        greatest = np.empty(len(value), np.int64)
        before = find_greatest_before(value[by_process], mark_changes(process[by_process]), among[by_process])
        greatest[by_process] = np.where(before < 0, -1, by_process[before])
        wrong = is_too_low(greatest)
        first = np.concatenate((find_first(wrong & is_inc), find_first(wrong & ~is_inc)))
        chosen += [first, greatest[first]]
        decreases += count(wrong)
        in_process |= wrong
    # In real time.
    greatest = find_greatest_completed(value, acts.done[numbers], acts.call[numbers])
    wrong = is_too_low(greatest) & ~in_process
    chosen += [find_first(wrong), greatest[find_first(wrong)]]
    # By timestamp.
    stamped = stamped[np.argsort(stamp[stamped], kind="stable")]
    greatest = np.append(stamped, -1)[find_greatest_completed(value[stamped], stamp[stamped], stamp[stamped])]
    inverted = is_too_low(greatest, stamped)
    chosen += [stamped[find_first(inverted)], greatest[find_first(inverted)]]
    duplicates, pairs = _find_duplicates(np.flatnonzero(is_inc), value)
    counts = {NONMONOTONIC_VALUE: decreases + count(wrong), NONMONOTONIC_TIMESTAMP: count(inverted), DUPLICATE_VALUE: duplicates}
    facts = {"reads": count(~is_inc), "incs": count(is_inc), "stamped": len(stamped)}
    return Sample(acts.excerpt(numbers[np.concatenate((*chosen, pairs))]), counts, facts)


def _find_duplicates(incs: Ints, value: Ints) -> tuple[int, Ints]:
    """Return the number of values that several incs returned, and the first two incs of those that were repeated first."""
    incs = incs[np.argsort(value[incs], kind="stable")]
    begins = mark_changes(value[incs])
    seconds = np.flatnonzero(begins[:-1] & ~begins[1:]) + 1
    first = seconds[np.argsort(incs[seconds])][:MAX_REPORTED]
    return len(seconds), incs[np.concatenate((first - 1, first))]
