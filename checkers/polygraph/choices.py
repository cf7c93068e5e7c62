"""The open choices as SAT variables: which of two chains comes first, which writer a read saw, which optional transactions committed.

A chain is a run of versions of a key whose order is certain (chains.py). An optional transaction has an unknown outcome and need not have
committed (problem.py). Variable v has the literals 2v (true) and 2v + 1 (false), and each literal can add edges to the graph (solver.py).

A history has millions of pairs but a search needs few, so a variable is created only where an order turned out to be wrong. A reader of w's
version precedes every writer that follows w. That edge depends on two choices, so it gets a variable of its own, which they imply.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import NamedTuple

from splitbrain.checkers.polygraph.chains import Chain
from splitbrain.checkers.polygraph.event_graph import EventGraph
from splitbrain.checkers.polygraph.incremental_order import OrderedGraph
from splitbrain.checkers.polygraph.problem import START, Read
from splitbrain.checkers.polygraph.solver import Solver, negated


class ChainOrder(NamedTuple):
    """The choice that chain `first` precedes chain `second`. If it is false, the opposite order holds."""

    first: int
    second: int


class ReadFrom(NamedTuple):
    """The choice that the reader saw the writer's version of the key."""

    reader: int
    key: Hashable
    writer: int


class Committed(NamedTuple):
    """The choice that an optional transaction committed."""

    txn: int


class Overwritten(NamedTuple):
    """The edge by which a reader starts before `writer` commits, since `writer` overwrote what it saw. One or two choices imply it."""

    saw: ReadFrom
    writer: int


Choice = ChainOrder | ReadFrom | Committed | Overwritten


class Choices:
    """The choices and their variables, created on first use. `all` lists the choices by variable, and `number` is its inverse."""

    def __init__(self, events: EventGraph, graph: OrderedGraph) -> None:
        self.events, self.graph = events, graph
        self.search = Solver(graph, self._preferred_value)
        self.all: list[Choice] = []
        self.number: dict[Choice, int] = {}

    def _add_variable(self, choice: Choice, when_true: list[tuple[int, int]], when_false: list[tuple[int, int]]) -> int:
        variable = self.search.add_variable(when_true, when_false)
        self.all.append(choice)
        self.number[choice] = variable
        return variable

    def chosen_outcome(self, txn: int) -> bool | None:
        """Return whether an optional transaction was chosen to commit, or None if that is not a variable yet."""
        variable = self.number.get(Committed(txn))
        return None if variable is None else self.search.value[variable] == 1

    def order_literal(self, a: Chain, b: Chain) -> int:
        """Return the literal for "a precedes b"."""
        # One variable serves both orders of a pair. It is true if the chain with the smaller number comes first.
        first, second = (a, b) if a.number < b.number else (b, a)
        choice = ChainOrder(first.number, second.number)
        variable = self.number.get(choice)
        if variable is None:
            edges_if_true = [edge[:2] for edge in self.events.edges_if_before(first, second)]
            edges_if_false = [edge[:2] for edge in self.events.edges_if_before(second, first)]
            variable = self._add_variable(choice, edges_if_true, edges_if_false)
        return 2 * variable + (first is not a)

    def commit_literal(self, txn: int) -> int | None:
        """Return the literal for "txn committed", or None if the transaction is not optional."""
        if txn not in self.events.problem.optional:
            return None
        variable = self.number.get(Committed(txn))
        return 2 * (self._add_variable(Committed(txn), [], []) if variable is None else variable)

    def add_read_choice(self, read: Read) -> bool:
        """Add the choice of which writer a read saw. Return False if it exists already."""
        if ReadFrom(read.txn, read.key, read.sources[0]) in self.number:
            return False
        clause = []
        for writer in read.sources:
            events = self.events
            edges = [] if writer == START else [(events.commit[writer], events.start[read.txn])]
            literal = 2 * self._add_variable(ReadFrom(read.txn, read.key, writer), edges, [])
            clause.append(literal)
            writer_committed = None if writer == START else self.commit_literal(writer)
            if writer_committed is not None:
                # Reading from an optional writer means that it committed.
                self.search.add_clause([negated(literal), writer_committed])
        reader_committed = self.commit_literal(read.txn)
        # The read saw one of its possible writers, unless the reader did not commit.
        self.search.add_clause(clause if reader_committed is None else [negated(reader_committed), *clause])
        return True

    def add_overwritten(self, saw: ReadFrom, writer: int) -> bool:
        """Require the reader to precede `writer` if it saw `saw.writer` and that precedes `writer`. Return False if already added."""
        choice = Overwritten(saw, writer)
        if choice in self.number:
            return False
        edge_literal = 2 * self._add_variable(choice, [(self.events.start[saw.reader], self.events.commit[writer])], [])
        self.search.add_clause([*map(negated, self.causes(choice)), edge_literal])
        return True

    def required_order(self, choice: Overwritten) -> ChainOrder | None:
        """Return the order of chains that this edge also depends on, or None if its writer certainly comes later."""
        saw, chains = choice.saw, self.events.chains
        if saw.writer == START:
            return None
        seen_chain, overwriting_chain = chains.of[saw.key, saw.writer].number, chains.of[saw.key, choice.writer].number
        return (
            None if seen_chain == overwriting_chain else ChainOrder(min(seen_chain, overwriting_chain), max(seen_chain, overwriting_chain))
        )

    def causes(self, choice: Overwritten) -> list[int]:
        """Return the literals that together imply this edge."""
        saw, chains = choice.saw, self.events.chains
        causes = [2 * self.number[saw]]
        if self.required_order(choice) is not None:
            causes.append(self.order_literal(chains.of[saw.key, saw.writer], chains.of[saw.key, choice.writer]))
        return causes

    def underlying_literals(self, literal: int) -> list[int]:
        """Return the literals that imply a derived literal, or else the literal itself."""
        choice = self.all[literal >> 1]
        return self.causes(choice) if isinstance(choice, Overwritten) else [literal]

    def _preferred_value(self, variable: int) -> bool:
        """Return the value to try first for a variable: the one that changes the current order least."""
        choice, position = self.all[variable], self.graph.place
        if isinstance(choice, ReadFrom):
            return self._is_nearest_writer(choice)
        if not isinstance(choice, ChainOrder):
            return False
        # For each value, measure how far its worst edge points backwards in the current order.
        worst_backward_span = [max(position[a] - position[b] for a, b in self.search.edges[2 * variable + side]) for side in (0, 1)]
        return worst_backward_span[0] <= worst_backward_span[1]

    def _is_nearest_writer(self, choice: ReadFrom) -> bool:
        """Return whether this writer is the last of the read's possible writers before the reader in the current order."""
        events, position = self.events, self.graph.place
        read = next(read for read in events.problem.reads[choice.reader] if read.key == choice.key)
        reader_position = position[events.start[choice.reader]]
        earlier_writers = [
            (position[events.commit[w]], w) for w in read.sources if w != START and position[events.commit[w]] < reader_position
        ]
        return choice.writer == (max(earlier_writers)[1] if earlier_writers else read.sources[0])
