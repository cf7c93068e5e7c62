"""Turns the decisions of the search (decide.py) into verdicts: the anomalies, and the models that hold or are ruled out."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any

from splitbrain.checkers.models import load_model_table, prohibited, strongest, weakest
from splitbrain.checkers.polygraph.certificate import respects_time_order
from splitbrain.checkers.polygraph.decide import DEFAULT_BUDGET, MODELS, Decision, decide_model
from splitbrain.checkers.polygraph.explanation import explain_finding, explain_refutation, sort_weakest_first
from splitbrain.checkers.polygraph.problem import Finding
from splitbrain.checkers.transactions.txns import UNSEEN, WRITE, Txn
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict

MAX_SHOWN = 8
MAX_TXNS_FOR_OTHER_MODELS = 3_000  # up to this many transactions an invalid history is checked against weaker models too
OTHER_MODEL_BUDGET = 2_000  # conflicts allowed for each of those checks


def check_serial(
    txns: Sequence[Txn], expected: str, *, by_sessions: bool = False, first: int | None = None, budget: int = DEFAULT_BUDGET
) -> Verdict:
    """Return the verdict on these transactions.

    With `by_sessions`, only the order within each process is known. `first` is a transaction that precedes all others, if there is one.
    """
    outcomes = Counter(txn.outcome for txn in txns)
    key_count = len({mop.key for txn in txns for mop in txn.mops})
    facts: dict[str, Any] = {"txns": len(txns), "ok": outcomes["ok"], "fail": outcomes["fail"], "info": outcomes["info"], "keys": key_count}
    if expected not in MODELS:
        return Verdict.unknown("model-not-decided", f"this checker decides {', '.join(MODELS)}, not {expected}", facts=facts)
    if not any(txn.outcome == OK and any(m.kind != WRITE and m.value is not UNSEEN for m in txn.mops) for txn in txns):
        return Verdict.unknown("nothing-observed", "no transaction that read anything succeeded, so nothing was observed", facts=facts)
    decision = decide_model(txns, expected, by_sessions=by_sessions, first=first, budget=budget)
    facts |= {"conflicts": decision.conflicts, "choices": decision.choices}
    if decision.valid is None:
        hint = f"raise the limit with -o budget={10 * max(budget, 1)}"
        return Verdict.unknown("over-budget", f"the search stopped after {decision.conflicts} conflicts", hint=hint, facts=facts)
    if decision.valid:
        return build_valid_verdict(satisfied_models(txns, decision, by_sessions=by_sessions), expected, by_sessions, facts)
    holding: frozenset[str] = frozenset()
    anomalies, counts = explain_decision(decision, txns)
    violated = models_implying(expected).union(*(anomaly.rules_out for anomaly in anomalies))
    # For a small history, also decide the remaining models, so that the verdict says which of them still hold.
    if len(txns) <= MAX_TXNS_FOR_OTHER_MODELS and decision.refutation is not None:
        for model in MODELS:
            if model not in violated and not (by_sessions and MODELS[model].real_time):
                other_decision = decide_model(txns, model, by_sessions=by_sessions, first=first, budget=OTHER_MODEL_BUDGET)
                if other_decision.valid:
                    holding |= satisfied_models(txns, other_decision, by_sessions=by_sessions)
                elif other_decision.valid is False:
                    violated |= models_implying(model)
    return Verdict(
        False, anomalies=anomalies, counts=counts, not_models=weakest(violated), holds=strongest(holding - violated), facts=facts
    )


def models_implying(model: str) -> frozenset[str]:
    """Return the model and all models that imply it."""
    return frozenset(other for other, implied in load_model_table().implies.items() if model in implied)


def satisfied_models(txns: Sequence[Txn], decision: Decision, *, by_sessions: bool) -> frozenset[str]:
    """Return those of the six models that the order found satisfies, and the models that they imply."""
    serial = all(starts and commits for _, starts, commits in decision.moments)
    sessions = respects_time_order(txns, decision.moments, by_process=True)
    real_time = not by_sessions and respects_time_order(txns, decision.moments, by_process=False)
    return list_satisfied(serial=serial, sessions=sessions, real_time=real_time)


def list_satisfied(*, serial: bool, sessions: bool, real_time: bool) -> frozenset[str]:
    """Return the models that an order with these properties satisfies."""
    satisfied: set[str] = set()
    for name, model in MODELS.items():
        if (serial or model.snapshots) and (sessions or not model.sessions) and (real_time or not model.real_time):
            satisfied |= {weaker for weaker in load_model_table().implies[name] if prohibited(weaker)}
    return frozenset(satisfied)


def explain_decision(decision: Decision, txns: Sequence[Txn]) -> tuple[list[Anomaly], dict[str, int]]:
    """Return the anomalies of an invalid decision, at most 8 of each type, and the count of each type."""
    explanations = [explain_finding(finding, txns) for finding in _select_findings(decision)]
    counts = dict(Counter(finding.type for finding in decision.findings))
    if decision.refutation is not None:
        explanations.append(explain_refutation(decision.refutation, txns))
        counts[explanations[-1].type] = 1
    return [
        Anomaly(
            explanation.type,
            explanation.message,
            explanation.ops,
            rules_out=sort_weakest_first(explanation.models),
            witness=explanation.witness,
        )
        for explanation in explanations
    ], counts


def _select_findings(decision: Decision) -> list[Finding]:
    by_type: dict[str, list[Finding]] = {}
    for finding in decision.findings:
        by_type.setdefault(finding.type, []).append(finding)
    return [finding for group in by_type.values() for finding in group[:MAX_SHOWN]]


def build_valid_verdict(holding: frozenset[str], expected: str, by_sessions: bool, facts: dict[str, Any]) -> Verdict:
    """Return the verdict for an order that satisfies these models. It is unknown if the history lacks the real time that is required."""
    if by_sessions and MODELS[expected].real_time:
        reason = f"the file records only session order, which holds; {expected} also requires real-time order"
        return Verdict.unknown("no-real-time", reason, holds=strongest(holding), facts=facts)
    return Verdict(True, holds=strongest(holding), facts=facts)
