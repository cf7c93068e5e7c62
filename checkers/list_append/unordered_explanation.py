"""Explain an anomaly in which no read shows the order of two appends to a key, and either order closes a cycle.

No single cycle shows that such a history is invalid, so the message must cover both orders. The refutation comes from unordered.py. It is a
list of "lines", each of which shows that one order of two appends would close a cycle. The last two lines, the "cases", rule out both
orders of one pair. Earlier lines, the "lemmas", establish the order of other pairs.
"""

from __future__ import annotations

from typing import Any

from splitbrain.checkers.list_append.dependencies import Edges
from splitbrain.checkers.list_append.event_order import ASSUMED, RefutationLine
from splitbrain.checkers.list_append.explanation import build_witness_edge, format_txns, mop_to_json
from splitbrain.checkers.list_append.unordered import Refutation
from splitbrain.checkers.list_append.versions import Versions
from splitbrain.checkers.models import weakest
from splitbrain.checkers.transactions.formatting import build_anomaly
from splitbrain.checkers.transactions.txns import APPEND, format_value, to_json_value
from splitbrain.harness.core.verdicts.verdict import Anomaly


def explain_refutation(refutation: Refutation, versions: Versions, edges: Edges) -> Anomaly:
    """Return the refutation as an anomaly.

    Its witness has `lines`, each {"first", "second", "key", "edges"}. An edge marked "assumed" is either the order that the line refutes or
    one that an earlier line established.
    """
    numbers = list(dict.fromkeys(number for line in refutation.lines[::-1] for number, _, _ in line.steps))
    names = {number: f"T{i + 1}" for i, number in enumerate(numbers)}
    txns = {number: versions.numbered[number] for number in numbers}
    witness_lines = []
    for line in refutation.lines:
        steps = [
            _build_assumed_edge(refutation, versions, names, step)
            if step[1] == ASSUMED
            else build_witness_edge(step, names, versions, edges)
            for step in line.steps
        ]
        key = to_json_value(refutation.keys[line.first, line.second])
        witness_lines.append({"first": names[line.first], "second": names[line.second], "key": key, "edges": steps})
    sentences = [
        _format_lemma(line, witness_line, refutation, versions)
        for line, witness_line in zip(refutation.lines[:-2], witness_lines, strict=False)
    ]
    sentences += [_format_case(witness_line) for witness_line in witness_lines[-2:]]
    last = refutation.lines[-1]
    both_appended = (
        f"Both {names[last.first]} and {names[last.second]} appended to {format_value(refutation.keys[last.first, last.second])}"
    )
    message = (
        f"{format_txns(txns, names)}. {both_appended}, and no read shows which came first. {'. '.join(sentences)}. Both cases are "
        "contradictions."
    )
    anomaly = build_anomaly(
        refutation.type, message, {names[number]: txn for number, txn in txns.items()}, mop_to_json, {"edges": [], "lines": witness_lines}
    )
    weakest_models = weakest(refutation.models)
    anomaly.rules_out = weakest_models + sorted(refutation.models - set(weakest_models))
    return anomaly


def _format_case(witness_line: dict[str, Any]) -> str:
    return (
        f"If {witness_line['first']} came first: {_format_edges(witness_line)}; so {witness_line['second']} comes before "
        f"{witness_line['first']}"
    )


def _format_lemma(line: RefutationLine, witness_line: dict[str, Any], refutation: Refutation, versions: Versions) -> str:
    first, second, key = witness_line["first"], witness_line["second"], refutation.keys[line.first, line.second]
    order = (
        f"{second}'s {_format_appended(line.second, key, versions)} came before {first}'s {_format_appended(line.first, key, versions)} "
        f"in {format_value(key)}"
    )
    return f"{order}, for otherwise: {_format_edges(witness_line)}; so {second} would come before {first}"


def _format_edges(witness_line: dict[str, Any]) -> str:
    """Join the explanations of all edges except the one that the line refutes."""
    return "; ".join(
        edge["why"] for edge in witness_line["edges"] if (edge["from"], edge["to"]) != (witness_line["first"], witness_line["second"])
    )


def _build_assumed_edge(refutation: Refutation, versions: Versions, names: dict[int, str], step: tuple[int, int, int]) -> dict[str, Any]:
    source, _, target = step
    key = refutation.keys[source, target]
    why = (
        f"{names[target]}'s {_format_appended(target, key, versions)} came after {names[source]}'s "
        f"{_format_appended(source, key, versions)} in {format_value(key)}"
    )
    return {"from": names[source], "to": names[target], "kind": "ww", "key": to_json_value(key), "value": None, "assumed": True, "why": why}


def _format_appended(number: int, key: Any, versions: Versions) -> str:
    return format_value(next(mop.value for mop in versions.numbered[number].mops if mop.kind == APPEND and mop.key == key))
