"""Explain list-append anomalies: name the transactions, give a sentence for each edge, and end with the contradiction.

Long lists are shortened to their ends, but all ops are named.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Any

from splitbrain.checkers.list_append.dependencies import Dependency, Edges
from splitbrain.checkers.list_append.phenomena import Finding
from splitbrain.checkers.list_append.versions import Versions
from splitbrain.checkers.transactions.cycles import Cycle
from splitbrain.checkers.transactions.edges import KINDS, PROCESS, RW, WR, WW
from splitbrain.checkers.transactions.formatting import build_anomaly, explain_order_edge, format_txn
from splitbrain.checkers.transactions.txns import APPEND, Mop, Txn, format_value, to_json_value
from splitbrain.harness.core.verdicts.verdict import Anomaly

MAX_QUOTED = 8  # maximum number of list elements shown in full


def format_list(elements: Sequence[Hashable]) -> str:
    """Format a list, shortening a long one to its ends."""
    if len(elements) > MAX_QUOTED:
        return f"[{' '.join(map(format_value, elements[:2]))} … {' '.join(map(format_value, elements[-4:]))}]"
    return f"[{' '.join(map(format_value, elements))}]"


def format_mop(mop: Mop) -> str:
    """Format a micro-op."""
    return (
        f"append {format_value(mop.key)} {format_value(mop.value)}"
        if mop.kind == APPEND
        else f"r {format_value(mop.key)} {_format_read(mop.value)}"
    )


def _format_read(elements: Sequence[Hashable] | None) -> str:
    return "?" if elements is None else format_list(elements)


def explain_cycle(cycle: Cycle, versions: Versions, edges: Edges) -> Anomaly:
    """Return the anomaly for a cycle."""
    numbers = [source for source, _, _ in cycle.steps]
    names = {number: f"T{i + 1}" for i, number in enumerate(numbers)}
    txns = {number: versions.numbered[number] for number in numbers}
    witness_edges = [build_witness_edge(step, names, versions, edges) for step in cycle.steps]
    txn_text = format_txns(txns, names)
    message = (
        f"{txn_text}. {'; '.join(edge['why'] for edge in witness_edges)}: so {names[numbers[0]]} comes before itself, a contradiction."
    )
    return build_anomaly(cycle.type, message, {names[number]: txns[number] for number in numbers}, mop_to_json, {"edges": witness_edges})


def format_txns(txns: Mapping[int, Txn], names: Mapping[int, str]) -> str:
    """Format the transactions, each with its name."""
    return ". ".join(format_txn(names[number], txn, format_mop) for number, txn in txns.items())


def build_witness_edge(step: tuple[int, int, int], names: Mapping[int, str], versions: Versions, edges: Edges) -> dict[str, Any]:
    """Return the witness entry for one step (from, kind, to) of a cycle."""
    source, kind, target = step
    edge: dict[str, Any] = {"from": names[source], "to": names[target], "kind": KINDS[kind], "key": None, "value": None}
    if kind >= PROCESS:
        return edge | {"why": explain_order_edge(kind, versions.numbered[source], versions.numbered[target], names[source], names[target])}
    dependency = edges[source, target]
    assert dependency.kind == kind
    longest = versions.keys[dependency.key].longest
    return edge | {
        "key": to_json_value(dependency.key),
        "value": to_json_value(dependency.element),
        "why": _explain_dependency(dependency, names[source], names[target]),
        "unread": dependency.unread,
        "order": longest.txn.done if longest else None,
    }


def _explain_dependency(dependency: Dependency, source_name: str, target_name: str) -> str:
    key, element = format_value(dependency.key), format_value(dependency.element)
    if dependency.kind == WR:
        return f"{target_name} observed {source_name}'s append of {element} to {key}"
    if dependency.kind == WW and dependency.unread:
        last = f"{source_name} appended {format_value(dependency.before)}, the last element that anyone read of {key}"
        return f"{last}, and {target_name}'s append of {element} was never read, so it came later"
    if dependency.kind == WW:
        return f"{target_name} appended {element} to {key} after {source_name} appended {format_value(dependency.before)}"
    assert dependency.kind == RW
    if dependency.unread:
        state = f"{key} empty" if dependency.before is None else f"{key} ending with {format_value(dependency.before)}"
        return f"{source_name} observed {state}, and {target_name}'s append of {element} was never read, so it came later"
    if dependency.before is None:
        return f"{source_name} observed {key} empty, before {target_name} appended {element}"
    return f"{source_name} did not observe {target_name}'s append of {element} to {key}"


def explain_finding(finding: Finding) -> Anomaly:
    """Return the anomaly for a finding without a cycle."""
    txns = list(dict.fromkeys(finding.txns))
    names = {txn.number: f"T{i + 1}" for i, txn in enumerate(txns)}
    sentence = _EXPLAINERS[finding.type](finding, [names[txn.number] for txn in finding.txns])
    message = f"{'. '.join(format_txn(names[txn.number], txn, format_mop) for txn in txns[:MAX_QUOTED])}. {sentence}."
    witness = {
        "edges": [],
        "key": to_json_value(finding.key),
        "element": None if finding.element is None else to_json_value(finding.element),
        "lists": [[to_json_value(element) for element in elements] for elements in finding.lists],
    }
    return build_anomaly(finding.type, message, {names[txn.number]: txn for txn in txns}, mop_to_json, witness, to_json_value(finding.key))


def mop_to_json(mop: Mop) -> Any:
    """Return what a micro-op appended or read, as JSON."""
    return to_json_value(mop.value) if mop.kind == APPEND else _list_to_json(mop.value)


def _list_to_json(elements: Sequence[Hashable] | None) -> list[Any] | None:
    return None if elements is None else [to_json_value(element) for element in elements]


def _explain_internal(finding: Finding, names: list[str]) -> str:
    expected, actual = finding.lists
    relation = "equal to" if finding.is_whole_list else "ending with"
    must = f"given its own earlier micro-ops, {names[0]} must find {format_value(finding.key)} {relation} {format_list(expected)}"
    return f"{must}, yet it read {format_list(actual)}: a contradiction"


def _explain_future_read(finding: Finding, names: list[str]) -> str:
    return f"{names[0]} read {format_value(finding.element)} in {format_value(finding.key)} before it appended it: a contradiction"


def _explain_garbage_read(finding: Finding, names: list[str]) -> str:
    return f"{names[0]} read {format_value(finding.element)} in {format_value(finding.key)}, though it was never appended: a contradiction"


def _explain_aborted_read(finding: Finding, names: list[str]) -> str:
    return (
        f"{names[0]} failed and so never appended {format_value(finding.element)} to {format_value(finding.key)}, yet {names[1]} read it: "
        "a contradiction"
    )


def _explain_intermediate_read(finding: Finding, names: list[str]) -> str:
    key = format_value(finding.key)
    seen = f"{names[1]} read {key} up to {format_value(finding.element)}, but {names[0]} appended more to {key} in the same transaction"
    return f"{seen}: {names[1]} saw only part of {names[0]}, a contradiction"


def _explain_dirty_update(finding: Finding, names: list[str]) -> str:
    (dirty,), longest = finding.lists
    return (
        f"{names[0]} failed, yet {names[2]} read {format_value(finding.key)} as {format_list(longest)}, where its "
        f"{format_value(dirty)} comes before {format_value(finding.element)} "
        f"of {names[1]}: {names[1]} built on a write that never happened, a contradiction"
    )


def _explain_duplicate(finding: Finding, names: list[str]) -> str:
    return (
        f"{names[0]} read {format_value(finding.key)} with {format_value(finding.element)} twice, though it was appended at most once: a "
        "contradiction"
    )


def _explain_incompatible(finding: Finding, names: list[str]) -> str:
    shorter, longer = map(format_list, finding.lists)
    reads = f"{names[0]} read {format_value(finding.key)} as {shorter}, {names[-1]} as {longer}"
    return f"{reads}: a list grows only at its end, so the first must be a prefix of the second, a contradiction"


def _explain_lost_update(finding: Finding, names: list[str]) -> str:
    return (
        f"{', '.join(names)} each read {format_value(finding.key)} as {format_list(finding.lists[0])} and then appended to it: "
        "in any serial order, that read by the later one would have included the earlier one's append, a contradiction"
    )


def _explain_fractured(finding: Finding, names: list[str]) -> str:
    (key, element), elements = finding.lists
    seen = f"{names[1]} read {names[0]}'s {format_value(element)} in {format_value(key)}"
    missed = f"{format_value(finding.key)} as {format_list(elements)}, without {names[0]}'s {format_value(finding.element)}"
    return f"{seen}, yet read {missed}: it saw only part of {names[0]}, a contradiction"


_EXPLAINERS: dict[str, Callable[[Finding, list[str]], str]] = {
    "internal": _explain_internal,
    "future-read": _explain_future_read,
    "garbage-read": _explain_garbage_read,
    "G1a": _explain_aborted_read,
    "G1b": _explain_intermediate_read,
    "dirty-update": _explain_dirty_update,
    "duplicate-elements": _explain_duplicate,
    "incompatible-order": _explain_incompatible,
    "lost-update": _explain_lost_update,
    "fractured-read": _explain_fractured,
}
