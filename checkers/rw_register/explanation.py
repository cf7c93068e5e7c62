"""Explain register anomalies: name the transactions, give a sentence for each edge, and end with the contradiction."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from typing import Any

from splitbrain.checkers.rw_register.dependencies import Dependency, Edges
from splitbrain.checkers.rw_register.fractured import Demand, FracturedRead
from splitbrain.checkers.rw_register.phenomena import Finding
from splitbrain.checkers.rw_register.version_order import (
    INITIAL,
    LINEARIZABLE,
    PROCESS_ORDER,
    READ_BEFORE_WRITE,
    REAL_TIME,
    SEQUENTIAL,
    CyclicVersions,
    OrderClaim,
)
from splitbrain.checkers.transactions.cycles import Cycle
from splitbrain.checkers.transactions.edges import KINDS, PROCESS, RW, WR
from splitbrain.checkers.transactions.formatting import build_anomaly, explain_order_edge, format_txn
from splitbrain.checkers.transactions.txns import UNSEEN, Mop, Txn, format_value, to_json_value
from splitbrain.harness.core.verdicts.verdict import Anomaly

MAX_QUOTED = 8  # the most transactions that one message quotes


def format_mop(mop: Mop) -> str:
    """Format a micro-op."""
    return f"{mop.kind} {format_value(mop.key)} {_format_register(mop.value)}"


def _format_register(value: Hashable) -> str:
    return "?" if value is UNSEEN else "null" if value is None else format_value(value)


def _to_json(value: Hashable) -> Any:
    return None if value is None or value is UNSEEN else to_json_value(value)


def _mop_to_json(mop: Mop) -> Any:
    return _to_json(mop.value)


def _name_txns(txns: Sequence[Txn]) -> dict[int, str]:
    return {number: f"T{i + 1}" for i, number in enumerate(dict.fromkeys(txn.number for txn in txns))}


def explain_cycle(cycle: Cycle, txns: Sequence[Txn], edges: Edges) -> Anomaly:
    """Return the anomaly for a cycle. `edges` is the dependency graph that belongs to the cycle's type."""
    steps: list[tuple[Txn, int, Dependency | Demand | None, Txn]] = []
    for source, kind, target in cycle.steps:
        evidence = edges.get((source, target)) if kind < PROCESS else None
        assert kind >= PROCESS or (evidence is not None and evidence.kind == kind)
        steps.append((txns[source], kind, evidence, txns[target]))
    return _explain_steps(cycle.type, steps)


def explain_fractured_read(fracture: FracturedRead) -> Anomaly:
    """Return the anomaly for a fractured read."""
    return _explain_steps("fractured-read", [(first, evidence.kind, evidence, second) for first, evidence, second in fracture.steps])


def _explain_steps(type_: str, steps: Sequence[tuple[Txn, int, Dependency | Demand | None, Txn]]) -> Anomaly:
    involved = [first for first, _, _, _ in steps]
    involved += [evidence.reader for _, _, evidence, _ in steps if isinstance(evidence, Demand)]
    names = _name_txns(involved)
    witness_edges = [_build_witness_edge(first, kind, evidence, second, names) for first, kind, evidence, second in steps]
    by_name = {names[txn.number]: txn for txn in involved}
    mentioned = ". ".join(format_txn(name, txn, format_mop) for name, txn in by_name.items())
    message = f"{mentioned}. {'; '.join(edge['why'] for edge in witness_edges)}: so T1 comes before itself, a contradiction."
    return build_anomaly(type_, message, by_name, _mop_to_json, {"edges": witness_edges})


def _build_witness_edge(first: Txn, kind: int, evidence: Dependency | Demand | None, second: Txn, names: dict[int, str]) -> dict[str, Any]:
    source_name, target_name = names[first.number], names[second.number]
    edge: dict[str, Any] = {"from": source_name, "to": target_name, "kind": KINDS[kind], "key": None, "value": None}
    if evidence is None:
        return edge | {"why": explain_order_edge(kind, first, second, source_name, target_name)}
    edge |= {"key": to_json_value(evidence.key), "value": _to_json(evidence.value)}
    if isinstance(evidence, Demand):
        reader = names[evidence.reader.number]
        seen = f"{reader} read {source_name}'s {_format_register(evidence.shown)} in {format_value(evidence.seen)}"
        read_other = (
            f"and yet read {format_value(evidence.key)} as {_format_register(evidence.value)} of {target_name}, though {source_name} "
            "also wrote that key"
        )
        demand_fields = {"kind": "demand", "through": reader, "seen": to_json_value(evidence.seen), "shown": _to_json(evidence.shown)}
        return edge | demand_fields | {"why": f"{seen}, {read_other}: so {source_name} came before {target_name}"}
    if evidence.kind == WR:
        return edge | {
            "why": f"{target_name} read {_format_register(evidence.value)} in {format_value(evidence.key)}, which {source_name} wrote"
        }
    claim_ops = None if evidence.claim is None else [evidence.claim.first.call, evidence.claim.second.call]
    edge |= {"before": _to_json(evidence.before), "by": evidence.source, "shown": claim_ops}
    return edge | {"why": _explain_overwrite(evidence, source_name, target_name)}


