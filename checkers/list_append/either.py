"""Explain an anomaly in which no read shows the order of two appends to a key, and either order closes a cycle.

No single cycle shows that such a history is invalid, so the message must cover both orders. The refutation comes from unordered.py: its
last two lines are the two orders, and earlier lines establish the order of other pairs.
"""

from __future__ import annotations

from typing import Any

from splitbrain.checkers.list_append.dependencies import Edges
from splitbrain.checkers.list_append.events import ASSUMED, Line
from splitbrain.checkers.list_append.story import cast_of, edge_of, value_of
from splitbrain.checkers.list_append.unordered import Refuted
from splitbrain.checkers.list_append.versions import Versions
from splitbrain.checkers.models import weakest
from splitbrain.checkers.transactions.quote import anomaly
from splitbrain.checkers.transactions.txns import APPEND, plain, show
from splitbrain.harness.verdict import Anomaly


def tell_either(refuted: Refuted, versions: Versions, edges: Edges) -> Anomaly:
    """Return the refutation as an anomaly.

    Its witness has `lines`, each {"first", "second", "key", "edges"}. An edge marked "assumed" is either the order that the line refutes or
    one that an earlier line established.
    """
    numbers = list(dict.fromkeys(number for line in refuted.lines[::-1] for number, _, _ in line.steps))
    names = {number: f"T{i + 1}" for i, number in enumerate(numbers)}
    txns = {number: versions.numbered[number] for number in numbers}
    witness_lines = []
    for line in refuted.lines:
        steps = [_assumed(refuted, versions, names, at) if at[1] == ASSUMED else edge_of(at, names, versions, edges) for at in line.steps]
        key = plain(refuted.keys[line.first, line.second])
        witness_lines.append({"first": names[line.first], "second": names[line.second], "key": key, "edges": steps})
    sentences = [_lemma(line, one, refuted, versions) for line, one in zip(refuted.lines[:-2], witness_lines, strict=False)]
    sentences += [_case(one) for one in witness_lines[-2:]]
    last = refuted.lines[-1]
    both_appended = f"Both {names[last.first]} and {names[last.second]} appended to {show(refuted.keys[last.first, last.second])}"
    message = f"{cast_of(txns, names)}. {both_appended}, and no read shows which came first. {'. '.join(sentences)}. Both cases are contradictions."
    found = anomaly(
        refuted.type, message, {names[number]: txn for number, txn in txns.items()}, value_of, {"edges": [], "lines": witness_lines}
    )
    first = weakest(refuted.models)
    found.rules_out = first + sorted(refuted.models - set(first))
    return found


def _case(witness_line: dict[str, Any]) -> str:
    return (
        f"If {witness_line['first']} came first: {_proved(witness_line)}; so {witness_line['second']} comes before {witness_line['first']}"
    )


def _lemma(line: Line, witness_line: dict[str, Any], refuted: Refuted, versions: Versions) -> str:
    first, second, key = witness_line["first"], witness_line["second"], refuted.keys[line.first, line.second]
    order = f"{second}'s {_element(line.second, key, versions)} came before {first}'s {_element(line.first, key, versions)} in {show(key)}"
    return f"{order}, for otherwise: {_proved(witness_line)}; so {second} would come before {first}"


def _proved(witness_line: dict[str, Any]) -> str:
    """Join the explanations of all edges except the one that the line refutes."""
    return "; ".join(
        edge["why"] for edge in witness_line["edges"] if (edge["from"], edge["to"]) != (witness_line["first"], witness_line["second"])
    )


def _assumed(refuted: Refuted, versions: Versions, names: dict[int, str], step: tuple[int, int, int]) -> dict[str, Any]:
    source, _, target = step
    key = refuted.keys[source, target]
    why = (
        f"{names[target]}'s {_element(target, key, versions)} came after {names[source]}'s {_element(source, key, versions)} in {show(key)}"
    )
    return {"from": names[source], "to": names[target], "kind": "ww", "key": plain(key), "value": None, "assumed": True, "why": why}


def _element(number: int, key: Any, versions: Versions) -> str:
    return show(next(mop.value for mop in versions.numbered[number].mops if mop.kind == APPEND and mop.key == key))
