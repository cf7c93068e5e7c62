"""Compares the set-full checker with its brute-force oracle on one history."""

from collections import Counter
from typing import NamedTuple

import msgspec

from splitbrain.checkers.set_full import SetFull, verify_witness
from splitbrain.checkers.set_full.checker import MAX_REPORTED
from testkit.checkers import oracle_set_full as oracle


class Compared(NamedTuple):
    differences: list[str]
    calls: int
    verdict: bool | str
    crashed: bool
    types: list[str]


def compare(history, context):
    """Return where the checker differs from the oracles on one history, with statistics about it."""
    wanted = oracle.by_definition(history, context)
    strict = SetFull().check(history, msgspec.structs.replace(context, expected="linearizable"))
    weak = SetFull().check(history, msgspec.structs.replace(context, expected="serializable"))
    differences = []
    types = Counter(type_ for type_, _ in wanted["types"])
    together = strict.counts.get("nonlinearizable", 0)
    if "remove" not in {op.f for op in history.ops} and (strict.valid is not False) != oracle.is_linearizable(history, context):
        differences.append(f"verdict {strict.valid}, but a search of all orders says otherwise")
    if together and wanted["strict"] is False:
        differences.append("reads contradict each other, and an element has a finding already")
    for verdict, want in ((strict, False if together else wanted["strict"]), (weak, wanted["weak"])):
        if verdict.valid is not want:
            differences.append(f"verdict {verdict.valid} ({verdict.reason}), by definition {want}")
        counts = {type_: count for type_, count in verdict.counts.items() if type_ != "nonlinearizable"}
        shown = {(a.type, oracle.name(a.witness["element"])) for a in verdict.anomalies if a.type != "nonlinearizable"}
        if counts != types or not (shown == wanted["types"] if max(types.values(), default=0) <= MAX_REPORTED else shown < wanted["types"]):
            differences.append(f"found {sorted(shown)}, by definition {sorted(wanted['types'])}")
        for anomaly in verdict.anomalies:
            if not verify_witness(history, anomaly):
                differences.append(f"no proof: {anomaly.type} {anomaly.message}")
            missing_nodes = wanted["nodes"].get(oracle.name(anomaly.witness.get("element")))
            if anomaly.type == "lost-write" and missing_nodes and set(anomaly.witness["nodes"]) != missing_nodes:
                differences.append(f"nodes {anomaly.witness['nodes']}: {anomaly.message}")
    for model in ("PRAM", "read-your-writes", "monotonic-reads"):
        verdict = SetFull().check(history, msgspec.structs.replace(context, expected=model))
        if verdict.valid is not wanted[model]:
            differences.append(f"{model}: verdict {verdict.valid} ({verdict.reason}), by definition {wanted[model]}")
    differences += _compare_with_search(history, context, wanted["types"])
    size = oracle.size(history)
    found = [type_ for type_, _ in wanted["types"]] + ["nonlinearizable"] * together
    return Compared(differences, size["calls"], strict.valid, size["crashed"] > 0, found)


def _compare_with_search(history, context, found):
    """Yield differences from a search of all orders of each element's operations.

    Without removes, an element has an order exactly if it has no finding. With removes, one that has a finding has no order.
    """
    reported = {element for type_, element in found if type_ in ("lost-write", "stale-read", "phantom-element", "resurrected")}
    ops = oracle.operations(history, context)
    removed = {o.value for o in ops if o.f == "remove"}
    for element in {o.value for o in ops if o.f != "read"} | reported:
        legal = oracle.has_order(history, context, element)
        if legal and element in reported:
            yield f"{element}: found {found}, but it has an order"
        if not legal and element not in reported and element not in removed:
            yield f"{element} has no order, but nothing was found"
