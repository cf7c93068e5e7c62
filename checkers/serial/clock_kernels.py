"""The kernels with which session_order.py finds forced orders of chains: the rule of polygraph/prune.py, on vector clocks.

A transaction's *clock* has, for each session, the last transaction that precedes it or is itself. If the first writer of chain B precedes a
holder of chain A on the same key, then A cannot come first. So all holders of B precede the first writer of A. It is enough to consider the
last such B of each session. session_kernels.py describes `graph`.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit


@njit(cache=True, nogil=True, _nrt=False)
def _merge_clocks(txns, clocks, merged):  # type: ignore[no-untyped-def]
    """Set `merged` to the maximum of these transactions' clocks. Locks are skipped."""
    for session in range(len(merged)):
        merged[session] = -1
    for txn in txns:
        if txn < len(clocks):
            for session in range(len(merged)):
                merged[session] = max(merged[session], clocks[txn, session])


@njit(cache=True, nogil=True)
def find_forced_edges(graph, order, session, chains, clocks, edges):  # type: ignore[no-untyped-def]
    """Write rows (transaction, new predecessor) into `edges` until it is full, and return their number. `order` is topological.

    `chains` is (key_at, head, holders_begin, holders_end). The rows key_at[k] : key_at[k + 1] are key k's chains, by first writer (`head`).
    """
    begin, end, predecessor = graph
    key_at, head, holders_begin, holders_end = chains
    for txn in order:
        _merge_clocks(predecessor[begin[txn] : end[txn]], clocks, clocks[txn])
        clocks[txn, session[txn]] = txn
    count, chain_clock = 0, np.empty(clocks.shape[1], np.int32)
    for key in range(len(key_at) - 1):
        first, heads = key_at[key], head[key_at[key] : key_at[key + 1]]
        for later in range(first, first + len(heads)):
            _merge_clocks(predecessor[holders_begin[later] : holders_end[later]], clocks, chain_clock)
            for last in chain_clock:
                earlier = first + np.searchsorted(heads, last, side="right") - 1
                if earlier == later:
                    earlier -= 1
                if earlier < first or session[head[earlier]] != session[last]:
                    continue
                for holder in predecessor[holders_begin[earlier] : holders_end[earlier]]:
                    if clocks[head[later], session[holder]] < holder and count < len(edges):
                        edges[count, 0], edges[count, 1] = head[later], holder
                        count += 1
    return count
