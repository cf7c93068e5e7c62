"""Select the sample (checkers/samples.py) of a large history of inserts: those of the first keys with several successes."""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.act_arrays import count, find_first, mark_changes, read_act_arrays, reduce_by_group
from splitbrain.checkers.predicate_g2 import G2
from splitbrain.checkers.samples import Sample
from splitbrain.checkers.transactions.txns import NEVER
from splitbrain.harness.history.arrays.codes import number_codes
from splitbrain.harness.history.arrays.shapes import KEYED_PAIR, NESTED
from splitbrain.harness.history.history import History


def select_sample(history: History) -> Sample | None:
    """Return the sample, or None unless each insert has a scalar key and a pair."""
    if (acts := read_act_arrays(history, "insert")) is None:
        return None
    shape, codes = acts.table.shape[acts.call], acts.table.key[acts.call]
    if not ((shape == KEYED_PAIR) | (shape == NESTED)).all():
        return None
    key, keys = number_codes(codes)
    tries, successes = np.bincount(key), np.bincount(key[acts.ok], minlength=len(keys))
    # A key's class depends on whether one process succeeded twice, and whether two successes are ordered in real time.
    wrong = np.flatnonzero(acts.ok & (successes > 1)[key])
    wrong = wrong[np.lexsort((acts.process[wrong], key[wrong]))]
    by_process = np.zeros(len(keys), np.bool_)
    by_process[key[wrong][~mark_changes(key[wrong], acts.process[wrong])]] = True
    first_end = reduce_by_group(np.minimum, key[wrong], acts.done[wrong], len(keys), NEVER)
    in_real_time = first_end < reduce_by_group(np.maximum, key[wrong], acts.call[wrong], len(keys))
    classes = (by_process, in_real_time & ~by_process, (successes > 1) & ~in_real_time)
    sampled = np.isin(key, np.concatenate([find_first(members) for members in classes]))
    facts = {"keys": len(keys), "ok": count(acts.ok), "contested": count((successes > 0) & (tries > 1))}
    return Sample(acts.excerpt(np.flatnonzero(sampled)), {G2: count(successes > 1)}, facts)
