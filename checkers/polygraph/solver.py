"""A conflict-driven clause-learning SAT solver whose theory is the acyclicity of a graph.

Idea: each literal adds edges to the graph when it is assigned. If an edge would close a cycle, the literals on that cycle cannot all be
true, which is a conflict clause like any other.

Invariant: every learned clause follows from the cycles and the given clauses. So a conflict without any decision shows that no choice has
an order, and a complete assignment has one: the order in which the graph is kept.

Example: literal p adds a -> b, q adds c -> a, and b -> c is certain. With p assigned, assigning q closes a cycle and gives the clause (not
p or not q). The solver jumps back and assigns not q.

Variables are decided in a fixed order (most active, then oldest) and there are no restarts, so the same input takes the same steps. A
variable is first tried in the direction of the current order.

Source: Marques-Silva & Sakallah 1999; Moskewicz et al. 2001 (watched literals, activity); Bayless et al., MonoSAT, AAAI 2015.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from heapq import heappop, heappush

from splitbrain.checkers.polygraph.incremental_order import OrderedGraph

ACTIVITY_GROWTH = 1.05  # each conflict weighs this much more than the previous one
MAX_ACTIVITY = 1e100  # larger activities are scaled down


class CycleClause(list[int]):
    """A clause that forbids a cycle. `edges` are the cycle's edges as (source, target, literal)."""

    edges: tuple[tuple[int, int, int], ...] = ()


def negated(literal: int) -> int:
    """Return the opposite literal. Variable v has the literals 2v (true) and 2v + 1 (false)."""
    return literal ^ 1


