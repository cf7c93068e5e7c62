"""Build a small refutation: a set of cycles with at least one for every combination of choices.

The choices are those of choices.py: the order of two chains of versions, the writer that a read saw, and whether a transaction committed.
An `Item` is one unit that can be kept or dropped: a pair of chains, a read with all its possible writers, or an rw edge that depends on
those. An edge's "tag" says which pair prune.py settled to add it, or is CERTAIN.

An invalid verdict names the transactions and the reason for every edge, and unneeded choices only confuse. Each cycle holds under the
choices that added its edges. To minimise the set, each item is dropped in turn and the solver is run again; if the rest is still
contradictory, that item was not needed. Each cycle has the fewest choices and then the fewest edges (incremental_order.py).
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import NamedTuple

from splitbrain.checkers.polygraph.chains import Chain
from splitbrain.checkers.polygraph.choices import ChainOrder, Choices, Committed, Overwritten, ReadFrom
from splitbrain.checkers.polygraph.event_graph import HELPER, START_TO_COMMIT, EdgeReason, EventGraph
from splitbrain.checkers.polygraph.guess import topological_order
from splitbrain.checkers.polygraph.incremental_order import CERTAIN, OrderedGraph
from splitbrain.checkers.polygraph.problem import Read
from splitbrain.checkers.polygraph.prune import PrunedGraph
from splitbrain.checkers.polygraph.solver import CycleClause, Solver
from splitbrain.checkers.transactions.edges import RW, WR

MAX_DROP_ATTEMPTS, TRY_BUDGET = 200, 2_000  # attempts to drop a choice, and conflicts for each; beyond them a witness may not be minimal
MAX_CYCLE_STARTS = 4_000  # the shortest cycle is searched for through at most this many nodes


Item = ChainOrder | Read | Overwritten


class Step(NamedTuple):
    """An edge from transaction `first` to `second`. `kind` is WW, WR, RW, PROCESS, REALTIME or FIRST_TXN.

    `key` and `source` are as in `EdgeReason` in event_graph.py.
    """

    first: int
    kind: int
    second: int
    key: Hashable
    source: int


class ConditionalCycle(NamedTuple):
    """A cycle of steps that exists if all conditions in `when` are met, each given as (choice, whether it is true)."""

    steps: tuple[Step, ...]
    when: tuple[tuple[ChainOrder | ReadFrom | Committed, bool], ...]


class Refutation(NamedTuple):
    """The evidence that no order exists.

    rings   cycles, at least one of which exists under any combination of choices
    reads   the reads whose writer had to be chosen
    chains  the chains that the choices mention, by number
    """

    rings: tuple[ConditionalCycle, ...]
    reads: tuple[Read, ...]
    chains: dict[int, Chain]


def _find_shortest_cycle(
    source: Sequence[int], target: Sequence[int], tag: Sequence[int], outside: frozenset[int]
) -> list[tuple[int, int, int]]:
    """Return the edges (source, target, tag) of a shortest cycle. `outside` are nodes known to be on no cycle."""
    successors: dict[int, list[int]] = {}
    tags: dict[tuple[int, int], int] = {}
    for a, b, edge_tag in zip(source, target, tag):
        if a not in outside and b not in outside:
            successors.setdefault(a, []).append(b)
            # Of parallel edges, prefer a certain one, or else the one settled earliest: those have the largest tags.
            tags[a, b] = max(edge_tag, tags.get((a, b), edge_tag))
    best: list[int] | None = None
    for start in _trim_to_cycles(successors)[:MAX_CYCLE_STARTS]:
        cycle = _cycle_through(successors, start, None if best is None else len(best))
        if cycle is not None:
            best = cycle
    assert best is not None, "what is left after all that can be ordered has a cycle"
    return [(a, b, tags[a, b]) for a, b in zip(best, [*best[1:], best[0]])]


def _trim_to_cycles(successors: dict[int, list[int]]) -> list[int]:
    """Return the sorted nodes that may be on a cycle, by repeatedly removing nodes without outgoing edges."""
    predecessors: dict[int, list[int]] = {}
    out_degree = {node: len(targets) for node, targets in successors.items()}
    for node, targets in successors.items():
        for other in targets:
            predecessors.setdefault(other, []).append(node)
    waiting = [node for node in predecessors if node not in successors]
    while waiting:
        for predecessor in predecessors.get(waiting.pop(), ()):
            out_degree[predecessor] -= 1
            if not out_degree[predecessor]:
                waiting.append(predecessor)
    return sorted(node for node, count in out_degree.items() if count)


def _cycle_through(successors: dict[int, list[int]], start: int, shorter_than: int | None) -> list[int] | None:
    """Return a shortest cycle through `start` if it has fewer than `shorter_than` nodes, else None."""
    parent: dict[int, int] = {}
    layer, length = [start], 1
    while layer and (shorter_than is None or length < shorter_than):
        next_layer: list[int] = []
        for node in layer:
            for other in successors.get(node, ()):
                if other == start:
                    cycle = [node]
                    while cycle[-1] != start:
                        cycle.append(parent[cycle[-1]])
                    return cycle[::-1]
                if other not in parent:
                    parent[other] = node
                    next_layer.append(other)
        layer, length = next_layer, length + 1
    return None


def refute_pruned(pruned: PrunedGraph) -> Refutation:
    """Return the refutation when pruning found a cycle, or a pair for which neither order is possible."""
    events = pruned.events
    # Collect the pairs that the contradiction rests on, and let the solver derive it again from only those.
    if pruned.dead is not None:
        a, b = pruned.dead
        next_round = pruned.settled[-1].round + 1 if pruned.settled else 1
        tags = [tag for pair in ((a, b), (b, a)) for tag in pruned.forbidding_path(*pair, next_round)]
        return _minimize(events, [_chain_order(a, b), *_settled_choices(pruned, tags)])
    edges = _find_shortest_cycle(pruned.source, pruned.target, pruned.tag, frozenset(pruned.order))
    tags = [tag for _, _, tag in edges]
    if all(tag == CERTAIN for tag in tags):
        return Refutation((ConditionalCycle(tuple(_to_steps(events, edges, None)), ()),), (), {})
    return _minimize(events, _settled_choices(pruned, tags))


def refute_choices(choices: Choices, pruned: PrunedGraph) -> Refutation:
    """Return the refutation when the solver found the choices contradictory."""
    assert choices.search.failed is not None
    cycles = [clause for clause in map(choices.search.clauses.__getitem__, choices.search.failed) if isinstance(clause, CycleClause)]
    tags = [literal for cycle in cycles for _, _, literal in cycle.edges if literal < 0]
    return _minimize(choices.events, list(dict.fromkeys([*_settled_choices(pruned, tags), *_used_choices(choices)])))


def _settled_choices(pruned: PrunedGraph, tags: Iterable[int]) -> list[Item]:
    return [_chain_order(pair.first, pair.second) for pair in pruned.supporting_pairs(tags)]


def _chain_order(a: Chain, b: Chain) -> ChainOrder:
    return ChainOrder(min(a.number, b.number), max(a.number, b.number))


def _minimize(events: EventGraph, items: list[Item]) -> Refutation:
    """Drop the choices that the contradiction does not need, and express it in terms of transactions."""
    # Start from the certain edges alone, so that every other edge in the result comes from an explicit choice.
    order = topological_order(len(events.txn), events.source, events.target)
    graph = OrderedGraph(order, events.source, events.target, [CERTAIN] * len(events.source))
    choices = _solve_subset(events, graph, items, None)
    assert choices is not None, "what contradicted itself contradicts itself again"
    items, tries = _used_choices(choices), 0
    for item in list(items):
        if tries == MAX_DROP_ATTEMPTS:
            break
        # An earlier drop may have removed this item too, since only the items that the new contradiction uses are kept.
        if item in items:
            tries += 1
            smaller = _solve_subset(events, graph, [other for other in items if other != item], TRY_BUDGET)
            if smaller is not None:
                choices, items = smaller, _used_choices(smaller)
    return _build_refutation(choices)


def _used_choices(choices: Choices) -> list[Item]:
    """Return the choices that the contradiction depends on, in the order in which they were created."""
    assert choices.search.failed is not None
    used: set[int] = set()
    for clause in choices.search.failed:
        used.update(literal >> 1 for literal in choices.search.clauses[clause])
    items: dict[Item, None] = {}
    for number in sorted(used):
        choice = choices.all[number]
        if isinstance(choice, ReadFrom):
            items[_find_read(choices, choice)] = None
        elif not isinstance(choice, Committed):
            items[choice] = None
    return list(items)


def _find_read(choices: Choices, saw: ReadFrom) -> Read:
    return next(read for read in choices.events.problem.reads[saw.reader] if read.key == saw.key)


def _solve_subset(events: EventGraph, graph: OrderedGraph, items: Sequence[Item], budget: int | None) -> Choices | None:
    """Solve with only these choices. Return them if they are contradictory, or None if they are not or the budget runs out."""
    graph.truncate_edges(graph.sure)
    subset, chains = Choices(events, graph), events.chains.all
    for item in items:
        if isinstance(item, Read):
            subset.add_read_choice(item)
    for item in items:
        if isinstance(item, ChainOrder):
            subset.order_literal(chains[item.first], chains[item.second])
    for item in items:
        # Such an edge follows from other choices, so it can be added only if those were kept.
        if isinstance(item, Overwritten) and item.saw in subset.number and _has_required_order(subset, item):
            subset.add_overwritten(item.saw, item.writer)
    return subset if subset.search.run(budget) is False else None


def _has_required_order(choices: Choices, item: Overwritten) -> bool:
    """Return whether the order of chains that this edge depends on, if any, is among the choices."""
    chain_order = choices.required_order(item)
    return chain_order is None or chain_order in choices.number


def _build_refutation(choices: Choices) -> Refutation:
    """Express the solver's contradiction as cycles between transactions, each with the choices under which it exists."""
    cycles: list[ConditionalCycle] = []
    chains: dict[int, Chain] = {}
    for clause in _minimal_cycles(choices):
        conditions: dict[tuple[ChainOrder | ReadFrom | Committed, bool], None] = {}
        for literal in sorted({literal for _, _, literal in clause.edges if literal != CERTAIN}):
            # Name the choices behind each edge. An even literal means that the choice is true.
            for cause in choices.underlying_literals(literal):
                choice = choices.all[cause >> 1]
                assert not isinstance(choice, Overwritten)
                conditions[choice, not cause & 1] = None
                if isinstance(choice, ChainOrder):
                    chains |= {chain: choices.events.chains.all[chain] for chain in choice}
        cycles.append(ConditionalCycle(tuple(_to_steps(choices.events, clause.edges, choices)), tuple(conditions)))
    reads = dict.fromkeys(_find_read(choices, choice) for choice in choices.all if isinstance(choice, ReadFrom))
    return Refutation(tuple(cycles), tuple(reads), chains)


