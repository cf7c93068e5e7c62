"""The forced order of operations: program order, reads after their writes, and all that follows from these.

A node is an operation, and its *place* is its index in `Program.nodes` (programs.py).

Suppose that read r saw write w, and that w2 is another write of the same key. w2 cannot lie between them, which gives two rules:

- BEFORE: if w2 precedes r, then w2 precedes w.
- AFTER: if w2 follows w, then w2 follows r.

Each round adds the edges that these rules give and recomputes the order, until nothing is new. Invariant: every edge holds in every legal
order, so a cycle shows that there is none. The absence of a cycle does not yet show sequential consistency: search.py continues from this
order.

Example: process A writes x = 1 and then reads y = null, and process B writes y = 1 and then reads x = null. Each read saw the initial
value, so it precedes the other process's write: write x < read y < write y < read x < write x, a cycle.

The order is stored as vector clocks. A *chain* is the completed operations of one process, or a single crashed operation. A node's clock
has, for each chain, the last position in it that precedes the node. So one round costs nodes × chains.

Sources: Gibbons & Korach 1997 for forced orders; the clocks are as in Møldrup & Pavlogiannis 2025.
"""

from __future__ import annotations

import itertools
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable
from heapq import heapify, heappop, heappush
from typing import Any, NamedTuple

from splitbrain.checkers.sequential.programs import Program, Sources

PROCESS, READS, BEFORE, AFTER = "process", "reads-from", "before", "after"


class EdgeReason(NamedTuple):
    """The reason for an edge: its rule and, if it follows from a read, the write that was read, the read, and the round that found it."""

    rule: str
    write: int = -1
    read: int = -1
    round: int = 0


