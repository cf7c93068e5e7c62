"""Build a small refutation: a set of cycles with at least one for every combination of choices.

An invalid verdict names the transactions and the reason for every edge, and unneeded choices only confuse. Each cycle holds under the
choices that added its edges. To minimise the set, each choice is dropped in turn and the solver is run again; if the rest is still
contradictory, that choice was not needed. Each cycle has the fewest choices and then the fewest edges (ordered.py).
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import NamedTuple

from splitbrain.checkers.serial.chains import Chain
from splitbrain.checkers.serial.choices import Before, Choices, Committed, Overwritten, Saw
from splitbrain.checkers.serial.events import HELPER, INSIDE, Events, Why
from splitbrain.checkers.serial.guess import cycle_free_order
from splitbrain.checkers.serial.ordered import SURE, Ordered
from splitbrain.checkers.serial.problem import Read
from splitbrain.checkers.serial.prune import Pruned
from splitbrain.checkers.serial.search import Cycle, Search
from splitbrain.checkers.transactions.edges import RW, WR

TRIES, TRY_BUDGET = 200, 2_000  # attempts to drop a choice, and conflicts for each; beyond them a witness may not be minimal
NEAR = 4_000  # the shortest cycle is searched for through at most this many nodes


Item = Before | Read | Overwritten


class Step(NamedTuple):
    """An edge between transactions. `kind` is ww, wr, rw, process, realtime or `FIRST`; `key` and `source` are as in events.py."""

    first: int
    kind: int
    second: int
    key: Hashable
    source: int


class Ring(NamedTuple):
    """A cycle of steps that exists if all conditions in `when` are met, each given as (choice, whether it is true)."""

    steps: tuple[Step, ...]
    when: tuple[tuple[Before | Saw | Committed, bool], ...]


class Refutation(NamedTuple):
    """The evidence that no order exists.

    rings   cycles, at least one of which exists under any combination of choices
    reads   the reads whose writer had to be chosen
    chains  the chains that the choices mention, by number
    """

    rings: tuple[Ring, ...]
    reads: tuple[Read, ...]
    chains: dict[int, Chain]


def _shortest(source: Sequence[int], target: Sequence[int], tag: Sequence[int], outside: frozenset[int]) -> list[tuple[int, int, int]]:
    """Return the edges (source, target, tag) of a shortest cycle. `outside` are nodes known to be on no cycle."""
    out: dict[int, list[int]] = {}
    tags: dict[tuple[int, int], int] = {}
    for a, b, mark in zip(source, target, tag):
        if a not in outside and b not in outside:
            out.setdefault(a, []).append(b)
            tags[a, b] = max(mark, tags.get((a, b), mark))
    best: list[int] | None = None
    for start in _core(out)[:NEAR]:
        cycle = _ring_through(out, start, None if best is None else len(best))
        if cycle is not None:
            best = cycle
    assert best is not None, "what is left after all that can be ordered has a cycle"
    return [(a, b, tags[a, b]) for a, b in zip(best, [*best[1:], best[0]])]


def _core(out: dict[int, list[int]]) -> list[int]:
    """Return the sorted nodes that may be on a cycle, by repeatedly removing nodes without outgoing edges."""
    into: dict[int, list[int]] = {}
    left = {node: len(following) for node, following in out.items()}
    for node, following in out.items():
        for other in following:
            into.setdefault(other, []).append(node)
    waiting = [node for node in into if node not in out]
    while waiting:
        for before in into.get(waiting.pop(), ()):
            left[before] -= 1
            if not left[before]:
                waiting.append(before)
    return sorted(node for node, count in left.items() if count)


def _ring_through(out: dict[int, list[int]], start: int, shorter_than: int | None) -> list[int] | None:
    """Return a shortest cycle through `start` if it has fewer than `shorter_than` nodes, else None."""
    parent: dict[int, int] = {}
    layer, length = [start], 1
    while layer and (shorter_than is None or length < shorter_than):
        following: list[int] = []
        for node in layer:
            for other in out.get(node, ()):
                if other == start:
                    cycle = [node]
                    while cycle[-1] != start:
                        cycle.append(parent[cycle[-1]])
                    return cycle[::-1]
                if other not in parent:
                    parent[other] = node
                    following.append(other)
        layer, length = following, length + 1
    return None


def refute_settled(pruned: Pruned) -> Refutation:
    """Return the refutation when pruning found a cycle, or a pair for which neither order is possible."""
    events = pruned.events
    if pruned.dead is not None:
        a, b = pruned.dead
        last = pruned.settled[-1].round + 1 if pruned.settled else 1
        tags = [tag for pair in ((a, b), (b, a)) for tag in pruned.forbidding_path(*pair, last)]
        return _minimal(events, [_before(a, b), *_settled(pruned, tags)])
    edges = _shortest(pruned.source, pruned.target, pruned.tag, frozenset(pruned.order))
    tags = [tag for _, _, tag in edges]
    if all(tag == SURE for tag in tags):
        return Refutation((Ring(tuple(_steps(events, edges, None)), ()),), (), {})
    return _minimal(events, _settled(pruned, tags))


def refute(choices: Choices, pruned: Pruned) -> Refutation:
    """Return the refutation when the solver found the choices contradictory."""
    assert choices.search.failed is not None
    cycles = [clause for clause in map(choices.search.clauses.__getitem__, choices.search.failed) if isinstance(clause, Cycle)]
    tags = [literal for cycle in cycles for _, _, literal in cycle.edges if literal < 0]
    return _minimal(choices.events, list(dict.fromkeys([*_settled(pruned, tags), *_items(choices)])))


def _settled(pruned: Pruned, tags: Iterable[int]) -> list[Item]:
    return [_before(one.first, one.second) for one in pruned.supporting_pairs(tags)]


def _before(a: Chain, b: Chain) -> Before:
    return Before(min(a.number, b.number), max(a.number, b.number))


def _minimal(events: Events, items: list[Item]) -> Refutation:
    """Drop the choices that the contradiction does not need, and express it in terms of transactions."""
    order = cycle_free_order(len(events.txn), events.source, events.target)
    graph = Ordered(order, events.source, events.target, [SURE] * len(events.source))
    choices = _again(events, graph, items, None)
    assert choices is not None, "what contradicted itself contradicts itself again"
    items, tries = _items(choices), 0
    for item in list(items):
        if tries == TRIES:
            break
        if item in items:
            tries += 1
            smaller = _again(events, graph, [other for other in items if other != item], TRY_BUDGET)
            if smaller is not None:
                choices, items = smaller, _items(smaller)
    return _told(choices)


def _items(choices: Choices) -> list[Item]:
    """Return the choices that the contradiction depends on, in the order in which they were created."""
    assert choices.search.failed is not None
    used: set[int] = set()
    for clause in choices.search.failed:
        used.update(literal >> 1 for literal in choices.search.clauses[clause])
    items: dict[Item, None] = {}
    for number in sorted(used):
        choice = choices.all[number]
        if isinstance(choice, Saw):
            items[_read(choices, choice)] = None
        elif not isinstance(choice, Committed):
            items[choice] = None
    return list(items)


def _read(choices: Choices, saw: Saw) -> Read:
    return next(read for read in choices.events.problem.reads[saw.reader] if read.key == saw.key)


def _again(events: Events, graph: Ordered, items: Sequence[Item], budget: int | None) -> Choices | None:
    """Solve with only these choices. Return them if they are contradictory, or None if they are not or the budget runs out."""
    graph.truncate_edges(graph.sure)
    fresh, chains = Choices(events, graph), events.chains.all
    for item in items:
        if isinstance(item, Read):
            fresh.add_read_choice(item)
    for item in items:
        if isinstance(item, Before):
            fresh.order_literal(chains[item.first], chains[item.second])
    for item in items:
        if isinstance(item, Overwritten) and item.saw in fresh.number and _caused(fresh, item):
            fresh.add_overwritten(item.saw, item.writer)
    return fresh if fresh.search.run(budget) is False else None


def _caused(choices: Choices, item: Overwritten) -> bool:
    """Return whether the order of chains that this edge depends on, if any, is among the choices."""
    before = choices.required_order(item)
    return before is None or before in choices.number


def _told(choices: Choices) -> Refutation:
    rings: list[Ring] = []
    chains: dict[int, Chain] = {}
    for clause in _needed(choices):
        when: dict[tuple[Before | Saw | Committed, bool], None] = {}
        for literal in sorted({literal for _, _, literal in clause.edges if literal != SURE}):
            for cause in choices.underlying_literals(literal):
                choice = choices.all[cause >> 1]
                assert not isinstance(choice, Overwritten)
                when[choice, not cause & 1] = None
                if isinstance(choice, Before):
                    chains |= {chain: choices.events.chains.all[chain] for chain in choice}
        rings.append(Ring(tuple(_steps(choices.events, clause.edges, choices)), tuple(when)))
    reads = dict.fromkeys(_read(choices, choice) for choice in choices.all if isinstance(choice, Saw))
    return Refutation(tuple(rings), tuple(reads), chains)


def _needed(choices: Choices) -> list[Cycle]:
    """Return the cycles of the contradiction, without those that it does not need."""
    search = choices.search
    assert search.failed is not None
    given = [clause for clause, learned in zip(search.clauses, search.derived_from) if not learned and not isinstance(clause, Cycle)]
    cycles = [clause for clause in map(search.clauses.__getitem__, search.failed) if isinstance(clause, Cycle)]
    for cycle in list(cycles):
        remaining = [other for other in cycles if other is not cycle]
        # A solver without a graph tests whether the remaining clauses are contradictory on their own.
        solver = Search(Ordered([], [], [], []), lambda _: False)
        for _ in search.value:
            solver.add_variable()
        for clause in [*given, *remaining]:
            solver.add_clause(list(clause))
        if solver.run(TRY_BUDGET) is False:
            cycles = remaining
    return cycles


def _steps(events: Events, edges: Sequence[tuple[int, int, int]], choices: Choices | None) -> list[Step]:
    """Convert edges between events to steps between transactions.

    A path through helpers becomes one step, and an edge from a transaction's start to its commit becomes none.
    """
    sure: dict[tuple[int, int], Why] = {}
    wanted = {edge[:2] for edge in edges if edge[2] == SURE}
    for source, target, why in zip(events.source, events.target, events.why):
        if (source, target) in wanted and ((source, target) not in sure or why.kind < sure[source, target].kind):
            sure[source, target] = why
    at = next(i for i, edge in enumerate(edges) if events.txn[edge[0]] != HELPER)
    steps: list[Step] = []
    first = events.txn[edges[at][0]]
    for source, target, literal in [*edges[at:], *edges[:at]]:
        second = events.txn[target]
        why = sure[source, target] if literal == SURE else _why(choices, source, target, literal)
        if second != HELPER:
            if why.kind != INSIDE:
                steps.append(Step(first, why.kind, second, why.key, why.source))
            first = second
    lowest = min(range(len(steps)), key=lambda i: steps[i].first)
    return steps[lowest:] + steps[:lowest]


def _why(choices: Choices | None, source: int, target: int, literal: int) -> Why:
    assert choices is not None
    choice = choices.all[literal >> 1]
    if isinstance(choice, Before):
        a, b = (choices.events.chains.all[chain] for chain in choice)
        pair = (b, a) if literal & 1 else (a, b)
        return next(why for s, t, why in choices.events.edges_if_before(*pair) if (s, t) == (source, target))
    if isinstance(choice, Saw):
        return Why(WR, choice.key, choice.writer)
    assert isinstance(choice, Overwritten)
    return Why(RW, choice.saw.key, choice.saw.writer)
