"""The kernels of session_order.py: a depth-first search for one serial order that keeps the order of each session.

The next transaction is the first one left of some session, and all its predecessors must have run. Those of a blind write include a *lock*:
a node for its key, whose own predecessors are the transactions that still need the key's current chain of versions. A transaction that
locks nothing runs as soon as it can, which forbids nothing. Of the others, that whose locks are released first goes first, unless it would
cause a deadlock.

Invariant: no verdict depends on the search being right. Its order is replayed, and finding none refutes nothing.

Example: A and B write x without reading it, and R follows B in its session and reads A's x. If A ran first, the lock of x would wait for R,
R for B, and B for the lock. So B runs first.

`graph` is (begin, end, predecessor): those of node n are predecessor[begin[n] : end[n]]. The transactions come first, then the locks.
`locking` is (at, lock, holders_begin, holders_end): the rows at[t] : at[t + 1] have the locks that t takes, each with its new range.

Source: Biswas & Enea, On the complexity of checking transactional consistency, OOPSLA 2019 (a search of the sessions' prefixes).
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit

MAX_LOOKAHEAD = 2_000  # edges that one search for a deadlock follows
MAX_WORK, ALLOWANCE = 100_000_000, 10_000  # the budget in sessions and edges visited, and what each further transaction adds to it
VISITED_BITS = 20
NONE_LEFT = (1 << 63) - 1
_MULTIPLIER = 0x2545F4914F6CDD1D


@njit(cache=True, nogil=True, _nrt=False)
def _mix(number):  # type: ignore[no-untyped-def]
    """Return a hash of a number. Overflow is intended."""
    number = (number + 1) * _MULTIPLIER
    return (number ^ (number >> 32)) * _MULTIPLIER


@njit(cache=True, nogil=True, _nrt=False)
def _can_run(txn, graph, has_run):  # type: ignore[no-untyped-def]
    """Return whether the transaction's predecessors have run, and those of its locks."""
    begin, end, predecessor = graph
    for edge in range(begin[txn], end[txn]):
        node = predecessor[edge]
        if node < len(has_run):
            if not has_run[node]:
                return False
            continue
        for holder in range(begin[node], end[node]):
            if not has_run[predecessor[holder]]:
                return False
    return True


@njit(cache=True, nogil=True)
def fill_depths(graph, heads, session_end, depth):  # type: ignore[no-untyped-def]
    """Set each transaction's depth: the longest path to it, without locks. Return False at a cycle, with `heads` where sessions stop."""
    begin, end, predecessor = graph
    has_advanced, work = True, MAX_WORK
    while has_advanced and work > 0:
        has_advanced, work = False, work - len(heads)
        for session in range(len(heads)):
            while heads[session] < session_end[session]:
                txn, deepest, is_ready = heads[session], np.int64(0), True
                for node in predecessor[begin[txn] : end[txn]]:
                    if node < len(depth):
                        deepest, is_ready = max(deepest, depth[node]), is_ready and depth[node] > 0
                if not is_ready:
                    break
                depth[txn], heads[session] = deepest + 1, txn + 1
                has_advanced, work = True, min(MAX_WORK, work + ALLOWANCE)
    return (heads == session_end).all()


@njit(cache=True, nogil=True, _nrt=False)
def _toggle(txn, graph, locking, has_run):  # type: ignore[no-untyped-def]
    """Run a transaction, or undo the latest one. The range of each of its locks is exchanged with that in its row."""
    begin, end, _ = graph
    at, lock, holders_begin, holders_end = locking
    has_run[txn] = not has_run[txn]
    for row in range(at[txn], at[txn + 1]):
        begin[lock[row]], holders_begin[row] = holders_begin[row], begin[lock[row]]
        end[lock[row]], holders_end[row] = holders_end[row], end[lock[row]]


@njit(cache=True, nogil=True, _nrt=False)
def _find_deadlock(txn, graph, locking, has_run, mark, stamp, path):  # type: ignore[no-untyped-def]
    """Return (whether the locks that a transaction has just taken wait for a cycle, the number of edges followed).

    A node's mark is `stamp` while it is on the path, and `stamp` + 1 afterwards. `path` has a node and its next edge in each row.
    """
    begin, end, predecessor = graph
    at, lock, _, _ = locking
    followed = 0
    for row in range(at[txn], at[txn + 1]):
        path[0, 0], path[0, 1], mark[lock[row]], top = lock[row], begin[lock[row]], stamp, 0
        while top >= 0:
            if path[top, 1] == end[path[top, 0]]:
                mark[path[top, 0]], top = stamp + 1, top - 1
                continue
            if followed == MAX_LOOKAHEAD:
                return False, followed
            node, followed = predecessor[path[top, 1]], followed + 1
            path[top, 1] += 1
            if mark[node] == stamp:
                return True, followed
            if mark[node] < stamp and (node >= len(has_run) or not has_run[node]):
                top += 1
                path[top, 0], path[top, 1], mark[node] = node, begin[node], stamp
    return False, followed


@njit(cache=True, nogil=True, _nrt=False)
def _choose(tried_rank, heads, session_end, rank, graph, has_run):  # type: ignore[no-untyped-def]
    """Return the transaction that can run and has the lowest rank above `tried_rank`, or -1. The rank is 0 if it locks nothing."""
    best, best_rank = np.int64(-1), NONE_LEFT
    for session in range(len(heads)):
        txn = heads[session]
        if txn < session_end[session] and tried_rank < rank[txn] < best_rank and _can_run(txn, graph, has_run):
            best, best_rank = txn, rank[txn]
    return best


@njit(cache=True, nogil=True)
def find_order(graph, locking, rank, session, heads, session_end, order, furthest_heads):  # type: ignore[no-untyped-def]
    """Fill `order` and return True, or give up. Then `furthest_heads` has each session's next transaction where the search got furthest."""
    has_run, tried_rank = np.zeros(len(order), np.bool_), np.full(len(order) + 1, -1, np.int64)
    mark, path = np.zeros(len(graph[0]), np.int64), np.empty((MAX_LOOKAHEAD + 2, 2), np.int64)
    visited = np.zeros(1 << VISITED_BITS, np.int64)
    length = furthest = prefix_hash = stamp = np.int64(0)
    work = MAX_WORK
    while length < len(order) and work > 0:
        txn = _choose(tried_rank[length], heads, session_end, rank, graph, has_run)
        work -= len(heads)
        if txn < 0:
            if length == 0:
                return False
            length -= 1
            last = order[length]
            _toggle(last, graph, locking, has_run)
            heads[session[last]], prefix_hash = last, prefix_hash ^ _mix(last)
            continue
        tried_rank[length] = rank[txn] if rank[txn] else NONE_LEFT
        new_hash = prefix_hash ^ _mix(txn)
        entry = (new_hash >> (64 - VISITED_BITS)) & (len(visited) - 1)
        if visited[entry] == new_hash:
            continue
        visited[entry], stamp = new_hash, stamp + 2
        _toggle(txn, graph, locking, has_run)
        is_deadlock, followed = _find_deadlock(txn, graph, locking, has_run, mark, stamp, path)
        work -= followed
        if is_deadlock:
            _toggle(txn, graph, locking, has_run)
            continue
        order[length], heads[session[txn]], prefix_hash = txn, txn + 1, new_hash
        length += 1
        tried_rank[length] = -1
        if length > furthest:
            furthest, work = length, min(MAX_WORK, work + ALLOWANCE)
            furthest_heads[:] = heads
    return length == len(order)
