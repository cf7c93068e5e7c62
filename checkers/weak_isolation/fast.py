"""The fast path: decide each level for a large history of sessions on arrays, with compiled code.

A million transactions take a few seconds here, and minutes in plain Python. kernels.py and edge_kernels.py implement the rules of
reads_from.py, graph.py and causes.py. This module only determines which levels are violated and by which transactions. The plain rules then
find the shortest cycle among those few and explain it.

Whether causal consistency is also violated without session order is checked only if that takes at most MAX_BITSET_WORDS. Otherwise the
cycle is reported as needing session order, and models without sessions are not ruled out. Nothing false is reported.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.checkers.transactions.array_graph import label_components
from splitbrain.checkers.weak_isolation.array_reads_from import ArrayReadsFrom
from splitbrain.checkers.weak_isolation.base_order import BaseOrder
from splitbrain.checkers.weak_isolation.cycle import MAX_STARTS, find_cyclic_parts, find_shortest_cycle
from splitbrain.checkers.weak_isolation.graph import Level, required_edges
from splitbrain.checkers.weak_isolation.levels import CYCLE_TYPE_BY_LEVEL, MAX_SHOWN, Cycles, LevelResult
from splitbrain.checkers.weak_isolation.reads_from import INITIAL, ReadsFrom
from splitbrain.harness.compiled.parallel import run_both, run_in_parts
from splitbrain.harness.history.arrays.session_columns import SessionColumns

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Ints = NDArray[np.int64]
    Int32s = NDArray[np.int32]
    Flags = NDArray[np.bool_]
    Adjacency = tuple[Ints, Int32s]

MAX_CLOCK_ENTRIES = 400_000_000  # transactions times sessions (1.6 GB)
MAX_TXNS_FOR_ALL_LEVELS = 200_000  # up to this size, causal consistency is cheap enough to check even if not asked for
MAX_INDEX = 1 << 31  # transaction and micro-op numbers must fit in 32 bits
MAX_BITSET_WORDS = 3_000_000_000  # 64-bit words, summed over all passes
WRITERS_PER_PASS = 512
MAX_WORDS_PER_PASS = 100_000_000  # 0.8 GB


class _Sessions(NamedTuple):
    """Session order as arrays.

    chain        per transaction: its session, numbered from 0
    place        per transaction: its position among the committed transactions of its session
    before       per transaction: the previous committed one in its session, or -1
    session_end  per session: the number after its last transaction
    """

    chain: Ints
    place: Ints
    before: Ints
    session_end: Ints


def check_session_columns(columns: SessionColumns, first: bool, wanted: Level = Level.CAUSAL) -> LevelResult | None:
    """Check a history up to causal consistency. Return None if the plain rules must check it instead.

    If only a weaker level is wanted, a very large history is checked only up to that level, and one whose causes cost too much only up to
    read atomic. With k sessions this takes O(n^1.5 + n k) time and 4 n k bytes for vector clocks. Beyond MAX_CLOCK_ENTRIES, causes are
    found with bit sets instead.
    """
    if max(len(columns.key), len(columns.ok)) >= MAX_INDEX:
        return None
    analysis = _Analysis(columns, first, wanted)
    try:
        return analysis.check_levels(Level.CAUSAL if analysis.n <= MAX_TXNS_FOR_ALL_LEVELS else wanted)
    except _TooExpensiveError:
        return analysis.check_levels(Level.READ_ATOMIC) if wanted < Level.CAUSAL else None


class _TooExpensiveError(Exception):
    """Raised when finding the causes with session order would take too much work."""


class _Analysis:
    """The analysis of one history. The "base" is session order plus reads-from.

    n         the number of transactions; as a vertex, it stands for the initial state
    wanted    the level that the caller needs decided
    resolved  the reads-from relation; `reads` are its reads, and `of` the transaction of each micro-op
    first     the transaction that precedes all others, or INITIAL
    line      a topological order of the base, set before causal consistency is checked
    violated  a cache: (level, whether session order counts) -> the level's edges if they form a cycle, else None
    """

    def __init__(self, columns: SessionColumns, has_first_txn: bool, wanted: Level) -> None:
        self.columns, self.n, self.wanted = columns, len(columns.ok), wanted
        self.resolved, self.session_order = run_both(lambda: ArrayReadsFrom(columns), self._build_sessions, self.n)
        self.violated: dict[tuple[Level, bool], Int32s | None] = {}
        self.reads, self.of = self.resolved.reads, self.resolved.of
        self.first = 0 if has_first_txn and columns.ok[0] else INITIAL

    def _build_sessions(self) -> _Sessions:
        import numpy as np

        ok = self.columns.ok
        # Transactions are stored session by session, so a running count of the boundaries numbers the sessions.
        session_starts = np.flatnonzero(np.r_[True, self.columns.session[1:] != self.columns.session[:-1]])
        session = np.zeros(self.n, np.int64)
        session[session_starts[1:]] = 1
        session = np.cumsum(session)
        # Count the committed transactions before each one, and subtract the count at the start of its session.
        committed_before: Ints = np.cumsum(ok) - ok
        session_pos: Ints = committed_before - committed_before[session_starts][session]
        # The latest committed transaction before each one is its predecessor, unless it belongs to an earlier session.
        latest_committed = np.maximum.accumulate(np.where(ok, np.arange(self.n), -1))
        session_prev = np.r_[np.int64(-1), latest_committed[:-1]]
        session_prev[(session_prev < session_starts[session]) | ~ok] = -1
        return _Sessions(session, session_pos, session_prev, np.r_[session_starts[1:], self.n].astype(np.int64))

    def check_levels(self, upto: Level) -> LevelResult:
        """Return the violated levels, each with a few of the transactions that show it."""
        shown, counts, ambiguous = self.resolved.report_odd_reads()
        read_count = int((~self.columns.write & self.columns.ok[self.of]).sum())
        outcomes = {"ok": int(self.columns.ok.sum()), "fail": int((~self.columns.ok).sum()), "info": 0}
        facts: dict[str, Any] = {"txns": self.n, **outcomes, "sessions": len(self.session_order.session_end)}
        return LevelResult(facts, read_count, counts, shown, ambiguous, self._find_cycles(upto), upto)

    def _find_cycles(self, upto: Level) -> list[Cycles]:
        # The common case first: if the strongest level holds with session order, nothing is violated.
        if upto < Level.CAUSAL:  # these edges need no order of the base
            if self._violating_edges(upto, sessions=True) is None:
                return []
        elif (base := self._sort_base(sessions=True)) is not None:
            self.line = base
            if self._violating_edges(upto, sessions=True) is None:
                return []
        levels_to_check = [level for level in Level if level <= upto]
        # Report the weakest level that is violated without session order, and any still weaker one that is violated with it.
        without_sessions = self._find_weakest_violation(levels_to_check, False)
        with_sessions = self._find_weakest_violation(
            [level for level in levels_to_check if without_sessions is None or level < without_sessions.level], True
        )
        return [violation for violation in (without_sessions, with_sessions) if violation is not None]

    def _sort_base(self, sessions: bool) -> Ints | None:
        """Return the transactions in topological order of the base, or None if it has a cycle."""
        import numpy as np

        from splitbrain.checkers.weak_isolation import edge_kernels as kernels

        topo_order = np.empty(self.n, np.int64)
        return topo_order if kernels.fill_topological_order(self.n, *self._base_edges(sessions), topo_order) == self.n else None

    def _base_edges(self, sessions: bool) -> tuple[Int32s, Int32s]:
        """Return the sources and targets of the reads-from edges and, with `sessions`, the session edges."""
        import numpy as np

        from splitbrain.checkers.weak_isolation.edge_kernels import fill_base_edges

        source, target = (np.empty(len(self.reads.writer) + self.n + 1, np.int32) for _ in range(2))
        # Without sessions the slice is empty, so no session edges are written.
        count = fill_base_edges(self.reads.op, self.reads.writer, self.of, self.session_order.before[: self.n * sessions], source, target)
        return source[:count], target[:count]

    def _forced_edges(self, level: Level, sessions: bool) -> Int32s:
        """Return the edges that the level's axiom forces, as rows of (before, after, read, premise read or -1)."""
        import numpy as np

        from splitbrain.checkers.weak_isolation import edge_kernels as kernels

        reads, session_order = self.reads, self.session_order
        read_arrays = (reads.start, reads.key, reads.writer)
        write_arrays = (reads.w_start, reads.w_key, reads.keys)
        if level == Level.DEPENDENCY:
            return np.empty((0, 4), np.int32)
        if level == Level.READ_COMMITTED:
            return np.concatenate(run_in_parts(self._read_committed, self.n))
        if level == Level.CAUSAL:
            return np.concatenate([self._causal(sessions), self._missed_first_edges()])
        return np.concatenate(
            [kernels.read_atomic_edges(session_order.chain, *read_arrays, *write_arrays, sessions), self._missed_first_edges()]
        )

    def _read_committed(self, low: int, high: int) -> Int32s:
        """Return the edges that read committed forces for the reads of these transactions."""
        import numpy as np

        from splitbrain.checkers.weak_isolation.edge_kernels import read_committed_edges

        reads, count = self.reads, high - low
        while True:
            edges = np.empty((count, 4), np.int32)
            count = read_committed_edges(low, high, reads.start, reads.key, reads.writer, reads.w_start, reads.w_key, reads.keys, edges)
            if count <= len(edges):
                return edges[:count]

    def _causal(self, sessions: bool) -> Int32s:
        """Return the edges that causal consistency forces. The base must be acyclic."""
        import numpy as np

        from splitbrain.checkers.weak_isolation import edge_kernels as kernels

        reads, session_order = self.reads, self.session_order
        k_start, k_writer = np.zeros(reads.keys + 2, np.int64), np.empty(len(reads.w_key), np.int64)
        kernels.fill_key_writers(reads.w_start, reads.w_key, reads.keys, k_start, k_writer)
        read_arrays = (reads.start, reads.key, reads.writer)
        # Vector clocks need an entry per transaction and session. If that is too much, or sessions do not count, use bit sets.
        if sessions and self.n * len(session_order.session_end) <= MAX_CLOCK_ENTRIES:
            clock = np.zeros((self.n, len(session_order.session_end)), np.int32)
            kernels.fill_vector_clocks(
                self.line, session_order.chain, session_order.place, session_order.before, reads.start, reads.writer, clock
            )
            return np.asarray(
                kernels.causal_edges_by_clocks(
                    session_order.chain, session_order.place, session_order.session_end, *read_arrays, k_start, k_writer, clock
                )
            )
        if sessions and self.wanted < Level.CAUSAL:
            raise _TooExpensiveError
        rank, batch, spans = self._rank(), np.empty(reads.keys, np.int64), np.empty((reads.keys, 3), np.int64)
        spans = spans[: kernels.assign_batches(rank, *read_arrays[:2], k_start, k_writer, WRITERS_PER_PASS, batch, spans)]
        words = (spans[:, 1] - spans[:, 0] + 1) * ((spans[:, 2] + 63) // 64)
        if words.sum() > MAX_BITSET_WORDS or words.max(initial=0) > MAX_WORDS_PER_PASS:
            if sessions:
                raise _TooExpensiveError
            return np.empty((0, 4), np.int32)
        write_arrays = (reads.w_start, reads.w_key)
        return np.asarray(
            kernels.causal_edges_by_bitsets(self.line, rank, session_order.before, sessions, *read_arrays, *write_arrays, batch, spans)
        )

    def _rank(self) -> Ints:
        """Return each transaction's position in the topological order of the base."""
        import numpy as np

        rank = np.empty(self.n, np.int64)
        rank[self.line] = np.arange(self.n)
        return rank

    def _missed_first_edges(self) -> Int32s:
        """Return the edges for reads of the initial state in keys that the first transaction wrote."""
        import numpy as np

        if self.first == INITIAL:
            return np.empty((0, 4), np.int32)
        written = np.zeros(self.reads.keys, np.bool_)
        written[self.reads.w_key[: self.reads.w_start[1]]] = True
        missed = np.flatnonzero((self.reads.writer == INITIAL) & written[self.reads.key] & (self.of[self.reads.op] != self.first))
        edges = np.full((len(missed), 4), -1, np.int32)
        edges[:, 0], edges[:, 2] = self.first, missed
        return edges

    def _graph(self, edges: Int32s, sessions: bool) -> tuple[Int32s, Int32s]:
        """Return the base and these edges as (sources, targets), with the initial state as vertex n.

        The initial state and the first transaction get edges to all others only if some edge leads into them.
        """
        import numpy as np

        source, target = self._base_edges(sessions)
        forced_targets = np.where(edges[:, 1] < 0, self.n, edges[:, 1])
        entered_roots = [root for root in (self.first, self.n) if root >= 0 and ((target == root).any() or (forced_targets == root).any())]
        followers = [np.flatnonzero(self.columns.ok & (np.arange(self.n) != root)) for root in entered_roots]
        roots = [np.full(len(targets), root) for root, targets in zip(entered_roots, followers, strict=True)]
        return np.concatenate([source, edges[:, 0], *roots], dtype=np.int32), np.concatenate(
            [target, forced_targets, *followers], dtype=np.int32
        )

    def _has_cycle(self, edges: Int32s, sessions: bool) -> bool:
        import numpy as np

        from splitbrain.checkers.weak_isolation import edge_kernels as kernels

        source, target = self._graph(edges, sessions)
        return bool(kernels.fill_topological_order(self.n + 1, source, target, np.empty(self.n + 1, np.int64)) <= self.n)

    def _find_weakest_violation(self, levels: Iterable[Level], sessions: bool) -> Cycles | None:
        """Return the cycles of the first of these levels that is violated, or None."""
        for level in levels:
            # The base has a cycle only with session order, so no topological order is stored yet. Compute one without it.
            if level == Level.CAUSAL and not sessions and self._sort_base(sessions=True) is None:
                topo_order = self._sort_base(sessions=False)
                assert topo_order is not None, "a cycle of the base is found first"
                self.line = topo_order
            if (edges := self._violating_edges(level, sessions)) is not None:
                return self._select_cycles(level, edges, sessions)
        return None

    def _violating_edges(self, level: Level, sessions: bool) -> Int32s | None:
        """Return the level's edges if they form a cycle with the base, else None.

        Without session order there can be a cycle only if there is one with it.
        """
        if (level, sessions) not in self.violated:
            if not sessions and level < Level.CAUSAL and self._violating_edges(level, True) is None:
                return None
            # The edges that read committed forces do not depend on session order, so they can be reused.
            edges = self.violated[level, True] if not sessions and level <= Level.READ_COMMITTED else None
            edges = self._forced_edges(level, sessions) if edges is None else edges
            self.violated[level, sessions] = edges if self._has_cycle(edges, sessions) else None
        return self.violated[level, sessions]

    def _select_cycles(self, level: Level, edges: Int32s, sessions: bool) -> Cycles:
        """Count the cyclic components, and explain one cycle in each of the smallest few by the plain rules."""
        import numpy as np

        from splitbrain.checkers.weak_isolation import edge_kernels as kernels

        source, target = self._graph(edges, sessions)
        label, adjacency = run_both(
            lambda: label_components(self.n + 1, source, target), lambda: kernels.build_adjacency(self.n + 1, source, target), self.n
        )
        sizes = np.bincount(label)
        cyclic, first_member = np.unique(label[sizes[label] > 1], return_index=True)
        chosen = cyclic[np.lexsort((first_member, sizes[cyclic]))][:MAX_SHOWN].tolist()
        routes = [self._find_short_cycle(edges, label == component, adjacency, sessions) for component in chosen]
        cycles = [self._explain_cycle(level, edges, sessions, route) for route in routes]
        return Cycles(CYCLE_TYPE_BY_LEVEL[level] + ("-process" if sessions else ""), level, len(cyclic), cycles)

    def _find_short_cycle(self, edges: Int32s, inside: Flags, adjacency: Adjacency, sessions: bool) -> list[int]:
        """Return a short cycle in a component: the shortest through one of its first edges that are not session edges."""
        import numpy as np

        start_edges = np.where(edges[:, :2] < 0, self.n, edges[:, :2])
        # Without forced edges the cycle is in the base. Session order alone has none, so it contains a reads-from edge.
        if not len(start_edges):
            reads_from_txns = np.flatnonzero(self.reads.writer >= 0)
            start_edges = np.stack([self.reads.writer[reads_from_txns], self.of[self.reads.op[reads_from_txns]]], axis=1)
        start_edges = np.unique(start_edges[inside[start_edges[:, 0]] & inside[start_edges[:, 1]]], axis=0)
        start_edges = start_edges[
            np.argsort(-start_edges[:, 1], kind="stable")
        ]  # those into the initial state first: their cycles have two steps
        best: list[int] = []
        for source, target in start_edges[:MAX_STARTS].tolist():
            route = self._find_path(target, source, adjacency, inside, sessions)
            if not best or len(route) < len(best):
                best = route
        return best

    def _find_path(self, source: int, goal: int, adjacency: Adjacency, inside: Flags, sessions: bool) -> list[int]:
        import numpy as np

        from splitbrain.checkers.weak_isolation import edge_kernels as kernels

        session_order = self.session_order
        parent, queue = np.full(self.n + 1, -1, np.int64), np.empty(self.n + 1, np.int64)
        session_arrays = (sessions, session_order.chain, session_order.session_end, session_order.session_end.copy())
        kernels.search_shortest_path(source, goal, *adjacency, inside, *session_arrays, parent, queue)
        route = [goal]
        while route[-1] != source:
            route.append(int(parent[route[-1]]))
        return route[::-1]

    def _explain_cycle(self, level: Level, edges: Int32s, sessions: bool, route: list[int]) -> tuple[BaseOrder, list[Any]]:
        """Apply the plain rules to a cycle's transactions and those that force its edges, and return their shortest cycle."""
        import numpy as np

        from splitbrain.checkers.weak_isolation import edge_kernels as kernels

        involved = {t for t in route if t < self.n}
        next_on_cycle = dict(zip(route, [*route[1:], route[0]], strict=True))
        on_cycle = np.zeros(self.n, np.bool_)
        on_cycle[list(involved)] = True
        base = kernels.build_adjacency(self.n + 1, *self._base_edges(sessions)) if level == Level.CAUSAL else None
        committed = np.r_[self.columns.ok, False]
        # To derive a forced edge again, the plain rules need its reader and, for causal consistency, the path to that reader.
        for source, target, read, _ in edges[on_cycle[edges[:, 0]]].tolist():
            if next_on_cycle.get(source) == (target if target >= 0 else self.n):
                del next_on_cycle[source]  # one reason per edge is enough
                reader = int(self.of[self.reads.op[read]])
                involved.add(reader)
                if base is not None and source != self.first:
                    involved.update(self._find_path(source, reader, base, committed, sessions))
        if self.first >= 0:
            involved.add(self.first)
        # Treat these transactions as a small history. Reads from outside it are left out, or they would look unexplained.
        numbers = sorted(involved)
        txns = [self.resolved.txn(number, t) for number, t in enumerate(numbers)]
        relevant_reads = self._reads_among(numbers, involved)
        order = BaseOrder(ReadsFrom(txns, lambda number, at: (number, at) in relevant_reads), sessions, self.first >= 0)
        minimal_edges = required_edges(order, level)
        component = find_cyclic_parts(minimal_edges, len(txns))[0]
        return order, find_shortest_cycle(order, level, component, minimal_edges)

    def _reads_among(self, numbers: list[int], involved: set[int]) -> set[tuple[int, int]]:
        """Return (number, micro-op position) of these transactions' reads from one of them or from the initial state."""
        relevant_reads = set()
        for number, t in enumerate(numbers):
            for r in range(int(self.reads.start[t]), int(self.reads.start[t + 1])):
                if self.reads.writer[r] < 0 or int(self.reads.writer[r]) in involved:
                    relevant_reads.add((number, int(self.reads.op[r] - self.columns.start[t])))
        return relevant_reads
