"""Looks for a serial order of a large history of sessions with unique values, on arrays (session_kernels.py).

The problem is NP-complete, so the search has a budget. If it fails, the forced orders of writes are added (clock_kernels.py), and it is
repeated once. An order counts only after it has been replayed, and finding none refutes nothing.

A *chain* is a run of versions of a key in which each writer read the previous one. Other writes are *blind*, and begin a chain. The
*holders* of a chain are the writer and the readers of its last version: the key's next blind write must wait for them.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from splitbrain.checkers.act_arrays import Ints
from splitbrain.checkers.rw_register.compiled import load_compiled_loops
from splitbrain.checkers.rw_register.serial_order import OrderProblem, is_valid_order
from splitbrain.checkers.serial import session_kernels as kernels
from splitbrain.checkers.serial.clock_kernels import find_forced_edges

MAX_ROUNDS = 12
MAX_CLOCK_ENTRIES = 50_000_000  # transactions times sessions (200 MB)
MAX_RIVALS = 100
MAX_EDGES_PER_TXN = 3  # that one round adds, on average


class SessionSearch(NamedTuple):
    """Whether an order was found and, if not, some `rivals`, or else each session's next transaction where the search got furthest."""

    has_order: bool
    stuck: Ints


def search_session_order(problem: OrderProblem, session: Ints, *, has_first_txn: bool) -> SessionSearch:
    """Look for a serial order that keeps the order of each session and, with `has_first_txn`, begins with transaction 0.

    All transactions have committed, and those of a session are adjacent. `problem` must not order any by real time.
    """
    is_head = np.append(True, session[1:] != session[:-1])
    graph = _Graph(problem, is_head, has_first_txn)
    if len(graph.rivals):
        return SessionSearch(False, graph.rivals[:MAX_RIVALS])
    heads = np.flatnonzero(is_head)
    session_end = np.append(heads[1:], len(session))
    session_number = np.cumsum(is_head) - 1
    order = np.empty(len(session), np.int64)
    can_prune = len(session) * len(heads) <= MAX_CLOCK_ENTRIES
    for round_number in range(MAX_ROUNDS):
        stuck = heads.copy()
        depth = np.zeros(len(session), np.int64)
        if not kernels.fill_depths(graph.edges, stuck, session_end, depth):
            break
        if 0 < round_number < MAX_ROUNDS - 1 and graph.add_forced_edges(depth, session_number):
            continue
        # Search at once, which is enough if keys are rewritten often, and again when the forced orders have been added.
        stuck = heads.copy()
        rank = graph.rank_by_release(depth)
        if kernels.find_order(*graph.copy_for_search(), rank, session_number, heads.copy(), session_end, order, stuck):
            return SessionSearch(_is_valid(problem, order, is_head, has_first_txn), heads[:0])
        if round_number > 0 or not can_prune:
            break
    return SessionSearch(False, stuck[stuck < session_end])


def _is_valid(problem: OrderProblem, order: Ints, is_head: Ints, has_first_txn: bool) -> bool:
    """Return whether the order explains every read, and keeps the sessions and the first transaction in place."""
    keeps_sessions = (np.diff(np.argsort(order)) > 0)[~is_head[1:]].all() and not (has_first_txn and order[0])
    return bool(keeps_sessions) and is_valid_order(problem, order, load_compiled_loops())


def _list_owners(offsets: Ints) -> Ints:
    """Return, for each item of a flattened list of lists, the number of its list."""
    return np.repeat(np.arange(len(offsets) - 1), np.diff(offsets))


