"""The calls of a large history as arrays, and the array operations with which special-purpose checkers select samples (samples.py).

This is the counterpart of acts.py. Values are *codes* (harness/history/arrays/codes.py): integers that are equal if the values are.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cached_property
from typing import TYPE_CHECKING, Any, TypeVar

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.findings import MAX_REPORTED
from splitbrain.checkers.transactions.txns import NEVER
from splitbrain.harness.compiled.parallel import count_cores, run_in_threads
from splitbrain.harness.core.op import FAIL, INFO, OK
from splitbrain.harness.history.arrays.codes import number_codes
from splitbrain.harness.history.arrays.outline import KINDS
from splitbrain.harness.history.arrays.shapes import ATOM
from splitbrain.harness.history.history import History

if TYPE_CHECKING:
    from splitbrain.harness.history.arrays.table import Table

Ints = NDArray[Any]  # of any width
Mask = NDArray[np.bool_]
T = TypeVar("T")
MAX_THREADS = 2  # each holds a parsed batch
BATCH_BYTES = 4_000_000  # of lines that are parsed at once
MAX_ADDEND = 1 << 32  # sums of smaller numbers cannot overflow


class ActArrays:
    """Parallel arrays with one entry for each client call, in order of invocation. A call's *number* is its index in them.

    call, done          the positions of its invocation and completion; `done` is -1 if it is pending
    ok, failed, crashed  masks by outcome
    """

    def __init__(self, history: History, table: Table, call: Ints, done: Ints, outcome: Ints) -> None:
        self.header, self.table, self.call, self.done = history.header, table, call, done
        self.ok, self.failed, self.crashed = (outcome == KINDS[type_] for type_ in (OK, FAIL, INFO))

    @cached_property
    def ret(self) -> Ints:
        """The position of the completion, or NEVER if the outcome is unknown."""
        return np.where(self.crashed, np.int64(NEVER), self.done)

    @cached_property
    def process(self) -> Ints:
        """The process, renumbered from 0."""
        return number_codes(self.table.process[self.call].astype(np.int64))[0].astype(np.int32)

    def named(self, f: str) -> Mask:
        """Return the mask of the calls with this f."""
        mask: Mask = self.table.named(f)[self.call]
        return mask

    def count_outcomes(self, chosen: Mask) -> dict[str, int]:
        """Count the chosen calls by outcome."""
        return {OK: count(chosen & self.ok), FAIL: count(chosen & self.failed), INFO: count(chosen & self.crashed)}

    def get_scalars(self, positions: Ints) -> Ints | None:
        """Return the codes of the values at these positions, or None unless each is an integer, a string, a boolean or null."""
        codes: Ints = self.table.value[positions]
        return codes if (self.table.shape[positions] == ATOM).all() else None

    def split_into_batches(self, numbers: Ints) -> Iterator[Ints]:
        """Split the numbers of calls into batches whose lines are small enough to be parsed at once."""
        line, sizes = self.table.line, np.zeros(len(numbers), np.int64)
        for positions in (self.call[numbers], self.done[numbers].clip(0)):
            sizes += line[positions + 1] - line[positions]
        return iter(np.split(numbers, np.flatnonzero(np.diff(np.cumsum(sizes) // BATCH_BYTES)) + 1))

    def map_batches(self, work: Callable[[Ints], T], numbers: Ints) -> list[T]:
        """Return the result of `work` for each batch of these calls, computed on several cores."""
        batches = list(self.split_into_batches(numbers))
        threads = min(count_cores(), MAX_THREADS, len(batches))
        results = run_in_threads(lambda thread: [work(batch) for batch in batches[thread::threads]], threads)
        return [results[number % threads][number // threads] for number in range(len(batches))]

    def find_numbers(self, positions: Any) -> Ints:
        """Return the numbers of the calls that are invoked at these positions. Other positions are ignored."""
        return np.flatnonzero(np.isin(self.call, np.array(positions, np.int64), kind="table"))

    def excerpt(self, *numbers: Any) -> History:
        """Return the history of the calls with these numbers. Each argument is an array or a list, in which -1 is ignored."""
        chosen = np.unique(np.concatenate([np.zeros(0, np.int64), *(np.array(part, np.int64) for part in numbers)]))
        return History(self.table.excerpt(self.call[chosen[chosen >= 0]]), self.header)


def read_act_arrays(history: History, *fs: str) -> ActArrays | None:
    """Return the calls, or None if the history has no table, its ops do not pair up, or one has another f than these."""
    table = history.table
    if table is None or not set(table.fs) <= set(fs) or (calls := table.calls()) is None or not len(calls.invoke):
        return None
    return ActArrays(history, table, *calls)


class Lookup:
    """Finds codes in an array of distinct codes: by direct addressing if they are dense, and otherwise by bisection."""

    def __init__(self, codes: Ints) -> None:
        self.low, self.high = (int(codes.min()), int(codes.max())) if len(codes) else (0, -1)
        self.sorted: Ints | None = None
        if self.high - self.low < 8 * len(codes) + 64:
            self.index = np.full(self.high - self.low + 2, -1, np.int32)  # the last entry is for codes out of range
            self.index[codes - self.low] = np.arange(len(codes))
            self.is_distinct = count(self.index >= 0) == len(codes)
        else:
            self.index = np.argsort(codes).astype(np.int32)
            self.sorted = codes[self.index]
            self.is_distinct = bool(mark_changes(self.sorted).all())

    def find(self, wanted: Ints) -> Ints:
        """Return the index of each wanted code, or -1. The indexes have 64 bits, since callers multiply them by the number of lines."""
        if self.sorted is None:
            return self.index[np.where((wanted >= self.low) & (wanted <= self.high), wanted - self.low, -1)].astype(np.int64)
        places = np.searchsorted(self.sorted, wanted).clip(max=len(self.sorted) - 1)
        return np.where(self.sorted[places] == wanted, self.index[places], -1).astype(np.int64)


class PairLookup:
    """Finds pairs of a key's number and a code in two parallel arrays."""

    def __init__(self, keys: Ints, codes: Ints) -> None:
        numbers, distinct = number_codes(codes)
        self.codes, self.width = Lookup(distinct), np.int64(len(distinct))
        self.pairs = Lookup(keys * self.width + numbers)
        self.is_distinct = self.pairs.is_distinct

    def find(self, keys: Ints, codes: Ints) -> Ints:
        """Return the index of each wanted pair, or -1."""
        numbers = self.codes.find(codes)
        return np.where(numbers >= 0, self.pairs.find(keys * self.width + numbers), -1)


