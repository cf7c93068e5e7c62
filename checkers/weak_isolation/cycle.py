"""Find the shortest cycle in a strongly connected component, as the witness that a level is violated.

The minimal edge set that decides a level (graph.py) does not give the clearest cycles. Here a whole session can be one step, and an axiom
can be applied to any writer, not only the latest. The minimal edges imply all of these, so the components are the same. A component with
more than MAX_EXHAUSTIVE_SIZE transactions keeps the minimal edges, and its witness is the shortest cycle through one of its first
MAX_STARTS members.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from itertools import combinations

from splitbrain.checkers.transactions.components import cyclic_components
from splitbrain.checkers.weak_isolation.base_order import FIRST, FORCED, SESSION, WR, BaseOrder, EdgeReason, Edges
from splitbrain.checkers.weak_isolation.causes import reaching_bits
from splitbrain.checkers.weak_isolation.graph import Level
from splitbrain.checkers.weak_isolation.reads_from import INITIAL

MAX_EXHAUSTIVE_SIZE, MAX_STARTS = 200, 16
Step = tuple[int, int, EdgeReason]


def find_cyclic_parts(edges: Edges, txn_count: int) -> list[list[int]]:
    """Return the cyclic components, smallest first, each sorted. The initial state appears as INITIAL."""
    # Shift by one so that INITIAL (-1) becomes vertex 0.
    successors: list[list[int]] = [[] for _ in range(txn_count + 1)]
    for source, target in edges:
        successors[source + 1].append(target + 1)
    components = [[vertex - 1 for vertex in component] for component in cyclic_components(successors, txn_count + 1)]
    return sorted(components, key=lambda component: (len(component), component))


def find_shortest_cycle(order: BaseOrder, level: Level, component: Sequence[int], minimal_edges: Edges) -> list[Step]:
    """Return a cycle with the fewest steps in the component, preferring the earliest start. `minimal_edges` are from graph.py."""
    members = set(component)
    edges: Edges = {}
    if len(component) <= MAX_EXHAUSTIVE_SIZE:
        for source, target, reason in _all_edges(order, level, component):
            if source != target:
                edges.setdefault((source, target), reason)
    else:
        edges = {pair: reason for pair, reason in minimal_edges.items() if members.issuperset(pair)}
    successors: dict[int, list[int]] = {number: [] for number in component}
    for source, target in edges:
        successors[source].append(target)
    best: list[int] = []
    for start in component if len(component) <= MAX_EXHAUSTIVE_SIZE else component[:MAX_STARTS]:
        route = _cycle_through(start, successors, len(best) - 1 if best else len(component))
        if route:
            best = route
        if len(best) == 2:
            break
    assert best, "a strongly connected component has a cycle"
    return [(source, target, edges[source, target]) for source, target in zip(best, [*best[1:], best[0]], strict=True)]


def _cycle_through(start: int, successors: dict[int, list[int]], max_steps: int) -> list[int]:
    """Return the vertices of a shortest cycle through `start` with at most `max_steps` steps, or an empty list."""
    parent: dict[int, int] = {}
    frontier, steps = [start], 0
    while frontier and steps < max_steps:
        steps += 1
        reached = []
        for source in frontier:
            for target in successors[source]:
                if target == start:
                    route = [source]
                    while route[-1] != start:
                        route.append(parent[route[-1]])
                    return route[::-1]
                if target not in parent:
                    parent[target] = source
                    reached.append(target)
        frontier = reached
    return []


def _all_edges(order: BaseOrder, level: Level, component: Sequence[int]) -> Iterator[Step]:
    """Yield every edge within a component: reads-from first, then session order, then those that the axiom forces."""
    members = set(component)
    reads = order.reading.reads
    for number in component:
        for read in reads[number] if number != INITIAL else ():
            if read.writer in members:
                yield read.writer, number, EdgeReason(WR, number, read.at)
    for source in component:
        for target in component:
            if source != target and order.precedes(source, target):
                yield source, target, EdgeReason(FIRST if source in (INITIAL, order.first) else SESSION)
    if level == Level.READ_COMMITTED:
        yield from _read_committed_edges(order, members)
    elif level == Level.READ_ATOMIC:
        yield from _read_atomic_edges(order, members)
    elif level == Level.CAUSAL:
        yield from _causal_edges(order, component)


def _read_committed_edges(order: BaseOrder, members: set[int]) -> Iterator[Step]:
    """Yield t2 -> t1 wherever a transaction read from t2, and later read from t1 a key that t2 also writes."""
    for txn in order.members:
        for earlier, later in combinations(order.reading.reads[txn.number], 2):
            if earlier.writer in members and later.writer in members and order.writes(earlier.writer, later.key):
                yield earlier.writer, later.writer, EdgeReason(FORCED, txn.number, later.at, earlier.at)


def _read_atomic_edges(order: BaseOrder, members: set[int]) -> Iterator[Step]:
    """Yield t2 -> t1 wherever a transaction read from t1 a key that t2 also writes, and read from t2 or follows it in a session."""
    writers = _writers_by_key(order, sorted(members))
    for txn in order.members:
        reads = order.reading.reads[txn.number]
        for read in reads:
            if read.writer in members:
                for other in reads:
                    if other.writer in members and order.writes(other.writer, read.key):
                        yield other.writer, read.writer, EdgeReason(FORCED, txn.number, read.at, other.at)
                for writer in writers.get(read.key, ()):
                    if order.precedes(writer, txn.number):
                        yield writer, read.writer, EdgeReason(FORCED, txn.number, read.at)


def _causal_edges(order: BaseOrder, component: Sequence[int]) -> Iterator[Step]:
    """Yield t2 -> t1 wherever a transaction read from t1 a key that t2 also writes, and t2 reaches that transaction."""
    writers = _writers_by_key(order, component)
    bit_of = {number: at for at, number in enumerate(number for number in component if number != INITIAL)}
    reaching = reaching_bits(order, bit_of)
    members = set(component)
    for txn in order.members:
        for read in order.reading.reads[txn.number]:
            if read.writer in members:
                for writer in writers.get(read.key, ()):
                    if reaching[txn.number] >> bit_of[writer] & 1 or order.precedes(writer, txn.number):
                        yield writer, read.writer, EdgeReason(FORCED, txn.number, read.at)


def _writers_by_key(order: BaseOrder, component: Sequence[int]) -> dict[Hashable, list[int]]:
    writers: dict[Hashable, list[int]] = {}
    for number in component:
        for key in order.reading.last[number] if number != INITIAL else ():
            writers.setdefault(key, []).append(number)
    return writers
