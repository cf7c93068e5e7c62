"""Decide whether register transactions have an order that a model allows.

Serializability, snapshot isolation and their session and real-time variants are one search with different certain edges:

1. Find the possible writers of each read (problem.py), and link versions into chains (chains.py).
2. Build the graph of certain edges (event_graph.py), and add the orders of chains that it forces (prune.py).
3. Guess an order (guess.py) and execute it (certificate.py). If every read is right, the history is valid.
4. Otherwise turn the choice behind each wrong read into a variable (choices.py), let the solver find an order that is consistent for all
variables (solver.py), and execute that. Repeat.

Invariant: every clause holds in every valid order, and every round adds a variable. There are finitely many, so the loop ends, either with
an order that explains all reads or with a contradiction (refute.py). It gives up after `budget` conflicts.

Example: the guess is A, B, R, but R read A's x, which B overwrote. "A before B in x" becomes a variable. If true, it puts R before B; if
false, it puts B before A. Either removes that error.

Source: abstraction refinement, Clarke et al. 2000; the others are in the package docstring.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from splitbrain.checkers.polygraph.certificate import OrderError, OrderStep, execute_order
from splitbrain.checkers.polygraph.chains import Chains
from splitbrain.checkers.polygraph.choices import Choices, ReadFrom
from splitbrain.checkers.polygraph.event_graph import HELPER, EventGraph, RequiredOrder
from splitbrain.checkers.polygraph.guess import GreedyScheduler, estimate_times
from splitbrain.checkers.polygraph.incremental_order import OrderedGraph
from splitbrain.checkers.polygraph.problem import START, Finding, Problem
from splitbrain.checkers.polygraph.prune import PrunedGraph
from splitbrain.checkers.polygraph.refute import Refutation, refute_choices, refute_pruned
from splitbrain.checkers.transactions.txns import Txn

DEFAULT_BUDGET = 20_000  # conflicts; the hardest recorded history needs less than a hundredth of this
LAGS = (200, 4_000)  # for systems that violate real time: try orders that lag it by this many positions
STRICTER_ORDER_BUDGET = 500  # conflicts for each try at a stricter order than required; enough for easy histories


@dataclass(frozen=True)
class OrderRequirements:
    """What a model requires of an order: snapshots (otherwise serial execution), session order, real-time order."""

    snapshots: bool
    sessions: bool
    real_time: bool


MODELS = {
    "serializable": OrderRequirements(False, False, False),
    "strong-session-serializable": OrderRequirements(False, True, False),
    "strict-serializable": OrderRequirements(False, False, True),
    "snapshot-isolation": OrderRequirements(True, False, False),
    "strong-session-snapshot-isolation": OrderRequirements(True, True, False),
    "strong-snapshot-isolation": OrderRequirements(True, False, True),
}


@dataclass
class Decision:
    """The result of a search.

    `valid` is True with an order in `moments`, False with `findings` or a `refutation`, or None if the budget was spent. `conflicts` and
    `choices` measure the work done.
    """

    valid: bool | None
    moments: list[OrderStep] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    refutation: Refutation | None = None
    conflicts: int = 0
    choices: int = 0


def decide_model(
    txns: Sequence[Txn], model: str, *, by_sessions: bool = False, first: int | None = None, budget: int = DEFAULT_BUDGET
) -> Decision:
    """Decide one of MODELS for transactions as returned by `read_register_txns`.

    With `by_sessions`, positions say nothing about real time, and a real-time model requires only session order. `first` is the number of a
    transaction that precedes all others, and `budget` limits the conflicts. The cost is nearly linear if the reads fix the order or the
    guess is right, and exponential at worst.
    """
    problem = Problem(txns)
    if problem.findings:
        return Decision(False, findings=problem.findings)
    chains = Chains(problem)
    if chains.findings:
        return Decision(False, findings=chains.findings)
    requirements = MODELS[model]
    sessions, real_time = requirements.sessions or (requirements.real_time and by_sessions), requirements.real_time and not by_sessions
    # The strictest order is real time or, if the history has none, session order.
    required, strictest = RequiredOrder(sessions, real_time, first), RequiredOrder(by_sessions, not by_sessions, first)
    # Most systems are stricter than required, and a stricter order is easier to find.
    attempts = [(False, strictest), (requirements.snapshots, strictest)]
    if strictest.real_time and not real_time:
        attempts += [(requirements.snapshots, RequiredOrder(sessions, True, first, lag)) for lag in LAGS if lag < txns[-1].call]
    # An order that meets stricter requirements is valid for this model too. Failing to find one shows nothing.
    for snapshots, required_order in dict.fromkeys(attempts):
        if (snapshots, required_order) != (requirements.snapshots, required):
            decision = _decide_with_order(chains, required_order, snapshots, by_sessions, min(budget, STRICTER_ORDER_BUDGET))
            if decision.valid:
                return decision
    return _decide_with_order(chains, required, requirements.snapshots, by_sessions, budget)


def _decide_with_order(chains: Chains, required_order: RequiredOrder, snapshots: bool, by_sessions: bool, budget: int) -> Decision:
    """Run the four steps of the module docstring under this required order."""
    events = EventGraph(chains, required_order, snapshots=snapshots)
    pruned = PrunedGraph(events)
    # Pruning alone may refute the history: a pair has no possible order, or the edges have a cycle.
    if pruned.dead is not None or len(pruned.order) < len(events.txn):
        return Decision(False, refutation=refute_pruned(pruned))
    guessed = GreedyScheduler(
        events, pruned.order, zip(pruned.source, pruned.target), estimate_times(events, by_sessions=by_sessions)
    ).order()
    execution = execute_order(chains.problem, _to_steps(events, guessed), {})
    if not execution.wrong:
        return Decision(True, _to_certificate(events, guessed, execution.absent))
    return _refine(pruned, guessed, execution.wrong, budget)


def _to_steps(events: EventGraph, order: Sequence[int]) -> list[tuple[int, bool, bool]]:
    """Convert an order of nodes to (transaction, starts, commits) steps."""
    steps = []
    for node in order:
        number = events.txn[node]
        if number != HELPER:
            steps.append((number, events.start[number] == node, events.commit[number] == node))
    return steps


def _to_certificate(events: EventGraph, order: Sequence[int], absent: Sequence[int]) -> list[OrderStep]:
    return [OrderStep(*step) for step in _to_steps(events, order) if step[0] not in absent]


def _refine(pruned: PrunedGraph, order: list[int], errors: list[OrderError], budget: int) -> Decision:
    """Turn errors into variables and solve again, until an order has no error, the choices contradict each other or the budget is spent."""
    events, graph = pruned.events, OrderedGraph(order, pruned.source, pruned.target, pruned.tag)
    choices = Choices(events, graph)
    solver = choices.search
    while True:
        values = list(solver.value)  # copied now, because adding clauses undoes decisions
        added = [_add_choice(choices, values, error) for error in errors]
        assert any(added), "every round must add a choice"
        answer = solver.run(budget)
        if answer is None:
            return Decision(None, conflicts=solver.conflicts, choices=len(choices.all))
        if answer is False:
            return Decision(False, refutation=refute_choices(choices, pruned), conflicts=solver.conflicts, choices=len(choices.all))
        order = sorted(range(len(graph.place)), key=graph.place.__getitem__)
        chosen_outcomes = {txn: committed for txn in events.problem.optional if (committed := choices.chosen_outcome(txn)) is not None}
        execution = execute_order(events.problem, _to_steps(events, order), chosen_outcomes)
        errors = execution.wrong
        if not errors:
            return Decision(True, _to_certificate(events, order, execution.absent), conflicts=solver.conflicts, choices=len(choices.all))


def _add_choice(choices: Choices, values: Sequence[int], error: OrderError) -> bool:
    """Add the choice that would have prevented this error. Return False if this round has added it already.

    `values` is the solver's assignment under which the error occurred.
    """
    chains, choices_before = choices.events.chains, len(choices.all)
    # Two writers of a key overlapped, so their chains must be ordered.
    if error.reader is None:
        choices.order_literal(chains.of[error.key, error.found], chains.of[error.key, error.other])
        return len(choices.all) > choices_before
    reader, key, intervening_writer = error.reader, error.key, error.found
    read = next(read for read in chains.problem.reads[reader] if read.key == key)
    # The read's writer is certain, so only its order relative to the writer that got in the way is open.
    if len(read.sources) == 1 and reader not in chains.problem.optional:
        choices.order_literal(chains.of[key, read.sources[0]], chains.of[key, intervening_writer])
        return len(choices.all) > choices_before
    # For an ambiguous read, first choose its writer. If that was chosen already, keep later versions after the reader.
    if choices.add_read_choice(read):
        return True
    writer = next((w for w in read.sources if values[choices.number[ReadFrom(reader, key, w)]] == 1), None)
    if writer is None:
        return False
    saw = ReadFrom(reader, key, writer)
    next_writer = chains.after.get((key, writer))
    position = choices.graph.place
    # The version directly after the chosen one committed too early: the reader must precede it.
    if next_writer is not None and position[choices.events.commit[next_writer]] < position[choices.events.start[reader]]:
        return choices.add_overwritten(saw, next_writer)
    # The chosen version is in the middle of its chain, so another chain was interleaved with it. Order the two chains.
    if writer != START and next_writer is not None:
        choices.order_literal(chains.of[key, writer], chains.of[key, intervening_writer])
        return len(choices.all) > choices_before
    # Otherwise the version was replaced by another chain, so the reader must precede that chain's first writer.
    return choices.add_overwritten(saw, chains.of[key, intervening_writer].head)