def count(mask: Any) -> int:
    """Return the number of true entries."""
    return int(np.count_nonzero(mask))


def find_first(mask: Mask, limit: int = MAX_REPORTED) -> Ints:
    """Return the indexes of the first true entries: by default, as many as are reported of one class of findings."""
    return np.flatnonzero(mask)[:limit]


def mark_changes(*columns: Ints) -> Mask:
    """Return the mask of the entries that differ from their predecessor in some column. They begin the *runs* of equal entries."""
    changed = np.ones(len(columns[0]), np.bool_)
    changed[1:] = np.logical_or.reduce([column[1:] != column[:-1] for column in columns])
    return changed


def find_run_starts(begins: Mask) -> Ints:
    """Return for each entry the index of the first entry of its run."""
    return np.maximum.accumulate(np.where(begins, np.arange(len(begins)), 0))


def sum_before(values: Ints, begins: Mask) -> Ints:
    """Return for each entry the sum of the earlier values of its run."""
    sums: Ints = np.cumsum(values, dtype=np.int64) - values
    sums -= sums[find_run_starts(begins)]
    return sums


def find_greatest_before(values: Ints, begins: Mask, among: Mask | None = None, *, latest: bool = False) -> Ints:
    """Return for each entry the index of the greatest earlier value of its run, or -1. Of equal values it is the first, or the latest.

    Only the values in the mask `among` count. Example: for the single run [5, 7, 7, 2] the result is [-1, 0, 1, 1].
    """
    if not len(values):
        return np.zeros(0, np.int64)
    if int(values.max()) - int(values.min()) >= MAX_ADDEND:
        values = np.unique(values, return_inverse=True)[1]
    # Lift each run above all earlier ones, so that one running maximum serves them all.
    lifted = values - values.min() + np.cumsum(begins, dtype=np.int64) * MAX_ADDEND
    if among is not None:
        lifted[~among] = 0
    highest = np.maximum.accumulate(lifted)
    is_record = (lifted == highest if latest else mark_changes(highest)) & (lifted > 0)
    indexes = np.arange(len(values))
    greatest = np.concatenate(([-1], np.maximum.accumulate(np.where(is_record, indexes, -1))[:-1]))
    return np.where(greatest >= find_run_starts(begins), greatest, -1)


def find_greatest_completed(values: Ints, ends: Ints, moments: Ints) -> Ints:
    """Return for each moment the index of the greatest value that ended before it, or -1. Of equal values it is the first to end."""
    order = np.argsort(ends, kind="stable")
    # With one more entry, `greatest[n]` is the greatest of the first n.
    padded = np.append(values[order], values[:1] if len(values) else 0)
    greatest = find_greatest_before(padded, np.arange(len(padded)) == 0)
    found: Ints = np.append(order, -1)[greatest[np.searchsorted(ends[order], moments)]]
    return found


def reduce_by_group(function: np.ufunc, group: Ints, values: Any, group_count: int, initial: int = 0) -> Ints:
    """Return for each group the sum, minimum or maximum of `initial` and its values."""
    result = np.full(group_count, initial, np.int64)
    function.at(result, group, np.asarray(values, np.int64))
    return result
