"""Guess an order by running the transactions through a simple greedy scheduler.

An order that explains every read shows validity however it was found. Most valid histories are decided here in linear time, and for the
others the search starts from a nearly right order. The guess always respects the certain edges; whether it explains the reads is checked
afterwards. The scheduler follows an estimate of when each transaction took effect: its real-time position or, in a file of sessions, how
far its session had progressed.

A node is the start or commit of a transaction (event_graph.py), and a chain a run of versions of a key whose order is certain (chains.py).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from heapq import heapify, heappop, heappush

from splitbrain.checkers.polygraph.event_graph import HELPER, EventGraph
from splitbrain.checkers.polygraph.problem import START
from splitbrain.checkers.transactions.txns import NEVER


def topological_order(node_count: int, source: list[int], target: list[int]) -> list[int]:
    """Return the nodes in topological order, in O(nodes + edges). Some are missing if the edges have a cycle."""
    successors: list[list[int]] = [[] for _ in range(node_count)]
    in_degree = [0] * node_count
    for a, b in zip(source, target):
        successors[a].append(b)
        in_degree[b] += 1
    order = [node for node in range(node_count) if not in_degree[node]]
    # Kahn's algorithm. The list grows while it is iterated, so it also serves as the queue.
    for node in order:
        for successor in successors[node]:
            in_degree[successor] -= 1
            if not in_degree[successor]:
                order.append(successor)
    return order


def estimate_times(events: EventGraph, *, by_sessions: bool) -> list[float]:
    """Estimate when each node happened: its position in the history, or the fraction of its session that was finished."""
    txns, included = events.problem.txns, events.problem.taken
    estimated_time = [float(NEVER)] * len(events.txn)
    session_length = Counter(txns[number].process for number in included)
    finished: Counter[int] = Counter()
    for number in included:
        txn = txns[number]
        finished[txn.process] += 1
        progress = finished[txn.process] / session_length[txn.process]
        begin, end = (progress, progress) if by_sessions else (float(txn.call), float(txn.ret))
        estimated_time[events.start[number]] = begin
        estimated_time[events.commit[number]] = end
    return estimated_time


class GreedyScheduler:
    """The scheduler. A node waits while it would overwrite a version yet to be read; if all nodes wait, the most urgent runs."""

    def __init__(self, events: EventGraph, order: Sequence[int], edges: Iterable[tuple[int, int]], estimated_time: list[float]) -> None:
        """`order` is a topological order of `edges`, and `estimated_time` has an entry for each node."""
        self.events, self.chains = events, events.chains
        node_count = len(order)
        self._out: list[list[int]] = [[] for _ in range(node_count)]
        self._in_degree = [0] * node_count
        for a, b in edges:
            self._out[a].append(b)
            self._in_degree[b] += 1
        self._deadline = list(estimated_time)
        for node in reversed(order):  # a node is as urgent as those that wait for it
            for successor in self._out[node]:
                self._deadline[node] = min(self._deadline[node], self._deadline[successor])
        self._estimated_time = estimated_time
        self._chains_begun_by: dict[int, list[int]] = {}  # transaction -> the chains that it begins
        self._pending_readers = [
            len(chain.readers) for chain in self.chains.all
        ]  # per chain: readers of its last version that have not run
        self._pending_writers = [len(chain.members) for chain in self.chains.all]  # per chain: writers that have not run
        self._chains_read_by: dict[int, list[int]] = {}  # transaction -> the chains whose last version it reads
        for chain in self.chains.all:
            if len(self.chains.by_key[chain.key]) > 1:
                self._chains_begun_by.setdefault(chain.head, []).append(chain.number)
                for reader in chain.readers:
                    self._chains_read_by.setdefault(reader, []).append(chain.number)
        self._current_chain: dict[Hashable, int] = {}  # key -> chain that is being written
        self._previous_chain: list[int] = [-1] * len(self.chains.all)  # per chain: the chain that was current when it began
        self._current_writer: dict[Hashable, int] = {}  # key -> writer of the current version
        self._parked: dict[Hashable, list[int]] = {}  # key -> the nodes that wait for it to change

    def order(self) -> list[int]:
        """Return all nodes in an order that respects the certain edges."""
        ready = [self._heap_entry(node) for node in range(len(self._in_degree)) if not self._in_degree[node]]
        heapify(ready)
        blocked: list[tuple[float, float, int]] = []
        placed = [False] * len(self._in_degree)
        schedule: list[int] = []
        while ready or blocked:
            # If every remaining node is blocked, run the most urgent one anyway. The search will repair the errors that this causes.
            forced = not ready
            _, _, node = heappop(blocked if forced else ready)
            # A node that was blocked can be in both heaps, so it may have run already.
            if placed[node]:
                continue
            blocking_key = None if forced else self._blocking_key(node)
            if blocking_key is not None:
                self._parked.setdefault(blocking_key[0], []).append(node)
                heappush(blocked, self._heap_entry(node))
                continue
            placed[node] = True
            schedule.append(node)
            # Retry the nodes that were waiting for the keys that have changed.
            for changed_key in self._run_node(node):
                for parked in self._parked.pop(changed_key, ()):
                    heappush(ready, self._heap_entry(parked))
            for successor in self._out[node]:
                self._in_degree[successor] -= 1
                if not self._in_degree[successor]:
                    heappush(ready, self._heap_entry(successor))
        return schedule

    def _heap_entry(self, node: int) -> tuple[float, float, int]:
        return (self._deadline[node], self._estimated_time[node], node)

    def _blocking_key(self, node: int) -> tuple[Hashable] | None:
        """Return, in a 1-tuple, a key for which another node should run first, or None."""
        number = self.events.txn[node]
        if number == HELPER:
            return None
        # A start waits for the key's current chain to finish, and for an ambiguous read's value to be current.
        if node == self.events.start[number]:
            for chain_number in self._chains_begun_by.get(number, ()):
                chain = self.chains.all[chain_number]
                current = self._current_chain.get(chain.key)
                if current is not None and self._pending_writers[current]:
                    return (chain.key,)
            for read_index in self.chains.ambiguous.get(number, ()):
                read = self.events.problem.reads[number][read_index]
                if self._current_writer.get(read.key, START) not in read.sources:
                    return (read.key,)
        # A commit waits for the readers of the previous chain's last version.
        if node == self.events.commit[number]:
            for chain_number in self._chains_begun_by.get(number, ()):
                chain = self.chains.all[chain_number]
                previous_chain = (
                    self._current_chain.get(chain.key, -1) if node == self.events.start[number] else self._previous_chain[chain_number]
                )
                if previous_chain >= 0 and previous_chain != chain_number and self._pending_readers[previous_chain]:
                    return (chain.key,)
        return None

    def _run_node(self, node: int) -> list[Hashable]:
        """Run a node and return the keys whose state changed."""
        number = self.events.txn[node]
        changed_keys: list[Hashable] = []
        if number == HELPER:
            return changed_keys
        if node == self.events.start[number]:
            for chain_number in self._chains_begun_by.get(number, ()):
                key = self.chains.all[chain_number].key
                self._previous_chain[chain_number] = self._current_chain.get(key, -1)
                self._current_chain[key] = chain_number
            for read_chain in self._chains_read_by.get(number, ()):
                self._pending_readers[read_chain] -= 1
                changed_keys.append(self.chains.all[read_chain].key)
        if node == self.events.commit[number]:
            for key in self.events.problem.bodies[number].writes:
                self._current_writer[key] = number
                self._pending_writers[self.chains.of[key, number].number] -= 1
                changed_keys.append(key)
        return changed_keys
