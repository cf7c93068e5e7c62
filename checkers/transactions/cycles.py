"""Find which types of cycle a strongly connected component contains, and a shortest cycle of each type.

The type of a cycle determines which consistency models it rules out:

    G0                  only ww edges
    G1c                 ww and wr edges, at least one wr
    G-single-item       exactly one rw edge
    G-nonadjacent-item  two or more rw edges, no two of them adjacent
    G2-item             two adjacent rw edges

The suffix -process means that the cycle also needs process order, and -realtime that it also needs real-time order.

Idea: each type is a rule about the sequence of edge kinds, written as a small automaton, and `ComponentGraph.find_shortest_path` finds the
shortest path that the automaton accepts. Cycles are never enumerated.

Invariant: a type is searched for only if no type that implies it was found in the component. Every walk that obeys its rule therefore has
exactly that type, and existence is a question of reachability. G-single-item is an rw edge u -> v plus a path from v to u without rw.
G-nonadjacent-item lies on a cycle in which every rw edge follows a ww or wr edge. Without either of those, any cycle through an rw edge is
G2-item. As an exception, a -process cycle does not suppress the -realtime variant, which would then never be reported.

Example (write skew): T1 reads x and writes y, T2 reads y and writes x, and neither sees the other. The edges are T1 -rw-> T2 and T2 -rw->
T1. Neither has a way back without rw, and the two are adjacent, so the first four searches fail and the last finds G2-item.

Source: Adya, Weak Consistency, 1999; Kingsbury & Alvaro, Elle, PVLDB 2020.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import NamedTuple

from splitbrain.checkers.transactions.component_graph import (
    ANY_DEPENDENCY,
    WW_ONLY,
    WW_OR_WR,
    Automaton,
    ComponentGraph,
    Path,
    TransitionTable,
    allow_process_edges,
)
from splitbrain.checkers.transactions.components import strong_components
from splitbrain.checkers.transactions.edges import PROCESS, REALTIME, RW, WR, WW

NO_LIMIT = 1 << 30
ACCEPT_START_STATE = frozenset({0})
# States: 0 no rw edge yet; 1, 2 one rw edge; 3, 4 several, none adjacent. In 1 and 3 the last edge was rw, so another may not follow.
NONADJACENT_RW: TransitionTable = ((0, 0, 1, -1), (2, 2, -1, -1), (2, 2, 3, -1), (4, 4, -1, -1), (4, 4, 3, -1))
SINGLE_RW: TransitionTable = ((0, 0, 1, -1), (1, 1, -1, -1))  # the state is the number of rw edges
ADJACENT_RW: TransitionTable = ((0, 0, 1, -1), (0, 0, 2, -1), (2, 2, 2, -1))  # 1: the last edge was rw; 2: two rw edges were adjacent
BASE_TYPES = ("G0", "G1c", "G-single-item", "G-nonadjacent-item", "G2-item")
# Type -> the types that make a search for it unnecessary.
IMPLIED_BY = {
    "G0": ("G0",),
    "G1c": ("G0", "G1c"),
    "G-single-item": BASE_TYPES[2:3],
    "G-nonadjacent-item": BASE_TYPES[2:4],
    "G2-item": BASE_TYPES[2:5],
}
CYCLE_TYPES = tuple(base + suffix for suffix in ("", "-process", "-realtime") for base in BASE_TYPES)


class Cycle(NamedTuple):
    """A cycle and its type. `steps` are (from, kind, to) with transaction numbers, starting at the smallest number."""

    type: str
    steps: Path


def find_component_cycles(
    plain_graph: ComponentGraph, process_graph: ComponentGraph | None = None, realtime_graph: ComponentGraph | None = None
) -> Iterator[Cycle]:
    """Yield one shortest cycle of each type that the component contains and that no other type found there implies.

    The first graph has the dependencies that hold without assumptions. The second and third are the same component with the extra
    dependencies that can be inferred only by assuming process order or real-time order. Each defaults to the one before it. A cycle with
    such an inferred edge needs no real-time step of its own.
    """
    process_graph = process_graph or plain_graph
    realtime_graph = realtime_graph or process_graph
    found_types: set[str] = set()
    for suffix, graph in (("", plain_graph), ("-process", process_graph), ("-realtime", realtime_graph)):
        for base in BASE_TYPES:
            # Skip this type if one that implies it was already found, with this suffix or without a suffix.
            if any(other + other_suffix in found_types for other in IMPLIED_BY[base] for other_suffix in ("", suffix)):
                continue
            path = _FINDERS[suffix][base](graph)
            # Real time may have contributed only inferred dependencies, so also look for a cycle without a real-time step.
            if (
                suffix == "-realtime"
                and realtime_graph is not process_graph
                and not any(other + "-process" in found_types for other in IMPLIED_BY[base])
            ):
                inferred_path = _FINDERS["-process"][base](graph)
                path = inferred_path if path is None or (inferred_path is not None and len(inferred_path) < len(path)) else path
            if path is not None:
                found_types.add(base + suffix)
                # Rotate the cycle to begin at its smallest vertex, so that a cycle is always reported in the same way.
                smallest_step = path.index(min(path))
                members = graph.members
                steps = [(members[source], kind, members[target]) for source, kind, target in path[smallest_step:] + path[:smallest_step]]
                yield Cycle(base + suffix, steps)


def _plain_cycle_finder(table: TransitionTable) -> Callable[[ComponentGraph], Path | None]:
    """Return a function that finds the shortest cycle over the edge kinds that a one-state table allows."""
    kinds = frozenset(kind for kind in (WW, WR, RW, PROCESS) if table[0][kind] == 0)
    automaton = Automaton(table, 0, ACCEPT_START_STATE)

    def find(graph: ComponentGraph) -> Path | None:
        # Only vertices in a component of two or more, over the allowed edge kinds, lie on such a cycle.
        component = strong_components(graph.adjacency(kinds))
        component_sizes: dict[int, int] = {}
        for number in component:
            component_sizes[number] = component_sizes.get(number, 0) + 1
        best: Path | None = None
        for start in range(len(graph)):
            if component_sizes[component[start]] > 1:
                limit = NO_LIMIT if best is None else len(best) - 1
                # Each cycle is found from its smallest vertex (floor). Components with a lower number cannot lead back to start.
                path = graph.find_shortest_path(automaton, start, start.__eq__, limit, floor=start, rank=component, low=component[start])
                best = path or best
                # There are no self-loops, so no cycle is shorter than two edges.
                if best is not None and len(best) == 2:
                    break
        return best

    return find


def find_shortest_ww_wr_cycle(graph: ComponentGraph) -> Path | None:
    """Return the shortest cycle of ww and wr edges, or None."""
    return _plain_cycle_finder(WW_OR_WR)(graph)


def _rw_cycle_finder(
    automaton: Automaton, prune_by_rank: bool, candidates: Callable[[ComponentGraph], Iterable[int] | None]
) -> Callable[[ComponentGraph], Path | None]:
    """Return a function that finds the shortest cycle made of an rw edge u -> v and an accepted path from v to u.

    `candidates` gives the vertices that can be on such a cycle, or None for all. `prune_by_rank` is valid only for paths without rw edges.
    """

    def find(graph: ComponentGraph) -> Path | None:
        candidate_vertices = candidates(graph)
        if candidate_vertices is not None:
            is_candidate = [0] * len(graph)
            for vertex in candidate_vertices:
                is_candidate[vertex] = 1
            if not any(is_candidate):
                return None
        best: Path | None = None
        # One search from v covers all rw edges into v: it stops at whichever of their sources is nearest.
        for target, sources in graph.rw_sources_by_target().items():
            if candidate_vertices is not None and not is_candidate[target]:
                continue
            # Rank never increases along a path without rw, so a vertex ranked below every source cannot reach one.
            rank, low = (graph.rank, min(graph.rank[source] for source in sources)) if prune_by_rank else (None, 0)
            if candidate_vertices is not None:
                # Reuse the rank filter to stay among the candidates.
                rank, low = is_candidate, 1
            limit = NO_LIMIT if best is None else len(best) - 2  # with the closing edge, it must be shorter than the best
            path = graph.find_shortest_path(automaton, target, frozenset(sources).__contains__, limit, rank=rank, low=low)
            if path is not None:
                best = [*path, (path[-1][2], RW, target)]
                if len(best) == 2:
                    break
        return best

    return find


def _nonadjacent_candidates(with_process_edges: bool) -> Callable[[ComponentGraph], Iterable[int]]:
    """Return a function that lists the vertices on closed walks that have an rw edge but no two adjacent ones."""
    kinds = frozenset({WW, WR, PROCESS} if with_process_edges else {WW, WR})

    def candidates(graph: ComponentGraph) -> Iterable[int]:
        # Split each vertex v in two: 2v + 1 is entered by rw and may not be left by rw; 2v is entered by any other edge.
        split_graph: list[list[int]] = []
        without_rw = graph.adjacency(kinds)
        for vertex, edges in enumerate(graph.following):
            non_rw_targets = [target * 2 for target in without_rw[vertex]]
            split_graph.append(non_rw_targets + [target * 2 + 1 for target, kind in edges if kind == RW])
            split_graph.append(non_rw_targets)
        component = strong_components(split_graph)
        # In the split graph no walk has adjacent rw edges. Keep the components in which some rw edge lies on a cycle.
        components_with_rw = {
            component[vertex * 2]
            for vertex, edges in enumerate(graph.following)
            for target, kind in edges
            if kind == RW and component[vertex * 2] == component[target * 2 + 1]
        }
        return [
            vertex
            for vertex in range(len(graph))
            if component[vertex * 2] in components_with_rw or component[vertex * 2 + 1] in components_with_rw
        ]

    return candidates


def _cyclic_candidates(with_process_edges: bool) -> Callable[[ComponentGraph], Iterable[int]]:
    """Return a function that lists the vertices on cycles of dependencies, optionally including process edges."""
    kinds = frozenset({WW, WR, RW, PROCESS} if with_process_edges else {WW, WR, RW})

    def candidates(graph: ComponentGraph) -> Iterable[int]:
        component = strong_components(graph.adjacency(kinds))
        component_sizes: dict[int, int] = {}
        for number in component:
            component_sizes[number] = component_sizes.get(number, 0) + 1
        return [vertex for vertex in range(len(graph)) if component_sizes[component[vertex]] > 1]

    return candidates


def _realtime_cycle_finder(automaton: Automaton) -> Callable[[ComponentGraph], Path | None]:
    """Return a function that finds the shortest cycle made of one real-time step a -> b and an accepted path from b to a."""

    def find(graph: ComponentGraph) -> Path | None:
        # One linear pass decides whether such a cycle exists. Its start is tried first, to bound the other searches.
        known_start = _find_realtime_start(graph, automaton)
        if known_start is None:
            return None
        best: Path | None = None
        for start in (known_start, *range(len(graph))):
            limit = NO_LIMIT if best is None else len(best) - 2
            path = graph.find_shortest_path(automaton, start, partial(graph.has_realtime_edge_back, start), limit)
            if path is not None:
                best = [*path, (path[-1][2], REALTIME, start)]
                if len(best) == 2:
                    break
        return best

    return find


def _find_realtime_start(graph: ComponentGraph, automaton: Automaton) -> int | None:
    """Return a vertex with an accepted path to a transaction that completed before the vertex was invoked, or None.

    Starts are tried from the latest invocation to the earliest. The later a start was invoked, the more completions precede it, so the
    first start to reach a vertex is the best one for it. That start cannot close a cycle with a transaction of its own process, because
    order within a process is not a real-time step. The best start from another process is therefore followed too. Each (vertex, state) is
    visited at most twice.
    """
    table, state_count = automaton.table, len(automaton.table)
    # Per (vertex, state): the first start that reached it, and whether a start of another process has reached it too.
    first_start: list[int] = [-1] * (len(graph) * state_count)
    visited_twice = bytearray(len(graph) * state_count)
    for start in sorted(range(len(graph)), key=graph.call.__getitem__, reverse=True):
        process = graph.process[start]
        stack = [start * state_count + automaton.start]
        while stack:
            node = stack.pop()
            # An earlier start, which was invoked later, has already explored everything that this start could find from here.
            if visited_twice[node] or (first_start[node] >= 0 and graph.process[first_start[node]] == process):
                continue
            if first_start[node] < 0:
                first_start[node] = start
            else:
                visited_twice[node] = 1
            vertex, state = divmod(node, state_count)
            if state in automaton.good and graph.has_realtime_edge_back(start, vertex):
                return start
            transitions = table[state]
            stack += [target * state_count + transitions[kind] for target, kind in graph.following[vertex] if transitions[kind] >= 0]
    return None


def _all_candidates(graph: ComponentGraph) -> None:  # None means that every vertex is a candidate
    return None


def _build_finders(with_process_edges: bool) -> dict[str, Callable[[ComponentGraph], Path | None]]:
    """Return the search function for each cycle type, with or without process edges."""
    adapt_table = allow_process_edges if with_process_edges else tuple
    return {
        "G0": _plain_cycle_finder(adapt_table(WW_ONLY)),
        "G1c": _plain_cycle_finder(adapt_table(WW_OR_WR)),
        "G-single-item": _rw_cycle_finder(Automaton(adapt_table(WW_OR_WR), 0, ACCEPT_START_STATE), True, _all_candidates),
        # Start in state 1, just after the closing rw edge, and accept only state 4, in which that edge may follow.
        "G-nonadjacent-item": _rw_cycle_finder(
            Automaton(adapt_table(NONADJACENT_RW), 1, frozenset({4})), False, _nonadjacent_candidates(with_process_edges)
        ),
        # Any way back will do: this search runs only if the two types above were not found.
        "G2-item": _rw_cycle_finder(
            Automaton(adapt_table(ANY_DEPENDENCY), 0, ACCEPT_START_STATE), False, _cyclic_candidates(with_process_edges)
        ),
    }


_FINDERS: dict[str, dict[str, Callable[[ComponentGraph], Path | None]]] = {
    "": _build_finders(False),
    "-process": _build_finders(True),
    "-realtime": {
        "G0": _realtime_cycle_finder(Automaton(WW_ONLY, 0, ACCEPT_START_STATE)),
        "G1c": _realtime_cycle_finder(Automaton(WW_OR_WR, 0, ACCEPT_START_STATE)),
        "G-single-item": _realtime_cycle_finder(Automaton(SINGLE_RW, 0, frozenset({1}))),
        "G-nonadjacent-item": _realtime_cycle_finder(Automaton(NONADJACENT_RW, 0, frozenset({3, 4}))),
        "G2-item": _realtime_cycle_finder(Automaton(ADJACENT_RW, 0, frozenset({2}))),
    },
}
