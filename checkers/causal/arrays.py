"""Proves on arrays that most chains of a large history are sound. The others are checked as usual.

A chain is sound if its writes are numbered 1, 2, 3, ..., its successful operations neither overlap nor name a link, and each read returns
the last write before it. A crashed write counts as having happened at once if some read returns it, and otherwise as never.
"""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.act_arrays import count, find_run_starts, mark_changes, sum_before
from splitbrain.checkers.causal import OPS
from splitbrain.checkers.keyed_arrays import number_pairs, read_keyed_acts
from splitbrain.checkers.samples import Sample
from splitbrain.harness.history.arrays.codes import MISSING
from splitbrain.harness.history.history import History

MAX_CRASHED_WRITES = 4  # of a sound chain; with many more, the checker gives up


def select_sample(history: History) -> Sample | None:
    """Return the chains that are not proved sound, and one that is and shows an observation. None unless all operations have a key."""
    if (keyed := read_keyed_acts(history, OPS)) is None:
        return None
    acts, is_write = keyed.acts, keyed.acts.named("write")
    value, is_read = np.where(is_write, keyed.asked, keyed.given), acts.ok & ~is_write
    version = number_pairs(keyed.key, value)
    was_read = np.bincount(version[is_read], minlength=len(version))[version] > 0
    is_wrong = np.zeros(len(value), np.bool_)
    is_wrong[acts.ok] = acts.table.parse(acts.done[acts.ok], "ext").member("link").codes != MISSING
    order = np.argsort(keyed.key, kind="stable")
    begins = mark_changes(keyed.key[order])
    is_wrong[order] |= is_write[order] & (value[order] != sum_before(is_write[order], begins) + 1)
    # Each operation's latest effective write, if it is in the same chain, gives the value that a read must return.
    took_effect = (is_write & (acts.ok | (acts.crashed & was_read)))[order]
    latest = find_run_starts(took_effect | begins)
    is_wrong[order] |= is_read[order] & (value[order] != np.where(took_effect[latest], value[order[latest]], 0))
    succeeded = order[acts.ok[order]]
    earlier, later = succeeded[:-1], succeeded[1:]
    is_wrong[later] |= (keyed.key[earlier] == keyed.key[later]) & (acts.call[later] < acts.done[earlier])
    chosen = keyed.mark_keys(is_wrong) | (np.bincount(keyed.key[is_write & acts.crashed], minlength=len(keyed.codes)) > MAX_CRASHED_WRITES)
    if not len(observing := np.flatnonzero(is_read & ~chosen[keyed.key])):
        return None
    chosen[keyed.key[observing[0]]] = True
    return Sample(keyed.excerpt(chosen), facts={"keys": len(keyed.codes), "ok": count(acts.ok)})