class Solver:
    """The solver. `conflicts` counts the conflicts so far."""

    def __init__(self, graph: OrderedGraph, prefers: Callable[[int], bool]) -> None:
        """`prefers` is called when a variable is first decided, and returns the value to try."""
        self.graph, self._prefers = graph, prefers
        self.edges: list[list[tuple[int, int]]] = []  # per literal: the edges that it adds
        self.value: list[int] = []  # per variable: 1, 0, or -1 if unassigned
        self._saved: list[int] = []  # per variable: its previous value, which is tried first
        self._level: list[int] = []  # per variable: the decision level of its assignment
        self._reason: list[int] = []  # per variable: the clause that implied it, or -1 for a decision
        self._activity: list[float] = []
        self._weight = 1.0
        self._decision_heap: list[tuple[float, int]] = []  # a heap of (-activity, variable); may contain assigned variables
        self.clauses: list[list[int]] = []
        self.derived_from: list[tuple[int, ...]] = []  # per clause: those it was learned from; () if given or a cycle
        self._watches: list[list[int]] = []  # per literal: the clauses that watch it
        self._trail: list[int] = []  # the true literals in order of assignment
        self._level_starts: list[tuple[int, int]] = []  # per level: the lengths of trail and graph before its decision
        self._propagated_count = 0  # the first entry of the trail that has not been propagated
        self._base = len(graph.source)
        self.conflicts = 0
        self.failed: list[int] | None = None  # clauses that together contradict each other

    def add_variable(self, when_true: Sequence[tuple[int, int]] = (), when_false: Sequence[tuple[int, int]] = ()) -> int:
        """Add a variable with the edges that each of its values adds, and return its number."""
        variable = len(self.value)
        self.edges += [list(when_true), list(when_false)]
        self.value.append(-1)
        self._saved.append(-1)
        self._level.append(0)
        self._reason.append(-1)
        self._activity.append(0.0)
        self._watches += [[], []]
        heappush(self._decision_heap, (0.0, variable))
        return variable

    def add_clause(self, literals: Sequence[int]) -> None:
        """Add a clause. All decisions are undone first."""
        self._backtrack(0)
        self._add(list(literals), ())

    def _add(self, literals: list[int], learned_from: tuple[int, ...]) -> int:
        """Store and watch a clause, and return its number. If it is already violated, fail; if it implies a literal, assign that."""
        clause_id = len(self.clauses)
        self.clauses.append(literals)
        self.derived_from.append(learned_from)
        if len(literals) > 1:
            # Watch two literals that are not false or, failing that, those that became false last.
            literals.sort(key=self._watch_order)
            self._watches[literals[0]].append(clause_id)
            self._watches[literals[1]].append(clause_id)
        if all(self._has_value(literal, 0) for literal in literals):
            self._collect_unsat_core(clause_id)
        elif self.value[literals[0] >> 1] < 0 and all(self._has_value(literal, 0) for literal in literals[1:]):
            self._assign(literals[0], clause_id)
        return clause_id

    def _watch_order(self, literal: int) -> tuple[int, int]:
        """Return a sort key that puts literals that are not false first, then the false ones from the highest level down."""
        variable = literal >> 1
        return (-self._level[variable] if self._has_value(literal, 0) else -len(self._level_starts) - 1, literal)

    def _has_value(self, literal: int, value: int) -> bool:
        """Return whether the literal is assigned and has this value, 1 for true or 0 for false."""
        return self.value[literal >> 1] == value ^ (literal & 1) if self.value[literal >> 1] >= 0 else False

    def _assign(self, literal: int, reason: int) -> None:
        variable = literal >> 1
        self.value[variable] = 1 - (literal & 1)
        self._level[variable] = len(self._level_starts)
        self._reason[variable] = reason
        self._trail.append(literal)

    def run(self, budget: int | None) -> bool | None:
        """Search for an assignment.

        Return True if all variables are assigned, so that the graph's order is a solution; False if there is none, with the reason in
        `failed`; or None if the budget of conflicts is spent.
        """
        while self.failed is None:
            conflict = self._propagate()
            if conflict is not None:
                self.conflicts += 1
                # A conflict without any decision cannot be undone, so there is no solution.
                if not self._level_starts:
                    self._collect_unsat_core(conflict)
                    break
                self._learn(conflict)
                if budget is not None and self.conflicts > budget:
                    return None
            elif not self._decide():
                return True
        return False

    def _decide(self) -> bool:
        """Open a new level and assign the most active unassigned variable. Return False if there is none."""
        while self._decision_heap:
            variable = heappop(self._decision_heap)[1]
            if self.value[variable] < 0:
                saved = self._saved[variable]
                positive = self._prefers(variable) if saved < 0 else bool(saved)
                self._level_starts.append((len(self._trail), len(self.graph.source)))
                self._assign(2 * variable + (not positive), -1)
                return True
        return False

    def _propagate(self) -> int | None:
        """Add the edges and implications of all new assignments. Return a violated clause, or None."""
        while self._propagated_count < len(self._trail):
            literal = self._trail[self._propagated_count]
            self._propagated_count += 1
            for source, target in self.edges[literal]:
                path = self.graph.add(source, target, literal)
                if path is not None:
                    return self._add_cycle_clause(path, (source, target, literal))
            violated = self._update_watches(negated(literal))
            if violated is not None:
                return violated
        return None

    def _add_cycle_clause(self, path: Sequence[int], closing: tuple[int, int, int]) -> int:
        """Add the clause that not all literals on this cycle are true, and return its number. Certain edges contribute none."""
        graph = self.graph
        edges = (closing, *((graph.source[edge], graph.target[edge], graph.literal[edge]) for edge in path))
        clause = CycleClause(sorted({negated(literal) for _, _, literal in edges if literal >= 0}))
        clause.edges = edges
        self.clauses.append(clause)
        self.derived_from.append(())
        return len(self.clauses) - 1

    def _update_watches(self, false_literal: int) -> int | None:
        """Update the clauses that watch a literal that just became false. Return a violated clause, or None."""
        watching, still_watching = self._watches[false_literal], []
        for watch_index, clause_id in enumerate(watching):
            clause = self.clauses[clause_id]
            # The watched literals are the first two. Move the false one to position 1.
            if clause[0] == false_literal:
                clause[0], clause[1] = clause[1], clause[0]
            if self._has_value(clause[0], 1):
                still_watching.append(clause_id)
                continue
            replacement = next((i for i in range(2, len(clause)) if not self._has_value(clause[i], 0)), None)
            if replacement is not None:
                clause[1], clause[replacement] = clause[replacement], clause[1]
                self._watches[clause[1]].append(clause_id)
                continue
            still_watching.append(clause_id)
            # There is no other literal to watch, so the first is either implied or false too.
            if self._has_value(clause[0], 0):
                self._watches[false_literal] = still_watching + watching[watch_index + 1 :]
                return clause_id
            self._assign(clause[0], clause_id)
        self._watches[false_literal] = still_watching
        return None

    def _learn(self, conflict: int) -> None:
        """Learn the clause of the first unique implication point, and jump back to the level where it implies a literal."""
        level, pending = len(self._level_starts), 0
        seen: set[int] = set()
        learned: list[int] = []
        antecedents: list[int] = []
        # Resolve backwards along the trail until one literal of the current level is left; `pending` counts them.
        trail_index, clause = len(self._trail), conflict
        while True:
            antecedents.append(clause)
            for literal in self.clauses[clause]:
                variable = literal >> 1
                if variable in seen:
                    continue
                seen.add(variable)
                if self._level[variable] == level:
                    pending += 1
                    self._bump_activity(variable)
                elif self._level[variable]:
                    learned.append(literal)
                    self._bump_activity(variable)
                else:
                    antecedents.append(~variable)  # assigned at level 0: not in the clause, but part of its derivation
            while True:
                # Find the latest assignment of this level that is involved. Unless it is the only one left, its reason is
                # resolved next.
                trail_index -= 1
                if self._trail[trail_index] >> 1 in seen and self._level[self._trail[trail_index] >> 1] == level:
                    break
            pending -= 1
            if not pending:
                break
            clause = self._reason[self._trail[trail_index] >> 1]
        self._weight *= ACTIVITY_GROWTH
        # At the highest level of the other literals, the new clause implies the negation of that last assignment.
        asserting_literal = negated(self._trail[trail_index])
        backjump_level = max((self._level[literal >> 1] for literal in learned), default=0)
        self._backtrack(backjump_level)
        self._add([asserting_literal, *sorted(learned)], tuple(antecedents))

    def _bump_activity(self, variable: int) -> None:
        self._activity[variable] += self._weight
        if self._activity[variable] > MAX_ACTIVITY:
            self._activity = [activity / MAX_ACTIVITY for activity in self._activity]
            self._weight /= MAX_ACTIVITY
            self._decision_heap = []
            for other_variable, value in enumerate(self.value):
                if value < 0:
                    heappush(self._decision_heap, (-self._activity[other_variable], other_variable))

    def _backtrack(self, level: int) -> None:
        """Undo all assignments above this level, and remove the edges that they added."""
        if len(self._level_starts) <= level:
            return
        trail_length, edge_count = self._level_starts[level]
        for literal in self._trail[trail_length:]:
            variable = literal >> 1
            self._saved[variable] = self.value[variable]
            self.value[variable] = -1
            heappush(self._decision_heap, (-self._activity[variable], variable))
        del self._trail[trail_length:], self._level_starts[level:]
        self.graph.truncate_edges(edge_count)
        self._propagated_count = trail_length

    def _collect_unsat_core(self, clause: int) -> None:
        """Set `failed` to the given clauses and cycles from which a conflict at level 0 was derived."""
        seen: set[int] = set()
        # An item is a clause number, or ~variable for the reason of an assignment.
        waiting, core = [clause], []
        for literal in self.clauses[clause]:
            waiting.append(~(literal >> 1))
        while waiting:
            item = waiting.pop()
            if item in seen:
                continue
            seen.add(item)
            if item < 0:
                reason = self._reason[~item]
                waiting.append(reason)
                waiting += [~(literal >> 1) for literal in self.clauses[reason] if literal >> 1 != ~item]
            elif self.derived_from[item]:
                waiting += self.derived_from[item]
            else:
                core.append(item)
        self.failed = sorted(core)
