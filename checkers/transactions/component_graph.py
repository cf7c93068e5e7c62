"""One strongly connected component as a small graph, with a shortest-path search constrained by an automaton.

Idea: each cycle type is a rule about the sequence of edge kinds, and each rule is a small automaton. The shortest path that obeys it is a
shortest path in the product of graph and automaton. Breadth-first search finds it in O(V + E) per start, without enumeration or a time
limit. Vertices are visited in a fixed order, so the same history always gives the same witness.

Invariant: the search reaches the product node (v, s) only if some path from the start to v takes the automaton to state s.

Example: the table ((0, 0, 1, -1), (1, 1, -1, -1)) with accepting state 1 means "exactly one rw". The path wr, rw, ww passes through the
states 0, 1, 1 and is accepted; a second rw would meet -1 and is not followed.

Process edges lead from an acknowledged transaction to all later ones of its process. They are not stored but followed by position, so the
cost is linear in the process's transactions. Real-time edges are never followed. Real time is an interval order, so two real-time steps a
-> b and c -> d imply a -> d or c -> b, which gives a shorter cycle with one such step fewer. One closing real-time step is therefore
enough.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from splitbrain.checkers.transactions.edges import PROCESS, RW, WR, WW
from splitbrain.checkers.transactions.txns import Txn
from splitbrain.harness.core.op import OK

TransitionTable = tuple[tuple[int, int, int, int], ...]  # state -> next state by kind ww, wr, rw, process; -1: not allowed
Path = list[tuple[int, int, int]]  # (from, kind, to)

WW_ONLY: TransitionTable = ((0, -1, -1, -1),)
WW_OR_WR: TransitionTable = ((0, 0, -1, -1),)
ANY_DEPENDENCY: TransitionTable = ((0, 0, 0, -1),)


def allow_process_edges(table: TransitionTable) -> TransitionTable:
    """Return the same table with process edges allowed wherever ww edges are."""
    return tuple((ww, wr, rw, ww) for ww, wr, rw, _ in table)


class Automaton(NamedTuple):
    """A rule about the edge kinds along a path: the transition table, the start state and the accepting states (`good`)."""

    table: TransitionTable
    start: int
    good: frozenset[int]


class ComponentGraph:
    """The transactions of one component and the dependencies among them. A vertex is an index into `members`.

    members       the numbers of the component's transactions
    following     per vertex: its edges as (target, kind)
    call, ret     per vertex: the positions in the history of its invocation and completion
    acknowledged  per vertex: whether its outcome is ok
    rank          per vertex: its component in the graph without rw edges; never increases along an edge other than rw
    sessions      process -> its vertices in order of invocation; `session_index` is each vertex's position there
    """

    def __init__(
        self, txns: Sequence[Txn], members: Sequence[int], edges_by_source: Mapping[int, Sequence[tuple[int, int]]], rank: Sequence[int]
    ) -> None:
        self.members = members
        vertex_of = {number: i for i, number in enumerate(members)}
        self.following = [
            [(vertex_of[target], kind) for target, kind in edges_by_source.get(number, ()) if target in vertex_of] for number in members
        ]
        self.process = [txns[number].process for number in members]
        self.call = [txns[number].call for number in members]
        self.ret = [txns[number].ret for number in members]
        self.acknowledged = [txns[number].outcome == OK for number in members]
        self.rank = [rank[number] for number in members]
        self.sessions: dict[int, list[int]] = {}
        self.session_index = [0] * len(members)
        for vertex in sorted(range(len(members)), key=self.call.__getitem__):
            session = self.sessions.setdefault(self.process[vertex], [])
            self.session_index[vertex] = len(session)
            session.append(vertex)

    def __len__(self) -> int:
        return len(self.members)

    def adjacency(self, kinds: frozenset[int]) -> list[list[int]]:
        """Return successor lists over these edge kinds.

        Process order chains the transactions of a process. No process edge leaves a transaction with unknown outcome, which may take effect
        later.
        """
        successors = [[target for target, kind in edges if kind in kinds] for edges in self.following]
        if PROCESS in kinds:
            for session in self.sessions.values():
                last_acknowledged = -1
                for vertex in session:
                    if last_acknowledged >= 0:
                        successors[last_acknowledged].append(vertex)
                    if self.acknowledged[vertex]:
                        last_acknowledged = vertex
        return successors

    def rw_sources_by_target(self) -> dict[int, list[int]]:
        """Return the sources of the rw edges into each vertex. Keys and lists are sorted."""
        sources_by_target: dict[int, list[int]] = {}
        for vertex, edges in enumerate(self.following):
            for target, kind in edges:
                if kind == RW:
                    sources_by_target.setdefault(target, []).append(vertex)
        return dict(sorted(sources_by_target.items()))

    def has_realtime_edge_back(self, first: int, last: int) -> bool:
        """Return whether `last` completed before `first` was invoked, in a different process."""
        return self.ret[last] < self.call[first] and self.process[last] != self.process[first]

    def find_shortest_path(
        self,
        automaton: Automaton,
        start: int,
        accept: Callable[[int], bool],
        max_edges: int,
        floor: int = 0,
        rank: Sequence[int] | None = None,
        low: int = 0,
    ) -> Path | None:
        """Return a shortest accepted simple path from `start` to a vertex for which `accept` is true, or None.

        The path has at most `max_edges` edges. It uses only vertices numbered `floor` or higher and, if `rank` is given, only those whose
        rank is at least `low`. A path that visits a vertex twice is skipped, and the search continues with longer ones.
        """
        table, state_count = automaton.table, len(automaton.table)
        accepting, sessions, session_index, process = automaton.good, self.sessions, self.session_index, self.process
        # A product node is vertex * states + state. `parent` maps each node reached to (previous node, edge kind).
        parent: dict[int, tuple[int, int]] = {start * state_count + automaton.start: (-1, 0)}
        reached_by_process: set[tuple[int, int]] = set()
        frontier = [start * state_count + automaton.start]
        depth = 0
        # Expand one level per round, so the first accepted path is a shortest one.
        while frontier and depth < max_edges:
            depth += 1
            next_frontier: list[int] = []
            for node in frontier:
                vertex, state = divmod(node, state_count)
                transitions = table[state]
                edges = self.following[vertex]
                # Process edges are generated on demand. None leaves a transaction with unknown outcome.
                if transitions[PROCESS] >= 0 and self.acknowledged[vertex]:
                    edges = edges + self._process_edges(
                        sessions[process[vertex]], session_index[vertex], transitions[PROCESS], reached_by_process
                    )
                for target, kind in edges:
                    next_state = transitions[kind]
                    if next_state < 0 or target < floor or (rank is not None and rank[target] < low):
                        continue
                    next_node = target * state_count + next_state
                    # Test this before the visited check: a cycle ends at the start, which is already visited.
                    if next_state in accepting and accept(target):
                        path = self._trace_path(parent, node, state_count)
                        path.append((vertex, kind, target))
                        # Distinct product nodes may be the same vertex in different states, so the path may still repeat a vertex.
                        if _is_simple_path(path):
                            return path
                    if next_node not in parent:
                        parent[next_node] = (node, kind)
                        next_frontier.append(next_node)
            frontier = next_frontier
        return None

    def _process_edges(
        self, session: list[int], position: int, state: int, reached_by_process: set[tuple[int, int]]
    ) -> list[tuple[int, int]]:
        """Return the process edges from session[position], and record their targets in `reached_by_process`.

        Stop at the first successor that a process edge has already reached in this state: everything after it was reached together with it.
        """
        later = []
        for vertex in session[position + 1 :]:
            if (vertex, state) in reached_by_process:
                break
            reached_by_process.add((vertex, state))
            later.append((vertex, PROCESS))
        return later

    def _trace_path(self, parent: dict[int, tuple[int, int]], node: int, state_count: int) -> Path:
        """Return the path from the start to a product node, by following `parent` backwards."""
        path: Path = []
        while True:
            before, kind = parent[node]
            if before < 0:
                return path[::-1]
            path.append((before // state_count, kind, node // state_count))
            node = before


def _is_simple_path(path: Path) -> bool:
    """Return whether the path visits no vertex twice, except that it may end where it began."""
    return len({source for source, _, _ in path}) == len(path) and path[-1][2] not in {source for source, _, _ in path[1:]}


assert (WW, WR, RW, PROCESS) == (0, 1, 2, 3), "tables are written in this order of kinds"