class _Graph:
    """The kernels' `graph` (here `edges`) and `locking`.

    After the transactions and the locks, there is a node for each version. That of a chain's representative has its holders as
    predecessors, and a lock borrows this range. `rivals` are pairs of transactions that update one version, which no order explains.
    """

    def __init__(self, problem: OrderProblem, is_head: Ints, has_first_txn: bool) -> None:
        self.txn_count, key_count = len(is_head), len(problem.rank_at) - 1
        first_version = self.txn_count + key_count
        reader, read, writer, written = _list_owners(problem.read_at), problem.read, _list_owners(problem.write_at), problem.write
        # An update reads a key and writes its next version.
        read_slots, write_slots = reader * key_count + problem.key[read], writer * key_count + problem.key[written]
        is_update, is_blind = np.isin(read_slots, write_slots), ~np.isin(write_slots, read_slots)
        updater = np.full(len(problem.key), -1)
        updater[read[is_update]] = reader[is_update]
        is_displaced = is_update & (updater[read] != reader)
        self.rivals = np.column_stack((reader[is_displaced], updater[read[is_displaced]])).ravel()
        precedes_update = (updater[read] >= 0) & ~is_update
        reads_last, writes_last = updater[read] < 0, updater[written] < 0
        followers = np.flatnonzero(~is_head)
        has_writer = problem.writer[read] >= 0
        later_heads = np.flatnonzero(is_head)[1:] if has_first_txn else followers[:0]
        locker, lock = writer[is_blind], self.txn_count + problem.key[written[is_blind]]
        pairs = (  # (nodes, their predecessors)
            (followers, followers - 1),
            (later_heads, np.zeros_like(later_heads)),
            (reader[has_writer], problem.writer[read[has_writer]]),
            (updater[read[precedes_update]], reader[precedes_update]),
            (locker, lock),
            (first_version + problem.chain[read[reads_last]], reader[reads_last]),
            (first_version + problem.chain[written[writes_last]], writer[writes_last]),
        )
        node, predecessor = (np.concatenate(column) for column in zip(*pairs, strict=True))
        sizes = np.bincount(node, minlength=first_version + len(problem.key))
        end = np.cumsum(sizes)
        begin = end - sizes
        # Each lock starts with the chain of its key's initial version.
        initial_chain = first_version + problem.chain[-key_count:]
        begin[self.txn_count : first_version], end[self.txn_count : first_version] = begin[initial_chain], end[initial_chain]
        self.edges = (begin, end, predecessor[np.argsort(node, kind="stable")])
        chain = first_version + problem.chain[written[is_blind]]
        self.locking = (np.searchsorted(locker, np.arange(self.txn_count + 1)), lock, begin[chain], end[chain])

    def copy_for_search(self) -> tuple[tuple[Ints, ...], tuple[Ints, ...]]:
        """Return `edges` and `locking`, with copies of the ranges, which a search changes."""
        (begin, end, predecessor), (at, lock, holders_begin, holders_end) = self.edges, self.locking
        return (begin.copy(), end.copy(), predecessor), (at, lock, holders_begin.copy(), holders_end.copy())

    def add_forced_edges(self, depth: Ints, session: Ints) -> bool:
        """Add the edges of the orders of chains that the present edges force (clock_kernels.py). Return whether there are any."""
        (begin, end, predecessor), (at, lock, holders_begin, holders_end) = self.edges, self.locking
        by_key = np.argsort(lock, kind="stable")
        key_at = np.append(0, np.cumsum(np.bincount(lock - self.txn_count)))
        chains = (key_at, _list_owners(at)[by_key], holders_begin[by_key], holders_end[by_key])
        clocks = np.empty((self.txn_count, session[-1] + 1), np.int32)
        forced = np.empty((MAX_EDGES_PER_TXN * self.txn_count, 2), np.int64)
        forced = forced[: find_forced_edges(self.edges, np.argsort(depth), session, chains, clocks, forced)]
        # Each transaction's range grows, which moves all later ranges.
        added = np.bincount(forced[:, 0], minlength=len(begin))
        moved = np.cumsum(added)
        self.edges = (begin + moved - added, end + moved, np.insert(predecessor, end[forced[:, 0]], forced[:, 1]))
        self.locking = (at, lock, holders_begin + len(forced), holders_end + len(forced))
        return len(forced) > 0

    def rank_by_release(self, depth: Ints) -> Ints:
        """Return 0 for each transaction that locks nothing for others. Rank the rest, from 1, by the depth of their last holder."""
        at, _, holders_begin, holders_end = self.locking
        sizes = holders_end - holders_begin
        row = np.repeat(np.arange(len(sizes)), sizes)
        holder = self.edges[2][(holders_end - np.cumsum(sizes))[row] + np.arange(len(row))]
        locker, release = _list_owners(at)[row], np.zeros(self.txn_count, np.int64)
        np.maximum.at(release, locker, np.where(holder == locker, 0, depth[holder]))
        rank: Ints = np.where(release > 0, np.argsort(np.lexsort((depth, release))) + 1, 0)
        return rank
