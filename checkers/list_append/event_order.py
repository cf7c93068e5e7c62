"""Search for an order of a component's start and commit events that satisfies a snapshot model, or show that none exists.

A "tie" is a set of transactions with unread appends to one key. A snapshot model forbids them to overlap, but their order is unknown. A
refutation is a list of "lines", like those of a proof: each line shows that one order of two tied transactions would close a cycle.

Idea: split each transaction into a start and a commit. A ww, wr, process or real-time edge leads from a commit to a start, and an rw edge
from a start to a commit. The events can be ordered if and only if every cycle of transactions has two adjacent rw edges, that is, if (ww ∪
wr ∪ order) ; rw? is acyclic (checkers/polygraph/event_graph.py). Now let a and b be tied. If b's start already reaches a's commit, a cannot
come first, so b must.

Invariant: every edge in the graph holds in every valid order. A path from a start to a commit never has two adjacent rw edges, so the model
always forbids the cycle that it closes.

Example: A and B both append to x, and nobody reads those appends. On other keys, A -rw-> B and B -rw-> A. Each starts before the other
commits, so neither can come first, and snapshot isolation is refuted.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from heapq import heapify, heappop, heappush
from itertools import combinations, pairwise
from typing import NamedTuple

from splitbrain.checkers.transactions.edges import PROCESS, REALTIME, RW
from splitbrain.checkers.transactions.txns import NEVER, Txn

MAX_EDGE_VISITS = 20_000_000  # maximum number of edges followed to find the forced order of appends
ASSUMED = -1  # in place of an edge kind: an assumed order of two unread appends

Following = Mapping[int, Sequence[tuple[int, int]]]


class RefutationLine(NamedTuple):
    """One line of a refutation: `first` cannot precede `second`, because `steps` (from, kind, to) would then form a cycle.

    The ASSUMED steps are that order itself and orders that earlier lines established.
    """

    first: int
    second: int
    steps: list[tuple[int, int, int]]


class EventGraph:
    """The graph of the starts (2i) and commits (2i + 1) of a component's transactions, where i is an index into `members`.

    `order` is the order that counts besides dependencies: "", "process" or "realtime".

    numbers     per index: the transaction's number; `index_of` is the inverse
    kinds       (from, to) as transaction numbers -> the kind of that dependency
    successors  per event or helper vertex: the events that must follow it
    priority    per vertex: its preferred position in a topological sort
    lines       the refutation, once one is found
    """

    def __init__(self, txns: Sequence[Txn], members: Sequence[int], edges_by_source: Following, order: str) -> None:
        self.index_of = {number: i for i, number in enumerate(members)}
        self.numbers, self.kinds, self.order_kind = members, dict[tuple[int, int], int](), PROCESS if order == "process" else REALTIME
        self.lines: list[RefutationLine] = []
        # Each start precedes its own commit.
        self.successors: list[list[int]] = [[event + 1] if event % 2 == 0 else [] for event in range(2 * len(members))]
        self.priority = [2 * txns[number].call + commits for number in members for commits in (0, 1)]
        for number in members:
            source = 2 * self.index_of[number]
            for target, kind in edges_by_source.get(number, ()):
                self.kinds[number, target] = kind
                if target in self.index_of and kind == RW:
                    self.successors[source].append(2 * self.index_of[target] + 1)
                elif target in self.index_of:
                    self.successors[source + 1].append(2 * self.index_of[target])
        if order:
            self._add_time_order([txns[number] for number in members], by_process=order == "process")

    def _add_time_order(self, txns: Sequence[Txn], *, by_process: bool) -> None:
        """Add a chain of helper vertices, or one chain per process, that puts each commit before all later invocations."""
        events = [(txn.call, True, txn) for txn in txns]
        events += [(txn.ret, False, txn) for txn in txns if txn.ret != NEVER]  # without unknown outcomes
        newest_helper: dict[int, int] = {}
        for _, is_invocation, txn in sorted(events, key=lambda event: event[0]):
            timeline, start_event = txn.process if by_process else 0, 2 * self.index_of[txn.number]
            # The newest helper of a timeline follows all its commits so far. An invocation follows that helper, and a
            # completion adds a new one.
            if is_invocation and timeline in newest_helper:
                self.successors[newest_helper[timeline]].append(start_event)
            elif not is_invocation:
                helper = len(self.successors)
                self.successors.append([])
                self.priority.append(-1)
                self.successors[start_event + 1].append(helper)
                if timeline in newest_helper:
                    self.successors[newest_helper[timeline]].append(helper)
                newest_helper[timeline] = helper

    def can_order(self, ties: Sequence[Sequence[int]]) -> bool:
        """Return whether an order was found in which the transactions of each tie do not overlap. False is not a refutation."""
        ties_by_index = [[self.index_of[number] for number in tie] for tie in ties]
        # Try the cheap guess first. If it fails, add the orders that are forced and guess once more.
        return self._try_commit_order(ties_by_index) or (self._add_forced_orders(ties_by_index) and self._try_commit_order(ties_by_index))

    def _try_commit_order(self, ties: Sequence[Sequence[int]]) -> bool:
        """Guess that each tie follows the commit order of one topological sort, and return whether that leaves the graph acyclic."""
        position = self._sort_topologically(self.successors)
        if position is None:
            return False
        successors = [list(targets) for targets in self.successors]
        for tie in ties:
            # Each transaction of the tie must commit before the next one starts.
            for first, second in pairwise(sorted(tie, key=lambda member: position[2 * member + 1])):
                successors[2 * first + 1].append(2 * second)
        return self._sort_topologically(successors) is not None

    def _add_forced_orders(self, ties: Sequence[Sequence[int]]) -> bool:
        """Add an edge for each pair that has only one possible order, until nothing changes.

        Return False if a pair has no possible order (`lines` then holds the refutation) or if the work limit is reached.
        """
        pairs = sorted({pair for tie in ties for pair in combinations(sorted(tie), 2)})
        edge_count = sum(map(len, self.successors))
        earlier_lines: list[RefutationLine] = []
        changed, work = True, 0
        while changed:
            changed = False
            for pair in list(pairs):
                # A pair costs two searches, each of which may follow every edge.
                work += 2 * edge_count
                if work > MAX_EDGE_VISITS:
                    return False
                # A path from b's start to a's commit rules out "a before b".
                paths = [(a, b, self._find_path(2 * b, 2 * a + 1)) for a, b in (pair, pair[::-1])]
                refuted_orders = [
                    RefutationLine(self.numbers[a], self.numbers[b], self._build_cycle(a, path)) for a, b, path in paths if path is not None
                ]
                if len(refuted_orders) == 2:
                    self.lines = _select_needed_lines(earlier_lines, refuted_orders)
                    return False
                if refuted_orders:
                    earlier_lines += refuted_orders
                    ((a, b),) = [(a, b) for a, b, path in paths if path is None]
                    # Only "a before b" remains. The new edge may decide other pairs in the next round.
                    self.successors[2 * a + 1].append(2 * b)
                    pairs.remove(pair)
                    changed = True
        return True

    def _find_path(self, start: int, goal: int) -> list[int] | None:
        """Return a shortest path from `start` to `goal`, or None."""
        parent = {start: start}
        frontier = [start]
        while frontier and goal not in parent:
            reached = []
            for event in frontier:
                for successor in self.successors[event]:
                    if successor not in parent:
                        parent[successor] = event
                        reached.append(successor)
            frontier = reached
        if goal not in parent:
            return None
        path = [goal]
        while path[-1] != start:
            path.append(parent[path[-1]])
        return path[::-1]

    def _build_cycle(self, first: int, path: Sequence[int]) -> list[tuple[int, int, int]]:
        """Return the cycle that results if `first` precedes the transaction at whose start the path begins."""
        steps = [(self.numbers[first], ASSUMED, self.numbers[path[0] // 2])]
        previous, via_helper = path[0], False
        for event in path[1:]:
            if event >= 2 * len(self.numbers):  # a helper node
                via_helper = True
                continue
            # Going from a start to its own commit stays within one transaction, and is not a step of the cycle.
            if event // 2 != previous // 2:
                pair = self.numbers[previous // 2], self.numbers[event // 2]
                kind = self.kinds.get(pair, ASSUMED)
                # An rw edge leaves a start, so a step that leaves a commit must be an assumed order instead.
                if via_helper or (kind == RW and previous % 2):
                    kind = self.order_kind if via_helper else ASSUMED
                steps.append((pair[0], kind, pair[1]))
            previous, via_helper = event, False
        return steps

    def _sort_topologically(self, successors: Sequence[Sequence[int]]) -> list[int] | None:
        """Return each event's position in a topological sort that prefers invocation order, or None if there is a cycle."""
        in_degree = [0] * len(successors)
        for targets in successors:
            for event in targets:
                in_degree[event] += 1
        ready = [(self.priority[event], event) for event, count in enumerate(in_degree) if not count]
        heapify(ready)
        position, count = [0] * len(successors), 0
        while ready:
            _, event = heappop(ready)
            position[event] = count
            count += 1
            for target in successors[event]:
                in_degree[target] -= 1
                if not in_degree[target]:
                    heappush(ready, (self.priority[target], target))
        return position if count == len(successors) else None


def _select_needed_lines(earlier_lines: Sequence[RefutationLine], last_lines: Sequence[RefutationLine]) -> list[RefutationLine]:
    """Return the last lines, preceded by the earlier lines that they depend on."""
    refuted_pairs = {(line.first, line.second) for line in last_lines}
    needed_lines = list(last_lines)
    assumed_orders = {(source, target) for line in last_lines for source, kind, target in line.steps if kind == ASSUMED} - refuted_pairs
    # A line relies only on earlier ones, so one backward pass collects all that are needed.
    for line in reversed(earlier_lines):
        if (line.second, line.first) in assumed_orders:  # this line established that order
            needed_lines.insert(0, line)
            assumed_orders |= {(source, target) for source, kind, target in line.steps if kind == ASSUMED} - {(line.first, line.second)}
    return needed_lines