class Graph:
    """The forced order on a program's nodes, which are identified by their index in `program.nodes`.

    chain, position  node -> its chain, and its position in that chain
    chains           chain -> its nodes, in order
    round            the number of rounds so far; each derived edge records the round that found it
    into             node -> {direct predecessor: the reason for that edge}
    clock            node -> its vector clock; valid after `compute_clocks`
    on_key           (key, chain) -> (the positions of the chain's writes of that key, those writes)
    """

    def __init__(self, program: Program, sources: Sources, nodes: Iterable[int] | None = None) -> None:
        """Start with the program order among `nodes`, by default all."""
        self.program, self.sources = program, sources
        self.nodes = sorted(nodes) if nodes is not None else list(range(len(program.nodes)))
        self.chain: dict[int, int] = {}
        self.position: dict[int, int] = {}
        self.chains: list[list[int]] = []
        self.into: dict[int, dict[int, EdgeReason]] = {place: {} for place in self.nodes}
        self.clock: dict[int, list[int]] = {}
        self.round = 0
        chain_of_process: dict[Any, int] = {}
        for place in self.nodes:
            node = program.nodes[place]
            chain = chain_of_process.get(node.process)
            before = self._find_predecessor(place)
            # A crashed op precedes nothing in its process, so it cannot be part of that process's chain.
            if node.op.crashed or chain is None:
                chain = len(self.chains)
                self.chains.append([])
                if not node.op.crashed:
                    chain_of_process[node.process] = chain
            self.chain[place], self.position[place] = chain, len(self.chains[chain])
            self.chains[chain].append(place)
            if before >= 0:
                self.into[place][before] = EdgeReason(PROCESS)
        self.on_key: dict[tuple[Any, int], tuple[list[int], list[int]]] = {}

    def _find_predecessor(self, place: int) -> int:
        """Return the node's nearest predecessor in program order that is in this graph, or -1."""
        before = self.program.nodes[place].after
        while before >= 0 and before not in self.position:
            before = self.program.nodes[before].after
        return before

    def set_writes(self, writes: Iterable[int]) -> None:
        """Set the nodes that certainly change their key. Only these count as writes in the rules."""
        self.on_key = {}
        for place in sorted(writes):
            positions, chain_writes = self.on_key.setdefault((self.program.nodes[place].key, self.chain[place]), ([], []))
            positions.append(self.position[place])
            chain_writes.append(place)

    def add_reads_from(self, reads: Iterable[int]) -> None:
        """Add an edge to each read from the write that it saw. A read of the initial value precedes each chain's first write of its key."""
        for read in reads:
            write = self.sources.source[read]
            if write >= 0:
                self.add(write, read, EdgeReason(READS))
                continue
            key = self.program.nodes[read].key
            for chain in range(len(self.chains)):
                for other in self.on_key.get((key, chain), ((), ()))[1]:
                    if other != read:
                        self.add(read, other, EdgeReason(AFTER, -1, read))
                        break

    def add(self, before: int, after: int, reason: EdgeReason) -> bool:
        """Add an edge, and return whether it is new."""
        if before in self.into[after]:
            return False
        self.into[after][before] = reason
        return True

    def compute_clocks(self) -> list[int] | None:
        """Compute all clocks in topological order and return None. If there is no such order, return a short cycle instead."""
        successors: dict[int, list[int]] = {place: [] for place in self.nodes}
        in_degree = {place: len(self.into[place]) for place in self.nodes}
        for place in self.nodes:
            for before in self.into[place]:
                successors[before].append(place)
        ready = [place for place in self.nodes if not in_degree[place]]
        heapify(ready)
        self.clock = {}
        self.sorted: list[int] = []
        width = len(self.chains)
        # Kahn's topological sort, lowest place first. A node's clock is the maximum of its predecessors' clocks and their
        # own positions.
        while ready:
            place = heappop(ready)
            clock = [-1] * width
            for before in self.into[place]:
                other = self.clock[before]
                clock = list(map(max, clock, other))
                if clock[self.chain[before]] < self.position[before]:
                    clock[self.chain[before]] = self.position[before]
            self.clock[place] = clock
            self.sorted.append(place)
            for after in successors[place]:
                in_degree[after] -= 1
                if not in_degree[after]:
                    heappush(ready, after)
        # Nodes that the sort never reached are on a cycle, or come after one.
        if len(self.sorted) == len(self.nodes):
            return None
        return self._find_short_cycle({place for place in self.nodes if in_degree[place]}, successors)

    def _find_short_cycle(self, unsorted: set[int], successors: dict[int, list[int]]) -> list[int]:
        """Return a shortest cycle through one of the first 200 unsorted nodes, preferring the earliest; failing that, any cycle."""
        best: list[int] = []
        for start in sorted(unsorted)[:200]:
            # Search breadth first until an edge leads back to `start`, then follow the parents to recover the cycle.
            parent = {start: -1}
            waiting = [start]
            closing_node = -1
            while waiting and closing_node < 0:
                next_level = []
                for place in waiting:
                    for after in successors[place]:
                        if after == start:
                            closing_node = place
                            break
                        if after in unsorted and after not in parent:
                            parent[after] = place
                            next_level.append(after)
                    if closing_node >= 0:
                        break
                waiting = next_level
            path = []
            while closing_node >= 0:
                path.append(closing_node)
                closing_node = parent[closing_node]
            if path and (not best or len(path) < len(best)):
                best = path[::-1]
            # No cycle is shorter.
            if len(best) == 2:
                break
        return best if best else self._find_any_cycle(unsorted)

    def _find_any_cycle(self, unsorted: set[int]) -> list[int]:
        """Return some cycle. Every unsorted node has an unsorted predecessor, so walking backwards must repeat a node."""
        place = min(unsorted)
        seen: dict[int, int] = {}
        path: list[int] = []
        while place not in seen:
            seen[place] = len(path)
            path.append(place)
            place = min(before for before in self.into[place] if before in unsorted)
        return path[seen[place] :][::-1]

    def precedes(self, before: int, after: int) -> bool:
        """Return whether a path leads from one node to the other. The clocks must be up to date."""
        return self.clock[after][self.chain[before]] >= self.position[before]

    def derive(self, reads: Collection[int], *, later: bool) -> bool:
        """Apply one round of the rule BEFORE, and of AFTER if `later`, to these reads. Return whether an edge was added."""
        added = False
        self.round += 1
        for read in reads:
            write, key, clock = self.sources.source[read], self.program.nodes[read].key, self.clock[read]
            if write < 0:
                continue  # it saw the initial value, so `add_reads_from` made all its edges
            for chain in range(len(self.chains)):
                writes = self.on_key.get((key, chain))
                if writes is None:
                    continue
                positions, chain_writes = writes
                # Only the chain's last write before the read needs an edge; its earlier ones follow by program order.
                i = bisect_right(positions, clock[chain]) - 1
                # A cas is both a read and a write. It is not "another write" for its own read.
                while i >= 0 and chain_writes[i] == read:
                    i -= 1
                if i >= 0 and chain_writes[i] != write and not self.precedes(chain_writes[i], write):
                    added |= self.add(chain_writes[i], write, EdgeReason(BEFORE, write, read, self.round))
                if later:
                    added |= self._derive_after(read, write, chain_writes)
        return added

    def _derive_after(self, read: int, write: int, chain_writes: list[int]) -> bool:
        """Apply the rule AFTER to one chain's writes of the key. Return whether an edge was added."""
        write_chain, position = self.chain[write], self.position[write]
        # Clocks grow along a chain, so a binary search finds its first write that follows `write`.
        i = bisect_left(chain_writes, position, key=lambda place: self.clock[place][write_chain])
        while i < len(chain_writes) and chain_writes[i] in (read, write):
            i += 1
        # One edge to that write is enough: the chain's later writes follow it by program order.
        if i < len(chain_writes) and not self.precedes(read, chain_writes[i]):
            return self.add(read, chain_writes[i], EdgeReason(AFTER, write, read, self.round))
        return False

    def saturate(self, reads: Collection[int], *, later: bool, rounds: int = 1 << 30) -> list[int] | None:
        """Apply the rules, AFTER only if `later`, until nothing is new or for at most `rounds` rounds. Return the cycle that arose, or
        None.
        """
        while True:
            cycle = self.compute_clocks()
            if cycle is not None or not rounds or not self.derive(reads, later=later):
                return cycle
            rounds -= 1

    def find_path(self, before: int, after: int, round_limit: int) -> list[int]:
        """Return a shortest path between two nodes over edges found before round `round_limit`, or [] if there is none."""
        # Search backwards from `after`, so that following `parent` from `before` gives the path in forward order.
        parent = {after: after}
        waiting = [after]
        while waiting and before not in parent:
            next_level = []
            for place in waiting:
                for other, reason in self.into[place].items():
                    if reason.round < round_limit and other not in parent:
                        parent[other] = place
                        next_level.append(other)
            waiting = next_level
        if before not in parent:
            return []
        route = [before]
        while route[-1] != after:
            route.append(parent[route[-1]])
        return route

    def find_premise(self, before: int, after: int) -> list[int]:
        """Return the path from which an edge was derived by BEFORE or AFTER; [] for other edges."""
        reason = self.into[after][before]
        # Only edges of earlier rounds count, so that no explanation is circular.
        if reason.rule == BEFORE:
            return self.find_path(before, reason.read, reason.round)
        if reason.rule == AFTER and reason.write >= 0:
            return self.find_path(reason.write, after, reason.round)
        return []

    def find_support(self, cycle: list[int]) -> set[int]:
        """Return all nodes that are needed to derive the edges of a cycle."""
        nodes = set(cycle)
        waiting = list(zip(cycle, cycle[1:] + cycle[:1], strict=True))
        visited_edges = set(waiting)
        while waiting:
            before, after = waiting.pop()
            reason = self.into[after][before]
            nodes.update(place for place in (before, after, reason.write, reason.read) if place >= 0)
            # A derived edge rests on its premise and on the reads-from edge of its read. Those may be derived in turn.
            route = self.find_premise(before, after)
            premise_edges = list(itertools.pairwise(route))
            if reason.rule == BEFORE:
                premise_edges.append((after, reason.read))
            if reason.write >= 0 and reason.rule == AFTER:
                premise_edges.append((reason.write, before))
            for edge in premise_edges:
                if edge not in visited_edges and edge[0] in self.into[edge[1]]:
                    visited_edges.add(edge)
                    waiting.append(edge)
        return nodes
