"""Measures how many versions and seconds each read was behind, at least and at most. The package's docstring has the definitions.

Example: write a is acknowledged, write b overlaps it, and write c begins after both. All three are acknowledged before a read begins that
returns a. Then c is certainly newer than a and b may be, so the read is at least 1 and at most 2 versions behind.

A *position* is an op's index in the history. A *stamp* is key * span + position, where `span` exceeds all positions. One sorted array of
stamps holds the writes of all keys, key after key, so one binary search counts the writes of a read's key that precede a position.
The initial value counts as a write that was invoked and acknowledged at position -1.
"""

from __future__ import annotations

from collections.abc import Hashable
from functools import cached_property
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.act_arrays import Ints, Mask
from splitbrain.checkers.linearizable.operations import INFINITY, Operation
from splitbrain.checkers.register_arrays import RegisterArrays

LEAST, MOST = 0, 1


class ReadStaleness(NamedTuple):
    """The staleness of one read.

    seen                   the write that it saw; None for the initial value
    versions, nanoseconds  the least and the greatest amount by which it was behind
    """

    key: Hashable
    read: Operation
    seen: Operation | None
    versions: tuple[int, int]
    nanoseconds: tuple[int, int]


class Measurements:
    """The staleness of all reads that have exactly one possible source. The arrays have an entry for each, in order of invocation.

    call, ret, key         as in `ops`
    seen                   the entry in `ops` of the write that it saw, or -1 for the initial value
    versions, nanoseconds  two rows, LEAST and MOST
    unsure, garbage        the entries in `ops` of the reads with several sources, and with none, sorted by key
    """

    def __init__(self, ops: RegisterArrays, time: Ints) -> None:
        self.ops, self.time, self._span = ops, time, len(time) + 2
        reads, writes = np.flatnonzero(ops.is_read), np.flatnonzero(~ops.is_read)
        # The sources of a read are the writes of its version that began before it returned, and perhaps the initial value.
        by_version = writes[np.argsort(ops.version[writes], kind="stable")]
        stamps, base = ops.version[by_version] * self._span + ops.call[by_version], ops.version[reads] * self._span
        first = np.searchsorted(stamps, base)
        written = np.searchsorted(stamps, base + ops.ret[reads]) - first
        sources = written + ops.is_initial[reads]
        self.unsure, self.garbage = (self._sort_by_key(reads[chosen]) for chosen in (sources > 1, sources == 0))
        self.seen = np.where(written > 0, np.append(by_version, -1)[first], -1)[sources == 1]
        self.call, self.ret, self.key = (column[reads[sources == 1]] for column in (ops.call, ops.ret, ops.key))
        self.versions, self.nanoseconds = np.zeros((2, 2, len(self.call)), np.int64)
        del reads, by_version, stamps, base, first, written, sources
        self._measure(self._sort_by_key(writes[ops.ret[writes] < INFINITY]))

    def _sort_by_key(self, entries: Ints) -> Ints:
        return entries[np.argsort(self.ops.key[entries], kind="stable")]

    def _measure(self, acknowledged: Ints) -> None:
        """Fill in the staleness, given the acknowledged writes sorted by key and invocation."""
        ops, span = self.ops, self._span
        calls, rets = (ops.key[acknowledged] * span + column[acknowledged] for column in (ops.call, ops.ret))
        returns, base = np.sort(rets), self.key * span
        seen_call, seen_ret = (base + np.append(column, -1)[self.seen].clip(max=span - 2) for column in (ops.call, ops.ret))
        began = base + self.call
        # Greatest: the writes that were acknowledged between the invocations of the seen one and of the read, except the seen one.
        first, end = np.searchsorted(returns, seen_call), np.searchsorted(returns, began)
        self.versions[MOST] = (end - first - ((self.seen >= 0) & (seen_ret < began))).clip(0)
        at = np.flatnonzero(self.versions[MOST])
        oldest = returns[first[at] + (returns[first[at]] == seen_ret[at])]
        self.nanoseconds[MOST, at] = self._measure_age(at, oldest)
        # Least: those of them that were invoked after the seen one was acknowledged. `earliest` has the first acknowledgement among a
        # write and all later ones.
        later = np.searchsorted(calls, seen_ret[at])
        earliest = np.append(np.minimum.accumulate(rets[::-1])[::-1], INFINITY)[later]
        at, later, earliest = (column[earliest < began[at]] for column in (at, later, earliest))
        if len(at):
            self.versions[LEAST, at] = count_smaller(np.searchsorted(returns, rets), later, np.searchsorted(calls, began[at]), end[at])
            self.nanoseconds[LEAST, at] = self._measure_age(at, earliest)

    def _measure_age(self, reads: Ints, acknowledgements: Ints) -> Ints:
        """Return how long before each read's invocation the line with that stamp was recorded."""
        ages: Ints = (self.time[self.call[reads]] - self.time[acknowledgements % self._span]).clip(0)
        return ages

    def __len__(self) -> int:
        return len(self.call)

    @cached_property
    def is_behind(self) -> Mask:
        """The mask of the reads that were certainly behind."""
        mask: Mask = self.versions[LEAST] > 0
        return mask

    @cached_property
    def ranked(self) -> Ints:
        """The reads, the stalest first: by certain values before possible ones, and then by invocation."""
        stale = np.flatnonzero(self.versions[MOST])
        order = np.lexsort([-row[estimate, stale] for estimate in (MOST, LEAST) for row in (self.nanoseconds, self.versions)])
        return np.concatenate((stale[order], np.flatnonzero(self.versions[MOST] == 0)))

    def list_stale_spans(self) -> list[tuple[int, int]]:
        """Return two positions for each read that was certainly behind: the first acknowledgement that it missed, and its completion."""
        stale = np.flatnonzero(self.is_behind)
        missed = np.searchsorted(self.time, self.time[self.call[stale]] - self.nanoseconds[LEAST, stale])
        return list(zip(np.minimum(missed, self.call[stale]).tolist(), self.ret[stale].tolist(), strict=True))

    def describe(self, read: int) -> ReadStaleness:
        """Return the staleness of one read, with its operations."""
        ops, seen = self.ops, self.seen[read]
        return ReadStaleness(
            ops.get_key(int(self.key[read])),
            ops.get_operation(int(self.call[read])),
            ops.get_operation(int(ops.call[seen])) if seen >= 0 else None,
            tuple(self.versions[:, read].tolist()),
            tuple(self.nanoseconds[:, read].tolist()),
        )


def count_smaller(values: Ints, begin: Ints, end: Ints, limit: Ints) -> Ints:
    """Return for each i how many of values[begin[i]:end[i]] are below limit[i]. Values and limits range from 0 to len(values).

    This walks a wavelet matrix (Claude, Navarro and Ordóñez 2015), from the highest bit down. At each bit, a stable partition puts the
    values with a 0 first. Invariant: each range holds those of its values that agree with its limit in all higher bits.
    """
    counts = np.zeros(len(limit), np.int64)
    for bit in reversed(range(len(values).bit_length())):
        is_zero, has_one = values >> bit & 1 == 0, limit >> bit & 1 == 1
        zeros = np.append(0, np.cumsum(is_zero))
        # If the limit has a 1 here, the range's values with a 0 are smaller, and those with a 1 remain undecided.
        counts += (zeros[end] - zeros[begin]) * has_one
        begin, end = (np.where(has_one, zeros[-1] + bound - zeros[bound], zeros[bound]) for bound in (begin, end))
        values = np.concatenate((values[is_zero], values[~is_zero]))
    return counts
