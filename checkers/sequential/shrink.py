"""Shrinks a violation to a few operations that still have no order, so that a person can check them by hand.

Nobody can check a cycle through forty operations by hand, but four are easy. Only operations whose absence cannot cause a violation are
dropped: reads, failed cas, and writes and cas whose value no remaining operation observes. A cas may also be relaxed to a write.
verifier.py verifies every result by these rules. programs.py defines programs, nodes and their places.
"""

from __future__ import annotations

from splitbrain.checkers.budget import OutOfBudget
from splitbrain.checkers.linearizable.operations import APPEND, CAS, FAILED_CAS, READ
from splitbrain.checkers.sequential.graph import Graph
from splitbrain.checkers.sequential.programs import Program, Sources
from splitbrain.checkers.sequential.search import has_order
from splitbrain.checkers.sequential.views import find_view_violation
from splitbrain.harness.core.util.minimize import minimize

SEQUENTIAL = "sequential"
MAX_ATTEMPTS = 600  # subsets that are tried
MAX_STATES = 60_000  # states that all attempts together may visit


def build_forced_order(program: Program, sources: Sources) -> tuple[Graph, list[int] | None]:
    """Return the saturated order that sequential consistency forces, and its cycle or None."""
    graph = Graph(program, sources)
    graph.set_writes(sources.list_certain_writes(program))
    sourced_reads = sorted(sources.source)
    graph.add_reads_from(sourced_reads)
    return graph, graph.saturate(sourced_reads, later=True)


def violates_model(program: Program, model: str, budget: int) -> bool:
    """Return whether the program certainly violates the model."""
    sources = Sources(program)
    if sources.unwritten:
        return True
    if model != SEQUENTIAL:
        return find_view_violation(program, sources, model) is not None
    graph, cycle = build_forced_order(program, sources)
    if cycle is not None:
        return True
    try:
        return not has_order(program, graph, budget)
    except OutOfBudget:
        return False


def shrink_violation(program: Program, model: str, suspects: set[int]) -> Program:
    """Return a small part of the program, starting from the nodes in `suspects`, that still violates the model.

    The cost is bounded by MAX_ATTEMPTS and MAX_STATES.
    """
    # A read without its writers would look like a violation of its own. If the suspects do not show the violation, start
    # from everything.
    kept = _add_writers(program, suspects)
    if not violates_model(program.restrict(kept), model, MAX_STATES):
        kept = set(range(len(program.nodes)))
    tries, budget_left = MAX_ATTEMPTS, MAX_STATES
    as_writes: set[int] = set()

    def has_budget() -> bool:
        return tries > 0 and budget_left > 0

    def list_droppable(places: list[int]) -> list[int]:
        part = set(places)
        return [place for place in places if _is_removable(program, place, part - {place}, as_writes)]

    def fails(part: set[int], relaxed: set[int]) -> bool:
        nonlocal tries, budget_left
        if not has_budget():
            return False
        tries -= 1
        max_states = min(budget_left, 20 * len(part) + 500)
        budget_left -= len(part)
        return violates_model(program.restrict(part, frozenset(relaxed)), model, max_states)

    # Drop nodes. When no single one can go, relax cas to writes, which may free more.
    while True:
        kept = set(minimize(sorted(kept), lambda places: fails(set(places), as_writes), has_budget, list_droppable))
        changed = False
        for place in sorted(kept):
            node = program.nodes[place]
            if node.op.f == CAS and place not in as_writes and fails(kept, as_writes | {place}):
                as_writes.add(place)
                changed = True
        if not changed:
            return program.restrict(kept, frozenset(as_writes))


def _add_writers(program: Program, suspects: set[int]) -> set[int]:
    """Return the nodes with all writers of the values that they observe.

    A failed cas depends on every writer of its key, so it is kept only if `suspects` is the whole program.
    """
    writers: dict[object, list[int]] = {}
    appended = {node.key for node in program.nodes if node.op.f == APPEND}
    for place, node in enumerate(program.nodes):
        if node.op.f not in (READ, FAILED_CAS):
            writers.setdefault(node.key if node.key in appended else (node.key, node.op.written), []).append(place)
    is_whole_program = len(suspects) == len(program.nodes)
    kept = {place for place in suspects if is_whole_program or program.nodes[place].op.f != FAILED_CAS}
    waiting = sorted(kept)
    # An added cas observes a value too, so follow writers transitively. On a key with appends, every change counts as a writer.
    while waiting:
        node = program.nodes[waiting.pop()]
        if node.op.f in (READ, CAS):
            for writer in (*writers.get((node.key, node.op.a), ()), *writers.get(node.key, ())):
                if writer not in kept:
                    kept.add(writer)
                    waiting.append(writer)
    return kept


def _is_removable(program: Program, place: int, rest: set[int], as_writes: set[int]) -> bool:
    """Return whether none of the other operations could have observed the node's effect."""
    node = program.nodes[place]
    if node.op.f in (READ, FAILED_CAS):
        return True
    for other in rest:
        observer = program.nodes[other]
        if observer.key != node.key:
            continue
        if observer.op.f in (FAILED_CAS, APPEND) or (node.op.f == APPEND and observer.op.f == READ):
            return False
        if observer.op.f in (READ, CAS) and other not in as_writes and observer.op.a == node.op.written:
            return False
    return True
