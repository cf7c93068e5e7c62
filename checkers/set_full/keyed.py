"""Proves on arrays that most sets of a long run with many grow-only sets are sound. The others are checked as usual.

A set is *sound* if it is linearizable, and its last reads began after every acknowledged add. To find the order, call the size of the
smallest read that has an element its *level*. If for every read of size s exactly s elements have a level of at most s, each read includes
all smaller ones. Each add then goes right before the reads of its level, and it remains to compare that order with real time.

Example: the reads {a}, {a, b, c} and {a, b, c} give a the level 1, and b and c the level 3.
"""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.act_arrays import Ints, Mask, PairLookup, count, mark_changes, reduce_by_group
from splitbrain.checkers.keyed_arrays import KeyedActs, read_keyed_acts
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.history.arrays.shapes import KEYED, KEYED_OTHER, KEYED_PAIR
from splitbrain.harness.history.history import History

UNSEEN = 1 << 30  # the level of an element that no read has
MAX_NAMES = 62  # of nodes and operations, so that a set of nodes fits into an integer


class SoundSets(NamedTuple):
    """The calls on all other sets, and the sound sets' share of the checker's totals and of the outcomes of adds.

    `unread` has the acknowledgements of the adds to those sound sets that have no final read.
    """

    others: History
    totals: Counter[str]
    outcomes: dict[str, int]
    unread: list[int]


def find_sound_sets(history: History, context: CheckContext) -> SoundSets | None:
    """Return the sound sets, or None unless all operations have a key, and no element is added to a set twice."""
    keyed = read_keyed_acts(history, ("add", "read", "remove"), {KEYED, KEYED_PAIR, KEYED_OTHER})
    if keyed is None or not context.is_run or len(keyed.acts.table.names) > MAX_NAMES:
        return None
    acts, key, table = keyed.acts, keyed.key, keyed.acts.table
    is_add, is_read = acts.named("add"), acts.named("read") & acts.ok
    adds, reads = np.flatnonzero(is_add), np.flatnonzero(is_read)
    if not len(adds) or not len(reads) or (table.shape[acts.call] != KEYED).any() or (found := _find_levels(keyed, adds, reads)) is None:
        return None
    size, is_wrong = found  # for an add, `size` is its level
    is_wrong |= acts.named("remove")  # the proof holds only for a set that grows
    is_seen = is_add & (size < UNSEEN)
    is_wrong |= is_add & np.where(is_seen, acts.failed, acts.ok)
    levels, base = np.sort(key[is_seen] * UNSEEN + size[is_seen]), key[reads] * UNSEEN
    is_wrong[reads] |= np.searchsorted(levels, base + size[reads], "right") - np.searchsorted(levels, base) != size[reads]
    is_wrong[_find_overtaken(keyed, np.flatnonzero(is_seen | is_read), 2 * size + is_read)] = True
    # The last reads are those of the final phase, or else the one that began last.
    start = min((phase.start for phase in context.phases if phase.name == "final"), default=None)
    final = reads[:0] if start is None else reads[table.time[acts.call[reads]] >= start]
    last_reads_begin = reduce_by_group(np.maximum, key[reads], acts.call[reads], len(keyed.codes), -1)
    np.minimum.at(last_reads_begin, key[final], acts.call[final])
    is_wrong |= is_add & acts.ok & (acts.done > last_reads_begin[key])
    is_wrong[final] |= table.node[acts.call[final]] != table.node[acts.done[final]]
    is_sound = keyed.mark_keys(reads) & ~keyed.mark_keys(is_wrong)
    # For each combination of nodes with a final read, one set stays, so that the checker learns which nodes were read.
    nodes = reduce_by_group(np.bitwise_or, key[final], 1 << table.node[acts.done[final]].astype(np.int64), len(keyed.codes))
    is_sound[np.flatnonzero(is_sound)[np.unique(nodes[is_sound], return_index=True)[1]]] = False
    sound = is_sound[key]
    totals = Counter(dict.fromkeys(("known", "seen", "proved"), count(sound & is_seen)))
    totals.update(reads=count(sound & is_read), elements=count(sound & is_add))
    unread = acts.done[sound & is_add & acts.ok & ~keyed.mark_keys(final)[key]]
    return SoundSets(keyed.excerpt(~is_sound), totals, acts.count_outcomes(sound & is_add), unread.tolist())


def _find_levels(keyed: KeyedActs, adds: Ints, reads: Ints) -> tuple[Ints, Mask] | None:
    """Return each read's size and each add's level, and the mask of the reads that are not a list of distinct, added elements."""
    acts, key = keyed.acts, keyed.key
    pairs = PairLookup(key[adds], acts.table.value[acts.call[adds]])
    if not pairs.is_distinct:
        return None
    size, is_wrong = np.full(len(key), UNSEEN), np.zeros(len(key), np.bool_)
    for batch in acts.split_into_batches(reads):
        results = acts.table.parse(acts.done[batch], "value").member("value")
        size[batch], is_wrong[batch] = results.lengths, ~results.is_list
        owner, items = results.items()
        read = batch[owner]
        add = pairs.find(key[read], items.codes)
        is_added = add >= 0
        is_wrong[read[~is_added]] = True
        np.minimum.at(size, adds[add[is_added]], size[read[is_added]])
        shown = np.sort((read << 32 | add)[is_added])
        is_wrong[shown[~mark_changes(shown)] >> 32] = True
    return size, is_wrong


def _find_overtaken(keyed: KeyedActs, calls: Ints, rank: Ints) -> Ints:
    """Return those of the calls that began after one of them with the same key and a higher rank had succeeded."""
    acts, key, span = keyed.acts, keyed.key, len(keyed.acts.table)
    succeeded = calls[acts.ok[calls]]
    ends = key[succeeded] * span + acts.done[succeeded]
    order = np.argsort(ends, kind="stable")
    # Lift each key's ranks above those of the keys before it, so that one running maximum serves them all.
    highest = np.append(-1, np.maximum.accumulate((key[succeeded] << 32 | rank[succeeded])[order]))
    overtaken: Ints = calls[highest[np.searchsorted(ends[order], key[calls] * span + acts.call[calls])] > (key[calls] << 32 | rank[calls])]
    return overtaken
