"""The cycles that violate a session model on lists, and their explanation.

Each step orders two micro-ops, and one read is enough to check it:

    process  one process executed both, in this order
    wr       the read contains the append
    rw       the read lacks the append
    ww       the read `shown_by` contains both appends, in this order
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any, NamedTuple, TypeVar

from splitbrain.checkers.list_append.explanation import format_list, format_txns, mop_to_json
from splitbrain.checkers.transactions.formatting import build_anomaly
from splitbrain.checkers.transactions.txns import APPEND, Mop, Txn, format_value, to_json_value
from splitbrain.harness.core.verdicts.verdict import Anomaly

Place = tuple[int, int]  # of a micro-op: the number of its transaction, and its position in that
Node = TypeVar("Node", bound=Hashable)


class Step(NamedTuple):
    """States that one micro-op precedes another."""

    source: Place
    kind: str
    target: Place
    shown_by: Place | None = None


def get_mop(txns: Sequence[Txn], place: Place) -> Mop:
    """Return the micro-op at a place."""
    return txns[place[0]].mops[place[1]]


def find_path(source: Node, target: Node, list_earlier: Callable[[Node], Iterable[Node]]) -> list[Node]:
    """Return the nodes of a shortest path that has at least one step. It must exist."""
    following: dict[Node, Node] = {}
    queue = [target]
    for node in queue:
        for earlier in list_earlier(node):
            if earlier not in following:
                following[earlier] = node
                queue.append(earlier)
        if source in following:
            break
    path = [source, following[source]]
    while path[-1] != target:
        path.append(following[path[-1]])
    return path


def merge_steps(steps: Iterable[Step]) -> list[Step]:
    """Join consecutive steps along one process, or along one list."""
    merged: list[Step] = []
    for step in steps:
        if merged and step.kind in ("process", "ww") and (merged[-1].kind, merged[-1].shown_by) == (step.kind, step.shown_by):
            merged[-1] = merged[-1]._replace(target=step.target)
        else:
            merged.append(step)
    return merged


def explain_steps(type_: str, steps: Sequence[Step], txns: Sequence[Txn]) -> Anomaly:
    """Return the anomaly for a cycle. Its witness has "steps", and also "edges" if it is a cycle of distinct transactions."""
    sources = dict.fromkeys(step.source[0] for step in steps)
    numbers = {**sources, **dict.fromkeys(step.shown_by[0] for step in steps if step.shown_by)}
    names = {number: f"T{count}" for count, number in enumerate(numbers, 1)}
    quoted = [_quote_step(step, names, txns) for step in steps]
    reasons = "; ".join(step["why"] for step in quoted)
    message = f"{format_txns({number: txns[number] for number in names}, names)}. {reasons}: a contradiction."
    witness = {"steps": quoted, "edges": quoted if len(sources) == len(steps) else []}
    return build_anomaly(type_, message, {name: txns[number] for number, name in names.items()}, mop_to_json, witness)


def _quote_step(step: Step, names: dict[int, str], txns: Sequence[Txn]) -> dict[str, Any]:
    def describe(place: Place) -> str:
        mop = get_mop(txns, place)
        action = f"append of {format_value(mop.value)} to" if mop.kind == APPEND else f"read of {format_list(mop.value)} from"
        return f"{names[place[0]]}'s {action} {format_value(mop.key)}"

    source, target = names[step.source[0]], names[step.target[0]]
    quoted = {"from": source, "to": target, "kind": step.kind, "at": [step.source[1], step.target[1]], "key": None, "value": None}
    if step.kind == "process":
        if source == target:
            return {**quoted, "why": f"{describe(step.source)} precedes {describe(step.target)}"}
        return {**quoted, "why": f"process {txns[step.source[0]].process} executed {source} before {target}"}
    append = get_mop(txns, step.source if step.kind == "wr" else step.target)
    quoted |= {"key": to_json_value(append.key), "value": to_json_value(append.value)}
    if step.shown_by is not None:
        why = f"{describe(step.shown_by)} has {describe(step.source)} before {describe(step.target)}"
        return {**quoted, "shown_by": [names[step.shown_by[0]], step.shown_by[1]], "why": why}
    if step.kind == "wr":
        return {**quoted, "why": f"{describe(step.target)} includes {describe(step.source)}"}
    return {**quoted, "why": f"{describe(step.source)} lacks {describe(step.target)}"}
