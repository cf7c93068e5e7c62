"""Explain list-append anomalies: name the transactions, give a sentence for each edge, and end with the contradiction.

Long lists are shortened to their ends, but all ops are named.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Any

from splitbrain.checkers.list_append.dependencies import Edges, Why
from splitbrain.checkers.list_append.phenomena import Finding
from splitbrain.checkers.list_append.versions import Versions
from splitbrain.checkers.transactions.cycles import Cycle
from splitbrain.checkers.transactions.edges import KINDS, PROCESS, RW, WR, WW
from splitbrain.checkers.transactions.quote import anomaly, ordered, quoted
from splitbrain.checkers.transactions.txns import APPEND, Mop, Txn, plain, show
from splitbrain.harness.verdict import Anomaly

QUOTED = 8  # maximum number of list elements shown in full


def listed(elements: Sequence[Hashable]) -> str:
    """Format a list, shortening a long one to its ends."""
    if len(elements) > QUOTED:
        return f"[{' '.join(map(show, elements[:2]))} … {' '.join(map(show, elements[-4:]))}]"
    return f"[{' '.join(map(show, elements))}]"


def said(mop: Mop) -> str:
    """Format a micro-op."""
    return f"append {show(mop.key)} {show(mop.value)}" if mop.kind == APPEND else f"r {show(mop.key)} {_read(mop.value)}"


def _read(elements: Sequence[Hashable] | None) -> str:
    return "?" if elements is None else listed(elements)


def tell_cycle(cycle: Cycle, versions: Versions, edges: Edges) -> Anomaly:
    """Return the anomaly for a cycle."""
    numbers = [source for source, _, _ in cycle.steps]
    names = {number: f"T{i + 1}" for i, number in enumerate(numbers)}
    txns = {number: versions.numbered[number] for number in numbers}
    witness_edges = [edge_of(step, names, versions, edges) for step in cycle.steps]
    txn_text = cast_of(txns, names)
    message = (
        f"{txn_text}. {'; '.join(edge['why'] for edge in witness_edges)}: so {names[numbers[0]]} comes before itself, a contradiction."
    )
    return anomaly(cycle.type, message, {names[number]: txns[number] for number in numbers}, value_of, {"edges": witness_edges})


def cast_of(txns: Mapping[int, Txn], names: Mapping[int, str]) -> str:
    """Format the transactions, each with its name."""
    return ". ".join(quoted(names[number], txn, said) for number, txn in txns.items())


def edge_of(step: tuple[int, int, int], names: Mapping[int, str], versions: Versions, edges: Edges) -> dict[str, Any]:
    """Return the witness entry for one step (from, kind, to) of a cycle."""
    source, kind, target = step
    edge: dict[str, Any] = {"from": names[source], "to": names[target], "kind": KINDS[kind], "key": None, "value": None}
    if kind >= PROCESS:
        return edge | {"why": ordered(kind, versions.numbered[source], versions.numbered[target], names[source], names[target])}
    why = edges[source, target]
    assert why.kind == kind
    longest = versions.keys[why.key].longest
    return edge | {
        "key": plain(why.key),
        "value": plain(why.element),
        "why": _proved(why, names[source], names[target]),
        "unread": why.unread,
        "order": longest.txn.done if longest else None,
    }


def _proved(why: Why, first: str, second: str) -> str:
    key, element = show(why.key), show(why.element)
    if why.kind == WR:
        return f"{second} observed {first}'s append of {element} to {key}"
    if why.kind == WW and why.unread:
        last = f"{first} appended {show(why.before)}, the last element that anyone read of {key}"
        return f"{last}, and {second}'s append of {element} was never read, so it came later"
    if why.kind == WW:
        return f"{second} appended {element} to {key} after {first} appended {show(why.before)}"
    assert why.kind == RW
    if why.unread:
        state = f"{key} empty" if why.before is None else f"{key} ending with {show(why.before)}"
        return f"{first} observed {state}, and {second}'s append of {element} was never read, so it came later"
    if why.before is None:
        return f"{first} observed {key} empty, which {second} ended by appending {element}"
    return f"{first} did not observe {second}'s append of {element} to {key}"


def tell_finding(finding: Finding) -> Anomaly:
    """Return the anomaly for a finding without a cycle."""
    txns = list(dict.fromkeys(finding.txns))
    names = {txn.number: f"T{i + 1}" for i, txn in enumerate(txns)}
    sentence = _SAID[finding.type](finding, [names[txn.number] for txn in finding.txns])
    message = f"{'. '.join(quoted(names[txn.number], txn, said) for txn in txns[:QUOTED])}. {sentence}."
    witness = {
        "edges": [],
        "key": plain(finding.key),
        "element": None if finding.element is None else plain(finding.element),
        "lists": [[plain(element) for element in elements] for elements in finding.lists],
    }
    return anomaly(finding.type, message, {names[txn.number]: txn for txn in txns}, value_of, witness, plain(finding.key))


def value_of(mop: Mop) -> Any:
    """Return what a micro-op appended or read, as JSON."""
    return plain(mop.value) if mop.kind == APPEND else _plain_list(mop.value)


def _plain_list(elements: Sequence[Hashable] | None) -> list[Any] | None:
    return None if elements is None else [plain(element) for element in elements]


def _internal(finding: Finding, names: list[str]) -> str:
    expected, found = finding.lists
    must = f"by its own earlier micro-ops {names[0]} must find {show(finding.key)} ending with {listed(expected)}"
    return f"{must}, yet it read {listed(found)}: a contradiction"


def _future_read(finding: Finding, names: list[str]) -> str:
    return f"{names[0]} read {show(finding.element)} in {show(finding.key)} before it appended it: a contradiction"


def _garbage_read(finding: Finding, names: list[str]) -> str:
    return f"{names[0]} read {show(finding.element)} in {show(finding.key)}, though it was never appended: a contradiction"


def _aborted_read(finding: Finding, names: list[str]) -> str:
    return (
        f"{names[0]} failed and so never appended {show(finding.element)} to {show(finding.key)}, yet {names[1]} read it: a contradiction"
    )


def _intermediate_read(finding: Finding, names: list[str]) -> str:
    key = show(finding.key)
    seen = f"{names[1]} read {key} up to {show(finding.element)}, after which {names[0]} still appended to {key}"
    return f"{seen}: {names[1]} saw {names[0]} half done, a contradiction"


def _dirty_update(finding: Finding, names: list[str]) -> str:
    (dirty,), longest = finding.lists
    return (
        f"{names[0]} failed, yet {names[2]} read {show(finding.key)} as {listed(longest)}, where its {show(dirty)} comes before {show(finding.element)} "
        f"of {names[1]}: {names[1]} built on a write that never happened, a contradiction"
    )


def _duplicate(finding: Finding, names: list[str]) -> str:
    return f"{names[0]} read {show(finding.key)} with {show(finding.element)} twice, though it was appended at most once: a contradiction"


def _incompatible(finding: Finding, names: list[str]) -> str:
    shorter, longer = map(listed, finding.lists)
    reads = f"{names[0]} read {show(finding.key)} as {shorter}, {names[-1]} as {longer}"
    return f"{reads}: a list grows only at its end, so the first must be a prefix of the second, a contradiction"


def _lost_update(finding: Finding, names: list[str]) -> str:
    return (
        f"{', '.join(names)} all read {show(finding.key)} as {listed(finding.lists[0])} and appended to it: "
        f"only one of them can have come directly after what they read, a contradiction"
    )


def _fractured(finding: Finding, names: list[str]) -> str:
    (key, element), elements = finding.lists
    seen = f"{names[1]} saw {names[0]}, whose {show(element)} it read in {show(key)}"
    missed = f"{show(finding.key)} as {listed(elements)}, without {names[0]}'s {show(finding.element)}"
    return f"{seen}, yet read {missed}: it saw {names[0]} half done, a contradiction"


_SAID: dict[str, Callable[[Finding, list[str]], str]] = {
    "internal": _internal,
    "future-read": _future_read,
    "garbage-read": _garbage_read,
    "G1a": _aborted_read,
    "G1b": _intermediate_read,
    "dirty-update": _dirty_update,
    "duplicate-elements": _duplicate,
    "incompatible-order": _incompatible,
    "lost-update": _lost_update,
    "fractured-read": _fractured,
}
