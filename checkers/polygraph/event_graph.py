"""The graph that every order must respect: nodes for transaction events, and edges for what is certain.

Serializability and snapshot isolation both become one question: can a graph with some choices be ordered? Under serializability a
transaction is one event. Under snapshot isolation it is two, a start and a commit. The versions that it read or overwrote were committed
before its start, and the versions that overwrote its reads were committed after its start.

Invariant: the starts and commits can be ordered if and only if every cycle of transactions has two adjacent rw edges, that is, if (order ∪
wr ∪ ww) ; rw? is acyclic. An rw edge leaves a start and ends at a commit, from which only other kinds continue, so a cycle of events never
has two adjacent rw edges.

Example: write skew, A -rw-> B -rw-> A, is a cycle if each transaction is one event. With two events it only says that each starts before
the other commits, which snapshot isolation allows.

Helper nodes keep the graph linear in size: one for each run of completions (real time), and one for all readers of a version. A path
through a helper is one edge in the explanation. A "chain" is a run of versions of a key whose order is certain (chains.py).

Source: Viper, EuroSys 2023 (BC-polygraphs); Cerone & Gotsman 2018.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import NamedTuple

from splitbrain.checkers.polygraph.chains import Chain, Chains
from splitbrain.checkers.polygraph.problem import START
from splitbrain.checkers.transactions.edges import PROCESS, REALTIME, RW, WR, WW
from splitbrain.harness.core.op import OK

FIRST_TXN = len((WW, WR, RW, PROCESS, REALTIME))  # edge kind: the file's first transaction precedes all others
START_TO_COMMIT = FIRST_TXN + 1  # edge kind: from a transaction's start to its commit
HELPER = -1


class EdgeReason(NamedTuple):
    """The reason for an edge. `key` is set for ww, wr and rw. For rw, `source` is the writer of the version that was read, or START."""

    kind: int
    key: Hashable = None
    source: int = START


class RequiredOrder(NamedTuple):
    """The orders to respect besides reads and writes.

    sessions, real_time  whether session order and real-time order apply
    first                a transaction that precedes all others, or None
    lag                  a transaction precedes only those invoked this many positions after its completion
    """

    sessions: bool = False
    real_time: bool = False
    first: int | None = None
    lag: int = 0


class EventGraph:
    """The nodes and the certain edges.

    start, commit        transaction -> its node; the same node under serializability
    txn                  per node: its transaction, or HELPER
    source, target, why  per edge
    readers              chain number -> the node that stands for all certain readers of its last version, if there are any
    """

    def __init__(self, chains: Chains, order: RequiredOrder, *, snapshots: bool) -> None:
        self.chains, self.problem = chains, chains.problem
        included = self.problem.taken
        nodes_per_txn = 2 if snapshots else 1
        self.start = {number: nodes_per_txn * i for i, number in enumerate(included)}
        self.commit = {number: node + nodes_per_txn - 1 for number, node in self.start.items()}
        self.txn = [number for number in included for _ in range(nodes_per_txn)]
        self.source: list[int] = []
        self.target: list[int] = []
        self.why: list[EdgeReason] = []
        self.readers: dict[int, int] = {}
        if snapshots:
            for number in included:
                self._add_edge(self.start[number], self.commit[number], EdgeReason(START_TO_COMMIT))
        self._add_required_order(order)
        self._add_reads()
        for key, key_chains in chains.by_key.items():
            self._add_chains(key, key_chains)

    def add_helper(self) -> int:
        """Add and return a node that belongs to no transaction."""
        self.txn.append(HELPER)
        return len(self.txn) - 1

    def _add_edge(self, source: int, target: int, reason: EdgeReason) -> None:
        self.source.append(source)
        self.target.append(target)
        self.why.append(reason)

    def _add_required_order(self, order: RequiredOrder) -> None:
        txns, included = self.problem.txns, self.problem.taken
        if order.first is not None and order.first in self.start and txns[order.first].outcome == OK:
            for number in included:
                if number != order.first:
                    self._add_edge(self.commit[order.first], self.start[number], EdgeReason(FIRST_TXN))
        if order.sessions:
            last_acknowledged: dict[int, int] = {}
            for number in included:  # by invocation, as read_register_txns numbers them
                process = txns[number].process
                if process in last_acknowledged:
                    self._add_edge(self.commit[last_acknowledged[process]], self.start[number], EdgeReason(PROCESS))
                if txns[number].outcome == OK:
                    last_acknowledged[process] = number
        if order.real_time:
            self._add_real_time(order.lag)

    def _add_real_time(self, lag: int) -> None:
        """Add real-time order as a chain of helpers, one for each run of completions that no invocation interrupts."""
        txns = self.problem.txns
        timeline = [(txns[n].call, n, True) for n in self.problem.taken]
        timeline += [(txns[n].ret + lag, n, False) for n in self.problem.taken if txns[n].outcome == OK]
        pending_completions: list[int] = []
        newest_helper, reason = HELPER, EdgeReason(REALTIME)
        for _, number, is_invocation in sorted(timeline):
            if not is_invocation:
                pending_completions.append(number)
                continue
            # The first invocation after a run of completions creates their helper. Every invocation follows the newest helper.
            if pending_completions:
                node = self.add_helper()
                if newest_helper != HELPER:
                    self._add_edge(newest_helper, node, reason)
                for completed in pending_completions:
                    self._add_edge(self.commit[completed], node, reason)
                newest_helper, pending_completions = node, []
            if newest_helper != HELPER:
                self._add_edge(newest_helper, self.start[number], reason)

    def _add_reads(self) -> None:
        """Add the edges of certain reads: wr, and rw to the version that certainly comes next."""
        start, commit = self.start, self.commit
        for (key, writer), readers in self.chains.seen_by.items():
            next_writer = self.chains.after.get((key, writer))
            if writer != START:
                self._add_edges([commit[writer]] * len(readers), [start[reader] for reader in readers], EdgeReason(WR, key))
            if next_writer is not None:
                self._add_edges([start[reader] for reader in readers], [commit[next_writer]] * len(readers), EdgeReason(RW, key, writer))
        # A transaction that read a version and overwrote it needs only the wr edge, which also orders the two writes.
        for (key, writer), updater in self.chains.after.items():
            if writer != START:
                self._add_edge(commit[writer], start[updater], EdgeReason(WR, key))

    def _add_edges(self, sources: list[int], targets: list[int], reason: EdgeReason) -> None:
        self.source += sources
        self.target += targets
        self.why += [reason] * len(sources)

    def _add_chains(self, key: Hashable, chains: Sequence[Chain]) -> None:
        """Add a node for the readers of each chain's last version, and put the initial version and its chain first."""
        if len(chains) > 1:
            for chain in chains:
                if chain.readers:
                    self.readers[chain.number] = self._join_readers(key, chain.last, chain.readers)
            if chains[0].initial:
                for chain in chains[1:]:
                    for edge in self.edges_if_before(chains[0], chain):
                        self._add_edge(*edge)
        null_readers = self.chains.seen_by.get((key, START), ())
        # No chain is known to come first, but all of them come after null. Its readers therefore precede each chain's first commit.
        if null_readers and not chains[0].initial:
            node = self._join_readers(key, START, null_readers)
            for chain in chains:
                self._add_edge(node, self.commit[chain.head], EdgeReason(RW, key, START))

    def _join_readers(self, key: Hashable, writer: int, readers: Sequence[int]) -> int:
        """Return one node that follows the starts of all these readers."""
        if len(readers) == 1:
            return self.start[readers[0]]
        node = self.add_helper()
        for reader in readers:
            self._add_edge(self.start[reader], node, EdgeReason(RW, key, writer))
        return node

    def edges_if_before(self, first: Chain, second: Chain) -> list[tuple[int, int, EdgeReason]]:
        """Return the edges that hold if chain `first` precedes chain `second`."""
        # The second chain overwrites the first one's last version, so it follows that version's writer (ww) and readers (rw).
        edges = [(self.commit[first.last], self.start[second.head], EdgeReason(WW, first.key))]
        if first.number in self.readers:
            edges.append((self.readers[first.number], self.commit[second.head], EdgeReason(RW, first.key, first.last)))
        return edges
