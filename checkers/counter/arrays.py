"""Select the sample (checkers/samples.py) of a large counter history: a few reads, and all adds in merged form.

A read's bounds depend on every add. But adds that begin and end between the same ops of the sampled reads, and have the same sign, count
alike in every rule, unless one belongs to the process of such a read and the other does not. So one add with their sum stands for them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from msgspec.structs import replace

from splitbrain.checkers.act_arrays import (
    MAX_ADDEND,
    ActArrays,
    Ints,
    Mask,
    count,
    find_first,
    find_greatest_before,
    mark_changes,
    read_act_arrays,
    reduce_by_group,
    sum_before,
)
from splitbrain.checkers.counter import BACKWARDS, IMPOSSIBLE, OUTSIDE
from splitbrain.checkers.counter.minimum import MinimumTracker
from splitbrain.checkers.final_reads import needs_final_reads
from splitbrain.checkers.samples import Sample
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.codes import NULL, TRUE, is_integer, number_codes
from splitbrain.harness.history.history import History

EVENT_BATCH = 1 << 16


class _Counter(NamedTuple):
    """The numbers of the adds that may have happened, with their amounts, and of the successful reads, with their codes."""

    acts: ActArrays
    adds: Ints
    amount: Ints
    reads: Ints
    given: Ints


class _Read(NamedTuple):
    """What MinimumTracker needs of a read, and its index among the reads."""

    ret: int
    given: int
    number: int


def select_sample(history: History, initial: int, context: CheckContext) -> Sample | None:
    """Return the sample, or None unless the history has one counter, small amounts, and a successful read."""
    if (counter := _read_counter(history)) is None or abs(initial) >= MAX_ADDEND:
        return None
    acts, amount, reads = counter.acts, counter.amount, counter.reads
    # A read is `inside` the bounds that real time sets, and `possible` if it lies between the sums of all negative and all positive adds.
    value = np.where(counter.given == NULL, 0, counter.given - initial)
    low, high = _compute_bound(counter, 1), _compute_bound(counter, -1)
    least, most = int(amount.clip(max=0).sum()), int(amount.clip(min=0).sum())
    possible, inside = (least <= value) & (value <= most), (low <= value) & (value <= high)
    chosen = [np.array([value.argmin(), value.argmax(), np.maximum(low - value, value - high).argmax()]), find_first(~possible)]
    # Classify the reads that are out of bounds by the session guarantees that they violate.
    (done_down, later_down), (done_up, later_up) = (_sum_own_adds(counter, part) for part in (amount.clip(max=0), amount.clip(min=0)))
    has_own = (least + done_up <= value) & (value <= most + done_down)
    lacks_later = (least + done_up - later_down <= value) & (value <= most + done_down - later_up)
    outside = possible & ~inside
    chosen += [find_first(outside & members) for members in (~has_own, has_own & ~lacks_later, has_own & lacks_later)]
    went_back = np.zeros(len(reads), np.bool_)
    if least == 0:
        # A read goes back below its process's highest read; or below one of them plus its own adds since; or in real time.
        for earlier in (
            _find_higher_in_process(counter, value, possible, latest=False),
            _find_higher_in_process(counter, value - done_up, possible, latest=True),
            _find_higher_in_real_time(counter, value, np.flatnonzero(inside)),
        ):
            first = find_first((earlier >= 0) & ~went_back)
            chosen += [first, earlier[first]]
            went_back |= earlier >= 0
    chosen.append(_find_possibly_final(counter, context))
    counts = {IMPOSSIBLE: count(~possible), OUTSIDE: count(outside), BACKWARDS: count(went_back)}
    facts = {"adds": acts.count_outcomes(acts.named("add")), "reads": len(reads), "outside": sum(counts.values())}
    return Sample(_merge_adds(counter, reads[np.concatenate(chosen)]), counts, facts)


def select_excerpt(history: History, anomalies: Sequence[Anomaly]) -> History | None:
    """Return the quoted reads, the read that completed first, and the merged adds."""
    if (counter := _read_counter(history)) is None:
        return None
    acts, reads = counter.acts, counter.reads
    quoted = acts.find_numbers([index for anomaly in anomalies for index in anomaly.ops])
    return _merge_adds(counter, np.append(np.intersect1d(quoted, reads), reads[acts.done[reads].argmin()]))


def _read_counter(history: History) -> _Counter | None:
    if (acts := read_act_arrays(history, "add", "read")) is None:
        return None
    is_add = acts.named("add")
    adds, reads = np.flatnonzero(is_add & ~acts.failed), np.flatnonzero(~is_add & acts.ok)
    asked, given = acts.get_scalars(acts.call), acts.get_scalars(acts.done[reads])
    if asked is None or given is None or not len(reads) or not (is_integer(given) | (given == NULL)).all():
        return None
    return _Counter(acts, adds, asked[adds], reads, given) if ((asked > -MAX_ADDEND) & (asked < MAX_ADDEND))[is_add].all() else None


def _compute_bound(counter: _Counter, sign: int) -> Ints:
    """Return for each read the adds with this sign that completed before it began, plus the others that began before it ended."""
    acts, adds, amount, reads, _ = counter
    certain, steps = (amount * sign > 0) & acts.ok[adds], np.zeros(len(acts.table.kind), np.int64)
    steps[acts.done[adds[certain]]] = amount[certain]
    bound: Ints = np.cumsum(steps, out=steps)[acts.call[reads]]
    begun = np.concatenate(([0], np.cumsum(amount * (amount * sign < 0))))
    bound += begun[np.searchsorted(acts.call[adds], acts.done[reads])]
    return bound


def _sum_own_adds(counter: _Counter, amount: Ints) -> tuple[Ints, Ints]:
    """Return for each read the sum of these amounts that its process had certainly added before it, and that it tries after it."""
    acts, tried = counter.acts, np.zeros(len(counter.acts.call), np.int64)
    if not amount.any():
        return tried[counter.reads], tried[counter.reads]
    tried[counter.adds] = amount
    order = np.argsort(acts.process, kind="stable")
    begins, done, before = mark_changes(acts.process[order]), np.empty_like(tried), np.empty_like(tried)
    done[order], before[order] = sum_before((tried * acts.ok)[order], begins), sum_before(tried[order], begins)
    totals = reduce_by_group(np.add, acts.process, tried, int(acts.process.max()) + 1)
    return done[counter.reads], totals[acts.process[counter.reads]] - before[counter.reads]


def _find_higher_in_process(counter: _Counter, value: Ints, possible: Mask, *, latest: bool) -> Ints:
    """Return for each possible read the earlier one of its process with the greatest value, if that exceeds its own; else -1."""
    process, higher = counter.acts.process[counter.reads], np.full(len(value), -1)
    order = np.flatnonzero(possible)[np.argsort(process[possible], kind="stable")]
    greatest = find_greatest_before(value[order], mark_changes(process[order]), latest=latest)
    higher[order] = np.where((greatest >= 0) & (value[order[greatest]] > value[order]), order[greatest], -1)
    return higher


def _find_higher_in_real_time(counter: _Counter, value: Ints, inside: Ints) -> Ints:
    """Do what `find_decreasing_reads` does for the reads `inside`. Return for each read the earlier one that it contradicts, or -1."""
    acts, higher = counter.acts, np.full(len(value), -1)
    certain = acts.ok[counter.adds] & (counter.amount > 0)
    adds, reads = counter.adds[certain], counter.reads[inside]
    # Each position has at most one event, with two arguments. Kind 1: an add completes, 2: a read completes, 3: a read begins.
    kind, first, second = (np.zeros(len(acts.table.kind), dtype) for dtype in (np.int8, np.int64, np.int32))
    kind[acts.done[adds]], first[acts.done[adds]], second[acts.done[adds]] = 1, counter.amount[certain], acts.call[adds]
    for event, positions in ((2, acts.done[reads]), (3, acts.call[reads])):
        kind[positions], first[positions], second[positions] = event, value[inside], inside
    tracker = MinimumTracker[_Read]()
    record_add = tracker.record_add
    for start in range(0, len(kind), EVENT_BATCH):
        at = start + np.flatnonzero(kind[start : start + EVENT_BATCH])
        for position, event, number, other in zip(at.tolist(), kind[at].tolist(), first[at].tolist(), second[at].tolist(), strict=True):
            if event == 1:
                record_add(other, number)
            elif event == 2:
                tracker.record_read(_Read(position, number, other))
            elif number < tracker.top and tracker.earlier:
                higher[other] = tracker.earlier[tracker.last].number
    return higher


def _find_possibly_final(counter: _Counter, context: CheckContext) -> Ints:
    """Return the reads that may be final, or that decide whether a file's counter converged."""
    acts, table = counter.acts, counter.acts.table
    call, done = acts.call[counter.reads], acts.done[counter.reads]
    if context.phases or context.is_run:
        starts = [phase.start for phase in context.phases if phase.name == "final"]
        return np.flatnonzero(table.time[call] >= min(starts)) if starts else call[:0]
    final = table.parse(done, "ext").member("final?").codes == TRUE
    if needs_final_reads(context):
        final |= (done > call[-1]) | (call > _list_add_ends(counter).max(initial=-1))
    return np.flatnonzero(final)


