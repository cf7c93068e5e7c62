"""A graph that stays in topological order while edges are added and removed, and that refuses an edge that would close a cycle.

The search adds the edges of one choice at a time, and must know at once what contradicts it. Edges must be removed in reverse order of
their addition.

Invariant: place[source] < place[target] for every edge. A new edge that agrees with the order costs nothing. For any other, only nodes
between its two ends are visited and moved. Removing an edge keeps the order valid.

Example: the order is a, b, c, with an edge a -> b. To add c -> a, the nodes that a reaches (a, b) and those that reach c (c) share out
their positions anew, giving c, a, b.

Source: Pearce & Kelly, A dynamic topological sort algorithm for directed acyclic graphs, JEA 2006.
"""

from __future__ import annotations

from collections.abc import Sequence
from heapq import heappop, heappush

CERTAIN = -1  # the literal of an edge that holds whatever is chosen


class OrderedGraph:
    """A directed acyclic graph with a topological order.

    place           per node: its position in the order
    source, target  per edge
    literal         per edge: the literal that added it, CERTAIN if none did, or a lower number for a pair that prune.py settled
    out, into       per node: its outgoing and incoming edges
    sure            the number of initial edges
    """

    def __init__(self, nodes: Sequence[int], source: Sequence[int], target: Sequence[int], literal: Sequence[int]) -> None:
        """`nodes` lists all nodes in an order that respects the initial edges, whose literals are negative."""
        node_count = len(nodes)
        self.place = [0] * node_count
        for place, node in enumerate(nodes):
            self.place[node] = place
        self.source, self.target = list(source), list(target)
        self.literal = list(literal)
        self.out: list[list[int]] = [[] for _ in range(node_count)]
        self.into: list[list[int]] = [[] for _ in range(node_count)]
        for edge_id, (a, b) in enumerate(zip(source, target)):
            self.out[a].append(edge_id)
            self.into[b].append(edge_id)
        self.sure = len(self.source)

    def add(self, source: int, target: int, literal: int) -> list[int] | None:
        """Add an edge and return None, or refuse it and return the path from `target` to `source` with which it would form a cycle."""
        # The edge points backwards. Any path from target to source stays between their positions, so only that range is searched.
        if self.place[source] > self.place[target]:
            descendants = self._descendants(target, self.place[source])
            if source in descendants:
                return self.path(target, source)
            self._reorder(descendants, self._ancestors(source, self.place[target]))
        edge_id = len(self.source)
        self.source.append(source)
        self.target.append(target)
        self.literal.append(literal)
        self.out[source].append(edge_id)
        self.into[target].append(edge_id)
        return None

    def truncate_edges(self, count: int) -> None:
        """Remove all but the first `count` edges."""
        while len(self.source) > count:
            # The newest edge is also the last entry in the lists of both its ends.
            self.out[self.source.pop()].pop()
            self.into[self.target.pop()].pop()
            self.literal.pop()

    def _descendants(self, start: int, limit: int) -> set[int]:
        """Return the nodes that `start` reaches at positions up to `limit`."""
        place, target, out = self.place, self.target, self.out
        visited, stack = {start}, [start]
        while stack:
            for edge in out[stack.pop()]:
                node = target[edge]
                if place[node] <= limit and node not in visited:
                    visited.add(node)
                    stack.append(node)
        return visited

    def _ancestors(self, start: int, limit: int) -> set[int]:
        """Return the nodes that reach `start` from positions down to `limit`."""
        place, source, into = self.place, self.source, self.into
        visited, stack = {start}, [start]
        while stack:
            for edge in into[stack.pop()]:
                node = source[edge]
                if place[node] >= limit and node not in visited:
                    visited.add(node)
                    stack.append(node)
        return visited

    def _reorder(self, descendants: set[int], ancestors: set[int]) -> None:
        """Reassign the positions of both sets so that `ancestors` precede `descendants`, keeping the order within each."""
        place = self.place
        nodes = sorted(ancestors, key=place.__getitem__) + sorted(descendants, key=place.__getitem__)
        places = sorted(place[node] for node in nodes)
        for node, position in zip(nodes, places):
            place[node] = position

    def path(self, start: int, end: int) -> list[int]:
        """Return the edges of a path with the fewest choices, and among those the shortest. Only nodes between its ends are visited."""
        place, limit = self.place, self.place[end]
        # Dijkstra's algorithm, with the cost (edges that depend on a choice, all edges).
        best_cost = {start: (0, 0)}
        via_edge: dict[int, int] = {}
        heap = [(0, 0, start)]
        while heap:
            choices, length, node = heappop(heap)
            if node == end:
                break
            if best_cost[node] < (choices, length):
                continue
            for edge in self.out[node]:
                successor = self.target[edge]
                cost = (choices + (self.literal[edge] != CERTAIN), length + 1)
                if place[successor] <= limit and (successor not in best_cost or cost < best_cost[successor]):
                    best_cost[successor] = cost
                    via_edge[successor] = edge
                    heappush(heap, (*cost, successor))
        edges: list[int] = []
        while end != start:
            edges.append(via_edge[end])
            end = self.source[edges[-1]]
        return edges[::-1]
