"""Decide the snapshot models when there are unread appends: find an order of them that satisfies the model, or show that none does.

Transactions with unread appends to the same key form a "tie". Their order is unknown, but under snapshot isolation they did not overlap.
Most models allow any order that fits the other edges. The models that allow cycles with adjacent rw edges can be violated by both orders.
Only ties within a component matter: between components, the order of the components closes no cycle.

A model holds only if there is an order of starts and commits (event_order.py) in which no two tied transactions overlap. It is violated
only if both orders of some pair close a cycle that it forbids. Otherwise it stays undecided, as does consistent view, which it implies.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import NamedTuple

from splitbrain.checkers.list_append.event_order import ASSUMED, EventGraph, Following, RefutationLine
from splitbrain.checkers.list_append.versions import Versions
from splitbrain.checkers.models import implied, ruled_out
from splitbrain.checkers.transactions.edges import KINDS
from splitbrain.checkers.transactions.txns import Txn
from splitbrain.checkers.transactions.verifier import classify_cycle

# Strongest first; the value is the order that counts in addition to dependencies.
SNAPSHOT_ORDERS = {"strong-snapshot-isolation": "realtime", "strong-session-snapshot-isolation": "process", "snapshot-isolation": ""}
SNAPSHOT_MODELS = frozenset({*SNAPSHOT_ORDERS, "consistent-view"})
Tie = tuple[Hashable, list[int]]  # a key, and the committed transactions with unread appends to it, ascending


class UndecidedModels(NamedTuple):
    """The undecided models, and two transactions on whose order they depend."""

    models: frozenset[str]
    first: Txn
    second: Txn

    @property
    def reason(self) -> str:
        """A sentence that says why the models are undecided."""
        ops = f"#{self.first.call} and #{self.second.call}"
        return f"{ops} appended to one key, no read shows which came first, and with rw edges each order may close a forbidden cycle"


class Refutation(NamedTuple):
    """A refutation: both orders of two transactions close a cycle.

    type    the type of the cycles if they all have the same one, else not-snapshot-isolated
    models  the models that forbid every one of the cycles
    lines   the steps of the argument, each ruling out one order of two transactions. The last two rule out both orders of one pair;
            earlier ones establish the order of other pairs
    keys    (first, second) of a line -> a key to which both appended
    """

    type: str
    models: frozenset[str]
    lines: list[RefutationLine]
    keys: dict[tuple[int, int], Hashable]

    @property
    def edges(self) -> set[tuple[int, int]]:
        """(from, to) of the steps that are not assumed."""
        return {(source, target) for line in self.lines for source, kind, target in line.steps if kind != ASSUMED}


class SnapshotResult(NamedTuple):
    """The undecided models (`open`) and the refutation, each None if there is none."""

    open: UndecidedModels | None = None
    refuted: Refutation | None = None


def find_ties(versions: Versions) -> list[Tie]:
    """Return the keys that have unread appends by several transactions, with those transactions."""
    writers = [(key.name, sorted({txn.number for txn, _ in versions.unread(key)})) for key in versions.keys.values()]
    return [tie for tie in writers if len(tie[1]) > 1]


def decide_snapshot_models(
    txns: Sequence[Txn], components: Sequence[Sequence[int]], edges_by_source: Following, ties: Sequence[Tie], violated: frozenset[str]
) -> SnapshotResult:
    """Decide the snapshot models from the possible orders of tied transactions.

    `components` are the cyclic components, `edges_by_source` their dependencies, and `violated` the models that are already ruled out.
    """
    ties_by_component = _split_by_component(components, ties)
    if not ties_by_component:
        return SnapshotResult()
    holding, refuted = frozenset[str](), None
    # Go from the strongest model down. The first for which every component can be ordered holds, and implies the rest.
    for model, order in SNAPSHOT_ORDERS.items():
        if model in violated:
            continue
        all_ordered = True
        for component_index, component_ties in sorted(ties_by_component.items()):
            events = EventGraph(txns, components[component_index], edges_by_source, order)
            if not events.can_order(component_ties):
                all_ordered = False
                if events.lines:  # refuting a weaker model also refutes the stronger ones
                    refuted = _build_refutation(events.lines, ties)
                    break
        if all_ordered:
            holding = implied([model])
            break
    undecided = SNAPSHOT_MODELS - violated - holding - (refuted.models if refuted else frozenset())
    # Name the first two tied transactions as an example in the reason.
    first, second = min(ties_by_component.items())[1][0][:2]
    return SnapshotResult(UndecidedModels(undecided, txns[first], txns[second]) if undecided else None, refuted)


def _split_by_component(components: Sequence[Sequence[int]], ties: Iterable[Tie]) -> dict[int, list[list[int]]]:
    """Split the ties by component, keeping the parts with at least two transactions."""
    component_of = {number: component_index for component_index, members in enumerate(components) for number in members}
    ties_by_component: dict[int, list[list[int]]] = {}
    for _, tie in ties:
        parts: dict[int, list[int]] = {}
        for number in tie:
            if number in component_of:
                parts.setdefault(component_of[number], []).append(number)
        for component_index, numbers in parts.items():
            if len(numbers) > 1:
                ties_by_component.setdefault(component_index, []).append(numbers)
    return ties_by_component


def _build_refutation(lines: list[RefutationLine], ties: Iterable[Tie]) -> Refutation:
    # An assumed order of two appends is a ww edge: max() turns ASSUMED (-1) into WW (0).
    types = {classify_cycle([{"kind": KINDS[max(kind, 0)]} for _, kind, _ in line.steps]) for line in lines}
    suffix = next((suffix for suffix in ("-realtime", "-process") if any(type_.endswith(suffix) for type_ in types)), "")
    bases = {type_.removesuffix("-realtime").removesuffix("-process") for type_ in types}
    models = frozenset.intersection(*(ruled_out([type_]) for type_ in types))
    assumed_pairs = {(source, target) for line in lines for source, kind, target in line.steps if kind == ASSUMED}
    keys: dict[tuple[int, int], Hashable] = {}
    for key, numbers in ties:
        tie_members = set(numbers)
        keys.update({pair: key for pair in assumed_pairs if pair not in keys and tie_members.issuperset(pair)})
    return Refutation((bases.pop() if len(bases) == 1 else "not-snapshot-isolated") + suffix, models, lines, keys)