def _minimal_cycles(choices: Choices) -> list[CycleClause]:
    """Return the cycles of the contradiction, without those that it does not need."""
    full_solver = choices.search
    assert full_solver.failed is not None
    input_clauses = [
        clause
        for clause, learned in zip(full_solver.clauses, full_solver.derived_from)
        if not learned and not isinstance(clause, CycleClause)
    ]
    cycles = [clause for clause in map(full_solver.clauses.__getitem__, full_solver.failed) if isinstance(clause, CycleClause)]
    for cycle in list(cycles):
        remaining = [other for other in cycles if other is not cycle]
        # A solver without a graph tests whether the remaining clauses are contradictory on their own.
        solver = Solver(OrderedGraph([], [], [], []), lambda _: False)
        for _ in full_solver.value:
            solver.add_variable()
        for clause in [*input_clauses, *remaining]:
            solver.add_clause(list(clause))
        if solver.run(TRY_BUDGET) is False:
            cycles = remaining
    return cycles


def _to_steps(events: EventGraph, edges: Sequence[tuple[int, int, int]], choices: Choices | None) -> list[Step]:
    """Convert edges between events to steps between transactions.

    A path through helpers becomes one step, and an edge from a transaction's start to its commit becomes none.
    """
    # A certain edge may have several reasons. Take the one with the smallest kind.
    certain_reasons: dict[tuple[int, int], EdgeReason] = {}
    certain_edges = {edge[:2] for edge in edges if edge[2] == CERTAIN}
    for source, target, reason in zip(events.source, events.target, events.why):
        if (source, target) in certain_edges and (
            (source, target) not in certain_reasons or reason.kind < certain_reasons[source, target].kind
        ):
            certain_reasons[source, target] = reason
    # Begin at a transaction, so that no path through helpers is cut in two.
    first_edge = next(i for i, edge in enumerate(edges) if events.txn[edge[0]] != HELPER)
    steps: list[Step] = []
    first = events.txn[edges[first_edge][0]]
    for source, target, literal in [*edges[first_edge:], *edges[:first_edge]]:
        second = events.txn[target]
        reason = certain_reasons[source, target] if literal == CERTAIN else _edge_reason(choices, source, target, literal)
        if second != HELPER:
            if reason.kind != START_TO_COMMIT:
                steps.append(Step(first, reason.kind, second, reason.key, reason.source))
            first = second
    lowest = min(range(len(steps)), key=lambda i: steps[i].first)
    return steps[lowest:] + steps[:lowest]


def _edge_reason(choices: Choices | None, source: int, target: int, literal: int) -> EdgeReason:
    """Return the reason for an edge that a literal added."""
    assert choices is not None
    choice = choices.all[literal >> 1]
    if isinstance(choice, ChainOrder):
        a, b = (choices.events.chains.all[chain] for chain in choice)
        pair = (b, a) if literal & 1 else (a, b)
        return next(reason for s, t, reason in choices.events.edges_if_before(*pair) if (s, t) == (source, target))
    if isinstance(choice, ReadFrom):
        return EdgeReason(WR, choice.key, choice.writer)
    assert isinstance(choice, Overwritten)
    return EdgeReason(RW, choice.saw.key, choice.saw.writer)