def _explain_overwrite(evidence: Dependency, source_name: str, target_name: str) -> str:
    key, before, value = format_value(evidence.key), _format_register(evidence.before), _format_register(evidence.value)
    if evidence.source == INITIAL:
        return f"{source_name} read {key} as null, its initial value, before {target_name} wrote {value}"
    assert evidence.claim is not None
    reason = _explain_claim(evidence.claim)
    if evidence.kind == RW:
        return f"{source_name} read {key} as {before}, which {target_name} overwrote with {value} ({reason})"
    return f"{source_name} set {key} to {before}, {target_name} later to {value} ({reason})"


def _explain_claim(claim: OrderClaim) -> str:
    """Return the reason for a claim: the transaction's own order if both versions come from one, else the source's reason."""
    return _CLAIM_EXPLAINERS[READ_BEFORE_WRITE if claim.first is claim.second else claim.source](claim)


def _format_ops(txn: Txn) -> str:
    return "–".join(f"#{index}" for index in txn.ops)


_CLAIM_EXPLAINERS: dict[str, Callable[[OrderClaim], str]] = {
    READ_BEFORE_WRITE: lambda c: f"its writer, {_format_ops(c.first)}, had read {_format_register(c.before)} from that key",
    PROCESS_ORDER: lambda c: (
        f"process {c.first.process} wrote the first value, {_format_ops(c.first)}, and then the second, {_format_ops(c.second)}"
    ),
    REAL_TIME: lambda c: (
        f"the write of {_format_register(c.before)} had completed, #{c.first.ret}, before this one was invoked, #{c.second.call}"
    ),
    SEQUENTIAL: lambda c: (
        f"process {c.first.process} read or wrote the first value, {_format_ops(c.first)}, before the second, {_format_ops(c.second)}"
    ),
    LINEARIZABLE: lambda c: (
        f"a transaction that read or wrote the first value had completed, #{c.first.ret}, "
        f"before one that read or wrote the second was invoked, #{c.second.call}"
    ),
}


def explain_cyclic_versions(contradiction: CyclicVersions) -> Anomaly:
    """Return the anomaly for contradictory claims about a version order."""
    involved = [txn for claim in contradiction.claims for txn in (claim.first, claim.second)]
    names = _name_txns(involved)
    by_name = {names[txn.number]: txn for txn in involved}
    key = format_value(contradiction.key)
    claims = [
        {
            "before": _to_json(claim.before),
            "after": _to_json(claim.after),
            "by": claim.source,
            "shown": [claim.first.call, claim.second.call],
            "why": f"{key} was {_format_register(claim.before)} before it was {_format_register(claim.after)}: {_explain_claim(claim)}",
        }
        for claim in contradiction.claims
    ]
    mentioned = ". ".join(format_txn(name, txn, format_mop) for name, txn in list(by_name.items())[:MAX_QUOTED])
    null_note = " Nothing comes before null, the initial value:" if contradiction.claims[-1].after is None else ""
    message = f"{mentioned}.{null_note} {'; '.join(str(claim['why']) for claim in claims)}: a contradiction."
    witness = {"edges": [], "key": to_json_value(contradiction.key), "claims": claims}
    return build_anomaly("cyclic-versions", message, by_name, _mop_to_json, witness, to_json_value(contradiction.key))


def explain_finding(finding: Finding) -> Anomaly:
    """Return the anomaly for a phenomenon without a cycle."""
    names = _name_txns(finding.txns)
    by_name = {names[txn.number]: txn for txn in finding.txns}
    sentence = _EXPLAINERS[finding.type](finding, list(by_name))
    message = (
        f"{'. '.join(format_txn(name, txn, format_mop) for name, txn in list(by_name.items())[:MAX_QUOTED])}. {sentence}, a contradiction."
    )
    witness = {"edges": [], "key": to_json_value(finding.key), "value": _to_json(finding.value), "expected": _to_json(finding.expected)}
    return build_anomaly(finding.type, message, by_name, _mop_to_json, witness, to_json_value(finding.key))


_EXPLAINERS: dict[str, Callable[[Finding, list[str]], str]] = {
    "internal": lambda f, n: (
        f"Given its own earlier micro-ops, {n[0]} must read {_format_register(f.expected)} in {format_value(f.key)}, yet it read "
        f"{_format_register(f.value)}"
    ),
    "future-read": lambda f, n: f"{n[0]} read {_format_register(f.value)} in {format_value(f.key)} before it wrote it",
    "garbage-read": lambda f, n: f"{n[0]} read {_format_register(f.value)} in {format_value(f.key)}, though it was never written",
    "G1a": lambda f, n: f"{n[0]} failed and so never wrote {_format_register(f.value)} to {format_value(f.key)}, yet {n[1]} read it",
    "G1b": lambda f, n: (
        f"{n[1]} read {_format_register(f.value)} in {format_value(f.key)}, which {n[0]} overwrote in the same transaction: "
        f"{n[1]} saw only part of {n[0]}"
    ),
    "dirty-update": lambda f, n: (
        f"{n[0]} failed, yet {n[1]} read its {_format_register(f.value)} in {format_value(f.key)} and then wrote that key: it built on a "
        "write that never happened"
    ),
    "lost-update": lambda f, n: (
        f"{', '.join(n)} each read {format_value(f.key)} as {_format_register(f.value)} and then wrote it: "
        "in any serial order, the later one would have read a newer value"
    ),
}
