"""Splits a large history of independent keys into batches, so that a checker never holds all its operations as Python objects."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.witnesses.parse_cache import use_parse_cache
from splitbrain.harness.history.arrays.shapes import KEYED, KEYED_OTHER, KEYED_PAIR
from splitbrain.harness.history.history import History

BATCH_CALLS = 5_000


def iter_key_batches(history: History) -> Iterator[History]:
    """Yield histories that each have all calls on some keys, in order of the keys' first calls.

    The only one is the history itself, unless it has a table in which each value names its key.
    """
    if history.table is None or history.is_decoded:
        yield history
        return
    import numpy as np

    from splitbrain.checkers.keyed_arrays import read_keyed_acts

    if (keyed := read_keyed_acts(history, history.table.fs, {KEYED, KEYED_PAIR, KEYED_OTHER})) is None:
        yield history
        return
    sizes = np.bincount(keyed.key)
    batch = ((np.cumsum(sizes) - sizes) // BATCH_CALLS)[keyed.key]
    order = np.argsort(batch, kind="stable")
    for calls in np.split(order, np.flatnonzero(np.diff(batch[order])) + 1):
        with use_parse_cache([]):  # the checker's own cache would keep every batch
            yield keyed.acts.excerpt(calls)