def _list_add_ends(counter: _Counter) -> Ints:
    """Return the last known position of each add."""
    acts, adds = counter.acts, counter.adds
    return np.where(acts.ok[adds], acts.done[adds], acts.call[adds])


def _merge_adds(counter: _Counter, reads: Ints) -> History:
    """Return the history of the reads with these numbers and of the merged adds."""
    acts, adds = counter.acts, counter.adds
    if not len(adds):
        return acts.excerpt(reads)
    # These reads cannot tell adds apart that begin and end between the same marks, have the same sign, and belong to the same
    # reading process or to none. The last add of each such group stands for it, with the sum of the amounts.
    marks = np.unique(np.concatenate((acts.call[reads], acts.done[reads])))
    process = acts.process[adds]
    # An add with unknown outcome ends after one that was acknowledged after all reads.
    ends = np.searchsorted(marks, acts.ret[adds]) + acts.crashed[adds]
    group = number_codes(np.searchsorted(marks, acts.call[adds]) * (len(marks) + 2) + ends)[0].astype(np.int64)
    group = (group * (len(acts.call) + 1) + (process + 1) * np.isin(process, acts.process[reads])) * 2 + (counter.amount > 0)
    group[_list_add_ends(counter).argmax()] = -1  # a file's final reads are found from the last add
    group, groups = number_codes(group)
    kept = reduce_by_group(np.maximum, group, adds, len(groups))
    sums = reduce_by_group(np.add, group, counter.amount, len(groups))
    sum_at: dict[int, Any] = dict(zip(acts.call[kept].tolist(), sums.tolist(), strict=True))
    excerpt = acts.excerpt(reads, kept)
    return History([replace(op, value=sum_at[op.index]) if op.index in sum_at else op for op in excerpt.ops], excerpt.header)
