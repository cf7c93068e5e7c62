"""Finds a cycle of versions, each no newer than the next, which shows that the versions have no order.

A guarantee is violated exactly if its demands and the known order have such a cycle. The shortest one is the witness. An edge from a
version to itself demands nothing.
"""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.checkers.sessions.versions import Edge, Version


def find_version_cycle(edges: Iterable[Edge]) -> list[Edge] | None:
    """Return a shortest cycle of edges, each ending where the next begins. Return None, in linear time, if the versions can be ordered."""
    edges_from: dict[Version, dict[Version, Edge]] = {}
    in_degree: dict[Version, int] = {}
    for edge in edges:
        if edge.older != edge.newer and edge.newer not in edges_from.setdefault(edge.older, {}):
            edges_from[edge.older][edge.newer] = edge
            in_degree[edge.newer] = in_degree.get(edge.newer, 0) + 1
    # A topological sort leaves exactly the versions that are on a cycle or come after one.
    ready = [version for version in edges_from if not in_degree.get(version)]
    while ready:
        for newer in edges_from.get(ready.pop(), ()):
            in_degree[newer] -= 1
            if not in_degree[newer]:
                ready.append(newer)
    unsorted = [version for version, count in in_degree.items() if count]
    return _find_shortest_cycle(unsorted, edges_from) if unsorted else None


def _find_shortest_cycle(unsorted: list[Version], edges_from: dict[Version, dict[Version, Edge]]) -> list[Edge]:
    """Return a shortest cycle among these versions, by a breadth-first search from each."""
    best: list[Edge] = []
    candidates = set(unsorted)
    for start in unsorted:
        reached_by: dict[Version, Edge] = {}
        waiting = [start]
        while waiting and start not in reached_by:
            next_level = []
            for version in waiting:
                for newer, edge in edges_from.get(version, {}).items():
                    if newer in candidates and newer not in reached_by:
                        reached_by[newer] = edge
                        next_level.append(newer)
            waiting = next_level
        if start not in reached_by:
            continue  # it comes after a cycle, and is not on one
        # The search came back to `start`. Follow the edges backwards to recover the cycle.
        path = [reached_by[start]]
        while path[-1].older != start:
            path.append(reached_by[path[-1].older])
        if not best or len(path) < len(best):
            best = path[::-1]
        if len(best) == 2:
            break
    return best
