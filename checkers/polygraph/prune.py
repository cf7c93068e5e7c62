"""Find, in bulk, the pairs of chains whose order is already forced.

A chain is a run of versions of a key whose order is certain (chains.py). A pair of chains of one key is "settled" once its order is known,
and "open" until then. The search would settle these pairs one by one. A transitive closure settles nine in ten of them in a tenth of a
second.

Idea: if the edges of "a before b" would close a cycle with certain edges, then b precedes a, and those edges become certain too. This is
repeated in rounds. Invariant: every added edge holds in every valid order, and depends only on pairs settled in earlier rounds, so it can
be explained without circularity.

Example: A and B both write x without reading it, and B reads y from A. "B before A" would close a cycle with that wr edge, so A's x comes
first, and its readers precede B.

Reachability is stored as bits of integers, only for the four "end nodes" of each chain (see `end_nodes`). Many pairs are tested with numpy.

Source: Tan et al., Cobra, OSDI 2020 (pruning).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from splitbrain.checkers.polygraph.chains import Chain
from splitbrain.checkers.polygraph.event_graph import EventGraph
from splitbrain.checkers.polygraph.guess import topological_order

if TYPE_CHECKING:
    import numpy as np

MAX_PAIRS = 4_000_000  # with more pairs, or more bits, pruning is skipped and the search decides them
MAX_BITS = 1 << 31
MAX_PLAIN_PAIRS = 3_000  # up to this many pairs plain Python is faster than importing numpy
MIN_PROGRESS_RATIO = 20  # continue while a round settles at least one in 20 open pairs, or any if few are open


class SettledPair(NamedTuple):
    """A pair of chains whose order was forced in the given round: `first` precedes `second`."""

    first: Chain
    second: Chain
    round: int


class PrunedGraph:
    """The certain edges of `events` together with those of the settled pairs.

    source, target, tag  per edge; tag is -1 for an edge of `events`, else -2 - the index of its pair in `settled`
    order                the nodes in topological order; some are missing if the edges have a cycle
    dead                 a pair for which neither order is possible, or None
    """

    def __init__(self, events: EventGraph) -> None:
        self.events = events
        self.source, self.target = list(events.source), list(events.target)
        self.tag = [-1] * len(self.source)
        self.settled: list[SettledPair] = []
        self.dead: tuple[Chain, Chain] | None = None
        self.order = topological_order(len(events.txn), self.source, self.target)
        chains_per_key = [chains for chains in events.chains.by_key.values() if len(chains) > 1]
        candidates = [chain for chains in chains_per_key for chain in chains]
        pairs = sum(len(chains) ** 2 // 2 for chains in chains_per_key)
        if pairs and pairs <= MAX_PAIRS and len(self.order) == len(events.txn) and 4 * len(candidates) * len(events.txn) <= MAX_BITS:
            self._run(_list_pairs(chains_per_key) if pairs <= MAX_PLAIN_PAIRS else ArrayPairs(events, candidates), candidates)

    def _run(self, pairs: PlainPairs | ArrayPairs, candidates: Sequence[Chain]) -> None:
        """Run rounds while they settle enough pairs."""
        round_number = 0
        while True:
            round_number += 1
            result = pairs.run_round(Closure(self, candidates))
            if result.dead is not None:
                self.dead = result.dead
                return
            for pair, edges in result.news:
                for source, target in edges:
                    self.source.append(source)
                    self.target.append(target)
                    self.tag.append(-2 - len(self.settled))
                self.settled.append(SettledPair(*pair, round_number))
            if not result.news:
                return
            self.order = topological_order(len(self.events.txn), self.source, self.target)
            # Stop if the new edges close a cycle, or if many pairs are open and this round settled too few to be worth another.
            if len(self.order) < len(self.events.txn) or (
                result.left > MAX_PLAIN_PAIRS and len(result.news) * MIN_PROGRESS_RATIO < result.left
            ):
                return

    def supporting_pairs(self, tags: Iterable[int]) -> list[SettledPair]:
        """Return the settled pairs behind these edge tags and all pairs that they depend on, in the order in which they were settled."""
        pair_indices = {-2 - tag for tag in tags if tag < -1}
        waiting = sorted(pair_indices)
        while waiting:
            # A pair was settled because a path ruled out its opposite order. The pairs on that path are needed too.
            pair = self.settled[waiting.pop()]
            for tag in self.forbidding_path(pair.second, pair.first, pair.round):
                if tag < -1 and -2 - tag not in pair_indices:
                    pair_indices.add(-2 - tag)
                    waiting.append(-2 - tag)
        return [self.settled[number] for number in sorted(pair_indices)]

    def forbidding_path(self, first: Chain, second: Chain, round_limit: int) -> list[int]:
        """Return the edge tags of a shortest path that rules out `first` preceding `second`, using only rounds before `round_limit`."""
        successors: dict[int, list[tuple[int, int]]] = {}
        for source, target, tag in zip(self.source, self.target, self.tag):
            if tag == -1 or self.settled[-2 - tag].round < round_limit:
                successors.setdefault(source, []).append((target, tag))
        # The order is ruled out if one of its edges has a path back from its target to its source.
        paths = [_find_path_tags(successors, target, source) for source, target, _ in self.events.edges_if_before(first, second)]
        return min((path for path in paths if path is not None), key=len)


def _find_path_tags(successors: dict[int, list[tuple[int, int]]], start: int, end: int) -> list[int] | None:
    """Return the edge tags of a shortest path, [] from a node to itself, or None if there is no path."""
    parent: dict[int, tuple[int, int]] = {}
    layer = [start]
    while layer and end != start and end not in parent:
        next_layer = []
        for node in layer:
            for other, tag in successors.get(node, ()):
                if other not in parent:
                    parent[other] = (node, tag)
                    next_layer.append(other)
        layer = next_layer
    if end != start and end not in parent:
        return None
    tags = []
    while end != start:
        end, tag = parent[end]
        tags.append(tag)
    return tags


class Closure:
    """Reachability between the end nodes of chains.

    column  end node -> its bit
    reach   per node: the bits of the end nodes that it reaches, including itself
    place   end node -> its position in the topological order
    """

    def __init__(self, pruned: PrunedGraph, chains: Iterable[Chain]) -> None:
        self.events = pruned.events
        self.column: dict[int, int] = {}
        for chain in chains:
            for node in end_nodes(self.events, chain):
                self.column.setdefault(node, len(self.column))
        successors: list[list[int]] = [[] for _ in range(len(self.events.txn))]
        for source, target in zip(pruned.source, pruned.target):
            successors[source].append(target)
        self.reach = [0] * len(successors)
        self.place = {node: place for place, node in enumerate(pruned.order) if node in self.column}
        # In reverse topological order, the bits of all successors are complete before a node needs them.
        for node in reversed(pruned.order):
            bits = 1 << self.column[node] if node in self.column else 0
            for successor in successors[node]:
                bits |= self.reach[successor]
            self.reach[node] = bits

    def reaches(self, source: int, target: int) -> bool:
        """Return whether `source` reaches `target`."""
        return bool(self.reach[source] >> self.column[target] & 1)


def end_nodes(events: EventGraph, chain: Chain) -> tuple[int, int, int, int]:
    """Return a chain's end nodes: the start and commit of its first writer, the commit of its last, and its readers' node.

    Without readers, the last commit is repeated.
    """
    last_commit = events.commit[chain.last]
    return events.start[chain.head], events.commit[chain.head], last_commit, events.readers.get(chain.number, last_commit)


class RoundResult(NamedTuple):
    """The result of one round.

    dead  a pair for which neither order is possible, or None
    news  the newly settled pairs, earlier chain first, each with those of its edges that were not already implied
    left  the number of pairs that are still open
    """

    dead: tuple[Chain, Chain] | None
    news: list[tuple[tuple[Chain, Chain], list[tuple[int, int]]]]
    left: int


def _list_pairs(chains_per_key: Iterable[Sequence[Chain]]) -> PlainPairs:
    """Return all pairs of chains of each key. An initial chain certainly comes first, so it is in no pair."""
    return PlainPairs([(a, b) for chains in chains_per_key for i, a in enumerate(chains) if not a.initial for b in chains[i + 1 :]])


class PlainPairs:
    """The open pairs, tested in plain Python."""

    def __init__(self, pairs: list[tuple[Chain, Chain]]) -> None:
        self._pairs = pairs

    def run_round(self, closure: Closure) -> RoundResult:
        """Check all remaining pairs once."""
        still_open: list[tuple[Chain, Chain]] = []
        newly_settled: list[tuple[tuple[Chain, Chain], list[tuple[int, int]]]] = []
        for pair in self._pairs:
            # An order remains possible unless one of its edges would close a cycle.
            possible_orders = [
                order
                for order in (pair, pair[::-1])
                if not any(closure.reaches(t, s) for s, t, _ in closure.events.edges_if_before(*order))
            ]
            if not possible_orders:
                return RoundResult(pair, [], 0)
            if len(possible_orders) == 2:
                still_open.append(pair)
                continue
            edges = [(s, t) for s, t, _ in closure.events.edges_if_before(*possible_orders[0]) if not closure.reaches(s, t)]
            if edges:
                newly_settled.append((possible_orders[0], edges))
        self._pairs = still_open
        return RoundResult(None, newly_settled, len(still_open))


class ArrayPairs:
    """The open pairs, tested with numpy. Pair i is (chains[_a[i]], chains[_b[i]]).

    _ends    the four end nodes of each chain, one row for each kind
    _read    per chain: whether it has readers
    _starts  per key: the index of its first chain
    _known   per key: a matrix of the orders settled so far
    """

    def __init__(self, events: EventGraph, chains: Sequence[Chain]) -> None:
        import numpy as np

        self._chains = chains
        self._ends = np.array([end_nodes(events, chain) for chain in chains]).T
        self._read = np.array([chain.number in events.readers for chain in chains])
        firsts, seconds, first_chain = [], [], 0
        self._starts: list[int] = []
        self._known: list[np.ndarray] = []
        while first_chain < len(chains):
            count = len(events.chains.by_key[chains[first_chain].key])
            # All pairs of this key's chains, except those with an initial chain, which certainly comes first.
            a, b = np.triu_indices(count, 1)
            keep = a >= int(chains[first_chain].initial)
            firsts.append(a[keep] + first_chain)
            seconds.append(b[keep] + first_chain)
            self._starts.append(first_chain)
            self._known.append(np.zeros((count, count), np.bool_))
            first_chain += count
        self._a, self._b = np.concatenate(firsts), np.concatenate(seconds)

    def run_round(self, closure: Closure) -> RoundResult:
        """Check all remaining pairs once."""
        import numpy as np

        # Copy the bit sets into a byte matrix, one row per end node, so that all pairs can be tested at once.
        width = (len(closure.column) + 7) // 8
        joined = b"".join(closure.reach[node].to_bytes(width, "little") for node in closure.column)
        rows = np.frombuffer(joined, np.uint8).reshape(len(closure.column), width)
        column = np.zeros(int(self._ends.max()) + 1, np.int64)
        column[list(closure.column)] = list(closure.column.values())
        head_start, head_commit, last_commit, readers = column[self._ends]

        def reach(source: np.ndarray, target: np.ndarray) -> np.ndarray:
            return np.asarray((rows[source, target >> 3] >> (target & 7).astype(np.uint8) & 1) != 0)

        a, b = self._a, self._b
        # "a before b" is impossible if its ww edge or its rw edge would close a cycle.
        ab_impossible = reach(head_start[b], last_commit[a]) | (self._read[a] & reach(head_commit[b], readers[a]))
        ba_impossible = reach(head_start[a], last_commit[b]) | (self._read[b] & reach(head_commit[a], readers[b]))
        if (dead := np.flatnonzero(ab_impossible & ba_impossible)).size:
            return RoundResult((self._chains[a[dead[0]]], self._chains[b[dead[0]]]), [], 0)
        is_settled = ab_impossible | ba_impossible
        first, second = np.where(ba_impossible, a, b)[is_settled], np.where(ba_impossible, b, a)[is_settled]
        # Add only the edges that the graph and the other settled pairs do not already imply.
        needs_ww_edge = ~reach(last_commit[first], head_start[second])
        needs_rw_edge = self._read[first] & ~reach(readers[first], head_commit[second])
        needs_edges = self._is_direct(first, second, closure) & (needs_ww_edge | needs_rw_edge)
        newly_settled = []
        for i in np.flatnonzero(needs_edges):
            x, y = int(first[i]), int(second[i])
            edges = [(int(self._ends[2, x]), int(self._ends[0, y]))] if needs_ww_edge[i] else []
            edges += [(int(self._ends[3, x]), int(self._ends[1, y]))] if needs_rw_edge[i] else []
            newly_settled.append(((self._chains[x], self._chains[y]), edges))
        self._a, self._b = a[~is_settled], b[~is_settled]
        return RoundResult(None, newly_settled, len(self._a))

    def _is_direct(self, first: np.ndarray, second: np.ndarray, closure: Closure) -> np.ndarray:
        """Return a mask of the settled pairs that do not follow from two others through a chain between them in the current order."""
        import numpy as np

        starts = np.array(self._starts)
        key_of_pair = np.searchsorted(starts, first, side="right") - 1
        direct = np.ones(len(first), np.bool_)
        for number in np.unique(key_of_pair):
            pairs_of_key = np.flatnonzero(key_of_pair == number)
            settled_matrix, start = self._known[number], self._starts[number]
            settled_matrix[first[pairs_of_key] - start, second[pairs_of_key] - start] = True
            places = np.array([closure.place[int(node)] for node in self._ends[0, start : start + len(settled_matrix)]])
            by_place = np.argsort(places)
            rank = np.argsort(by_place)
            # The square of this matrix counts the two-step paths, and a pair with such a path needs no edges of its own.
            upward = np.triu(settled_matrix[np.ix_(by_place, by_place)], 1).astype(np.float32)
            direct[pairs_of_key] = (upward @ upward)[rank[first[pairs_of_key] - start], rank[second[pairs_of_key] - start]] == 0
        return direct
