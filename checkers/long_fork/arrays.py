"""Select the sample (checkers/samples.py) of a large long-fork history: the first wrong reads, and the writes of their keys."""

from __future__ import annotations

from typing import Any

import numpy as np

from splitbrain.checkers.act_arrays import Ints, count, find_first, mark_changes, reduce_by_group
from splitbrain.checkers.long_fork import ABORTED, FORK, GARBAGE
from splitbrain.checkers.samples import Sample
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.history.arrays.columns import NULL, STRING
from splitbrain.harness.history.arrays.outline import KINDS
from splitbrain.harness.history.arrays.txn_columns import TxnColumns
from splitbrain.harness.history.history import History

READ, WRITE = 0, 2  # in TxnColumns.f
MAX_GROUP = 62  # the keys that a read sees are the bits of an integer


def select_sample(history: History, group: int | None, initial: Any) -> Sample | None:
    """Return the sample, or None unless each key is written at most once, by a transaction of its own, and belongs to one group."""
    txns = history.txns
    if txns is None or txns.size.min() < 1 or not (initial is None or (type(initial) is int and NULL < initial < STRING)):
        return None
    is_write = txns.f[txns.first] == WRITE
    writes, readers = np.flatnonzero(is_write), np.flatnonzero(~is_write)
    size = group or int(txns.size[readers[:1]].sum())
    if not len(readers) or size > MAX_GROUP or (txns.size != np.where(is_write, 1, size)).any():
        return None
    if (mops := _align_reads(txns, readers, size)) is None or (txns.length[txns.first[writes]] >= 0).any():
        return None
    writer = np.full(len(txns.key_texts[0]), -1, np.int32)
    writer[txns.key[txns.first[writes]]] = writes
    is_ok = txns.outcome[readers] == KINDS[OK]
    reads, mops = readers[is_ok], mops[is_ok]
    if count(writer >= 0) < len(writes) or not len(reads):
        return None
    # From here on, arrays have a row for each successful read, and a column for each key of its group.
    key, value = txns.key[mops], txns.value[mops]
    seen = (value != NULL) & (value != (NULL if initial is None else initial))
    was_written = ((writer >= 0)[key]) & (txns.value[txns.first[writer]][key] == value)
    garbage, aborted = seen & ~was_written, seen & was_written & (txns.outcome[writer] == KINDS[FAIL])[key]
    # Sort the reads as `find_forks` does, with the groups in the order of their first reads.
    first_read = reduce_by_group(np.minimum, key[:, 0], np.arange(len(reads)), len(writer), len(reads))[key[:, 0]]
    seen_count = seen.sum(axis=1)
    order = np.argsort(first_read * (size + 1) + seen_count, kind="stable")
    bits, begins = (seen @ (1 << np.arange(size)))[order], mark_changes(first_read[order])
    forks = ~begins[1:] & (bits[:-1] & ~bits[1:] != 0)
    chosen = np.concatenate([find_first(mask.any(axis=1)) for mask in (garbage, aborted)] + [find_first(seen_count > 0, 1), [0]])
    chosen = np.concatenate((chosen, order[find_first(forks)], order[find_first(forks) + 1]))
    chosen = np.concatenate((chosen, first_read[chosen]))
    sampled = np.unique(np.concatenate((reads[chosen], writer[key[chosen]].ravel())))
    positions = np.concatenate((txns.call[sampled[sampled >= 0]], txns.done[sampled[sampled >= 0]]))
    facts = {"reads": len(reads), "groups": count(begins), "early": count(seen_count == 0), "late": count(seen_count == size)}
    counts = {FORK: count(forks), GARBAGE: count(garbage), ABORTED: count(aborted)}
    return Sample(History(txns.ops(np.sort(positions[positions >= 0])), history.header), counts, facts)


def _align_reads(txns: TxnColumns, readers: Ints, size: int) -> Ints | None:
    """Return the micro-ops of each reader as a row, sorted by key. Return None unless they read registers, in disjoint groups."""
    mops = txns.first[readers, None] + np.arange(size)
    if (txns.f[mops] != READ).any() or (txns.length[mops] >= 0).any():
        return None
    mops = np.take_along_axis(mops, np.argsort(txns.key[mops], axis=1), axis=1)
    key = txns.key[mops]
    # Readers with the same first key must have the same keys.
    some_reader = np.zeros(len(txns.key_texts[0]), np.int32)
    some_reader[key[:, 0]] = np.arange(len(key))
    return mops if (key[:, 1:] > key[:, :-1]).all() and (key[some_reader[key[:, 0]]] == key).all() else None
