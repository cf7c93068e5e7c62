"""Select the sample (checkers/samples.py) of a large history of tables: the first wrong reads, with the inserts into their tables.

A read lacks none of the successful inserts that completed before some moment if it has as many of them as there are. So the rules need
only counts, of the table's inserts and of each process's.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from splitbrain.checkers.act_arrays import (
    ActArrays,
    Ints,
    Mask,
    PairLookup,
    count,
    find_first,
    mark_changes,
    read_act_arrays,
    reduce_by_group,
    sum_before,
)
from splitbrain.checkers.causal_reverse import PHANTOM, REVERSE
from splitbrain.checkers.samples import Sample
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.codes import NULL, is_scalar, number_codes
from splitbrain.harness.history.arrays.shapes import KEYED, KEYED_OTHER, KEYED_PAIR
from splitbrain.harness.history.history import History


class _Inserts:
    """The inserts that may have happened, sorted by table, process and invocation. A *session* is a process's inserts into one table.

    earlier  how many inserts of its session had succeeded before it
    ends     table * len(history) + completion, for the successful ones, ascending
    """

    def __init__(self, acts: ActArrays, key: Ints, numbers: Ints) -> None:
        numbers = numbers[np.lexsort((acts.process[numbers], key[numbers]))]
        self.key, self.call, self.ret, self.ok = key[numbers], acts.call[numbers], acts.ret[numbers], acts.ok[numbers]
        self.rows = PairLookup(self.key, acts.table.value[self.call])
        begins = mark_changes(self.key, acts.process[numbers])
        self.session, self.earlier = np.cumsum(begins), sum_before(self.ok, begins)
        self.ends = np.sort(self.key[self.ok] * len(acts.table.kind) + self.ret[self.ok])


def select_sample(history: History) -> Sample | None:
    """Return the sample, or None unless all ops have a key, and each row is a scalar that is inserted into its table at most once."""
    if (acts := _read_keyed_acts(history)) is None:
        return None
    key, is_read = number_codes(acts.table.key[acts.call])[0].astype(np.int64), acts.named("read")
    inserts = _Inserts(acts, key, np.flatnonzero(~is_read & ~acts.failed))
    reads = np.flatnonzero(is_read & acts.ok)
    reads = reads[np.argsort(key[reads], kind="stable")]  # the order of the findings
    if not inserts.rows.is_distinct or not len(inserts.call) or not _is_keyed(acts, acts.done[reads]):
        return None
    row_count, parts = 0, []
    for batch in acts.split_into_batches(reads):
        results = acts.table.parse(acts.done[batch], "value").member("value")
        owner, rows = results.items()
        if not (results.is_list | (results.codes == NULL)).all() or not is_scalar(rows.codes).all():
            return None
        distinct, *masks = _classify_reads(acts, inserts, key[batch], acts.done[batch], owner.astype(np.int64), rows.codes)
        if distinct < len(owner):  # a read lists a row twice
            return None
        row_count += distinct
        parts.append(masks)
    phantom, reversed_, in_process = map(np.concatenate, zip(*parts, strict=True))
    sampled = reads[np.concatenate([find_first(members) for members in (phantom, in_process, reversed_ & ~in_process)])]
    # Each sampled table keeps its first op, which determines the order of the tables.
    related = np.isin(key, key[sampled]) & (~is_read | mark_changes(np.maximum.accumulate(key)))
    facts = {"writes": count(~is_read), "reads": len(reads), "rows": row_count}
    return Sample(acts.excerpt(sampled, np.flatnonzero(related)), {PHANTOM: count(phantom), REVERSE: count(reversed_)}, facts)


def select_excerpt(history: History, anomalies: Sequence[Anomaly]) -> History | None:
    """Return the quoted ops, and all inserts into their tables."""
    if (acts := _read_keyed_acts(history)) is None:
        return None
    quoted, key = acts.find_numbers([index for anomaly in anomalies for index in anomaly.ops]), acts.table.key[acts.call]
    return acts.excerpt(quoted, np.flatnonzero(np.isin(key, key[quoted]) & ~acts.named("read")))


def _read_keyed_acts(history: History) -> ActArrays | None:
    if (acts := read_act_arrays(history, "read", "write", "insert", "add")) is None:
        return None
    return acts if (acts.table.shape[acts.call] == KEYED).all() else None


def _is_keyed(acts: ActArrays, positions: Ints) -> bool:
    return bool(np.isin(acts.table.shape[positions], (KEYED, KEYED_PAIR, KEYED_OTHER)).all())


def _classify_reads(acts: ActArrays, inserts: _Inserts, key: Ints, done: Ints, owner: Ints, rows: Ints) -> tuple[int, Mask, Mask, Mask]:
    """Return the number of distinct rows in these reads, and which have a phantom, a reversed pair, and such a pair of one process.

    `key` and `done` have an entry per read; `owner` and `rows` have the read and the code of each row.
    """
    insert = inserts.rows.find(key[owner], rows)
    visible = (insert >= 0) & (inserts.call[insert] < done[owner])
    phantom, in_process = np.zeros(len(key), np.bool_), np.zeros(len(key), np.bool_)
    phantom[owner[~visible]] = True
    phantom_count = len(set(zip(owner[~visible].tolist(), rows[~visible].tolist(), strict=True)))
    # Sort each read's visible inserts, which groups them by session, and drop repetitions.
    pairs = np.sort((owner << 32 | insert)[visible])
    pairs = pairs[mark_changes(pairs)]
    owner, insert = pairs >> 32, pairs & 0xFFFFFFFF
    # A read must have every insert of its table that completed before its latest visible one began. Count these, and those it has.
    latest = reduce_by_group(np.maximum, owner, inserts.call[insert], len(key))
    base = key * len(acts.table.kind)
    required = np.searchsorted(inserts.ends, base + latest) - np.searchsorted(inserts.ends, base)
    reversed_ = np.bincount(owner[inserts.ret[insert] < latest[owner]], minlength=len(key)) < required
    # Only a read with a reversed pair can have one within a session.
    owner, insert = owner[reversed_[owner]], insert[reversed_[owner]]
    in_process[owner[sum_before(inserts.ok[insert], mark_changes(owner, inserts.session[insert])) < inserts.earlier[insert]]] = True
    return len(pairs) + phantom_count, phantom, reversed_, in_process
